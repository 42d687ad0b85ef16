# SPDX-License-Identifier: LGPL-2.1-or-later
"""More clients than the agent serves: they are refused, and units and daemons are not."""

import asyncio
import json
import os
import resource
import socket
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest

from synod.agent.local.control_socket import LINE_BYTES_MAX, Client, ControlServer
from synod.api.wire import encode_request
from synod.lab import cgroup
from tests.agent.local.test_control_socket import talk

CLIENTS = 4096
MIB = 1 << 20
CALL_FROM_GROUP = """
import os, pathlib, socket, sys
members, path, request = sys.argv[1:]
pathlib.Path(members).write_text(str(os.getpid()))
with socket.socket(socket.AF_UNIX) as agent:
    agent.connect(path)
    agent.sendall(request.encode())
    print(agent.makefile().readline())
"""


class Crowd:
    """A server whose method ``start`` never replies, and the connections to it."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.path, self.restricted = directory / "a.sock", directory / "r.sock"
        self.server = ControlServer(self.path, self.waiter, self.method, lambda _: None)
        self.asked = 0
        self._stack = stack

    async def waiter(self, client: Client, verb: str, unit: str) -> None:
        client.answer(0, "up")

    async def method(self, client: Client, method: str, params: Mapping[str, object]) -> None:
        self.asked += 1
        if method != "start":
            client.answer(0, data="x" * (8 * MIB) if method == "list-units" else None)

    def connect(self, path: Path) -> socket.socket:
        one = self._stack.enter_context(
            socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        )
        one.connect(str(path))
        return one

    async def add(self, path: Path, line: bytes, count: int) -> list[socket.socket]:
        made = []
        for place in range(count):
            made.append(self.connect(path))
            await asyncio.get_running_loop().sock_sendall(made[-1], line)
            if place % 100 == 0:
                await self.settle()
        await self.settle()
        return made

    async def settle(self) -> None:
        asked = None
        while asked != self.asked:
            asked = self.asked
            for _ in range(30):
                await asyncio.sleep(0)

    async def assert_units_are_served(self) -> None:
        assert await talk(self.path, b"release db.service\n") == "exit 0 up\n"
        assert (await ask(self.path, "health-check-failed"))["exit"] == 0
        assert (await ask(self.restricted, "group-commit"))["exit"] == 0


@pytest.fixture
async def crowd(tmp_path: Path) -> AsyncIterator[Crowd]:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limits[1] < 3 * CLIENTS:
        pytest.skip("too few file descriptors")
    with ExitStack() as stack:
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 3 * CLIENTS), limits[1]))
        made = Crowd(tmp_path, stack)
        await made.server.start()
        await made.server.start_restricted(made.restricted, made.method)
        yield made
        await made.server.stop()
    await made.settle()


async def ask(path: Path, method: str):
    return json.loads(await talk(path, encode_request(method, {})))


@pytest.mark.slow
@pytest.mark.parametrize("which", ["path", "restricted"])
async def test_one_client_too_many(crowd: Crowd, which: str) -> None:
    path = getattr(crowd, which)
    waiting = await crowd.add(path, encode_request("start", {}), CLIENTS)
    await crowd.assert_units_are_served()
    reply = await ask(path, "status")
    assert (reply["exit"], "4096 clients, which is its limit" in reply["text"]) == (7, True)
    waiting[0].close()
    await crowd.settle()
    assert (await ask(path, "status"))["exit"] == 0


@pytest.mark.slow
async def test_silent_connections_make_way(crowd: Crowd) -> None:
    silent = await crowd.add(crowd.path, b"", CLIENTS + 1)
    await crowd.assert_units_are_served()
    assert (await ask(crowd.path, "status"))["exit"] == 0
    assert b"4096 connections without a request" in silent[0].recv(1000)


async def test_unread_replies_are_limited(crowd: Crowd) -> None:
    idle = await crowd.add(crowd.path, encode_request("list-units", {}), 12)
    assert crowd.asked == 9
    assert b"64 MiB, which is its limit" in idle[-1].recv(1000)
    await crowd.assert_units_are_served()
    idle[0].close()
    await crowd.settle()
    assert (await ask(crowd.path, "status"))["exit"] == 0


async def test_a_client_has_a_minute_to_read_its_reply(crowd: Crowd) -> None:
    loop = asyncio.get_running_loop()
    slow, *_ = await crowd.add(crowd.path, encode_request("list-units", {}), 9)
    loop.clock.advance(55)
    assert (await ask(crowd.path, "status"))["exit"] == 7
    assert (await read_all(slow)).endswith(b"\n")

    (late,) = await crowd.add(crowd.path, encode_request("list-units", {}), 1)
    assert (await ask(crowd.path, "status"))["exit"] == 7
    loop.clock.advance(6)
    await crowd.settle()
    assert (await ask(crowd.path, "status"))["exit"] == 0
    loop.clock.advance(55)
    await crowd.settle()
    assert not (await read_all(late)).endswith(b"\n")


async def read_all(connection: socket.socket) -> bytes:
    data = bytearray()
    while chunk := await asyncio.get_running_loop().sock_recv(connection, MIB):
        data += chunk
    return bytes(data)


@pytest.mark.root
@pytest.mark.real_clock
@pytest.mark.parametrize(
    ("service", "status"),
    [("synod-hooks.service", 0), ("synod-event@unit-started.service", 0), ("my-synod-report.service", 7)],
)
async def test_hooks_have_the_quota_of_the_units(crowd: Crowd, service: str, status: int) -> None:
    """They call the same methods as an administrator, so only their control group tells them apart."""
    await crowd.add(crowd.path, encode_request("list-units", {}), 9)
    name = f"admission-{os.getpid()}"
    try:
        members = cgroup.make(f"{name}/{service}")[0]
        child = await asyncio.create_subprocess_exec(
            *(sys.executable, "-Ic", CALL_FROM_GROUP, members, crowd.path, encode_request("status", {})),
            stdout=asyncio.subprocess.PIPE,
        )
        assert json.loads((await child.communicate())[0])["exit"] == status
    finally:
        cgroup.destroy(name)


async def test_unfinished_requests_are_limited(crowd: Crowd) -> None:
    await crowd.add(crowd.path, b"{".ljust(LINE_BYTES_MAX), 64)
    assert "64 MiB, which is its limit" in (await ask(crowd.path, "status"))["text"]
    await crowd.assert_units_are_served()


async def test_requests_that_arrive_together_leave_turns_to_other_work(crowd: Crowd) -> None:
    for _ in range(50):
        crowd.connect(crowd.path).send(encode_request("status", {}))
    while (before := crowd.asked) < 50:
        await asyncio.sleep(0)
        assert crowd.asked <= before + 1


async def test_a_client_that_reads_no_status_line_is_disconnected(crowd: Crowd) -> None:
    """Its lines would otherwise fill the quota, which for the runner of a resource is that of the gates."""
    await crowd.add(crowd.path, encode_request("start", {}), 1)
    (client,) = crowd.server.clients.values()
    for _ in range(70):
        client.status("x" * MIB)
    await crowd.settle()
    assert not crowd.server.clients
    assert (await ask(crowd.path, "status"))["exit"] == 0


@pytest.mark.parametrize("which", ["path", "restricted"])
async def test_clients_that_come_and_go_together_leave_turns_to_other_work(crowd: Crowd, which: str) -> None:
    """Each end of a waiting request is a step of the engine."""
    connections = [crowd.connect(getattr(crowd, which)) for _ in range(300)]
    for one in connections:
        one.send(encode_request("start", {}))
    while crowd.asked < len(connections):
        before = len(crowd.server.clients)
        await asyncio.sleep(0)
        assert len(crowd.server.clients) <= before + 100
    for one in connections:
        one.close()
    while before := len(crowd.server.clients):
        await asyncio.sleep(0)
        assert len(crowd.server.clients) >= before - 1
