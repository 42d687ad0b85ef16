# SPDX-License-Identifier: LGPL-2.1-or-later
"""The host of a state machine."""

import asyncio

from synod.base.batching import EVENTS_MAX, EventBatch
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


class Recorder:
    deadline: Usec | None = None

    def __init__(self) -> None:
        self.steps: list[str] = []

    def step(self, event: str, now: Usec) -> tuple[()]:
        self.steps.append(event)
        return ()


def batching_host(machine: Recorder) -> Host[str, None]:
    return Host[str, None](machine, lambda _: None, "TICK", EventBatch[str](str.islower, "".join))


async def test_the_events_of_an_iteration_share_a_step_and_keep_their_order() -> None:
    """A tick that overtook the messages which have already arrived would take their senders for silent."""
    host = batching_host(machine := Recorder())
    for event in ("a", "b", "TICK", "c", "d"):
        host.feed(event)
    assert machine.steps == ["ab", "TICK"]
    await asyncio.sleep(0)
    assert machine.steps == ["ab", "TICK", "cd"]


async def test_a_batch_has_a_limit() -> None:
    host = batching_host(machine := Recorder())
    for _ in range(EVENTS_MAX + 1):
        host.feed("a")
    await asyncio.sleep(0)
    assert machine.steps == ["a" * EVENTS_MAX, "a"]
