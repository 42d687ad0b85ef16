# SPDX-License-Identifier: LGPL-2.1-or-later
"""The disk under a node's log, with the same bytes as the real write-ahead log (log/wal/frames.py).

Like the real writer, it makes one frame durable at a time. A power cut may leave any part of the frame that
was being written: each sector is either complete or all zeros, and the file may end early.
"""

from collections.abc import Sequence
from io import BytesIO
from pathlib import Path
from typing import Final

from simtest.core.violation import ViolationError
from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Durable, Entry, HardState
from synod.log.protocol.snapshot import Snapshot, decode_snapshot, encode_snapshot
from synod.log.protocol.stored import Stored
from synod.log.wal.frames import FormatError, Frame, Identity, encode_frame, encode_header, encode_writes
from synod.log.wal.replay import read_log
from synod.sim.clock import Rng

_SECTOR_BYTES: Final = 512


class Disk:
    """A log and its snapshot. Unless stated otherwise, the properties describe the synced data."""

    def __init__(self, node: NodeName) -> None:
        self._path = Path(node) / "wal"
        self._identity = Identity(cluster="fuzz", node=node)
        self.replace()

    def replace(self) -> None:
        """Replace the disk by an empty disk."""
        self._bytes = bytearray(encode_header(self._identity))
        self._snapshot = b""
        self._synced = len(self._bytes)
        self._replay = read_log(self._path, BytesIO(self._bytes))
        self.is_damaged = False
        """Whether durable bytes were changed or lost, which the next start has to detect."""

    @property
    def _stored(self) -> Stored:
        return self._replay.stored

    @property
    def hard_state(self) -> HardState:
        """The hard state that survives a crash."""
        return self._stored.hard_state

    @property
    def base(self) -> tuple[Index, Term]:
        """Index and term of the entry with which the snapshot ends."""
        return self._stored.base

    @property
    def entries(self) -> Sequence[Entry]:
        """The entries that survive a crash."""
        return self._stored.entries

    @property
    def last_index(self) -> Index:
        """The index of the last entry that survives a crash."""
        return self._stored.last_index

    @property
    def remains(self) -> Sequence[Entry]:
        """The entries that the next start will find, including any that an interrupted write has left."""
        return self.entries if self.is_damaged else read_log(self._path, BytesIO(self._bytes)).stored.entries

    def holds(self, index: Index, term: Term) -> bool:
        """Whether an entry survives a crash, in the log or in the snapshot."""
        return self._stored.holds(index, term)

    def read(self) -> Durable:
        """Read the files as a starting node does; raise StorageError if they are damaged."""
        replay = read_log(self._path, BytesIO(self._bytes))
        if self.is_damaged:
            raise ViolationError(f"damage: '{self._path}' lost durable bytes, and that was not detected")
        self._replay, self._synced = replay, replay.end
        del self._bytes[replay.end :]
        replay.stored.snapshot = decode_snapshot(self._snapshot) if self._snapshot else None
        return replay.stored.durable

    def begin_after(self, snapshot: Snapshot) -> None:
        """Install a snapshot and the log that follows it; tests/log/wal/power_loss.py interrupts that."""
        stored = self._stored
        stored.begin_after(snapshot)
        self._snapshot = encode_snapshot(snapshot)
        whole = Persist(
            seq=0, hard_state=stored.hard_state, truncate_from=None, entries=tuple(stored.entries)
        )
        self._bytes = bytearray(encode_header(self._identity, stored.base))
        self._bytes += _encode(Frame(number=1, writes=(whole,)))
        self._synced, self._replay.frames = len(self._bytes), 1

    def write(self, writes: Sequence[Persist]) -> None:
        """Make writes durable by one sync."""
        frame = Frame(number=self._replay.frames + 1, writes=tuple(writes))
        self._bytes += _encode(frame)
        self._synced = len(self._bytes)
        try:
            self._replay.apply(frame)
        except FormatError as error:
            raise ViolationError(f"gap: '{self._path}' got an invalid write: {error}") from error

    def crash(self, writes: Sequence[Persist], rng: Rng) -> None:
        """Cut the power, or kill the writer, while ``writes`` are in progress."""
        frame = _encode(Frame(number=self._replay.frames + 1, writes=tuple(writes))) if writes else b""
        match rng.below(4):
            case 0:
                self._bytes += frame
            case 1:
                self._bytes += frame[: rng.below(len(frame) + 1)]
            case 2:
                self._tear(frame, rng)

    def _tear(self, frame: bytes, rng: Rng) -> None:
        begin = 0
        while begin < len(frame):
            size = _SECTOR_BYTES - len(self._bytes) % _SECTOR_BYTES
            sector = frame[begin : begin + size]
            self._bytes += sector if rng.chance(0.5) else bytes(len(sector))
            begin += size

    def rot(self, rng: Rng) -> None:
        """Flip a durable bit, or erase the whole log."""
        self.is_damaged = True
        if rng.chance(0.2):
            self._bytes.clear()
        else:
            self._bytes[rng.below(self._synced)] ^= 1 << rng.below(8)


def _encode(frame: Frame) -> bytes:
    return encode_frame(frame.number, [encode_writes(write) for write in frame.writes])
