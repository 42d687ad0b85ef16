# SPDX-License-Identifier: LGPL-2.1-or-later
"""An address with AllowOverlap=yes on two machines, as a client on their network sees it."""

import pytest

from harness.cluster import Cluster, join_pair
from synod.base.usec import USEC_PER_SEC
from synod.engine.floating.contacts import BOOT_USEC
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=2)]

ADDRESS = "10.77.0.160"
UNIT = f"synod-address@{ADDRESS}-24.service"
SERVER = """import socket
server = socket.create_server(("", 8080))
while True:
    with server.accept()[0] as client:
        client.sendall(socket.gethostname().encode())
"""
CLIENT = f"import socket; print(socket.create_connection(('{ADDRESS}', 8080), 0.5).recv(99).decode())"
UNITS = {
    "front.service": "[X-Synod]\nInstances=all\n[Service]\nExecStart=/usr/bin/python3 -IS /etc/front.py\n",
    f"{UNIT}.d/test.conf": (
        "[X-Synod]\nAllowOverlap=yes\nPrefer=node1:10\n"
        "Requires=front.service\nAfter=front.service\nColocateWith=front.service\n"
    ),
}


def answer(cluster: Cluster) -> str:
    """Return the node that answers the client, or ""."""
    return cluster.lab.outside(("/usr/bin/python3", "-ISc", CLIENT), check=False).stdout.strip()


def served_by(cluster: Cluster, node: str, timeout: float = 60) -> None:
    """Wait until only this node's kernel has the address, and the client reaches its server there."""

    def is_served() -> bool:
        holders = [one for one in cluster.on() if f" {ADDRESS}/" in cluster.ok(one, "ip", "address")]
        return holders == [node] and answer(cluster) == node

    cluster.wait(is_served, f"only {node} has the address, and serves the client", timeout, poll=0.3)


def serve(cluster: Cluster) -> None:
    """Form the pair, and start the address on node1."""
    join_pair(cluster)
    for node in cluster.members:
        cluster.lab.write(node, "/etc/front.py", SERVER)
    cluster.write_units(UNITS, cluster.members)
    cluster.wait(
        lambda: len(cluster.show(UNIT, "node1").get("reports", ())) == 2, "both nodes have the unit"
    )
    cluster.ok("node2", "synodctl", "verify")
    cluster.ok("node2", "systemctl", "start", UNIT)
    served_by(cluster, "node1")


def test_a_pair_serves_its_client_after_power_losses_a_partition_and_a_boot_alone(new_lab: Cluster) -> None:
    cluster = new_lab
    serve(cluster)

    # The client reaches both machines, and follows the later announcement. node1 has to win it back.
    with cluster.isolated(["node1"]):
        cluster.wait(lambda: cluster.active(UNIT) == ["node1", "node2"], "each part has an instance", 60)
        assert answer(cluster) == "node2"
    cluster.wait(lambda: cluster.active(UNIT) == ["node1"], "the earlier instance is left", 60)
    served_by(cluster, "node1", timeout=5)  # sooner than the client's neighbour entry could expire
    assert cluster.armed() == []

    cluster.settle()
    cluster.cut_power("node1")
    served_by(cluster, "node2")
    cluster.power_on(cluster.members)
    cluster.settle()
    served_by(cluster, "node2")

    for node in cluster.members:
        cluster.cut_power(node)
    cluster.power_on(["node2"])
    served_by(cluster, "node2")
    cluster.power_on(cluster.members)
    cluster.settle()
    cluster.wait(lambda: len(cluster.rows("node1")["front.service"]["placed_on"]) == 2, "node1 can serve")
    cluster.wait(lambda: cluster.state("node1").rows[UNIT].running_on == ["node2"], "node2 has reported it")
    cluster.ok("node1", "synodctl", "move", "--wait", UNIT)
    served_by(cluster, "node1")
    cluster.ok("node1", "systemctl", "stop", UNIT)
    cluster.wait(
        lambda: cluster.rows("node2")[UNIT]["desired"] == "stopped", "the stop applies to both nodes"
    )
    assert cluster.active(UNIT) == []


def test_a_stopped_agent_hands_the_address_over_and_a_removed_node_leaves_it(new_lab: Cluster) -> None:
    cluster = new_lab
    serve(cluster)
    cluster.ok("node1", "systemctl", "stop", "synod.service")
    served_by(cluster, "node2", timeout=15)  # sooner than the wait for an agent ends
    cluster.ok("node1", "systemctl", "start", "synod.service")
    cluster.settle()

    cluster.run("node1", "systemctl", "poweroff", "--no-block")
    cluster.wait(lambda: cluster.on() == ["node2"], "node1 is off")
    cluster.wait(lambda: cluster.run("node2", "synodctl", "remove", "node1").returncode == 0, "the removal")
    cluster.ok("node2", "synodctl", "stop", "--wait", UNIT)
    cluster.power_on(["node1"])
    cluster.stays(lambda: not cluster.active(UNIT), "no node has the address", 2 * BOOT_USEC / USEC_PER_SEC)
    assert "synodctl leave --force" in cluster.run("node1", "synodctl", "status").stdout


def test_a_node_in_degraded_mode_keeps_the_address_until_its_service_ends(new_lab: Cluster) -> None:
    cluster, settings = new_lab, "/run/synod/synod.conf.d/wrong.conf"
    serve(cluster)
    cluster.lab.write("node1", settings, "[Cluster]\nLeaseSec=soon\n")
    assert cluster.systemctl("node1", "restart", "synod.service") != 0
    cluster.wait(lambda: cluster.property("node2", UNIT, "ActiveState") == "failed", "node2 has tried", 60)
    served_by(cluster, "node1", timeout=5)

    cluster.ok("node1", "systemctl", "kill", "--signal=KILL", "front.service")
    served_by(cluster, "node2")

    cluster.ok("node1", "rm", settings)
    cluster.wait(lambda: cluster.active("front.service") == ["node1", "node2"], "node1 has recovered", 60)
    served_by(cluster, "node2")
