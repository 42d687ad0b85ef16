# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node of the simulated log: its disk, which survives a crash, and its volatile state."""

import hashlib
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from simtest.log.disk import Disk
from synod.base.ids import Index, NodeName
from synod.base.machine import Entropy
from synod.log.protocol.effects import Committed, Install, Persist
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot
from synod.log.protocol.timing import CHUNK_BYTES, TAIL_BYTES, Timing
from synod.log.raft.machine import Raft

DIGEST_BYTES: Final = 32


class Replica:
    """A minimal state machine: a digest of the applied entries."""

    def __init__(self) -> None:
        self.index = Index(0)
        """The last entry that was applied."""

        self.digest = b""

    def apply(self, effect: Committed | Install) -> None:
        """Apply the next entry, or install a snapshot."""
        if isinstance(effect, Install):
            self.digest = effect.state[-DIGEST_BYTES:]
        elif not effect.duplicate:
            told = b"%b %d %b" % (self.digest, effect.index, effect.payload)
            self.digest = hashlib.sha256(told).digest()
        self.index = effect.index

    @property
    def state(self) -> bytes:
        """The serialized state for a snapshot. At some indexes it is padded to span several chunks."""
        return self.digest.rjust(3 * CHUNK_BYTES if self.index % 8 == 0 else 0)


class Host:
    """A node, its disk and the writes in progress."""

    def __init__(self, name: NodeName, founders: Sequence[NodeName]) -> None:
        self.name = name
        self.initial = Configuration.of(voters=founders if name in founders else ())
        self.disk = Disk(name)
        self.boot = 0
        """The number of times that this node has started."""

        self.raft: Raft
        """The Raft state machine of the current boot; not set before the first start."""

        self.is_up = False
        self.writing: deque[Persist] = deque()
        """Writes that are not known to be durable, oldest first."""

        self.saving: deque[Snapshot] = deque()
        """Snapshots whose write is durable, but which are not saved yet because that takes longer."""

        self.make_replica: Callable[[], Replica] = Replica
        self.replica = Replica()
        self.tail_bytes = TAIL_BYTES
        self.joined_at = self.knows = Index(0)
        """The index at which this identity joined, and the index up to which this node knows the members."""

    def accepts(self, other: "Host") -> bool:
        """Whether this node accepts a stream from another node, that is, knows its current certificate."""
        return self.knows >= other.joined_at

    def start(self, entropy: Entropy, timing: Timing) -> None:
        """Start the node from the contents of its disk; raise StorageError if the disk is damaged."""
        durable = self.disk.read()
        self.boot += 1
        self.is_up = True
        self.replica = self.make_replica()
        self.raft = Raft(
            name=self.name,
            entropy=entropy,
            timing=timing,
            initial=self.initial,
            durable=durable,
            tail_bytes=self.tail_bytes,
        )

    def crash(self) -> None:
        """Stop the node, and lose all writes that are not durable."""
        self.is_up = False
        self.writing.clear()
        self.saving.clear()

    def write(self, count: int = 1) -> int:
        """Make the oldest writes durable by one sync; return the number of the last."""
        writes = [self.writing.popleft() for _ in range(count)]
        self.disk.write(writes)
        self.saving += [write.snapshot for write in writes if write.snapshot is not None]
        return writes[-1].seq

    def save(self) -> Index:
        """Make the oldest snapshot durable, begin the log after it, and return its index."""
        snapshot = self.saving.popleft()
        self.disk.begin_after(snapshot)
        return snapshot.index

    def rejoin(self, index: Index) -> None:
        """Replace the disk, after entry ``index`` has removed this node from the members.

        The node returns with a new identity and an empty log, and is not a founder.
        """
        self.joined_at = self.knows = index
        self.wipe()

    def wipe(self) -> None:
        """Erase the disk. The node is no longer a founder when it starts again."""
        self.initial = Configuration()
        self.disk.replace()
