# SPDX-License-Identifier: LGPL-2.1-or-later
"""The service on a real dbus-daemon with a private socket."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from synod.bus.interfaces.standard import STANDARD_INTERFACES
from synod.bus.service import Interface, Service
from synod.client import Client
from synod.client.connection import BusConnection
from synod.host.paths import Paths
from tests.host.systemd.conftest import Daemon

Serve = Callable[..., Awaitable[Client]]


@pytest.fixture
def address(tmp_path: Path) -> Iterator[str]:
    daemon = Daemon(tmp_path)
    daemon.start()
    yield daemon.address
    daemon.kill()


@pytest.fixture
async def serve(address: str, tmp_path: Path) -> AsyncIterator[Serve]:
    """Serves some interfaces with ``Paths(root=tmp_path)``, and returns a connected client."""
    async with AsyncExitStack() as stack:

        async def start(*kinds: type[Interface]) -> Client:
            connection = await BusConnection.open(address)
            stack.callback(connection.close)
            await Service(connection, Paths(root=tmp_path), (*STANDARD_INTERFACES, *kinds)).start()
            return await stack.enter_async_context(Client(address=address))

        yield start
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
