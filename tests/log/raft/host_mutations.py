# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mutations in which the core is correct, but its disk, its clients or its operators make a mistake.

Some of them violate none of Raft's own properties. Only the replies that clients received reveal those.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

import pytest

from simtest.core.history import Call, Recorder, Value
from simtest.log.clients import Clients, Registers
from simtest.log.disk import Disk
from simtest.log.host import Host
from simtest.log.seeded import SeededWorld
from synod.base.errors import StorageError
from synod.log.protocol.effects import Committed, Install, Persist
from synod.log.protocol.entries import Durable, ReqId
from synod.log.protocol.events import Persisted
from synod.log.wal.frames import Frame, decode_frame, encode_writes
from tests.log.raft.core_mutations import caught_by

_FORGOTTEN = (
    "one vote per term",
    "leader completeness",
    "state machine safety",
    "durability",
    "election safety",
    "log matching",
    "linearizability",
)


# The disk


@caught_by("one vote per term")
def vote_is_forgotten_by_a_crash(patch: pytest.MonkeyPatch) -> None:
    read = Disk.read

    def amnesic(self: Disk) -> Durable:
        durable = read(self)
        return replace(durable, hard_state=replace(durable.hard_state, vote=None))

    patch.setattr(Disk, "read", amnesic)


@caught_by("acknowledged before durable", "voted before durable", "durability")
def host_reports_persisted_before_the_sync(patch: pytest.MonkeyPatch) -> None:
    later = SeededWorld.written_later

    def careless(self: SeededWorld, host: Host, persist: Persist) -> None:
        self.after(0, lambda: self.feed(host, Persisted(seq=persist.seq)))
        later(self, host, persist)

    patch.setattr(SeededWorld, "written_later", careless)


@caught_by(*_FORGOTTEN)
def sync_makes_nothing_durable(patch: pytest.MonkeyPatch) -> None:
    write = Disk.write

    def lying(self: Disk, writes: Sequence[Persist]) -> None:
        before = bytes(self._bytes)
        write(self, writes)
        self._bytes[:] = before

    patch.setattr(Disk, "write", lying)


@caught_by("acknowledged before durable", "voted before durable", *_FORGOTTEN)
def failed_sync_is_taken_for_a_good_one(patch: pytest.MonkeyPatch) -> None:
    def careless(self: SeededWorld, host: Host) -> None:
        for number in range(self.places[host.name].syncing):
            host.writing[number] = replace(
                host.writing[number], hard_state=None, truncate_from=None, entries=()
            )

    patch.setattr(SeededWorld, "break_disk", careless)


@caught_by("damage")
def damage_is_taken_for_a_torn_write(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("synod.log.wal.replay.damage_in", lambda tail, offset, number: None)


@caught_by("torn write")
def torn_write_is_taken_for_damage(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("synod.log.wal.replay.damage_in", lambda tail, offset, number: "the last frame is bad")


@caught_by("torn write", "damage")
def checksums_are_not_looked_at(patch: pytest.MonkeyPatch) -> None:
    def careless(head: bytes, body: bytes) -> Frame | None:
        patch.setattr("synod.log.wal.frames._checksum", lambda *_: int.from_bytes(head[8:12]))
        return decode_frame(head, body)

    patch.setattr("synod.log.wal.replay.decode_frame", careless)


@caught_by("torn write", *_FORGOTTEN)
def truncation_is_not_written(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(
        "simtest.log.disk.encode_writes",
        lambda persist: encode_writes(replace(persist, truncate_from=None)),
    )


# Operators


@caught_by(*_FORGOTTEN)
def damaged_node_comes_back_empty_under_its_old_identity(patch: pytest.MonkeyPatch) -> None:
    read = Disk.read

    def careless(self: Disk) -> Durable:
        try:
            return read(self)
        except StorageError:
            self.replace()
            return read(self)

    patch.setattr(Disk, "read", careless)


@caught_by(*_FORGOTTEN)
def removed_node_is_still_heard_by_newcomers(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Host, "accepts", lambda self, other: True)


# Clients


@caught_by("linearizability")
def read_is_answered_without_a_barrier(patch: pytest.MonkeyPatch) -> None:
    def careless(self: SeededWorld, host: Host, key: str) -> None:
        clients = self.places[host.name].clients
        clients.ready(clients.read(key))

    patch.setattr(SeededWorld, "read", careless)


@caught_by("linearizability")
def write_is_acknowledged_when_the_leader_takes_it(patch: pytest.MonkeyPatch) -> None:
    write = SeededWorld.write

    def careless(self: SeededWorld, host: Host, key: str, call: Call) -> ReqId:
        req = write(self, host, key, call)
        waiting = self.places[host.name].clients._writes.get(req)
        if waiting is not None and call[0] == "write" and host in self.leaders():
            self.recorder.end(waiting.number, None)
        return req

    patch.setattr(SeededWorld, "write", careless)
    patch.setattr(Recorder, "end", _end_once(Recorder.end))


def _end_once(end: Callable[[Recorder, int, Value], None]) -> Callable[[Recorder, int, Value], None]:
    """Let the first answer count."""

    def once(self: Recorder, number: int, answer: Value) -> None:
        if self._operations[number].ended is None:
            end(self, number, answer)

    return once


@caught_by("linearizability")
def repeated_write_is_applied_again(patch: pytest.MonkeyPatch) -> None:
    apply = Registers.apply

    def careless(self: Registers, effect: Committed | Install) -> None:
        apply(self, effect if isinstance(effect, Install) else replace(effect, duplicate=False))

    patch.setattr(Registers, "apply", careless)


@caught_by("linearizability")
def open_write_is_said_to_have_failed(patch: pytest.MonkeyPatch) -> None:
    rejected = Clients.rejected

    def careless(self: Clients, req: ReqId, *, definite: bool, tries: int) -> bool:
        return rejected(self, req, definite=True, tries=1)

    patch.setattr(Clients, "rejected", careless)


@caught_by("definite", "linearizability")
def client_that_starts_again_counts_from_one_again(patch: pytest.MonkeyPatch) -> None:
    begin = Clients.__init__

    def careless(self: Clients, name: object, boot: int, recorder: object) -> None:
        begin(self, name, 1, recorder)  # type: ignore[arg-type]

    patch.setattr(Clients, "__init__", careless)


@caught_by("linearizability")
def some_writes_are_acknowledged_and_not_applied(patch: pytest.MonkeyPatch) -> None:
    apply = Registers.apply

    def careless(self: Registers, effect: Committed | Install) -> None:
        before = dict(self.values)
        apply(self, effect)
        if effect.index % 5 == 0:
            self.values = before

    patch.setattr(Registers, "apply", careless)
