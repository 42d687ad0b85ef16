# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods that keep the cache of synod-bus.service up to date.

``snapshot`` returns the cluster's status with a ``mark``. ``wait-change`` returns when that mark is
outdated. They are separate, so that the service decides how often the agent has to describe every unit.
"""

import asyncio
import contextlib
from typing import Final

from synod.agent.api.unit_list import describe_units
from synod.agent.local.control_socket import Json
from synod.agent.member.runtime import RunningMember
from synod.api.replies import ChangeMark, Snapshot
from synod.engine.node import Node
from synod.engine.status import cluster as views

WAIT_SEC: Final = 5.0
"""``wait-change`` also returns after this time, because the mark omits details such as suspicions."""


async def snapshot(node: Node) -> Snapshot:
    """Return the data of ``status`` that needs no I/O, with ``tickets``, ``registered`` and ``mark``."""
    mark = _mark(node)  # first, so that a change during the description causes another snapshot
    units = await describe_units(node)
    return {
        **views.status(node, units=units),
        "tickets": views.list_tickets(node),
        "registered": node.view.is_registered,
        "mark": mark,
    }


def _mark(node: Node) -> ChangeMark:
    return [node.state.applied, node.log_core.quorate, node.log_core.leader, len(node.view.connected)]


class ChangeWaits:
    """Serves ``wait-change``. It costs nothing until its first request."""

    def __init__(self) -> None:
        self._member: RunningMember | None = None
        self._seen: Json = None
        self._changed = asyncio.Event()

    async def wait(self, member: RunningMember, mark: Json) -> None:
        """Return when ``mark`` is outdated, or after WAIT_SEC."""
        if member is not self._member:
            self._member, self._seen = member, _mark(member.node)
            member.observe(lambda: self._notice(member.node))
        if mark == _mark(member.node):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(WAIT_SEC):
                    await self._changed.wait()

    def _notice(self, node: Node) -> None:
        if (mark := _mark(node)) != self._seen:
            self._seen = mark
            self._changed.set()
            self._changed.clear()
