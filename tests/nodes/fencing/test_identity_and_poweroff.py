# SPDX-License-Identifier: LGPL-2.1-or-later
"""A clone is refused, and no orderly shutdown of the whole cluster resets a node."""

import pytest

from harness.cluster import NODES, Cluster, join_all
from synod.lab import machine
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=4)]

SERVICE = """[Service]
ExecStartPre=/bin/rm -f /var/lib/%N.stopped
ExecStart=/bin/sleep infinity
ExecStop=/bin/sh -c 'date +%%s%%N >/var/lib/%N.stopping; sleep {seconds}; date +%%s%%N >/var/lib/%N.stopped'
[X-Synod]
{keys}
"""
SLOW_SEC = 6
"""Longer than the lease of the tests, and than each wait of a shutdown."""
UNITS = {
    "store.service": SERVICE.format(seconds=SLOW_SEC, keys="Prefer=node1:100"),
    "front.service": SERVICE.format(
        seconds=1, keys="Prefer=node2:100\nRequires=store.service\nAfter=store.service"
    ),
}
SPARE = "node4"


@pytest.fixture(scope="module")
def trio(module_lab: Cluster) -> Cluster:
    """Three members that run store and front, and a spare machine."""
    cluster = module_lab
    join_all(cluster)
    cluster.place(UNITS)
    cluster.ok("node3", "synodctl", "start", "--wait", "front.service")
    return cluster


def stamp(cluster: Cluster, node: str, name: str) -> int:
    """Return when a unit's stop began or ended, from the disk of a node that is off."""
    return int((machine.disk(cluster.lab.state, node) / "upper/var/lib" / name).read_text())


def boot_again(cluster: Cluster) -> None:
    cluster.power_on()
    cluster.wait(lambda: len(cluster.active("front.service")) == 1, "the units are back")
    cluster.settle()


def test_a_clone_stands_aside_and_status_names_both_addresses(trio: Cluster) -> None:
    before = trio.invocation("node1", "store.service")
    trio.ok(SPARE, "systemctl", "stop", "synod.service")
    image = trio.ok("node1", "sh", "-c", "tar -C / -cz etc/synod var/lib/synod | base64")
    trio.ok(SPARE, "sh", "-c", "base64 -d | tar -C / -xz", stdin=image)
    trio.write_units(UNITS, [SPARE])
    trio.ok(SPARE, "systemctl", "start", "synod.service")
    text = "'node1': the member at 10.77.0.1, and a copy at 10.77.0.4"
    trio.wait(lambda: text in trio.ok("node2", "synodctl", "status"), "status names both")
    assert "this machine is a copy of 'node1'" in trio.run(SPARE, "synodctl", "status").stderr
    assert trio.systemctl(SPARE, "start", "store.service") != 0
    assert trio.invocation("node1", "store.service") == before
    assert set(trio.states().values()) == {"online"}
    trio.ok(SPARE, "synodctl", "leave", "--force")
    trio.lab.kill(SPARE)


def test_synodctl_poweroff_stops_in_order_and_all_returns(trio: Cluster) -> None:
    done = trio.run("node3", "synodctl", "poweroff", "--all")
    assert (done.returncode, done.stderr) == (0, "Powering off node1, node2, node3.\n")
    trio.wait(lambda: not trio.on(), "all nodes are off", timeout=60)
    assert stamp(trio, "node2", "front.stopped") < stamp(trio, "node1", "store.stopping")
    assert stamp(trio, "node1", "store.stopping") < stamp(trio, "node1", "store.stopped")
    boot_again(trio)
    for node in NODES:
        journal = trio.ok(node, "journalctl", "-b", "-1", "-u", "synod.service")
        assert "still lists units" not in journal
        assert " is lost" not in journal


def test_the_last_node_outlives_the_planned_loss_of_the_quorum(trio: Cluster) -> None:
    trio.ok("node3", "synodctl", "stop", "--wait", "front.service")
    (last,) = trio.active("store.service")
    for node in sorted(NODES, key=lambda node: node == last):
        trio.run(node, "systemctl", "poweroff")
        trio.wait(lambda node=node: node not in trio.on(), f"{node} is off", timeout=60)
    assert stamp(trio, last, "store.stopping") < stamp(trio, last, "store.stopped")
