# SPDX-License-Identifier: LGPL-2.1-or-later
"""A start that keeps PID 1 and the agent busy for seconds; in a lab of its own, for its size."""

import os
from pathlib import Path

import pytest

from synod.lab.cluster import Lab

from .conftest import LABS, NODES, Cluster, deb, join_all

pytestmark = pytest.mark.system

WIDTH = 120
UNIT = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n[X-Synod]\nNodes={node}\n"
LATE = {"synod-gate@whole.service.service.d/late.conf": "[Service]\nExecStartPre=/bin/sleep 0.2\n"}
"""Awaits ask before their gate, as they now and then do on a busy machine."""


def test_a_unit_that_needs_many_is_one_decision_and_costs_its_node_nothing() -> None:
    parts = {f"part{number}.service": UNIT.format(node=NODES[number % 3]) for number in range(WIDTH)}
    here, names = UNIT.format(node="node1"), " ".join(parts)
    with Lab(f"{LABS}c{os.getpid()}") as lab:
        lab.up(nodes=len(NODES), release="bookworm", deb=deb())
        cluster = Cluster(lab)
        join_all(cluster)
        for node in NODES:
            for name, text in parts.items():
                Path(f"/proc/{lab.pid(node)}/root/etc/systemd/system/{name}").write_text(text)
        cluster.place(LATE, ("node1",))
        cluster.place({"whole.service": f"{here}Requires={names}\nAfter={names}\n", "other.service": here})
        cluster.ok("node1", "systemctl", "start", "other.service")
        before = cluster.invocation("node1", "other.service")
        cluster.ok("node1", "systemctl", "start", "whole.service")
        assert cluster.active("whole.service") == ["node1"]
        assert cluster.invocation("node1", "other.service") == before
        assert len({grant["epoch"] for name in parts for grant in cluster.show(name)["grants"]}) == 1
        assert cluster.states() == dict.fromkeys(NODES, "online")
