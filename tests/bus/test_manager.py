# SPDX-License-Identifier: LGPL-2.1-or-later
"""The manager's bad inputs and limits that need no agent. tests/nodes/applications has the rest."""

import os

import pytest

from synod.bus.interfaces.control import SOCKETS_MAX, Control
from synod.bus.interfaces.job import JOBS_MAX, Job
from synod.bus.interfaces.manager import Manager
from synod.bus.interfaces.objects import Node, Ticket, Unit
from synod.client import errors
from tests.bus.conftest import Serve


async def test_without_an_agent_there_is_no_quorum(serve: Serve) -> None:
    client = await serve(Job, Unit, Node, Ticket, Manager)
    status = await client.status()
    assert (status.state, status.is_quorate) == ("no-agent", False)
    with pytest.raises(errors.NoAgentError):
        await client.call(Manager.NAME, "ListUnits")


@pytest.mark.root
async def test_a_refused_request_leaves_no_job(serve: Serve) -> None:
    client = await serve(Job, Unit, Node, Ticket, Manager)
    for _ in range(JOBS_MAX + 1):
        with pytest.raises(errors.NoAgentError):
            await client.run_job("StartUnit", "a.service")
    assert await client.call(Manager.NAME, "ListJobs") == [[]]


@pytest.mark.parametrize(
    ("method", "parameters"),
    [
        ("start", "[]"),
        ("start", "{"),
        ("start", '{"unit": 1}'),
        ("why", '{"unit": []}'),
        ("stop", '{"unit": "a.service", "verb": "grant"}'),  # polkit would see another verb
        ("reset-failed", '{"unit": "a.service"}'),  # polkit would see one unit, and the agent reset all
        ("reset-failed", '{"units": ["a"]}'),
        ("set-attribute", '{"name": "\\u0000"}'),
    ],
)
async def test_invalid_parameters(serve: Serve, method: str, parameters: str) -> None:
    client = await serve(Control)
    with pytest.raises(errors.UsageError):
        await client.call(Control.NAME, "OpenRequest", "ss", method, parameters)


async def test_sockets_are_limited(serve: Serve) -> None:
    client, request = await serve(Control), (Control.NAME, "OpenRequest", "ss", "status", "{}")
    opened = [await client.call(*request) for _ in range(SOCKETS_MAX)]
    with pytest.raises(errors.LimitExceededError):
        await client.call(*request)
    for (descriptor,) in opened:
        os.close(descriptor)
    os.close(*await client.call(*request))
