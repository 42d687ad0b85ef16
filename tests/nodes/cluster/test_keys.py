# SPDX-License-Identifier: LGPL-2.1-or-later
"""Six nodes in two tiers: joins through any member, rotations of the gossip key, and a child's renewal."""

import datetime
from dataclasses import replace

import pytest

from harness.cluster import Cluster, at_once
from synod.base.exits import ExitStatus
from synod.net.authority import NODE_DAYS, renew
from synod.net.keychain import Stage, load_ring
from synod.net.keys import load_authority, load_identity, save_identity
from tests.nodes.cluster.test_certificates import KEYS, is_renewed
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=6)]

MEMBERS = tuple(f"node{number}" for number in range(1, 7))
WITNESS, SATELLITE = "node2", "node3"
JOINS = {
    WITNESS: ("node1", "witness"),
    SATELLITE: (WITNESS, "satellite"),
    "node4": (SATELLITE, "automatic"),
    "node5": (SATELLITE, "satellite"),
    "node6": (SATELLITE, "satellite"),
}
"""The member through which each node joins, and its role."""


@pytest.fixture(scope="module")
def six(module_lab: Cluster) -> Cluster:
    cluster = module_lab

    def join(node: str) -> None:
        (member, role), token = JOINS[node], cluster.request("node1", "token")["token"]
        cluster.ok(node, "synodctl", "join", member, "--token", token, "--role", role)

    cluster.members = MEMBERS
    cluster.ok("node1", "synodctl", "init", "--name", "keys", "--address", "10.77.0.1")
    join(WITNESS)
    join(SATELLITE)
    at_once(join, MEMBERS[3:])
    cluster.settle()
    cluster.wait(lambda: len(cluster.status("node1")["voters"]) == 3, "three nodes vote")
    cluster.wait(
        lambda: sum(bool(row["parent"]) for row in cluster.request("node1", "list-nodes")) == 3,
        "the other nodes are children",
    )
    return cluster


def generation(cluster: Cluster) -> int:
    return load_ring(cluster.path("node1", KEYS)).generation


def wait_for_key(cluster: Cluster, wanted: int) -> None:
    def is_everywhere() -> bool:
        rings = {load_ring(cluster.path(node, KEYS)) for node in cluster.members}
        return [(ring.generation, ring.stage) for ring in rings] == [(wanted, Stage.RETIRED)]

    def is_shown() -> bool:
        return {row["key_generation"] for row in cluster.request("node1", "list-nodes")} == {str(wanted)}

    cluster.wait(is_everywhere, f"all nodes have stored only key generation {wanted}", 40)
    cluster.wait(is_shown, f"list-nodes shows key generation {wanted}", 30)


def test_a_rotation_rejects_no_datagram(six: Cluster) -> None:
    wait_for_key(six, old := generation(six))
    rejected = [six.status(node)["gossip"]["rejected"] for node in MEMBERS]
    assert six.ask(SATELLITE, "rotate-keys")[0] == ExitStatus.REFUSED
    done = six.run("node4", "synodctl", "rotate-keys")
    assert done.returncode == 0, done
    assert done.stderr.endswith(f"All nodes use key generation {old + 1}.\n")
    wait_for_key(six, old + 1)
    assert [six.status(node)["gossip"]["rejected"] for node in MEMBERS] == rejected
    assert not any(row["suspected_by"] for row in six.request("node1", "list-nodes"))


def test_a_child_that_was_down_gets_the_key_and_a_new_certificate(six: Cluster) -> None:
    old, directory = generation(six), six.path("node5", KEYS)
    six.ok("node5", "systemctl", "stop", "synod.service")
    identity, authority = load_identity(directory), load_authority(six.path("node1", KEYS))
    assert authority is not None
    then = datetime.datetime.now(datetime.UTC) - datetime.timedelta(NODE_DAYS + 9)
    expired = renew(authority, identity.certificate_pem, then)
    save_identity(directory, replace(identity, certificate_pem=expired))
    done = six.run("node1", "synodctl", "rotate-keys")
    six.ok("node5", "systemctl", "start", "synod.service")
    assert (done.returncode, "was not confirmed by node5." in done.stderr) == (0, True), done
    wait_for_key(six, old + 1)
    six.wait(lambda: is_renewed(six, "node5"), "node5 has renewed its certificate", 30)


def test_a_rotation_survives_the_death_of_the_leaders_agent(six: Cluster) -> None:
    old, leader = generation(six), six.leader()
    command = six.begin("node4" if leader == "node1" else "node1", "synodctl", "rotate-keys")
    six.wait(lambda: load_ring(six.path(leader, KEYS)).stage is not Stage.RETIRED, "the rotation has begun")
    six.kill_agent(leader)
    assert six.finish(command, 60)[0] == 0
    wait_for_key(six, old + 1)


def test_a_removal_replaces_the_key(six: Cluster) -> None:
    six.settle()
    old = generation(six)
    six.ok("node6", "synodctl", "leave")
    six.members = MEMBERS[:-1]
    six.wait(lambda: six.ask("node1", "remove", node="node6")[0] == 0, "node6 is removed")
    wait_for_key(six, old + 1)
