# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mutations with known mistakes in handling snapshots, in the core and on the disk."""

from dataclasses import replace

import pytest

from simtest.log.host import Host
from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.dedup import EffectiveRequests
from synod.log.protocol.entries import Log
from synod.log.protocol.events import Compact
from synod.log.protocol.messages import InstallSnapshot
from synod.log.protocol.snapshot import Snapshot, decode_snapshot
from synod.log.protocol.stored import Stored
from synod.log.raft.compaction import Compaction
from synod.log.raft.follower import Follower
from synod.log.raft.snapshot_transfer import Incoming
from synod.log.raft.state import State
from tests.log.raft.core_mutations import TWO_TRUTHS, caught_by


@caught_by("exactly once", "one order")
def snapshot_loses_the_table_of_requests(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(EffectiveRequests, "heard", lambda self: ())


@caught_by("exactly once", "one order", "one state")
def snapshot_has_the_table_of_requests_of_now(patch: pytest.MonkeyPatch) -> None:
    write = Compaction._write

    def careless(self: Compaction, snapshot: Snapshot) -> None:
        write(self, replace(snapshot, requests=self._state._delivery._requests.heard()))

    patch.setattr(Compaction, "_write", careless)


@caught_by("installed before durable", "forgotten before durable", "acknowledged before durable")
def snapshot_of_a_leader_is_used_before_it_is_durable(patch: pytest.MonkeyPatch) -> None:
    take = Compaction.take

    def careless(self: Compaction, snapshot: Snapshot) -> None:
        take(self, snapshot)
        self.persisted(snapshot.index)

    patch.setattr(Compaction, "take", careless)


@caught_by("forgotten before durable")
def entries_are_forgotten_before_their_snapshot_is_durable(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Compaction, event: Compact) -> None:
        compact(self, event)
        if self._writing:
            self._state.forget(event.index, 0)

    compact = Compaction.compact
    patch.setattr(Compaction, "compact", careless)


@caught_by("monotone commit", "order")
def snapshot_is_installed_over_newer_commits(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Follower, peer: NodeName, message: InstallSnapshot) -> None:
        if self._accept_leader(peer, message.term) and not self._state.is_installing:
            self._incoming.add(peer, message)
            snapshot = self._incoming.finish(message)
            if snapshot is not None:
                self._state.is_installing = True
                self._archive._write(snapshot)

    patch.setattr(Follower, "receive_piece", careless)

    def install(self: Compaction, index: Index) -> None:
        while self._writing and self._writing[0].index <= index:
            self._state.snapshot = snapshot = self._writing.popleft()
            if self._state.is_installing:
                self._state.log.base_term = Term(0)
                self._state.install(snapshot)

    patch.setattr(Compaction, "persisted", install)


@caught_by("members")
def members_of_a_snapshot_are_ignored(patch: pytest.MonkeyPatch) -> None:
    install = State.install

    def careless(self: State, snapshot: Snapshot) -> None:
        install(self, replace(snapshot, configuration=self.views.current))

    patch.setattr(State, "install", careless)


@caught_by("one state")
def pieces_of_two_snapshots_are_mixed(patch: pytest.MonkeyPatch) -> None:
    def add(self: Incoming, peer: NodeName, message: InstallSnapshot) -> int:
        if message.offset == len(self._data):
            self._data += message.data
        return len(self._data)

    patch.setattr(Incoming, "add", add)

    def finish(self: Incoming, message: InstallSnapshot) -> Snapshot | None:
        return decode_snapshot(bytes(self._data)) if len(self._data) == message.size else None

    patch.setattr(Incoming, "finish", finish)


@caught_by("log matching", "acknowledged before durable", *TWO_TRUTHS)
def log_that_disagrees_with_a_snapshot_keeps_what_follows(patch: pytest.MonkeyPatch) -> None:
    restart = Log.restart

    def careless(self: Log, index: Index, term: Term) -> None:
        suffix = list(self.between(Index(index + 1), self.last_index))
        restart(self, index, term)
        self._entries = suffix
        self.stable = self._handed = self.last_index

    patch.setattr(Log, "restart", careless)


@caught_by("gap")
def disk_lets_go_of_what_follows_a_snapshot(patch: pytest.MonkeyPatch) -> None:
    begin = Stored.begin_after

    def careless(self: Stored, snapshot: Snapshot) -> None:
        self.entries.clear()
        begin(self, snapshot)

    patch.setattr(Stored, "begin_after", careless)


@caught_by("installed before durable", "forgotten before durable", "acknowledged before durable")
def host_reports_a_snapshot_before_the_sync(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Host) -> Index:
        return self.saving.popleft().index

    patch.setattr(Host, "save", careless)
