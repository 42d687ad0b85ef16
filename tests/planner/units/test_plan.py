# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.planner.units.plan: placement, against a twin that says the rules as plainly as possible."""

import random
from collections.abc import Iterable
from dataclasses import replace
from typing import TypeVar

from hypothesis import given, settings
from hypothesis import strategies as st

from synod.base.ids import Epoch, NodeName, UnitName
from synod.model.attributes import INFINITY, Preference
from synod.model.commands import Command, Desired, Ending, GrantOrder, NodeState, Plan, RevokeOrder, RoleWish
from synod.model.rows import Failure, Grant, NodeRow, Row, Setback
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec, digest
from synod.model.state import ClusterState
from synod.planner.units.plan import Placement as Placing
from synod.planner.units.plan import Withdrawal, decide, plan
from synod.planner.whatif.dry_run import proofs, say, settle
from tests.planner.clusters import UNITS, A, B, C, U, V, W, X, clusters, hold, make, spec_of

T = TypeVar("T")
Placement = dict[UnitName, tuple[NodeName, ...]]


def orders(found: Plan | None) -> list[tuple[UnitName, int, NodeName]]:
    return [(order.unit, order.instance, order.node) for order in found.grants] if found is not None else []


def test_nothing_to_do_is_no_plan() -> None:
    state = make(UnitSpec(unit=U))
    hold(state, U, A)
    assert plan(state, UNITS) is None
    assert plan(ClusterState(), UNITS) is None


def test_a_plan_is_bound_to_the_revision_it_was_computed_from() -> None:
    found = plan(make(UnitSpec(unit=U)), [U])
    assert found == Plan(revision=7, grants=(GrantOrder(unit=U, instance=0, node=A),), revokes=())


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


def test_a_unit_that_runs_everywhere_needs_no_grant() -> None:
    assert plan(make(UnitSpec(unit=U, instances=None)), UNITS) is None


def test_what_is_stopped_failed_or_never_asked_for_is_not_placed() -> None:
    state = make(*(UnitSpec(unit=unit) for unit in UNITS))
    state.rows[U].desired = Desired.STOPPED
    state.rows[V].desired = None
    state.rows[W].failure = Failure(node=A, ending=Ending.FAILED, reason="exit-code")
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
    assert found.revokes == (RevokeOrder(unit=U, instance=0, epoch=Epoch(1)),)
    assert found.grants == ()
    state.rows[U].grants[0] = Grant(instance=0, node=B, epoch=Epoch(1), is_revoked=True)
    assert plan(state, UNITS) is None


def test_a_move_takes_back_what_is_elsewhere() -> None:
    state = make(UnitSpec(unit=U))
    hold(state, U, B)
    state.rows[U].pin = C
    found = plan(state, UNITS)
    assert found is not None
    assert found.revokes == (RevokeOrder(unit=U, instance=0, epoch=Epoch(1)),)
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
    state.rows[V].setbacks = {A: Setback(count=1, reason="r")}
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
    state.rows[U].setbacks = {A: Setback(count=1, reason="r")}
    assert settle(state)
    assert [nodes_of(state.rows[unit]) for unit in UNITS] == [(B,), (B,), (B,)]


def test_two_partners_that_would_have_to_agree_stay() -> None:
    both = UnitSpec(unit=W, colocate_with=(U, V), failure_limit=1)
    state = make(UnitSpec(unit=U), UnitSpec(unit=V), both)
    hold(state, U, A)
    hold(state, V, A)
    state.rows[W].setbacks = {A: Setback(count=1, reason="r")}
    assert plan(state, UNITS) is None


# A twin: the rules of synod-unit(5), said as plainly as possible, for up to 4 nodes and 4 units.

FIRM = UnitName("")


def attribute(node: NodeRow, name: str) -> str | None:
    return {"name": str(node.name), "role": str(node.role)}.get(name) or node.attributes.get(name)


def liked(node: NodeRow, spec: UnitSpec) -> list[Preference]:
    return [wish for wish in spec.prefer if wish.condition.holds(attribute(node, wish.attribute))]


def measured(node: NodeRow, spec: UnitSpec) -> list[int]:
    """Points for numbers: so many for each that the node has."""
    numbers = [wish for wish in spec.prefer if wish.value == "@"]
    return [wish.score * int(node.attributes.get(wish.attribute, 0)) for wish in numbers]


Kept = tuple[tuple[UnitName, NodeName], ...]
"""Units for which others leave a node."""


def in_the_way(
    state: ClusterState, unit: UnitName, node: NodeName, placed: Placement, kept: Kept = ()
) -> list[UnitName]:
    """What rules a node out: names of units of lower priority, and FIRM for all that does not yield."""
    spec = spec_of(state, unit)
    rules = [
        *standing(state, unit, node),
        node not in placed.get(unit, ()),
        all(node in placed.get(other, ()) for other in spec.colocate_with),
    ]
    found = [FIRM] * rules.count(False)
    for other in state.rows:
        is_apart = other in spec.separate_from or unit in spec_of(state, other).separate_from
        if is_apart and node in placed.get(other, ()):
            theirs = spec_of(state, other)
            may_go = theirs.priority < spec.priority and theirs.is_managed
            may_go = may_go and other not in company(state, unit) and not stays_without_ticket(state, other)
            found.append(other if may_go else FIRM)
        if is_apart and (other, node) in kept:
            found.append(FIRM)
    return found


def is_coming(state: ClusterState, unit: UnitName) -> bool:
    """Whether a unit is to run and has all its tickets."""
    return state.rows[unit].is_wanted and not state.rows[unit].lacks


def stays_without_ticket(state: ClusterState, unit: UnitName) -> bool:
    """Whether a unit could not come back from where it is, and may stay there."""
    return list(state.rows[unit].lacks.values()) == [False]


def standing(state: ClusterState, unit: UnitName, node: NodeName) -> list[bool]:
    """What a node has to fulfil wherever other units are."""
    row, machine, spec = state.rows[unit], state.nodes[node], spec_of(state, unit)
    return [
        machine.state is NodeState.ONLINE,
        not machine.is_drained,
        machine.role is not RoleWish.WITNESS,
        not spec.nodes or node in spec.nodes,
        node not in spec.avoid_nodes,
        all(condition.holds(attribute(machine, condition.attribute)) for condition in spec.where),
        row.reports.get(node) == digest(spec),
        row.pin in (None, node),
        node not in row.setbacks or not 0 < spec.failure_limit <= row.setbacks[node].count,
        all(wish.score > -INFINITY for wish in liked(machine, spec)),
    ]


def company(state: ClusterState, unit: UnitName) -> list[UnitName]:
    """All that a unit has to be with."""
    found = list(spec_of(state, unit).colocate_with)
    for other in found:
        found += [name for name in spec_of(state, other).colocate_with if name not in found]
    return found


def has_a_say(state: ClusterState, unit: UnitName, other: UnitName) -> bool:
    """Whether a unit has a say in where another one goes that it would be with."""
    return spec_of(state, unit).has_influence or not state.rows[other].has_been_up


def liking(state: ClusterState, unit: UnitName, node: NodeName, placed: Placement) -> list[int]:
    """What two units have to say of being together, whoever of them says it."""
    spec = spec_of(state, unit)
    found = [wish.score for wish in spec.prefer_with if node in placed.get(wish.unit, ())]
    found += [-wish.score for wish in spec.prefer_apart if node in placed.get(wish.unit, ())]
    for other in state.rows:
        theirs, places = spec_of(state, other), placed.get(other, ())
        if not has_a_say(state, other, unit):
            continue
        spots = [name for name in state.nodes if all(standing(state, other, name))]
        is_next = is_coming(state, other) and not places
        for wish in theirs.prefer_with:
            if wish.unit == unit and node in places:
                found.append(wish.score)
            if wish.unit == unit and is_next and spots and node not in spots:
                found.append(-wish.score)
        for wish in theirs.prefer_apart:
            if wish.unit == unit and (node in places or (is_next and spots == [node])):
                found.append(-wish.score)
    return found


def pleasure(state: ClusterState, unit: UnitName, node: NodeName, placed: Placement) -> list[int]:
    row, spec = state.rows[unit], spec_of(state, unit)
    machine = state.nodes[node]
    found = [wish.score for wish in liked(machine, spec) if wish.score > -INFINITY]
    found += measured(machine, spec)
    found += [spec.stickiness] if node in row.homes.values() else []
    return found + liking(state, unit, node, placed)


Line = tuple[list[UnitName], list[int]]


def lines(
    state: ClusterState, unit: UnitName, placed: Placement, kept: Kept = ()
) -> dict[NodeName, Line]:
    """For each node what is in the way and what is liked, followers included."""
    found = {
        node: (in_the_way(state, unit, node, placed, kept), pleasure(state, unit, node, placed))
        for node in state.nodes
    }
    return listen(state, unit, placed, found, [unit], kept)


def listen(
    state: ClusterState,
    leader: UnitName,
    placed: Placement,
    found: dict[NodeName, Line],
    heard: list[UnitName],
    kept: Kept,
) -> dict[NodeName, Line]:
    for unit in by_importance(state):
        spec = spec_of(state, unit)
        row = state.rows[unit]
        is_staying = row.is_wanted and stays_without_ticket(state, unit) and bool(row.grants)
        is_follower = leader in spec.colocate_with and (is_coming(state, unit) or is_staying)
        if not is_follower or unit in heard or not has_a_say(state, unit, leader):
            continue
        heard.append(unit)
        more: dict[NodeName, Line] = {}
        for node, (way, likes) in found.items():
            supposed = {**placed, unit: (), leader: (node,)}
            for partner in spec.colocate_with:
                goes_along = leader in spec_of(state, partner).colocate_with
                if partner != leader and (goes_along or not placed.get(partner)):
                    supposed[partner] = (node,)
            firm = [FIRM for _ in in_the_way(state, unit, node, supposed, kept)]
            more[node] = ([*way, *firm], [*likes, *pleasure(state, unit, node, supposed)])
        had_open = any(not way for way, _ in found.values())
        has_choice = any(not way if had_open else FIRM not in way for way, _ in more.values())
        if has_choice:
            found = listen(state, unit, placed, more, heard, kept)
    return found


def by_importance(state: ClusterState) -> list[UnitName]:
    return sorted(state.rows, key=lambda unit: (-spec_of(state, unit).priority, unit))


def in_turn(state: ClusterState) -> list[UnitName]:
    """By importance, but after those of the same priority that a unit would like to be with, or apart."""
    found: list[UnitName] = []
    begun: list[UnitName] = []

    def visit(unit: UnitName) -> None:
        if unit in begun:
            return
        begun.append(unit)
        spec = spec_of(state, unit)
        for other in sorted(wish.unit for wish in (*spec.prefer_with, *spec.prefer_apart)):
            if spec_of(state, other).priority == spec.priority:
                visit(other)
        found.append(unit)

    for unit in by_importance(state):
        visit(unit)
    return found


def total(likes: list[int]) -> int:
    """Add up, always winning over everything but never, which is not among them."""
    found = 0
    for points in likes:
        found = max(-INFINITY, min(INFINITY, found + points))
        if INFINITY in (points, found):
            return INFINITY
        if found == -INFINITY:
            return -INFINITY
    return found


class Twin:
    """Grants in order, and what is taken back but for followers that failed too often."""

    def __init__(self, state: ClusterState) -> None:
        self.state = state
        self.placed: Placement = {u: nodes_of(row) for u, row in state.rows.items()}
        self.grants: list[tuple[UnitName, int, NodeName]] = []
        self.gone: set[tuple[UnitName, int]] = set()
        self.done: list[UnitName] = []
        self.kept: Kept = ()
        for unit in in_turn(state):
            self.consider(unit)

    def back(self, unit: UnitName, node: NodeName) -> None:
        row = self.state.rows[unit]
        if stays_without_ticket(self.state, unit):
            return
        if spec_of(self.state, unit).is_managed or row.pin not in (None, node):
            self.gone.update((unit, grant.instance) for grant in row.grants.values() if grant.node == node)

    def consider(self, unit: UnitName) -> None:
        if unit in self.done or unit not in self.state.rows:
            return
        self.done.append(unit)
        row, spec = self.state.rows[unit], spec_of(self.state, unit)
        for other in by_importance(self.state):
            theirs = spec_of(self.state, other)
            is_apart = other in spec.separate_from or unit in theirs.separate_from
            is_weaker = theirs.priority > spec.priority and spec.is_managed
            is_weaker = is_weaker and not stays_without_ticket(self.state, unit)
            if is_apart and is_weaker and unit not in company(self.state, other):
                self.consider(other)
        for partner in sorted(spec.colocate_with):
            self.consider(partner)
        is_due = is_coming(self.state, unit)
        for grant in row.grants.values():
            is_moved = is_due and row.pin not in (None, grant.node)
            if self.state.nodes[grant.node].is_drained or is_moved or True in row.lacks.values():
                self.back(unit, grant.node)
        missing = [number for number in range(spec.instances or 0) if number not in row.grants]
        if row.may_fail_back and is_due and not missing:
            self.fail_back(unit)
        for instance in missing if is_due else ():
            if not self.place(unit, instance):
                break
        self.take_along(unit)

    def fail_back(self, unit: UnitName) -> None:
        """The first instance that would be placed where Prefer= is higher."""
        spec = spec_of(self.state, unit)
        wishes = {
            node: sum(wish.score for wish in liked(machine, spec)) + sum(measured(machine, spec))
            for node, machine in self.state.nodes.items()
        }
        for home in nodes_of(self.state.rows[unit]):
            before = self.placed[unit]
            self.placed[unit] = tuple(node for node in before if node != home)
            found = lines(self.state, unit, self.placed, self.kept)
            rank = {node: (-total(likes), self.load(node), node) for node, (_, likes) in found.items()}
            free = [node for node, (way, _) in found.items() if not way]
            self.placed[unit] = before
            if free and wishes[min(free, key=lambda node: rank[node])] > wishes[home]:
                self.back(unit, home)
                return

    def place(self, unit: UnitName, instance: int) -> bool:
        found = lines(self.state, unit, self.placed, self.kept)
        rank = {node: (-total(likes), self.load(node), node) for node, (_, likes) in found.items()}
        free = [node for node, (way, _) in found.items() if not way]
        clearable = [node for node, (way, _) in found.items() if FIRM not in way]
        if free:
            node = min(free, key=lambda node: rank[node])
            self.grants.append((unit, instance, node))
            self.placed[unit] = (*self.placed[unit], node)
        elif clearable:
            node = min(clearable, key=lambda node: (len(found[node][0]), *rank[node]))
            for other in found[node][0]:
                self.back(other, node)
            self.kept = (*self.kept, (unit, node))
        return bool(free)

    def take_along(self, unit: UnitName) -> None:
        """Those go that are where the unit is not any more; of several instances it may have been any."""
        row, spec = self.state.rows[unit], spec_of(self.state, unit)
        left = [home for home in self.state.nodes if spec.instances != 1 or home in row.homes.values()]
        left = [home for home in left if home not in (*self.placed[unit], *row.found)]
        for other in by_importance(self.state) if row.desired is not Desired.STOPPED else ():
            theirs = self.state.rows[other]
            is_follower = unit in spec_of(self.state, other).colocate_with and is_coming(self.state, other)
            for home in [home for home in left if is_follower and home in nodes_of(theirs)]:
                without = {**self.placed, other: tuple(n for n in self.placed[other] if n != home)}
                if any(not way for way, _ in lines(self.state, other, without, self.kept).values()):
                    self.back(other, home)

    def load(self, node: NodeName) -> int:
        is_minimal = self.state.properties["Strategy"] == "minimal"
        return 0 if is_minimal else sum(nodes.count(node) for nodes in self.placed.values())


def nodes_of(row: Row) -> tuple[NodeName, ...]:
    return tuple(grant.node for grant in row.grants.values())


@settings(max_examples=400)
@given(clusters())
def test_the_twin_decides_the_same(state: ClusterState) -> None:
    twin = Twin(state)
    decisions = decide(state, list(state.rows))
    found = [
        (one.unit, one.instance, one.node)
        for one in decisions
        if isinstance(one, Placing) and one.node is not None
    ]
    back = {
        (one.unit, one.grant.instance)
        for one in decisions
        if isinstance(one, Withdrawal) and not one.reason.endswith("failed there too often")
    }
    assert found == twin.grants
    assert back == twin.gone


@settings(max_examples=200)
@given(clusters())
def test_nothing_is_placed_where_it_may_not_run(state: ClusterState) -> None:
    found = plan(state, list(state.rows))
    placement: Placement = {unit: nodes_of(row) for unit, row in state.rows.items()}
    for unit, instance, node in orders(found):
        row = state.rows[unit]
        assert is_coming(state, unit)
        assert 0 <= instance < (spec_of(state, unit).instances or 0)
        assert instance not in row.grants
        assert in_the_way(state, unit, node, placement) == []
        placement[unit] = (*placement[unit], node)


@settings(max_examples=200)
@given(clusters())
def test_nothing_moves_that_need_not(state: ClusterState) -> None:
    """Without drains, returns, moves, failures and units that wait for a place, all stays where it is."""
    for machine in state.nodes.values():
        machine.is_drained = False
    for row in state.rows.values():
        row.pin, row.may_fail_back, row.lacks = None, False, {}
    free = [
        unit
        for unit, row in state.rows.items()
        if row.is_wanted and len(row.grants) < (spec_of(state, unit).instances or 0)
    ]
    found = plan(state, list(state.rows))
    if not free:
        assert found is None
    for order in found.revokes if found is not None else ():
        spec = spec_of(state, order.unit)
        weaker = [u for u in free if spec_of(state, u).priority > spec.priority]
        followed = [u for u in spec.colocate_with if u in free]
        assert weaker or followed or any(state.rows[u].setbacks for u in free)


@settings(max_examples=200)
@given(clusters())
def test_planning_what_is_true_yields_nothing(state: ClusterState) -> None:
    """A plan that was carried out leaves nothing to do but what waits for the proofs of what it took."""
    found = plan(state, list(state.rows))
    if found is None:
        return
    state.apply(found, 8)
    again = plan(state, list(state.rows))
    assert orders(again) == []
    assert again is None or found.grants  # a unit was placed, and another one follows it


STEPS_MAX = 200
"""Plans and proofs after which four units have found their places."""


def shuffled(dice: random.Random, items: Iterable[T]) -> list[T]:
    found = list(items)
    dice.shuffle(found)
    return found


@settings(max_examples=200)
@given(clusters(), st.randoms(use_true_random=False))
def test_no_order_changes_a_plan(state: ClusterState, dice: random.Random) -> None:
    first = plan(state, list(state.rows))

    other = make(nodes=tuple(shuffled(dice, state.nodes)))
    other.properties = state.properties
    for name in other.nodes:
        other.nodes[name] = replace(
            state.nodes[name], attributes=dict(shuffled(dice, state.nodes[name].attributes.items()))
        )
    for unit in shuffled(dice, state.rows):
        row, spec = state.rows[unit], spec_of(state, unit)
        lists = (
            "nodes", "avoid_nodes", "where", "prefer", "colocate_with", "separate_from", "prefer_with",
            "prefer_apart",
        )  # fmt: skip
        keys = {key: tuple(shuffled(dice, getattr(spec, key))) for key in lists}
        mixed = replace(spec, **keys)  # type: ignore[arg-type]
        text = other.specs.add(mixed)
        reports = dict.fromkeys(shuffled(dice, row.reports), text)
        setbacks = dict(shuffled(dice, row.setbacks.items()))
        other.rows[unit] = replace(row, spec=mixed, reports=reports, setbacks=setbacks)
        other.edges.replace(None, mixed)
    assert plan(other, shuffled(dice, other.rows)) == first


@settings(max_examples=300)
@given(clusters(), st.randoms(use_true_random=False))
def test_interrupted_plans_come_to_rest(state: ClusterState, dice: random.Random) -> None:
    """Proofs come one at a time, in any order, each followed by a new plan of what it touched or of all."""
    state = decode_state(encode_state(state))  # nodes that are lost stay so: none of their proofs comes
    for row in state.rows.values():
        row.observed = {grant.node: "active" for grant in row.grants.values()}
    for _ in range(STEPS_MAX):
        found = plan(state, shuffled(dice, state.rows))
        possible: list[Command] = list(proofs(state))
        if found is not None and (not possible or dice.random() < 0.5):
            possible = [found]
        if not possible:
            break
        assert not say(state, dice.choice(possible)).refusal
        for unit, row in state.rows.items():
            places = nodes_of(row)
            assert len(row.counted) <= (spec_of(state, unit).instances or 0)
            assert len(dict.fromkeys(places)) == len(places)
    else:
        raise AssertionError("planning does not come to rest")
    assert plan(state, list(state.rows)) is None


def test_a_rehearsed_move_that_starts_first_comes_to_its_end() -> None:
    state = make(UnitSpec(unit=U, starts_first=True))
    hold(state, U, A)
    state.rows[U].observed = {A: "active"}
    state.nodes[A].is_drained = True
    assert settle(state)
    assert [grant.node for grant in state.rows[U].grants.values()] == [B]
