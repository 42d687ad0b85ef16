# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's own limits on its restricted socket, which hold whatever its clients do."""

import asyncio
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from synod.agent.api.restricted import BURST_SEC, TIME_SHARE, Restricted
from synod.agent.local.control_socket import Client, ControlServer
from synod.api import methods
from synod.api.access import Access
from synod.api.async_client import AgentSocket
from synod.api.methods import METHODS, Method
from synod.api.parameters import NoParams
from synod.base.errors import NotPermittedError

WORK_SEC = 0.01


async def work(client: Client, *_: object) -> None:
    await asyncio.sleep(0)
    end = time.thread_time() + WORK_SEC
    while time.thread_time() < end:
        pass
    client.answer(0)


@pytest.fixture
async def path(tmp_path: Path) -> AsyncIterator[Path]:
    server = ControlServer(tmp_path / "root", work, work, lambda _: None)
    await server.start_restricted(tmp_path / "api", Restricted(work).ask)
    yield tmp_path / "api"
    await server.stop()


async def test_the_methods_of_root_and_unknown_methods_are_refused(path: Path) -> None:
    for method in (*METHODS.values(), Method("unknown", NoParams, None)):
        if method.access is Access.ROOT:
            with pytest.raises(NotPermittedError):
                await AgentSocket(path).ask(method, {})


async def test_the_requests_of_waiters_are_refused(path: Path) -> None:
    reader, writer = await asyncio.open_unix_connection(path)
    writer.write(b"unmanaged\n")
    assert b"malformed request" in await reader.read()
    writer.close()


async def test_input_after_the_request_ends_the_connection(tmp_path: Path) -> None:
    server = ControlServer(tmp_path / "root", work, work, lambda _: None)
    await server.start_restricted(tmp_path / "api", lambda *_: asyncio.sleep(0))
    reader, writer = await asyncio.open_unix_connection(tmp_path / "api")
    writer.write(b'{"method": "events"}\nmore')
    assert await asyncio.wait_for(reader.read(), 10) == b""
    writer.close()
    await server.stop()


async def test_a_flood_gets_only_its_share_of_the_time(path: Path) -> None:
    """A lower bound, which a slow machine cannot break. The last requests are charged after their turns."""
    began = time.monotonic()
    await asyncio.gather(*(AgentSocket(path).ask(methods.PAUSE, {}) for _ in range(30)))
    assert time.monotonic() - began > (25 * WORK_SEC - BURST_SEC) / TIME_SHARE
