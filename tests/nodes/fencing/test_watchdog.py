# SPDX-License-Identifier: LGPL-2.1-or-later
"""The watchdog on real nodes: it resets a node without PID 1, and only if nothing else ends a unit."""

import os
import signal
import time

import pytest

from harness.cluster import FAST_LEASE_SEC, NODES, Cluster, join_all
from harness.witness.stamps import copies, install, overlaps
from tests.nodes.labs import OLD_RELEASE, RELEASES, needs

pytestmark = [pytest.mark.system, OLD_RELEASE]

HOME = "node2"
WATCHDOG = "synod-watchdog.service"
AGENT_WATCHDOG_SEC = 10
ANNOTATION = f"[X-Synod]\nPrefer={HOME}:100\n[Service]\nTimeoutStopSec=60\n"
COPY = "Type=notify\nExecStart=/usr/local/bin/copy {name}"
ONESHOT = "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
UNITS = {
    "db": f"{COPY} 0\n",
    "deaf": f"{COPY} 60\nRestart=always\nExecStopPost=/bin/touch /run/cleaned\n",
    "slow": f"{COPY} {3 * FAST_LEASE_SEC}\nExecStopPost=/bin/touch /var/lib/slow-has-stopped\n",
    "asked": f"{COPY} 60\nExecStop=-/bin/sleep 60\n",
    "packaged": "ExecStart=/bin/sleep infinity\nExecStop=/bin/sleep 60\n",
    "volume": f"{ONESHOT}ExecStop=/bin/true\n[Unit]\nBefore=deaf.service\n",
    "hanging": f"{ONESHOT}ExecStop=/bin/sleep 60\n",
    "failing": f"{ONESHOT}ExecStop=/bin/false\n",
    "unclean": f"{COPY} 60\nExecStopPost=/bin/false\n",
}


@pytest.fixture(scope="module")
def booted(module_lab: Cluster) -> Cluster:
    """Three nodes that stay off after a reset."""
    cluster = module_lab
    join_all(cluster)
    for node in NODES:
        install(cluster.lab, node)
    cluster.install(**{f"{name}_service": ANNOTATION + UNITS[name].format(name=name) for name in UNITS})
    return cluster


def start(cluster: Cluster, *names: str) -> None:
    cluster.repair()
    for name in names:
        cluster.ok("node1", "synodctl", "start", "--wait", f"{name}.service")
        assert cluster.active(f"{name}.service") == [HOME]
    assert HOME in cluster.armed()


def cut_off(cluster: Cluster) -> None:
    for other in NODES:
        if other != HOME:
            cluster.lab.cut(HOME, other)


def await_takeover(cluster: Cluster, name: str, since: float) -> None:
    def has_moved() -> bool:
        newest = copies(cluster.lab, name)[-1]
        return newest.node != HOME and newest.since > since

    cluster.wait(has_moved, f"{name} runs on another node", timeout=FAST_LEASE_SEC + 10)
    assert overlaps(copies(cluster.lab, name)) == []


def drop(cluster: Cluster, *names: str) -> None:
    """End the units at once, wherever they run, and do not wait for their stop commands."""
    for name in names:
        cluster.ok("node1", "synodctl", "stop", f"{name}.service")
    units = [f"{name}.service" for name in names]

    def are_down(node: str) -> bool:
        cluster.systemctl(node, "kill", "--signal=SIGKILL", *units)
        states = cluster.run(node, "systemctl", "is-active", *units).stdout.split()
        return set(states) <= {"inactive", "failed"}

    cluster.wait(lambda: all(map(are_down, cluster.on())), "the units are down")
    for node in cluster.on():  # a oneshot whose stop has failed keeps its grant until then
        for unit in ("hanging.service", "failing.service"):
            cluster.run(node, "synodctl", "reset-failed", "--force", unit)


@pytest.mark.core
def test_the_node_is_reset_without_the_agent_pid_1_or_room_in_run(booted: Cluster) -> None:
    start(booted, "db")
    booted.ok(HOME, "systemctl", "service-watchdogs", "no")
    watchdog, agent = booted.property(HOME, WATCHDOG, "MainPID"), booted.agent(HOME)
    for pid in (watchdog, agent):
        assert "VmLck:\t       0 kB" not in booted.ok(HOME, "cat", f"/proc/{pid}/status")
    booted.wait(lambda: "Synod" in booted.ok(HOME, "systemd-inhibit", "--list"), "sleep is blocked")
    booted.ok(HOME, "sh", "-c", "mount -o remount,size=20M /run; ! cat /dev/zero >/run/full")
    deadline = int(booted.ok(HOME, "cat", "/run/synod/watchdog-deadline"))
    booted.wait(lambda: int(booted.ok(HOME, "cat", "/run/synod/watchdog-deadline")) > deadline, "it moves")
    since = time.time()
    os.kill(booted.lab.pid(HOME), signal.SIGSTOP)
    booted.ok(HOME, "kill", "-STOP", str(agent), watchdog)
    await_takeover(booted, "db", since)
    assert not booted.lab.is_on(HOME)
    drop(booted, "db")


def test_a_packaged_daemon_is_killed_although_its_stop_command_is_slow(booted: Cluster) -> None:
    def runs_on(node: str) -> bool:
        return booted.property(node, "packaged.service", "MainPID") != "0"

    start(booted, "packaged")
    with booted.isolated([HOME]):
        booted.wait(lambda: runs_on("node1") or runs_on("node3"), "a takeover", timeout=FAST_LEASE_SEC + 10)
        assert booted.lab.is_on(HOME)
        assert not runs_on(HOME)
    booted.settle()
    drop(booted, "packaged")


@needs(releases=RELEASES)
@pytest.mark.parametrize("options", [[], ["--now"]], ids=["running", "stopped"])
def test_masking_the_agent_resets_nothing(booted: Cluster, options: list[str]) -> None:
    start(booted, "db")
    before = booted.invocation(HOME, "db.service")
    booted.ok(HOME, "systemctl", "mask", *options, "synod.service")
    booted.stays(
        lambda: booted.lab.is_on(HOME), "the node stays up", AGENT_WATCHDOG_SEC + FAST_LEASE_SEC + 1
    )
    assert (booted.active("db.service"), booted.invocation(HOME, "db.service")) == ([HOME], before)
    booted.ok(HOME, "sh", "-c", "systemctl unmask synod.service && systemctl start synod.service")
    booted.settle()
    drop(booted, "db")


def test_a_node_whose_pid_1_hangs_loses_its_units(booted: Cluster) -> None:
    start(booted, "db")
    since = time.time()
    os.kill(booted.lab.pid(HOME), signal.SIGSTOP)

    def is_reported() -> bool:
        return f"{HOME} is unresponsive" in booted.run("node1", "synodctl", "is-healthy").stdout

    booted.wait(is_reported, "another node reports it", timeout=60, poll=2)
    booted.wait(lambda: not booted.lab.is_on(HOME), "it is reset", timeout=60, poll=1)
    await_takeover(booted, "db", since)
    drop(booted, "db")


def test_a_bus_that_refuses_all_calls_is_bypassed(booted: Cluster) -> None:
    path, rule = "/etc/dbus-1/system.d/refuse.conf", '<deny send_destination="org.freedesktop.systemd1"/>'
    policy = f'<busconfig><policy context="mandatory">{rule}</policy></busconfig>'
    reload = "busctl call org.freedesktop.DBus /org/freedesktop/DBus org.freedesktop.DBus ReloadConfig"

    def is_reported() -> bool:
        return "private socket" in booted.run("node1", "synodctl", "is-healthy").stdout

    start(booted, "db")
    since = time.time()
    booted.ok(HOME, "sh", "-c", f"mkdir -p $(dirname {path}); cat >{path}; {reload}", stdin=policy)
    try:
        booted.ok(HOME, "kill", "-KILL", booted.property(HOME, "db.service", "MainPID"))
        booted.wait(is_reported, "another node reports it", timeout=60, poll=2)
        booted.wait(lambda: copies(booted.lab, "db")[-1].since > since, "db is recovered")
    finally:
        booted.ok(HOME, "sh", "-c", f"rm {path}; {reload}")
    booted.wait(lambda: not is_reported(), "the agent uses the bus again", timeout=60, poll=2)
    drop(booted, "db")


def test_a_unit_that_no_other_node_may_run_outlasts_an_outage_of_the_network(booted: Cluster) -> None:
    booted.repair()
    name = "pinned.service"
    with booted.units(
        {name: f"[X-Synod]\nNodes={HOME}\n[Service]\n{ONESHOT}ExecStop=/bin/sleep {FAST_LEASE_SEC}\n"}
    ):
        booted.ok("node1", "synodctl", "start", "--wait", name)
        booted.wait(lambda: HOME not in booted.armed(), "it needs no watchdog")
        before = booted.invocation(HOME, name)
        with booted.isolated(NODES):
            booted.stays(lambda: booted.lab.is_on(HOME), "its node stays up", 2 * FAST_LEASE_SEC)
        booted.settle()
        assert (booted.active(name), booted.invocation(HOME, name)) == ([HOME], before)


@pytest.mark.parametrize("verb", ["poweroff", "reboot"])
def test_a_shutdown_after_a_stop_of_the_agent_moves_the_units(booted: Cluster, verb: str) -> None:
    start(booted, "db")
    since = time.time()
    booted.run(HOME, "sh", "-c", f"systemctl stop synod.service && systemctl {verb}")
    await_takeover(booted, "db", since)
    booted.wait(lambda: not booted.lab.is_on(HOME), "the node is off")
    drop(booted, "db")


@pytest.mark.parametrize("loses_power", [False, True])
def test_a_shutdown_keeps_the_lease_for_a_slow_stop(booted: Cluster, loses_power: bool) -> None:
    start(booted, "slow")
    since = time.time()
    booted.run(HOME, "systemctl", "poweroff")
    end = since + 1.5 * FAST_LEASE_SEC
    booted.wait(lambda: copies(booted.lab, "slow")[-1].until > end, "the stop outlasts the lease")
    assert copies(booted.lab, "slow")[-1].node == HOME
    if loses_power:
        booted.lab.kill(HOME)
    await_takeover(booted, "slow", since)
    booted.wait(lambda: not booted.lab.is_on(HOME), "the node is off")
    booted.power_on([HOME])
    assert (booted.run(HOME, "rm", "/var/lib/slow-has-stopped").returncode != 0) == loses_power
    drop(booted, "slow")


def test_the_deadline_outlasts_the_process(booted: Cluster) -> None:
    start(booted, "db")
    since = time.time()
    booted.kill_agent(HOME, "-STOP")
    for action in (("kill", "--signal=SIGKILL"), ("restart",), ("stop",)):
        before = booted.invocation(HOME, WATCHDOG)
        booted.ok(HOME, "systemctl", *action, WATCHDOG)
        booted.wait(lambda was=before: booted.invocation(HOME, WATCHDOG) not in ("", was), "it is back")
    await_takeover(booted, "db", since)
    assert not booted.lab.is_on(HOME)
    drop(booted, "db")


@pytest.mark.core
def test_services_that_ignore_sigterm_are_killed_and_the_node_stays_up(booted: Cluster) -> None:
    names = ("volume", "deaf", "asked")
    start(booted, *names)
    since = time.time()
    cut_off(booted)
    for name in ("deaf", "asked"):
        await_takeover(booted, name, since)
    assert booted.lab.is_on(HOME)
    assert HOME not in booted.armed()
    booted.ok(HOME, "test", "-e", "/run/cleaned")
    booted.repair()
    drop(booted, *names)
    start(booted, "deaf")  # no failure counts against the node
    drop(booted, "deaf")


@pytest.mark.parametrize("name", ["hanging", "failing", "unclean"])
def test_a_stop_command_that_has_not_succeeded_means_a_reset(booted: Cluster, name: str) -> None:
    start(booted, name)
    cut_off(booted)
    booted.wait(lambda: not booted.lab.is_on(HOME), "the node is reset", timeout=FAST_LEASE_SEC + 3)
    drop(booted, name)


@pytest.mark.parametrize("is_hung", [False, True])
def test_a_poweroff_with_a_failed_stop_ends_with_a_takeover(booted: Cluster, is_hung: bool) -> None:
    """A local service gets its time to stop. A hook of systemd-shutdown runs after the last signals."""
    hook, mark = "/usr/lib/systemd/system-shutdown/hang", "/var/lib/local-has-stopped"
    start(booted, "failing")
    stop = f"--property=ExecStop=/bin/sh -c 'sleep {2 * FAST_LEASE_SEC}; touch {mark}'"
    booted.ok(HOME, "systemd-run", "--quiet", stop, "sleep", "infinity")
    if is_hung:
        script = f"mkdir -p {hook[:-5]}; cat >{hook}; chmod +x {hook}"
        booted.ok(HOME, "sh", "-c", script, stdin="#!/bin/sh\nexec sleep 80\n")
    booted.run(HOME, "systemctl", "poweroff")

    def has_moved() -> bool:
        others = (node for node in NODES if node != HOME)
        return any(booted.systemctl(node, "is-active", "failing.service") == 0 for node in others)

    booted.wait(has_moved, "another node takes over", timeout=3 * FAST_LEASE_SEC + 20)
    assert not booted.lab.is_on(HOME)
    booted.power_on([HOME])
    booted.ok(HOME, "sh", "-c", f"rm -f {hook}; rm {mark}")
    drop(booted, "failing")


@pytest.mark.parametrize("name", ["db", "failing"])
def test_only_a_shutdown_with_a_failed_stop_skips_the_initrd(booted: Cluster, name: str) -> None:
    """A container never returns to an initrd, so a hook of systemd-shutdown looks for what would be run."""
    hook, mark = "/usr/lib/systemd/system-shutdown/look", "/var/lib/initrd-is-used"
    start(booted, name)
    script = f"mkdir -p /run/initramfs {hook[:-5]}; cp /bin/true /run/initramfs/shutdown; cat >{hook}"
    look = f"#!/bin/sh\ntest -x /run/initramfs/shutdown; echo $? >{mark}\n"
    booted.ok(HOME, "sh", "-ec", f"{script}; chmod +x {hook}", stdin=look)
    booted.run(HOME, "systemctl", "poweroff")
    booted.wait(lambda: not booted.lab.is_on(HOME), "the node is off", timeout=3 * FAST_LEASE_SEC + 20)
    booted.power_on([HOME])
    status = booted.ok(HOME, "sh", "-c", f"cat {mark}; rm {hook} {mark}")
    drop(booted, name)
    assert status == ("0" if name == "db" else "1")
