# SPDX-License-Identifier: LGPL-2.1-or-later
"""Seven nodes in two tiers, with the default lease: units on children, and the faults of both tiers.

node1 to node3 vote. front on node5 requires store, which runs on node4 or node7. Commands run on node6.
"""

import pytest

from harness.cluster import Cluster, at_once
from synod.base.exits import ExitStatus
from synod.lab import machine
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=7), needs(varying=("preferred_parent",))]

MEMBERS = tuple(f"node{number}" for number in range(1, 8))
VOTERS, CHILDREN = MEMBERS[:3], MEMBERS[3:]
CLIENT = "node6"
"""A learner, which may administer the cluster. The other children are satellites."""
PARENTS = {"node4": "node1", "node5": "node2", CLIENT: "node3", "node7": "node3"}
STORE, FRONT = "store.service", "front.service"
SERVICE = """[Service]
ExecStartPre=/bin/sh -c 'date +%%s%%N >/var/lib/%N.starting; sleep 0.3; date +%%s%%N >/var/lib/%N.started'
ExecStart=/bin/sleep infinity
ExecStop=/bin/sh -c 'date +%%s%%N >/var/lib/%N.stopping; sleep 0.3; date +%%s%%N >/var/lib/%N.stopped'
[X-Synod]
"""
UNITS = {
    STORE: f"{SERVICE}Nodes=node4 node7\n",
    FRONT: f"{SERVICE}Nodes=node5\nRequires={STORE}\nAfter={STORE}\n",
}


@pytest.fixture(scope="module")
def formed(module_lab: Cluster) -> Cluster:
    cluster = module_lab

    def join(node: str) -> None:
        role = "voter" if node in VOTERS else "automatic" if node == CLIENT else "satellite"
        token = cluster.request("node1", "token")["token"]
        cluster.ok(node, "synodctl", "join", "node1", "--token", token, "--role", role)

    cluster.members = MEMBERS
    cluster.ok("node1", "synodctl", "init", "--name", "tiers", "--address", "10.77.0.1")
    at_once(join, VOTERS[1:])
    cluster.wait(lambda: len(cluster.status("node1")["voters"]) == len(VOTERS), "three nodes vote")
    cluster.ok("node1", "synodctl", "set-role", "node1", "voter")
    at_once(join, CHILDREN)
    cluster.wait(lambda: tuple(parents(cluster)) == CHILDREN, "all children have parents", poll=0.2)
    cluster.place(UNITS, CHILDREN)
    return cluster


@pytest.fixture
def seven(formed: Cluster) -> Cluster:
    """All nodes are online, the children have the PARENTS, and both units run."""
    formed.repair()
    formed.wait(lambda: formed.state("node1").mesh == VOTERS, "a voter that was shut down has its vote back")
    for child, parent in PARENTS.items():
        assert formed.ask("node1", "set-parent", nodes=[child], parent=parent)[0] == 0
    formed.wait(lambda: parents(formed) == PARENTS, "the children have their parents", poll=0.2)
    formed.ok(CLIENT, "systemctl", "start", FRONT)
    return formed


def parents(cluster: Cluster, node: str = CLIENT) -> dict[str, str]:
    return {row["name"]: row["parent"] for row in cluster.request(node, "list-nodes") if row["parent"]}


def streams(cluster: Cluster, node: str) -> list[str]:
    """Return the peer of each TCP connection of a node."""
    lines = cluster.ok(node, "ss", "-Htn", "state", "established").splitlines()
    return sorted(f"node{line.rpartition(':')[0].rstrip(']').rpartition('.')[2]}" for line in lines)


def hosts(cluster: Cluster) -> tuple[str, str]:
    """Return the node that runs store, and the other node that may run it."""
    (home,) = cluster.show(STORE, CLIENT)["placed_on"]
    return home, "node7" if home == "node4" else "node4"


def invocations(cluster: Cluster) -> tuple[str, str]:
    places = (hosts(cluster)[0], STORE), ("node5", FRONT)
    assert all(cluster.systemctl(node, "is-active", unit) == 0 for node, unit in places)
    return cluster.invocation(*places[0]), cluster.invocation(*places[1])


def stamp(cluster: Cluster, node: str, name: str) -> int:
    return int((machine.disk(cluster.lab.state, node) / "upper/var/lib" / name).read_text())


def assert_ordered(cluster: Cluster, old: str, new: str) -> None:
    """Wait for front. It must have stopped before store on ``old``, and started after store on ``new``."""
    cluster.wait(lambda: cluster.systemctl("node5", "is-active", FRONT) == 0, "front is active")
    steps = [
        ("node5", "front.stopped"),
        (old, "store.stopping"),
        (old, "store.stopped"),
        (new, "store.starting"),
        (new, "store.started"),
        ("node5", "front.starting"),
    ]
    assert sorted(steps, key=lambda step: stamp(cluster, *step)) == steps


def test_a_child_has_one_stream_and_an_idle_child_no_lease(seven: Cluster) -> None:
    for child, parent in PARENTS.items():
        seven.wait(lambda c=child, p=parent: streams(seven, c) == [p], f"{child} has one stream")
    assert streams(seven, "node3") == ["node1", "node2", "node6", "node7"]
    assert seven.ok(CLIENT, "synodctl", "is-healthy") == "SYNOD OK: no problems"
    shown = seven.ok(CLIENT, "synodctl", "status")
    assert "Parent: node3\n" in shown
    assert "Lease: not needed" in shown
    assert seven.status("node5")["lease"] == "valid"


def test_jobs_are_ordered_between_children_of_different_parents(seven: Cluster) -> None:
    old, _ = hosts(seven)
    seven.ok(CLIENT, "synodctl", "stop", "--wait", STORE)
    seven.ok(CLIENT, "systemctl", "start", FRONT)
    (home, other), before = hosts(seven), invocations(seven)
    assert_ordered(seven, old, home)
    seven.ok(CLIENT, "synodctl", "restart", STORE)
    assert_ordered(seven, home, home)
    assert set(invocations(seven)).isdisjoint(before)
    seven.ok(CLIENT, "synodctl", "move", "--wait", STORE, other)
    assert_ordered(seven, home, other)


def test_set_parent_moves_children_and_touches_no_unit(seven: Cluster) -> None:
    before = invocations(seven)
    done = seven.run(CLIENT, "synodctl", "set-parent", "node4", "node5", "node3")
    assert (done.returncode, done.stderr) == (0, "Attached to node3: node4, node5.\n")
    seven.ok(CLIENT, "synodctl", "set-parent", "--avoid", "node3", "node2")
    assert parents(seven) == dict.fromkeys(CHILDREN, "node1")
    assert seven.run(CLIENT, "synodctl", "set-parent", "--avoid", "node1").returncode == ExitStatus.REFUSED
    seven.ok(CLIENT, "synodctl", "set-parent", "--reset", "node2", "node3")
    seven.wait(lambda: parents(seven) == dict.fromkeys(CHILDREN, "node3"), "the children return")
    assert invocations(seven) == before


def test_apply_reaches_all_nodes_from_a_child(seven: Cluster) -> None:
    text = "[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\nInstances=all\n"
    seven.lab.write(CLIENT, "/root/each.service", text)
    seven.ok(CLIENT, "synodctl", "apply", "--all-nodes", "/root/each.service")
    seven.ok(CLIENT, "synodctl", "start", "--wait", "each.service")
    seven.wait(lambda: tuple(seven.active("each.service")) == MEMBERS, "it runs on all nodes")


def test_a_new_agent_of_a_child_or_a_parent_touches_no_unit(seven: Cluster) -> None:
    before = invocations(seven)
    for node in ("node5", "node2", CLIENT):
        seven.ok(node, "systemctl", "restart", "synod.service")
        seven.settle()
    assert invocations(seven) == before


def test_the_power_loss_of_a_parent_touches_no_unit(seven: Cluster) -> None:
    before, leader = invocations(seven), seven.leader()
    seven.ok(CLIENT, "synodctl", "set-parent", *CHILDREN, leader)
    seven.cut_power(leader)
    seven.wait(lambda: seven.states(CLIENT)[leader] in ("lost", "fenced"), "the parent is lost", poll=0.2)
    assert tuple(parents(seven)) == CHILDREN
    assert leader not in parents(seven).values()
    seven.repair()
    assert invocations(seven) == before


def test_an_idle_child_takes_over_from_a_child_within_the_bound(seven: Cluster) -> None:
    home, other = hosts(seven)
    (bound,) = (row["lease_usec"] for row in seven.request(CLIENT, "bounds") if row["unit"] == STORE)
    seven.cut_power(home)
    seven.wait(lambda: seven.systemctl(other, "is-active", STORE) == 0, "store is taken over", 30, poll=0.5)
    assert 0 < stamp(seven, other, "store.starting") // 1000 - seven.losses[-1].usec < bound


def test_a_child_and_its_parent_shut_down_together_and_return(seven: Cluster) -> None:
    home, other = hosts(seven)
    nodes = {home, PARENTS[home]}
    at_once(lambda node: seven.run(node, "systemctl", "poweroff"), nodes)
    seven.wait(lambda: nodes.isdisjoint(seven.on()), "both are off", 60, poll=0.2)
    assert_ordered(seven, home, other)
    seven.wait(lambda: {seven.states(CLIENT)[node] for node in nodes} == {"off"}, "both are listed as off")
    before = invocations(seven)
    seven.repair()
    assert invocations(seven) == before


def test_poweroff_from_a_child_stops_in_order_and_all_returns(seven: Cluster) -> None:
    home, _ = hosts(seven)
    seven.ok(CLIENT, "synodctl", "poweroff", "--all")
    seven.wait(lambda: not seven.on(), "all nodes are off", 60, poll=0.2)
    seven.repair()
    seven.wait(lambda: seven.show(STORE, CLIENT)["placed_on"], "store is placed")
    assert_ordered(seven, home, hosts(seven)[0])
    for node in MEMBERS:
        assert "still lists units" not in seven.ok(node, "journalctl", "-b", "-1", "-u", "synod.service")


def test_five_members_return_to_a_single_tier(seven: Cluster) -> None:
    """This test is the last, because it removes members."""
    before = invocations(seven)
    for node in (hosts(seven)[1], "node2"):
        seven.ok(node, "synodctl", "leave", "--yes")
        seven.members = tuple(name for name in seven.members if name != node)
    others = [name for name in seven.members if name != "node5"]
    seven.wait(lambda: streams(seven, "node5") == others, "node5 has streams to all members", poll=0.2)
    seven.settle()
    assert "PARENT" not in seven.ok("node5", "synodctl", "list-nodes")
    assert invocations(seven) == before
