# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl metrics``, and the exporter's process with a socket as systemd passes it."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from synod.cli.verbs.metrics.server import CONNECTIONS_MAX
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.cli.verbs.metrics.test_families import reply
from tests.paths import SRC
from tests.scenarios.helpers import DB, cluster

PYTHON = ("env", f"PYTHONPATH={SRC}", sys.executable, "-c")
MAIN = "from synod.cli.exporter import main; exit(main())"
DOWN = ["synod_up 0.0"]
WELL = 'synod_unit_health{unit="db.service"} 0.0'


@pytest.fixture(scope="module")
def answer() -> bytes:
    return final(data=reply(cluster(DB), "a"))


@pytest.fixture
def port(root: Path) -> Iterator[int]:
    argv = ("sh", "-c", 'LISTEN_PID=$$ LISTEN_FDS=1 exec "$@" 3<&0', "sh", *PYTHON, MAIN)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        (root / "log").open("w") as log,
        subprocess.Popen(argv, stdin=listener, stderr=log) as exporter,
    ):
        yield listener.getsockname()[1]
        exporter.kill()
    assert "Traceback" not in (root / "log").read_text()


def values(text: str) -> list[str]:
    return [line for line in text.splitlines() if not line.startswith("#")]


def get(port: int, path: str = "/metrics") -> tuple[int, list[str]]:
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, values(response.read().decode())


def test_the_verb(agent: ScriptedAgent, synodctl: Synodctl, answer: bytes) -> None:
    agent.answers(answer, final(6, "not a member"))
    ran = synodctl("metrics")
    assert (ran.status, WELL in values(ran.out)) == (0, True)
    ran = synodctl("metrics")
    assert (ran.status, values(ran.out), ran.err) == (6, DOWN, "synodctl: not a member\n")


def test_the_exporter_repeats_no_reply(agent: ScriptedAgent, port: int, answer: bytes, root: Path) -> None:
    agent.answers(answer, b"", b"", final(data={"node": "a"}), answer)
    assert WELL in get(port)[1]
    assert [get(port) for _ in range(3)] == [(200, DOWN)] * 3
    assert WELL in get(port, "/metrics?name[]=x")[1]
    assert {get(port, "/")[0] for _ in range(CONNECTIONS_MAX)} == {404}
    closed, unparsable, again = (root / "log").read_text().splitlines()
    assert ("closed" in closed, "cannot parse" in unparsable, "answers again" in again) == (True,) * 3


@pytest.mark.slow
def test_a_hung_agent_and_silent_clients_do_not_hang_a_scrape(root: Path, port: int) -> None:
    silent = [socket.create_connection(("127.0.0.1", port)) for _ in range(CONNECTIONS_MAX)]
    with socket.create_server(str(root / "run/synod/agent.sock"), family=socket.AF_UNIX):
        assert get(port) == (200, DOWN)
    for connection in silent:
        connection.close()


def test_the_exporter_says_why_it_cannot_start() -> None:
    hint = "try: systemctl enable --now synod-exporter.socket"
    done = subprocess.run((*PYTHON, MAIN), capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stderr.count("\n"), hint in done.stderr) == (2, 1, True)
