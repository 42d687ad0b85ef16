# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.log.etcd.machine: cases that fuzz runs do not cover, on one node whose etcd answers at once."""

from typing import Any

import pytest

from synod.base.ids import Index, NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.etcd.keys import Keys
from synod.log.etcd.machine import EtcdLog
from synod.log.etcd.requests import COMPACTION, TXN, WATCH, delete, put, txn
from synod.log.etcd.timing import HISTORY_USEC
from synod.log.protocol.effects import (
    Ask,
    ChangeRejected,
    Committed,
    Effect,
    Install,
    Persist,
    ProposalRejected,
    QuorumRegained,
    ReadFailed,
    Role,
    RoleChanged,
    StorageFailed,
    TransferRejected,
)
from synod.log.protocol.entries import Durable, ReqId
from synod.log.protocol.events import (
    Answered,
    ChangeMembership,
    Compact,
    Event,
    Outcome,
    PeerLost,
    Propose,
    ReadIndexRequest,
    SnapshotPersisted,
    Tick,
    TransferLeadership,
)
from synod.log.protocol.membership import Operation
from synod.log.protocol.stored import Stored
from synod.log.protocol.timing import PAYLOAD_BYTES_MAX
from tests.log.etcd.model import Etcd
from tests.log.etcd.world import Rng

KEYS = Keys("/p")
PEER = NodeName("b")


class Alone:
    """A node and its etcd, without anything between them."""

    def __init__(
        self, etcd: Etcd | None = None, *, is_new: bool = True, durable: Durable | None = None
    ) -> None:
        self.etcd = etcd if etcd is not None else Etcd()
        self.log = EtcdLog(name=NodeName("a"), prefix="/p", entropy=Rng(1), is_new=is_new, durable=durable)
        self.disk = Stored(durable)
        self.now = Usec(self.etcd.now + USEC_PER_SEC)
        self.asked: list[str] = []
        self.transactions: list[Ask] = []
        self.told: list[Effect] = []
        self.watch: tuple[int, Any] = (0, {})
        self.seen = 0

    def step(self, event: Event) -> list[Effect]:
        """Digest an event and all that comes of it; return what is no question."""
        events, told = [event], []
        while events:
            for effect in self.log.step(events.pop(0), self.now):
                match effect:
                    case Ask(call=call, path=path, body=body):
                        self.asked.append(path)
                        if path == WATCH:
                            request: Any = body["create_request"]
                            self.watch, self.seen = (call, request), int(request["start_revision"]) - 1
                            continue
                        self.transactions += [effect] if path == TXN else []
                        status, said = self.etcd.ask(path, dict(body))
                        events.append(Answered(call=call, status=status, body=said))
                    case Persist(snapshot=snapshot):
                        self.disk.write(effect)
                        if snapshot is not None:
                            self.disk.begin_after(snapshot)
                            events.append(SnapshotPersisted(index=snapshot.index))
                    case _:
                        told.append(effect)
            events += self.news()
        self.told += told
        return told

    def news(self) -> list[Event]:
        call, request = self.watch
        bodies = self.etcd.see(request, self.seen) if call else []
        self.seen = self.etcd.revision
        return [Answered(call=call, status=Outcome.DONE, body=body) for body in bodies]

    def run(self, span: int) -> list[Effect]:
        """Let time pass, in the steps that the log asks for."""
        told, end = [], self.now + span
        while (deadline := self.log.deadline) is not None and deadline <= end:
            self.now = max(self.now, deadline)
            self.etcd.pass_time(self.now)
            told += self.step(Tick())
        self.now = Usec(end)
        return told

    def propose(self, number: int, payload: bytes = b"x") -> list[Effect]:
        return self.step(Propose(req=ReqId(client=NodeName("a"), boot="1", seq=number), payload=payload))


@pytest.fixture
def alone() -> Alone:
    node = Alone()
    node.run(2 * USEC_PER_SEC)
    assert node.log.role is Role.LEADER
    return node


def test_an_entry_comes_back_committed(alone: Alone) -> None:
    (entry,) = alone.propose(1)
    assert isinstance(entry, Committed)
    assert (entry.index, entry.term, entry.duplicate) == (1, alone.log.term, False)
    (again,) = alone.propose(1)
    assert isinstance(again, Committed)
    assert again.duplicate


def test_a_payload_that_is_too_large_is_refused_for_good(alone: Alone) -> None:
    assert isinstance(alone.propose(1, b"x" * PAYLOAD_BYTES_MAX)[0], Committed)
    (refusal,) = alone.propose(2, b"x" * (PAYLOAD_BYTES_MAX + 1))
    assert isinstance(refusal, ProposalRejected)
    assert refusal.definite


def test_its_members_are_not_for_us_to_change(alone: Alone) -> None:
    assert isinstance(
        alone.step(ChangeMembership(operation=Operation.PROMOTE, node=PEER))[0], ChangeRejected
    )
    assert (alone.log.voters, alone.log.electors, alone.log.partner) == ((), (), None)
    assert alone.step(PeerLost(peer=PEER)) == []


def test_a_node_that_starts_again_leads_at_once(alone: Alone) -> None:
    term = alone.log.term
    again = Alone(alone.etcd)
    again.run(USEC_PER_SEC // 2)
    assert again.log.role is Role.LEADER
    assert again.log.term > term


def test_a_log_that_is_not_there_was_not_founded_here(alone: Alone) -> None:
    lost = Alone(is_new=False)
    (failure,) = lost.step(Tick())
    assert isinstance(failure, StorageFailed)
    assert failure.reason.startswith("etcd has no keys under '/p/entries/': check that its address")
    alone.propose(1)
    later = Alone(alone.etcd, is_new=False)
    assert [type(effect) for effect in later.step(Tick())] == [QuorumRegained, Committed, RoleChanged]


def test_a_snapshot_outlasts_late_copies_of_what_wrote_it(alone: Alone) -> None:
    alone.propose(1)
    alone.transactions.clear()
    alone.step(Compact(index=Index(1), state=b"state"))
    for ask in reversed(alone.transactions):
        alone.etcd.ask(TXN, dict(ask.body))
    told = Alone(alone.etcd, is_new=False).run(USEC_PER_SEC)
    assert [effect.state for effect in told if isinstance(effect, Install)] == [b"state"]


def test_etcd_forgets_its_history_after_a_while(alone: Alone) -> None:
    alone.propose(1)
    alone.run(2 * HISTORY_USEC - 5 * USEC_PER_SEC)
    assert alone.asked.count(COMPACTION) == 1
    kept_from = alone.etcd.compacted
    assert 1 < kept_from < alone.etcd.revision / 2
    alone.run(HISTORY_USEC)
    assert alone.etcd.compacted > 100 * kept_from


def test_a_missed_write_of_the_leader_makes_it_read_everything_anew(alone: Alone) -> None:
    alone.etcd.ask(TXN, txn(put(KEYS.marks)))
    alone.etcd.ask(TXN, txn(put(KEYS.leader, b"?"), put(KEYS.marks)))
    alone.seen += 1
    before = len(alone.asked)
    alone.step(Tick())
    assert WATCH in alone.asked[before:]


@pytest.mark.parametrize(
    ("harm", "reason"),
    [
        (txn(delete(KEYS.entries, KEYS.successor)), "found 0 of 1 batches"),
        (txn(delete(KEYS.entries, "/q")), "has lost entries under '/p/entries/'"),
        (txn(put(KEYS.anchor, b"?")), "'/p/snapshot' in etcd cannot be decoded"),
        (txn(put(f"{KEYS.entries}x", b"?"), put(KEYS.newest)), "another node may run a newer version"),
    ],
)
def test_what_is_not_what_was_written_ends_it_with_a_reason(alone: Alone, harm: Any, reason: str) -> None:
    alone.propose(1)
    alone.etcd.ask(TXN, harm)
    alone.step(Answered(call=alone.watch[0], status=Outcome.DONE, body={"canceled": True}))
    failures = [effect.reason for effect in alone.told if isinstance(effect, StorageFailed)]
    assert len(failures) == 1
    assert reason in failures[0]
    assert not alone.log.quorate
    assert alone.log.deadline is None
    assert isinstance(alone.propose(2)[0], ProposalRejected)
    assert alone.step(ReadIndexRequest(token=1)) == [ReadFailed(token=1)]
    assert isinstance(alone.step(TransferLeadership(to=PEER))[0], TransferRejected)
    assert alone.log.commit_index == Index(1)


@pytest.fixture
def recording() -> Alone:
    """Return a node whose disk has a snapshot of two entries, and the third."""
    node = Alone(durable=Durable())
    node.run(2 * USEC_PER_SEC)
    node.propose(1)
    node.propose(2)
    node.step(Compact(index=Index(2), state=b"state"))
    node.propose(3)
    return node


def answer_nothing(log: EtcdLog) -> list[Effect]:
    return [effect for effect in log.step(Tick(), Usec(1)) if not isinstance(effect, Ask)]


def test_a_node_that_starts_without_etcd_knows_what_it_knew(recording: Alone) -> None:
    durable = recording.disk.durable
    assert durable.snapshot is not None
    log = EtcdLog(name=NodeName("a"), prefix="/p", entropy=Rng(2), durable=durable)
    state, entry = answer_nothing(log)
    assert state == Install(index=Index(2), term=recording.log.term, state=b"state")
    assert isinstance(entry, Committed)
    assert (entry.index, entry.req.seq, entry.duplicate) == (3, 3, False)
    assert (log.commit_index, log.role, log.leader, log.quorate) == (3, Role.FOLLOWER, None, False)


def test_with_etcd_back_it_goes_on_after_that(recording: Alone) -> None:
    durable = recording.disk.durable
    recording.propose(4)
    again = Alone(recording.etcd, is_new=False, durable=durable)
    told = again.step(Tick())
    assert [effect.index for effect in told if isinstance(effect, Install | Committed)] == [2, 3, 4]
    assert again.disk.last_index == 4


def test_a_snapshot_is_made_of_what_was_recalled(recording: Alone) -> None:
    log = EtcdLog(name=NodeName("a"), prefix="/p", entropy=Rng(2), durable=recording.disk.durable)
    log.step(Tick(), Usec(1))
    (write,) = log.step(Compact(index=Index(3), state=b"later"), Usec(2))
    assert isinstance(write, Persist)
    assert write.snapshot is not None
    assert (write.snapshot.index, write.snapshot.state) == (3, b"later")


@pytest.mark.parametrize(
    ("entries", "reason"),
    [(1, "has lost entries under '/p/entries/'"), (3, "entry 3 under '/p/entries/' has changed")],
)
def test_an_etcd_that_went_back_is_found_out_after_a_restart_too(
    recording: Alone, entries: int, reason: str
) -> None:
    restored = Alone()
    restored.run(3 * USEC_PER_SEC)
    for number in range(entries):
        restored.propose(number + 10)
    later = Alone(restored.etcd, is_new=False, durable=recording.disk.durable)
    failures = [effect.reason for effect in later.step(Tick()) if isinstance(effect, StorageFailed)]
    assert len(failures) == 1
    assert reason in failures[0]
