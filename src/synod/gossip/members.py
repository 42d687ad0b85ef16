# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of all other members, and the precedence of updates.

The log determines which nodes are members. Updates about a member are totally ordered, as in SWIM, section
4.2: the update with the greater (incarnation, rank of the status) is newer. So a suspicion names the
incarnation that it applies to, and a refutation needs a greater incarnation. Nodes that receive the same
updates in any order reach the same state.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from hashlib import blake2s
from typing import Final
from zlib import crc32

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.messages import Alive, Attributes, Faulty, Profile, Suspect, Version
from synod.gossip.suspicion import Suspicion
from synod.gossip.timing import BUCKETS


class Tier(Enum):
    """The place of this node in the cluster (synod-scale(7))."""

    SINGLE = "single"
    """The cluster has one tier: all nodes keep streams to all."""

    MESH = "mesh"
    CHILD = "child"


class Status(Enum):
    """The status of a member, as this node sees it."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    """The member failed a probe, and may still refute the suspicion."""

    FAULTY = "faulty"
    """The member did not refute a suspicion in time. Only the member itself can change this status."""

    LEFT = "left"
    """The member announced its departure, so its silence is not a failure."""

    @property
    def rank(self) -> int:
        """The precedence of the status within an incarnation."""
        return _RANKS[self]


_RANKS: Final = {status: rank for rank, status in enumerate(Status)}
_NO_PROFILE: Final = Profile(node=NodeName(""), incarnation=0, sequence=0, attributes=())


def bucket_of(node: NodeName) -> int:
    """Return the index of a node's checksum in a Digest."""
    return crc32(node.encode()) % BUCKETS


def version_of(node: NodeName, incarnation: int, status: Status, profile: Profile) -> Version:
    """Return a node's row in an exchange, in which a faulty node counts as suspect."""
    return Version(
        node=node,
        incarnation=incarnation,
        rank=_exchanged_rank(status),
        profile_incarnation=profile.incarnation,
        profile_sequence=profile.sequence,
    )


def checksum_of(node: NodeName, incarnation: int, status: Status, profile: Profile) -> int:
    """Return the 32-bit checksum of that row; 0 if nothing is known about the node."""
    if not incarnation and not profile.incarnation:
        return 0
    text = f"{node} {incarnation} {_exchanged_rank(status)} {profile.incarnation} {profile.sequence}"
    return int.from_bytes(blake2s(text.encode(), digest_size=4).digest())  # equal changes of two CRCs cancel


def _exchanged_rank(status: Status) -> int:
    return _RANKS[Status.SUSPECT if status is Status.FAULTY else status]


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberView:
    """A read-only copy of a member's state."""

    name: NodeName
    status: Status
    incarnation: int
    accusers: tuple[NodeName, ...]
    attributes: Attributes


class Member:
    """The state of another member."""

    __slots__ = (
        "accusers",
        "deaf_probes",
        "incarnation",
        "is_blocked",
        "name",
        "profile",
        "status",
        "stream_heard",
        "stream_lost",
        "suspicion",
        "told",
    )

    def __init__(self, name: NodeName) -> None:
        self.name = name
        self.incarnation = 0
        """0 until the first update about the member arrives."""
        self.status = Status.ALIVE
        self.accusers: tuple[NodeName, ...] = ()
        self.suspicion: Suspicion | None = None
        self.profile = _NO_PROFILE
        self.stream_heard: Usec | None = None
        self.stream_lost: Usec | None = None
        """When its stream was lost. None while it has a stream, or if it never had a stream."""
        self.told: Usec | None = None
        """When it was last sent its own status to refute, because its stream showed that it is alive."""
        self.deaf_probes = 0
        """The number of consecutive failed probes during which its stream was working."""
        self.is_blocked = False

    @property
    def is_reachable(self) -> bool:
        """Whether it is alive or suspect, and so is sent updates and requests for indirect probes."""
        return self.status is Status.ALIVE or self.status is Status.SUSPECT

    @property
    def is_connected(self) -> bool:
        """Whether this node has a stream to it."""
        return self.stream_heard is not None

    @property
    def is_undoubted(self) -> bool:
        """Whether it is alive, has a stream, and answered its last probe."""
        return self.status is Status.ALIVE and self.is_connected and not self.deaf_probes

    @property
    def rumour(self) -> Alive | Suspect | Faulty:
        """The update about this member for a direct message to a peer, or to the member itself.

        A faulty member is reported as suspect, so that each receiver waits for a refutation itself.
        """
        match self.status:
            case Status.ALIVE:
                return Alive(node=self.name, incarnation=self.incarnation)
            case Status.LEFT:
                return Faulty(node=self.name, incarnation=self.incarnation, accuser=self.name)
            case Status.SUSPECT | Status.FAULTY:
                return Suspect(node=self.name, incarnation=self.incarnation, accuser=self.accusers[0])

    def is_older_than(self, incarnation: int, status: Status) -> bool:
        """Return whether an update with this incarnation and status overrides the current state."""
        return (self.incarnation, self.status.rank) < (incarnation, status.rank)

    def has_stream(self, now: Usec, since: Usec) -> bool:
        """Return whether data arrived on its stream at or after ``since``."""
        return self.stream_heard is not None and since <= self.stream_heard <= now

    @property
    def view(self) -> MemberView:
        """A read-only copy of the state."""
        return MemberView(
            name=self.name,
            status=self.status,
            incarnation=self.incarnation,
            accusers=self.accusers,
            attributes=self.profile.attributes,
        )


class Members:
    """All members but this node, in the order in which they were added."""

    def __init__(self) -> None:
        self._all: dict[NodeName, Member] = {}
        self._deadlines: dict[NodeName, Usec] = {}
        self._accused: dict[NodeName, Member] = {}
        self._reachable: list[Member] | None = []
        """None if the list must be built again."""
        self._buckets: dict[int, list[Member]] = {}
        self.checksums: Final = [0] * BUCKETS
        """For each bucket, the exclusive or of its members' checksums."""

    def __iter__(self) -> Iterator[Member]:
        return iter(self._all.values())

    def __len__(self) -> int:
        return len(self._all)

    @property
    def nodes(self) -> int:
        """Size of the cluster, this node included."""
        return len(self._all) + 1

    @property
    def suspects(self) -> list[Member]:
        """The members whose suspicion timer is running."""
        return [self._all[name] for name in self._deadlines]

    @property
    def deadline(self) -> Usec | None:
        """When the first suspicion times out."""
        return min(self._deadlines.values(), default=None)

    @property
    def accused(self) -> list[Member]:
        """The members that are suspect or faulty."""
        return list(self._accused.values())

    def get(self, name: NodeName) -> Member | None:
        """Return a member, or None."""
        return self._all.get(name)

    def add(self, name: NodeName) -> Member:
        """Add a member in its initial state."""
        member = self._all[name] = Member(name)
        self._buckets.setdefault(bucket_of(name), []).append(member)
        if self._reachable is not None:
            self._reachable.append(member)
        return member

    def remove(self, name: NodeName) -> None:
        """Forget a member."""
        member = self._all.pop(name)
        self._toggle_checksum(member)
        self._buckets[bucket_of(name)].remove(member)
        self._deadlines.pop(name, None)
        self._accused.pop(name, None)
        self._reachable = None

    def reachable(self) -> Sequence[Member]:
        """Return the members that are alive or suspect."""
        if self._reachable is None:
            self._reachable = [member for member in self._all.values() if member.is_reachable]
        return self._reachable

    def in_bucket(self, bucket: int) -> Sequence[Member]:
        """Return the members of a bucket."""
        return self._buckets.get(bucket, ())

    def set_profile(self, member: Member, profile: Profile) -> None:
        """Replace a member's profile."""
        self._toggle_checksum(member)
        member.profile = profile
        self._toggle_checksum(member)

    def settle(
        self,
        member: Member,
        incarnation: int,
        status: Status,
        accusers: tuple[NodeName, ...] = (),
        suspicion: Suspicion | None = None,
    ) -> None:
        """Apply a newer update to a member."""
        assert member.is_older_than(incarnation, status)
        was_reachable = member.is_reachable
        self._toggle_checksum(member)
        member.incarnation, member.status, member.accusers = incarnation, status, accusers
        self._toggle_checksum(member)
        if member.is_reachable != was_reachable:
            self._reachable = None
        if status in (Status.SUSPECT, Status.FAULTY):
            self._accused[member.name] = member
        else:
            self._accused.pop(member.name, None)
        self.suspect(member, suspicion)

    def suspect(self, member: Member, suspicion: Suspicion | None) -> None:
        """Replace a member's suspicion; None ends it."""
        member.suspicion = suspicion
        if suspicion is None:
            self._deadlines.pop(member.name, None)
        else:
            member.accusers = suspicion.accusers
            self._deadlines[member.name] = suspicion.deadline

    def _toggle_checksum(self, member: Member) -> None:
        checksum = checksum_of(member.name, member.incarnation, member.status, member.profile)
        self.checksums[bucket_of(member.name)] ^= checksum
