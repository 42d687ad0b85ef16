# SPDX-License-Identifier: LGPL-2.1-or-later
"""Copies, new addresses and a recovery are detected although most members have no stream to each other."""

import pytest

from harness.cluster import NODES, Cluster, join_all
from tests.nodes.cluster.test_recovery import wait_superseded
from tests.nodes.labs import needs
from tests.nodes.network.test_links import join, row
from tests.nodes.network.test_renumbering import configure, replace_address, wait_warning

pytestmark = pytest.mark.system

CHILDREN = ("node4", "node5", "node6")
SPARE = "node7"


@needs(nodes=7)
def test_a_copy_of_a_child_then_new_addresses_then_a_recovery(new_lab: Cluster) -> None:
    cluster = new_lab
    join_all(cluster, is_fast=False)
    for node in CHILDREN:
        join(cluster, node, "--role=satellite")
    cluster.wait(lambda: all(row(cluster, node)["parent"] for node in CHILDREN), "there are two tiers")

    image = cluster.ok("node4", "sh", "-c", "tar -C / -cz etc/synod var/lib/synod | base64")
    cluster.ok(SPARE, "sh", "-c", "base64 -d | tar -C / -xz", stdin=image)
    for hidden in ("node4", row(cluster, "node4")["parent"]):
        cluster.lab.cut(SPARE, hidden)
    cluster.ok(SPARE, "systemctl", "restart", "synod.service")
    wait_warning(cluster, "node5", "the member at 10.77.0.4, and a copy at 10.77.0.7")
    assert not cluster.is_quorate(SPARE)
    cluster.lab.kill(SPARE)

    replace_address(cluster, "node5", "10.77.0.15")
    wait_warning(cluster, "node5", "set Address=10.77.0.15 in synod.conf")
    for node, address in (("node5", "10.77.0.15"), ("node2", "10.77.0.12")):
        replace_address(cluster, node, address)
        configure(cluster, node, address)
        wait_warning(cluster, "node6", f"'name': '{node}', 'address': '{address}'")

    for node in NODES[::2]:
        cluster.cut_power(node)
    cluster.wait(lambda: not any(map(cluster.is_quorate, ("node2", *CHILDREN))), "the quorum is lost")
    cluster.ok("node2", "synodctl", "recover", "--force", "--yes")
    for node in CHILDREN:
        wait_superseded(cluster, node)
