# SPDX-License-Identifier: LGPL-2.1-or-later
"""The output of status, is-healthy and list-units for an ill cluster, and the progress of long waits."""

import json
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from synod.api.reasons import without_subject
from synod.api.replies import Status, UnitDetails, UnitInfo
from synod.cli.common.options import with_json_mode
from tests.api.examples import complete
from tests.cli.scripted_agent import TIMEOUT_SEC, ScriptedAgent, Synodctl, final
from tests.paths import SRC

WELL = {"member": True, "quorate": True, "nodes": [], "units": [], "alarms": []}
OUTSIDER = {"member": False, "version": "1"}
FAILED = {
    "unit": "db.service",
    "desired": "started",
    "instances": [{"node": "b", "state": "failed"}],
    "reason": "db.service failed on b",
    "failed": True,
    "health": "critical",
}
ALARM = {"index": 7, "text": "forged", "kind": "event", "time": 1797836400000000}
ILL = WELL | {"units": [FAILED], "alarms": [ALARM], "nodes": [{"name": "c", "state": "lost"}]}


def test_problems_come_first(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=complete(Status, ILL)))
    assert synodctl("status").out.splitlines()[:3] == [
        "Critical: db.service failed on b",
        "Warning: c is lost",
        "Warning: alarm 7 at 2026-12-21 07:00:00 UTC: forged",
    ]


def test_the_nodes_without_a_hardware_watchdog_are_named(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    nodes = [{"name": "a", "hardware_watchdog_usec": 10_000_000}, {"name": "w", "role": "witness"}]
    nodes += [{"name": name} for name in "bcdefghijk"]
    agent.answers(final(data=complete(Status, WELL | {"nodes": nodes, "hardware_watchdog": "inactive"})))
    (line,) = (line for line in synodctl("status", "-v").out.splitlines() if "Hardware: " in line)
    assert "watchdog of 10s on a; no watchdog on b, c, d, e, f, g, h, i and 2 more;" in line
    assert "set RuntimeWatchdogSec=" in line


def test_default_settings_are_shown_only_on_request(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    properties = {
        "properties": {"Strategy": "minimal", "VotersMin": "3"},
        "changed_properties": ["Strategy"],
    }
    agent.answers(final(data=complete(Status, WELL | properties)))
    summary = synodctl("status").out.partition("\n\n")[0]
    labels = [line.split()[0] for line in summary.splitlines()]
    assert labels == ["Cluster:", "Health:", "Node:", "Leader:", "Strategy:"]
    assert "VotersMin: 3" in synodctl("status", "--verbose").out


def test_problems_are_red(agent: ScriptedAgent, synodctl: Synodctl, monkeypatch: pytest.MonkeyPatch) -> None:
    agent.answers(final(data=complete(Status, ILL)))
    monkeypatch.setenv("SYSTEMD_COLORS", "1")
    assert synodctl("status").out.startswith("\x1b[31m")


@pytest.mark.parametrize(
    ("data", "status", "line"),
    [
        (WELL, 0, "SYNOD OK: no problems"),
        (WELL | {"alarms": [ALARM | {"acknowledged": True}]}, 0, "SYNOD OK"),
        (WELL | {"alarms": [ALARM | {"time": 1 << 63}]}, 1, f"SYNOD WARNING: alarm 7 at {1 << 63}: forged"),
        (WELL | {"paused": True}, 1, "SYNOD WARNING: paused"),
        (ILL, 2, "SYNOD CRITICAL: db.service failed on b (and 2 more)"),
        (WELL | {"quorate": False}, 2, "SYNOD CRITICAL: no quorum"),
        (OUTSIDER, 2, "SYNOD CRITICAL: this node is not a member"),
        ([], 2, "SYNOD CRITICAL: cannot parse"),
    ],
)
def test_is_healthy(agent: ScriptedAgent, synodctl: Synodctl, data: object, status: int, line: str) -> None:
    agent.answers(final(data=data if data == OUTSIDER else complete(Status, data)))
    ran, quiet = synodctl("is-healthy"), synodctl("is-healthy", "-q")
    assert (ran.status, ran.out[: len(line)], ran.err) == (status, line, "")
    assert (quiet.status, quiet.out) == (status, "")


def test_a_unit_without_a_health_is_not_ok(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    data = complete(Status, WELL | {"units": [FAILED]})
    del data["units"][0]["health"]
    agent.answers(final(data=data))
    ran = synodctl("is-healthy")
    assert (ran.status, ran.out.count("\n")) == (2, 1)
    assert "'data.units.0.health' is missing" in ran.out


def test_a_missing_agent_is_critical(root: Path, synodctl: Synodctl) -> None:
    assert synodctl("is-healthy").status == 2


def test_failed_units_as_json_without_a_mode(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=complete(list[UnitInfo], [FAILED, {"unit": "web.service", "failed": False}])))
    for words in ("--json list-units", "list-units --json", "list-units --json pretty"):
        assert json.loads(synodctl(*words.split(), "--failed").out) == [complete(UnitInfo, FAILED)]
    assert with_json_mode(["lab", "exec", "node1", "lsblk", "--json"])[-1] == "--json"


@pytest.mark.parametrize(("health", "status"), [("critical", 3), ("unknown", 8)])
def test_status_of_a_unit(agent: ScriptedAgent, synodctl: Synodctl, health: str, status: int) -> None:
    agent.answers(final(data=complete(UnitDetails, FAILED | {"health": health})))
    ran = synodctl("status", "db")
    _, table, cause = ran.out.split("\n\n")
    assert (ran.status, table.splitlines()[-1].split()[:2]) == (status, ["b", "failed"])
    assert cause.startswith("Cannot read the journal of db.service on b: ")


@pytest.mark.parametrize(
    ("reason", "shown"),
    [
        (
            "a.mount waits for b.mount: b.mount waits for c.mount: c.mount is starting on n",
            "waits for b.mount, which waits for c.mount, which is starting on n",
        ),
        ("a.mount waits for b.mount on n: b.mount runs on m", "waits for b.mount on n: it runs on m"),
        (
            "a.mount requires b.mount: no node may run b.mount (x)",
            "requires b.mount: no node may run it (x)",
        ),
        (
            "surplus: a.mount runs on n, m; run 'systemctl stop a.mount' on m",
            "surplus: it runs on n, m; run 'systemctl stop a.mount' on m",
        ),
    ],
)
def test_a_reason_repeats_no_name(reason: str, shown: str) -> None:
    assert without_subject("a.mount", reason) == shown


@pytest.mark.slow
def test_watch_prints_changes_and_outlasts_the_agent(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(
        final(data=complete(Status, WELL)),
        final(data=complete(Status, WELL)),
        b"",
        final(data=complete(Status, ILL)),
        final(1, "the end"),
    )
    lines = synodctl("status", "--watch", "--json").out.splitlines()
    assert [len(json.loads(line)["problems"]) for line in lines] == [0, 1, 3]


@pytest.mark.slow
def test_a_long_wait_gives_its_reason_without_a_terminal(agent: ScriptedAgent) -> None:
    printed = threading.Event()

    def reply_late(connection: socket.socket) -> None:
        connection.sendall(b'{"status": "no quorum"}\n')
        printed.wait(3 * TIMEOUT_SEC)
        connection.sendall(final())

    agent.answers(reply_late)
    argv = (sys.executable, "-m", "synod", "start", "db")
    with subprocess.Popen(argv, cwd=SRC, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        line = process.stderr.readline()
        printed.set()
    assert line.startswith("Still waiting for 'start' (")
    assert line.endswith("): no quorum\n")
