# SPDX-License-Identifier: LGPL-2.1-or-later
"""A user cannot fill the agent's queue by abandoning requests."""

import asyncio
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from synod.bus.interfaces.control import SOCKETS_MAX, Control
from synod.bus.interfaces.recovery import READS_MAX, Recovery
from synod.client import Client, errors
from synod.host.paths import Paths
from tests.bus.conftest import Serve


@pytest.fixture
def busy_agent(tmp_path: Path) -> Iterator[socket.socket]:
    """The restricted socket, on which nobody answers."""
    path = Paths(root=tmp_path).api_socket
    path.parent.mkdir(parents=True)
    with socket.create_server(str(path), family=socket.AF_UNIX) as listener:
        listener.setblocking(False)
        yield listener


@pytest.mark.usefixtures("busy_agent")
async def test_abandoned_queries_count(serve: Serve) -> None:
    client, request = await serve(Control), (Control.NAME, "OpenRequest", "ss", "status", "{}")
    for _ in range(SOCKETS_MAX):
        (descriptor,) = await client.call(*request)
        os.write(descriptor, b"\n")
        os.close(descriptor)
    with pytest.raises(errors.LimitExceededError):
        await client.call(*request)


async def test_abandoned_reads_count(serve: Serve, address: str, busy_agent: socket.socket) -> None:
    client, loop = await serve(Recovery), asyncio.get_running_loop()
    with ExitStack() as accepted:
        for _ in range(READS_MAX):
            async with Client(address=address) as other:
                read = asyncio.create_task(other.read_events("now", 0))
                accepted.enter_context((await asyncio.wait_for(loop.sock_accept(busy_agent), 10))[0])
                read.cancel()
        with pytest.raises(errors.LimitExceededError):
            await client.read_events("now", 0)
