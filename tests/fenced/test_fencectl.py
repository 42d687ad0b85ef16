# SPDX-License-Identifier: LGPL-2.1-or-later
"""The output and the exit statuses of fencectl, on which promotion scripts rely."""

import json
from collections.abc import Callable
from dataclasses import fields

import pytest

from harness.fence_daemon import FenceDaemon
from synod.cli.common.program import run_program
from synod.cli.fencectl import dispatch, fencectl
from synod.fenced.history import Record
from tests.fence.agents import ALWAYS_OFF, HONEST, Agents, metadata
from tests.test_man import bold, options, section, terms

Run = Callable[[str], tuple[int, str, str]]


@pytest.fixture
def run(daemon: FenceDaemon, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    monkeypatch.setenv("SYNOD_ROOT", str(daemon.paths.root))
    return lambda line: (run_program("fencectl", dispatch, line.split()), *capsys.readouterr())


def test_a_session(run: Run, agents: Agents) -> None:
    assert run("list --no-legend")[1].split()[:3] == ["a", "1", "pdu"]
    assert [run(line)[0] for line in ("verify", "status a")] == [0, 0]
    assert {line.split()[0] for line in agents.asked()} == {"metadata", "status"}
    status, out, err = run("off a")
    assert (status, out.startswith("'a' was off at 2"), "pdu" in out, err) == (0, True, True, "")
    assert [run(line)[0] for line in ("status a", "on a", "status a", "confirm a --yes")] == [3, 0, 0, 0]
    record = json.loads(run("--json reboot b")[1])
    assert (record["proved"], record["devices"], record["power_on"]) == ("off", ["pdu"], "confirmed")
    assert record["proved_usec"] > record["requested_usec"]
    assert json.loads(run("history b --json")[1]) == [record]
    assert run("history")[1].endswith("4 requests listed.\n")


def test_agents_are_described(run: Run, agents: Agents) -> None:
    assert "\nsecret_key " in run(f"describe {agents.directory}/fence_test")[1]
    assert "(one of: onoff, cycle)" in run("describe fence_ipmilan")[1]
    assert "fence_ipmilan" in json.loads(run("list-agents --json")[1])
    assert "\nlanplus " in run("describe fence_ipmilan")[1]
    assert json.loads(run("describe fence_scsi --json")[1])["use"].startswith("refused")


def test_bad_input_gets_one_line_and_switches_nothing(run: Run, daemon: FenceDaemon, agents: Agents) -> None:
    daemon.write("a.topology", "[Topology]\nNodes=a\nDelaySec=60\n")
    cases = {
        "": 2,
        "off": 2,
        "off a,b": 2,
        "describe /bin/sh": 5,
        "confirm a": 12,
        "off --wait c": 13,
        "status c": 75,
        "off a --timeout 1": 124,
        "confirm typo --yes": 12,
    }
    for line, expected in cases.items():
        status, out, err = run(line)
        assert (status, out, err.count("\n"), err[:10]) == (expected, "", 1, "fencectl: "), line
    assert agents.asked() == ["metadata"]
    assert run("off a --no-delay --timeout 30")[0] == 0
    daemon.write("pdu.fence", "[Device]\nAgent=fence_nowhere\nNodes=a\n")
    assert [run(line)[0] for line in ("off a", "verify")] == [13, 1]
    daemon.paths.fence_socket.unlink()
    assert run("off a")[0] == 7


@pytest.mark.parametrize(
    ("body", "expected"), [("exit 0", 13), ("echo hunter2; exit 1", 13), ("kill -9 $PPID", 75)]
)
def test_no_failure_exits_with_0(run: Run, agents: Agents, body: str, expected: int) -> None:
    agents.make(body)
    status, out, err = run("off a")
    assert (status, out, err.count("\n"), "hunter2" in err) == (expected, "", 1, False)


@pytest.mark.parametrize(
    ("lines", "level", "body", "reason"),
    [
        ("Agent=fence_nowhere", "pdu", HONEST, "pdu.fence:4: error: [Device] Agent=: cannot find the"),
        ("[Options]\npasword=hunter2", "pdu", HONEST, "has no such option; did you mean password=?"),
        ("PortMap=a:9", "pdu", f"echo 1,one; {ALWAYS_OFF}", "lists no port '9'"),
        ("", "pdu2", HONEST, "there is no device 'pdu2'"),
        ("", "pdu", ALWAYS_OFF, "has never reported it as on"),
        ("TimeoutSec=1", "pdu", "sleep 30", "did not end within 1s"),
        ("[Options]\npassword=hunter2", "pdu", "echo hunter2; exit 1", "exited with 1"),
    ],
    ids=["agent", "option", "port", "level", "lies", "hangs", "secret"],
)
def test_a_bad_device_gets_one_line(run: Run, daemon: FenceDaemon, lines, level, body, reason) -> None:
    agents = Agents(daemon.paths.root)
    agents.make(body, "fence_bad", metadata(actions="on off status list"))
    daemon.write("pdu.fence", f"[Device]\nAgent={agents.directory}/fence_bad\nNodes=a\n{lines}\n")
    daemon.write("a.topology", f"[Topology]\nNodes=a\nLevel={level}\n")
    status, out, err = run("off a")
    errors = [line for line in err.splitlines() if "Still waiting" not in line]  # on a busy machine
    assert (status, out, len(errors), run("verify")[0]) == (13, "", 1, 1)
    assert reason in err
    assert "hunter2" not in err + daemon.log.read_text()
    assert not [line for line in agents.asked("fence_bad") if line.startswith("off")]


def test_a_reboot_is_a_proof_although_the_node_stays_off(run: Run, agents: Agents) -> None:
    agents.make(f"[ $action = on ] && exit 1\n{HONEST}")
    status, out, err = run("reboot a")
    assert (status, out.endswith("switching it on: failed\n"), "exited with 1" in err) == (0, True, True)
    status, out, err = run("-q reboot b")
    assert (status, out, err.count("\n"), "switching it on: failed" in err) == (0, "", 1, True)


def test_a_wait_is_explained_once(run: Run, agents: Agents) -> None:
    agents.make(f"mkdir $0.failed && exit 1\n{HONEST}")
    status, _, err = run("off --wait a")
    assert (status, err.count("Retrying until"), "exited with 1" in err) == (0, 1, True)


def test_a_daemon_that_does_not_answer_is_reported(run: Run, daemon: FenceDaemon) -> None:
    daemon.kill()
    status, _, err = run("off a --timeout 3")
    assert (status, "no answer" in err) == (7, True)


def test_the_manual_agrees() -> None:
    def described(title: str) -> set[str]:
        return {word for term in terms(section("fencectl.1", title)) for word in bold(term)}

    verbs = {bold(term)[0]: set(bold(term)[1:]) for term in terms(section("fencectl.1", "VERBS"))}
    assert verbs == {name: options(one) - options(fencectl) for name, one in fencectl.commands.items()}
    assert described("OPTIONS") == {"-h", "--help"}.union(options(fencectl), *verbs.values())
    assert described("RECORDS") == {one.name for one in fields(Record)}
