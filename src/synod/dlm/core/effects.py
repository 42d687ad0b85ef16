# SPDX-License-Identifier: LGPL-2.1-or-later
"""The outputs of the state machine. They are executed in order. The daemon may be killed between any two.

So each effect on the kernel is harmless if it is repeated, or if its lockspace is gone.
"""

from dataclasses import dataclass
from typing import TypeAlias

from synod.dlm.core.data import Member, Message, Operation, Peer, Record, Result


@dataclass(frozen=True, slots=True, kw_only=True)
class Save:
    """Store and delete records in a single transaction. They must outlast the daemon, but not the boot."""

    stored: tuple[Record, ...] = ()
    deleted: tuple[Record, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Open:
    """Give a lockspace its id, and stay in its process group until Close."""

    lockspace: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """Request the bound lock that puts ``me`` into the view. Claimed follows, unless Close comes first."""

    lockspace: str
    me: Member


@dataclass(frozen=True, slots=True, kw_only=True)
class Close:
    """Leave the process group, and remove the lockspace and its members from configfs."""

    lockspace: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Multicast:
    """Send a message to the process group. It is lost if the present membership ends first."""

    lockspace: str
    message: Message


@dataclass(frozen=True, slots=True, kw_only=True)
class SetRunning:
    """Stop a lockspace, or start its recovery with the members in configfs."""

    lockspace: str
    is_running: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class SetMember:
    """Add a node to a lockspace in configfs, or remove it."""

    lockspace: str
    number: int
    is_member: bool
    must_recover: bool = False
    """For a removal: have the node's journal replayed, even if its connection has not ended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AddPeer:
    """Tell the kernel the address of a node."""

    peer: Peer


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovePeer:
    """End the kernel's connection to a node. Only then does it take the node's absence for a failure."""

    number: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Complete:
    """End the kernel's wait in a join or a leave. ``error`` is an errno, or 0."""

    lockspace: str
    inode: int
    """A later lockspace of the same name must not be affected."""
    error: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """End a call of fcntl(2)."""

    operation: Operation
    result: Result


@dataclass(frozen=True, slots=True, kw_only=True)
class Log:
    """Write a line to the journal."""

    text: str
    is_error: bool = False


Effect: TypeAlias = (
    Save
    | Open
    | Claim
    | Close
    | Multicast
    | SetRunning
    | SetMember
    | AddPeer
    | RemovePeer
    | Complete
    | Answer
    | Log
)
