# SPDX-License-Identifier: LGPL-2.1-or-later
"""The planner, ``why`` and ``plan`` for chains and layers take linear work, and no deep stack."""

from collections.abc import Callable

import pytest
from hypothesis import assume, given

from synod.base.ids import NodeName
from synod.model.commands import Desired, SetDesired
from synod.model.snapshot import copy_state, decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.units.plan import decide
from synod.planner.whatif.blockers import on_node
from synod.planner.whatif.counterfactual import find_stuck
from synod.planner.whatif.downtime import downtimes
from synod.planner.whatif.dry_run import Trials, say, settle
from synod.planner.whatif.rollout import Action, Outcome, roll_out
from tests.planner.clusters import clusters
from tests.planner.scripts import Stage
from tests.scenarios.helpers import spec, u
from tests.work import assert_linear, measure

A, B = NodeName("a"), NodeName("b")
Prepared = Callable[[], object]


def started(size: int, width: int = 1, key: str = "requires", **more: object) -> ClusterState:
    """Return a state in which each unit is wanted, and names the ``width`` units after it."""
    stage = Stage()
    for name in A, B:
        stage.node(name)
    for place in range(size):
        names = " ".join(f"s{one}" for one in range(place + 1, min(place + 1 + width, size)))
        stage.unit(spec(f"s{place}", **{key: names}, **more))
    for unit in list(stage.state.rows):
        stage.add(SetDesired(unit=unit, desired=Desired.STARTED, node=A))
    return stage.state


@pytest.mark.parametrize("key", ["requires", "requires_any"])
@pytest.mark.parametrize("width", [1, 3])
def test_why_visits_each_provider_once(key: str, width: int) -> None:
    def prepare(size: int) -> Prepared:
        state = started(size, width, key)
        return lambda: find_stuck(state, u("s0"), [A])

    assert_linear(prepare)


@pytest.mark.parametrize("width", [1, 3])
def test_why_visits_each_colocated_unit_once(width: int) -> None:
    def prepare(size: int) -> Prepared:
        state = started(size, width, "colocate_with")
        return lambda: list(on_node(state, u("s0"), B))

    assert_linear(prepare)


def test_a_chain_of_colocations_is_placed_without_a_deep_stack() -> None:
    def depth(size: int) -> int:
        state = started(size, key="colocate_with")
        return measure(lambda: decide(state, state.rows)).depth

    assert depth(60) < depth(20) + 10


def test_the_downtimes_of_a_chain() -> None:
    def prepare(size: int) -> Prepared:
        state = started(size)
        outcomes = [
            Outcome(unit=one, action=Action.MOVE, before=(), after=(), reason="") for one in state.rows
        ]
        return lambda: downtimes(state, outcomes, {})

    assert_linear(prepare)


def test_a_rollout_does_not_copy_every_unit_for_each_new_one() -> None:
    def prepare(size: int) -> Prepared:
        state, specs = started(0), [spec(f"new{place}") for place in range(size)]
        annotations: dict[str, UnitSpec] = {one.unit: one for one in specs}
        return lambda: roll_out(state, annotations, A)

    assert_linear(prepare, 40)


def test_a_trial_leaves_out_the_other_groups() -> None:
    def prepare(size: int) -> Prepared:
        specs = [spec(f"s{one}", colocate_with=f"s{one - 1}" if one % 2 else "") for one in range(size)]
        state = started(0)
        return lambda: roll_out(state, {one.unit: one for one in specs}, A)

    assert_linear(prepare, 60)


def test_a_rollout_tries_only_some_starts_of_a_long_chain() -> None:
    specs = [spec(f"s{one}", requires=f"s{one - 1}" if one else "") for one in range(200)]
    outcomes = roll_out(started(0), {one.unit: one for one in specs}, A)
    assert "if started, it would run on" in outcomes[50].reason
    assert outcomes[-1].reason == "no start was requested"


@given(clusters())
def test_a_trial_gives_the_result_of_a_full_copy_and_leaves_no_trace(state: ClusterState) -> None:
    assume(settle(state))
    image, trials = encode_state(state), Trials(state)
    assert copy_state(state) == state
    for unit in 2 * list(state.rows):
        commands = [SetDesired(unit=unit, desired=one, node=A) for one in (Desired.STOPPED, Desired.STARTED)]
        expected = decode_state(image)
        for command in commands:
            say(expected, command)
            settle(expected)
        assert encode_state(trials.after(commands)) == encode_state(expected)
    assert encode_state(state) == image
