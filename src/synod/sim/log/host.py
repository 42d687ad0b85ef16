# SPDX-License-Identifier: LGPL-2.1-or-later
"""One node of a log: what survives a crash, and what does not."""

import hashlib
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from synod.base.ids import Index, NodeName
from synod.base.machine import Entropy
from synod.log.protocol.effects import Committed, Install, Persist
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot
from synod.log.protocol.timing import CHUNK_BYTES, TAIL_BYTES, Timing
from synod.log.raft.machine import Raft
from synod.sim.log.disk import Disk

DIGEST_BYTES: Final = 32


class Replica:
    """What the entries that a node applied come to: a digest, now and then as long as a novel."""

    def __init__(self) -> None:
        self.index = Index(0)
        """The last entry that was applied."""

        self.digest = b""

    def apply(self, effect: Committed | Install) -> None:
        """Go on by an entry, or from a snapshot."""
        if isinstance(effect, Install):
            self.digest = effect.state[-DIGEST_BYTES:]
        elif not effect.duplicate:
            told = b"%b %d %b" % (self.digest, effect.index, effect.payload)
            self.digest = hashlib.sha256(told).digest()
        self.index = effect.index

    @property
    def state(self) -> bytes:
        """What a snapshot holds of it."""
        return self.digest.rjust(3 * CHUNK_BYTES if self.index % 8 == 0 else 0)


class Host:
    """A node, its disk and the writes under way."""

    def __init__(self, name: NodeName, founders: Sequence[NodeName]) -> None:
        self.name = name
        self.initial = Configuration.of(voters=founders if name in founders else ())
        self.disk = Disk(name)
        self.boot = 0
        """Counts the lives of this node."""

        self.raft: Raft
        """The log of this life; there is none before the first start."""

        self.is_up = False
        self.writing: deque[Persist] = deque()
        """Writes that are not known to be durable, oldest first."""

        self.saving: deque[Snapshot] = deque()
        """Snapshots of writes that are durable, which take longer."""

        self.make_replica: Callable[[], Replica] = Replica
        self.replica = Replica()
        self.tail_bytes = TAIL_BYTES
        self.joined_at = self.knows = Index(0)
        """Where the log was when this identity joined, and how far it is known here who the members are."""

    def accepts(self, other: "Host") -> bool:
        """Whether a stream from another node is accepted: it shows the certificate that the log lists."""
        return self.knows >= other.joined_at

    def start(self, entropy: Entropy, timing: Timing) -> None:
        """Begin another life with what the disk holds; raise StorageError if that must not be trusted."""
        durable = self.disk.read()
        self.boot += 1
        self.is_up = True
        self.replica = self.make_replica()
        self.raft = Raft(name=self.name, entropy=entropy, timing=timing, initial=self.initial,
                         durable=durable, tail_bytes=self.tail_bytes)

    def crash(self) -> None:
        """End this life; what was not durable is gone."""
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
        """Replace the disk, once entry ``index`` says that this node is no member any more.

        What comes back has another identity, knows nothing and founds nothing.
        """
        self.joined_at = self.knows = index
        self.wipe()

    def wipe(self) -> None:
        """Lose the disk; what comes back founds nothing."""
        self.initial = Configuration()
        self.disk.replace()
