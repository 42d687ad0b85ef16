# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods that keep the cache of synod-bus.service up to date.

``snapshot`` returns the cluster's status with a ``mark``. ``wait-change`` returns when that mark is
outdated. They are separate, so that the service decides how often the agent has to describe every unit.
"""

import asyncio
import contextlib
from typing import Final

from synod.agent.api.calls import Call, serves
from synod.agent.api.unit_list import describe_units
from synod.agent.member.runtime import RunningMember
from synod.api import methods
from synod.api.parameters import MarkParams, NoParams
from synod.api.replies import ChangeMark, Snapshot
from synod.engine.node import Node
from synod.engine.status import cluster as views

WAIT_SEC: Final = 5.0
"""``wait-change`` also returns after this time, because the mark omits details such as suspicions."""


def _mark(node: Node) -> ChangeMark:
    return [node.state.applied, node.log_core.quorate, node.log_core.leader, len(node.view.connected)]


class SnapshotService:
    """Serves both methods. It observes no step of the engine before the first ``wait-change``."""

    def __init__(self) -> None:
        self._member: RunningMember | None = None
        self._seen: ChangeMark = []
        self._changed = asyncio.Event()

    @serves(methods.SNAPSHOT)
    async def snapshot(self, call: Call, _: NoParams) -> Snapshot:
        """Return the part of the status that needs no I/O, with the tickets and the mark."""
        node = call.member.node
        mark = _mark(node)  # first, so that a change during the description causes another snapshot
        units = await describe_units(node)
        return {
            **views.status(node, units=units),
            "tickets": views.list_tickets(node),
            "registered": node.view.is_registered,
            "mark": mark,
        }

    @serves(methods.WAIT_CHANGE)
    async def wait_change(self, call: Call, params: MarkParams) -> None:
        """Return when the mark is outdated, or after WAIT_SEC."""
        member = call.member
        if member is not self._member:
            self._member, self._seen = member, _mark(member.node)
            member.observe(lambda: self._notice(member.node))
        if params["mark"] == _mark(member.node):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(WAIT_SEC):
                    await self._changed.wait()
            await call.client.take_turn()

    def _notice(self, node: Node) -> None:
        if (mark := _mark(node)) != self._seen:
            self._seen = mark
            self._changed.set()
            self._changed.clear()
