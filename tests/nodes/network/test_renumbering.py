# SPDX-License-Identifier: LGPL-2.1-or-later
"""Members keep their membership when their addresses change, and a clone cannot do the same."""

import pytest

from harness.cluster import NODES, Cluster, at_once, join_all
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=4, in_order=True)]

SETTING = "/etc/synod/synod.conf.d/address.conf"
SPARE = "node4"


@pytest.fixture(scope="module")
def trio(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    join_all(cluster, is_fast=False)
    return cluster


def configure(cluster: Cluster, node: str, address: str) -> None:
    cluster.lab.write(node, SETTING, f"[Cluster]\nAddress={address}\n")
    cluster.ok(node, "systemctl", "restart", "synod.service")


def replace_address(cluster: Cluster, node: str, address: str) -> None:
    cluster.ok(node, "sh", "-c", f"ip -4 address flush dev eth0; ip address add {address}/24 dev eth0")


def renumber(cluster: Cluster, addresses: dict[str, str]) -> None:
    at_once(lambda node: cluster.ok(node, "systemctl", "stop", "synod.service"), addresses)
    at_once(lambda node: replace_address(cluster, node, addresses[node]), addresses)
    at_once(lambda node: configure(cluster, node, addresses[node]), addresses)


def wait_listed(cluster: Cluster, addresses: dict[str, str]) -> None:
    def is_listed(node: str) -> bool:
        rows = cluster.request(node, "list-nodes")
        online = {row["name"]: row["address"] for row in rows if row["state"] == "online"}
        return len(online) == len(NODES) and addresses.items() <= online.items()

    cluster.wait(lambda: all(map(is_listed, NODES)), f"all are online, with {addresses}", poll=0.5)


def wait_warning(cluster: Cluster, node: str, text: str) -> None:
    cluster.wait(lambda: text in str(cluster.status(node)), f"{node} warns: {text}", poll=0.5)


def test_a_clone_with_its_own_address_setting_does_not_replace_a_member(trio: Cluster) -> None:
    image = trio.ok("node1", "sh", "-c", "tar -C / -cz etc/synod var/lib/synod | base64")
    trio.ok(SPARE, "sh", "-c", "base64 -d | tar -C / -xz", stdin=image)
    trio.ok(SPARE, "ip", "route", "add", "unreachable", "10.77.0.1")
    configure(trio, SPARE, "10.77.0.4")
    wait_warning(trio, SPARE, "is connected to another machine that runs as 'node1'")
    assert not trio.is_quorate(SPARE)
    trio.lab.kill(SPARE)
    wait_listed(trio, {"node1": "10.77.0.1"})


def test_a_wrong_setting_changes_nothing_and_a_second_address_stops_nothing(trio: Cluster) -> None:
    unit = "[X-Synod]\nNodes=node2\n[Service]\nExecStart=/bin/sleep infinity\n"
    trio.place({"store.service": unit})
    trio.ok("node1", "synodctl", "start", "--wait", "store")
    before = trio.invocation("node2", "store.service")
    configure(trio, "node2", "10.77.0.12")
    wait_warning(trio, "node2", "it does not answer at 10.77.0.12")
    wait_listed(trio, {"node2": "10.77.0.2"})
    trio.ok("node2", "ip", "address", "add", "10.77.0.12/24", "dev", "eth0")
    wait_listed(trio, {"node2": "10.77.0.12"})
    replace_address(trio, "node2", "10.77.0.12")
    trio.wait(lambda: not trio.run("node2", "synodctl", "undrain", "node2").returncode, "node2 commits")
    assert trio.invocation("node2", "store.service") == before
    trio.ok("node1", "synodctl", "stop", "--wait", "store")


def test_a_node_with_a_new_address_says_what_to_set(trio: Cluster) -> None:
    replace_address(trio, "node1", "10.77.0.11")
    wait_warning(trio, "node1", "set Address=10.77.0.11 in synod.conf")
    configure(trio, "node1", "10.77.0.11")
    wait_listed(trio, {"node1": "10.77.0.11"})


def test_two_nodes_find_each_other_through_the_third(trio: Cluster) -> None:
    addresses = {"node1": "10.77.0.21", "node3": "10.77.0.23"}
    renumber(trio, addresses)
    wait_listed(trio, addresses)


def test_all_nodes_find_each_other_by_name(trio: Cluster) -> None:
    addresses = {node: f"10.77.0.3{node[-1]}" for node in NODES}
    renumber(trio, addresses)
    wait_warning(trio, "node1", "it needs an answer from node2, node3")
    trio.everywhere("sed", "-i", r"s/^10.77.0.\([123]\) /10.77.0.3\1 /", "/etc/hosts")
    wait_listed(trio, addresses)
