# SPDX-License-Identifier: LGPL-2.1-or-later
"""A resource with roles, whose runner comes and goes. tests/nodes/ocf has the cluster."""

import socket
from pathlib import Path

import pytest

from tests.monitor.processes import program_of, suspend, wait
from tests.ocf.conftest import finish, stop

pytestmark = pytest.mark.slow

ROLE = "synod-ocf-promoted@r.service"
NO_MONITOR, OFTEN = "infinity", "50ms"
CASES = """promote) touch promoted; exit;; demote) rm promoted; exit;;
monitor) if [ -e fault ]; then mv fault began; . ./began; fi; echo $OCF_RESKEY_CRM_meta_role $PPID >last
[ ! -e promoted ] || exit 8;;"""


def children(stub):
    return [int(one) for one in Path(f"/proc/{stub.pid}/task/{stub.pid}/children").read_text().split()]


def wait_for_rest(stub):
    def is_resting():
        try:
            return "synod-ocf" not in map(program_of, [stub.pid, *children(stub)])
        except OSError:
            return False

    wait(is_resting)
    assert stub.poll() is None


def promoted(host, interval, *lines):
    host.monitor.kill()
    intervals = (f"{key}={interval}" for key in ("MonitorIntervalSec", "PromotedMonitorIntervalSec"))
    host.faulty(CASES, "Promotable=yes", *intervals, *lines)
    stub = host.start()
    host.manager.shutdown(socket.SHUT_RD)  # else its queue fills up
    wait_for_rest(stub)
    assert finish(host.begin("promote", ROLE))[0] == 0
    wait_for_rest(stub)
    return stub


def fault(host, text):
    (host.root / "draft").write_text(text)
    (host.root / "draft").rename(host.root / "fault")
    wait((host.root / "began").exists)


def test_each_runner_continues_where_the_last_one_has_left(host):
    stub = promoted(host, NO_MONITOR, "Notify=yes")
    assert finish(host.begin("reload"))[0] == 0
    wait_for_rest(stub)
    assert (stop(stub)[0], host.saved.exists(), host.state.exists()) == (0, False, False)
    assert host.actions() == (
        "monitor start monitor notify notify promote monitor notify reload "
        "notify demote monitor notify notify stop monitor"
    )


@pytest.mark.parametrize(
    ("script", "text"),
    [
        ("exit 0", "monitor exited with 0 (running)"),
        ("echo ocf-exit-reason:bad $OCF_RESKEY_passwd; exit 9", "(promoted and failed): bad ***"),
        ("exec sleep 600", "monitor timed out after 3s"),
    ],
)
def test_the_stub_repeats_the_monitor_and_a_single_failure_counts(host, script, text):
    timeout = 3 if "sleep" in script else 600
    stub = promoted(host, OFTEN, f"MonitorTimeoutSec={timeout}", "Parameter=passwd=hunter2")
    wait(lambda: (host.root / "last").read_text() == f"Master {stub.pid}\n")
    fault(host, script)
    status, said = finish(stub)
    assert (status, text in said, host.saved.exists()) == (1, True, False), said
    assert host.actions().endswith("demote monitor stop monitor")


@pytest.mark.parametrize("action", ["demote", "stop"])
def test_a_monitor_that_hangs_delays_no_demotion(host, action):
    stub = promoted(host, OFTEN, "MonitorTimeoutSec=600")
    fault(host, "exec sleep 600")
    assert (finish(host.begin("demote", ROLE)) if action == "demote" else stop(stub))[0] == 0
    assert not (host.root / "promoted").exists()


def test_a_failure_is_found_after_a_sigstop(host):
    stub = promoted(host, OFTEN)
    for _ in range(2):  # the stub also finds the next monitor
        host.monitor.kill()
        host.monitor.start()
        wait(host.monitor.connections)
    done = host.actions().count("monitor")
    wait(lambda: host.actions().count("monitor") > done + 1)
    suspend(stub.pid)
    fault(host, "exit 9")
    assert finish(stub)[0] == 1


def test_a_demotion_goes_on_after_a_sigstop_of_the_runner(host):
    stub = promoted(host, NO_MONITOR)
    (host.root / "fault").write_text("kill -STOP $PPID")  # the runner checks the result of a demotion
    assert finish(host.begin("demote", ROLE))[0] == 0
    assert (host.root / "began").exists()
    assert stop(stub)[0] == 0


def test_a_runner_that_cannot_begin_is_started_again_and_still_gets_the_stop(host):
    stub, program = promoted(host, NO_MONITOR), host.root / "usr/lib/synod/synod-ocf"
    text = program.read_text()
    program.write_text("#!/bin/sh\necho >>attempts; exit 1\n")
    stub.terminate()
    wait(lambda: (host.root / "attempts").exists() and len((host.root / "attempts").read_text()) > 1)
    program.write_text(text)
    assert (finish(stub)[0], host.actions().endswith("demote monitor stop monitor")) == (0, True)


def test_a_runner_that_dies_at_its_work_has_no_successor(host):
    stub = promoted(host, NO_MONITOR)
    assert finish(host.begin("demote", ROLE))[0] == 0
    before = host.actions()
    (host.root / "fault").write_text("kill -KILL $PPID")
    assert finish(host.begin("promote", ROLE))[0] == 1
    assert (finish(stub)[0], host.saved.exists()) == (1, True)
    assert host.actions() == f"{before} promote monitor"
