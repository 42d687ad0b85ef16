# SPDX-License-Identifier: LGPL-2.1-or-later
"""The order and the rate at which the engine receives the gate and await requests of a large start."""

import asyncio
import io
from itertools import pairwise

import pytest

from synod.agent.api.dispatch import Dispatcher
from synod.agent.api.gate_first import GATES_SEC, GateFirst
from synod.agent.local.control_socket import Client
from synod.base.ids import UnitName
from synod.engine.protocol.events import RequestReceived
from synod.host.systemd.bus import NotConnectedError
from synod.model.unit_state import LocalUnit

WEB = UnitName("web.service")
SOON_SEC = GATES_SEC / 2


class Agent:
    """A member whose PID 1 runs one gate."""

    degraded_mode = None

    def __init__(self) -> None:
        self.member = self.jobs = self
        self.gates = [WEB]
        self.questions = 0
        self.clients: list[int] = []
        self.looks: list[UnitName] = []

    async def begun(self) -> None:
        pass

    async def know(self, unit: UnitName) -> None:
        pass

    async def gated(self) -> list[UnitName]:
        self.questions += 1
        await turns(1)
        return self.gates

    async def read_retrying(self, unit: UnitName) -> LocalUnit:
        await turns(5)
        return LocalUnit(unit=unit, job="start")

    def glance(self, unit: UnitName) -> None:
        self.looks.append(unit)

    def feed(self, event: RequestReceived) -> None:
        self.clients.append(event.client)


class Connection(io.BytesIO):
    """What a client is told."""

    def is_closing(self) -> bool:
        return self.closed


def client(number: int) -> Client:
    return Client(number, Connection())


async def turns(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


@pytest.mark.parametrize("early", [0, 1, 100])
async def test_awaits_come_after_their_gate_and_one_at_a_time(early: int) -> None:
    agent, counts = Agent(), [0]
    answers = Dispatcher(agent)
    questions = [(client(number), "want", f"db{number}.service") for number in range(1, 101)]
    questions.insert(early, (client(0), "place", WEB))
    asked = asyncio.gather(*(answers.waiters.ask(*one) for one in questions))
    async with asyncio.timeout(SOON_SEC):
        while not asked.done():
            await turns(1)
            counts.append(len(agent.clients))
    assert agent.clients == list(range(len(questions)))
    assert max(late - soon for soon, late in pairwise(counts)) == 1
    assert agent.questions < 10


async def test_a_mirror_is_looked_at_when_its_await_asks() -> None:
    agent = Agent()
    agent.gates = []
    await Dispatcher(agent).waiters.ask(client(1), "want", "db.service")
    assert (agent.looks, agent.clients) == (["synod-mirror@db.service.target"], [1])


async def test_a_gate_is_waited_for_until_it_ends_though_that_of_an_earlier_start_was_heard() -> None:
    agent, earlier = Agent(), client(0)
    precedence = GateFirst(agent.gated)
    precedence.heard(WEB, earlier)
    earlier.answer(0)
    waiting = asyncio.ensure_future(precedence.give_way())
    await turns(20)
    assert not waiting.done()
    agent.gates = []
    await asyncio.wait_for(waiting, SOON_SEC)


async def test_an_await_goes_on_when_a_gate_never_asks() -> None:
    await asyncio.wait_for(GateFirst(Agent().gated, timeout_sec=0.01).give_way(), SOON_SEC)


async def test_an_await_goes_on_without_a_message_bus() -> None:
    async def gated() -> list[UnitName]:
        raise NotConnectedError("no message bus")

    await asyncio.wait_for(GateFirst(gated).give_way(), SOON_SEC)
