# SPDX-License-Identifier: LGPL-2.1-or-later
"""A started resource, whose runner has become a stub, while the monitor runs, dies and hangs.

tests/ocf/test_main.py has the rest of the life cycle.
"""

import re
import shutil
import signal
import subprocess
from contextlib import nullcontext
from pathlib import Path

import pytest

from tests.monitor.processes import program_of, suspend, wait
from tests.ocf.conftest import finish, host, stop

__all__ = ["host"]
pytestmark = pytest.mark.slow

NO_MONITOR = "MonitorIntervalSec=infinity"
OFTEN = "MonitorIntervalSec=50ms"
BLOCK = "touch began; while [ ! -e go ]; do sleep 0.05; done"


def started(host, cases, *lines):
    host.faulty(cases, *lines)
    runner = host.start()
    wait(host.monitor.connections)
    return runner


def test_no_python_stays_and_the_actions_are_children_of_the_unit(host):
    runner = started(host, "monitor) echo $PPID $SYNOD_OCF_RUNNER $(ls /proc/self/fd) >>parents;;", OFTEN)
    assert program_of(runner.pid) == "synod-stub"
    wait(lambda: host.actions().count("monitor") > 5)
    assert stop(runner)[0] == 0
    assert set((host.root / "parents").read_text().splitlines()) == {f"{runner.pid} {runner.pid} 0 1 2 3"}


def test_monitors_go_on_with_the_next_monitor(host):
    runner = started(host, "", OFTEN)
    for _ in range(5):
        host.monitor.kill()
        done = host.actions().count("monitor")
        host.monitor.start()
        wait(lambda done=done: host.actions().count("monitor") > done + 1)
    assert set(host.actions().split()[2:]) == {"monitor"}
    host.state.unlink()
    assert finish(runner)[0] == 7


def test_a_failure_is_found_after_a_sigstop(host):
    runner = started(host, "", OFTEN)
    wait(lambda: host.actions().count("monitor") > 3)
    suspend(runner.pid)
    host.state.unlink()
    assert finish(runner)[0] == 7


@pytest.mark.parametrize("fate", ["killed", "frozen"])
@pytest.mark.parametrize("is_busy", [False, True])
def test_a_stop_needs_no_monitor(host, fate, is_busy):
    cases = f"monitor) if [ -e slow ]; then rm slow; {BLOCK}; fi;; stop) echo said $OCF_RESKEY_passwd;;"
    runner = started(host, cases, OFTEN if is_busy else NO_MONITOR, "Parameter=passwd=hunter2")
    if is_busy:
        (host.root / "slow").touch()
        wait((host.root / "began").exists)
    if fate == "killed":
        host.monitor.kill()
    with host.monitor.frozen() if fate == "frozen" else nullcontext():
        status, said = stop(runner)
    assert (status, "said ***" in said, host.actions().count("stop")) == (0, True, 1)
    assert (host.state.exists(), host.saved.parent.exists()) == (False, False)


@pytest.mark.parametrize("fate", ["killed", "frozen"])
def test_a_stop_that_loses_the_monitor_is_completed_and_confirmed(host, fate):
    runner = started(host, f"stop) {BLOCK}; echo stopped >>actions;;", NO_MONITOR)
    runner.terminate()
    wait((host.root / "began").exists)
    if fate == "killed":
        host.monitor.kill()
    with host.monitor.frozen() if fate == "frozen" else nullcontext():
        (host.root / "go").touch()
        assert finish(runner)[0] == 0
        assert host.actions() == "monitor start monitor stop stopped stop stopped monitor"
        host.start()
    wait(lambda: fate == "killed" or host.monitor.connections() == 1)
    assert (host.state.exists(), host.saved.exists()) == (True, True)


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_stop_needs_no_file(host, is_killed):
    runner = started(host, "", NO_MONITOR)
    shutil.rmtree(host.saved.parent)
    host.monitor.kill()
    if not is_killed:
        host.monitor.start()
        wait(host.monitor.connections)
    assert (stop(runner)[0], host.state.exists()) == (0, False)


def test_a_reload_that_loses_the_monitor_has_an_unknown_result(host):
    runner = started(host, f"reload) {BLOCK};;", NO_MONITOR)
    reload = host.begin("reload")
    wait((host.root / "began").exists)
    host.monitor.kill()
    assert finish(reload) == (1, "synod-monitor.service has ended; the result is unknown\n")
    (host.root / "go").touch()
    host.monitor.start()
    assert (finish(host.begin("reload"))[0], runner.poll()) == (0, None)


def test_a_monitor_action_that_hangs_is_killed_and_its_end_is_not_that_of_the_stop(host):
    cases = "monitor) if [ -e slow ]; then rm slow; echo $$ >pid; exec sleep 600; fi;;"
    runner = started(host, cases, OFTEN, "MonitorTimeoutSec=3")
    (host.root / "slow").touch()
    status, said = finish(runner)
    assert (status, "monitor timed out after 3s" in said, host.saved.exists()) == (1, True, False)
    assert not Path("/proc", (host.root / "pid").read_text().strip()).exists()


def test_garbage_and_secrets_in_the_output(host):
    noise = r"head -c 30000 /dev/urandom; printf '\nocf-exit-reason: \377%%\1 %s' $OCF_RESKEY_passwd"
    cases = f"monitor) if [ -e bad ]; then rm bad; {noise}; exit 1; fi;;"
    runner = started(host, cases, OFTEN, "Parameter=passwd=hun.er2")
    (host.root / "bad").touch()
    said = runner.stderr.buffer.read()
    assert (runner.wait(), b"hun.er2" in said) == (1, False)
    assert "monitor exited with 1 (error): \ufffd%  ***\n".encode() in said


@pytest.mark.parametrize("program", ["synod-stub", "synod-ocf"])
def test_the_stub_and_the_runner_filter_the_output_alike(host, program):
    lines = {
        "a hun.er2 b hun.er2x hunter2": "a *** b *** hunter2",
        "\ttab and \x1b[0m": " tab and  [0m",
        "\u00e4 100%": "\u00e4 100%",
        "ocf-exit-reason:first": "ocf-exit-reason:first",
        "ocf-exit-reason: hun.er2 " + "x" * 400: "ocf-exit-reason: *** " + "x" * 400,
        "no newline": "no newline",
    }
    (host.root / "text").write_text("\n\n".join(lines))
    cases = "monitor) if [ -e bad ]; then rm bad; cat text; exit 1; fi;;"
    secrets = ("Parameter=passwd=hun.er2", "Parameter=password=hun.er2x")
    runner = started(host, cases, OFTEN, "Notify=no" if program == "synod-stub" else "Notify=yes", *secrets)
    assert program_of(runner.pid) == program
    (host.root / "bad").touch()
    said = finish(runner)[1]
    assert "".join(f"\n{line}" for line in lines.values()) + "\n" in said
    assert f"monitor exited with 1 (error): *** {'x' * 296}\n" in said


def test_an_action_that_has_ended_is_not_late_because_the_stub_was_held_up(host):
    cases = "monitor) if [ -e slow ]; then rm slow; kill -STOP $PPID; touch began; fi;;"
    runner = started(host, cases, OFTEN, "MonitorTimeoutSec=3")
    (host.root / "slow").touch()
    wait((host.root / "began").exists)
    unread = ("ss", "-Hxp", "state", "established")
    wait(
        lambda: re.search(
            rf"^u_str +[1-9].*pid={runner.pid},", subprocess.check_output(unread, text=True), re.MULTILINE
        )
    )
    done = host.actions().count("monitor")
    runner.send_signal(signal.SIGCONT)
    wait(lambda: host.actions().count("monitor") > done + 1 or runner.poll() is not None)
    assert stop(runner)[0] == 0
