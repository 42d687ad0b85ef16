# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the runners of an OCF clone tell each other through the log; see synod-ocf-promoted@.service(8).

The types are here because a runner does not import the model. Source of the terms: Pacemaker Administration,
"Clone Notifications".

There are two counters. A runner gives each of its reports a *serial*, to learn which of them the log has.
The log gives each notification of a resource a *number*, by which the receivers acknowledge it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, TypedDict


class Role(StrEnum):
    """The role of an instance. It is PROMOTED from the beginning of a promotion until proof of its end."""

    STOPPED = "stopped"
    STARTING = "starting"
    UNPROMOTED = "unpromoted"
    PROMOTED = "promoted"

    @property
    def is_active(self) -> bool:
        """Whether the instance has started."""
        return self in (Role.UNPROMOTED, Role.PROMOTED)


class Operation(StrEnum):
    """The actions that change the role."""

    START = "start"
    PROMOTE = "promote"
    DEMOTE = "demote"
    STOP = "stop"


class Mark(StrEnum):
    """What is known of a node's copy of a replicated device (synod-drbd(8))."""

    CURRENT = "current"
    """It has all acknowledged writes."""
    STALE = "stale"
    SPLIT_BRAIN = "split-brain"


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    """A replicated block device, and the local device that stores it. The size is the latter's, or 0."""

    device: str
    backing: str
    size_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Members:
    """The nodes of a resource's instances, by role, in the order of their names."""

    promoted: tuple[str, ...] = ()
    unpromoted: tuple[str, ...] = ()
    starting: tuple[str, ...] = ()
    """Including those that are stopping in order to start again."""
    stopping: tuple[str, ...] = ()
    """The active instances that have announced their stop, or have failed."""
    demoted: tuple[str, ...] = ()
    """During a switchover or a recovery: the node that was promoted last. It is also in ``unpromoted``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Notification:
    """Announces an operation of the instance on ``node``, before it begins or after it has succeeded."""

    node: str
    serial: int
    """Above the serial number of each Report before this notification, and at most that of the next."""
    operation: Operation
    is_post: bool
    members: Members
    """As they were before the operation, also in a post notification."""
    is_recovery: bool = False
    """Whether a failed instance is demoted or stopped, and may get its role again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The whole state of an instance, so that a runner may repeat it to a new agent."""

    serial: int = 0
    """Rises with each change, and from run to run within a boot."""
    role: Role = Role.STARTING
    has_failed: bool = False
    is_restarting: bool = False
    is_left_promoted: bool = False
    """Whether the runner has ended after a failed stop, and the last monitor showed a running primary."""
    is_ready: bool = False
    """Whether the instance has started, and no longer waits for the starts of the others."""
    notification: Notification | None = None
    """Of the instance's last operation."""
    handled: int = 0
    """The number of the last notification from another node that this run has handled."""

    def is_in(self, operation: Operation) -> bool:
        """Return whether the instance has announced an operation, and not yet its success."""
        last = self.notification
        return last is not None and last.operation is operation and not last.is_post


@dataclass(frozen=True, slots=True, kw_only=True)
class View:
    """What the log says to one instance."""

    is_current: bool = False
    """False without an agent or a quorum. The other fields may then be outdated."""
    serial: int = 0
    """That of the instance's last committed Report."""
    refusal: str = ""
    """Why the operation of that Report must not begin."""
    members: Members = Members()
    clone_max: int = 1
    promoted_elsewhere: tuple[str, ...] = ()
    """The nodes whose promoted instances leave no room for a promotion."""
    awaited: tuple[str, ...] = ()
    """The nodes that have yet to handle this instance's notification."""
    notification: Notification | None = None
    """The next one that this instance has to handle."""
    number: int = 0
    """The number of that notification."""


class _MembersData(TypedDict):
    promoted: list[str]
    unpromoted: list[str]
    starting: list[str]
    stopping: list[str]
    demoted: list[str]


class _NotificationData(TypedDict):
    node: str
    serial: int
    operation: str
    is_post: bool
    members: _MembersData
    is_recovery: bool


class ViewData(TypedDict):
    """A View in JSON: a line of the agent's stream ``ocf-report``."""

    is_current: bool
    serial: int
    refusal: str
    members: _MembersData
    clone_max: int
    promoted_elsewhere: list[str]
    awaited: list[str]
    notification: _NotificationData | None
    number: int


def parse_report(data: Mapping[str, Any]) -> Report:
    """Reverse dataclasses.asdict(). Raises KeyError, TypeError or ValueError."""
    return Report(
        **{**data, "role": Role(data["role"]), "notification": _notification(data["notification"])}
    )


def parse_view(data: ViewData) -> View:
    """Reverse dataclasses.asdict(). Unknown keys are ignored, because runners outlast an upgrade."""
    return View(
        is_current=data["is_current"],
        serial=data["serial"],
        refusal=data["refusal"],
        members=_members(data["members"]),
        clone_max=data["clone_max"],
        awaited=tuple(data["awaited"]),
        notification=_notification(data["notification"]),
        number=data["number"],
        promoted_elsewhere=tuple(data["promoted_elsewhere"]),
    )


def _notification(data: _NotificationData | None) -> Notification | None:
    if data is None:
        return None
    return Notification(
        node=data["node"],
        serial=data["serial"],
        operation=Operation(data["operation"]),
        is_post=data["is_post"],
        members=_members(data["members"]),
        is_recovery=data["is_recovery"],
    )


def _members(data: _MembersData) -> Members:
    return Members(
        promoted=tuple(data["promoted"]),
        unpromoted=tuple(data["unpromoted"]),
        starting=tuple(data["starting"]),
        stopping=tuple(data["stopping"]),
        demoted=tuple(data["demoted"]),
    )
