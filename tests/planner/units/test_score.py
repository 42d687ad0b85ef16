# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.planner.units.score: adding up the scores for and against a node."""

from functools import reduce

from hypothesis import given
from hypothesis import strategies as st

from synod.base.ids import UnitName
from synod.model.attributes import INFINITY
from synod.planner.core.scores import add
from synod.planner.units.score import Reason, Score

points = st.integers(-INFINITY, INFINITY) | st.sampled_from([INFINITY, -INFINITY, 0])


def score(*values: int) -> Score:
    return Score(tuple(Reason(value, "x") for value in values))


def test_never_beats_always() -> None:
    assert add(INFINITY, -INFINITY) == -INFINITY
    assert add(INFINITY, -5) == INFINITY
    assert add(-INFINITY, 5) == -INFINITY
    assert add(999_999, 2) == INFINITY
    assert add(-999_999, -2) == -INFINITY
    assert add(3, -5) == -2


@given(points, points)
def test_adding_is_the_same_from_both_sides_and_stays_in_range(one: int, other: int) -> None:
    assert add(one, other) == add(other, one)
    assert -INFINITY <= add(one, other) <= INFINITY
    assert add(one, 0) == one


def test_a_sum_of_dislikes_rules_nothing_out() -> None:
    found = score(-999_999, -999_999)
    assert found.points == -INFINITY
    assert found.is_open
    assert found.preferences > -INFINITY
    assert not score(5, -INFINITY).is_open


@given(st.lists(points, max_size=6))
def test_a_score_is_the_sum_of_its_reasons(values: list[int]) -> None:
    assert score(*values).points == reduce(add, values, 0)
    assert score(*values).is_open == (-INFINITY not in values)


def test_a_node_can_be_cleared_if_all_that_is_in_the_way_makes_room() -> None:
    weaker = Reason(-INFINITY, "v", yielding=UnitName("v.service"))
    found = Score((weaker, Reason(3, "x")))
    assert not found.is_open
    assert found.can_be_cleared
    assert found.preferences == 3
    assert not Score((weaker, Reason(-INFINITY, "drained"))).can_be_cleared
