# SPDX-License-Identifier: LGPL-2.1-or-later
"""Agents die, links break, power fails: units keep running where they may, and the order is kept."""

import time

import pytest

from harness.cluster import NODES, Cluster
from synod.host.unit_messages import STARTED, STOPPED, STOPPING
from tests.nodes.labs import FAST_LEASE, needs

pytestmark = [pytest.mark.system, FAST_LEASE]
DEFAULT_LEASE = needs(has_fast_lease=False)
"""Whether an agent starts within the shortest lease depends on the speed of the machine."""

SLOW_START = "[Service]\nExecStartPre=/bin/sleep 1.5\n"
SLOW_STOP = "[Service]\nExecStop=/bin/sleep 1.5\n"
SOLO = "[X-Synod]\nNodes=node1\nDependencyTimeoutSec=2\n[Service]\nExecStart=/bin/sleep infinity\n"
BOUND = """[X-Synod]
BindsTo=db.service
After=db.service
Nodes=node3
[Service]
ExecStart=/bin/sleep infinity
"""
DISK = "[Service]\nType=oneshot\nExecStart=/bin/sleep infinity\n"
LATE = "[Unit]\nAfter=disk.service\n[X-Synod]\nNodes=node1\n[Service]\nExecStart=/bin/sleep infinity\n"
HOLD_LIMIT_SEC = 3


def lives(cluster: Cluster) -> tuple[str, str]:
    return cluster.invocation("node1", "db.service"), cluster.invocation("node2", "web.service")


def check_stop_and_start(cluster: Cluster) -> None:
    """Stop the provider and start the dependent, each in order."""
    cluster.ok("node1", "systemctl", "stop", "db.service")
    assert cluster.active("db.service") == cluster.active("web.service") == []
    assert cluster.last("node2", "web.service", STOPPED) <= cluster.last("node1", "db.service", STOPPING)
    cluster.ok("node3", "systemctl", "start", "web.service")
    assert (cluster.active("db.service"), cluster.active("web.service")) == (["node1"], ["node2"])
    assert cluster.last("node1", "db.service", STARTED) <= cluster.last("node2", "web.service", STARTED)


# Agents


@pytest.mark.smoke
@DEFAULT_LEASE
def test_agents_killed_one_by_one_touch_no_unit(running: Cluster) -> None:
    before = lives(running)
    for node in NODES:
        running.kill_agent(node)
        running.settle()
        assert lives(running) == before
    check_stop_and_start(running)


@DEFAULT_LEASE
def test_all_agents_killed_at_once_touch_no_unit(running: Cluster) -> None:
    with running.units({"bound.service": BOUND}):
        running.ok("node3", "systemctl", "start", "bound.service")
        before = (*lives(running), running.invocation("node3", "bound.service"))
        for node in NODES:
            running.kill_agent(node)
        running.settle()
        after = (*lives(running), running.invocation("node3", "bound.service"))
        assert after == before, running.diagnostics()
        running.ok("node1", "systemctl", "kill", "--signal=KILL", "db.service")
        running.wait(
            lambda: (
                running.invocation("node3", "bound.service") not in ("", before[-1])
                and running.active("bound.service") == ["node3"]
            ),
            "bound goes down with db, and comes back with it",
        )
        check_stop_and_start(running)


@DEFAULT_LEASE
@pytest.mark.parametrize("victim", NODES)
def test_an_agent_is_killed_while_a_gate_waits(cluster: Cluster, victim: str) -> None:
    with cluster.drop_in("node1", "db.service", SLOW_START):
        start = cluster.begin("node3", "systemctl", "start", "web.service")
        cluster.wait(
            lambda: cluster.property("node1", "db.service", "ActiveState") == "activating", "db is starting"
        )
        cluster.kill_agent(victim)
        assert cluster.finish(start) == (0, "")
    assert (cluster.active("db.service"), cluster.active("web.service")) == (["node1"], ["node2"])
    assert cluster.last("node1", "db.service", STARTED) <= cluster.last("node2", "web.service", STARTED)


@pytest.mark.parametrize("signal", ["-KILL", "-TERM"])
def test_a_start_is_stopped_while_its_gate_has_lost_the_agent(cluster: Cluster, signal: str) -> None:
    with cluster.drop_in("node1", "db.service", SLOW_START):
        start = cluster.begin("node2", "systemctl", "start", "web.service")
        cluster.wait(lambda: bool(cluster.show("web.service")["placed_on"]), "it is committed")
        agent = cluster.agent("node2")
        cluster.ok("node2", "sh", "-c", f"kill {signal} {agent}; systemctl stop web.service")
        assert cluster.finish(start)[0] != 0
        cluster.wait(lambda: cluster.active("db.service") == ["node1"], "the provider's start goes on")
        cluster.settle()
        cluster.wait(lambda: cluster.show("web.service")["desired"] == "stopped", "the start is undone")
        assert cluster.active("web.service") == []


@pytest.mark.parametrize(("first", "second"), [("start", "stop"), ("stop", "start")])
def test_of_two_commands_that_wait_for_the_log_the_later_counts(
    cluster: Cluster, first: str, second: str
) -> None:
    cluster.ok("node3", "synodctl", "start", "--wait", "db.service" if first == "start" else "web.service")
    agents = {node: str(cluster.agent(node)) for node in ("node1", "node3")}
    both = f"systemctl --no-block {first} web; sleep 0.2; systemctl --no-block {second} web; sleep 0.2"
    before = cluster.show("web.service")["revision"]
    try:
        for node, agent in agents.items():
            cluster.ok(node, "kill", "-STOP", agent)
        cluster.ok("node2", "sh", "-c", both)
    finally:
        for node, agent in agents.items():
            cluster.ok(node, "kill", "-CONT", agent)
    desired, place = ("stopped", []) if second == "stop" else ("started", ["node2"])

    def is_over() -> bool:
        row = cluster.show("web.service")
        is_said = row["revision"] > before and row["desired"] == desired
        return is_said and cluster.active("web.service") == place

    cluster.wait(is_over, f"the {second} counts")


def test_a_gate_that_asks_a_new_agent_does_not_undo_a_stop(cluster: Cluster) -> None:
    with cluster.drop_in("node1", "db.service", SLOW_START):
        start = cluster.begin("node2", "systemctl", "start", "web.service")
        cluster.wait(lambda: bool(cluster.show("web.service")["placed_on"]), "it is committed")
        agent = cluster.agent("node2")
        cluster.ok("node2", "kill", "-STOP", str(agent))
        cluster.ask("node1", "stop", unit="db.service")
        cluster.ok("node2", "kill", "-KILL", str(agent))
        assert cluster.finish(start)[0] != 0
        cluster.settle()
        assert cluster.show("db.service")["desired"] == "stopped"


def test_a_stop_in_a_start_is_not_lost_with_the_agent(cluster: Cluster) -> None:
    """The hold, which would wait for the next agent, is not up yet."""
    with cluster.drop_in("node1", "db.service", SLOW_START):
        cluster.ask("node2", "start", unit="db.service")
        has_saved_state = ("grep", "-q", "^begun_epoch=[1-9]", "/run/synod/state/db.service")
        cluster.wait(
            lambda: cluster.run("node1", *has_saved_state).returncode == 0, "the agent has seen it begin"
        )
        cluster.ok("node1", "sh", "-c", f"kill -KILL {cluster.agent('node1')}; systemctl stop db.service")
        cluster.wait(lambda: not cluster.show("db.service")["placed_on"], "the grant is given back")
        assert cluster.active("db.service") == []


def test_a_start_that_is_skipped_before_a_new_agent_watches_is_made_again(cluster: Cluster) -> None:
    """A new agent has no lease at first; here it is taken away behind the back of the old one."""
    with cluster.units({"disk.service": DISK, "late.service": LATE}):
        cluster.ok("node1", "systemctl", "start", "--no-block", "disk.service")
        cluster.ok("node2", "synodctl", "start", "late.service")
        cluster.wait(lambda: cluster.property("node1", "late.service", "Job") != "", "it waits for the disk")
        agent = cluster.agent("node1")
        steps = (
            f"kill -STOP {agent}",
            "rm /run/synod/lease",
            "systemctl stop disk.service",
            "systemctl start synod-hold@late.service.service",
            f"kill -KILL {agent}",
        )
        cluster.ok("node1", "sh", "-c", "; ".join(steps))
        cluster.wait(lambda: cluster.active("late.service") == ["node1"], "it is started again")


def test_a_job_of_a_gate_that_is_no_start_has_the_provider_loaded_and_nothing_else(cluster: Cluster) -> None:
    """The signal of a job does not tell its type (docs/safety.md, 6.1)."""
    first = "[X-Synod]\nNodes=node1\n[Service]\nExecStart=/bin/sleep infinity\n"
    second = first.replace("node1", "node2\nRequires=first.service")

    def is_loaded() -> bool:
        return bool(cluster.ok("node1", "systemctl", "list-units", "--all", "--no-legend", "first.service"))

    with cluster.units({"first.service": first, "second.service": second}):
        cluster.wait(lambda: not is_loaded(), "PID 1 forgets what does nothing")
        cluster.ok("node2", "systemctl", "stop", "synod-gate@second.service.service")
        cluster.wait(is_loaded, "the provider is loaded")
        assert cluster.show("second.service")["desired"] != "started"
        assert cluster.active("first.service") == cluster.active("second.service") == []


@DEFAULT_LEASE
@pytest.mark.parametrize("victim", NODES[:2])
def test_an_agent_is_killed_in_the_middle_of_a_barrier(running: Cluster, victim: str) -> None:
    with running.drop_in("node2", "web.service", SLOW_STOP):
        stop = running.begin("node1", "systemctl", "stop", "db.service")
        running.wait(
            lambda: running.property("node2", "web.service", "ActiveState") == "deactivating",
            "web is stopping",
        )
        running.kill_agent(victim)
        assert running.finish(stop) == (0, "")
    assert running.active("db.service") == running.active("web.service") == []
    assert running.last("node2", "web.service", STOPPED) <= running.last("node1", "db.service", STOPPING)
    running.settle()
    assert running.show("web.service")["desired"] == "started"
    assert running.show("db.service")["desired"] == "stopped"
    running.ok("node3", "systemctl", "start", "db.service")
    running.wait(lambda: running.active("web.service") == ["node2"], "web is back")


@DEFAULT_LEASE
def test_a_hung_agent_is_restarted_and_touches_no_unit(running: Cluster) -> None:
    with running.drop_in("node2", "synod.service", "[Service]\nWatchdogSec=1\n"):
        running.ok("node2", "systemctl", "restart", "synod.service")
        running.settle()
        before, old = lives(running), running.agent("node2")
        running.kill_agent("node2", "-STOP")
        running.wait(lambda: running.agent("node2") not in (0, old), "the agent is another one")
        running.settle()
        assert lives(running) == before
        check_stop_and_start(running)
    running.ok("node2", "systemctl", "restart", "synod.service")


@pytest.mark.parametrize(("verb", "desired"), [("stop", "stopped"), ("restart", "started")])
def test_what_was_typed_counts_though_the_lease_ran_out_while_the_agent_hung(
    running: Cluster, verb: str, desired: str
) -> None:
    """The agent stops web itself when it wakes; PID 1 merges that with a stop, and replaces a restart."""
    before, agent = lives(running), running.agent("node2")
    # One command, as the watchdog is armed: 2 s are too long for the lease, and 5 s for the node.
    hang = f"kill -STOP {agent}; systemctl --no-block {verb} web.service; sleep 2.3; kill -CONT {agent}"
    running.ok("node2", "sh", "-c", hang)
    running.wait(lambda: running.active("web.service") == [] or lives(running) != before, "web goes down")
    running.settle()
    running.wait(lambda: running.show("web.service")["desired"] == desired, f"web is {desired}")
    if verb == "restart":
        running.wait(lambda: running.active("web.service") == ["node2"], "web is back")
    assert running.show("web.service")["desired"] == desired
    assert running.active("web.service") == ([] if verb == "stop" else ["node2"])


def test_a_stopped_agent_is_unattended_and_its_units_run_on(running: Cluster) -> None:
    before = lives(running)
    running.ok("node2", "systemctl", "stop", "synod.service")
    running.wait(lambda: running.states("node1")["node2"] == "unmanaged", "node1 knows of it")
    assert lives(running) == before
    assert running.active("web.service") == ["node2"]
    running.ok("node2", "systemctl", "start", "synod.service")
    running.settle()
    assert lives(running) == before
    check_stop_and_start(running)


# PID 1


@pytest.mark.parametrize("verb", ["daemon-reload", "daemon-reexec"])
def test_the_manager_reloads_with_everything_up(running: Cluster, verb: str) -> None:
    before = lives(running)
    for node in NODES:
        running.ok(node, "systemctl", verb)
    assert lives(running) == before
    running.settle()
    assert lives(running) == before
    check_stop_and_start(running)


@pytest.mark.parametrize("verb", ["daemon-reload", "daemon-reexec"])
def test_the_manager_reloads_while_a_start_waits(cluster: Cluster, verb: str) -> None:
    with cluster.drop_in("node1", "db.service", SLOW_START):
        # Not in the foreground: systemctl itself loses its connection when PID 1 executes itself anew.
        cluster.ok("node3", "systemctl", "start", "--no-block", "web.service")
        cluster.wait(
            lambda: cluster.property("node1", "db.service", "ActiveState") == "activating", "db is starting"
        )
        for node in NODES:
            cluster.ok(node, "systemctl", verb)
        cluster.wait(lambda: cluster.active("web.service") == ["node2"], "web is up")
    assert cluster.last("node1", "db.service", STARTED) <= cluster.last("node2", "web.service", STARTED)
    cluster.wait(
        lambda: "runs on node2, not here" in cluster.journal("node3", "-u", "web.service"), "the gate's end"
    )


# Links and power


@pytest.mark.parametrize("leader", NODES)
def test_a_cut_link_is_gone_around(running: Cluster, leader: str) -> None:
    running.elect(leader)
    before = lives(running)
    running.lab.cut("node1", "node2")
    running.wait(lambda: running.states("node1")["node2"] != "online", "node1 has lost node2", timeout=10)
    assert lives(running) == before
    running.ok("node1", "systemctl", "restart", "db.service")
    running.wait(lambda: running.active("web.service") == ["node2"], "web is back")
    assert all(one != other for one, other in zip(before, lives(running), strict=True))
    running.ok("node1", "systemctl", "stop", "db.service")
    assert running.active("db.service") == running.active("web.service") == []
    assert running.last("node2", "web.service", STOPPED) <= running.last("node1", "db.service", STOPPING)
    running.lab.heal()
    running.settle()
    assert running.show("web.service")["desired"] == "started"
    check_stop_and_start(running)


def test_power_loss_of_the_dependent_bounds_the_stop_of_its_provider(running: Cluster) -> None:
    limit = f"[Service]\nTimeoutStopSec={HOLD_LIMIT_SEC}\n"
    with running.drop_in("node1", "synod-hold@db.service.service", limit):
        running.lab.kill("node2")
        running.wait(lambda: running.states("node1")["node2"] == "lost", "node2 is lost", timeout=10)
        begun = time.monotonic()
        running.systemctl("node1", "stop", "db.service")
        took = time.monotonic() - begun
        assert took > HOLD_LIMIT_SEC - 0.5
        assert running.active("db.service") == []
        text = "Stopping 'db.service' although its dependents may still run: the stop barrier timed out."
        assert text in running.journal("node1", "-u", "db.service")
        running.wait(
            lambda: text in [alarm["text"] for alarm in running.status("node3")["alarms"]],
            "the alarm is in the log",
        )
    running.lab.boot("node2")
    running.settle()
    assert running.active("web.service") == []
    check_stop_and_start(running)


# Quorum


def isolate(cluster: Cluster, node: str) -> None:
    for other in NODES:
        if other != node:
            cluster.lab.cut(node, other)
    cluster.wait(lambda: not cluster.is_quorate(node), f"{node} has no quorum", timeout=10)


def test_a_minority_starts_nothing_and_says_why(running: Cluster) -> None:
    boot = running.ok("node1", "cat", "/proc/sys/kernel/random/boot_id")
    with running.units({"solo.service": SOLO}):
        isolate(running, "node1")
        running.wait(lambda: not running.path("node1", "/run/synod/lease").exists(), "its lease is expiring")
        assert running.systemctl("node1", "start", "solo.service") != 0
        assert running.property("node1", "solo.service", "ActiveState") == "inactive"
        reason = "waiting for the cluster to commit the request"
        assert reason in running.journal("node1", "-u", "solo.service")
        refused = running.run("node1", "synodctl", "start", "solo.service")
        assert (refused.returncode, refused.stdout) == (8, "")
        assert refused.stderr == (
            "synodctl: no quorum: this node cannot reach a majority of the voters; nothing was changed\n"
        )
        assert running.run("node1", "synodctl", "status").returncode == 8
        running.lab.heal()
        running.settle()
        running.wait(lambda: running.active("db.service") == ["node1"], "db runs")
        running.wait(lambda: running.active("web.service") == ["node2"], "web runs")
        assert running.show("solo.service")["desired"] != "started"
    assert running.ok("node1", "cat", "/proc/sys/kernel/random/boot_id") == boot


@pytest.mark.core
def test_the_stop_of_a_provider_without_power_stops_what_requires_it(running: Cluster) -> None:
    running.lab.kill("node1")
    running.wait(lambda: running.states()["node1"] != "online", "node1 is missed")
    stop = running.run("node3", "synodctl", "stop", "--wait", "db.service")
    assert "db.service may still run on node1" in stop.stderr
    running.wait(lambda: not running.active("web.service"), "web is down")
    running.repair()
    running.ok("node3", "systemctl", "start", "db.service")
    running.wait(lambda: running.active("web.service") == ["node2"], "web is back with db")


def test_a_stop_without_quorum_is_local_and_takes_effect_when_healed(cluster: Cluster) -> None:
    with cluster.units({"solo.service": SOLO}):
        cluster.ok("node1", "systemctl", "start", "solo.service")
        isolate(cluster, "node1")
        cluster.ok("node1", "systemctl", "stop", "solo.service")
        assert "Stopping 'solo.service' on this node only" in cluster.journal("node1", "-u", "solo.service")
        assert cluster.show("solo.service", "node3")["desired"] == "started"
        cluster.lab.heal()
        cluster.wait(lambda: cluster.show("solo.service")["desired"] == "stopped", "it is committed")
        cluster.settle()
        assert cluster.active("solo.service") == []
