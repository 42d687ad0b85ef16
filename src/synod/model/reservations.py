# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which node may reserve the disks below a unit, and which must (docs/safety.md, 2.8).

A node reports the disks as ``held`` before it registers a key there, and until it has removed the key. So
the order of the log decides between two units that use one disk.

Invariant 1: no disk is taken that something else may use on another node.
Invariant 2: while a node without a grant may still write to a disk, that disk stays reserved, and no unit
    starts on it whose node has not taken it.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from synod.base.ids import NodeName, UnitName
from synod.model.disk_rules import is_reserved
from synod.model.disks import Disk
from synod.model.rows import NodeRow, Row, allowed_nodes
from synod.model.unit_state import UP_STATES, may_have_disk


class Holder(NamedTuple):
    """Another node that may have a key on a disk."""

    node: NodeName
    disk: Disk
    is_granted: bool
    may_write: bool
    """Whether it has lost its grant, but may still have the disk mounted, as a paused machine has."""


class Reservations:
    """Answers questions about one state of the log."""

    def __init__(self, rows: Mapping[UnitName, Row], nodes: Mapping[NodeName, NodeRow]) -> None:
        self._rows, self._nodes = rows, nodes
        self._users: dict[str, dict[UnitName, Row]] = {}
        self._is_incomplete = False
        """Whether a node has a device and has yet to report its disks, as right after an upgrade."""
        for row in (row for row in rows.values() if row.disks):
            for node, disk in row.disks.items():
                for name in (*disk.ids, *disk.held):
                    self._users.setdefault(name, {})[row.unit] = row
                is_silent = disk.size_bytes > 0 and not (disk.ids or disk.refusal or disk.is_unwatched)
                self._is_incomplete |= is_silent and nodes[node].is_present

    def _on(self, row: Row, ids: Iterable[str]) -> list[Row]:
        """List a unit and all others on some disks."""
        others = {unit: one for name in ids for unit, one in self._users.get(name, {}).items()}
        return list(({row.unit: row} | others).values())

    def _followed(self, row: Row) -> dict[UnitName, Row]:
        """Return a unit, and the units with a single instance whose node it must share."""
        found, queue = {row.unit: row}, [row]
        for one in queue:
            for name in one.spec.colocate_with if one.spec is not None else ():
                if name not in found and name in self._rows and _has_one_node(self._rows[name]):
                    found[name] = self._rows[name]
                    queue.append(found[name])
        return found

    def writers(self, row: Row) -> list[Row]:
        """List a unit and those that may write to its disks before it starts, such as a volume group."""
        return [one for one in self._followed(row).values() if one is row or not may_have_disk(one.unit)]

    def epoch(self, row: Row, node: NodeName) -> int:
        """Return the epoch of a node's latest grant for the writers of a unit; 0 if it has none."""
        grants = (one.grant_on(node) for one in self.writers(row))
        return max((grant.epoch for grant in grants if grant is not None), default=0)

    def holders(self, row: Row, node: NodeName, ids: Iterable[str]) -> list[Holder]:
        """List the other nodes that hold some of these disks, or any disk for this unit."""
        found, ids = [], list(ids)
        for one in self._on(row, ids):
            for name, disk in sorted(one.disks.items()):
                if name != node and any(one is row or held in ids for held in disk.held):
                    is_granted = self.epoch(one, name) > 0
                    may_write = disk.may_write and not (is_granted or self._nodes[name].is_proved_off)
                    found.append(Holder(name, disk, is_granted, may_write))
        return found

    def sharing(self, row: Row, ids: Iterable[str]) -> str:
        """Describe what may use the disks of a unit on another node; "" if nothing does."""
        ids = list(ids)
        if not _has_one_node(row):
            return "it may run on several nodes at once"
        followed = self._followed(row)
        if any(one.spec is not None and one.spec.tickets for one in followed.values()):
            return "it has a ticket, so another site may use its disks"
        for one in self._on(row, ids):
            if one.reports and not (_has_one_node(one) and followed.keys() & self._followed(one).keys()):
                return f"{one.unit} is on the same disk, and ColocateWith= does not join them"
            for name, disk in sorted(one.disks.items()):
                if disk.sharer and set(ids) & set(disk.ids) and not self._nodes[name].is_proved_off:
                    return f"its disk has another use on {name} ({disk.sharer})"
        return ""

    def is_awaited(self, row: Row) -> bool:
        """Whether a node has yet to say what it has on the disks."""
        nodes = (self._nodes[name] for name in row.reports)
        disks = (row.disks.get(node.name) for node in nodes if node.is_present and node.is_worker)
        return self._is_incomplete or any(one is None or not (one.ids or one.refusal) for one in disks)

    def doubt(self, row: Row, ids: Iterable[str]) -> str:
        """Describe why a first reservation is useless, or would keep a unit from other nodes; else ""."""
        allowed = allowed_nodes(row, self._nodes)
        if len(allowed) < 2:
            return "no other node may run it"
        if self.is_awaited(row):
            return "not all nodes have reported their disks"
        for name in allowed:
            disk = row.disks.get(name)
            if disk is None or not self._nodes[name].is_present:
                continue
            if disk.refusal and not disk.held:
                return f"on {name}, {disk.refusal}"
            if not set(ids) <= set(disk.ids):
                return f"{name} has other disks below it"
        return ""

    def wait(self, row: Row, node: NodeName, ids: Iterable[str]) -> str:
        """Describe the node for which a granted unit must wait because of its disks; else ""."""
        ids = list(ids)
        for holder in () if is_reserved(row, node) else self.holders(row, node, ids):
            if holder.is_granted and (_has_one_node(row) or holder.disk.unit != row.unit):
                return f"its disk is reserved on {holder.node} for {holder.disk.unit}"
            if holder.may_write and (sharing := self.sharing(row, ids)):
                return f"{sharing}, so its disk cannot be taken; {advice(holder.node)}"
        return ""


def advice(node: NodeName) -> str:
    """Return what to do about a node that may still write to a disk."""
    return (
        f"{node} may still write to it: bring it back, or if it is powered off, run: "
        f"synodctl confirm-off {node} --yes"
    )


def _has_one_node(row: Row) -> bool:
    return (
        row.spec is not None and row.spec.instances == 1 and not (row.is_per_node or row.spec.starts_first)
    )


def known_ids(row: Row) -> tuple[str, ...]:
    """Return the disks of a unit for a node that lacks its device, as before a volume group is active."""
    homes = [row.disks[node].ids for node in row.homes.values() if node in row.disks]
    found = [name for ids in homes for name in ids] or [
        name for one in row.disks.values() for name in one.held
    ]
    return tuple(sorted(set(found)))


# For the administrator


def why_unreserved(
    rows: Mapping[UnitName, Row], row: Row, nodes: Mapping[NodeName, NodeRow], node: NodeName
) -> str:
    """Return why the disks of a unit are not reserved on a node, or would not be; else ""."""
    if is_reserved(row, node):
        return ""
    hosts = (name for name in (*row.hosts(), node) if name in row.disks and row.disks[name].refusal)
    if refusal := next((f"on {name}, {row.disks[name].refusal}" for name in hosts), ""):
        return refusal
    ids = (row.disks[node].ids if node in row.disks else ()) or known_ids(row)
    if not ids:
        return "no disk below it is known"
    table = Reservations(rows, nodes)
    if not row.grants and table.is_awaited(row):  # a node that lacks the device reports only after a grant
        allowed = (name for name in allowed_nodes(row, nodes) if name in row.disks)
        refusals = (f"on {name}, {row.disks[name].refusal}" for name in allowed if row.disks[name].refusal)
        return table.sharing(row, ids) or next(refusals, "")
    return table.sharing(row, ids) or table.doubt(row, ids)


def waits(rows: Mapping[UnitName, Row], row: Row, nodes: Mapping[NodeName, NodeRow]) -> list[str]:
    """Describe what keeps a granted unit from taking its disks."""
    hosts = (node for node in row.hosts() if node in row.disks and row.observed.get(node) not in UP_STATES)
    found = (Reservations(rows, nodes).wait(row, node, row.disks[node].ids) for node in hosts if row.grants)
    return list(filter(None, found))
