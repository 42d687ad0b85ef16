# SPDX-License-Identifier: LGPL-2.1-or-later
"""The plans for clusters that are made by hand."""

from dataclasses import replace

from synod.base.ids import Epoch, UnitName
from synod.model.commands import Desired, NewGrant, NodeState, Plan, Revocation, StopReason
from synod.model.rows import FailCount, Failure, Grant
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.units.plan import plan
from synod.planner.whatif.dry_run import settle
from tests.planner.clusters import UNITS, A, B, C, U, V, W, X, hold, make
from tests.planner.units.helpers import nodes_of, orders


def test_nothing_to_do_is_no_plan() -> None:
    state = make(UnitSpec(unit=U))
    hold(state, U, A)
    assert plan(state, UNITS) is None
    assert plan(ClusterState(), UNITS) is None


def test_a_plan_is_bound_to_the_revision_it_was_computed_from() -> None:
    found = plan(make(UnitSpec(unit=U)), [U])
    assert found == Plan(revision=7, grants=(NewGrant(unit=U, instance=0, node=A),), revokes=())


def test_ties_go_to_the_node_with_the_fewest_units_then_to_the_first_name() -> None:
    state = make(*(UnitSpec(unit=unit) for unit in UNITS))
    assert orders(plan(state, UNITS)) == [(U, 0, A), (V, 0, B), (W, 0, C)]


def test_only_the_units_named_are_considered() -> None:
    state = make(UnitSpec(unit=U), UnitSpec(unit=V))
    assert orders(plan(state, [V])) == [(V, 0, A)]


def test_a_partner_is_considered_with_the_unit() -> None:
    state = make(UnitSpec(unit=U, colocate_with=(V,)), UnitSpec(unit=V))
    assert orders(plan(state, [U])) == [(V, 0, A), (U, 0, A)]


def test_instances_go_to_different_nodes() -> None:
    state = make(UnitSpec(unit=U, instances=5))
    assert orders(plan(state, [U])) == [(U, 0, A), (U, 1, B), (U, 2, C)]


def test_a_per_node_unit_needs_no_grant() -> None:
    assert plan(make(UnitSpec(unit=U, instances=None)), UNITS) is None


def test_what_is_stopped_failed_or_never_asked_for_is_not_placed() -> None:
    state = make(*(UnitSpec(unit=unit) for unit in UNITS))
    state.rows[U].desired = Desired.STOPPED
    state.rows[V].desired = None
    state.rows[W].failure = Failure(node=A, ending=StopReason.FAILED, reason="exit-code")
    assert plan(state, UNITS) is None


def test_a_stopped_unit_s_grant_is_for_its_holder_to_give_back() -> None:
    state = make(UnitSpec(unit=U))
    hold(state, U, A)
    state.rows[U].desired = Desired.STOPPED
    assert plan(state, UNITS) is None


def test_a_drain_takes_back_once() -> None:
    state = make(UnitSpec(unit=U))
    hold(state, U, B)
    state.nodes[B].is_drained = True
    found = plan(state, UNITS)
    assert found is not None
    assert found.revokes == (Revocation(unit=U, instance=0, epoch=Epoch(1)),)
    assert found.grants == ()
    state.rows[U].grants[0] = Grant(instance=0, node=B, epoch=Epoch(1), is_revoked=True)
    assert plan(state, UNITS) is None


def test_a_move_takes_back_what_is_elsewhere() -> None:
    state = make(UnitSpec(unit=U))
    hold(state, U, B)
    state.rows[U].pin = C
    found = plan(state, UNITS)
    assert found is not None
    assert found.revokes == (Revocation(unit=U, instance=0, epoch=Epoch(1)),)
    del state.rows[U].grants[0]
    assert orders(plan(state, UNITS)) == [(U, 0, C)]


def test_units_of_a_lost_node_wait_for_proof() -> None:
    state = make(UnitSpec(unit=U))
    hold(state, U, B)
    state.nodes[B].state = NodeState.LOST
    assert plan(state, UNITS) is None


def test_priority_goes_before_the_name() -> None:
    state = make(UnitSpec(unit=U, separate_from=(V,)), UnitSpec(unit=V, priority=1), nodes=(A,))
    assert orders(plan(state, UNITS)) == [(V, 0, A)]


def revokes(found: Plan | None) -> list[UnitName]:
    return [order.unit for order in found.revokes] if found is not None else []


def test_room_is_made_once() -> None:
    state = make(UnitSpec(unit=U, priority=1, separate_from=(V,)), UnitSpec(unit=V), nodes=(A,))
    hold(state, V, A)
    assert revokes(plan(state, UNITS)) == [V]
    state.rows[V].grants[0] = Grant(instance=0, node=A, epoch=Epoch(1), is_revoked=True)
    assert plan(state, UNITS) is None


def test_room_is_made_where_fewer_have_to_go() -> None:
    state = make(
        UnitSpec(unit=U, priority=1, separate_from=(V, W)),
        UnitSpec(unit=V, instances=2),
        UnitSpec(unit=W),
        nodes=(A, B),
    )
    hold(state, V, A, B)
    hold(state, W, A)
    found = plan(state, [U])
    assert found is not None
    assert [(order.unit, order.instance) for order in found.revokes] == [(V, 1)]


def test_who_makes_room_does_not_come_back_before_the_one_for_whom_it_left() -> None:
    """V came back while W was still stopping; then W did while V was, without end."""
    state = make(
        UnitSpec(unit=U, priority=1, separate_from=(V, W)),
        UnitSpec(unit=V),
        UnitSpec(unit=W),
        UnitSpec(unit=X, colocate_with=(U,)),
        nodes=(A,),
    )
    hold(state, V, A)
    hold(state, W, A)
    assert revokes(plan(state, UNITS)) == [V, W]
    del state.rows[V].grants[0]
    state.rows[W].grants[0] = Grant(instance=0, node=A, epoch=Epoch(1), is_revoked=True)
    assert plan(state, [*UNITS, X]) is None
    del state.rows[W].grants[0]
    assert orders(plan(state, [*UNITS, X])) == [(U, 0, A), (X, 0, A)]


def test_who_has_to_be_there_makes_no_room_whoever_says_so() -> None:
    state = make(
        UnitSpec(unit=U, priority=1, colocate_with=(V,), separate_from=(W,)),
        UnitSpec(unit=V, colocate_with=(W,)),
        UnitSpec(unit=W),
        nodes=(A,),
    )
    hold(state, V, A)
    hold(state, W, A)
    assert plan(state, UNITS) is None


def test_followers_that_run_elsewhere_are_not_taken_along() -> None:
    follower = UnitSpec(unit=V, colocate_with=(U,))
    state = make(UnitSpec(unit=U), follower, replace(follower, unit=W))
    hold(state, V, A)
    hold(state, W, B)
    state.rows[U].homes = {0: A}
    state.rows[U].pin = C
    found = plan(state, UNITS)
    assert orders(found) == [(U, 0, C)]
    assert revokes(found) == [V]


def test_what_failed_too_often_calls_its_partner_away_unless_that_has_nowhere_to_go() -> None:
    specs = (UnitSpec(unit=U), UnitSpec(unit=V, colocate_with=(U,), failure_limit=1))
    state = make(*specs)
    hold(state, U, A)
    state.rows[V].fail_counts = {A: FailCount(count=1, reason="r")}
    assert revokes(plan(state, [V])) == [U]
    for node in (B, C):
        state.nodes[node].is_drained = True
    assert plan(state, UNITS) is None


def test_what_would_have_to_make_room_is_not_placed_first() -> None:
    """It was placed for the sake of U, sent away by W, and placed again, without end."""
    state = make(
        UnitSpec(unit=U, priority=1, colocate_with=(V,)),
        UnitSpec(unit=V, separate_from=(W,)),
        UnitSpec(unit=W, priority=1),
        nodes=(A,),
    )
    assert orders(plan(state, UNITS)) == [(W, 0, A)]


def test_room_that_is_being_made_is_taken_by_nobody_else() -> None:
    """W took it before V could, and was sent away for U, which was sent away for W, without end."""
    state = make(
        UnitSpec(unit=U),
        UnitSpec(unit=V, priority=1, separate_from=(U,)),
        UnitSpec(unit=W, separate_from=(V,)),
        nodes=(A,),
    )
    hold(state, U, A)
    assert settle(state)
    assert [nodes_of(state.rows[unit]) for unit in UNITS] == [(), (A,), ()]


def test_who_goes_along_does_not_hold_its_leader_back() -> None:
    """V went back to where V had just been called away from, for W still ran there, without end."""
    follower = UnitSpec(unit=U, colocate_with=(W, V), failure_limit=1)
    state = make(follower, UnitSpec(unit=V), UnitSpec(unit=W, colocate_with=(V,)), nodes=(A, B))
    hold(state, W, A)
    state.rows[U].fail_counts = {A: FailCount(count=1, reason="r")}
    assert settle(state)
    assert [nodes_of(state.rows[unit]) for unit in UNITS] == [(B,), (B,), (B,)]


def test_two_partners_leave_a_node_together_for_a_follower_that_failed_there() -> None:
    both = UnitSpec(unit=W, colocate_with=(U, V), failure_limit=1)
    state = make(UnitSpec(unit=U), UnitSpec(unit=V), both)
    hold(state, U, A)
    hold(state, V, A)
    state.rows[W].fail_counts = {A: FailCount(count=1, reason="r")}
    assert settle(state)
    assert [nodes_of(state.rows[unit]) for unit in UNITS] == [(B,), (B,), (B,)]
