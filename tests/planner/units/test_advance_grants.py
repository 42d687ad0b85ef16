# SPDX-License-Identifier: LGPL-2.1-or-later
"""Grants that a node proposes together with a start request equal the leader's plan, or are void."""

from copy import deepcopy
from dataclasses import fields, replace

from hypothesis import given
from hypothesis import strategies as st

from synod.model.commands import Desired, Observation, Observe, SetDesired
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.units.plan import concerned, plan, start_with_grants
from tests.planner.clusters import A, B, U, V, W, clusters, hold, make, spec_of


def at_rest(*specs: UnitSpec) -> ClusterState:
    state = make(*specs)
    state.applied = 9
    for row in state.rows.values():
        row.desired = None
    return state


def homes(state: ClusterState) -> dict[str, list[str]]:
    return {unit: [grant.node for grant in row.grants.values()] for unit, row in state.rows.items()}


@given(clusters(), st.sampled_from(["requires", "wants", "conflicts", "part_of", "upholds"]))
def test_one_entry_makes_what_the_request_and_the_leaders_plan_would(state: ClusterState, key: str) -> None:
    before = spec_of(state, U)
    state.rows[U].spec = replace(before, **{key: tuple(state.rows)[1:]})  # type: ignore[arg-type]
    state.edges.replace(before, state.rows[U].spec)
    other = deepcopy(state)
    request = start_with_grants(state, U, A)
    assert state.rows == other.rows, "it has changed the state"
    change = other.apply(SetDesired(unit=U, desired=Desired.STARTED, node=A), 10)
    order = plan(other, concerned(other, change.units))
    if order is not None and not order.revokes:
        other.apply(order, 10)
    state.apply(request, 10)
    assert state.rows == other.rows


def test_providers_are_granted_with_the_unit() -> None:
    state = at_rest(UnitSpec(unit=U, requires=(V,), nodes=(A,)), UnitSpec(unit=V, nodes=(B,)))
    change = state.apply(start_with_grants(state, U, A), 10)
    assert homes(state) == {U: [A], V: [B]}
    assert {*change.units} == {U, V}


def test_any_entry_in_between_makes_the_grants_void_and_leaves_the_request() -> None:
    state = at_rest(UnitSpec(unit=U), UnitSpec(unit=V))
    request = start_with_grants(state, U, A)
    state.apply(Observe(node=B, observations=(Observation(unit=V, active="active"),)), 10)
    assert not state.apply(request, 11).refusal
    assert request.grants
    assert (state.rows[U].desired, homes(state)[U]) == (Desired.STARTED, [])


def test_room_is_made_by_the_leader() -> None:
    state = at_rest(
        UnitSpec(unit=U, nodes=(A,), priority=1, separate_from=(V,), wants=(W,)),
        UnitSpec(unit=V),
        UnitSpec(unit=W),
    )
    state.rows[V].desired = Desired.STARTED
    hold(state, V, A)
    assert not start_with_grants(state, U, A).grants


def test_a_unit_that_the_log_does_not_know_is_requested_all_the_same() -> None:
    assert start_with_grants(at_rest(), U, A) == SetDesired(unit=U, desired=Desired.STARTED, node=A)


def test_a_copy_of_a_row_shares_nothing_that_can_be_changed() -> None:
    row = Row(unit=U)
    copy = row.copy()
    names = [one.name for one in fields(row) if isinstance(getattr(row, one.name), dict | list | set)]
    assert copy == row
    assert names
    assert not [name for name in names if getattr(copy, name) is getattr(row, name)]
