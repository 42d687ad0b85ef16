# SPDX-License-Identifier: LGPL-2.1-or-later
"""Administrators' commands for units and the cluster, on real nodes: moves, tickets, agents."""

import re
import time
from textwrap import dedent

import pytest

from harness.cluster import NODES, Cluster
from synod.host.unit_messages import STARTED, STARTING, STOPPED, STOPPING
from tests.paths import ROOT

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
BASE = f"[X-Synod]\nInstances=all\n{SERVICE}"


def test_of_two_commands_that_overlap_the_later_one_counts(cluster: Cluster) -> None:
    def is_stopping() -> bool:
        return cluster.property("node1", "slow.service", "ActiveState") == "deactivating"

    with cluster.units({"slow.service": f"[X-Synod]\nNodes=node1\n{SERVICE}ExecStop=/bin/sleep 1.5\n"}):
        cluster.ok("node1", "systemctl", "start", "slow.service")
        cluster.ok("node1", "systemctl", "stop", "--no-block", "slow.service")
        cluster.wait(is_stopping, "it is on its way down")
        cluster.ok("node1", "systemctl", "start", "slow.service")
        assert cluster.active("slow.service") == ["node1"]
        restart = cluster.begin("node1", "systemctl", "restart", "slow.service")
        cluster.wait(is_stopping, "it is in the first half of the restart")
        assert cluster.ask("node2", "stop", unit="slow.service")[0] == 0
        assert cluster.finish(restart)[0] != 0
        cluster.wait(lambda: not cluster.show("slow.service")["placed_on"], "the grant is given back")


def test_a_provider_that_is_stopped_in_its_start_has_not_done_its_work(cluster: Cluster) -> None:
    provider = f"[X-Synod]\nNodes=node1\n{SERVICE}Type=notify\n"
    user = f"[X-Synod]\nNodes=node2\nRequires=unready.service\nAfter=unready.service\n{SERVICE}"
    with cluster.units({"unready.service": provider, "hasty.service": user}):
        start = cluster.begin("node2", "systemctl", "start", "hasty.service")
        cluster.wait(
            lambda: cluster.message_times("node1", "unready.service", STARTING), "the provider starts"
        )
        cluster.ok("node1", "systemctl", "stop", "unready.service")
        assert (cluster.finish(start)[0], cluster.active("hasty.service")) == (1, [])


def test_a_ticket_starts_and_stops_its_units(cluster: Cluster) -> None:
    with cluster.units({"site.service": f"[X-Synod]\nTicket=north\n{SERVICE}"}):
        assert cluster.systemctl("node1", "start", "site.service") == 1
        why = cluster.run("node1", "synodctl", "why", "site.service").stdout
        assert "synodctl ticket grant north" in why
        cluster.ok("node2", "synodctl", "ticket", "grant", "north")
        cluster.wait(lambda: len(cluster.active("site.service")) == 1, "it runs")
        cluster.ok("node3", "synodctl", "ticket", "revoke", "north")
        cluster.wait(lambda: cluster.active("site.service") == [], "it is down")


def test_units_leave_a_node_that_is_not_fit(cluster: Cluster) -> None:
    page = (ROOT / "man/synod-unit.5.rst").read_text()
    example = page.partition("\nHEALTH OF A NODE\n")[2].partition("::\n\n")[2]
    files = dict(re.findall(r"^ {4}# /etc/systemd/system/(\S+)\n((?: {4}[^#].*\n)+)", example, re.M))
    check = "/usr/sbin/smartctl --health /dev/sda"
    assert check in files["disk-check.service"]
    looks = files["disk-check.service"].replace(check, "/usr/bin/test ! -e /run/broken")
    texts = {"disk-check.service": dedent(looks), "ailing.service": dedent(files["ailing.service"])}
    with cluster.units({"guest.service": f"[X-Synod]\nPrefer=node1:100\n{SERVICE}", **texts}):
        cluster.ok("node1", "systemctl", "start", "guest.service")
        assert cluster.active("guest.service") == ["node1"]
        cluster.ok("node1", "touch", "/run/broken")
        assert cluster.systemctl("node1", "start", "disk-check.service") == 1
        cluster.wait(lambda: cluster.active("guest.service") not in ([], ["node1"]), "it has left")
        cluster.ok("node1", "rm", "/run/broken")
        cluster.ok("node1", "systemctl", "start", "disk-check.service")
        cluster.ok("node2", "synodctl", "move", "guest.service", "node1")
        cluster.wait(lambda: cluster.active("guest.service") == ["node1"], "it may be there again")


def test_a_default_is_one_of_all_units(cluster: Cluster) -> None:
    conf = "/etc/synod/synod.conf.d/health.conf"
    with cluster.units({"guest.service": f"[X-Synod]\nPrefer=node1:100\n{SERVICE}"}):
        try:
            for node in NODES:
                cluster.ok(node, "mkdir", "-p", "/etc/synod/synod.conf.d")
                cluster.lab.write(node, conf, "[Defaults]\nWhere=health!=red\n")
                cluster.ok(node, "systemctl", "restart", "synod.service")
            cluster.settle()
            cluster.ok("node2", "synodctl", "set-attribute", "node1", "health", "red")
            cluster.ok("node1", "systemctl", "start", "guest.service")
            assert cluster.active("guest.service") not in ([], ["node1"])
            assert "health!=red" in cluster.run("node1", "synodctl", "why", "guest.service").stdout
        finally:
            cluster.ok("node2", "synodctl", "set-attribute", "node1", "health", "")
            for node in NODES:
                cluster.ok(node, "rm", conf)
                cluster.ok(node, "systemctl", "restart", "synod.service")
            cluster.settle()


def test_a_move_that_starts_first_leaves_no_gap(cluster: Cluster) -> None:
    mover = "ExecStart=/bin/sh -c 'echo \"came from [$SYNOD_SOURCE]\"; exec sleep infinity'"
    unit = f"[X-Synod]\nMoveMode=start-first\nPrefer=node1:100\n[Service]\n{mover}\n"
    user = f"[X-Synod]\nNodes=node3\nBindsTo=mover.service\nAfter=mover.service\n{SERVICE}"
    with cluster.units({"mover.service": unit, "user.service": user}):
        cluster.ok("node2", "systemctl", "start", "user.service")
        assert cluster.active("mover.service") == ["node1"]
        before = cluster.invocation("node3", "user.service")
        for name in ("mover.service", "user.service"):
            cluster.wait_observed(name)
        cluster.ok("node3", "synodctl", "move", "mover.service", "node2")
        cluster.wait(lambda: cluster.active("mover.service") == ["node2"], "it has moved")
        came, left = (
            cluster.last("node2", "mover.service", STARTED),
            cluster.last("node1", "mover.service", STOPPING),
        )
        assert came <= left
        assert "came from [node1]" in cluster.journal("node2", "_SYSTEMD_UNIT=mover.service")
        assert cluster.invocation("node3", "user.service") == before, "its user runs on"
        environment = cluster.ok("node2", "cat", "/run/synod/env/mover.service")
        assert "SYNOD_EPOCH=" in environment
        assert "SYNOD_SOURCE" not in environment, "a later start has nothing to fetch"


def test_a_provider_that_runs_on_against_new_nodes_still_stops_after_its_dependent(cluster: Cluster) -> None:
    store = "[X-Synod]\nNodes={}\n" + SERVICE
    user = f"[X-Synod]\nNodes=node1\nRequires=store.service\nAfter=store.service\n{SERVICE}"
    user += "ExecStop=/bin/sleep 1\n"
    with cluster.units({"store.service": store.format("node1"), "user.service": user}):
        cluster.ok("node1", "systemctl", "start", "user.service")
        assert "store.service" in cluster.property("node1", "user.service", "After").split()
        cluster.place({"store.service": store.format("node2")}, ("node1",))
        assert "store.service" not in cluster.property("node1", "user.service", "After").split()
        asked = time.time()
        cluster.ok("node1", "systemctl", "stop", "store.service", "user.service")
        stopped = cluster.last("node1", "user.service", STOPPED)
        assert asked < stopped <= cluster.last("node1", "store.service", STOPPING)


def test_a_per_node_unit_is_not_forgotten_with_an_agent(cluster: Cluster) -> None:
    """Not that it went down with its provider, nor which words were carried out and which were not."""
    user = f"[X-Synod]\nInstances=all\nRequires=one.service\nAfter=one.service\n{SERVICE}"
    with cluster.units({"one.service": f"[X-Synod]\nNodes=node1\n{SERVICE}", "user.service": user}):
        cluster.ok("node1", "synodctl", "start", "--wait", "user.service")
        cluster.ok("node1", "systemctl", "stop", "one.service")
        cluster.ok("node2", "systemctl", "restart", "synod.service")
        cluster.ok("node1", "systemctl", "start", "one.service")
        cluster.wait(lambda: cluster.active("user.service") == list(NODES), "it is back on all nodes")
        cluster.ok("node3", "systemctl", "stop", "user.service")
        cluster.ok("node3", "systemctl", "restart", "synod.service")
        cluster.settle()
        assert cluster.systemctl("node3", "start", "one.service") == 0  # its answer needs all units read
        assert cluster.property("node3", "user.service", "Job") == ""
        assert cluster.active("user.service") == ["node1", "node2"]
        cluster.ok("node2", "systemctl", "stop", "synod.service")
        cluster.ok("node1", "synodctl", "stop", "user.service")
        cluster.ok("node2", "systemctl", "start", "synod.service")
        cluster.wait(lambda: not cluster.active("user.service"), "it is stopped on all nodes")


def test_a_command_that_ended_while_there_was_no_agent_is_not_run_again(cluster: Cluster) -> None:
    """PID 1 has forgotten it by then; its hold tells the next agent that it has done its work."""
    user = f"[X-Synod]\nNodes=node1\nRequires=once.service\nAfter=once.service\n{SERVICE}"
    script = "echo ran >>/run/once; until rm /run/once.end; do sleep 0.1; done"
    once = f"[X-Synod]\nNodes=node2\n[Service]\nType=oneshot\nExecStart=/bin/sh -c '{script}'\n"
    with cluster.units({"once.service": once, "user.service": user}):
        cluster.ok("node1", "synodctl", "start", "user.service")
        cluster.wait(lambda: cluster.run("node2", "test", "-e", "/run/once").returncode == 0, "it runs")
        cluster.ok("node2", "systemctl", "stop", "synod.service")
        cluster.ok("node2", "touch", "/run/once.end")
        cluster.wait(lambda: cluster.property("node2", "once.service", "SubState") == "dead", "it is over")
        cluster.ok("node2", "systemctl", "start", "synod.service")
        cluster.wait(lambda: cluster.active("user.service") == ["node1"], "what requires it starts")
        assert cluster.ok("node2", "cat", "/run/once").split() == ["ran"]
        cluster.ok("node2", "rm", "/run/once")


def test_what_is_bound_goes_down_late_if_its_provider_is_back_before_its_agent(cluster: Cluster) -> None:
    user = f"[X-Synod]\nNodes=node2\nBindsTo=one.service\nAfter=one.service\n{SERVICE}"
    with cluster.units({"one.service": f"[X-Synod]\nNodes=node1\n{SERVICE}", "user.service": user}):
        cluster.ok("node2", "systemctl", "start", "user.service")
        one, first = cluster.invocation("node1", "one.service"), cluster.invocation("node2", "user.service")
        saved_state = ("grep", "-q", "_epoch=[1-9]", "/run/synod/state/synod-bound@one.service.target")
        cluster.wait(
            lambda: cluster.run("node2", *saved_state).returncode == 0, "the agent knows what is bound"
        )
        cluster.ok("node2", "systemctl", "stop", "synod.service")
        cluster.ok("node1", "systemctl", "kill", "--signal=KILL", "one.service")
        cluster.wait(lambda: cluster.invocation("node1", "one.service") not in ("", one), "it is recovered")
        cluster.wait(lambda: cluster.active("one.service") == ["node1"], "it is up")
        assert cluster.invocation("node2", "user.service") == first
        cluster.ok("node2", "systemctl", "start", "synod.service")
        cluster.wait(lambda: cluster.invocation("node2", "user.service") not in ("", first), "it is new")


def test_a_move_does_not_wait_for_a_wanted_provider_that_stays_down(cluster: Cluster) -> None:
    base = f"[X-Synod]\nInstances=all\nNodes=node1\n{SERVICE}"
    user = f"[X-Synod]\nPrefer=node2:100\nWants=base.service\nAfter=base.service\n{SERVICE}"
    with cluster.units({"base.service": base, "user.service": user}):
        cluster.ok("node2", "systemctl", "start", "user.service")
        cluster.ok("node1", "systemctl", "stop", "base.service")
        cluster.ok("node1", "synodctl", "move", "user.service", "node3")
        cluster.wait(lambda: cluster.active("user.service") == ["node3"], "it has moved")
        assert cluster.active("base.service") == []


def test_a_per_node_unit_arms_no_watchdog_under_a_new_agent(cluster: Cluster) -> None:
    """With one, a loss of the quorum would reset the node."""
    with cluster.units({"base.service": BASE, "one.service": f"[X-Synod]\nWhere=name=node2\n{SERVICE}"}):
        cluster.ok("node2", "systemctl", "start", "base.service", "one.service")
        cluster.ok("node2", "systemctl", "restart", "synod.service")
        cluster.wait(lambda: "node2" in cluster.armed(), "it is armed")
        cluster.ok("node2", "systemctl", "stop", "one.service")
        cluster.wait(lambda: "node2" not in cluster.armed(), "it is disarmed")
