# SPDX-License-Identifier: LGPL-2.1-or-later
"""What speaks for a node and against it, and what rules out every node.

Decides nothing else: adding up and choosing is the core's business. The words are those of synod-unit(5),
because users read them.
"""

from collections.abc import Callable, Iterable, Iterator, MutableMapping

from synod.base.ids import NodeName, UnitName
from synod.model import adoption
from synod.model.attributes import INFINITY, format_score, is_number
from synod.model.commands import Desired, NodeState, StopReason
from synod.model.rows import NodeRow, Row, barred
from synod.model.spec import Reaction, UnitSpec
from synod.model.state import ClusterState
from synod.model.tickets import lack
from synod.model.unit_state import DOWN_STATES, UP_STATES
from synod.planner.units.score import Reason

Placed = MutableMapping[UnitName, tuple[NodeName, ...]]
"""Where units are, counting decisions of the plan being made."""


def refusal(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> str:
    """Say why a node may not run one more instance of a unit; empty when it may, or when room is made."""
    return next(
        (reason.text for reason in obstacles(state, row, node, placed) if reason.yielding is None), ""
    )


def obstacles(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> Iterator[Reason]:
    """Yield every reason why a node cannot run one more instance of a unit, ignoring its followers."""
    return (reason for reason in reasons(state, row, node, placed) if reason.points == -INFINITY)


def reasons(state: ClusterState, row: Row, node: NodeRow, placed: Placed) -> Iterator[Reason]:
    """Yield all that a unit itself has to say of a node, for one more instance."""
    if row.spec is None:
        yield Reason(-INFINITY, state.absence(row.unit))
        return
    yield from lasting(row.spec, node)
    yield from _passing(state, row, row.spec, node.name, placed)


def lasting(spec: UnitSpec, node: NodeRow) -> Iterator[Reason]:
    """Yield what follows from the annotation and the node alone, whatever runs where."""
    for text in (_unfit(node), barred(spec, node)):
        if text:
            yield Reason(-INFINITY, text)
    for preference in spec.prefer:
        value = node.attribute(preference.attribute)
        points = preference.points(value)
        if points is not None:
            yield Reason(points, f"Prefer={preference}{_measured(value) if preference.is_measure else ''}")


def preference_score(spec: UnitSpec, node: NodeRow) -> int:
    """Add up what Prefer= says of a node."""
    return sum(one.points(node.attribute(one.attribute)) or 0 for one in spec.prefer)


def _measured(value: str | None) -> str:
    if value is None:
        return ", which the node does not have"
    return f", which is {value} there" if is_number(value) else f", which is '{value}' there, not a number"


def _passing(
    state: ClusterState, row: Row, spec: UnitSpec, node: NodeName, placed: Placed
) -> Iterator[Reason]:
    for text in (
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
    """Name the node for which a unit stays down, as long as that is away (OnNodeShutdown=wait)."""
    node = state.nodes.get(row.awaited) if row.awaited is not None else None
    return node.name if node is not None and node.state is not NodeState.ONLINE else None


def _unfit(node: NodeRow) -> str:
    if node.state is not NodeState.ONLINE:
        return f"the node is {node.state}"
    return "the node is drained" if node.is_drained else ""


def _unlike(state: ClusterState, row: Row, spec: UnitSpec, node: NodeName) -> str:
    if node not in row.reports:
        return "the unit is missing on the node, or has no [X-Synod] section there"
    is_same = state.specs.is_same(row.reports[node], spec)
    return "" if is_same else "the node's annotation differs from the adopted one"


def _given_up(row: Row, spec: UnitSpec, node: NodeName) -> str:
    if not row.is_given_up_on(node):
        return ""
    fail_count = row.fail_counts[node]
    times = "once" if fail_count.count == 1 else f"{fail_count.count} times"
    return f"it failed there {times}, FailureLimit={spec.failure_limit}: {fail_count.reason}"


def _partners(state: ClusterState, spec: UnitSpec, node: NodeName, placed: Placed) -> Iterator[Reason]:
    for other in spec.colocate_with:
        if is_done_for(state, other, spec.unit, node):
            continue
        if not is_at(state, other, node, placed):
            row = state.rows.get(other)
            is_per_node = row is not None and row.is_per_node
            yield Reason(
                -INFINITY, f"ColocateWith={other}, which is not {'up' if is_per_node else 'placed'} there"
            )
        elif _is_up_elsewhere(state, other, node, placed):
            yield Reason(1 - INFINITY, f"ColocateWith={other}, which is up elsewhere and not yet there")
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
    """Whether a unit that is over when it is done was that there, or will be before the next start."""
    row, mine = state.rows.get(other), state.rows.get(unit)
    if row is None or not row.is_done:
        return False
    if row.failure is None:
        return row.is_done_on(node)
    return row.failure.node == node or (mine is not None and bool(mine.grants))


def is_at(state: ClusterState, unit: UnitName, node: NodeName, placed: Placed) -> bool:
    """Whether an instance of a unit is on a node, or will be.

    What runs everywhere has no grants: it is where nobody has said that it is down since it was asked for.
    """
    row = state.rows.get(unit)
    if row is None or row.spec is None or row.spec.is_exclusive:
        return node in placed.get(unit, ())
    if node not in row.reports or barred(row.spec, state.nodes[node]):
        return False
    active = row.observed.get(node)
    return active in UP_STATES or (row.is_due and active not in DOWN_STATES)


def has_left(state: ClusterState, row: Row, node: NodeName, placed: Placed) -> bool:
    """Whether a unit is not on a node any more, so that what follows it has no business there.

    Of a single instance that is known by where it was last: a change of annotations moves nothing. What goes
    with one of several may need just that one, and moves however it came to be without.
    """
    if row.spec is None or node in row.found or is_at(state, row.unit, node, placed):
        return False
    if row.spec.is_exclusive:
        return not row.is_done and (row.spec.instances != 1 or node in row.homes.values())
    return row.has_ended_on(node) and not (row.is_done and row.is_done_on(node))


def is_heard(other: Row, row: Row) -> bool:
    """Whether a unit's preferences count for a unit that it is placed with or apart from (Influence=)."""
    return other.spec is None or other.spec.has_influence or not row.has_been_up


def _is_up_elsewhere(state: ClusterState, unit: UnitName, node: NodeName, placed: Placed) -> bool:
    """Whether a unit of several instances is up, but not yet on this node."""
    row = state.rows.get(unit)
    if row is None or row.spec is None or row.spec.instances == 1 or row.observed.get(node) in UP_STATES:
        return False
    return any(
        active in UP_STATES and is_at(state, unit, name, placed) for name, active in row.observed.items()
    )


def makes_room(state: ClusterState, weaker: UnitSpec, spec: UnitSpec) -> bool:
    """Whether one of two units that keep apart leaves a node when the other one has no place.

    Not one that has to be there as well, whoever says so: sent away, it would come back at once. Nor one
    that is left alone, or that runs on without its ticket.
    """
    known = state.rows.get(weaker.unit)
    is_fixed = not weaker.is_managed or (known is not None and (known.is_frozen or known.is_left_alone))
    if weaker.priority >= spec.priority or is_fixed:
        return False
    return weaker.unit not in required_partners(state, spec)


def required_partners(state: ClusterState, spec: UnitSpec) -> dict[UnitName, None]:
    """List the units without which the node that one goes to would be none for it any more.

    Those are the ones that it has to be with, and what those of them need that run everywhere: these have no
    grant that would keep the place until they are back.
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
    """Say why no plan will ever place a wanted unit as things are; empty when one might."""
    row = state.rows.get(unit)
    if row is None or row.spec is None:
        return state.absence(unit)
    if row.failure is not None:
        where = f"on {row.failure.node}"
        verb = "failed" if row.failure.ending == "failed" else "ended"
        tried = ", ".join(sorted(node for node in row.fail_counts if row.is_given_up_on(node)))
        limit = f"; FailureLimit={row.spec.failure_limit} is reached on {tried}" if tried else ""
        return f"{unit} {verb} {where}: {row.failure.reason}{limit}{_abandoned(row)}"
    too_many = adoption.conflict(row, state.nodes, state.specs)
    if too_many:
        return too_many
    if row.desired is Desired.STOPPED:
        return f"{unit} is stopped by an administrator; start it with: systemctl start {unit}"
    if row.lacks:
        return f"{unit} needs {lack(row, state.tickets)}"
    return ""


def _abandoned(row: Row) -> str:
    """Say why nobody but an administrator starts a unit again that is down."""
    if row.failure is not None and row.failure.ends_with_pause:
        return "; the cluster is paused, so it stays down until you start it or run: synodctl resume"
    if row.spec is None:
        return ""
    has_failed = row.failure is not None and row.failure.ending is StopReason.FAILED
    key = "" if row.spec.is_managed else "Manage=no"
    if not key and has_failed and row.spec.when_failed is not Reaction.RECOVER:
        key = f"OnUnitFailure={row.spec.when_failed}"
    return f"; with {key} it stays down until it is started again" if key else ""
