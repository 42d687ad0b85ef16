# SPDX-License-Identifier: LGPL-2.1-or-later
"""The bus and the socket of a real agent refuse invalid parameters alike.

That agent is no member, so a request that reached its handler would end with another status.
tests/nodes/cluster/test_bad_input.py shows on a member that nothing changes.
"""

import json
from collections.abc import Awaitable, Iterator

import pytest

from synod.api.access import Access
from synod.api.async_client import AgentSocket
from synod.api.methods import METHODS
from synod.base.errors import NotConfiguredError, NotPermittedError, UsageError
from synod.bus.changes import ITEMS_MAX, TEXT_LENGTH_MAX
from synod.bus.interfaces.control import Control
from synod.bus.interfaces.job import Job
from synod.bus.interfaces.locks import Locks
from synod.bus.interfaces.manager import Manager
from synod.bus.interfaces.objects import Node, Ticket, Unit
from synod.bus.interfaces.queries import Queries
from synod.bus.interfaces.recovery import Recovery
from synod.host.paths import Paths
from tests.agent.test_main import agent, status
from tests.api.invalid_requests import invalid_params
from tests.bus.conftest import Serve

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def socket(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentSocket]:
    paths = Paths(root=tmp_path_factory.mktemp("r"))
    paths.runtime.mkdir(parents=True)
    with agent(paths):
        assert "trouble" not in status(paths)
        yield AgentSocket(paths.agent_socket)


async def refusal(request: Awaitable[object]) -> str:
    with pytest.raises(UsageError) as caught:
        await request
    (line,) = str(caught.value).splitlines()
    return line


async def test_every_method_refuses_every_invalid_parameter(socket: AgentSocket, serve: Serve) -> None:
    bus = await serve(Control)
    for name, method in METHODS.items():
        for params, part in invalid_params(method):
            line = await refusal(socket.ask(method, params))
            assert part in line, (name, params)
            relayed = bus.call(Control.NAME, "OpenRequest", "ss", name, json.dumps(params))
            if method.access in (Access.ANYONE, Access.POLKIT):
                assert await refusal(relayed) == line
            else:
                with pytest.raises(NotPermittedError):
                    await relayed


async def test_the_members_of_the_bus_refuse_with_the_same_line(socket: AgentSocket, serve: Serve) -> None:
    bus = await serve(Job, Unit, Node, Ticket, Manager, Queries, Locks, Recovery)
    inhibitor = {"id": "a", "uid": 0, "who": "\n", "why": "", "delay_usec": 1}
    for call, name, params in [
        ((Manager.NAME, "ResetFailedUnit", "s", "db"), "reset-failed", {"units": ["db"]}),
        ((Manager.NAME, "ResetFailedUnit", "s", ""), "reset-failed", {"units": [""]}),
        ((Manager.NAME, "StartUnit", "s", ""), "start", {"unit": ""}),
        ((Manager.NAME, "DrainNode", "s", "a.b"), "drain", {"node": "a.b"}),
        ((Manager.NAME, "GrantTicket", "s", "/"), "ticket", {"ticket": "/", "verb": "grant"}),
        ((Queries.NAME, "ExplainUnit", "s", "db"), "why", {"unit": "db"}),
        ((Queries.NAME, "ReadHistory", "sttu", "", 1 << 63, 0, 0), "history", {"since": 1 << 63}),
        ((Locks.NAME, "WaitForHolder", "st", " ", 0), "lock-holder", {"name": " ", "token": 0}),
        ((Recovery.NAME, "Inhibit", "sst", "\n", "", 1), "inhibit", inhibitor),
    ]:
        assert await refusal(bus.call(*call)) == await refusal(socket.ask(METHODS[name], params))


async def test_only_the_bus_limits_the_size_of_valid_parameters(socket: AgentSocket, serve: Serve) -> None:
    bus = await serve(Control)
    for name, params in [
        ("reset-failed", {"units": ["a.service"] * (ITEMS_MAX + 1)}),
        ("history", {"name": "a" * (TEXT_LENGTH_MAX + 1)}),
    ]:
        relayed = bus.call(Control.NAME, "OpenRequest", "ss", name, json.dumps(params))
        assert "has more than" in await refusal(relayed)
        with pytest.raises(NotConfiguredError):
            await socket.ask(METHODS[name], params)
