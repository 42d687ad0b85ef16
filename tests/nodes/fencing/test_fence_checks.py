# SPDX-License-Identifier: LGPL-2.1-or-later
"""A fence device's passed check survives a restart of the agent, but not a change of the device's file."""

import time

import pytest

from harness.cluster import NODES, Cluster
from synod.lab import fence
from tests.nodes.fencing.test_failover import holder, newest, took_over
from tests.nodes.fencing.test_fence_devices import booted, pair, tells_why  # noqa: F401 (fixtures)
from tests.nodes.labs import OLD_RELEASE, needs

pytestmark = [pytest.mark.system, OLD_RELEASE, needs(on_reset="boot")]


def failures(cluster: Cluster, *nodes: str) -> int:
    return sum(cluster.journal(node, "-u", "synod.service").count("Fencing '") for node in nodes)


def test_agents_that_restart_while_a_node_is_lost(pair: Cluster) -> None:  # noqa: F811
    victim, since = holder(pair), time.monotonic()
    edited, kept = (node for node in NODES if node != victim)
    saved = ("grep", "-qs", victim, "/var/lib/synod/fence-checks.json")
    pair.wait(lambda: all(pair.run(node, *saved).returncode == 0 for node in (edited, kept)), "it is saved")
    assert "fence-device" not in pair.ok(kept, "synodctl", "verify")
    fence.set_fault(pair.lab.name, fence.Fault.FAIL)
    pair.lab.kill(victim)
    pair.wait(lambda: tells_why(pair, kept, victim), "the status says why", timeout=30)
    pair.ok(edited, "sh", "-c", f"echo timeout=19 >>{fence.DEVICE}")
    for node in (edited, kept):
        pair.ok(node, "systemctl", "restart", "synod.service")
    assert newest(pair, "web").node == victim
    pair.lab.cut(kept, "outside")
    fence.set_fault(pair.lab.name, None)
    # Only the node with the unchanged file may use its device, and that node cannot reach it now.
    before = failures(pair, edited, kept)
    pair.wait(lambda: failures(pair, edited, kept) >= before + 2, "two more attempts fail", timeout=60)
    assert newest(pair, "web").node == victim
    pair.lab.heal()
    assert took_over(pair, victim, since) > 0
