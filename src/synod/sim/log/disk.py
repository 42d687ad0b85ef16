# SPDX-License-Identifier: LGPL-2.1-or-later
"""The disk under one node's log, byte for byte in the format of the real one (log/wal/frames.py).

As the real writer does, it makes one frame durable at a time. A power cut leaves any part of the frame under
way: each sector that was written reads as it should, each other one as zeros, and the file may end early.
"""

from collections.abc import Sequence
from io import BytesIO
from pathlib import Path
from typing import Final

from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Durable, Entry, HardState
from synod.log.protocol.snapshot import Snapshot, decode_snapshot, encode_snapshot
from synod.log.protocol.stored import Stored
from synod.log.wal.frames import FormatError, Frame, Identity, encode_frame, encode_header, encode_writes
from synod.log.wal.replay import read_log
from synod.sim.core.clock import Rng
from synod.sim.core.violation import ViolationError

_SECTOR_BYTES: Final = 512


class Disk:
    """A log and its snapshot. What the properties say is what was synced, as the writer knows it."""

    def __init__(self, node: NodeName) -> None:
        self._path = Path(node) / "wal"
        self._identity = Identity(cluster="fuzz", node=node)
        self.replace()

    def replace(self) -> None:
        """Put in an empty one."""
        self._bytes = bytearray(encode_header(self._identity))
        self._snapshot = b""
        self._synced = len(self._bytes)
        self._replay = read_log(self._path, BytesIO(self._bytes))
        self.is_damaged = False
        """Whether durable bytes were changed or lost, which the next start has to notice."""

    @property
    def _stored(self) -> Stored:
        return self._replay.stored

    @property
    def hard_state(self) -> HardState:
        """The hard state that a crash leaves."""
        return self._stored.hard_state

    @property
    def base(self) -> tuple[Index, Term]:
        """Index and term of the entry with which the snapshot ends."""
        return self._stored.base

    @property
    def entries(self) -> Sequence[Entry]:
        """The entries that a crash leaves."""
        return self._stored.entries

    @property
    def last_index(self) -> Index:
        """The last entry that a crash leaves."""
        return self._stored.last_index

    @property
    def remains(self) -> Sequence[Entry]:
        """The entries that the next start finds: those, and what was just being written."""
        return self.entries if self.is_damaged else read_log(self._path, BytesIO(self._bytes)).stored.entries

    def holds(self, index: Index, term: Term) -> bool:
        """Whether a crash leaves an entry, or a snapshot of it."""
        return self._stored.holds(index, term)

    def read(self) -> Durable:
        """Read the files as a node that starts does; raise StorageError if they must not be trusted."""
        replay = read_log(self._path, BytesIO(self._bytes))
        if self.is_damaged:
            raise ViolationError(f"damage: '{self._path}' lost durable bytes, and that was not detected")
        self._replay, self._synced = replay, replay.end
        del self._bytes[replay.end:]
        replay.stored.snapshot = decode_snapshot(self._snapshot) if self._snapshot else None
        return replay.stored.durable

    def begin_after(self, snapshot: Snapshot) -> None:
        """Install a snapshot and the log that follows it; tests/log/wal/power_loss.py interrupts that."""
        stored = self._stored
        stored.begin_after(snapshot)
        self._snapshot = encode_snapshot(snapshot)
        whole = Persist(seq=0, hard_state=stored.hard_state, truncate_from=None,
                        entries=tuple(stored.entries))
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
        """Cut the power, or end the writer, while ``writes`` are under way."""
        frame = _encode(Frame(number=self._replay.frames + 1, writes=tuple(writes))) if writes else b""
        match rng.below(4):
            case 0:
                self._bytes += frame
            case 1:
                self._bytes += frame[:rng.below(len(frame) + 1)]
            case 2:
                self._tear(frame, rng)

    def _tear(self, frame: bytes, rng: Rng) -> None:
        begin = 0
        while begin < len(frame):
            size = _SECTOR_BYTES - len(self._bytes) % _SECTOR_BYTES
            sector = frame[begin:begin + size]
            self._bytes += sector if rng.chance(0.5) else bytes(len(sector))
            begin += size

    def rot(self, rng: Rng) -> None:
        """Flip a bit that was durable, or lose all of them."""
        self.is_damaged = True
        if rng.chance(0.2):
            self._bytes.clear()
        else:
            self._bytes[rng.below(self._synced)] ^= 1 << rng.below(8)


def _encode(frame: Frame) -> bytes:
    return encode_frame(frame.number, [encode_writes(write) for write in frame.writes])

