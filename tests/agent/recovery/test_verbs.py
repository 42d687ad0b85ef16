# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which answers of other nodes prevent a recovery."""

from dataclasses import replace

import pytest

from synod.agent.member.inquiry import Report
from synod.agent.recovery.verbs import recovery_obstacle
from synod.model.rows import NodeRow
from synod.model.state import ClusterState

VOTERS = list("abcde")
STATE = ClusterState(nodes={name: NodeRow(name=name, address="", port=1, fingerprint="") for name in VOTERS})
IDLE = Report(generation=0, is_quorate=False, last_term=2, last_index=10)


@pytest.mark.parametrize(
    ("reports", "obstacle"),
    [
        ({"a": replace(IDLE, may_run_exclusive=True)}, ""),
        ({"b": replace(IDLE, last_term=1, last_index=11)}, ""),
        ({"b": replace(IDLE, last_index=11)}, "'b' has a newer log than this node"),
        ({"b": replace(IDLE, is_quorate=True)}, "'b' has a quorum, so the cluster needs no recovery"),
        ({"b": IDLE, "c": IDLE}, "a majority of the voters is running (a, b, c)"),
        ({"s": replace(IDLE, may_run_exclusive=True)}, "'s' runs exclusive units"),
    ],
)
def test_obstacles(reports: dict[str, Report], obstacle: str) -> None:
    assert recovery_obstacle(STATE, VOTERS, "a", {"a": IDLE} | reports).partition(";")[0] == obstacle
