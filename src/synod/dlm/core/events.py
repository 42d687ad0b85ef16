# SPDX-License-Identifier: LGPL-2.1-or-later
"""The inputs of the state machine."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TypeAlias

from synod.dlm.core.data import Message, Operation, View


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRequested:
    """The kernel has created a lockspace, and waits for its members. The event may be repeated."""

    lockspace: str
    inode: int
    nonce: int
    """A random number of up to 63 bits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaveRequested:
    """Nothing on this node uses a lockspace any more. The event may be repeated."""

    lockspace: str
    must_recover: bool = False
    """Whether the journal is dirty, as after a withdrawal of GFS2 since Linux 6.18."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Removed:
    """The kernel has no lockspace of this name."""

    lockspace: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Claimed:
    """The result of the effect Claim. ``refusal`` is empty if this node has the lock."""

    lockspace: str
    refusal: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ViewsChanged:
    """The members of all lockspaces of the cluster at a single moment, later than in any earlier event."""

    views: Mapping[str, View]


@dataclass(frozen=True, slots=True, kw_only=True)
class Connected:
    """This daemon is now the member ``id`` of the process group; with None, it is no longer a member."""

    lockspace: str
    id: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Delivered:
    """A message in the order of the process group. ``sender`` is the id of a member on ``node``."""

    lockspace: str
    sender: int
    node: str
    message: Message


@dataclass(frozen=True, slots=True, kw_only=True)
class SenderGone:
    """Another daemon is no longer in the process group. Its node may still use the lockspace."""

    lockspace: str
    sender: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Called:
    """The kernel has passed on an operation on POSIX locks. The first effect saves it."""

    operation: Operation


@dataclass(frozen=True, slots=True)
class Tick:
    """The deadline has come."""


Event: TypeAlias = (
    JoinRequested
    | LeaveRequested
    | Removed
    | Claimed
    | ViewsChanged
    | Connected
    | Delivered
    | SenderGone
    | Called
    | Tick
)
