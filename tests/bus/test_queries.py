# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Queries, in front of the agent's handlers and the engine of a simulated node."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from simtest.world import CheckedWorld
from synod.agent.api.dispatch import Dispatcher
from synod.agent.api.restricted import Restricted
from synod.agent.local.control_socket import ControlServer
from synod.bus.interfaces.queries import Queries
from synod.client import Client, errors
from synod.host.paths import Paths
from tests.bus.conftest import Serve
from tests.scenarios.helpers import SEC, cluster, node_of, on, systemctl


class SimulatedAgent:
    """The part of calls.Agent that queries of the replicated state need."""

    degraded_mode = None

    def __init__(self, world: CheckedWorld) -> None:
        self.member = self.jobs = self.unit_names = self
        self.node = node_of(world, "a")

    async def begun(self) -> None:
        pass

    async def gated(self) -> list[str]:
        return []

    async def introduce(self, units: list[str]) -> None:
        assert not units, "a query must add no unit to the log"

    def require_member(self) -> "SimulatedAgent":
        return self


@pytest.fixture
def world() -> CheckedWorld:
    made = cluster(on("db", "a", "b", prefer="a:10"), on("web", "c", requires="db", after="db"))
    made.run(3 * SEC)
    assert systemctl(made, "a", "start", "web").status == 0
    made.run(SEC)
    return made


@pytest.fixture
async def client(serve: Serve, world: CheckedWorld, tmp_path: Path) -> AsyncIterator[Client]:
    dispatcher, path = Dispatcher(SimulatedAgent(world)), Paths(root=tmp_path).api_socket
    path.parent.mkdir(parents=True)
    server = ControlServer(tmp_path / "root", dispatcher.waiters.ask, dispatcher.ask, lambda _: None)
    await server.start_restricted(path, Restricted(dispatcher.ask).ask)
    yield await serve(Queries)
    await server.stop()


async def test_dependencies_explanation_and_plan(client: Client) -> None:
    (dependencies,) = await client.call(Queries.NAME, "ListDependencies")
    assert dependencies == [["web.service", key, "db.service"] for key in ("After", "Requires")]
    text, _, nodes = await client.call(Queries.NAME, "ExplainUnit", "s", "db.service")
    assert text == "db.service runs on a"
    assert [row[2:4] for row in nodes] == [[True, ""], [False, ""], [False, "not in Nodes=a b"]]
    target, units = await client.call(Queries.NAME, "Plan", "sss", "move", "db.service", "")
    assert target == "b"
    assert [row[:4] for row in units] == [
        ["db.service", "move", ["a"], ["b"]],
        ["web.service", "restart", ["c"], ["c"]],
    ]
    with pytest.raises(errors.RefusedError, match="not in Nodes=a b"):
        await client.call(Queries.NAME, "Plan", "sss", "move", "db.service", "c")
    with pytest.raises(errors.NoSuchObjectError):
        await client.call(Queries.NAME, "ExplainUnit", "s", "absent.service")


async def test_without_a_quorum_there_is_no_plan_and_no_score(client: Client, world: CheckedWorld) -> None:
    for name in "bc":
        world[name].power_cut()
    world.run_until(lambda: not node_of(world, "a").log_core.quorate, "a has no quorum", 10 * SEC)
    with pytest.raises(errors.NotQuorateError):
        await client.call(Queries.NAME, "Plan", "sss", "stop", "db.service", "")
    assert (await client.call(Queries.NAME, "ExplainUnit", "s", "db.service"))[1:] == ["", []]


async def test_invalid_plans(serve: Serve) -> None:
    client = await serve(Queries)
    for arguments in [("fence", "a", ""), ("stop", "db", ""), ("drain", "a", "b"), ("drain", "", "")]:
        with pytest.raises(errors.UsageError):
            await client.call(Queries.NAME, "Plan", "sss", *arguments)


async def test_without_an_agent_there_is_no_result(serve: Serve) -> None:
    client = await serve(Queries)
    for call in [("Describe",), ("ListDependencies",), ("ReadHistory", "sttu", "", 0, 0, 1)]:
        with pytest.raises(errors.NoAgentError):
            await client.call(Queries.NAME, *call)
