# SPDX-License-Identifier: LGPL-2.1-or-later
"""Both ends of the transfer of a snapshot to a peer that needs compacted entries.

The leader sends chunks with a small window, so that heartbeats and other messages on the stream are not
blocked. Each reply reports how many consecutive bytes have arrived. If a stream reset or a restart of the
receiver loses data, the leader resends from that offset with a later heartbeat. See the dissertation,
section 5.1.
"""

from synod.base.codec import MalformedError
from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.messages import InstallSnapshot
from synod.log.protocol.snapshot import Snapshot, decode_snapshot, encode_snapshot
from synod.log.protocol.timing import CHUNK_BYTES, CHUNKS_MAX


class Outgoing:
    """The leader's end of a transfer: the bytes sent to a peer, and the bytes acknowledged."""

    def __init__(self, snapshot: Snapshot, term: Term, data: bytes | None) -> None:
        """Begin a transfer in the leader's ``term``. ``data`` is the encoded snapshot, if available."""
        self.index = snapshot.index
        self.data = encode_snapshot(snapshot) if data is None else data
        self._last_term = snapshot.term
        self._term = term
        self._arrived = 0
        self._sent = 0
        self._is_moving = False

    def answered(self, offset: int) -> None:
        """Record how much has arrived. A lower offset than before means that the peer has lost data."""
        offset = min(offset, len(self.data))
        self._is_moving = self._is_moving or offset > self._arrived
        self._arrived, self._sent = offset, max(self._sent, offset)

    def next(self) -> list[InstallSnapshot]:
        """Return the chunks that the window allows now."""
        pieces = []
        while self._sent < min(len(self.data), self._arrived + CHUNKS_MAX * CHUNK_BYTES):
            pieces.append(self._piece(self._sent))
            self._sent += len(pieces[-1].data)
        return pieces

    def remind(self) -> list[InstallSnapshot]:
        """Return the chunks to resend with a heartbeat, if nothing arrived since the last heartbeat."""
        if self._is_moving:
            self._is_moving = False
            return []
        self._sent = self._arrived
        return self.next() or [self._piece(self._arrived)]

    def _piece(self, offset: int) -> InstallSnapshot:
        return InstallSnapshot(
            term=self._term,
            index=self.index,
            last_term=self._last_term,
            offset=offset,
            size=len(self.data),
            data=self.data[offset : offset + CHUNK_BYTES],
        )


class Incoming:
    """The follower's end of a transfer: the received chunks of a single snapshot."""

    def __init__(self) -> None:
        self._key: tuple[NodeName, Term, Index, int] | None = None
        self._data = bytearray()

    def add(self, peer: NodeName, message: InstallSnapshot) -> int:
        """Store a chunk if it is the next in order, and return how many bytes have arrived.

        A chunk of a different snapshot discards the received data, so snapshots are never mixed.
        """
        key = (peer, message.term, message.index, message.size)
        if key != self._key:
            self._key, self._data = key, bytearray()
        if message.offset == len(self._data):
            self._data += message.data
        return len(self._data)

    def finish(self, message: InstallSnapshot) -> Snapshot | None:
        """Return the snapshot, or None if it is incomplete or invalid. Complete data is discarded."""
        if len(self._data) < message.size:
            return None
        data, self._data, self._key = bytes(self._data), bytearray(), None
        try:
            snapshot = decode_snapshot(data)
        except MalformedError:
            return None
        return snapshot if (snapshot.index, snapshot.term) == (message.index, message.last_term) else None
