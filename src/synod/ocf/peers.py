# SPDX-License-Identifier: LGPL-2.1-or-later
"""An instance's exchange of notifications with the other instances of its clone (pure).

machine.py decides when to announce and when to handle. base/ocf.py has the messages.
"""

from dataclasses import replace

from synod.base.ocf import Members, Notification, Operation, Report, Role, View
from synod.base.usec import Usec


class Peers:
    """Owns the Report of this instance. ``view`` is None until the first attempt to reach the agent."""

    def __init__(self, node: str) -> None:
        self._node = node
        self.report = Report()
        self.view: View | None = None
        self._handling = 0
        self._own: Notification | None = None
        """This instance's notification, until it has handled that itself."""

    def set_role(self, role: Role, *, has_failed: bool = False) -> None:
        """Record what an action has shown."""
        is_ready = self.report.is_ready and role.is_active
        self.report = replace(self.report, role=role, has_failed=has_failed, is_ready=is_ready)

    def set_ready(self) -> None:
        """Let the cluster choose an instance to promote."""
        self.report = replace(self.report, is_ready=True)

    def end(self, *, is_left_promoted: bool) -> None:
        """Record the end of the runner, after which the instance handles no notification."""
        self.set_role(Role.STOPPED)
        self.report = replace(self.report, is_restarting=False, is_left_promoted=is_left_promoted)

    def assign_serial(self, now: Usec) -> Report:
        """Give a changed report its serial number, and return it."""
        self.report = replace(self.report, serial=max(now, self.report.serial + 1))
        return self.report

    def announce(self, operation: Operation, *, is_recovery: bool, is_restarting: bool) -> None:
        """Announce that an operation is about to begin."""
        known, me, role = (self.view or View()).members, self._node, self.report.role

        def corrected(nodes: tuple[str, ...], *, is_listed: bool) -> tuple[str, ...]:
            return tuple(sorted([one for one in nodes if one != me] + [me] * is_listed))

        members = Members(
            promoted=corrected(known.promoted, is_listed=role is Role.PROMOTED),
            unpromoted=corrected(known.unpromoted, is_listed=role is Role.UNPROMOTED),
            demoted=known.demoted if operation is Operation.PROMOTE else (),
            stopping=known.stopping if operation is Operation.PROMOTE else (),
        )
        self.report = replace(self.report, is_restarting=is_restarting)
        self._send(
            Notification(
                node=me,
                serial=0,
                operation=operation,
                is_post=False,
                members=members,
                is_recovery=is_recovery,
            )
        )

    def announce_success(self) -> None:
        """Announce that the operation has succeeded."""
        assert self.report.notification is not None
        self._send(replace(self.report.notification, is_post=True))

    def _send(self, notification: Notification) -> None:
        self._own = replace(notification, serial=self.report.serial + 1)
        self.report = replace(self.report, notification=self._own)

    @property
    def is_connected(self) -> bool:
        """Whether a report can be committed now."""
        return self.view is not None and self.view.is_current

    @property
    def committed(self) -> View | None:
        """The view, if it is current and has this instance's last notification."""
        view, notification = self.view, self.report.notification
        return (
            view
            if view and notification and view.is_current and view.serial >= notification.serial
            else None
        )

    def take_foreign(self) -> Notification | None:
        """Return the next notification of another node. Call acknowledge() when it has been handled."""
        view = self.view
        if view is None or not view.is_current or view.number in (0, self.report.handled):
            return None
        self._handling = view.number
        return view.notification

    def take_own(self) -> Notification | None:
        """Return this instance's last notification, once."""
        self._handling = self.report.handled  # an interrupted notification is handled again
        own, self._own = self._own, None
        return own

    def acknowledge(self) -> None:
        """Record that the notification from take_foreign(), if any, has been handled."""
        self.report = replace(self.report, handled=self._handling)


def notify_variables(notification: Notification, resource: str) -> dict[str, str]:
    """Return the meta attributes with Pacemaker's lists, without notify_type and notify_operation.

    Pacemaker lists all operations of a transition, and pgsqlms recognizes a switchover and a recovery by
    that. So a promotion also lists the demotion before it and the pending stops, and a recovery lists the
    opposite operation.
    """
    members, operation = notification.members, notification.operation
    lists: dict[str, tuple[str, ...]] = dict.fromkeys(("inactive", *Operation), ())
    lists["demote"], lists["stop"] = members.demoted, members.stopping
    lists[operation] = (notification.node,)
    if notification.is_recovery:
        lists["promote" if operation is Operation.DEMOTE else "start"] = (notification.node,)
    lists["active"] = tuple(sorted(members.promoted + members.unpromoted))
    lists["master"] = lists["promoted"] = members.promoted + members.demoted
    lists["slave"] = lists["unpromoted"] = tuple(
        one for one in members.unpromoted if one not in members.demoted
    )
    numbers, variables = sorted({node for nodes in lists.values() for node in nodes}), {}
    for name, nodes in lists.items():  # resource agents compare an empty list with a single space
        variables[f"notify_{name}_uname"] = " ".join(nodes) or " "
        variables[f"notify_{name}_resource"] = (
            " ".join(f"{resource}:{numbers.index(n)}" for n in nodes) or " "
        )
    return variables
