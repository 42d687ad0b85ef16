# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns: of units that must not start at the same time (Serialize=) one after the other gets the log's word.

Law 1: a turn belongs to a grant. It ends when its holder says so, and with the grant: then nothing starts.
Law 2: nobody takes a turn while another unit has one that either of the two has Serialize= of.
Law 3: the instances of one unit do not wait for each other: one of a quorum is not ready without a second.
"""

from collections.abc import Mapping

from synod.base.ids import UnitName
from synod.model.command import Turn
from synod.model.rows import Grant, Row
from synod.model.specs import Edges


def turn_holder(rows: Mapping[UnitName, Row], edges: Edges, unit: UnitName) -> UnitName | None:
    """Name a unit that is starting, and with which another one must not start."""
    others = edges.serialized.get(unit, ())
    return next((name for name in others if name in rows and has_turn(rows[name])), None)


def has_turn(row: Row) -> bool:
    """Whether a unit may be starting at this moment."""
    return any(is_turn_of(row, grant) for grant in row.grants.values())


def is_turn_of(row: Row, grant: Grant) -> bool:
    """Whether an instance may be starting; those that one plan has placed have the same epoch."""
    return row.turns.get(grant.node) == grant.epoch


def take_or_end(rows: Mapping[UnitName, Row], edges: Edges, turn: Turn) -> str:
    """Give a turn, or take it back; return why not."""
    row = rows.get(turn.unit)
    grant = row.grant_on(turn.node) if row is not None else None
    if row is None or grant is None or grant.epoch != turn.epoch:
        return f"'{turn.node}' does not hold epoch {turn.epoch} of '{turn.unit}'"
    other = turn_holder(rows, edges, turn.unit)
    if not turn.is_over and other is not None:
        return f"'{other}' is starting"
    staying = (one for one in row.grants.values() if one.node != turn.node and is_turn_of(row, one))
    row.turns = {one.node: one.epoch for one in staying}
    if not turn.is_over:
        row.turns[turn.node] = turn.epoch
    return ""
