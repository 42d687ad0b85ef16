# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mutations of the etcd log; the checker must catch each of them in the fuzz runs.

A mutation replaces one decision of the core. If the fuzz runs miss it, they have become too weak.
"""

from collections.abc import Callable
from dataclasses import replace

import pytest

from synod.base.ids import Index, Term
from synod.log.etcd import election, reader
from synod.log.etcd.election import Election
from synod.log.etcd.keys import Anchor, Proposal
from synod.log.etcd.read_index import ReadIndex
from synod.log.etcd.reader import Reader
from synod.log.etcd.requests import read
from synod.log.etcd.responses import Response
from synod.log.etcd.state import RequestFailure
from synod.log.etcd.writer import Writer
from synod.log.protocol.dedup import EffectiveRequests
from synod.log.protocol.entries import ReqId
from tests.log.etcd.checks import ViolationError
from tests.log.etcd.test_fuzz import play_seed

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0)]

Mutate = Callable[[pytest.MonkeyPatch], None]
_MUTATIONS: dict[str, tuple[Mutate, str]] = {}
SEEDS = range(100)
TROUBLES = 240
"""More faults than usual: some defects show only when a retry meets a node that joined late."""


def caught_by(*properties: str) -> Callable[[Mutate], Mutate]:
    """Register a mutation with the properties of which one must be seen broken."""

    def register(mutate: Mutate) -> Mutate:
        _MUTATIONS[mutate.__name__] = (mutate, "|".join(properties))
        return mutate

    return register


@caught_by("one order", "order", "state machine safety")
def gap_in_the_watch_is_overlooked(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(reader, "_is_next", lambda written, counter, count: True)


@caught_by("quiet")
def leader_confirms_on_and_on_without_a_word(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Election, "mark", ())


@caught_by("quiet")
def leader_keeps_its_promise_in_a_full_etcd(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Election, "mark_when_full", (read("nothing"),))


@caught_by("quiet")
def any_node_confirms_in_spite_of_the_promise(patch: pytest.MonkeyPatch) -> None:
    learn = ReadIndex._learn

    def careless(self: ReadIndex, answer: Response, tokens: list[int], created: int | None) -> None:
        pairs = tuple(pair for pair in answer.pairs if pair.key != self._state.keys.promise)
        learn(self, replace(answer, pairs=pairs), tokens, created)

    patch.setattr(ReadIndex, "_learn", careless)


@caught_by("quiet")
def successor_counts_from_the_last_word(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(election, "DRIFT_PERCENT", -100)


@caught_by("quiet")
def leader_confirms_whoever_leads(patch: pytest.MonkeyPatch) -> None:
    learn = ReadIndex._learn

    def careless(self: ReadIndex, answer: Response, tokens: list[int], _: int | None) -> None:
        learn(self, answer, tokens, None)

    patch.setattr(ReadIndex, "_learn", careless)


@caught_by("linearizable read")
def read_does_not_wait_for_what_is_on_its_way(patch: pytest.MonkeyPatch) -> None:
    learn = ReadIndex._learn

    def careless(self: ReadIndex, answer: Response, tokens: list[int], created: int | None) -> None:
        learn(self, answer, tokens, created)
        self._known = dict.fromkeys(self._known, 0)

    patch.setattr(ReadIndex, "_learn", careless)


@caught_by("exactly once")
def repetition_takes_effect(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(EffectiveRequests, "take", lambda self, req: True)


@caught_by("exactly once", "one order", "state machine safety")
def snapshot_forgets_the_requests(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(EffectiveRequests, "heard", lambda self: ())


@caught_by("definite")
def lost_answer_is_taken_for_a_refusal(patch: pytest.MonkeyPatch) -> None:
    give_up = Writer._give_up

    def careless(self: Writer, reqs: list[ReqId], refusal: RequestFailure) -> None:
        give_up(self, reqs, replace(refusal, is_definite=True))

    patch.setattr(Writer, "_give_up", careless)


@caught_by("one order", "state machine safety", "order")
def snapshot_is_said_to_cover_all_that_was_delivered(patch: pytest.MonkeyPatch) -> None:
    anchor_for = Reader.anchor_for

    def careless(self: Reader, _: Index) -> Anchor | None:
        return anchor_for(self, self.index)

    patch.setattr(Reader, "anchor_for", careless)


@caught_by("order", "state machine safety")
def host_is_told_again_what_its_disk_knew(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Reader, term: Term, entry: Proposal) -> bool:
        delivered = self._cache.add(term, entry.req, entry.payload)
        self._state.effects.append(replace(delivered, index=self.index))
        return True

    patch.setattr(Reader, "_tell", careless)


def hunt() -> ViolationError:
    for seed in SEEDS:
        try:
            play_seed(seed, troubles=TROUBLES)
        except ViolationError as violation:
            return violation
        except AssertionError as stalled:
            if not str(stalled).startswith("liveness"):
                raise
    raise AssertionError(f"no fuzz run of {len(SEEDS)} broke a property")


@pytest.mark.parametrize("name", _MUTATIONS)
def test_the_checker_catches_the_mutation(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    mutate, properties = _MUTATIONS[name]
    mutate(monkeypatch)
    violation = hunt()
    assert str(violation).split(":")[0] in properties.split("|"), str(violation)
