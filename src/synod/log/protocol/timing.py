# SPDX-License-Identifier: LGPL-2.1-or-later
"""The timeouts and size limits of the log, each with its reason.

The election timeout follows the rule of the dissertation, section 3.9: broadcast time << election timeout.
It is long because a cluster may run on slow, shared machines, where a disk or a scheduler stalls for
hundreds of milliseconds. Elections after a crash are still fast, because the reset of the leader's stream
triggers them (``stream_loss_min``).
"""

from dataclasses import dataclass
from typing import Final

from synod.base.usec import USEC_PER_MSEC, Usec

PAYLOAD_BYTES_MAX: Final = 1 << 20
"""The largest payload of an entry. A plan for thousands of units fits; a file logged by mistake does not."""

BATCH_BYTES_MAX: Final = 256 << 10
"""The payload bytes of a full batch: 2 ms on a 1 Gbit/s link, so that heartbeats are not delayed."""

BATCH_ENTRIES_MAX: Final = 128
"""The most entries in an AppendEntries. This bounds the work of a step() when entries are small."""

INFLIGHT_MAX: Final = 16
"""The most unacknowledged batches per peer. This bounds the memory that a slow peer costs."""

UNCOMMITTED_ENTRIES_MAX: Final = 4096
"""The number of uncommitted entries at which a leader refuses proposals, as backpressure."""

UNCOMMITTED_BYTES_MAX: Final = 16 << 20
"""The corresponding limit on the payload bytes of uncommitted entries."""

PENDING_PROPOSALS_MAX: Final = 1024
"""The most pending proposals of a node. It equals the window in which a retry is recognised."""

PENDING_READS_MAX: Final = 1024
"""The most pending read barriers, both on the requesting node and on the leader."""

BOOT_LENGTH_MAX: Final = 64
"""The most characters in ReqId.boot: enough for a boot id and a suffix."""

COUNT_MAX: Final = 1 << 62
"""The bound on terms, indices, rounds and sequence numbers. It is never reached, and fits any encoding."""

VOTERS_MAX: Final = 9
"""The most voters. A tenth voter would slow every commit and tolerate no further failure."""

CLIENTS_MAX: Final = 4096
"""The most clients in the deduplication table. The least recently used client is dropped first."""

ENTRY_BYTES: Final = 256
"""The approximate overhead of an entry beyond its payload, in memory and on disk."""

TAIL_BYTES: Final = 1 << 20
"""The size of the entries that stay in memory although a snapshot covers them, including ENTRY_BYTES.

A follower that was away for a few seconds, or is slightly slow, then needs no snapshot.
"""

CHUNK_BYTES: Final = 64 << 10
"""The size of a snapshot chunk: 50 ms on a 10 Mbit/s link, so that the next heartbeat is not late."""

CHUNKS_MAX: Final = 4
"""The most unacknowledged chunks: 5 MB/s with a round trip of 50 ms, and 0.2 s on a 10 Mbit/s link."""

SNAPSHOT_BYTES_MAX: Final = 256 << 20
"""The largest snapshot, which must fit in every node's memory: 100 times the size for 5,000 units."""


_HEARTBEAT: Final = Usec(250 * USEC_PER_MSEC)
_ELECTION_MIN: Final = Usec(1000 * USEC_PER_MSEC)
_ELECTION_MAX: Final = Usec(1500 * USEC_PER_MSEC)
_STREAM_LOSS_MIN: Final = Usec(50 * USEC_PER_MSEC)
_STREAM_LOSS_MAX: Final = Usec(150 * USEC_PER_MSEC)


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """The intervals and timeouts of a node. All voters of a cluster should use the same values."""

    heartbeat: Usec = _HEARTBEAT
    """The interval between a leader's heartbeats. Four must be lost in a row before an election."""

    election_min: Usec = _ELECTION_MIN
    """The shortest election timeout. A leader that no majority responds to steps down after this time."""

    election_max: Usec = _ELECTION_MAX
    """The longest election timeout. The spread keeps voters from campaigning at the same moment."""

    stream_loss_min: Usec = _STREAM_LOSS_MIN
    """The shortest wait to campaign after the leader's stream was reset, so that the others notice too."""

    stream_loss_max: Usec = _STREAM_LOSS_MAX
    """The longest such wait. Pre-vote makes an unnecessary campaign harmless."""

    def __post_init__(self) -> None:
        if not 0 < self.heartbeat * 2 <= self.election_min < self.election_max:
            raise ValueError("need 0 < 2 * heartbeat <= election_min < election_max")
        if not 0 <= self.stream_loss_min < self.stream_loss_max <= self.election_min:
            raise ValueError("need 0 <= stream_loss_min < stream_loss_max <= election_min")
