# SPDX-License-Identifier: LGPL-2.1-or-later
"""The order and the pace in which the node gets the questions of one large start."""

import asyncio
from itertools import pairwise

from synod.agent.answers import AWAITS_MAX, Answers
from synod.agent.control import Client
from synod.base.ids import UnitName
from synod.engine.events import Asked
from synod.model.unit import LocalUnit


class Agent:
    """A member whose PID 1 answers when it has forked all waiters."""

    bystander = None

    def __init__(self) -> None:
        self.member = self.jobs = self
        self.has_forked = asyncio.Event()
        self.clients: list[int] = []

    async def begun(self) -> None:
        pass

    async def know(self, unit: UnitName) -> None:
        pass

    async def read_surely(self, unit: UnitName) -> LocalUnit:
        await self.has_forked.wait()
        return LocalUnit(unit=unit, job="start")

    def feed(self, event: Asked) -> None:
        self.clients.append(event.client)


async def test_awaits_come_after_their_gate_and_a_few_at_a_time() -> None:
    agent, counts = Agent(), [0]
    answers = Answers(agent)
    questions = [("place", "web.service"), *(("want", f"db{number}.service") for number in range(100))]
    asked = asyncio.gather(*(answers.ask_waiter(Client(n, None), *one) for n, one in enumerate(questions)))
    await asyncio.sleep(0)
    agent.has_forked.set()
    async with asyncio.timeout(5):
        while not asked.done():
            await asyncio.sleep(0)
            counts.append(len(agent.clients))
    assert agent.clients == list(range(len(questions)))
    assert max(late - early for early, late in pairwise(counts)) <= AWAITS_MAX
