# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the daemons send to each other, and what a daemon keeps for its successor.

Both are formats: daemons of two versions meet during an upgrade. New fields go last, and have a default.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final, TypeAlias

from synod.base.codec import Codec


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Member:
    """A node's part in one lockspace, from its join to its leave or its fencing."""

    number: int
    """The kernel's ``nodeid``."""
    node: str
    address: str
    session: int
    """Random. It changes when the node has been in no lockspace, because its connections then begin anew."""
    instance: int
    """Random. It differs between two joins of a node."""


View: TypeAlias = tuple[Member, ...]
"""The members of a lockspace according to the cluster's log, sorted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Range:
    """A POSIX lock on the bytes from ``start`` to ``end``, both included; see fcntl(2)."""

    file: int
    """The number of the inode."""
    node: int
    owner: int
    """The kernel's name for a process or an open file description. It is unique only on ``node``."""
    pid: int
    start: int
    end: int
    is_exclusive: bool


class Action(StrEnum):
    """What a request does with its range."""

    TRY = "try"
    WAIT = "wait"
    """Like TRY, it never weakens a lock that its owner has. WEAKEN does that afterwards."""
    WEAKEN = "weaken"
    UNLOCK = "unlock"
    CLOSE = "close"
    """Like UNLOCK, but it also ends the owner's waits, and the kernel expects no result."""
    TEST = "test"
    CANCEL = "cancel"
    """Ends the wait for the same range."""


class KernelState(StrEnum):
    """The state of a lockspace in a member's kernel, relative to that member's view."""

    STOPPED = "stopped"
    CURRENT = "current"
    OUTDATED = "outdated"
    """It runs, but the view has further members."""


# Messages


@dataclass(frozen=True, slots=True, kw_only=True)
class Round:
    """Names an attempt of the members to agree. As a message, it begins that attempt."""

    sender: int
    """The id of a member of the process group."""
    serial: int
    step: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Holdings:
    """Some of the sender's POSIX locks. All of them precede its Report."""

    round: Round
    ranges: tuple[Range, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """A member's reply to a Round."""

    round: Round
    view: View
    kernel: KernelState


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """An operation on the POSIX locks. It counts only if ``round`` is still the last one."""

    round: Round
    serial: int
    action: Action
    range: Range


@dataclass(frozen=True, slots=True, kw_only=True)
class Leaving:
    """A member is about to leave, and its journal needs no recovery."""

    member: Member


Message: TypeAlias = Round | Holdings | Report | Request | Leaving
MESSAGES: Final = Codec({1: Round, 2: Holdings, 3: Report, 4: Request, 5: Leaving})


# Records


class Phase(StrEnum):
    """The progress of this node in a lockspace."""

    CLAIMING = "claiming"
    """The kernel waits for the result of its join, and the node waits for its bound lock."""
    JOINING = "joining"
    """The node has that lock, and waits for the other members."""
    ADMITTED = "admitted"
    """The join can no longer fail. The kernel may not have been told yet."""
    MEMBER = "member"
    LEAVING = "leaving"
    """The kernel waits for the result of its leave, and the node waits until the others know of that."""
    ENDED = "ended"
    """The node has left, or its join has failed. The kernel is about to remove the lockspace."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Membership:
    """This node's part in a lockspace."""

    lockspace: str
    inode: int
    """That of the lockspace's directory in sysfs."""
    me: Member
    give_up_at: int
    """When the present phase of a join or leave times out, in microseconds on CLOCK_BOOTTIME."""
    phase: Phase = Phase.CLAIMING
    configured: View = ()
    """The members that configfs may have."""
    is_running: bool = False
    """True only if the kernel runs the lockspace with ``configured``."""
    error: int = 0
    """For Phase.ENDED: the errno of the failed join, or 0."""
    leaving: View = ()
    """Those of ``configured`` that have sent Leaving."""

    @property
    def key(self) -> str:
        """The name of this record."""
        return f"membership {self.lockspace}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """Another node to which the kernel may be connected."""

    number: int
    address: str
    session: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Peers:
    """The other nodes that configfs may have."""

    peers: tuple[Peer, ...]

    @property
    def key(self) -> str:
        """The name of this record."""
        return "peers"


@dataclass(frozen=True, slots=True, kw_only=True)
class FileLocks:
    """This node's POSIX locks on a file."""

    lockspace: str
    file: int
    ranges: tuple[Range, ...]

    @property
    def key(self) -> str:
        """The name of this record."""
        return f"file {self.file} {self.lockspace}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The outcome of an operation on POSIX locks."""

    error: int = 0
    """An errno, or 0."""
    conflict: Range | None = None
    """For Action.TEST: a lock that is in the way."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """A call of fcntl(2) or close(2) on this node that has not been answered."""

    serial: int
    """Unique within a boot. A later operation has a higher one."""
    lockspace_id: int
    action: Action
    range: Range
    is_acquired: bool = False
    """Whether only Action.WEAKEN is left to do."""
    result: Result | None = None
    """Set while the result is being written to the kernel."""

    @property
    def key(self) -> str:
        """The name of this record."""
        return f"operation {self.serial}"


Record: TypeAlias = Membership | Peers | FileLocks | Operation
RECORDS: Final = Codec({1: Membership, 2: Peers, 3: FileLocks, 4: Operation}, max_items=1 << 20)
