# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-ask and synod-crm match the agent's lines with regular expressions, so every byte counts."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from synod.agent.local.control_socket import Client, ControlServer
from synod.host.paths import Paths
from tests.paths import ROOT

WAIT_SEC = 60
TEXT = 'a "b"\nc\\'


async def answer_waiter(client: Client, *_: object) -> None:
    client.status("waiting for\ndb")
    client.extend(5)
    client.answer(3, "not  here")


async def answer_method(client: Client, *_: object) -> None:
    client.answer(105, TEXT, "answered")


@pytest.fixture
async def paths(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Paths]:
    made = Paths(root=tmp_path_factory.mktemp("r"))
    server = ControlServer(made.agent_socket, answer_waiter, answer_method, lambda _: None)
    await server.start()
    made.configuration.mkdir(parents=True)
    (made.configuration / "member").touch()
    (made.runtime / "booted").touch()
    yield made
    await server.stop()


async def run(paths: Paths, *argv: Path | str) -> tuple[int | None, str]:
    process = await asyncio.create_subprocess_exec(
        *("timeout", str(WAIT_SEC), *argv),
        env={"SYNOD_ROOT": str(paths.root), "SYNOD_OCF_RUNNER": "1", "SYNOD_OCF_ENDING": "1"},
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    output, _ = await process.communicate()
    return process.returncode, output.decode()


@pytest.mark.parametrize(
    ("line", "reply"),
    [
        (b"place web.service\n", b"status waiting for db\nextend 5\nexit 3 not here\n"),
        (b'{"method":"ocf-program"}\n', rb'{"exit": 105, "text": "a \"b\"\nc\\", "data": "answered"}' b"\n"),
    ],
)
async def test_the_bytes_of_a_reply(paths: Paths, line: bytes, reply: bytes) -> None:
    reader, writer = await asyncio.open_unix_connection(paths.agent_socket)
    writer.write(line)
    assert await asyncio.wait_for(reader.read(), WAIT_SEC) == reply
    writer.close()


async def test_synod_ask_reads_the_reply_without_its_fallback(paths: Paths) -> None:
    (alone := paths.root / "synod-ask").symlink_to(ROOT / "libexec/synod-ask")
    assert await run(paths, alone, "place", "web.service") == (3, "not here\n")


async def test_synod_crm_reads_the_reply(paths: Paths) -> None:
    assert await run(paths, ROOT / "libexec/synod-crm", "-G") == (105, f"synod-crm: {TEXT}\n")


@pytest.mark.parametrize("closed", [">&-", "<&- >&-", ">&- 2>&-", "<&- >&- 2>&-"])
async def test_synod_ask_needs_no_standard_output(paths: Paths, closed: str) -> None:
    shell = ("sh", "-c", f'exec "$@" {closed}', "sh")
    assert await run(paths, *shell, ROOT / "libexec/synod-ask", "place", "web.service") == (3, "")
