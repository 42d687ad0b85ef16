# SPDX-License-Identifier: LGPL-2.1-or-later
"""The placement rules: the reasons for and against a node, and the reasons that rule out all nodes.

This module adds the obstacles that only a placement has to those of the model (model/obstacles.py). The core
adds up the scores and chooses a node. Users read the texts, so they use the terms of synod-unit(5).
"""

from collections.abc import Iterable, Iterator, MutableMapping
from functools import reduce
from itertools import chain
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model import adoption, data, disk_rules
from synod.model.attributes import INFINITY, format_score, is_number
from synod.model.commands import FINISHED_NORMALLY, SKIPPED, Desired, NodeState, StopReason
from synod.model.node_checks import is_undecided
from synod.model.obstacles import ANNOTATION, INSTALLED, NODE, Obstacle, Rule
from synod.model.rows import FailCount, NodeRow, Row, exclusions, may_run, obstacles
from synod.model.spec import Reaction, UnitSpec
from synod.model.spec_index import closure
from synod.model.state import ClusterState
from synod.model.tickets import declining, lack
from synod.model.transaction import masked
from synod.model.unit_state import AUTO_RESTART, UP_STATES
from synod.planner.core.scores import add
from synod.planner.units.score import Reason

Placed = MutableMapping[UnitName, tuple[NodeName, ...]]
"""Unit -> its nodes, including the decisions that the current plan has made so far."""

JOB_FAILURE_SCORE: Final = 1000
"""What each failure of a job costs a node, so that a job which fails everywhere tries the nodes in turn."""
HEALTH_SCORE: Final = INFINITY // 4
"""The weight of a known fault of a device or an instance: more than any finite preference in practice."""
DIFFERS: Final = "the node's annotation differs from the adopted one"


def placement(rows: Iterable[Row]) -> dict[UnitName, tuple[NodeName, ...]]:
    """Return the nodes on which these units have grants."""
    return {row.unit: tuple(grant.node for grant in row.grants.values()) for row in rows}


def placed_around(state: ClusterState, row: Row) -> dict[UnitName, tuple[NodeName, ...]]:
    """Return the placement of the units that can be an obstacle to a unit, including itself."""
    names = (row.unit, *row.followed, *separated_units(state, row))
    return placement(filter(None, map(state.rows.get, names)))


def separated_units(state: ClusterState, row: Row) -> tuple[UnitName, ...]:
    """List the units that may not share a node with this unit, whichever has the SeparateFrom=."""
    own = row.spec.separate_from if row.spec is not None else ()
    return (*own, *state.edges.separated_from.get(row.unit, ()))


def refusal(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> str:
    """Return why a node may not run another instance; "" if it may, or if other units would make room."""
    return next((one.text for one in all_obstacles(state, row, node, placed) if one.rule != Rule.WEAKER), "")


def all_obstacles(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> Iterator[Obstacle]:
    """Yield every reason why a node cannot run one more instance of a unit, ignoring its followers."""
    return (one for one in _findings(state, row, node, placed) if isinstance(one, Obstacle))


def reasons(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> Iterator[Reason]:
    """Yield the reasons for and against a node. Of its state and of the annotation, one obstacle is told."""
    told: frozenset[Rule] = frozenset()
    for one in _findings(state, row, node, placed):
        if isinstance(one, Reason):
            yield one
        elif one.rule not in told:
            told = NODE if one.rule in NODE else ANNOTATION
            yield Reason(-INFINITY, one.text, one.other if one.rule is Rule.WEAKER else None)


def lasting_score(spec: UnitSpec, node: NodeRow) -> int:
    """Return the points that depend only on the annotation and the node, and not on any placement."""
    if exclusions(spec, node):
        return -INFINITY
    points = [one.points_on(node.attribute) or 0 for one in spec.prefer]
    return -INFINITY if -INFINITY in points else max(reduce(add, points, 0), 1 - INFINITY)


def _findings(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> Iterator[Obstacle | Reason]:
    spec, name = row.spec, node.name
    if spec is None:
        yield Obstacle(Rule.MISSING, state.absence(row.unit))
        return
    yield from obstacles(row, node)
    faults = list(_disk(state, row, name, placed)) if row.disks else []
    if node.is_lagging and not node.misses_entries:
        faults.append(Reason(-HEALTH_SCORE, "the node does not keep up with the log"))
    is_last = any(isinstance(one, Obstacle) or one.points < 0 for one in faults)
    for one in chain(_preferences(spec, node), _passing(state, row, spec, name, placed)):
        # No sum could outweigh Prefer= or Stickiness=INFINITY.
        if not is_last or isinstance(one, Obstacle) or one.points < INFINITY:
            yield one
    yield from faults


def _disk(state: ClusterState, row: Row, node: NodeName, placed: Placed) -> Iterator[Obstacle | Reason]:
    """Yield the reasons from the device of a mount. A failed file system may work after a remount."""
    if text := disk_rules.obstacle(row, state.nodes, node):
        yield Obstacle(Rule.DISK, text)
    if text := disk_rules.lack(state.rows, row, state.nodes, node):
        yield Reason(-2 * HEALTH_SCORE, text)
    if text := disk_rules.fault(row, node):
        yield Reason(-HEALTH_SCORE, text)
    followers = state.edges.followed_by.get(row.unit, ())
    for other in disk_rules.sharers(state.rows, row):
        if is_at(state, other.unit, node, placed) and other.unit not in followers:
            yield Reason(HEALTH_SCORE // 2, f"{other.unit} has the same device, and is placed there")
            return


def _preferences(spec: UnitSpec, node: NodeRow) -> Iterator[Obstacle | Reason]:
    for one in spec.prefer:
        if (points := one.points_on(node.attribute)) is not None:
            text = f"Prefer={one}{_measured(node.attribute(one.attribute)) if one.is_measure else ''}"
            yield Obstacle(Rule.PREFER, text, one) if points == -INFINITY else Reason(points, text)


def preference_score(spec: UnitSpec, node: NodeRow) -> int:
    """Return the sum of the Prefer= scores of a node."""
    return sum(one.points_on(node.attribute) or 0 for one in spec.prefer)


def _measured(value: str | None) -> str:
    if value is None:
        return ", which the node does not have"
    return f", which is {value} there" if is_number(value) else f", which is '{value}' there, not a number"


def _passing(
    state: ClusterState, row: Row, spec: UnitSpec, node: NodeName, placed: Placed
) -> Iterator[Obstacle | Reason]:
    if row.data and (text := data.obstacle(row, node, placed.get(spec.unit, ()))):
        yield Obstacle(Rule.DATA, text)
    if spec.tickets and node in declining(row, state.tickets):
        text = "the unit's ticket expires, and synod-watchdog.service or the agent is stopped on the node"
        yield Obstacle(Rule.TICKET, text)
    if node not in row.errors and node in row.reports and not state.specs.is_same(row.reports[node], spec):
        yield Obstacle(Rule.DIFFERS, DIFFERS)
    if row.pin not in (None, node):
        yield Obstacle(Rule.MOVED, f"moved to {row.pin}")
    if awaited(state, row) not in (None, node):
        yield Obstacle(Rule.AWAITED, f"the unit waits for {row.awaited}")
    if node in row.fail_counts:
        yield from _failures(row.fail_counts[node], spec)
    if node in placed.get(spec.unit, ()):
        yield Obstacle(Rule.OCCUPIED, "the node already has an instance")
    yield from _partners(state, row, spec, node, placed)
    if row.awaited == node:
        yield Reason(INFINITY, f"OnNodeShutdown=wait, the unit has waited for {node}")
    if spec.stickiness and node in row.homes.values():
        when = "runs" if row.grant_on(node) is not None else "ran last"
        yield Reason(spec.stickiness, f"Stickiness={format_score(spec.stickiness)}, it {when} there")


def awaited(state: ClusterState, row: Row) -> NodeName | None:
    """Return the node for which a unit waits (OnNodeShutdown=wait), or None once that node is back.

    A node is back when it is online, and has the results of the checks that the unit's group needs.
    """
    node = state.nodes.get(row.awaited) if row.awaited is not None else None
    if node is None:
        return None
    is_away = node.state is not NodeState.ONLINE or is_undecided(state.rows, state.edges, row.unit, node)
    return node.name if is_away else None


def _failures(fail_count: FailCount, spec: UnitSpec) -> Iterator[Obstacle | Reason]:
    if fail_count.is_of_job:
        points = min(HEALTH_SCORE + JOB_FAILURE_SCORE * fail_count.count, INFINITY - 1)
        yield Reason(-points, _given_up(fail_count, spec))
    elif fail_count.has_reached(spec.failure_limit):
        yield Obstacle(Rule.GIVEN_UP, _given_up(fail_count, spec))


def _given_up(fail_count: FailCount, spec: UnitSpec) -> str:
    if fail_count.reason == SKIPPED:
        return SKIPPED
    if fail_count.is_first_start:
        return f"its start failed there: {fail_count.reason}"
    times = "once" if fail_count.count == 1 else f"{fail_count.count} times"
    is_at_limit = fail_count.count >= spec.failure_limit and not fail_count.is_of_job
    limit = f", FailureLimit={spec.failure_limit}" if is_at_limit else ""
    return f"it failed there {times}{limit}: {fail_count.reason}"


def _partners(
    state: ClusterState, row: Row, spec: UnitSpec, node: NodeName, placed: Placed
) -> Iterator[Obstacle | Reason]:
    for name in spec.colocate_with:
        if is_done_for(state, name, spec.unit, node):
            continue
        other = state.rows.get(name)
        if not is_at(state, name, node, placed):
            how = "up" if other is not None and other.is_per_node else "placed"
            yield Obstacle(Rule.COLOCATION, f"ColocateWith={name}, which is not {how} there", other=name)
        elif is_up_elsewhere(state, name, node, placed):
            yield Reason(1 - INFINITY, f"ColocateWith={name}, which is up elsewhere and not yet there")
        elif other is not None and node in other.fail_counts and (points := _distrust(other, spec, node)):
            yield Reason(points, f"ColocateWith={name}, which has failed there")
    for name in sorted(set(separated_units(state, row))):
        if node not in placed.get(name, ()):
            continue
        other = state.rows.get(name)
        is_weaker = other is not None and other.spec is not None and makes_room(state, other.spec, spec)
        says = (
            f"SeparateFrom={name}, which is placed there"
            if name in spec.separate_from
            else f"{name} is placed there and has SeparateFrom={spec.unit}"
        )
        yield Obstacle(Rule.WEAKER if is_weaker else Rule.SEPARATION, says, other=name)


def _distrust(row: Row, follower: UnitSpec, node: NodeName) -> int:
    """Return a follower's points for an instance that has failed on a node, and is tried again there.

    Beyond FailureLimit= it does not help that the instance is up. But a role goes to the best copy of data.
    """
    if node in row.waiting_on:
        return 1 - INFINITY
    is_sick = row.is_given_up_on(node) or row.observed.get(node) not in UP_STATES
    return -HEALTH_SCORE if is_sick and row.is_per_node and not follower.needs_score else 0


def is_done_for(state: ClusterState, other: UnitName, unit: UnitName, node: NodeName) -> bool:
    """Whether the oneshot unit ``other`` has completed on a node, or will before ``unit`` next starts."""
    row, mine = state.rows.get(other), state.rows.get(unit)
    if row is None or not row.is_done:
        return False
    if row.failure is None:
        return row.is_done_on(node)
    return row.failure.node == node or (mine is not None and bool(mine.grants))


def is_at(state: ClusterState, unit: UnitName, node: NodeName, placed: Placed) -> bool:
    """Whether an instance of a unit is on a node and is not leaving it, or will be there.

    A per-node unit has no grants. It counts as present on an allowed node if it is up there, if it should
    run and has not been reported down there since its start was requested, or if it waits for a follower.
    """
    row = state.rows.get(unit)
    if row is not None and keeps_failing(row, node):
        return False
    if row is None or row.spec is None or row.spec.is_exclusive:
        grant = row.grant_on(node) if row is not None else None
        is_stopped = row is not None and row.desired is Desired.STOPPED
        return node in placed.get(unit, ()) and not (grant is not None and (grant.is_revoked or is_stopped))
    if node not in state.nodes or not may_run(row, state.nodes[node], INSTALLED):
        return False
    is_coming = row.is_due and not row.has_ended_on(node) and node not in row.errors
    return row.observed.get(node) in UP_STATES or is_coming or node in row.waiting_on


def keeps_failing(row: Row, node: NodeName) -> bool:
    """Whether one of several instances is being restarted beyond FailureLimit=, and may never end.

    An attempt that needs its follower does not count, because it could not succeed without that.
    """
    if row.spec is None or row.spec.instances == 1 or node in row.waiting_on:
        return False
    return row.is_given_up_on(node) and row.observed.get(node) in (AUTO_RESTART, "activating")


def has_left(state: ClusterState, row: Row, node: NodeName, placed: Placed) -> bool:
    """Whether a unit has left a node, so that the units colocated with it should leave too.

    A unit with a single instance has left only the node on which it last ran, so that a change of
    annotations moves nothing. With several instances, any node without an instance counts, because a
    colocated unit may need the instance on its own node.
    """
    if row.spec is None or node in row.found or is_at(state, row.unit, node, placed):
        return False
    if row.spec.is_exclusive:
        return not row.is_done and (row.spec.instances != 1 or node in row.homes.values())
    has_ended = row.has_ended_on(node) or keeps_failing(row, node)
    return has_ended and not (row.is_done and row.is_done_on(node))


def is_heard(other: Row, row: Row) -> bool:
    """Whether the preferences of ``other`` affect the placement of ``row`` (Influence=)."""
    # Influence=no applies once the unit has been up, so that a drain and a crash lead to the same node.
    return other.spec is None or other.spec.has_influence or not row.has_been_up


def is_up_elsewhere(state: ClusterState, unit: UnitName, node: NodeName, placed: Placed) -> bool:
    """Whether a unit of several instances is up, but not yet on this node."""
    row = state.rows.get(unit)
    if row is None or row.spec is None or row.spec.instances == 1 or row.observed.get(node) in UP_STATES:
        return False
    return any(
        active in UP_STATES and is_at(state, unit, name, placed) for name, active in row.observed.items()
    )


def makes_room(state: ClusterState, weaker: UnitSpec, spec: UnitSpec) -> bool:
    """Whether ``weaker`` has to leave its node when ``spec`` has no other node.

    That requires a lower priority. A unit that ``spec`` needs on the same node does not leave, because it
    would return immediately. Nor does a unit that is left alone, or that keeps running without its ticket.
    """
    known = state.rows.get(weaker.unit)
    is_fixed = not weaker.is_managed or (known is not None and (known.is_frozen or known.is_left_alone))
    if weaker.priority >= spec.priority or is_fixed:
        return False
    return weaker.unit not in required_partners(state, spec)


def required_partners(state: ClusterState, spec: UnitSpec) -> dict[UnitName, None]:
    """List the units that must stay on a node for that node to remain eligible for a unit.

    These are the units that it is colocated with, transitively, and the providers of the per-node units
    among them. A per-node unit has no grant that would keep its place until its providers are back.
    """

    def needs(unit: UnitName) -> Iterable[UnitName]:
        row = state.rows.get(unit)
        return row.spec.needed if row is not None and row.spec is not None else ()

    company = colocated(state, spec.colocate_with)
    per_node = (name for name in company if name in state.rows and state.rows[name].is_per_node)
    return company | closure(per_node, needs)


def colocated(state: ClusterState, units: Iterable[UnitName]) -> dict[UnitName, None]:
    """List these units and those that they are colocated with, transitively."""
    return closure(units, lambda name: state.rows[name].followed if name in state.rows else ())


def stands_in_the_way(state: ClusterState, unit: UnitName) -> str:
    """Return why no plan can place a unit in the current state, or "" if a plan might."""
    row = state.rows.get(unit)
    if row is None or row.spec is None:
        return state.absence(unit)
    if row.failure is not None:
        where = f"on {row.failure.node}"
        if row.failure.reason == FINISHED_NORMALLY:
            return f"{unit} finished successfully {where}{_abandoned(row)}"
        verb = "failed" if row.failure.ending == "failed" else "ended"
        tried = ", ".join(sorted(node for node in row.fail_counts if row.is_given_up_on(node)))
        limit = f"; FailureLimit={row.spec.failure_limit} is reached on {tried}" if tried else ""
        if tried and all(one.is_first_start for one in row.fail_counts.values()):
            limit = f"; its start was tried on {tried}" if len(row.fail_counts) > 1 else ""
        return f"{unit} {verb} {where}: {row.failure.reason}{limit}{_abandoned(row)}"
    too_many = adoption.surplus(row, state.nodes, state.specs)
    if too_many:
        return too_many
    if row.is_masked:
        return masked(unit)
    if row.desired is Desired.STOPPED:
        return f"{unit} is stopped in the cluster; start it with: systemctl start {unit}"
    if row.lacks:
        return f"{unit} needs {lack(row, state.tickets)}"
    return ""


def _abandoned(row: Row) -> str:
    """Return a clause that explains why a unit is not restarted automatically, or ""."""
    if row.failure is not None and row.failure.ends_with_pause:
        return "; the cluster is paused, so it stays down until you start it or run: synodctl resume"
    if row.spec is None:
        return ""
    has_failed = row.failure is not None and row.failure.ending is StopReason.FAILED
    key = "" if row.spec.is_managed else "Manage=no"
    if not key and has_failed and row.spec.when_failed is not Reaction.RECOVER:
        key = f"OnUnitFailure={row.spec.when_failed}"
    return f"; with {key} it stays down until it is started again" if key else ""
