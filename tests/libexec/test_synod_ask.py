# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-ask matches the agent's lines with regular expressions, so every byte counts."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from synod.agent.local.control_socket import Client, ControlServer
from synod.host.paths import Paths
from tests.paths import ROOT

WAIT_SEC = 60


async def answer_waiter(client: Client, *_: object) -> None:
    client.status("waiting for\ndb")
    client.extend(5)
    client.answer(3, "not  here")


@pytest.fixture
async def paths(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Paths]:
    made = Paths(root=tmp_path_factory.mktemp("r"))
    server = ControlServer(made.agent_socket, answer_waiter, answer_waiter, lambda _: None)
    await server.start()
    (made.runtime / "booted").touch()
    yield made
    await server.stop()


async def run(paths: Paths, *argv: Path | str) -> tuple[int | None, str]:
    process = await asyncio.create_subprocess_exec(
        *("timeout", str(WAIT_SEC), *argv),
        env={"SYNOD_ROOT": str(paths.root)},
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    output, _ = await process.communicate()
    return process.returncode, output.decode()


async def test_the_bytes_of_a_reply(paths: Paths) -> None:
    reader, writer = await asyncio.open_unix_connection(paths.agent_socket)
    writer.write(b"place web.service\n")
    reply = await asyncio.wait_for(reader.read(), WAIT_SEC)
    assert reply == b"status waiting for db\nextend 5\nexit 3 not here\n"
    writer.close()


async def test_synod_ask_reads_the_reply_without_its_fallback(paths: Paths) -> None:
    (alone := paths.root / "synod-ask").symlink_to(ROOT / "libexec/synod-ask")
    assert await run(paths, alone, "place", "web.service") == (3, "not here\n")


@pytest.mark.parametrize("closed", [">&-", "<&- >&-", ">&- 2>&-", "<&- >&- 2>&-"])
async def test_synod_ask_needs_no_standard_output(paths: Paths, closed: str) -> None:
    shell = ("sh", "-c", f'exec "$@" {closed}', "sh")
    assert await run(paths, *shell, ROOT / "libexec/synod-ask", "place", "web.service") == (3, "")
