# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of all other members, and the precedence of updates.

The log determines which nodes are members. Updates about a member are totally ordered, as in SWIM, section
4.2: the update with the greater (incarnation, rank of the status) is newer. So a suspicion names the
incarnation that it applies to, and a refutation needs a greater incarnation. Nodes that receive the same
updates in any order reach the same state.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.messages import Alive, Attributes, Faulty, Profile, Suspect
from synod.gossip.suspicion import Suspicion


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

    __slots__ = ("accusers", "deaf_probes", "incarnation", "is_blocked", "name", "profile", "status",
                 "stream_heard", "stream_lost", "suspicion", "told")

    def __init__(self, name: NodeName) -> None:
        self.name = name
        self.incarnation = 0
        """0 until the first update about the member arrives."""
        self.status = Status.ALIVE
        self.accusers: tuple[NodeName, ...] = ()
        self.suspicion: Suspicion | None = None
        self.profile = Profile(node=name, incarnation=0, sequence=0, attributes=())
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
    def is_undoubted(self) -> bool:
        """Whether it is alive, has a stream, and answered its last probe."""
        return self.status is Status.ALIVE and self.stream_heard is not None and not self.deaf_probes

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
        return MemberView(name=self.name, status=self.status, incarnation=self.incarnation,
                          accusers=self.accusers, attributes=self.profile.attributes)


class Members:
    """All members but this node, in the order in which they were added."""

    def __init__(self) -> None:
        self._all: dict[NodeName, Member] = {}
        self._suspects: dict[NodeName, Member] = {}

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
        return list(self._suspects.values())

    @property
    def accused(self) -> list[Member]:
        """The members that are suspect or faulty."""
        return [member for member in self._all.values() if member.status in (Status.SUSPECT, Status.FAULTY)]

    def get(self, name: NodeName) -> Member | None:
        """Return a member, or None."""
        return self._all.get(name)

    def add(self, name: NodeName) -> Member:
        """Add a member in its initial state."""
        member = self._all[name] = Member(name)
        return member

    def remove(self, name: NodeName) -> None:
        """Forget a member."""
        del self._all[name]
        self._suspects.pop(name, None)

    def reachable(self) -> list[Member]:
        """Return the members that are alive or suspect."""
        return [member for member in self._all.values() if member.is_reachable]

    def settle(self, member: Member, incarnation: int, status: Status, accusers: tuple[NodeName, ...] = (),
               suspicion: Suspicion | None = None) -> None:
        """Apply a newer update to a member."""
        assert member.is_older_than(incarnation, status)
        member.incarnation, member.status, member.accusers = incarnation, status, accusers
        self.suspect(member, suspicion)

    def suspect(self, member: Member, suspicion: Suspicion | None) -> None:
        """Replace a member's suspicion; None ends it."""
        member.suspicion = suspicion
        if suspicion is None:
            self._suspects.pop(member.name, None)
        else:
            member.accusers = suspicion.accusers
            self._suspects[member.name] = member
