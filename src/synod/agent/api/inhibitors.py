# SPDX-License-Identifier: LGPL-2.1-or-later
"""Removes this node's recovery inhibitors from the log when their holders end (synod-events(7)).

An inhibitor ends when its holder closes the socket that the bus service has made (host/held_sockets.py).

The log says which sockets to watch. So an inhibitor whose entry is committed after its request has failed
is removed like any other.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Final

from synod.engine.context.view import NodeView
from synod.engine.protocol.requests import Commit, Request
from synod.host.held_sockets import PROBE_SEC, SocketFile
from synod.loop.tasks import keep_trying, spawn
from synod.model.inhibitors import RemoveInhibitor

RETRY_SEC: Final = 0.5
"""The interval between attempts to remove an inhibitor, as without a quorum."""


class HolderWatch:
    """Has a task for each inhibitor of this node in the replicated state."""

    def __init__(self, view: NodeView, ask: Callable[[Request], Awaitable[object]], directory: Path) -> None:
        self._view = view
        self._ask = ask
        self._directory = directory
        self._tasks: dict[str, asyncio.Task[None]] = {}

    def notice(self) -> None:
        """Follow a change of the replicated state."""
        view, inhibitors = self._view, self._view.state.applications.inhibitors.by_id
        for name in [name for name in self._tasks if name not in inhibitors]:
            self._tasks.pop(name).cancel()
        for name, inhibitor in inhibitors.items() if view.is_registered else ():
            if inhibitor.node == view.me and name not in self._tasks:
                self._tasks[name] = spawn(
                    keep_trying("the removal of inhibitors", partial(self._watch, name))
                )

    def stop(self) -> None:
        """Stop watching."""
        while self._tasks:
            self._tasks.popitem()[1].cancel()

    async def _watch(self, name: str) -> None:
        await wait_for_close(f"{self._directory}/{name}")
        while True:  # until notice() cancels this task
            await self._ask(Commit(command=RemoveInhibitor(node=self._view.me, id=name)))
            await asyncio.sleep(RETRY_SEC)


async def wait_for_close(path: str) -> None:
    """Return when no process has the socket of a file, and at once if the file is missing."""
    with suppress(OSError), closing(SocketFile(path)) as file:
        while file.is_held():  # noqa: ASYNC110 (there is no event to wait for)
            await asyncio.sleep(PROBE_SEC)
