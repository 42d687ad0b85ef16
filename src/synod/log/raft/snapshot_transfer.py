# SPDX-License-Identifier: LGPL-2.1-or-later
"""A snapshot on its way to a peer whose log ends before the leader's begins, seen from both ends.

It goes in pieces, a few ahead of the answers, so that heartbeats and everything else on the stream go on in
between. Each answer says how much has arrived without a gap. Whatever was lost, by a reset stream or with
the receiver's memory, is sent again from there, a heartbeat later. Ongaro's dissertation, section 5.1.
"""

from synod.base.codec import MalformedError
from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.messages import InstallSnapshot
from synod.log.protocol.snapshot import Snapshot, decode_snapshot, encode_snapshot
from synod.log.protocol.timing import CHUNK_BYTES, CHUNKS_MAX


class Outgoing:
    """The leader's end: what one peer has, and what is under way to it."""

    def __init__(self, snapshot: Snapshot, term: Term, data: bytes | None) -> None:
        """Begin a transfer in a leader's term; ``data`` are the snapshot's bytes, if they are loaded."""
        self.index = snapshot.index
        self.data = encode_snapshot(snapshot) if data is None else data
        self._last_term = snapshot.term
        self._term = term
        self._arrived = 0
        self._sent = 0
        self._is_moving = False

    def answered(self, offset: int) -> None:
        """Note how much has arrived; less than before means that the peer has forgotten it."""
        offset = min(offset, len(self.data))
        self._is_moving = self._is_moving or offset > self._arrived
        self._arrived, self._sent = offset, max(self._sent, offset)

    def next(self) -> list[InstallSnapshot]:
        """Return the pieces that may follow now."""
        pieces = []
        while self._sent < min(len(self.data), self._arrived + CHUNKS_MAX * CHUNK_BYTES):
            pieces.append(self._piece(self._sent))
            self._sent += len(pieces[-1].data)
        return pieces

    def remind(self) -> list[InstallSnapshot]:
        """Return what to send with a heartbeat: if nothing has arrived since the last one, that again."""
        if self._is_moving:
            self._is_moving = False
            return []
        self._sent = self._arrived
        return self.next() or [self._piece(self._arrived)]

    def _piece(self, offset: int) -> InstallSnapshot:
        return InstallSnapshot(term=self._term, index=self.index, last_term=self._last_term, offset=offset,
                               size=len(self.data), data=self.data[offset:offset + CHUNK_BYTES])


class Incoming:
    """The follower's end: the pieces of one snapshot of one leader."""

    def __init__(self) -> None:
        self._key: tuple[NodeName, Term, Index, int] | None = None
        self._data = bytearray()

    def add(self, peer: NodeName, message: InstallSnapshot) -> int:
        """Take a piece, if it is the next one; return how much of its snapshot is there.

        A piece of another snapshot begins that one anew: two are never mixed.
        """
        key = (peer, message.term, message.index, message.size)
        if key != self._key:
            self._key, self._data = key, bytearray()
        if message.offset == len(self._data):
            self._data += message.data
        return len(self._data)

    def finish(self, message: InstallSnapshot) -> Snapshot | None:
        """Return the snapshot, and keep nothing of it, once it is complete; None if it is senseless."""
        if len(self._data) < message.size:
            return None
        data, self._data, self._key = bytes(self._data), bytearray(), None
        try:
            snapshot = decode_snapshot(data)
        except MalformedError:
            return None
        return snapshot if (snapshot.index, snapshot.term) == (message.index, message.last_term) else None
