# SPDX-License-Identifier: LGPL-2.1-or-later
"""Nodes that run different versions of Synod (harness.builds)."""

import re
from collections.abc import Iterator, Mapping

import pytest

from harness.builds import NEWER, NEXT, OLDER, STATE, Build, use
from harness.cluster import NODES, Cluster, join_all
from harness.witness.stamps import copies, install, overlaps
from synod.base.exits import ExitStatus
from tests.nodes.labs import OLD_RELEASE

pytestmark = [pytest.mark.system, OLD_RELEASE]

CARELESS: Build = {}
"""A successor of OLDER that has added the command without raising the level."""
DEFECTIVE: Build = {STATE: {r"( +self\.properties\[command\.name\] =) command\.value": r"\1 'minimal'"}}
"""A build in which the command has another effect."""

DB = "[X-Synod]\nPrefer=node2:100\n[Service]\nType=notify\nExecStart=/usr/local/bin/copy db 0\n"
SET_PROPERTY = ("synodctl", "set-property", "Strategy=balanced")


def form(cluster: Cluster, builds: Mapping[str, Build]) -> None:
    """Form a cluster of these builds, with db on node2."""
    for node, build in builds.items():
        use(cluster, node, build)
        install(cluster.lab, node)
    join_all(cluster)
    cluster.install(db_service=DB)
    cluster.ok("node1", "synodctl", "start", "--wait", "db.service")


def trouble(cluster: Cluster, node: str) -> str:
    """Wait until an agent is in degraded mode, and return the reason."""
    cluster.wait(lambda: "trouble" in (cluster.ask(node, "status")[1] or {}), f"{node} is in degraded mode")
    shown = cluster.run(node, "synodctl", "status")
    assert shown.returncode == ExitStatus.NOT_CONFIGURED
    return shown.stderr


@pytest.fixture
def machines(new_lab: Cluster) -> Iterator[Cluster]:
    """Three machines, none of which may be reset, and on which db must never run twice."""
    cluster = new_lab
    yield cluster
    assert overlaps(copies(cluster.lab, "db")) == []
    assert cluster.on() == list(NODES)


def test_a_downgrade_after_the_level_has_risen_does_not_restart_a_singleton(machines: Cluster) -> None:
    form(machines, dict.fromkeys(NODES, NEWER))
    # The stopped agent has committed "unmanaged", so db keeps running.
    use(machines, "node2", OLDER)
    assert f"the cluster has feature level {NEXT}" in trouble(machines, "node2")
    use(machines, "node2", NEWER)
    machines.settle()
    assert machines.active("db.service") == ["node2"]
    assert [copy.node for copy in copies(machines.lab, "db")] == ["node2"]


def test_an_agent_that_cannot_read_an_entry_stops_its_units_until_its_upgrade(machines: Cluster) -> None:
    form(machines, {"node1": CARELESS, "node2": OLDER, "node3": CARELESS})
    assert machines.leader() == "node1"  # a leader that cannot read a command keeps it out of the log
    machines.ok("node1", *SET_PROPERTY)
    assert re.search(r"entry \d+ of the log cannot be read .* upgrade Synod", trouble(machines, "node2"))
    assert "cannot be read (unknown tag" in machines.journal("node2", "-u", "synod.service", "-p", "err")
    machines.wait(lambda: machines.active("db.service") in (["node1"], ["node3"]), "db is taken over")
    use(machines, "node2", CARELESS)
    machines.settle()
    assert machines.status("node2")["properties"]["Strategy"] == "balanced"


def test_an_agent_whose_state_differs_stops_its_units_until_it_joins_again(machines: Cluster) -> None:
    form(machines, {"node1": {}, "node2": DEFECTIVE, "node3": {}})
    machines.ok("node1", *SET_PROPERTY)
    assert "differs from that of node1, node3" in trouble(machines, "node2")
    machines.wait(lambda: machines.active("db.service") in (["node1"], ["node3"]), "db is taken over")
    assert "the cluster state on 'node2' differs" in machines.ok("node1", "synodctl", "status")
    use(machines, "node2", {})
    assert "leave --force" in trouble(machines, "node2")
    machines.ok("node2", "synodctl", "leave", "--force")
    machines.ok("node1", "synodctl", "remove", "node2")
    machines.ok("node2", "synodctl", "join", "node1", "--token", machines.ok("node1", "synodctl", "token"))
    machines.settle()
    machines.wait(lambda: machines.status("node1")["warnings"] == [], "node2 votes, and no warning is left")
