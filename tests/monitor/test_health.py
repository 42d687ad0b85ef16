# SPDX-License-Identifier: LGPL-2.1-or-later
"""The monitor and real stubs run real commands, for an agent's socket that has fixed settings."""

import os
import re
import socket
import socketserver
import subprocess
import threading
from pathlib import Path

import pytest

from synod.api import methods, wire
from synod.lab import cgroup
from tests.monitor.processes import WAIT_SEC, MonitorProcess, program_of, suspend, wait
from tests.paths import ROOT

pytestmark = pytest.mark.slow

STUB = ROOT / "libexec/synod-stub"
METHODS = {
    one.name: one
    for one in (
        methods.HEALTH_CHECK,
        methods.HEALTH_CHECK_FAILED,
        methods.HEALTH_CHECK_PASSED,
        methods.NODE_CHECKED,
    )
}


class Checks(socketserver.ThreadingUnixStreamServer):
    """Starts stubs as systemd would, and records the requests that reach the agent's socket."""

    def __init__(self, root: Path) -> None:
        (root / "run/synod").mkdir(parents=True)
        super().__init__(str(root / "run/synod/agent.sock"), socketserver.BaseRequestHandler)
        self.root, self.monitor = root, MonitorProcess(root)
        self.settings, self.stubs, self.reasons, self.errors = {}, {}, {}, {}
        self.passed = []

    def finish_request(self, request, _):
        with request.makefile("rb") as lines:
            name, params = wire.parse_request(wire.decode(lines.readline()))
        unit = METHODS[name].validate(params)["unit"]
        if name == methods.HEALTH_CHECK_PASSED.name:
            self.passed.append((unit, self.runs("runs")))
        elif "reason" in params:
            self.reasons[unit].append(params["reason"])
        elif "has_passed" in params:
            self.reasons[unit].append((self.runs("runs"), params["has_passed"]))
        else:
            self.errors[unit] = params.get("error", "")
        request.sendall(wire.encode_reply(wire.Reply(0, "", self.settings[unit])))

    def handle_error(self, *_):
        """A stub does not wait for the reply."""

    def start(self, name, script, *, prefix=(), **settings):
        unit, argv = f"{name}.service", ["sh", "-c", script] if isinstance(script, str) else script
        usual = {"argv": argv, "interval_usec": 50_000, "timeout_usec": 60_000_000, "threshold": 1}
        self.settings[unit], self.reasons[unit] = usual | settings, []
        with (self.root / f"{unit}.log").open("w") as log:
            environment = {"SYNOD_ROOT": str(self.root), "PATH": "/usr/bin:/bin", "WORD": "of the unit"}
            command = (*prefix, STUB, "health", unit)
            self.stubs[unit] = subprocess.Popen(command, env=environment, cwd=self.root, stderr=log)
        return unit

    def journal(self, unit):
        return (self.root / f"{unit}.log").read_text(errors="replace")

    def runs(self, name):
        """Count the lines of a file to which a check appends."""
        return (self.root / name).read_text().count("\n") if (self.root / name).exists() else 0


@pytest.fixture
def checks(tmp_path_factory):
    with Checks(tmp_path_factory.mktemp("h")) as made, made.monitor:
        threading.Thread(target=made.serve_forever, args=(0.05,)).start()
        yield made
        for stub in made.stubs.values():
            stub.kill()
            stub.wait(WAIT_SEC)
        made.shutdown()


def memory_kib(pid):
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1])


@pytest.mark.parametrize(
    ("script", "reason", "output"),
    [
        ("sleep 600 & echo 100% ill; exit 1", "exit status 1", "100% ill\n"),
        ("echo bad >&2; exit 7", "exit status 7", "bad\n"),
        ("kill -9 $$", "signal 9", "\n"),
        ("kill -PIPE $$", "signal 13", "\n"),
        ("yes | head -n 100000; false", "exit status 1", "y\n" * 1024),
        (r"printf '\377\0%%zz'; false", "exit status 1", "\ufffd\0%zz\n"),
    ],
    ids=range(6),
)
def test_the_end_of_a_command(checks, script, reason, output):
    unit = checks.start("web", script)
    wait(lambda: len(checks.reasons[unit]) > 2)
    assert set(checks.reasons[unit]) == {reason}
    assert checks.journal(unit) == f"{output}<4>The health check of {unit} failed (1 of 1): {reason}\n"


def test_only_the_first_success_is_reported(checks):
    unit = checks.start("web", "echo >>runs; test $(wc -l <runs) -gt 2", threshold=9)
    wait(lambda: checks.runs("runs") > 5)
    assert checks.passed == [(unit, 3)]


def test_only_consecutive_failures_count(checks):
    unit = checks.start("web", "echo >>runs; test $(wc -l <runs) = 3", threshold=3)
    wait(lambda: checks.reasons[unit])
    assert re.findall(r"\((\d) of 3\)|succeeds again", checks.journal(unit)) == ["1", "2", "", "1", "2", "3"]


def test_a_check_of_the_node_reports_what_has_come_often_enough_in_a_row(checks):
    script = "echo >>runs; case $(wc -l <runs) in 1|3|4|5|6|9) ;; *) false; esac"
    unit = checks.start("fit", script, rise=3, threshold=2)
    wait(lambda: len(checks.reasons[unit]) > 3)
    assert checks.reasons[unit][:4] == [(5, True), (6, True), (8, False), (11, False)]


def test_a_check_of_the_node_does_not_wait_for_its_first_interval(checks):
    unit = checks.start("fit", "echo >>runs", rise=1, interval_usec=3_600_000_000)
    wait(lambda: checks.reasons[unit] == [(1, True)])


def test_a_command_has_the_environment_and_limits_of_its_unit_and_leaves_no_process(checks):
    script = "sleep 600 & echo $! $WORD $(ulimit -n) $(ls /proc/self/fd) $(readlink /proc/$$/fd/0) >>runs"
    checks.start("web", script, prefix=("prlimit", "--nofile=77"))
    wait(lambda: checks.runs("runs") > 2)
    for line in (checks.root / "runs").read_text().splitlines()[:2]:
        pid, _, seen = line.partition(" ")
        assert seen == "of the unit 77 0 1 2 3 /dev/null"
        wait(lambda pid=pid: not Path(f"/proc/{pid}/exe").exists())


def test_a_shell_waits_for_the_next_check(checks):
    unit = checks.start("web", "true", interval_usec=10**9)
    wait(lambda: program_of(checks.stubs[unit].pid) == "sh")


def test_a_command_that_cannot_be_executed_is_no_failure(checks):
    program = checks.root / "check"
    program.write_text("#!/nowhere\n")
    program.chmod(0o755)
    unit = checks.start("web", [str(program)])
    wait(lambda: checks.errors.get(unit) == f"cannot execute {program}: No such file or directory")
    assert checks.reasons[unit] == []


def test_checks_that_hang_or_flood_delay_no_other(checks):
    before = memory_kib(checks.monitor.process.pid)
    checks.start("hung", "echo >>hung; exec tail --pid=$PPID -f /dev/null", timeout_usec=10**9)
    flood = checks.start("flood", "head -c 200M /dev/zero; echo >>flood; exec yes", timeout_usec=10**9)
    late = checks.start("late", ["yes"], timeout_usec=50_000)
    wait(lambda: checks.runs("hung") and checks.runs("flood"))
    checks.start("good", "echo >>good")
    wait(lambda: checks.runs("good") > 5 and checks.reasons[late])
    assert (checks.runs("hung"), checks.runs("flood"), checks.reasons["good.service"]) == (1, 1, [])
    assert checks.reasons[late][0] == "timeout after 0.05s"
    assert memory_kib(checks.stubs[flood].pid) < 20_000
    assert memory_kib(checks.monitor.process.pid) < before + 20_000


def test_checks_go_on_with_the_next_monitor(checks):
    unit = checks.start("web", "echo >>runs")
    for _ in range(5):
        wait(lambda done=checks.runs("runs"): checks.runs("runs") > done + 1)  # noqa: B008
        checks.monitor.kill()
        checks.monitor.start()
    assert (checks.stubs[unit].poll(), checks.reasons[unit], checks.journal(unit)) == (None, [], "")


def test_checks_go_on_after_a_sigstop(checks):
    unit = checks.start("web", "echo >>runs; test ! -e ill")
    wait(lambda: checks.runs("runs"))
    suspend(checks.stubs[unit].pid)
    (checks.root / "ill").touch()
    wait(lambda: checks.reasons[unit])


@pytest.mark.root
def test_a_frozen_stub_is_reported_and_no_failure_of_the_unit(checks):
    unit, group = checks.start("web", "echo >>runs", timeout_usec=3_000_000), f"pytest{os.getpid()}f"
    wait(lambda: checks.passed)
    try:
        for file in cgroup.make(group):
            file.write_text(str(checks.stubs[unit].pid))
        cgroup.freeze(group, is_frozen=True)
        wait(lambda: f"systemctl thaw synod-health@{unit}.service" in checks.errors[unit])
        runs = checks.runs("runs")
        cgroup.freeze(group, is_frozen=False)
        wait(lambda: checks.runs("runs") > runs + 1)
        assert (checks.errors[unit], checks.reasons[unit]) == ("", [])
    finally:
        cgroup.destroy(group)


def test_a_check_that_hangs_is_killed_without_the_monitor(checks):
    checks.start("web", "echo $$ >>runs; exec sleep 600", timeout_usec=900_000)
    wait(lambda: checks.runs("runs"))
    checks.monitor.kill()
    program = Path("/proc", (checks.root / "runs").read_text().split()[-1], "exe")
    wait(lambda: not program.exists())


def test_the_agent_learns_that_no_monitor_runs(checks):
    checks.monitor.kill()
    unit = checks.start("srv\\x2dwww", "true")
    wait(lambda: checks.errors.get(unit) == "synod-monitor.service is not running")
    assert checks.journal(unit) == f"<3>{unit} is not checked: synod-monitor.service is not running\n"
    checks.monitor.start()
    wait(lambda: checks.errors[unit] == "")


@pytest.mark.parametrize(
    "line", [b"\n", b"x y z\n", b"address a b\n", b"health %zz \n", b"address a  1 2 3\n"]
)
def test_a_client_that_is_no_stub_gets_one_line(checks, line):
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(WAIT_SEC)
        client.connect(str(checks.monitor.socket))
        client.sendall(line)
        assert client.recv(1) == b""
    assert re.fullmatch("<4>Ignoring a client that is no stub: .*\n", checks.monitor.log.read_text())
    checks.monitor.log.write_text("")
    checks.start("web", "echo >>runs")
    wait(lambda: checks.runs("runs"))


def test_a_starting_unit_is_checked_at_once_and_fails_only_at_its_limit(checks):
    script = "echo >>runs; echo not yet; test -e ready"
    unit = checks.start("web", script, interval_usec=600_000_000, start_usec=1_000_000)
    wait(lambda: checks.reasons[unit])
    assert (checks.reasons[unit][0], checks.passed) == ("not passed within 1s: exit status 1", [])
    assert checks.journal(unit) == f"not yet\n<4>The health check of {unit} has {checks.reasons[unit][0]}\n"
    assert checks.runs("runs") > 1
    (checks.root / "ready").touch()
    wait(lambda: checks.passed)
