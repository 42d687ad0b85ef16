# SPDX-License-Identifier: LGPL-2.1-or-later
"""The host of a state machine."""

import asyncio

from synod.base.usec import Usec
from synod.loop.host import Host


class OneTimer:
    """Asks for a tick after any other event."""

    last = ""
    deadline: Usec | None = None

    def step(self, event: str, now: Usec) -> tuple[()]:
        self.last, self.deadline = event, None if event == "tick" else now
        return ()


async def test_an_observer_sees_ticks() -> None:
    """A node that is cut off loses its quorum in a tick, and may get no other event."""
    machine, seen = OneTimer(), asyncio.Queue[str]()
    host = Host[str, None](machine, lambda _: None, "tick")
    host.observers.append(lambda: seen.put_nowait(machine.last))
    host.feed("message")
    async with asyncio.timeout(10):
        assert [await seen.get(), await seen.get()] == ["message", "tick"]
