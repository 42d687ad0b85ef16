# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes snapshots to etcd, and deletes old entries, older snapshots and etcd's own history.

Only the leader writes snapshots. Every step is conditional on its leader key, so a deposed leader changes
nothing. The parts of a snapshot are written first, and take effect only when the anchor refers to them.
"""

from collections.abc import Callable

from synod.base.codec import MalformedError
from synod.base.ids import Term
from synod.base.usec import Usec
from synod.log.etcd.election import Election
from synod.log.etcd.keys import Anchor, decode_value, encode_value, end_of
from synod.log.etcd.reader import Reader
from synod.log.etcd.requests import (
    COMPACTION,
    TXN,
    Json,
    compaction,
    delete,
    is_created_at,
    is_older,
    nested,
    put,
    read,
    txn,
)
from synod.log.etcd.responses import Response
from synod.log.etcd.state import RequestFailure, State
from synod.log.etcd.timing import HISTORY_USEC, PART_BYTES_MAX
from synod.log.protocol.snapshot import Snapshot, encode_snapshot


class Compaction:
    """The leader's housekeeping, which keeps etcd from filling up."""

    def __init__(self, state: State, reader: Reader, election: Election) -> None:
        self._state = state
        self._reader = reader
        self._election = election
        self._is_writing = False
        self._forget_at: Usec | None = None
        self._old_revision = 0  # the revision to compact at that time

    # Snapshots

    def compact(self, snapshot: Snapshot) -> None:
        """Write a snapshot to etcd if this node leads."""
        anchor = self._reader.anchor_for(snapshot.index)
        if anchor is None or self._is_writing or not self._election.is_leading:
            return
        data = encode_snapshot(snapshot)
        parts = [data[begin : begin + PART_BYTES_MAX] for begin in range(0, len(data), PART_BYTES_MAX)]
        self._is_writing = True
        self._step((read(self._state.keys.anchor),), lambda response: self._begin(anchor, parts, response))

    def _begin(self, anchor: Anchor, parts: list[bytes], response: Response) -> None:
        before = _anchor_in(response)
        if before is not None and before.revision >= anchor.revision:
            self._is_writing = False
            return
        # Delete any parts that another leader has begun to write under the same keys.
        prefix = self._state.keys.parts(anchor.revision)
        names = (prefix, end_of(prefix))
        # A duplicate of this request may arrive late, and must not delete this node's new parts.
        is_as_read = is_older(*names, response.revision)
        self._step((delete(*names),), lambda _: self._write(anchor, parts, 0, before), is_as_read)

    def _step(self, what: tuple[Json, ...], then: Callable[[Response], None], *when: Json) -> None:
        """Run a transaction on the condition that this node leads, and call ``then`` if it succeeds."""

        def answered(response: Response | RequestFailure) -> None:
            if isinstance(response, Response) and response.succeeded:
                then(response)
            else:
                self._is_writing = False  # the host will offer its state again

        leads = is_created_at(self._state.keys.leader, self._election.created)
        self._state.ask(TXN, txn(*what, when=(leads, *when)), answered)

    def _write(self, anchor: Anchor, parts: list[bytes], number: int, before: Anchor | None) -> None:
        """Write the parts one after the other, and then the anchor that refers to them."""
        if number < len(parts):
            name = f"{self._state.keys.parts(anchor.revision)}{number:04x}"
            self._step((put(name, parts[number]),), lambda _: self._write(anchor, parts, number + 1, before))
            return
        keys = self._state.keys
        anchor = Anchor(
            revision=anchor.revision,
            batches=anchor.batches,
            index=anchor.index,
            base=before.base if before is not None else Term(0),
        )
        steps = [
            put(keys.anchor, encode_value(anchor)),
            delete(keys.snapshots, keys.parts(anchor.revision)),
        ]
        if before is not None:
            # Delete the batches whose writers had not yet read up to the previous snapshot. If such a batch
            # is newer than this snapshot, the deletion is left to a later snapshot.
            old = (keys.entries, keys.entries_before(before.revision))
            steps.append(nested(txn(delete(*old), when=(is_older(*old, anchor.revision),))))
        self._step(tuple(steps), self._done)

    def _done(self, _: Response) -> None:
        self._is_writing = False

    # History

    @property
    def deadline(self) -> Usec | None:
        """The time of the next compaction of etcd's history."""
        return self._forget_at if self._election.is_leading else None

    def tick(self) -> None:
        """Compact the part of etcd's history that is older than HISTORY_USEC."""
        if not self._election.is_leading:
            self._forget_at = None
        elif self._forget_at is None:
            self._forget_later()
        elif self._forget_at <= self._state.now:
            self._state.ask(COMPACTION, compaction(self._old_revision), lambda _: None)
            self._forget_later()

    def _forget_later(self) -> None:
        self._forget_at, self._old_revision = Usec(self._state.now + HISTORY_USEC), self._reader.seen


def _anchor_in(response: Response) -> Anchor | None:
    """Return the anchor in the response, or None if it is missing or cannot be decoded."""
    try:
        return decode_value(Anchor, response.pairs[0].value) if response.pairs else None
    except MalformedError:
        return None
