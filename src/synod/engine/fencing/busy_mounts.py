# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs synod-mount-users@ for a mount that has survived a stop job, or whose stop is not proved yet.

That unit reports what uses the mount, and ends it if this module agrees (KillMountUsers= in synod-unit(5)).
"""

from collections.abc import Callable

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.events import JobDone
from synod.engine.protocol.requests import MountBusy
from synod.model.unit_state import is_mount, mount_users_of


class BusyMounts:
    """Starts the searches for the processes that use a mount (its *users*), and keeps the results."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._searching: dict[UnitName, None] = {}
        self._users: dict[UnitName, str] = {}

    def search(self, unit: UnitName, on_done: Callable[[str], None]) -> None:
        """Begin a search, if the unit is a mount and has none. ``on_done`` gets the result of its job."""

        def ended(done: JobDone) -> None:
            del self._searching[unit]
            on_done(done.result)

        if is_mount(unit) and unit not in self._searching:
            self._searching[unit] = None
            self._users.pop(unit, None)
            self._view.jobs.run("start", mount_users_of(unit), ended)

    def is_searching(self, unit: UnitName) -> bool:
        """Whether synod-mount-users@ still has its job."""
        return unit in self._searching

    def describe(self, unit: UnitName) -> str:
        """Return a clause for an alarm that names the users from the last search, or ""."""
        return f", in use by {self._users[unit]}" if unit in self._users else ""

    def handle(self, client: int, request: MountBusy) -> None:
        """Record the users, and reply SUCCESS if synod-mount-users@ may kill them."""
        status = ExitStatus.FAILURE
        if request.unit in self._searching:
            self._users[request.unit] = request.users
            status = ExitStatus.SUCCESS if self._may_kill(request.unit) else status
        self._view.outbox.put(Reply(client=client, status=status))

    def _may_kill(self, unit: UnitName) -> bool:
        return all(
            spec and spec.kills_mount_users for spec in map(self._view.spec, self._view.owners_of(unit))
        )

    def has_signalled(self, unit: UnitName) -> bool:
        """Whether the last search has found users of a mount, and was allowed to end them."""
        return unit in self._users and self._may_kill(unit)
