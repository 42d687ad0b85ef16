# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units that conflict with one that is to start (Conflicts=): it waits until they are known to be down.

Of an exclusive unit the grant tells that it may run. An instance of what runs everywhere makes a claim
instead: its gate opens only when the log has it as activating, and closes before the log is told of its end.
"""

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.model.commands import NodeState
from synod.model.rows import Row
from synod.model.unit_state import DOWN_STATES


def is_contested(view: NodeView, unit: UnitName) -> bool:
    """Whether a unit has rivals, and no grant that would tell them that it runs."""
    return unit in view.state.edges.conflicts and unit in view.specs and not view.is_exclusive(unit)


def has_claim(view: NodeView, unit: UnitName) -> bool:
    """Whether the log says that a unit may run here, and no word to the contrary is on its way."""
    reported = view.row(unit).observed.get(view.me, "inactive")
    return reported not in DOWN_STATES and unit not in view.releasing_claims


def is_tied(view: NodeView, unit: UnitName) -> bool:
    """Whether a start has met the claim of a rival, and the log has no word on which of them is to run."""
    if not is_contested(view, unit) or not view.observed(unit).is_called or view.jobs.is_being_stopped(unit):
        return False
    conflicts = [view.row(name) for name in view.state.edges.conflicts[unit]]
    return not any(row.is_wanted for row in (view.row(unit), *conflicts)) and any(
        map(_may_still_run, conflicts)
    )


def _may_still_run(row: Row) -> bool:
    return row.is_per_node and not row.is_seen_gone


def conflicting_unit(view: NodeView, readiness: Readiness, unit: UnitName) -> UnitName | None:
    """Name a unit that conflicts with one, and may be running.

    Should both be wanted, as after a change of annotations, the later word counts. What may start
    without a word in the log needs one against a unit that is wanted.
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
    """Say why a conflicting unit is not known to be down, and what helps if nobody can ask its node."""
    nodes, row = view.state.nodes, view.row(conflicting)
    lost = [
        name
        for name in row.observed
        if not row.has_ended_on(name) and nodes[name].state in (NodeState.LOST, NodeState.FENCED)
    ]
    if not lost:
        return "which is not down yet"
    hint = f"synodctl confirm-off {lost[0]} --yes"
    return f"which may still run on {lost[0]}; if that has no power: {hint}"
