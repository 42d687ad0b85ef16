# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units that conflict with one that is to start (Conflicts=): it waits until they are known to be down.

Of an exclusive unit the grant tells that it may run. An instance of what runs everywhere makes a claim
instead: its gate opens only when the log has it as activating, and closes before the log is told of its end.
"""

from synod.base.ids import UnitName
from synod.engine.context.view import Desk
from synod.engine.dependencies.readiness import Readiness
from synod.model.commands import NodeState
from synod.model.rows import Row
from synod.model.unit_state import DOWN_STATES


def is_contested(desk: Desk, unit: UnitName) -> bool:
    """Whether a unit has rivals, and no grant that would tell them that it runs."""
    return unit in desk.state.edges.conflicts and unit in desk.specs and not desk.is_exclusive(unit)


def has_claim(desk: Desk, unit: UnitName) -> bool:
    """Whether the log says that a unit may run here, and no word to the contrary is on its way."""
    said = desk.row(unit).observed.get(desk.me, "inactive")
    return said not in DOWN_STATES and unit not in desk.claims.waived


def is_tied(desk: Desk, unit: UnitName) -> bool:
    """Whether a start has met the claim of a rival, and the log has no word on which of them is to run."""
    if not is_contested(desk, unit) or not desk.seen(unit).is_called or desk.is_being_stopped(unit):
        return False
    rivals = [desk.row(name) for name in desk.state.edges.conflicts[unit]]
    return not any(row.is_wanted for row in (desk.row(unit), *rivals)) and any(map(_is_left, rivals))


def _is_left(row: Row) -> bool:
    return row.spec is not None and not row.spec.is_exclusive and not row.is_seen_gone


def rival_of(desk: Desk, readiness: Readiness, unit: UnitName) -> UnitName | None:
    """Name a unit that conflicts with one, and may be running.

    Should both be wanted, as after a change of annotations, the later word counts. What may start
    without a word in the log needs one against a unit that is wanted.
    """
    row = desk.row(unit)
    is_free = row.spec is not None and not row.spec.is_exclusive
    for name in desk.state.edges.conflicts.get(unit, ()):
        rival = desk.row(name)
        is_up = readiness.is_up(name)
        is_there = is_up or bool(rival.grants) or _is_left(rival) or (rival.comes_back and is_free)
        are_wanted = rival.is_wanted and row.is_wanted
        is_weaker = are_wanted and not is_up and (rival.revision, name) < (row.revision, unit)
        if is_there and not is_weaker:
            return name
    return None


def left_of(desk: Desk, rival: UnitName) -> str:
    """Say why a conflicting unit is not known to be down, and what helps if nobody can ask its node."""
    nodes, row = desk.state.nodes, desk.row(rival)
    away = [
        name
        for name in row.observed
        if not row.has_ended_on(name) and nodes[name].state in (NodeState.LOST, NodeState.FENCED)
    ]
    if not away:
        return "which is not down yet"
    cure = f"synodctl confirm-off {away[0]} --yes"
    return f"which may still run on {away[0]}; if that has no power: {cure}"
