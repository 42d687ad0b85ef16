# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells beforehand which proof the takeover of shared data will need (docs/safety.md, 3.5).

model/proofs.py decides that after the loss of a node. This module only describes it, for ``apply``,
``bounds`` and ``status``.
"""

from collections.abc import Iterable

from synod.base.ids import NodeName, UnitName
from synod.model.commands import SCSI_DISK
from synod.model.data import shared_path
from synod.model.reservations import why_unreserved
from synod.model.rows import Row, allowed_nodes
from synod.model.shared_storage import guards_late_writes, may_write_late, storage_of
from synod.model.state import ClusterState
from synod.model.unit_state import may_have_disk

_REMEDY = "add a fence device that switches it off and can tell that it is off (synod.fence(5))"
_PHYSICAL_REMEDY = "start one with RuntimeWatchdogSec=, or add a fence device (synod.fence(5))"


def _devices(state: ClusterState, node: NodeName) -> set[str]:
    """Return the kinds of the devices that can confirm every loss of a node; "" ends everything."""
    kinds = {dict(row.fence_disks).get(node, "") for row in state.nodes.values() if node in row.fences}
    return {kind if state.nodes[node].is_virtual else "" for kind in kinds}


def exposed_on(state: ClusterState, row: Row, nodes: Iterable[NodeName]) -> list[NodeName]:
    """List those nodes whose lease would not free a unit, because of what it writes to."""
    possible = {*allowed_nodes(row, state.nodes), *row.hosts()}
    exposed = (name for name in nodes if name in possible and may_write_late(row, state.nodes[name]))
    return [name for name in exposed if shared_path(row) or not _would_reserve(state, row, name)]


def _would_reserve(state: ClusterState, row: Row, node: NodeName) -> bool:
    """Whether nothing is known against a reservation. A missing device may yet appear with a provider."""
    disk = row.disks.get(node)
    has_disks = disk is not None and bool(disk.ids or disk.is_missing)
    return has_disks and not why_unreserved(state.rows, row, state.nodes, node)


def awaits_disk_reports(state: ClusterState, row: Row, nodes: Iterable[NodeName]) -> bool:
    """Whether the verdict on a new mount is due only to a node that has yet to examine its device."""
    disks = (row.disks.get(name) for name in exposed_on(state, row, nodes) if may_have_disk(row.unit))
    return any(
        one is None or one.storage is None or (one.size_bytes > 0 and not (one.ids or one.refusal))
        for one in disks
    )


def manual_takeover(state: ClusterState, row: Row, nodes: Iterable[NodeName]) -> str:
    """Return why the loss of one of these nodes needs an administrator, and how to change that; else ""."""
    for name in exposed_on(state, row, nodes):
        kinds, node = _devices(state, name), state.nodes[name]
        if "" not in kinds and may_write_late(row, node, are_disks_fenced=SCSI_DISK in kinds):
            storage = storage_of(row, name)
            is_reservable = storage.startswith("/dev/") and not shared_path(row)
            why = why_unreserved(state.rows, row, state.nodes, name) if is_reservable else ""
            other = f", or use a disk with persistent reservations ({why})" if why else ""
            risk, remedy = "is a virtual machine, which may be paused", _REMEDY
            if not node.is_virtual:
                risk, remedy = "has no hardware watchdog, and its kernel may hang", _PHYSICAL_REMEDY
            return (
                f"{name} {risk} while {row.unit} writes to {storage}, "
                f"so a takeover waits for its return or for confirm-off; {remedy}{other}"
            )
    return ""


def writers(state: ClusterState) -> dict[UnitName, list[Row]]:
    """Return for each unit the exposed exclusive units that it is, needs or follows, if there are any."""
    nodes = [name for name, row in state.nodes.items() if row.may_continue_late]
    found: dict[UnitName, list[Row]] = {}
    for row in state.rows.values() if nodes else ():
        if not row.is_per_node and any(
            exposed_on(state, row, [name]) for name in nodes if name in row.reports
        ):
            queue, seen = [row.unit], {row.unit}
            for unit in queue:
                found.setdefault(unit, []).append(row)
                after = {*state.edges.needed_by.get(unit, ()), *state.edges.followed_by.get(unit, ())} - seen
                seen |= after
                queue += sorted(after)
    return found


def lock_warnings(state: ClusterState) -> list[str]:
    """Describe each cluster file system that the loss of a member would freeze until confirm-off."""
    stuck: dict[tuple[str, bool], list[NodeName]] = {}
    table = state.applications.locks
    for name in sorted(table.enforced):
        kinds = _devices(state, name)
        for claim in table.claims_of(name).values() if "" not in kinds else ():
            if guards_late_writes(claim, state.nodes[name], are_disks_fenced=SCSI_DISK in kinds):
                stuck.setdefault((claim.request.name, state.nodes[name].is_virtual), []).append(name)
    return [
        f"if {'the virtual machine ' if is_virtual else ''}{' or '.join(names)} fails, the users of {lock} "
        "wait for its return or for confirm-off; "
        + (_REMEDY if is_virtual else f"it has no hardware watchdog, so {_PHYSICAL_REMEDY}")
        for (lock, is_virtual), names in sorted(stuck.items())
    ]
