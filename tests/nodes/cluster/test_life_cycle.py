# SPDX-License-Identifier: LGPL-2.1-or-later
"""The life cycle of nodes and units: poweroff, boot, placement, leaving, packages, other unit types."""

import subprocess
import time
from collections.abc import Iterator

import pytest

from harness.builds import DPKG_INSTALL, copy_packages
from harness.cluster import NODES, Cluster
from synod.host.unit_messages import STARTED, STOPPED, STOPPING
from tests.nodes.labs import BOTH_RELEASES, WITH_SPARES, deb

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
INSTALL = "[Install]\nWantedBy=multi-user.target\n"


def power_off(cluster: Cluster, *nodes: str, verb: str = "poweroff") -> None:
    for node in nodes:
        cluster.run(node, "systemctl", verb)
    cluster.wait(lambda: not any(map(cluster.lab.is_on, nodes)), f"{nodes} are off", timeout=30)


def boot(cluster: Cluster, *nodes: str) -> None:
    """Boot nodes at once; none may wait for the cluster."""
    for node in nodes:
        cluster.lab.boot(node, wait=False)
    for node in nodes:
        cluster.lab.wait_booted(node)
        cluster.ok(node, "systemctl", "is-active", "-q", "multi-user.target")


# Power


@pytest.mark.smoke
@BOTH_RELEASES
def test_poweroff_of_the_provider_stops_the_dependent_first(running: Cluster) -> None:
    power_off(running, "node1")
    assert running.active("web.service") == []
    running.wait(lambda: running.states("node3")["node1"] == "off", "node1 is listed as off")
    rows = running.rows()
    assert (rows["db.service"]["desired"], rows["web.service"]["desired"]) == ("started", "started")
    boot(running, "node1")
    running.wait(lambda: running.active("web.service") == ["node2"], "web is back")
    assert running.active("db.service") == ["node1"]
    stopped, stopping = (
        running.last("node2", "web.service", STOPPED),
        running.last("node1", "db.service", STOPPING),
    )
    assert stopped <= stopping
    assert running.last("node1", "db.service", STARTED) <= running.last("node2", "web.service", STARTED)


def test_reboot_of_the_dependent_leaves_the_provider_alone(running: Cluster) -> None:
    before = running.invocation("node1", "db.service")
    power_off(running, "node2", verb="reboot")
    assert running.invocation("node1", "db.service") == before
    boot(running, "node2")
    running.wait(lambda: running.active("web.service") == ["node2"], "web is back")
    assert running.invocation("node1", "db.service") == before


def test_a_unit_waits_for_its_node_to_reboot(cluster: Cluster) -> None:
    """OnNodeShutdown=wait, until somebody wants it elsewhere."""
    with cluster.units({"data.service": f"[X-Synod]\nPrefer=node1:100\nOnNodeShutdown=wait\n{SERVICE}"}):
        cluster.ok("node2", "systemctl", "start", "data.service")
        assert cluster.active("data.service") == ["node1"]
        power_off(cluster, "node1")
        waits, why = "data.service waits for node1, which was shut down", ("synodctl", "why", "data.service")
        cluster.wait(lambda: waits in cluster.run("node2", *why).stdout, "it waits")
        time.sleep(3)
        assert cluster.active("data.service") == []
        boot(cluster, "node1")
        cluster.wait(lambda: cluster.active("data.service") == ["node1"], "data is back")
        power_off(cluster, "node1")
        cluster.ok("node2", "systemctl", "start", "data.service")
        assert len(cluster.active("data.service")) == 1
        boot(cluster, "node1")


def test_all_nodes_go_down_and_come_up_at_once(running: Cluster) -> None:
    """With a unit that only comes after db, and is the slowest to stop."""
    later = f"[X-Synod]\nNodes=node3\nAfter=db.service\n{SERVICE}ExecStop=/bin/sleep 1.5\n"
    with running.units({"later.service": later}):
        running.ok("node3", "systemctl", "start", "later.service")
        power_off(running, *reversed(NODES))
        boot(running, *NODES)
        running.wait(lambda: running.active("web.service") == ["node2"], "web is back", timeout=30)
        stopping = running.last("node1", "db.service", STOPPING)
        assert running.last("node2", "web.service", STOPPED) <= stopping
        assert running.last("node3", "later.service", STOPPED) <= stopping
    assert running.active("db.service") == ["node1"]
    assert running.last("node1", "db.service", STARTED) <= running.last("node2", "web.service", STARTED)


@pytest.mark.smoke
def test_a_node_alone_boots_and_starts_its_units_when_the_others_are_back(cluster: Cluster) -> None:
    with cluster.units({"early.service": f"[X-Synod]\nNodes=node1\n{SERVICE}{INSTALL}"}):
        cluster.ok("node1", "systemctl", "enable", "early.service")
        for node in NODES:
            cluster.lab.kill(node)
        boot(cluster, "node1")
        assert cluster.property("node1", "early.service", "ActiveState") == "inactive"
        assert cluster.property("node1", "early.service", "ConditionResult") == "no"
        assert cluster.run("node1", "synodctl", "status", "-q").returncode == 8
        boot(cluster, "node2", "node3")
        cluster.wait(lambda: cluster.active("early.service") == ["node1"], "early is started")
        assert cluster.show("early.service", "node1")["desired"] == "started"
        # A boot sets the desired state only if the unit has none.
        cluster.settle()
        cluster.ok("node3", "synodctl", "stop", "--wait", "early.service")
        cluster.lab.kill("node1")
        boot(cluster, "node1")
        cluster.settle()
        assert cluster.show("early.service")["desired"] == "stopped"
        assert cluster.active("early.service") == []


@pytest.mark.core
def test_a_boot_without_a_quorum_finishes_and_undoes_no_stop(cluster: Cluster) -> None:
    """Nothing is ordered after the await for cache, so it calls when multi-user.target has been reached."""
    late = {"synod-await@.service.d/late.conf": "[Service]\nExecStartPre=/bin/sleep 2\n"}
    site = f"[X-Synod]\nInstances=all\nWants=cache.service\n{SERVICE}{INSTALL}"
    with cluster.units({"cache.service": f"[X-Synod]\n{SERVICE}", "site.service": site, **late}):
        cluster.ok("node1", "systemctl", "enable", "site.service")
        cluster.ok("node1", "synodctl", "stop", "--wait", "site.service", "cache.service")
        for node in NODES:
            cluster.lab.kill(node)
        boot(cluster, "node1")
        assert cluster.ok("node1", "systemctl", "is-system-running") == "running"
        boot(cluster, "node2", "node3")
        cluster.settle()
        cluster.stays(lambda: not cluster.active("cache.service"), "it stays stopped", 2)


def test_a_boot_without_an_agent_ends_and_starts_nothing(cluster: Cluster) -> None:
    with cluster.units({"early.service": f"[X-Synod]\nNodes=node2\n{SERVICE}{INSTALL}"}):
        cluster.ok("node2", "systemctl", "enable", "early.service")
        cluster.ok("node2", "systemctl", "mask", "synod.service")
        try:
            cluster.lab.kill("node2")
            boot(cluster, "node2")
            assert cluster.property("node2", "early.service", "ActiveState") == "inactive"
            assert cluster.property("node2", "early.service", "ConditionResult") == "no"
        finally:
            cluster.ok("node2", "systemctl", "unmask", "synod.service")
        cluster.ok("node2", "systemctl", "start", "synod.service")
        cluster.settle()
        cluster.ok("node3", "systemctl", "start", "early.service")
        assert cluster.active("early.service") == ["node2"]


# Placement


def where(cluster: Cluster, unit: str) -> list[str]:
    """Return where a unit is placed, once it is up wherever that is."""
    cluster.wait(
        lambda: (placed := cluster.show(unit)["placed_on"]) and cluster.active(unit) == placed,
        f"{unit} is up",
    )
    return list(cluster.show(unit)["placed_on"])


@pytest.mark.smoke
def test_drain_and_move(cluster: Cluster) -> None:
    with cluster.units({"roam.service": f"[X-Synod]\nNodes=node1 node2\n{SERVICE}"}):
        cluster.ok("node3", "systemctl", "start", "roam.service")
        (first,) = where(cluster, "roam.service")
        other = "node2" if first == "node1" else "node1"
        try:
            cluster.ok("node3", "synodctl", "drain", first)
            assert cluster.states()[first] == "drained"
            cluster.wait(lambda: cluster.active("roam.service") == [other], "roam has moved")
        finally:
            cluster.ok("node3", "synodctl", "undrain", first)
        gone = cluster.last(first, "roam.service", STOPPED)
        assert gone <= cluster.last(other, "roam.service", STARTED)
        assert where(cluster, "roam.service") == [other]
        cluster.ok("node3", "synodctl", "move", "roam.service", first)
        cluster.wait(lambda: cluster.active("roam.service") == [first], "roam has moved back")
        refused = cluster.run("node3", "synodctl", "move", "roam.service", "node9")
        assert refused.returncode == 12
        assert refused.stderr == "synodctl: 'node9' is not a node of this cluster\n"


def test_two_instances_and_instances_everywhere(cluster: Cluster) -> None:
    units = {
        "pair.service": f"[X-Synod]\nInstances=2\n{SERVICE}",
        "each.service": f"[X-Synod]\nInstances=all\n{SERVICE}",
    }
    with cluster.units(units):
        cluster.ok("node3", "synodctl", "start", "--wait", "pair.service")
        cluster.wait(lambda: len(cluster.active("pair.service")) == 2, "two are up")
        placed = where(cluster, "pair.service")
        (third,) = [node for node in NODES if node not in placed]
        try:
            cluster.ok("node3", "synodctl", "drain", placed[0])
            cluster.wait(
                lambda: cluster.active("pair.service") == sorted([placed[1], third]), "one has moved"
            )
        finally:
            cluster.ok("node3", "synodctl", "undrain", placed[0])
        cluster.ok("node3", "synodctl", "stop", "--wait", "pair.service")
        assert cluster.active("pair.service") == []

        cluster.ok("node2", "systemctl", "start", "each.service")
        assert cluster.active("each.service") == ["node2"]
        cluster.ok("node3", "synodctl", "start", "--wait", "each.service")
        cluster.wait(lambda: cluster.active("each.service") == list(NODES), "one runs on each node")
        cluster.ok("node1", "systemctl", "stop", "each.service")
        assert cluster.active("each.service") == ["node2", "node3"]
        cluster.ok("node3", "synodctl", "stop", "--wait", "each.service")
        assert cluster.active("each.service") == []


# Members


@pytest.fixture
def guest(cluster: Cluster) -> Iterator[Cluster]:
    """The shared cluster with node4 as one more member, and a unit that runs there only."""
    token = cluster.ok("node1", "synodctl", "token")
    cluster.ok("node4", "synodctl", "join", "node2", "--token", token)
    cluster.members = (*NODES, "node4")
    try:
        cluster.settle()
        cluster.place({"seat.service": f"[X-Synod]\nNodes=node4\n{SERVICE}"}, cluster.members)
        yield cluster
    finally:
        if cluster.ask("node4", "status")[0] != 6:
            cluster.repair()
            cluster.ok("node4", "synodctl", "leave")
        cluster.members = NODES
        cluster.wait(
            lambda: "node4" not in cluster.states() or remove(cluster, "node4"), "node4 is forgotten"
        )
        cluster.stop("seat.service")
        for node in (*NODES, "node4"):
            cluster.ok(node, "rm", "-f", "/etc/systemd/system/seat.service")
            cluster.ok(node, "systemctl", "daemon-reload")


def remove(cluster: Cluster, node: str) -> bool:
    return cluster.run("node1", "synodctl", "remove", node).returncode == 0


def drop_ins(cluster: Cluster, node: str) -> str:
    return cluster.ok(node, "sh", "-c", "find /run/systemd -name 'zzzz-synod*.conf'")


@WITH_SPARES
def test_a_node_leaves_is_removed_and_joins_again(guest: Cluster) -> None:
    assert guest.systemctl("node1", "start", "seat.service") == 0
    assert guest.active("seat.service") == ["node4"]
    assert "seat.service.d" in drop_ins(guest, "node4")
    guest.ok("node4", "systemctl", "stop", "synod.service")  # or it takes the file for forged
    guest.ok("node4", "touch", "/run/synod/state/each.service")
    guest.ok("node4", "systemctl", "start", "synod.service")
    guest.settle()
    guest.ok("node4", "synodctl", "leave")
    assert guest.systemctl("node4", "is-active", "-q", "seat.service") != 0
    assert guest.states("node1")["node4"] == "left"
    guest.wait(lambda: drop_ins(guest, "node4") == "", "no unit is gated any more")
    assert guest.ok("node4", "ls", "/run/synod/state") == ""
    assert guest.run("node4", "synodctl", "status").returncode == 6
    assert guest.systemctl("node4", "start", "seat.service") == 0  # an ordinary unit again
    assert guest.systemctl("node4", "is-active", "-q", "seat.service") == 0
    guest.ok("node4", "systemctl", "stop", "seat.service")

    again = guest.run(
        "node4", "synodctl", "join", "node1", "--token", guest.ok("node1", "synodctl", "token")
    )
    assert again.returncode == 12
    assert "the name 'node4' is taken" in again.stderr
    guest.wait(lambda: remove(guest, "node4"), "node4 is forgotten")
    assert "node4" not in guest.states("node1")
    guest.ok("node4", "synodctl", "join", "node1", "--token", guest.ok("node1", "synodctl", "token"))
    guest.settle()
    guest.wait(lambda: "node4" in guest.show("seat.service")["reports"], "node4 has its unit")
    assert guest.systemctl("node1", "start", "seat.service") == 0
    assert guest.active("seat.service") == ["node4"]


@WITH_SPARES
def test_a_voter_leaves_and_another_votes_in_its_place(guest: Cluster) -> None:
    assert sorted(guest.status()["voters"]) == list(NODES)
    leader = guest.leader()
    assert guest.systemctl("node1", "start", "web.service") == 0
    before = guest.invocation("node1", "db.service"), guest.invocation("node2", "web.service")
    leaver = "node3"
    guest.ok(leaver, "synodctl", "leave", timeout=30)
    guest.members = ("node1", "node2", "node4")
    guest.wait(
        lambda: guest.status("node1")["voters"] == ["node1", "node2", "node4"], f"node4 votes ({leader=})"
    )
    assert before == (guest.invocation("node1", "db.service"), guest.invocation("node2", "web.service"))
    guest.wait(lambda: remove(guest, leaver), f"{leaver} is forgotten")
    guest.ok(leaver, "synodctl", "join", "node4", "--token", guest.ok("node4", "synodctl", "token"))
    guest.members = (*NODES, "node4")
    guest.settle()
    assert guest.systemctl("node3", "start", "seat.service") == 0
    guest.ok("node4", "synodctl", "leave", timeout=30)
    guest.members = NODES
    guest.wait(lambda: sorted(guest.status("node1")["voters"]) == list(NODES), "node3 votes again")
    guest.wait(lambda: remove(guest, "node4"), "node4 is forgotten")
    # Whoever joins now replays that node3 left, and has its new certificate, while node3 leads.
    guest.elect("node3")
    guest.ok("node4", "synodctl", "join", "node1", "--token", guest.ok("node1", "synodctl", "token"))
    guest.members = (*NODES, "node4")
    guest.settle()


# The package


@pytest.mark.core
@BOTH_RELEASES
def test_an_upgrade_of_the_package_touches_no_unit(running: Cluster) -> None:
    before = running.invocation("node1", "db.service"), running.invocation("node2", "web.service")
    for node in NODES[:2]:
        copy_packages(running, node, deb())
        agent, watchdog = running.agent(node), running.invocation(node, "synod-watchdog.service")
        running.ok(node, *DPKG_INSTALL, timeout=180)
        running.settle()
        assert running.agent(node) != agent
        assert running.invocation(node, "synod-watchdog.service") not in ("", watchdog)
        assert before == (
            running.invocation("node1", "db.service"),
            running.invocation("node2", "web.service"),
        )
    running.ok("node1", "systemctl", "stop", "db.service")
    assert running.last("node2", "web.service", STOPPED) <= running.last("node1", "db.service", STOPPING)


@pytest.mark.smoke
def test_a_restart_of_what_belongs_to_synod_touches_no_unit(running: Cluster) -> None:
    """As needrestart(1) does to all that uses a library that was upgraded."""
    before = running.invocation("node1", "db.service"), running.invocation("node2", "web.service")
    for node in NODES[:2]:
        argv = ("systemctl", "list-units", "--plain", "--no-legend", "--state=running", "synod*.service")
        units = [line.split()[0] for line in running.ok(node, *argv).splitlines()]
        assert {"synod.service", "synod-watchdog.service"} <= set(units)
        for unit in units:
            running.ok(node, "systemctl", "restart", unit)
        running.settle()
    assert before == (running.invocation("node1", "db.service"), running.invocation("node2", "web.service"))


@WITH_SPARES
def test_removal_of_the_package_leaves_the_cluster_or_is_refused(guest: Cluster) -> None:
    assert guest.systemctl("node1", "start", "seat.service") == 0
    copy_packages(guest, "node4", deb())
    guest.ok("node4", "sh", "-c", "mv /usr/bin/synodctl /usr/bin/synodctl.away")
    refused = guest.run("node4", "dpkg", "--remove", "synod")
    guest.ok("node4", "sh", "-c", "mv /usr/bin/synodctl.away /usr/bin/synodctl")
    assert refused.returncode != 0
    assert "synod: not removed: this node cannot leave its cluster" in refused.stderr
    assert guest.active("seat.service") == ["node4"]
    guest.settle()
    guest.ok("node4", "dpkg", "--remove", "synod")
    assert guest.states("node1")["node4"] == "left"
    assert guest.systemctl("node4", "is-active", "-q", "seat.service") != 0
    guest.ok("node4", *DPKG_INSTALL)
    assert guest.run("node4", "synodctl", "status").returncode == 6


# What an administrator does to units


def test_isolate_keeps_the_agent_and_the_order(running: Cluster) -> None:
    agent = running.agent("node1")
    first = running.invocation("node2", "web.service")
    running.systemctl("node1", "isolate", "multi-user.target")
    running.wait(lambda: running.invocation("node2", "web.service") not in ("", first), "web is back")
    assert running.last("node2", "web.service", STOPPED) <= running.last("node1", "db.service", STOPPING)
    assert running.agent("node1") == agent
    assert running.active("db.service") == ["node1"]


@pytest.mark.core
def test_a_masked_unit_runs_elsewhere(cluster: Cluster) -> None:
    with cluster.units({"roam.service": f"[X-Synod]\nNodes=node1 node2\n{SERVICE}"}):
        cluster.ok("node3", "systemctl", "start", "roam.service")
        (first,) = where(cluster, "roam.service")
        other = "node2" if first == "node1" else "node1"
        cluster.ok(first, "rm", "/etc/systemd/system/roam.service")  # a file in /etc cannot be masked
        cluster.lab.write(
            first, "/usr/lib/systemd/system/roam.service", f"[X-Synod]\nNodes=node1 node2\n{SERVICE}"
        )
        cluster.ok(first, "systemctl", "daemon-reload")
        try:
            cluster.ok(first, "systemctl", "mask", "--now", "roam.service")
            cluster.wait(lambda: cluster.active("roam.service") == [other], "roam runs elsewhere")
            assert cluster.show("roam.service")["desired"] == "started"
        finally:
            cluster.ok(first, "systemctl", "unmask", "roam.service")
            cluster.ok(first, "rm", "-f", "/usr/lib/systemd/system/roam.service")


# Two nodes


@WITH_SPARES
def test_two_machines_both_vote_and_can_leave(cluster: Cluster) -> None:
    token = cluster.ok("node4", "synodctl", "init", "--name", "two", "--address", "10.77.0.4").split()[-2]
    cluster.ok("node5", "synodctl", "join", "node4", "--token", token)
    rows = cluster.ok("node5", "synodctl", "list-nodes", "--no-legend").splitlines()
    assert [row.split()[0] for row in rows] == ["node4", "node5"]
    cluster.wait(
        lambda: [row["role"] for row in cluster.ask("node5", "list-nodes")[1]] == ["voter", "voter"],
        "both nodes vote",
    )
    cluster.ok("node5", "synodctl", "leave")
    cluster.ok("node4", "synodctl", "leave")
    assert cluster.ask("node4", "status")[0] == cluster.ask("node5", "status")[0] == 6


@WITH_SPARES
@pytest.mark.parametrize("can_connect", [True, False])
def test_a_join_behind_a_firewall_says_if_the_log_has_not_come(cluster: Cluster, can_connect: bool) -> None:
    """A node that accepts no connection opens the stream itself, if the firewall lets it."""

    def nft(rules: str) -> None:
        subprocess.run(["nsenter", f"-t{cluster.lab.pid('node5')}", "-n", "nft", rules], check=True)

    token = cluster.ok("node4", "synodctl", "init", "--name", "two", "--address", "10.77.0.4").split()[-2]
    nft("table inet wall { chain calls { type filter hook input priority 0; tcp dport 8470 drop; }; }")
    try:
        if not can_connect:
            rule = "tcp dport 8470 tcp flags syn limit rate over 1/hour burst 1 packets drop"
            nft(f"table inet wall {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}")
        joined = cluster.run("node5", "synodctl", "join", "node4", "--token", token)
    finally:
        nft("delete table inet wall")
    cluster.wait(lambda: cluster.states("node5").get("node5") == "online", "the log has come")
    cluster.ok("node5", "synodctl", "leave")
    cluster.ok("node4", "synodctl", "leave")
    assert joined.returncode == 0
    assert ("has not received the cluster's log yet" in joined.stderr) != can_connect


# Templates and other types


def test_instances_of_a_template(cluster: Cluster) -> None:
    with cluster.units(
        {"worker@.service": f"[X-Synod]\nNodes=node2\nRequires=db.service\nAfter=db.service\n{SERVICE}"}
    ):
        cluster.ok("node3", "systemctl", "start", "worker@a.service", "worker@b.service")
        assert cluster.active("worker@a.service") == cluster.active("worker@b.service") == ["node2"]
        assert cluster.last("node1", "db.service", STARTED) <= cluster.last(
            "node2", "worker@a.service", STARTED
        )
        cluster.ok("node1", "synodctl", "stop", "--wait", "worker@a.service")
        assert cluster.active("worker@b.service") == ["node2"]
        cluster.ok("node1", "systemctl", "stop", "db.service")
        assert cluster.active("worker@b.service") == []
        cluster.ok("node1", "synodctl", "stop", "--wait", "worker@b.service")


def test_targets_and_mounts(cluster: Cluster) -> None:
    units = {
        "app.target": "[X-Synod]\nRequires=web.service\nNodes=node3\n",
        "mnt-data.mount": "[X-Synod]\nNodes=node2\n[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/mnt/data\n",
        "user.service": f"[X-Synod]\nRequires=mnt-data.mount\nAfter=mnt-data.mount\nNodes=node1\n{SERVICE}",
    }
    with cluster.units(units):
        cluster.ok("node1", "systemctl", "start", "app.target")
        assert cluster.active("app.target") == ["node3"]
        assert cluster.active("web.service") == ["node2"]
        cluster.ok("node1", "systemctl", "stop", "db.service")
        assert cluster.active("web.service") == cluster.active("app.target") == []

        cluster.ok("node3", "systemctl", "start", "user.service")
        assert (cluster.active("mnt-data.mount"), cluster.active("user.service")) == (["node2"], ["node1"])
        cluster.ok("node2", "systemctl", "stop", "mnt-data.mount")
        assert cluster.active("user.service") == cluster.active("mnt-data.mount") == []
