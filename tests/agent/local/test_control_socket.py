# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's control socket: the protocols of synod-wait and synodctl, and clients that misbehave."""

import asyncio
import json
import stat
from collections.abc import AsyncIterator, Mapping
from pathlib import Path

import pytest

from synod.agent.local.control_socket import LINE_BYTES_MAX, Client, ControlServer
from synod.base.exits import ExitStatus
from synod.base.usec import Usec
from synod.loop.tasks import defects, spawn


async def fail() -> None:
    raise KeyError("defect")


class Recorder:
    """Answers every question by what it says."""

    def __init__(self, path: Path) -> None:
        self.gone: list[int] = []
        self.asked: list[str] = []
        self.has_asked = asyncio.Event()
        self.server = ControlServer(path, self.waiter, self.method, self.gone.append)

    async def waiter(self, client: Client, verb: str, unit: str) -> None:
        self.asked.append(f"{verb} {unit}")
        self.has_asked.set()
        if verb == "defect":
            await fail()
        elif verb == "place":
            client.status("waiting\nfor db.service")
            client.extend(Usec(5_000_000))
            client.answer(1, "no node may run it")
            client.answer(0, "said too late")
        elif verb == "defer":
            client.defer_status(0.01)
            client.extend(Usec(7))
            client.status("old")
            client.status("new")
            if unit == "quick.service":
                client.answer(0, "up")
            asyncio.get_running_loop().call_later(0.02, client.answer, 0, "up")

    async def method(self, client: Client, method: str, params: Mapping[str, object]) -> None:
        if method == "defect":
            spawn(fail(), client.fail)
            return
        client.status("one moment")
        client.answer(8, "not quorate", {"method": method, "params": params})


@pytest.fixture
async def recorder(tmp_path: Path) -> AsyncIterator[Recorder]:
    recorder = Recorder(tmp_path / "agent.sock")
    await recorder.server.start()
    yield recorder
    await recorder.server.stop()


async def talk(path: Path, line: bytes) -> str:
    reader, writer = await asyncio.open_unix_connection(path)
    writer.write(line)
    async with asyncio.timeout(5):
        answer = await reader.read()
    writer.close()
    return answer.decode()


async def test_a_waiter_is_told_and_answered(recorder: Recorder, tmp_path: Path) -> None:
    answer = await talk(tmp_path / "agent.sock", b"place web.service\n")
    assert answer == "status waiting for db.service\nextend 5000000\nexit 1 no node may run it\n"
    assert recorder.asked == ["place web.service"]
    assert recorder.gone == []


async def test_synodctl_is_told_and_answered(recorder: Recorder, tmp_path: Path) -> None:
    answer = await talk(tmp_path / "agent.sock", b'{"method": "status", "params": {"a": 1}}\n')
    lines = [json.loads(line) for line in answer.splitlines()]
    assert lines == [
        {"status": "one moment"},
        {"exit": 8, "text": "not quorate", "data": {"method": "status", "params": {"a": 1}}},
    ]


@pytest.mark.parametrize(
    "line", [b"{not json\n", b"\xff\xfe\n", b"x" * (LINE_BYTES_MAX + 2) + b"\n", b"", b"[1]\n{\n"]
)
async def test_nonsense_ends_the_conversation_and_nothing_else(
    recorder: Recorder, tmp_path: Path, line: bytes
) -> None:
    reader, writer = await asyncio.open_unix_connection(tmp_path / "agent.sock")
    writer.write(line)
    writer.write_eof()
    async with asyncio.timeout(5):
        await reader.read()
    writer.close()
    assert "exit 1" in await talk(tmp_path / "agent.sock", b"place web.service\n")


async def test_malformed_requests_are_usage_errors(recorder: Recorder, tmp_path: Path) -> None:
    answer = await talk(tmp_path / "agent.sock", b'{"method": 1}\n')
    assert json.loads(answer)["exit"] == 2


async def test_a_client_that_hangs_up_is_noticed(recorder: Recorder, tmp_path: Path) -> None:
    _, writer = await asyncio.open_unix_connection(tmp_path / "agent.sock")
    writer.write(b"want db.service\n")
    async with asyncio.timeout(5):
        await recorder.has_asked.wait()
        assert recorder.gone == []
        writer.close()
        while not recorder.gone:
            await asyncio.wait([asyncio.ensure_future(writer.wait_closed())], timeout=0.01)
    assert len(recorder.gone) == 1
    assert recorder.server.clients == {}


async def test_the_socket_is_roots_alone_and_replaces_an_old_one(recorder: Recorder, tmp_path: Path) -> None:
    path = tmp_path / "agent.sock"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    again = Recorder(path)
    await again.server.start()
    assert "exit 1" in await talk(path, b"place web.service\n")
    assert again.asked
    assert not recorder.asked
    await again.server.stop()


@pytest.mark.parametrize(("unit", "told"), [("quick", ""), ("slow", "extend 7\nstatus new\n")])
async def test_only_who_waits_for_long_is_told_why(
    recorder: Recorder, tmp_path: Path, unit: str, told: str
) -> None:
    assert await talk(tmp_path / "agent.sock", f"defer {unit}.service\n".encode()) == f"{told}exit 0 up\n"


async def test_a_defect_ends_only_its_request(recorder: Recorder, tmp_path: Path) -> None:
    """The waiter gets no reply, and so repeats its request."""
    errors: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    assert await talk(tmp_path / "agent.sock", b"defect db.service\n") == ""
    assert "KeyError('defect')" in defects.popitem()[1]
    reply = json.loads(await talk(tmp_path / "agent.sock", b'{"method": "defect"}\n'))
    assert (reply["exit"], errors) == (ExitStatus.OUTCOME_UNKNOWN, [])
