# SPDX-License-Identifier: LGPL-2.1-or-later
"""A resource with roles, also one that the last release has started. tests/nodes/ocf has the cluster."""

import socket
import subprocess
from pathlib import Path

import pytest

from harness.builds import LAST_RELEASE
from tests.monitor.processes import program_of, suspend, wait
from tests.ocf.conftest import finish, stop
from tests.paths import ROOT

pytestmark = pytest.mark.slow

ROLE = "synod-ocf-promoted@r.service"
NO_MONITOR, OFTEN = "infinity", "50ms"
CASES = """promote) touch promoted; exit;; demote) rm promoted; exit;;
monitor) if [ -e fault ]; then mv fault began; . ./began; fi; echo $OCF_RESKEY_CRM_meta_role $PPID >last
[ ! -e promoted ] || exit 8;;"""


@pytest.fixture(scope="module")
def last_release(tmp_path_factory):
    tree = tmp_path_factory.mktemp("release")
    script = f'git archive {LAST_RELEASE} src libexec | tar -C "$0" -x'
    subprocess.run(("sh", "-c", script, tree), cwd=ROOT, check=True, timeout=60)
    return tree


@pytest.fixture(params=["new", "upgraded"])
def promoted(request, host):
    """Return a function that starts and promotes an instance, and returns the unit's main process."""
    is_upgraded = request.param == "upgraded"

    def promote(interval, *lines):
        host.monitor.kill()
        intervals = (f"{key}={interval}" for key in ("MonitorIntervalSec", "PromotedMonitorIntervalSec"))
        host.faulty(CASES, "Promotable=yes", *intervals, *lines)
        if is_upgraded:
            host.install(request.getfixturevalue("last_release"), "/usr/bin/python3")  # it needs Debian's
        main = host.start()
        host.manager.shutdown(socket.SHUT_RD)  # else its queue fills up
        assert finish(host.begin("promote", ROLE))[0] == 0
        if is_upgraded:
            wait(lambda: has_no_runner(main.pid))
            host.install(ROOT)
        return main

    return promote


def has_no_runner(stub):
    try:
        children = Path(f"/proc/{stub}/task/{stub}/children").read_text().split()
        return "synod-ocf" not in map(program_of, [stub, *children])
    except OSError:
        return False


def fault(host, text):
    (host.root / "draft").write_text(text)
    (host.root / "draft").rename(host.root / "fault")
    wait((host.root / "began").exists)


def test_a_reload_and_a_stop_with_notifications(host, promoted):
    main = promoted(NO_MONITOR, "Notify=yes")
    assert finish(host.begin("reload"))[0] == 0
    assert (stop(main)[0], host.saved.exists(), host.state.exists()) == (0, False, False)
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
def test_the_monitor_is_repeated_and_a_single_failure_counts(host, promoted, script, text):
    timeout = 3 if "sleep" in script else 600
    main = promoted(OFTEN, f"MonitorTimeoutSec={timeout}", "Parameter=passwd=hunter2")
    wait(lambda: (host.root / "last").read_text() == f"Master {main.pid}\n")
    fault(host, script)
    status, said = finish(main)
    assert (status, text in said, host.saved.exists()) == (1, True, False), said
    assert host.actions().endswith("demote monitor stop monitor")


@pytest.mark.parametrize("action", ["demote", "stop"])
def test_a_monitor_that_hangs_delays_no_demotion(host, promoted, action):
    main = promoted(OFTEN, "MonitorTimeoutSec=600")
    fault(host, "exec sleep 600")
    assert (finish(host.begin("demote", ROLE)) if action == "demote" else stop(main))[0] == 0
    assert not (host.root / "promoted").exists()


def test_a_failure_is_found_after_a_sigstop(host, promoted):
    main = promoted(OFTEN)
    for _ in range(2):  # the unit also finds the next monitor
        host.monitor.kill()
        host.monitor.start()
        wait(host.monitor.connections)
    done = host.actions().count("monitor")
    wait(lambda: host.actions().count("monitor") > done + 1)
    suspend(main.pid)
    fault(host, "exit 9")
    assert finish(main)[0] == 1


def test_a_runner_that_dies_has_no_successor(host, promoted):
    main = promoted(NO_MONITOR)
    assert finish(host.begin("demote", ROLE))[0] == 0
    before = host.actions()
    (host.root / "fault").write_text("kill -KILL $PPID")
    assert finish(host.begin("promote", ROLE))[0] == 1
    assert finish(main)[0] != 0
    assert (host.actions(), host.saved.exists()) == (f"{before} promote monitor", True)
