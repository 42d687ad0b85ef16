# SPDX-License-Identifier: LGPL-2.1-or-later
"""The placement rules: the reasons for and against a node, and the reasons that rule out all nodes.

The core adds up the scores and chooses a node. Users read the texts of the reasons, so they use the terms of
synod-unit(5).
"""

from collections.abc import Callable, Iterable, Iterator, MutableMapping
from itertools import chain
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model import adoption, data, disk_rules
from synod.model.attributes import INFINITY, format_score, is_number
from synod.model.commands import FINISHED_NORMALLY, SKIPPED, Desired, NodeState, StopReason
from synod.model.node_checks import is_undecided
from synod.model.rows import NodeRow, Row, barred
from synod.model.spec import Reaction, UnitSpec
from synod.model.state import ClusterState
from synod.model.tickets import declining, lack
from synod.model.transaction import masked
from synod.model.unit_state import AUTO_RESTART, UP_STATES
from synod.planner.units.score import Reason

Placed = MutableMapping[UnitName, tuple[NodeName, ...]]
"""Unit -> its nodes, including the decisions that the current plan has made so far."""

DISK_SCORE: Final = INFINITY // 4
"""The weight of what is known about a mount's device: more than any finite preference in practice."""


def refusal(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> str:
    """Return why a node may not run another instance; "" if it may, or if other units would make room."""
    return next(
        (reason.text for reason in obstacles(state, row, node, placed) if reason.yielding is None), ""
    )


def obstacles(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> Iterator[Reason]:
    """Yield every reason why a node cannot run one more instance of a unit, ignoring its followers."""
    return (reason for reason in reasons(state, row, node, placed) if reason.points == -INFINITY)


def reasons(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> Iterator[Reason]:
    """Yield the reasons from a unit's own rules for and against another instance on a node."""
    if row.spec is None:
        yield Reason(-INFINITY, state.absence(row.unit))
        return
    of_disk = list(_disk(state, row, node.name, placed)) if row.disks else []
    is_last = any(reason.points < 0 for reason in of_disk)
    for reason in chain(lasting(row.spec, node), _passing(state, row, row.spec, node.name, placed)):
        if not is_last or reason.points < INFINITY:  # no sum could outweigh Prefer= or Stickiness=INFINITY
            yield reason
    yield from of_disk


def _disk(state: ClusterState, row: Row, node: NodeName, placed: Placed) -> Iterator[Reason]:
    """Yield the reasons from the device of a mount. A failed file system may work after a remount."""
    for points, text in (
        (-INFINITY, disk_rules.obstacle(row, state.nodes, node)),
        (-2 * DISK_SCORE, disk_rules.lack(state.rows, row, state.nodes, node)),
        (-DISK_SCORE, disk_rules.fault(row, node)),
    ):
        if text:
            yield Reason(points, text)
    for other in disk_rules.sharers(state.rows, row):
        if is_at(state, other.unit, node, placed) and other.unit not in state.edges.followed_by.get(
            row.unit, ()
        ):
            yield Reason(DISK_SCORE // 2, f"{other.unit} has the same device, and is placed there")
            return


def lasting(spec: UnitSpec, node: NodeRow) -> Iterator[Reason]:
    """Yield the reasons that depend only on the annotation and the node, and not on any placement."""
    for text in (_unfit(node), barred(spec, node)):
        if text:
            yield Reason(-INFINITY, text)
    for preference in spec.prefer:
        value = node.attribute(preference.attribute)
        points = preference.points_on(node.attribute)
        if points is not None:
            yield Reason(points, f"Prefer={preference}{_measured(value) if preference.is_measure else ''}")


def preference_score(spec: UnitSpec, node: NodeRow) -> int:
    """Return the sum of the Prefer= scores of a node."""
    return sum(one.points_on(node.attribute) or 0 for one in spec.prefer)


def _measured(value: str | None) -> str:
    if value is None:
        return ", which the node does not have"
    return f", which is {value} there" if is_number(value) else f", which is '{value}' there, not a number"


def _passing(
    state: ClusterState, row: Row, spec: UnitSpec, node: NodeName, placed: Placed
) -> Iterator[Reason]:
    for text in (
        data.obstacle(row, node, placed.get(spec.unit, ())) if row.data else "",
        _unlike(state, row, spec, node),
        f"moved to {row.pin}" if row.pin not in (None, node) else "",
        f"the unit waits for {row.awaited}" if awaited(state, row) not in (None, node) else "",
        _given_up(row, spec, node),
        "the node already has an instance" if node in placed.get(spec.unit, ()) else "",
    ):
        if text:
            yield Reason(-INFINITY, text)
    yield from _partners(state, spec, node, placed)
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


def _unfit(node: NodeRow) -> str:
    if node.state is not NodeState.ONLINE:
        return f"the node is {node.state_text}"
    if node.is_unresponsive:
        return "the node's PID 1 does not answer"
    return "the node is drained" if node.is_drained else ""


def _unlike(state: ClusterState, row: Row, spec: UnitSpec, node: NodeName) -> str:
    if node not in row.reports:
        return "the unit is missing on the node, or has no [X-Synod] section there"
    if node in row.errors:
        return row.errors[node]
    if spec.tickets and node in declining(row, state.tickets):
        return "the unit's ticket expires, and synod-watchdog.service or the agent is stopped on the node"
    is_same = state.specs.is_same(row.reports[node], spec)
    return "" if is_same else "the node's annotation differs from the adopted one"


def _given_up(row: Row, spec: UnitSpec, node: NodeName) -> str:
    if not row.is_given_up_on(node):
        return ""
    fail_count = row.fail_counts[node]
    if fail_count.reason == SKIPPED:
        return SKIPPED
    if fail_count.is_first_start:
        return f"its start failed there: {fail_count.reason}"
    times = "once" if fail_count.count == 1 else f"{fail_count.count} times"
    limit = f", FailureLimit={spec.failure_limit}" if fail_count.count >= spec.failure_limit else ""
    return f"it failed there {times}{limit}: {fail_count.reason}"


def _partners(state: ClusterState, spec: UnitSpec, node: NodeName, placed: Placed) -> Iterator[Reason]:
    for other in spec.colocate_with:
        if is_done_for(state, other, spec.unit, node):
            continue
        row = state.rows.get(other)
        if not is_at(state, other, node, placed):
            is_per_node = row is not None and row.is_per_node
            yield Reason(
                -INFINITY, f"ColocateWith={other}, which is not {'up' if is_per_node else 'placed'} there"
            )
        elif is_up_elsewhere(state, other, node, placed):
            yield Reason(1 - INFINITY, f"ColocateWith={other}, which is up elsewhere and not yet there")
        elif row is not None and node in row.waiting_on and node in row.fail_counts:
            yield Reason(1 - INFINITY, f"ColocateWith={other}, which has failed there")
    for other in sorted(
        dict.fromkeys((*spec.separate_from, *state.edges.separated_from.get(spec.unit, ())))
    ):
        if node not in placed.get(other, ()):
            continue
        row = state.rows.get(other)
        is_weaker = row is not None and row.spec is not None and makes_room(state, row.spec, spec)
        says = (
            f"SeparateFrom={other}, which is placed there"
            if other in spec.separate_from
            else f"{other} is placed there and has SeparateFrom={spec.unit}"
        )
        yield Reason(-INFINITY, says, yielding=other if is_weaker else None)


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
    if node not in row.reports or barred(row.spec, state.nodes[node]):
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
    company = _closure(state, spec.colocate_with, lambda other: other.colocate_with)
    specs = [row.spec for row in map(state.rows.get, company) if row is not None and row.spec is not None]
    needed = dict.fromkeys(name for other in specs if not other.is_exclusive for name in other.needed)
    return company | _closure(state, needed, lambda other: other.needed)


def _closure(
    state: ClusterState, units: Iterable[UnitName], follow: Callable[[UnitSpec], Iterable[UnitName]]
) -> dict[UnitName, None]:
    found = dict.fromkeys(units)
    for name in (queue := list(found)):
        row = state.rows.get(name)
        more = [one for one in follow(row.spec) if one not in found] if row and row.spec else []
        found |= dict.fromkeys(more)
        queue += more
    return found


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
