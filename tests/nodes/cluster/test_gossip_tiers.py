# SPDX-License-Identifier: LGPL-2.1-or-later
"""Gossip on real nodes with two tiers, where a child has a stream only to its parent."""

from typing import Any

import pytest

from harness.cluster import Cluster, join_all
from tests.nodes.labs import needs

pytestmark = pytest.mark.system

MEMBERS = tuple(f"node{number}" for number in range(1, 7))
NO_DATAGRAMS = ("ipproto", "udp", "dport", "8470", "blackhole")


@needs(nodes=6)
def test_blocked_datagrams_are_reported_and_only_a_dead_child_is_suspected(new_lab: Cluster) -> None:
    voters = new_lab
    cluster = Cluster(voters.lab, MEMBERS)

    def rows(node: str) -> list[dict[str, Any]]:
        return cluster.ask(node, "list-nodes")[1] or []

    def all_suspect(*names: str) -> bool:
        return all(
            tuple(row["name"] for row in rows(node) if row["suspected_by"]) == names for node in cluster.on()
        )

    join_all(voters, is_fast=False)
    for node in MEMBERS[3:]:
        token = cluster.ok("node1", "synodctl", "token", "--role", "satellite")
        cluster.ok(node, "synodctl", "join", "node1", "--token", token, "--role", "satellite")
    cluster.wait(lambda: sum(bool(row["parent"]) for row in rows("node1")) == 3, "three are children")
    blocked, dead = MEMBERS[-2:]
    cluster.wait(lambda: all(row["kernel"] for row in rows(dead)), "a child knows all facts", 60)
    cluster.wait(all_suspect, "no node is suspected")

    cursor = cluster.cursor("node1")
    cluster.ok(blocked, "ip", "rule", "add", *NO_DATAGRAMS)
    cluster.wait(lambda: "do not pass" in cluster.journal(blocked), "the child warns", 60, poll=1)
    cluster.ok(blocked, "ip", "rule", "del", *NO_DATAGRAMS)
    assert "Gossip status" not in cluster.since("node1", cursor)

    cluster.cut_power(dead)
    cluster.wait(lambda: all_suspect(dead), "all suspect the dead child")
    cluster.power_on([dead])
    cluster.wait(all_suspect, "the suspicion has ended", 60)
