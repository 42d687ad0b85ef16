# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl reset-failed``: forgets failures, like Pacemaker's ``crm_resource --cleanup``.

A reset changes no desired state and no grant. So it cannot undo a stop, and cannot let a unit start while
the failed stop of an earlier instance keeps the grant (docs/safety.md, 2.2).
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.commands import Desired, NodeState, ResetFailed, StopReason
from synod.model.disk_rules import forget_disks
from synod.model.rows import NodeRow, Row

_TRIGGER_TYPES: Final = ("timer", "socket", "path")


def is_failed(row: Row) -> bool:
    """Whether a failure keeps the unit down until an administrator acts."""
    return row.failure is not None and row.failure.ending is StopReason.FAILED


def has_failures(row: Row) -> bool:
    """Whether the state records a failure of the unit, even if the unit was recovered."""
    return is_failed(row) or bool(row.fail_counts) or "failed" in row.observed.groups


def is_batch(rows: Mapping[UnitName, Row], row: Row) -> bool:
    """Whether a unit that has ended is meant to run only now and then.

    That is a oneshot, or a unit that OnFailure=, OnSuccess=, or a trigger of the same name starts.
    """
    if row.failure is not None and (
        row.failure.is_batch or row.failure.is_done or row.failure.is_failed_oneshot
    ):
        return True
    return bool(row.causes) or bool(namesake_triggers(rows, row.unit))


def is_handler(rows: Mapping[UnitName, Row], row: Row) -> bool:
    """Whether OnFailure= or OnSuccess= has started a unit, and not only a unit that requires it."""
    spec = rows[row.causes[-1]].spec if row.causes and row.causes[-1] in rows else None
    return spec is not None and row.unit in spec.on_failure + spec.on_success


def namesake_triggers(rows: Mapping[UnitName, Row], unit: UnitName) -> list[UnitName]:
    """List the annotated timer, socket and path that have the name of a service."""
    names = (UnitName(f"{unit.removesuffix('.service')}.{suffix}") for suffix in _TRIGGER_TYPES)
    return [name for name in names if name in rows and rows[name].reports]


def reset_failed(
    rows: Mapping[UnitName, Row], nodes: Mapping[NodeName, NodeRow], command: ResetFailed, index: int
) -> tuple[UnitName, ...]:
    """Apply a reset, and return the affected units. Unknown units are ignored."""
    units = command.units or tuple(unit for unit, row in rows.items() if has_failures(row))
    found = [rows[unit] for unit in dict.fromkeys(units) if unit in rows]
    for row in found:
        row.fail_counts = {}
        if command.units and row.desired is Desired.STOPPED:
            forget_disks(row)  # the administrator accepts another disk
        # Each online node resets the unit in its PID 1 when it applies this entry.
        row.observed.update(
            {
                node: "inactive"
                for node, state in row.observed.items()
                if state == "failed" and nodes[node].state is NodeState.ONLINE
            }
        )
        _end_failure(rows, row, index)
    return tuple(row.unit for row in found)


def _end_failure(rows: Mapping[UnitName, Row], row: Row, index: int) -> None:
    """Let a failed unit be placed again, unless its start is not the cluster's decision."""
    if row.failure is None or row.spec is None or not is_failed(row):
        return
    may_start = row.spec.is_managed and not is_batch(rows, row)
    if row.desired is not Desired.STARTED:
        row.failure = None
    elif may_start and not row.is_paused:
        row.failure, row.revision = None, index  # this also releases the units that it kept down
        row.has_been_up = row.has_been_up and bool(row.grants)
    else:
        row.failure = replace(
            row.failure,
            ending=StopReason.STOPPED,
            reason="its failure was reset",
            ends_with_pause=may_start or row.failure.ends_with_pause,
        )
