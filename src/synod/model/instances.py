# SPDX-License-Identifier: LGPL-2.1-or-later
"""Removes the rows of template instances that have stopped and that nothing names (docs/safety.md, 7.12).

Any name makes an instance, so without this the state would grow with every name that was ever started.

The row of a stopped instance records the stop. That matters only if something other than an administrator
could start the instance: an annotation, a link in a .wants directory, a timer. Only a node knows its own
files, so each member reports that it has nothing of that kind, and the last report removes the row.

Invariant 1: no row is removed that is wanted, masked or has failed, that has local data, a grant or an
    instance that may run, or that another part of the state refers to.
Invariant 2: a report counts only while its node stays online with the same agent, and the row is unchanged.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.early.unit_names import template_of
from synod.model import adoption, data
from synod.model.commands import Change, NodeState, ReportUnnamed
from synod.model.rows import NodeRow, Row
from synod.model.spec_index import Edges, SpecIndex

REPORTED_INSTANCES_MAX: Final = 500
"""The most names that a node puts into each list of a ReportUnnamed. They fit into a quarter of an entry."""


def is_idle_instance(row: Row) -> bool:
    """Whether a row is that of a template instance which is stopped, has completed or was never started."""
    if template_of(row.unit) is None or row.comes_back or row.grants or row.found or row.stopping:
        return False
    has_failed = bool(row.fail_counts) or (row.failure is not None and not row.failure.is_done)
    is_kept = has_failed or row.is_masked or bool(data.bindings(row))
    return not is_kept and all(state == "inactive" for state in row.observed.groups)


def has_reported(row: Row, node: NodeRow) -> bool:
    """Whether a node's report that nothing names an instance still counts."""
    return node.state is NodeState.ONLINE and row.unnamed_on.get(node.name, 0) > node.since


def named_by_rows(rows: Mapping[UnitName, Row]) -> set[UnitName]:
    """Return the units that the rows of other units refer to. This visits every row."""
    found: set[UnitName] = set()
    for row in rows.values():
        found.update(row.spec.named if row.spec is not None else (), row.stopped_with, row.stopping.values())
        found.update([row.next_run.service] if row.next_run is not None else ())
    return found


@dataclass(frozen=True, slots=True)
class Instances:
    """Applies ReportUnnamed to these parts of the replicated state."""

    rows: dict[UnitName, Row]
    nodes: Mapping[NodeName, NodeRow]
    specs: SpecIndex
    edges: Edges
    alarmed: Iterable[UnitName]
    """The units that alarms are about."""

    def apply(self, command: ReportUnnamed, index: int) -> Change:
        """Apply the entry at ``index``. A unit that is no idle instance is ignored."""
        withdrawn = [self.rows[unit] for unit in command.named if unit in self.rows]
        rows = (self.rows[unit] for unit in dict.fromkeys(command.unnamed) if unit in self.rows)
        reported = list(filter(is_idle_instance, rows))
        for row in reported:
            row.unnamed_on[command.node] = index
        for row in withdrawn:
            row.unnamed_on.pop(command.node, None)
        members = [node for node in self.nodes.values() if node.state is not NodeState.LEFT]
        agreed = [row for row in reported if members and all(has_reported(row, one) for one in members)]
        kept = named_by_rows(self.rows).union(self.alarmed) if agreed else set()
        for row in agreed:
            row.unnamed_on = {}  # if the row is kept, the nodes report again when that has no reason
            if row.unit not in kept:
                self._remove(row)
        return Change(units=tuple(dict.fromkeys(row.unit for row in (*withdrawn, *reported))))

    def _remove(self, row: Row) -> None:
        for node in list(row.reports):
            adoption.withdraw(row, node, self.specs)
        self.edges.replace(row.spec, None)
        del self.rows[row.unit]
