# SPDX-License-Identifier: LGPL-2.1-or-later
"""Capacity, zones and affinity on real nodes, as seen through systemctl and ``synodctl why``."""

from collections.abc import Iterator

import pytest

from harness.cluster import NODES, Cluster

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
ZONES = dict(zip(NODES, ("east", "east", "west"), strict=True))
UNITS = {
    "one.service": f"[X-Synod]\nNodes=node1\nUses=memory:6\n{SERVICE}",
    "two.service": f"[X-Synod]\nNodes=node2\nUses=memory:6\n{SERVICE}",
    "late.service": f"[X-Synod]\nUses=memory:5\n{SERVICE}",
    "friend.service": f"[X-Synod]\nPrefer=node3:50\nPreferWith=late.service:100\n{SERVICE}",
    **{f"herd@{number}.service": f"[X-Synod]\nSpread=zone:1\n{SERVICE}" for number in (1, 2, 3)},
}


@pytest.fixture
def sized(cluster: Cluster) -> Iterator[Cluster]:
    """Two nodes with 8 of memory in one zone, and a smaller one in another."""
    values = {"memory": dict(zip(NODES, ("8", "8", "4"), strict=True)), "zone": ZONES}
    for name, found in values.items():
        for node, value in found.items():
            cluster.ok("node1", "synodctl", "set-attribute", node, name, value)
    yield cluster
    for name in values:
        for node in NODES:
            cluster.ok("node1", "synodctl", "set-attribute", node, name, "")


def test_capacity_zones_and_affinity(sized: Cluster) -> None:
    with sized.units(UNITS):
        sized.ok("node3", "systemctl", "start", "one.service", "two.service")
        assert sized.active("one.service") + sized.active("two.service") == ["node1", "node2"]

        sized.ok("node3", "systemctl", "start", "herd@1.service", "herd@2.service")
        places = [node for number in (1, 2) for node in sized.active(f"herd@{number}.service")]
        assert sorted(ZONES[node] for node in places) == ["east", "west"]
        assert sized.systemctl("node3", "start", "herd@3.service") == 1
        told = sized.ok("node3", "synodctl", "why", "herd@3.service")
        assert "Spread=zone:1, and zone=east has reached that limit" in told
        assert "Spread=zone:1, and zone=west has reached that limit" in told

        assert sized.systemctl("node3", "start", "late.service") == 1
        told = sized.ok("node3", "synodctl", "why", "late.service")
        assert "Uses=memory:5, and the node has 2 of 8 left" in told
        assert "Uses=memory:5, and the node has 4 of 4 left" in told
        sized.ok("node3", "systemctl", "start", "friend.service")
        assert (sized.active("late.service"), sized.active("friend.service")) == ([], ["node3"])

        sized.ok("node2", "systemctl", "stop", "two.service")
        sized.wait(lambda: sized.active("late.service") == ["node2"], "it is started where there is room")
        assert sized.active("friend.service") == ["node3"], "what runs stays"
        sized.ok("node3", "synodctl", "stop", "--wait", "friend.service")
        sized.ok("node3", "systemctl", "start", "friend.service")
        assert sized.active("friend.service") == ["node2"]
        told = sized.ok("node3", "synodctl", "why", "friend.service")
        assert "PreferWith=late.service:100, which is placed there" in told
