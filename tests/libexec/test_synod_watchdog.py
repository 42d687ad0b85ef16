# SPDX-License-Identifier: LGPL-2.1-or-later
"""The watchdog's loop, in a process of its own. Only tests/nodes runs main(), which resets the machine."""

import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from synod.base.usec import USEC_PER_SEC, Usec
from synod.host.paths import Paths
from synod.host.watchdog import WatchdogFiles
from synod.loop.clock import now
from tests.paths import ROOT

PROGRAM = ROOT / "libexec/synod-watchdog"
LOOP = "import runpy, sys; print(runpy.run_path(sys.argv[1])['watch'](sys.argv[2]))"
TIMEOUT_SEC = 30


class Host:
    """The files of a machine, and the process that watches them."""

    def __init__(self, root: Path) -> None:
        self.paths = Paths(root=root)
        self.paths.runtime.mkdir(parents=True)
        self.files = WatchdogFiles(self.paths)
        self.children: list[subprocess.Popen[str]] = []

    def start(self) -> subprocess.Popen[str]:
        argv = (sys.executable, "-ISc", LOOP, str(PROGRAM), str(self.paths.runtime))
        child = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.children.append(child)
        return child

    def arm(self, seconds: float) -> Usec:
        until = Usec(now() + int(seconds * USEC_PER_SEC))
        self.files.set_deadline(until)
        return until

    def await_heartbeat(self, after: int) -> None:
        wait(lambda: (self.files.heartbeat or 0) > after)


def wait(condition: Callable[[], bool]) -> None:
    until = time.monotonic() + TIMEOUT_SEC
    while not condition():
        assert time.monotonic() < until
        time.sleep(0.02)


def has_fired(child: subprocess.Popen[str]) -> bool:
    return {"True\n": True, "False\n": False}[child.communicate(timeout=TIMEOUT_SEC)[0]]


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    made = Host(tmp_path)
    yield made
    for child in made.children:
        with child:
            child.kill()


def test_it_fires_at_the_deadline_and_not_before(host: Host) -> None:
    child = host.start()
    host.await_heartbeat(0)
    until = host.arm(0.6)
    assert has_fired(child)
    assert now() >= until


@pytest.mark.parametrize("later", [None, Usec(10**15)])
def test_a_deadline_that_was_removed_or_moved_does_not_fire(host: Host, later: Usec | None) -> None:
    child = host.start()
    host.await_heartbeat(0)
    until = host.arm(1.5)
    host.await_heartbeat(now())
    host.files.set_deadline(later)
    host.await_heartbeat(until)
    child.terminate()
    assert not has_fired(child)
    assert host.files.heartbeat is None


@pytest.mark.parametrize(("lease_sec", "ticket_sec"), [(0, 1), (999, 1), (1, 999)])
def test_the_earlier_of_its_two_deadlines_applies(host: Host, lease_sec: int, ticket_sec: int) -> None:
    child = host.start()
    host.await_heartbeat(0)
    if lease_sec:
        host.arm(lease_sec)
    host.files.set_ticket_deadline(Usec(now() + ticket_sec * USEC_PER_SEC))
    assert has_fired(child)


def test_it_fires_after_sigstop(host: Host) -> None:
    child = host.start()
    host.await_heartbeat(0)
    child.send_signal(signal.SIGSTOP)
    host.arm(0.3)
    assert has_fired(child)


def test_it_fires_although_the_file_was_removed(host: Host) -> None:
    child = host.start()
    host.await_heartbeat(0)
    host.arm(1.5)
    host.await_heartbeat(now())
    host.paths.watchdog_deadline.unlink()
    assert has_fired(child)


@pytest.mark.parametrize(("end", "age_sec"), [(signal.SIGKILL, 0), (signal.SIGKILL, 9), (signal.SIGTERM, 0)])
def test_the_next_process_fires_for_a_deadline_that_passed_in_between(
    host: Host, end: signal.Signals, age_sec: int
) -> None:
    child = host.start()
    host.await_heartbeat(0)
    child.send_signal(end)
    child.wait(TIMEOUT_SEC)
    host.arm(-age_sec)
    assert has_fired(host.start())


def test_a_deadline_that_passed_long_ago_during_a_stop_is_ignored(host: Host) -> None:
    host.arm(-9)
    child = host.start()
    assert child.stderr is not None
    assert "Ignoring a deadline" in child.stderr.readline()
    host.files.set_deadline(None)
    host.await_heartbeat(0)
    host.arm(0.3)
    assert has_fired(child)


def opens_sysrq(root: Path, *wrapper: str) -> bool:
    """Whether the program would reset through sysrq. An ordinary file takes the place of the trigger."""
    (root / "trigger").touch()
    code = "import runpy, sys; print(runpy.run_path(sys.argv[1])['open_sysrq'](*sys.argv[2:]))"
    argv = (*wrapper, sys.executable, "-ISc", code, PROGRAM, root / "trigger", root / "container")
    return subprocess.check_output(argv, text=True, timeout=TIMEOUT_SEC) != "None\n"


@pytest.mark.root
def test_sysrq_is_used_exactly_where_the_kernels_threads_are_visible(tmp_path: Path) -> None:
    second = Path("/proc/2/comm")
    assert opens_sysrq(tmp_path) == (second.exists() and second.read_text() == "kthreadd\n")


@pytest.mark.root
@pytest.mark.parametrize(
    "wrapper",
    [
        ("unshare", "--pid", "--fork"),
        ("unshare", "--pid", "--fork", "--mount-proc"),
        ("unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /proc && exec "$0" "$@"'),
    ],
    ids=["container with the host's /proc", "container", "unknown"],
)
def test_sysrq_needs_proof_that_there_is_no_container(tmp_path: Path, wrapper: tuple[str, ...]) -> None:
    assert not opens_sysrq(tmp_path, *wrapper)


def test_sysrq_is_not_used_where_systemd_has_detected_a_container(tmp_path: Path) -> None:
    (tmp_path / "container").touch()
    assert not opens_sysrq(tmp_path)
