# SPDX-License-Identifier: LGPL-2.1-or-later
"""Conflicts= across nodes: a start waits until every conflicting unit is known to be down.

An exclusive unit may be running as long as it has a grant. An instance of a per-node unit has no grant, so
it makes a *claim* instead: its node reports the instance to the log as activating. The instance's gate opens
only after that report is committed, and closes before the node reports the instance as down. So the log
always shows whether the instance may be running.
"""

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.model.commands import NodeState
from synod.model.rows import Row
from synod.model.unit_state import DOWN_STATES


def is_contested(view: NodeView, unit: UnitName) -> bool:
    """Whether a unit annotated on this node needs a claim: it has conflicting units and is not exclusive."""
    return unit in view.state.edges.conflicts and unit in view.specs and not view.is_exclusive(unit)


def has_claim(view: NodeView, unit: UnitName) -> bool:
    """Whether the local instance has a claim.

    It has a claim if the log records it as not down, and this node has no pending report of its end.
    """
    reported = view.row(unit).observed.get(view.me, "inactive")
    return reported not in DOWN_STATES and unit not in view.releasing_claims


def is_tied(view: NodeView, unit: UnitName) -> bool:
    """Whether the claim of a conflicting unit blocks a local start, and the log favors neither unit.

    This happens when instances of conflicting per-node units are started at the same time without a start
    request in the log. The caller breaks the tie by proposing such a request.
    """
    if not is_contested(view, unit) or not view.observed(unit).is_called or view.jobs.is_being_stopped(unit):
        return False
    conflicts = [view.row(name) for name in view.state.edges.conflicts[unit]]
    return not any(row.is_wanted for row in (view.row(unit), *conflicts)) and any(
        map(_may_still_run, conflicts)
    )


def _may_still_run(row: Row) -> bool:
    return row.is_per_node and not row.is_seen_gone


def conflicting_unit(view: NodeView, readiness: Readiness, unit: UnitName) -> UnitName | None:
    """Return a conflicting unit that blocks the start of ``unit`` because it may be running, or None.

    Both units can have the desired state started, for example after their annotations were changed. The unit
    with the later request then wins, unless the other unit is already up.

    A per-node unit can start without a request in the log. So it is also blocked by a conflicting unit that
    should run but has no grant yet.
    """
    row = view.row(unit)
    for name in view.state.edges.conflicts.get(unit, ()):
        conflicting = view.row(name)
        is_up = readiness.is_up(name)
        may_run = (
            is_up
            or bool(conflicting.grants)
            or _may_still_run(conflicting)
            or (conflicting.comes_back and row.is_per_node)
        )
        are_wanted = conflicting.is_wanted and row.is_wanted
        is_overruled = are_wanted and not is_up and (conflicting.revision, name) < (row.revision, unit)
        if may_run and not is_overruled:
            return name
    return None


def why_not_down(view: NodeView, conflicting: UnitName) -> str:
    """Return a clause that follows the name of a conflicting unit and explains why it may still run.

    If the unit was last reported on a lost or fenced node, the clause suggests ``synodctl confirm-off``.
    """
    nodes, row = view.state.nodes, view.row(conflicting)
    lost = [
        name
        for name in row.observed
        if not row.has_ended_on(name) and nodes[name].state in (NodeState.LOST, NodeState.FENCED)
    ]
    if not lost:
        return "which has not stopped yet"
    hint = f"synodctl confirm-off {lost[0]} --yes"
    return f"which may still run on {lost[0]}; if {lost[0]} is powered off, run: {hint}"
