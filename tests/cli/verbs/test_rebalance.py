# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl rebalance``: its plan, its confirmation and its requests."""

from base64 import b64encode

from synod.base.ids import NodeName, UnitName
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.planner.clusters import hold, make

UNITS = [UnitName(f"u{number}.service") for number in range(3)]
PLAN = """\
UNITS      FROM TO REASON
u0.service a    b  b has less to do
u1.service a    c  c has less to do

2 moves listed.
"""


def all_on_a(*, is_paused: bool = False) -> bytes:
    state = make(*(UnitSpec(unit=unit) for unit in UNITS), nodes=tuple(map(NodeName, "abc")))
    for unit in UNITS:
        hold(state, unit, NodeName("a"))
        state.rows[unit].observed[NodeName("a")] = "active"
    state.is_paused = is_paused
    return final(data={"node": "a", "active": [], "image": b64encode(encode_state(state)).decode()})


def test_it_shows_its_plan_and_moves_nothing_without_a_confirmation(
    agent: ScriptedAgent, synodctl: Synodctl
) -> None:
    agent.answers(all_on_a())
    shown, refused = synodctl("rebalance", "--dry-run"), synodctl("rebalance")
    assert (shown.status, shown.out, refused.out) == (0, PLAN, PLAN)
    assert refused.status != 0
    assert refused.err.endswith("repeat this command with --yes\n")
    assert agent.heard == [{"method": "state", "params": {}}] * 2


def test_it_waits_for_each_move(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(all_on_a(), final())
    assert synodctl("rebalance", "--yes").status == 0
    assert agent.heard[1:] == [
        {"method": "move", "params": {"unit": unit, "node": node, "wait": True}}
        for unit, node in zip(UNITS, "bc", strict=False)
    ]


def test_it_ends_at_the_first_failure(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(all_on_a(), final(1, "u0.service runs on a, not on b"))
    assert (synodctl("rebalance", "--yes").status, len(agent.heard)) == (1, 2)


def test_a_paused_cluster_is_left_alone(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(all_on_a(is_paused=True))
    ran = synodctl("rebalance", "--yes")
    assert (ran.status != 0, ran.err.count("\n"), len(agent.heard)) == (True, 1, 1)
