# SPDX-License-Identifier: LGPL-2.1-or-later
"""Five nodes lose one node after the other, and a user without privileges watches ``synodctl quorum``."""

import json

import pytest

from harness.cluster import Cluster, join_all
from synod.base.exits import ExitStatus
from tests.nodes.labs import needs

pytestmark = pytest.mark.system

QUORUM = ("runuser", "-u", "nobody", "--", "synodctl", "quorum")


@needs(nodes=5)
def test_the_quorum_lasts_down_to_two_nodes_and_the_votes_return(new_lab: Cluster) -> None:
    cluster = new_lab

    def wait_for(votes: int, voters: int, status: int = 0) -> None:
        def is_shown() -> bool:
            result = cluster.run("node5", *QUORUM, "--json")
            assert result.stdout, result.stderr
            data = json.loads(result.stdout)
            return (data["votes"], data["expected_votes"], result.returncode) == (votes, voters, status)

        cluster.wait(is_shown, f"{votes} of {voters} votes", poll=0.5)

    cluster.members = tuple(f"node{number}" for number in range(1, 6))
    join_all(cluster)
    cluster.ok("node5", "synodctl", "set-property", "VoterReplaceSec=1s")
    wait_for(5, 5)
    assert "May lose: 2 at once, 3 one at a time" in cluster.ok("node5", *QUORUM)
    for node in "node1", "node2":
        cluster.cut_power(node)
        cluster.wait(lambda node=node: node not in cluster.status("node5")["voters"], "it has no vote")
        cluster.wait(lambda: len(cluster.status("node5")["voters"]) == 3, "three nodes vote")
    wait_for(3, 3)
    cluster.cut_power("node3")
    wait_for(2, 3)
    cluster.ok("node5", "synodctl", "set-attribute", "node5", "rack", "r1")
    cluster.cut_power("node4")
    wait_for(1, 3, ExitStatus.NOT_QUORATE)
    cluster.power_on(cluster.members)
    wait_for(5, 5)
