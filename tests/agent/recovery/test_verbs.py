# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which answers of other nodes prevent a recovery, and what the administrator is told."""

from dataclasses import replace

import pytest

from synod.agent.member.inquiry import Report
from synod.agent.recovery.verbs import lost_changes, recovery_obstacle, remaining_steps
from synod.model.rows import NodeRow
from synod.model.state import ClusterState
from synod.model.tickets import Ticket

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


def test_a_newer_log_on_a_node_that_cannot_recover_is_named() -> None:
    reports = {"a": IDLE, "b": IDLE, "s": replace(IDLE, last_index=11)}
    assert not recovery_obstacle(STATE, VOTERS, "a", reports)
    (warning,) = lost_changes("a", reports)
    assert warning.startswith("'s' has a newer log")


def test_the_commands_that_let_units_start_are_named() -> None:
    assert remaining_steps(STATE, "a") == remaining_steps(STATE, "new") == []
    state = ClusterState(
        nodes={"a": replace(STATE.nodes["a"], is_drained=True)},
        tickets={"north": Ticket(is_granted=True), "south": Ticket()},
        is_paused=True,
    )
    commands = [step.partition("synodctl ")[2] for step in remaining_steps(state, "a")]
    assert commands == ["ticket grant north", "resume", "undrain a"]
