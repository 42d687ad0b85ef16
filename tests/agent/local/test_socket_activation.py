# SPDX-License-Identifier: LGPL-2.1-or-later
"""The control socket when systemd-socket-activate(1) passes it."""

import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

WAIT_SEC = 60

# Answers each request with its verb. After "exec" it executes itself anew, as the agent does.
SERVER = """
import asyncio, os, pathlib, sys
from synod.agent.local.control_socket import ControlServer
from synod.base.errors import ConfigError

async def main():
    done = asyncio.Event()
    async def waiter(client, verb, unit):
        if verb == "exec":
            await server.stop()
            done.set()
        client.answer(0, verb)
    server = ControlServer(pathlib.Path(sys.argv[1]), waiter, None, lambda number: None)
    await server.start()
    await done.wait()
    os.execv(sys.executable, sys.orig_argv)

try:
    asyncio.run(main())
except ConfigError as error:
    sys.exit(str(error))
"""


@contextlib.contextmanager
def activated(path: Path, *sockets: Path, options: tuple[str, ...] = ()) -> Iterator[subprocess.Popen[str]]:
    """Listen on the sockets; the first connection starts a server whose own socket is ``path``."""
    argv = (
        "systemd-socket-activate",
        *options,
        *(f"--listen={each}" for each in sockets),
        f"--setenv=PYTHONPATH={os.pathsep.join(sys.path)}",
        sys.executable,
        "-Bc",
        SERVER,
        str(path),
    )
    with subprocess.Popen(argv, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stderr is not None
            for _ in sockets:
                assert process.stderr.readline().startswith("Listening on")
            yield process
        finally:
            process.kill()


def ask(path: Path, verb: str) -> str:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(WAIT_SEC)
        connection.connect(str(path))
        connection.sendall(f"{verb} a.service\n".encode())
        return connection.recv(4096).decode()


def refusal(process: subprocess.Popen[str], path: Path, kind: int = socket.SOCK_STREAM) -> str:
    """Start the server by a connection, and return its last line."""
    with socket.socket(socket.AF_UNIX, kind) as connection:
        connection.connect(str(path))
        assert process.wait(WAIT_SEC) == 1
    assert process.stderr is not None
    return process.stderr.read().splitlines()[-1]


def test_the_connection_that_starts_the_server_is_answered_and_the_socket_survives_exec(
    tmp_path: Path,
) -> None:
    path = tmp_path / "agent.sock"
    with activated(path, path):
        inode = path.stat().st_ino
        assert ask(path, "first") == "exit 0 first\n"
        assert ask(path, "exec") == "exit 0 exec\n"
        assert ask(path, "second") == "exit 0 second\n"
        assert path.stat().st_ino == inode


@pytest.mark.parametrize("names", [["other.sock"], ["agent.sock", "other.sock"]])
def test_other_sockets_are_refused(tmp_path: Path, names: list[str]) -> None:
    path = tmp_path / "agent.sock"
    with activated(path, *(tmp_path / name for name in names)) as process:
        assert f"exactly one socket, with ListenStream={path}" in refusal(process, tmp_path / names[0])


def test_a_socket_of_another_type_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "agent.sock"
    with activated(path, path, options=("--seqpacket",)) as process:
        assert "ListenStream=" in refusal(process, path, socket.SOCK_SEQPACKET)


@pytest.mark.parametrize("mode", [0o666, 0o660])
def test_a_socket_that_other_users_can_connect_to_is_refused(tmp_path: Path, mode: int) -> None:
    path = tmp_path / "agent.sock"
    with activated(path, path) as process:
        path.chmod(mode)
        assert "SocketMode=0600" in refusal(process, path)
