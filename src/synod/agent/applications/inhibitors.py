# SPDX-License-Identifier: LGPL-2.1-or-later
"""Removes this node's recovery inhibitors from the log when their holders end (synod-events(7)).

As with systemd-logind, a holder has a FIFO open for writing, and the end of that file ends the inhibitor.
The FIFO has a name, so the inhibitor outlasts a restart of the agent and of the bus service, which made it.

The log says which FIFOs to watch. So an inhibitor whose entry is committed after its request has failed is
removed like any other.
"""

import asyncio
import os
import stat
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from synod.engine.context.view import NodeView
from synod.engine.protocol.requests import Commit, Request
from synod.model.applications.inhibitors import RemoveInhibitor
from synod.tasks import spawn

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
                self._tasks[name] = spawn(self._watch(name))

    def stop(self) -> None:
        """Stop watching."""
        while self._tasks:
            self._tasks.popitem()[1].cancel()

    async def _watch(self, name: str) -> None:
        await wait_for_close(self._directory / name)
        while True:  # until notice() cancels this task
            await self._ask(Commit(command=RemoveInhibitor(node=self._view.me, id=name)))
            await asyncio.sleep(RETRY_SEC)


async def wait_for_close(path: Path) -> None:
    """Return when a FIFO has no writer or has data, and at once if the path is not a FIFO."""
    try:
        # An unprivileged process owns the directory.
        fifo = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_NOCTTY)
    except OSError:
        return
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    try:
        if stat.S_ISFIFO(os.fstat(fifo).st_mode):
            os.read(fifo, 1)  # poll(2) does not report writers that were gone before the open
    except BlockingIOError:
        loop.add_reader(fifo, is_readable.set)
        await is_readable.wait()
    finally:
        loop.remove_reader(fifo)
        os.close(fifo)
