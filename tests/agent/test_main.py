# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent as a process, without PID 1: the errors that end it, and those that it outlasts."""

import contextlib
import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from synod.base.exits import ExitStatus
from synod.host.paths import Paths
from synod.lab.process import wait_until

pytestmark = pytest.mark.slow

WAIT_SEC = 60
AGENT = """
import asyncio, functools, pathlib
from synod.agent import daemon, main
from synod.loop.tasks import spawn
main.Journal = functools.partial(main.Journal, pathlib.Path("/nonexistent"))

async def fail():
    raise KeyError("defect")

def reload(self):
    {}

daemon.Daemon.reload = reload
main.main()
"""
"""An agent that logs to standard error, and runs a statement at SIGHUP."""
FAILURES = {
    "callback": 'raise KeyError("defect")',
    "task": "self.task = spawn(fail())",
}


@pytest.fixture
def paths(tmp_path_factory: pytest.TempPathFactory) -> Paths:
    """A root with a short name, because the path of a socket is limited."""
    made = Paths(root=tmp_path_factory.mktemp("r"))
    made.runtime.mkdir(parents=True)
    made.configuration.mkdir(parents=True)
    return made


@contextlib.contextmanager
def agent(paths: Paths, statement: str = "pass") -> Iterator[subprocess.Popen[str]]:
    environment = {
        "PYTHONPATH": os.pathsep.join(sys.path),
        "SYNOD_ROOT": str(paths.root),
        "DBUS_SYSTEM_BUS_ADDRESS": "unix:path=/nonexistent",
    }
    argv = (sys.executable, "-Bc", AGENT.format(statement))
    with subprocess.Popen(argv, env=environment, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def status(paths: Paths) -> dict[str, Any]:
    """Wait until an agent answers."""
    replies: list[dict[str, Any]] = []

    def ask() -> bool:
        with socket.socket(socket.AF_UNIX) as connection, contextlib.suppress(OSError, ValueError):
            connection.connect(str(paths.agent_socket))
            connection.sendall(b'{"method": "status"}\n')
            replies.append(json.loads(connection.recv(65536))["data"])
        return bool(replies)

    assert wait_until(ask, timeout=WAIT_SEC, poll=0.05)
    return replies[0]


def test_unhandled_errors_end_the_agent_and_then_make_it_pause(paths: Paths) -> None:
    for statement in FAILURES.values():
        with agent(paths, statement) as process:
            assert "trouble" not in status(paths)
            subprocess.run(("kill", "-HUP", str(process.pid)), check=True)
            assert "Exiting: internal error: KeyError('defect')" in process.communicate(timeout=WAIT_SEC)[1]
            assert process.returncode == ExitStatus.FAILURE
    with agent(paths):
        assert "keeps failing" in status(paths)["trouble"]
        assert "KeyError('defect')" in status(paths)["trouble"]


def test_an_invalid_setting_fails_one_start_and_the_next_agent_waits_for_its_repair(paths: Paths) -> None:
    file = paths.configuration / "synod.conf"
    file.write_text("[Cluster]\nLeaseSec=soon\n")
    with agent(paths) as process:
        (line,) = process.communicate(timeout=WAIT_SEC)[1].splitlines()
        assert (process.returncode, f"{file}:2: " in line) == (ExitStatus.NOT_CONFIGURED, True)
    with agent(paths) as process:
        assert status(paths)["trouble"].startswith(f"{file}:2: ")
        file.unlink()
        assert wait_until(lambda: "trouble" not in status(paths), timeout=WAIT_SEC, poll=0.1)
        assert process.poll() is None
