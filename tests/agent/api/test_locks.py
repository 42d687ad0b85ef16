# SPDX-License-Identifier: LGPL-2.1-or-later
"""Many clients that wait for the holder of a lock."""

import asyncio
import json
from pathlib import Path

from synod.agent.api.dispatch import Dispatcher
from synod.agent.api.locks import LockService
from synod.agent.local.control_socket import ControlServer
from synod.api.wire import encode_request
from synod.model.locks import Claim, LockRequest, LockTable
from tests.agent.local.test_control_socket import talk
from tests.bus.test_queries import SimulatedAgent
from tests.scenarios.helpers import SEC, cluster

CLIENTS = 20


class ObservedAgent(SimulatedAgent):
    def observe(self, observer) -> None:
        self.notify = observer


async def test_a_new_holder_is_told_to_one_client_in_each_turn_of_the_loop(tmp_path: Path) -> None:
    world = cluster()
    world.run(3 * SEC)
    agent, path = ObservedAgent(world), tmp_path / "agent.sock"
    dispatcher = Dispatcher(agent, LockService(None))
    server = ControlServer(path, dispatcher.waiters.ask, dispatcher.ask, lambda _: None)
    await server.start()
    request = encode_request("lock-holder", {"name": "leader", "token": 0})
    replies = [asyncio.create_task(talk(path, request)) for _ in range(CLIENTS)]
    for _ in range(10 * CLIENTS):
        await asyncio.sleep(0)
    clients = list(server.clients.values())
    assert [one.is_waiting for one in clients] == [True] * CLIENTS

    claim = Claim(node="b", request=LockRequest(id=1, name="leader"), token=7)
    agent.node.state.applications.locks = LockTable.of([claim])
    agent.notify()
    while before := sum(one.is_waiting for one in clients):
        await asyncio.sleep(0)
        assert sum(one.is_waiting for one in clients) >= before - 1
    assert {json.loads(one)["data"]["token"] for one in await asyncio.gather(*replies)} == {7}
    await server.stop()
