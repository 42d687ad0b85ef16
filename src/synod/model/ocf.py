# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated state of OCF resources: the instances of clones, and their recent notifications.

model/ocf_rules.py applies the commands, because that needs the rows of units and nodes.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final, TypeAlias

from synod.base.codec import SINCE
from synod.base.ids import NodeName
from synod.base.ocf import Mark, Members, Notification, Operation, Report, Role, Volume
from synod.model.node_events import NodeEvent

INSTANCES_MAX: Final = 32
"""Each instance acknowledges each notification, so a start of N instances needs about N * N entries."""
NOTIFICATIONS_MAX: Final = 2 * INSTANCES_MAX
"""Enough for one operation of every instance at the same time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportInstance:
    """Records the state of the instance on ``node``, and publishes its notification if that is new."""

    TAG = 135
    LEVEL = 1

    node: NodeName
    boot: str
    resource: str
    report: Report


@dataclass(frozen=True, slots=True, kw_only=True)
class SetOcfAttribute:
    """Sets an attribute for the resource agent on ``node``. An empty value removes the attribute."""

    TAG = 136
    LEVEL = 1

    node: NodeName
    boot: str
    resource: str
    target: str
    """A node, or "" for a value of the resource itself."""
    name: str
    value: str
    is_runtime: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportCopy:
    """Describes the copy of a replicated device on ``node``. The state keeps it, without ``boot``."""

    TAG = 150
    LEVEL = 2

    node: NodeName
    boot: str
    resource: str
    volumes: tuple[Volume, ...]
    trouble: str
    """A problem that an administrator has to solve, as a line for ``synodctl status``; or ""."""
    is_unconfirmed: bool = False
    """Whether nothing shows that the copy has all writes: it has not met its peer, or lacks the handlers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkCopies:
    """Records what ``node`` knows of its peer's copy of a replicated device; copies.py has the rules."""

    TAG = 151
    LEVEL = 2

    node: NodeName
    boot: str
    resource: str
    mark: Mark
    serial: int
    """For CURRENT: the ``Resource.mark_serial`` that the node read before it looked at the device."""


OcfCommand: TypeAlias = ReportInstance | SetOcfAttribute | ReportCopy | MarkCopies
"""Only ``node`` may propose them, and only its incarnation ``boot``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Instance:
    """The last report of a node, and its position among the numbered notifications."""

    node: NodeName
    boot: str
    report: Report
    handled: int
    sent: int = 0
    """The number of its last notification."""
    refusal: str = ""
    """Why the notification of the report was not published."""
    was_primary: bool = False
    """Whether the incarnation has ended while the instance was promoted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Resource:
    """``notifications`` has the last NOTIFICATIONS_MAX, of which the newest has the number ``count``."""

    name: str
    instances: tuple[Instance, ...] = ()
    notifications: tuple[Notification, ...] = ()
    count: int = 0
    values: tuple[tuple[str, str], ...] = ()
    """What Pacemaker keeps as cluster properties, such as the address of the primary."""
    last_primary: str = ""
    """The node of the last completed promotion, until its incarnation ends or all instances have stopped."""
    copies: tuple[ReportCopy, ...] = field(default=(), metadata={SINCE: 2})
    """The last report of each node, sorted by node."""
    mark_serial: int = field(default=0, metadata={SINCE: 2})
    """The number of MarkCopies that have taken effect."""

    def instance(self, node: str) -> Instance | None:
        """Return the instance of a node, which may have stopped."""
        return next((one for one in self.instances if one.node == node), None)

    def with_instance(self, instance: Instance) -> "Resource":
        """Return the resource with an instance added or replaced."""
        others = [one for one in self.instances if one.node != instance.node]
        instances, report = sorted([*others, instance], key=lambda one: one.node), instance.report
        last = self.last_primary if any(one.report.role.is_active for one in instances) else ""
        is_confirmed = report.is_ready and not report.has_failed and not any(map(report.is_in, Operation))
        if report.role is Role.PROMOTED and is_confirmed:
            last = instance.node
        return replace(self, instances=tuple(instances), last_primary=last)

    def with_notification(self, notification: Notification) -> "Resource":
        """Return the resource with a further notification."""
        kept = (*self.notifications, notification)[-NOTIFICATIONS_MAX:]
        return replace(self, notifications=kept, count=self.count + 1)

    def after_node_event(self, node: NodeName, event: NodeEvent) -> "Resource":
        """End the instance of an incarnation that has ended, and tell the others, as Pacemaker does.

        An unpromoted instance can outlast the incarnation. Its runner then repeats its report.
        """
        instance, result = self.instance(node), self
        if instance is None or not event.ends_incarnation:
            return self
        if self.last_primary == node:
            result = replace(self, last_primary="")
        role, members = instance.report.role, members_of(list(self.instances))
        operations = {Role.PROMOTED: [Operation.DEMOTE, Operation.STOP], Role.UNPROMOTED: [Operation.STOP]}
        for operation in operations.get(role, []):
            notification = Notification(
                node=node, serial=0, operation=operation, is_post=True, members=members
            )
            result = result.with_notification(notification)
        if event is NodeEvent.REMOVED:
            instances = tuple(one for one in self.instances if one.node != node)
            return replace(
                result, instances=instances, copies=tuple(one for one in self.copies if one.node != node)
            )
        report = replace(instance.report, role=Role.STOPPED, is_restarting=False, is_left_promoted=False)
        return result.with_instance(replace(instance, report=report, was_primary=role is Role.PROMOTED))


def members_of(instances: list[Instance]) -> Members:
    """Group instances by their roles."""

    def having(test: Callable[[Report], bool]) -> tuple[str, ...]:
        return tuple(one.node for one in instances if test(one.report))

    return Members(
        promoted=having(lambda one: one.role is Role.PROMOTED),
        unpromoted=having(lambda one: one.role is Role.UNPROMOTED),
        starting=having(lambda one: one.role is Role.STARTING or one.is_restarting),
        stopping=having(lambda one: one.role.is_active and (one.has_failed or one.is_in(Operation.STOP))),
    )
