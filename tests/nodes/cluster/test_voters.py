# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl set-role`` and the replacement of a lost voter, in a cluster with more nodes than voters."""

import pytest

from harness.cluster import Cluster
from synod.base.exits import ExitStatus
from synod.base.messages import MessageId
from tests.nodes.labs import needs

pytestmark = pytest.mark.system

BLOCK = (
    "add table inet test; add chain inet test input { type filter hook input priority 0; }; "
    "add rule inet test input iifname != lo tcp dport 8470 tcp flags == syn drop"
)


@needs(nodes=6)
def test_votes_move_by_hand_and_after_a_loss(new_lab: Cluster) -> None:
    cluster = new_lab

    def synodctl(*argv: str) -> str:
        return cluster.ok("node1", "synodctl", *argv)

    def voters() -> str:
        return "".join(name[-1] for name in cluster.status("node1").get("voters", ()))

    def listed(node: str) -> dict:
        return next(row for row in cluster.request("node1", "list-nodes") if row["name"] == node)

    synodctl("init", "--name", "test", "--address", cluster.lab.state.address("node1"))
    for number in range(2, 7):
        cluster.ok(f"node{number}", "synodctl", "join", "node1", "--token", synodctl("token"))
    cluster.wait(lambda: voters() == "12345" and listed("node6")["state"] == "online", "five vote")

    cluster.ok("node6", "nft", BLOCK)  # a child needs no incoming connections, so nothing has failed yet
    synodctl("set-role", "node6", "voter")
    assert "6" in voters()
    cluster.ok("node6", "nft", "delete table inet test")
    result = cluster.run("node2", "synodctl", "set-role", "node2", "satellite")
    assert result.returncode == 0, result.stderr
    assert "keeps its keys" in result.stderr
    assert (voters(), listed("node2")["role"]) == ("13456", "satellite")
    cluster.wait(lambda: bool(listed("node2")["parent"]), "node2 has a parent")
    cluster.ok("node2", "synodctl", "set-role", "node2", "automatic")

    synodctl("set-property", "VoterReplaceSec=2s")
    cluster.cut_power("node3")
    cluster.wait(lambda: voters() == "12456", "node2 replaces node3")
    leader, match = cluster.status("node1")["leader"], f"MESSAGE_ID={MessageId.VOTER_REPLACED}"
    cluster.wait(lambda: "'node3' with 'node2'" in cluster.journal(leader, match), "the journal has it")
    result = cluster.run("node1", "synodctl", "set-role", "node3", "voter")
    assert result.returncode == ExitStatus.REFUSED
