# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks the contract tests: each test must fail for a backend that violates its guarantee.

A breach replaces one decision of the embedded log after the cluster has elected a leader.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from logdriver import driver
from logdriver.driver import Driver
from logdriver.history import History, Row
from logdriver.ordered import Position
from synod.base.ids import Term
from synod.base.usec import Usec
from synod.log.protocol import quorum
from synod.log.protocol.dedup import EffectiveRequests
from synod.log.protocol.effects import Committed, Persist, ProposalRejected, ReadReady, ViewChange
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Compact, Event, Propose
from synod.log.raft.clients import Clients
from synod.log.raft.leader import Leadership
from synod.log.runtime.writer import LogWriter
from tests.tools.logdriver.cluster import Cluster, EmbeddedCluster

from . import test_contract as contract

pytestmark = pytest.mark.sweep(keep=0)

Patch = pytest.MonkeyPatch
Test = Callable[[Cluster], Awaitable[None]]
_BREACHES: list[tuple[Callable[[Patch], None], Test]] = []
LIMIT_SEC = 15.0


def breaks(test: Test) -> Callable[[Callable[[Patch], None]], Callable[[Patch], None]]:
    """Register a breach with the test that has to notice it."""

    def register(breach: Callable[[Patch], None]) -> Callable[[Patch], None]:
        _BREACHES.append((breach, test))
        return breach

    return register


@breaks(contract.test_g1_all_members_deliver_one_order)
def one_member_swaps_two_entries(patch: Patch) -> None:
    add, victims, held = History.add, list[History](), list[Committed]()

    def swapping(self: History, row: Row) -> None:
        victims.append(self)
        if self is not victims[0] or not isinstance(row, Committed) or len(held) == 2:
            add(self, row)
            return
        held.append(row)
        if len(held) == 2:
            one, other = held
            add(self, replace(one, payload=other.payload))
            add(self, replace(other, payload=one.payload))

    patch.setattr(History, "add", swapping)


@breaks(contract.test_g2_a_stream_resumes_without_gap_and_repetition)
def a_position_counts_as_not_read(patch: Patch) -> None:
    read = History.read
    patch.setattr(History, "read", lambda self, after: read(self, replace(after, index=after.index - 1)))


@breaks(contract.test_g3_what_was_acknowledged_survives_a_power_cut_of_all)
def durable_is_said_before_it_is_true(patch: Patch) -> None:
    def put(self: LogWriter, effect: Persist) -> None:
        asyncio.get_running_loop().call_soon(self._persisted, effect.seq)

    patch.setattr(LogWriter, "put", put)


@breaks(partial(contract.test_g4_a_caller_is_served_in_its_order, is_leader=True))
def every_third_proposal_waits(patch: Patch) -> None:
    feed, number = Driver._feed, count()

    def shuffling(self: Driver, event: Event) -> None:
        if isinstance(event, Propose) and next(number) % 3 == 0:
            asyncio.get_running_loop().call_soon(feed, self, event)
        else:
            feed(self, event)

    patch.setattr(Driver, "_feed", shuffling)


@breaks(contract.test_g5_a_retry_takes_effect_once)
def requests_are_forgotten(patch: Patch) -> None:
    patch.setattr(EffectiveRequests, "take", lambda self, req: True)


@breaks(contract.test_g5_nothing_is_lost_or_doubled_when_the_leader_crashes)
def a_later_leader_calls_some_failed_that_it_commits(patch: Patch) -> None:
    settle, first, number = Clients.settle, list[Term](), count(1)  # the first are tried again anyway

    def wrong(self: Clients) -> None:
        effects = self._state.effects
        for effect in [effect for effect in effects if isinstance(effect, Committed)]:
            first[:] = first or [effect.term]
            if effect.term not in first and effect.req in self._pending and next(number) % 10 == 0:
                effects.insert(0, ProposalRejected(req=effect.req, reason="no", definite=True))
        settle(self)

    patch.setattr(Clients, "settle", wrong)


@breaks(contract.test_g6_a_change_of_members_has_its_place)
def a_change_is_told_after_the_next_entry(patch: Patch) -> None:
    add, held = History.add, dict[History, Row]()

    def late(self: History, row: Row) -> None:
        if isinstance(row, ViewChange):
            held[self] = row
            return
        add(self, row)
        if self in held and isinstance(row, Committed):
            add(self, held.pop(self))

    patch.setattr(History, "add", late)


@breaks(contract.test_g7_a_minority_changes_nothing_and_says_so)
@breaks(contract.test_g7_a_leader_that_is_cut_off_acknowledges_nothing)
def one_is_a_majority(patch: Patch) -> None:
    patch.setattr(quorum, "majority", lambda count: 1)


@breaks(contract.test_g8_a_later_leader_has_a_higher_epoch)
def the_epoch_is_not_told(patch: Patch) -> None:
    committed = Driver._committed
    patch.setattr(Driver, "_committed", lambda self, effect: committed(self, replace(effect, term=Term(1))))


@breaks(contract.test_g9_a_flood_is_refused_and_not_queued)
def everything_is_taken(patch: Patch) -> None:
    patch.setattr(Clients, "_refusal", lambda self, event, leading: None)


@breaks(contract.test_g9_an_entry_has_a_largest_size)
def size_does_not_matter(patch: Patch) -> None:
    patch.setattr(driver, "PAYLOAD_BYTES_MAX", 1 << 30)


@breaks(contract.test_g10_a_barrier_sees_what_was_acknowledged_elsewhere)
def a_barrier_asks_nobody(patch: Patch) -> None:
    def read(self: Clients, token: int, leading: Leadership | None) -> None:
        self._state.effects.append(ReadReady(token=token, index=self._state.commit))

    patch.setattr(Clients, "read", read)


@breaks(contract.test_a_batch_is_one_thing)
def a_batch_is_many_things(patch: Patch) -> None:
    append = Driver.append_batch

    async def one_by_one(
        self: Driver,
        payloads: Sequence[bytes],
        *,
        req: ReqId | None = None,
        timeout_usec: Usec = driver.TIMEOUT_USEC,
    ) -> Position:
        return [await append(self, (payload,), req=req, timeout_usec=timeout_usec) for payload in payloads][
            -1
        ]

    patch.setattr(Driver, "append_batch", one_by_one)


@breaks(contract.test_a_member_starts_again_from_its_snapshot)
@breaks(contract.test_who_was_away_for_long_is_given_a_snapshot)
def a_snapshot_forgets_its_state(patch: Patch) -> None:
    patch.setattr(driver, "Compact", lambda index, state: Compact(index=index, state=b""))


@pytest.mark.parametrize("cluster", [EmbeddedCluster], ids=["embedded"], indirect=True)
@pytest.mark.parametrize(("breach", "test"), _BREACHES, ids=lambda one: getattr(one, "__name__", ""))
async def test_a_breach_is_noticed(
    cluster: Cluster, monkeypatch: Patch, breach: Callable[[Patch], None], test: Test
) -> None:
    breach(monkeypatch)
    with pytest.raises((Exception, pytest.fail.Exception)) as noticed:
        async with asyncio.timeout(LIMIT_SEC):
            await test(cluster)
    print(f"{noticed.type.__name__}: {str(noticed.value)[:300]}")
