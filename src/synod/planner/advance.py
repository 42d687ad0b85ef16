# SPDX-License-Identifier: LGPL-2.1-or-later
"""Grants in advance: what the leader would plan after a start goes into the log with that start.

A plan follows from the state alone, so any node can make it; that saves the second of two commits. The
grants count only if the wish meets the very state that they were planned for. Else the leader plans, as
after any other entry.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from synod.base.ids import NodeName, UnitName
from synod.model.command import Desired, Wish
from synod.model.rows import Row
from synod.model.state import ClusterState
from synod.model.wishes import Wishes
from synod.planner.plan import concerned, plan


def start_with_grants(state: ClusterState, unit: UnitName, node: NodeName) -> Wish:
    """Return the wish of a node that a unit starts; the state is left as it is.

    It has no grants where others would have to make room first: a wish takes nothing back.
    """
    wish = Wish(unit=unit, desired=Desired.STARTED, node=node)
    if unit not in state.rows or state.rows[unit].spec is None:
        return wish
    rows = _Copies(state.rows)
    wishes = Wishes(rows, state.edges, state.applied + 1)
    if wishes.start(unit):
        return wish
    wishes.settle()
    after = replace(state, rows=state.rows | rows.made)
    draft = plan(after, concerned(after, wishes.touched))
    if draft is None or draft.revokes:
        return wish
    return replace(wish, grants=draft.grants, applied=state.applied)


class _Copies(Mapping[UnitName, Row]):
    """Rows that may be changed: each is copied when it is first looked at, and a start looks at few."""

    def __init__(self, rows: Mapping[UnitName, Row]) -> None:
        self._rows = rows
        self.made: dict[UnitName, Row] = {}

    def __getitem__(self, unit: UnitName) -> Row:
        if unit not in self.made:
            self.made[unit] = self._rows[unit].copy()
        return self.made[unit]

    def __iter__(self) -> Iterator[UnitName]:
        return iter(self._rows)

    def __len__(self) -> int:
        return len(self._rows)
