# SPDX-License-Identifier: LGPL-2.1-or-later
"""Each procedure of synod-operations(7) works as written, with the default settings."""

import shutil
import time
from collections.abc import Iterator

import pytest

from harness.builds import DEBS, copy_packages
from harness.cluster import NODES, Cluster, clock, join_all
from harness.examples.document import following, read_blocks
from harness.witness.copies import overlaps
from synod.lab import machine
from tests.nodes.labs import deb, needs
from tests.paths import ROOT

pytestmark = [pytest.mark.system, needs(nodes=4, on_reset="boot")]

PROCEDURES = read_blocks(ROOT / "man/synod-operations.7.rst")
UNIT = "app.service"
BACKUP = "/var/backups/synod.backup"
OUTAGE_SEC = 15
"""Longer than the default lease."""
RAISE_VERSION = f"""cd /root
for old in {DEBS}/*.deb; do
    dpkg-deb --raw-extract $old new
    sed -i '/^Version:/s/$/+1/; /^Depends:/s/(= [^)]*/&+1/g' new/DEBIAN/control
    dpkg-deb -Znone --build new .
    rm -r new
done
"""


@pytest.fixture
def site(new_lab: Cluster) -> Iterator[Cluster]:
    """Three voters with a unit on node1, and a fourth machine. The unit must never run twice."""
    cluster = new_lab
    since, cluster.wait_sec = clock(), 60
    join_all(cluster, is_fast=False)
    text = "[X-Synod]\nPrefer=node1:10\n[Service]\nExecStart=sleep infinity\n"
    cluster.lab.write("node1", f"/root/{UNIT}", text)
    cluster.ok("node1", "synodctl", "apply", "--all-nodes", f"/root/{UNIT}")
    cluster.ok("node1", "synodctl", "set-attribute", "node1", "rack", "7")
    cluster.ok("node1", "systemctl", "start", UNIT)
    assert cluster.active(UNIT) == ["node1"]
    yield cluster
    cluster.members = cluster.lab.state.nodes
    assert overlaps(cluster.copies([UNIT], since)) == []


def follow(cluster: Cluster, title: str, node: str = "node1") -> None:
    """Run a procedure of one block, with ``node`` in the place of node1."""
    with following(cluster, [block.replace("node1", node) for block in PROCEDURES[title]]) as run_next:
        run_next()


def move_to(cluster: Cluster, node: str) -> None:
    cluster.wait(lambda: node in cluster.show(UNIT, node).get("reports", ()), f"{node} has the unit")
    cluster.ok(node, "synodctl", "move", "--wait", UNIT, node)
    assert cluster.systemctl(node, "is-active", UNIT) == 0


def test_every_procedure_is_tested(request: pytest.FixtureRequest) -> None:
    assert [title for title in PROCEDURES if f'"{title}"' not in request.path.read_text()] == []


def test_members(site: Cluster) -> None:
    follow(site, "Add a node")
    move_to(site, "node4")
    follow(site, "Remove a node")
    site.wait(lambda: site.active(UNIT), "the unit runs on a member")
    assert list(site.states("node1")) == list(NODES)

    site.cut_power("node3")
    site.wait(lambda: site.states("node1")["node3"] in ("lost", "fenced"), "node3 is lost")
    with following(site, PROCEDURES["Replace a node"]) as run_next:
        run_next()
        shutil.rmtree(machine.disk(site.lab.state, "node3"))
        site.lab.machine("node3").format()
        site.lab.boot("node3")
        run_next()
    move_to(site, "node3")
    site.wait(lambda: site.status()["voters"] == list(NODES), "all nodes vote")

    move_to(site, "node2")
    invocation = site.invocation("node2", UNIT)
    follow(site, "Renumber a node")
    site.ok("node2", "sh", "-ec", "ip -4 address flush dev eth0; ip address add 10.77.0.12/24 dev eth0")
    site.ok("node2", "synodctl", "set-attribute", "node2", "rack", "8")
    site.settle()
    assert site.invocation("node2", UNIT) == invocation


def test_work_that_stops_no_unit(site: Cluster) -> None:
    invocation = site.invocation("node1", UNIT)
    for node in NODES:
        copy_packages(site, node, deb())
        site.ok(node, "sh", "-ec", RAISE_VERSION)
        agent = site.agent(node)
        follow(site, "Rolling upgrade", node)
        assert site.agent(node) != agent
    with following(site, PROCEDURES["Network maintenance"]) as run_next:
        run_next()
        with site.isolated(NODES):
            time.sleep(OUTAGE_SEC)
        run_next()
    site.wait(lambda: site.armed() == ["node1"], "node1 uses its watchdog again")
    assert (site.active(UNIT), site.invocation("node1", UNIT)) == (["node1"], invocation)


def test_reboots(site: Cluster) -> None:
    for node in NODES:
        init = site.path(node, "/")
        blocks = [block.replace("node1", node) for block in PROCEDURES["Rolling reboot"]]
        with following(site, blocks) as run_next:
            run_next()
            assert any(site.systemctl(other, "is-active", UNIT) == 0 for other in NODES if other != node)
            site.wait(lambda init=init: not init.exists(), f"{node} shuts down")
            site.lab.wait_booted(node)
            run_next()
    follow(site, "Stop everything")
    site.wait(lambda: not site.on(), "all machines are off")
    site.power_on(NODES[1:])
    site.wait(lambda: site.active(UNIT), "the unit runs again")


def test_disasters(site: Cluster) -> None:
    with following(site, PROCEDURES["Backup"]) as run_next:
        run_next()
        site.stop(UNIT)
        run_next()
    site.wait(lambda: site.active(UNIT), "the restore starts the unit")
    shutil.copy(site.path("node1", BACKUP), site.path("node4", BACKUP))

    site.cut_power("node2")
    site.cut_power("node3")
    site.wait(lambda: not site.active(UNIT), "node1 stops the unit")
    with following(site, PROCEDURES["Loss of the majority"]) as run_next:
        run_next()
        site.wait(lambda: site.active(UNIT), "node1 starts the unit")
        assert site.ok("node1", "synodctl", "get-attribute", "node1", "rack") == "7"
        site.lab.boot("node2")
        run_next()
        run_next()
    move_to(site, "node2")

    site.cut_power("node1")
    site.cut_power("node2")
    follow(site, "Loss of all nodes")
    site.wait(lambda: site.systemctl("node4", "is-active", UNIT) == 0, "node4 starts the unit")
