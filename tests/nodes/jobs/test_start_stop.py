# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main feature: systemctl on any node starts and stops units in order across nodes."""

import json

import pytest

from harness.cluster import NODES, Cluster
from synod.host.unit_messages import STARTED, STOPPED, STOPPING
from tests.nodes.labs import BOTH_RELEASES

pytestmark = pytest.mark.system

KILL = "kill -9 $(systemctl show -p MainPID --value {})"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"


@pytest.mark.core
@pytest.mark.smoke
@BOTH_RELEASES
def test_start_on_a_third_node_starts_the_provider_first(cluster: Cluster) -> None:
    cluster.ok("node3", "systemctl", "start", "web.service")
    assert (cluster.active("db.service"), cluster.active("web.service")) == (["node1"], ["node2"])
    assert cluster.last("node1", "db.service", STARTED) <= cluster.last("node2", "web.service", STARTED)


def test_a_slow_journal_does_not_change_the_order_that_the_tests_see(cluster: Cluster) -> None:
    cluster.ok("node1", "systemctl", "kill", "--signal=STOP", "systemd-journald.service")
    try:
        cluster.ok("node3", "systemctl", "start", "web.service")
    finally:
        cluster.ok("node1", "systemctl", "kill", "--signal=CONT", "systemd-journald.service")
    assert cluster.last("node1", "db.service", STARTED) <= cluster.last("node2", "web.service", STARTED)


def test_start_where_it_belongs(cluster: Cluster) -> None:
    """Its gate waits for the provider, and nothing else does."""
    cluster.ok("node2", "systemctl", "start", "web.service")
    assert (cluster.active("db.service"), cluster.active("web.service")) == (["node1"], ["node2"])
    assert "synod-mirror@" not in cluster.ok("node2", "systemctl", "list-dependencies", "web.service")


def test_a_gate_asks_before_the_awaits_of_its_start(cluster: Cluster) -> None:
    """The gate's start request includes the providers of the awaits."""
    fond = f"{SERVICE}[X-Synod]\nNodes=node2\nWants=db.service\nAfter=db.service\n"
    with cluster.units({"fond.service": fond}):
        cluster.ok("node2", "systemctl", "start", "fond.service")
        asked = [
            int(cluster.ok("node2", "systemctl", "show", "-P", "ExecMainStartTimestampMonotonic", unit))
            for unit in ("synod-gate@fond.service.service", "synod-await@db.service.service")
        ]
    assert 0 < asked[0] < asked[1]


def test_the_wrong_node_says_where_it_runs(running: Cluster) -> None:
    running.ok("node3", "systemctl", "start", "web.service")
    assert (
        "web.service runs on node2, not here"
        in running.run("node3", "systemctl", "status", "web.service").stdout
    )
    assert running.active("web.service") == ["node2"]
    expected = [None, {"node": "node2", "state": "running"}, None]
    running.wait(
        lambda: [running.show("web.service", node).get("local_run_state") for node in NODES] == expected,
        "only the node that holds the grant shows a run state",
    )


def test_starting_twice_restarts_nothing(running: Cluster) -> None:
    before = running.invocation("node1", "db.service"), running.invocation("node2", "web.service")
    for node in NODES:
        running.ok(node, "systemctl", "start", "web.service", "db.service")
    assert before == (running.invocation("node1", "db.service"), running.invocation("node2", "web.service"))


@pytest.mark.core
@pytest.mark.smoke
@BOTH_RELEASES
def test_stop_of_the_provider_stops_the_dependent_first(running: Cluster) -> None:
    running.ok("node1", "systemctl", "stop", "db.service")
    assert running.active("db.service") == running.active("web.service") == []
    assert running.last("node2", "web.service", STOPPED) <= running.last("node1", "db.service", STOPPING)


@pytest.mark.core
@pytest.mark.smoke
@BOTH_RELEASES
def test_restart_of_the_provider(running: Cluster) -> None:
    before = running.invocation("node2", "web.service")
    running.ok("node1", "systemctl", "restart", "db.service")
    running.wait(lambda: running.active("web.service") == ["node2"], "web is back")
    assert running.invocation("node2", "web.service") != before
    assert running.last("node2", "web.service", STOPPED) <= running.last("node1", "db.service", STOPPED)
    assert running.last("node1", "db.service", STARTED) <= running.last("node2", "web.service", STARTED)


@pytest.mark.smoke
def test_synodctl_stops_and_starts_from_anywhere(running: Cluster) -> None:
    running.ok("node3", "synodctl", "stop", "--wait", "db.service")
    assert running.active("db.service") == running.active("web.service") == []
    running.ok("node3", "synodctl", "start", "--wait", "web")
    assert (running.active("db.service"), running.active("web.service")) == (["node1"], ["node2"])
    assert "synodctl move web.service node1" in running.ok("node3", "synodctl", "why", "web", "--node=node1")
    assert "is placed on node2 (since " in running.ok("node3", "synodctl", "why", "web", "--at=-10ms")
    running.ok("node3", "synodctl", "plan")
    before = running.invocation("node2", "web.service")
    running.ok("node1", "synodctl", "restart", "web.service")
    assert running.invocation("node2", "web.service") != before


def test_a_planned_annotation_is_installed_once_and_restarts_nothing(running: Cluster) -> None:
    file, before = "/root/web.service.d/sticky.conf", running.invocation("node2", "web.service")
    running.lab.write("node2", file, "[X-Synod]\nStickiness=2\n")
    try:
        plan_id = json.loads(running.ok("node2", "synodctl", "plan", file, "--json=short"))["plan_id"]
        words = ("synodctl", "apply", "--plan-id", plan_id, file)
        assert "synodctl adopt web.service --from node2" in running.ok("node2", *words)
        running.wait(lambda: running.show("web.service")["differing"] == ["node2"], "node2 differs")
        assert "already installed" in running.ok("node2", *words)
        assert running.invocation("node2", "web.service") == before
    finally:
        running.ok("node2", "rm", "-f", "/etc/systemd/system/web.service.d/sticky.conf")
        running.ok("node2", "systemctl", "daemon-reload")
    running.wait(lambda: running.show("web.service")["differing"] == [], "all agree")


def test_a_plan_says_for_how_long_a_unit_is_down(cluster: Cluster) -> None:
    meek = f"[X-Synod]\nNodes=node1 node2\nPrefer=node1:10\n{SERVICE}"
    bold = f"[X-Synod]\nNodes=node1\nSeparateFrom=meek.service\n{SERVICE}"
    words = ("node1", "synodctl", "plan", "/root/bold.service.d/rank.conf")
    cluster.lab.write("node1", words[-1], "[X-Synod]\nPriority=1\n")
    with cluster.units({"meek.service": meek, "bold.service": bold}):
        cluster.ok("node3", "systemctl", "start", "meek.service")
        assert cluster.systemctl("node3", "start", "bold.service") != 0
        assert "meek.service move   node1 node2 at most 1min 30s" in cluster.run(*words).stdout
        cluster.ok("node3", "synodctl", "restart", "meek.service")
        assert "meek.service move   node1 node2 about " in cluster.run(*words).stdout


@pytest.mark.smoke
def test_a_provider_that_fails_refuses_the_start_with_the_reason(cluster: Cluster) -> None:
    cluster.lab.write(
        "node1", "/run/systemd/system/db.service.d/broken.conf", "[Service]\nExecStartPre=/bin/false\n"
    )
    cluster.ok("node1", "systemctl", "daemon-reload")
    try:
        assert cluster.systemctl("node3", "start", "web.service") != 0
        reason = "db.service failed on node1"
        assert reason in cluster.journal("node3", "-u", "web.service")
        assert "db.service, which failed on node1" in cluster.ok("node3", "synodctl", "why", "web.service")
        assert cluster.active("web.service") == []
    finally:
        cluster.ok("node1", "rm", "/run/systemd/system/db.service.d/broken.conf")
        cluster.ok("node1", "systemctl", "daemon-reload")
    cluster.ok("node3", "systemctl", "start", "web.service")


def fail_over(cluster: Cluster, unit: str, node: str, after: str) -> None:
    """Kill a service without Restart=, and wait until the cluster has started it again."""
    before = cluster.invocation(node, unit)
    cluster.ok(node, "sh", "-c", KILL.format(unit))
    cluster.wait(
        lambda: cluster.invocation(after, unit) not in ("", before) and cluster.active(unit) == [after],
        f"{unit} runs on {after}",
    )


@pytest.mark.smoke
def test_a_crashed_provider_is_recovered_while_its_requires_dependent_runs_on(running: Cluster) -> None:
    web = running.invocation("node2", "web.service")
    fail_over(running, "db.service", "node1", "node1")
    assert running.show("db.service")["failures"] == {"node1": 1}
    assert running.invocation("node2", "web.service") == web
    assert running.active("web.service") == ["node2"]


@pytest.mark.parametrize("verb", ["start", "restart"])
def test_a_command_for_what_runs_starts_its_failed_provider_or_fails(cluster: Cluster, verb: str) -> None:
    base = f"{SERVICE}ExecStartPre=/bin/test ! -e /run/broken\n[X-Synod]\nNodes=node1\nFailureLimit=0\n"
    user = f"{SERVICE}[X-Synod]\nNodes=node2\nRequires=ground.service\nAfter=ground.service\n"

    def bereave() -> None:
        cluster.ok("node1", "sh", "-c", KILL.format("ground.service"))
        cluster.wait(lambda: cluster.show("ground.service")["failure"] is not None, "it has failed")

    with cluster.units({"ground.service": base, "tenant.service": user}):
        cluster.ok("node2", "systemctl", "start", "tenant.service")
        bereave()
        cluster.ok("node2", "systemctl", verb, "tenant.service")
        assert (cluster.active("ground.service"), cluster.active("tenant.service")) == (["node1"], ["node2"])
        bereave()
        cluster.ok("node1", "touch", "/run/broken")
        failed = cluster.run("node2", "timeout", "20", "systemctl", verb, "tenant.service")
        cluster.ok("node1", "rm", "/run/broken")
        assert failed.returncode == 1
