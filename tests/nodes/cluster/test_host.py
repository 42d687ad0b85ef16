# SPDX-License-Identifier: LGPL-2.1-or-later
"""Interference from the host: logind refuses or delays a shutdown, the bus freezes, or PID 1 is slow."""

import os
import signal
import time
from collections.abc import Iterator

import pytest

from harness.cluster import Cluster
from synod.host.unit_messages import STOPPED, STOPPING
from tests.nodes.labs import BOTH_RELEASES, FAST_LEASE

pytestmark = [pytest.mark.system, FAST_LEASE]

FROZEN_SEC = 10
"""Twice a lease, and less than any call on the bus may take."""


LEASE_SEC = 5
"""LeaseSec=, at whose end nothing of the node may run any more."""


def inhibit(cluster: Cluster, mode: str, seconds: int) -> None:
    """Have somebody hold a lock against a shutdown of node1 for a while."""
    cluster.ok(
        "node1",
        "systemd-run",
        "--quiet",
        "--unit=busy",
        "--collect",
        "systemd-inhibit",
        "--what=shutdown",
        f"--mode={mode}",
        "--who=test",
        "sleep",
        str(seconds),
    )
    cluster.wait(lambda: "test" in cluster.ok("node1", "systemd-inhibit", "--list"), "the lock is taken")


@pytest.mark.parametrize("verb", ["poweroff", "reboot"])
def test_a_refused_shutdown_stops_nothing(running: Cluster, verb: str) -> None:
    inhibit(running, "block", 60)
    before = (
        running.invocation("node1", "db.service"),
        running.invocation("node2", "web.service"),
    )
    assert running.systemctl("node1", "--check-inhibitors=yes", verb) != 0
    time.sleep(2)  # what must not begin has no event to wait for
    assert running.states()["node1"] == "online"
    assert running.systemctl("node1", "is-active", "-q", "synod-shutdown.service") == 0
    assert before == (
        running.invocation("node1", "db.service"),
        running.invocation("node2", "web.service"),
    )
    running.ok("node1", "systemctl", "stop", "busy.service")


def test_a_delayed_shutdown_keeps_the_order(running: Cluster) -> None:
    inhibit(running, "delay", 3)
    asked = time.time()
    running.run("node1", "systemctl", "poweroff")
    assert running.states()["node1"] == "online"
    assert running.active("web.service") == ["node2"]
    running.wait(lambda: not running.lab.is_on("node1"), "node1 is off", timeout=30)
    stopped = running.last("node2", "web.service", STOPPED)
    running.lab.boot("node1")
    assert asked + 1 < stopped <= running.last("node1", "db.service", STOPPING)
    running.wait(lambda: running.active("web.service") == ["node2"], "web is back", timeout=40)


def test_a_shutdown_that_is_cancelled_leaves_a_member_that_stays(running: Cluster) -> None:
    db = running.invocation("node1", "db.service")
    with running.drop_in("node2", "web.service", "[Service]\nExecStop=/bin/sleep 5\n"):
        running.run("node1", "systemctl", "poweroff")
        running.wait(lambda: running.states()["node1"] == "leaving", "node1 says goodbye")
        running.ok("node1", "systemctl", "cancel")
        running.wait(lambda: running.states()["node1"] == "online", "node1 stays", timeout=30)
        running.wait(lambda: running.active("web.service") == ["node2"], "web is back", timeout=30)
    assert running.invocation("node1", "db.service") == db
    running.ok("node1", "systemctl", "is-active", "-q", "synod-shutdown.service")
    hold = "synod-hold@db.service.service"
    running.wait(lambda: running.property("node1", hold, "ActiveState") == "active", "the hold is back")


@pytest.fixture
def frozen(running: Cluster) -> Iterator[Cluster]:
    """The cluster with db and web running, and a message bus on node2 that stands still."""
    bus = running.bus("node2")
    running.ok("node2", "kill", "-STOP", bus)
    yield running
    if running.lab.is_on("node2"):
        running.run("node2", "kill", "-CONT", bus)


def test_a_frozen_message_bus_costs_nobody_his_units(frozen: Cluster) -> None:
    begun = time.monotonic()
    web, db = frozen.invocation("node2", "web.service"), frozen.invocation("node1", "db.service")
    late = {"late.service": "[X-Synod]\nNodes=node2\n[Service]\nExecStart=/bin/sleep infinity\n"}
    assert "message bus" in frozen.ok("node2", "synodctl", "status")
    assert frozen.systemctl("node2", "start", "web.service") == 0
    while time.monotonic() - begun < FROZEN_SEC:
        assert frozen.lab.is_on("node2")
        assert frozen.states()["node2"] == "online"
        assert frozen.active("web.service") == ["node2"]
        time.sleep(0.2)
    frozen.ok("node2", "kill", "-CONT", frozen.bus("node2"))
    with frozen.units(late):
        assert frozen.systemctl("node3", "start", "late.service") == 0
        assert frozen.active("late.service") == ["node2"]
    frozen.wait(lambda: "message bus" not in frozen.ok("node2", "synodctl", "status"), "the bus is used")
    assert (web, db) == (frozen.invocation("node2", "web.service"), frozen.invocation("node1", "db.service"))


@BOTH_RELEASES
def test_behind_a_frozen_message_bus_a_crash_is_recovered(frozen: Cluster) -> None:
    db = frozen.invocation("node1", "db.service")
    web = frozen.invocation("node2", "web.service")
    frozen.ok("node2", "kill", "-KILL", frozen.property("node2", "web.service", "MainPID"))
    frozen.wait(
        lambda: frozen.invocation("node2", "web.service") not in ("", web), "web is back", timeout=60
    )
    frozen.wait(
        lambda: "message bus of 'node2'" in frozen.run("node1", "synodctl", "is-healthy").stdout, "told"
    )
    with frozen.units(
        {"late.service": "[X-Synod]\nNodes=node2\n[Service]\nExecStart=/bin/sleep infinity\n"}
    ):
        assert frozen.systemctl("node3", "start", "late.service") == 0
        assert frozen.active("late.service") == ["node2"]
    web = frozen.invocation("node2", "web.service")
    frozen.ok("node2", "kill", "-CONT", frozen.bus("node2"))
    frozen.wait(lambda: "message bus" not in frozen.ok("node1", "synodctl", "status"), "the bus is used")
    assert (web, db) == (frozen.invocation("node2", "web.service"), frozen.invocation("node1", "db.service"))
    frozen.ok("node1", "synodctl", "reset-failed")


def test_behind_a_frozen_message_bus_a_lost_lease_still_ends_the_unit(frozen: Cluster) -> None:
    """It takes a reset if the bus froze before the agent had read the main process of web."""

    def has_ended() -> bool:
        return not frozen.lab.is_on("node2") or frozen.run("node2", "pgrep", "-x", "sleep").returncode == 1

    for other in ("node1", "node3"):
        frozen.lab.cut("node2", other)
    frozen.wait(has_ended, "web has ended", timeout=LEASE_SEC + 1)


def test_a_pid_1_that_seldom_looks_up_keeps_its_node(running: Cluster) -> None:
    """As between long runs of jobs, or during a slow daemon-reload."""
    web, pid = running.invocation("node2", "web.service"), running.lab.pid("node2")
    for seconds in (2.5, LEASE_SEC + 2):
        os.kill(pid, signal.SIGSTOP)
        time.sleep(seconds)
        assert running.lab.is_on("node2")
        os.kill(pid, signal.SIGCONT)
        running.run("node2", "systemctl", "is-system-running")
    assert running.invocation("node2", "web.service") == web


SETTINGS = "/run/synod/synod.conf.d/lease.conf"
GENERATOR = "/run/systemd/system-generators/slow"


@pytest.fixture
def patient(running: Cluster) -> Cluster:
    """The same with three times the lease on node2."""

    def seconds_left() -> float:
        deadline = int(running.ok("node2", "cat", "/run/synod/watchdog-deadline"))
        return deadline / 1e6 - time.clock_gettime(time.CLOCK_BOOTTIME)

    running.lab.write("node2", SETTINGS, f"[Cluster]\nLeaseSec={3 * LEASE_SEC}\n")
    running.ok("node2", "systemctl", "restart", "synod.service")
    running.settle()
    running.ok("node2", "synodctl", "start", "--wait", "web.service")
    running.wait(lambda: seconds_left() > 2 * LEASE_SEC, "the watchdog is armed for the longer lease")
    return running


def test_a_longer_lease_outlasts_a_slow_reload_and_ends_all_the_same(patient: Cluster) -> None:
    web = patient.invocation("node2", "web.service")
    patient.lab.write("node2", GENERATOR, f"#!/bin/sh\nsleep {LEASE_SEC + 2}\n")
    patient.ok("node2", "chmod", "755", GENERATOR)
    patient.ok("node2", "systemctl", "daemon-reload")
    assert (patient.invocation("node2", "web.service"), patient.states()["node2"]) == (web, "online")
    patient.ok("node2", "systemctl", "service-watchdogs", "no")  # or a new agent would stop web in time
    began = time.monotonic()
    patient.kill_agent("node2", "-STOP")
    for other in ("node1", "node3"):
        patient.lab.cut("node2", other)
    patient.wait(lambda: not patient.lab.is_on("node2"), "it is reset", timeout=3 * LEASE_SEC + 1)
    assert time.monotonic() - began > 2 * LEASE_SEC
    assert patient.states()["node2"] == "lost", "a takeover would have come too early"
