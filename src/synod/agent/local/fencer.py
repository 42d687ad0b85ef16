# SPDX-License-Identifier: LGPL-2.1-or-later
"""Executes fence orders with the devices that are configured on this node (synod.fence(5)).

A device's result is reported to the engine first. With Action=reboot, the target is switched on again only
after the engine has received the confirmation that it is off.

A device is relied on only after it has reported the power state of its target. The target then runs without
a watchdog (docs/safety.md, 3.4), so a missing program or a wrong password must be detected before the device
is needed.
"""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.config.fence import load_fence
from synod.engine.protocol.events import DevicesLoaded, Event, FenceReported
from synod.host.fence.agent import Confirmed
from synod.host.fence.registry import FenceRegistry
from synod.host.journal import Journal, Priority
from synod.tasks import spawn

CHECK_SEC: Final = 300.0
"""The interval between status queries to a working device. Passwords and cables rarely change."""
RECHECK_SEC: Final = 15.0
"""The interval between status queries after a query has failed."""


class Fencer:
    """The node's fence devices."""

    def __init__(self, feed: Callable[[Event], None], journal: Journal, root: Path = Path("/")) -> None:
        """Load the device files. An error in a file is logged, and that file's device is not used."""
        self._feed = feed
        self._journal = journal
        config = load_fence(root)
        self._register = FenceRegistry(config)
        self._targets: tuple[NodeName, ...] | None = None
        self._verdicts: dict[NodeName, str] = {}
        """For each node, the problem that the last status query found; empty if the node can be fenced."""
        self._due: dict[NodeName, float] = {}
        self._checks: dict[NodeName, asyncio.Task[None]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        for text in (*config.problems, *config.warnings):
            self._complain(text)

    def members_are(self, members: Mapping[NodeName, bool]) -> None:
        """Start the status queries that are due, and report changes in the members that can be fenced.

        ``members`` maps each other member to whether it is online. Only online members are queried: the
        check is that the device reports a running node as on, which an offline node cannot show.
        """
        now = asyncio.get_running_loop().time()
        covered = sorted(name for name in members if self._register.covers(name))
        online = [name for name in covered if members[name]]
        for name in online:
            if name not in self._checks and self._due.get(name, now) <= now:
                self._checks[name] = spawn(self._check(name))
        if any(name not in self._verdicts for name in online):
            return  # wait for the first results
        targets = tuple(name for name in covered if not self._verdicts.get(name))
        if targets != self._targets:
            self._targets = targets
            self._feed(DevicesLoaded(targets=targets))

    @property
    def questions(self) -> tuple[asyncio.Task[None], ...]:
        """The status queries that are in progress."""
        return tuple(self._checks.values())

    async def _check(self, name: NodeName) -> None:
        try:
            problem = await self._register.problem(name)
        finally:
            del self._checks[name]
        if problem and problem != self._verdicts.get(name):
            self._complain(f"'{name}' cannot be fenced from this node, so it needs its watchdog: {problem}")
        self._verdicts[name] = problem
        pause = RECHECK_SEC if problem else CHECK_SEC
        self._due[name] = asyncio.get_running_loop().time() + pause

    def fence(self, order: int, target: NodeName) -> None:
        """Cancel the status queries, which might hang, and switch a node off. FenceReported follows."""
        for check in self._checks.values():
            check.cancel()
        task = spawn(self._fence(order, target))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _fence(self, order: int, target: NodeName) -> None:
        result = await self._register.fence(target)
        is_confirmed = isinstance(result, Confirmed)
        self._feed(FenceReported(order=order, is_confirmed=is_confirmed, text=result.reason))
        if is_confirmed and (problem := await self._register.restore(target)):
            self._complain(f"'{target}' was fenced, but powering it on again failed: {problem}")

    def _complain(self, text: str) -> None:
        self._journal.send(text, priority=Priority.WARNING, message_id=MessageId.FENCING_FAILED)
