# SPDX-License-Identifier: LGPL-2.1-or-later
"""The conclusions from the nodes' reports about the device of a mount (docs/safety.md, 2.7).

Invariant 1: no report stops a mount that is up. The rules apply to placements and starts.
Invariant 2: a node that lacks the device is tried last, and is never excluded for that. A provider, such as
    LVM or DRBD, may create the device only when it has started there.
Invariant 3: a mount with a single instance is placed nowhere while something outside the cluster uses its
    device on any node, and not on a node where the size shows that the device may be another disk.
Invariant 4: a unit with a single instance starts only on the file systems that its mounts have had.
"""

from collections.abc import Iterator, Mapping
from dataclasses import astuple, replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.commands import Change, Desired, NodeState
from synod.model.disks import TEXT_LENGTH_MAX, Disk, ReportDisks
from synod.model.rows import NodeRow, Row, allowed_nodes
from synod.model.unit_state import UP_STATES, is_mount

Rows = Mapping[UnitName, Row]
Nodes = Mapping[NodeName, NodeRow]

KNOWN_MAX: Final = 4
"""How many sizes of a growing disk are remembered. A passive node shows an old size until a rescan."""
_MOUNTED: Final = (*UP_STATES, "deactivating")
_MEBIBYTE: Final = 1 << 20
_ACCEPT: Final = (
    "attach the right disk, or if this is the right one, stop the unit and reset it with synodctl "
    "reset-failed"
)


def record(rows: Rows, command: ReportDisks) -> Change:
    """Apply a node's report. Units that the node has not annotated are ignored."""
    if any(_is_too_long(astuple(disk)) for disk in command.disks):
        return Change(refusal="a text in the report is too long")
    known = [(rows[disk.unit], disk) for disk in command.disks if disk.unit in rows]
    for row, disk in known:
        before = row.disks.pop(command.node, None)
        if before is not None and disk.path and before.path != disk.path:
            forget_disks(row)  # the administrator has changed What=
        if command.node in row.reports and not disk.is_blank:
            row.disks[command.node] = disk
            has_returned = disk.size_bytes > 0 and before is not None and before.is_missing
            if (
                has_returned
                and command.node in row.fail_counts
                and row.fail_counts[command.node].lacked_disk
            ):
                del row.fail_counts[command.node]
            note_mounted(row, command.node)
    return Change(units=tuple(dict.fromkeys(row.unit for row, _ in known)))


def _is_too_long(value: object) -> bool:
    return any(map(_is_too_long, value)) if isinstance(value, tuple) else len(str(value)) > TEXT_LENGTH_MAX


def note_mounted(row: Row, node: NodeName) -> None:
    """Remember the devices of a unit that is up on this node under a grant. The first file system counts."""
    disk = row.disks.get(node)
    if disk is None or row.observed.get(node) not in UP_STATES or not row.grant_on(node):
        return
    row.file_systems = tuple(sorted((dict(disk.file_systems) | dict(row.file_systems)).items()))
    if disk.size_bytes > 0:
        this = (disk.size_bytes, disk.identity)
        row.known_disks = (*(one for one in row.known_disks if one != this), this)[-KNOWN_MAX:]


def note_released(row: Row, node: NodeName) -> None:
    """Record that a node has stopped a unit. It may shut down before its next report."""
    if node in row.disks and row.disks[node].may_write:
        row.disks[node] = replace(row.disks[node], may_write=False)


def forget_disks(row: Row) -> None:
    """Let a unit start on whichever disk and file system it finds."""
    row.known_disks, row.file_systems = (), ()


def is_reserved(row: Row, node: NodeName) -> bool:
    """Whether all disks below the mounts of a unit are reserved under the node's present grant.

    A successor then preempts that key before it mounts, or does not mount (reservations.py).
    """
    disk, grant = row.disks.get(node), row.grant_on(node)
    if disk is None or grant is None or disk.is_unwatched:
        return False
    return disk.is_reserved and disk.may_write and disk.epoch >= grant.epoch


def has_stale_mount(row: Row, node: NodeName) -> bool:
    """Whether a node may have a mount from an earlier grant. With the disk, it would flush old pages."""
    return node in row.disks and row.disks[node].may_write and row.grant_on(node) is None


# The obstacles of invariants 3 and 4


def obstacle(row: Row, nodes: Nodes, node: NodeName) -> str:
    """Return why a mount must not start on a node, and what to do; "" if its device gives no reason."""
    if not row.disks:
        return ""
    if has_stale_mount(row, node):
        return f"{node} has yet to unmount it after losing its grant"
    found = (
        (next(_foreign_uses(row, nodes, node), "") or _wrong_size(row, nodes, node))
        if _is_single(row)
        else ""
    )
    return found or file_system_obstacle(row, node)


def file_system_obstacle(row: Row, node: NodeName) -> str:
    """Return the obstacle of invariant 4, or ""."""
    if node not in row.disks or (row.grant_on(node) is not None and row.observed.get(node) in UP_STATES):
        return ""
    return wrong_file_system(row, node, dict(row.disks[node].file_systems))


def required_file_systems(row: Row) -> dict[UnitName, str]:
    """Return the UUID that each mount of a unit must find."""
    is_bound = row.spec is not None and row.spec.instances == 1 and row.spec.stays_with_data
    return dict(row.file_systems) if is_bound else {}


def wrong_file_system(row: Row, node: NodeName, found: Mapping[UnitName, str]) -> str:
    """Describe a mount whose device has another UUID on a node than it had, or none; else ""."""
    for mount, had in required_file_systems(row).items():
        if found.get(mount, had) != had:
            path = row.disks.get(node, Disk(unit=mount)).path
            device = f"its device {path}" if mount == row.unit else f"the device of its part {mount}"
            has = f"the file system {found[mount]}" if found[mount] else "no file system"
            return f"{device} has {has} on {node}, but had {had}; {_ACCEPT}"
    return ""


def _is_single(row: Row) -> bool:
    """Whether this is a mount with one instance. Otherwise nodes may share the device, or have their own."""
    return row.is_single and is_mount(row.unit)


def _foreign_uses(row: Row, nodes: Nodes, node: NodeName) -> Iterator[str]:
    """Describe each use of what may be the same disk as on ``node``. That of a lost node still counts."""
    own = row.disks.get(node)
    for name, disk in sorted(row.disks.items()):
        other = nodes.get(name)
        is_rogue = row.observed.get(name) in UP_STATES and not (
            row.grant_on(name) or name == node or name in row.found
        )
        user = disk.user or ("mounted without a grant" if is_rogue and disk.size_bytes else "")
        if not user or other is None or other.is_proved_off or other.is_going_off or name not in row.reports:
            continue
        if own is None or own.is_missing:
            is_same = name in allowed_nodes(row, nodes)
        else:
            is_same = own.size_bytes == disk.size_bytes or "" != own.identity == disk.identity
        if is_same:
            hint = "end that use"
            if other.state is not NodeState.ONLINE:
                hint = f"bring {name} back, or if it is powered off, run: synodctl confirm-off {name} --yes"
            yield f"its device {disk.path} is in use on {name} ({user}); {hint}"


def _present(row: Row, nodes: Nodes) -> dict[NodeName, Disk]:
    """Return the device on each allowed node that had it at its last report."""
    disks = ((name, row.disks.get(name)) for name in allowed_nodes(row, nodes))
    return {name: disk for name, disk in disks if disk is not None and disk.size_bytes > 0}


def _wrong_size(row: Row, nodes: Nodes, node: NodeName) -> str:
    present = _present(row, nodes)
    disk = present.get(node)
    if disk is None:
        return ""
    if not row.known_disks:
        online = {name: one for name, one in present.items() if nodes[name].is_present or name == node}
        if _is_likely(disk, list(online.values())):
            return ""
        return (
            f"{_sizes(online)}; rescan or attach the right disk, or exclude the wrong node with AvoidNodes="
        )
    sizes = [size for size, _ in row.known_disks]
    is_undisputed = all(one.size_bytes == disk.size_bytes for one in present.values())
    is_same = any("" != identity == disk.identity for _, identity in row.known_disks)
    was_resized = is_same and (disk.size_bytes > sizes[-1] or is_undisputed)
    if (
        disk.size_bytes in sizes
        or was_resized
        or (is_undisputed and list(present) == allowed_nodes(row, nodes))
    ):
        return ""
    return (
        f"its device {disk.path} has {_size(disk.size_bytes)} on {node}, but had {_size(sizes[-1])} when it "
        f"was last mounted; rescan or {_ACCEPT}"
    )


def _is_likely(disk: Disk, disks: list[Disk]) -> bool:
    """Whether a disk that was never mounted has the majority's size, or else is the grown form of all."""
    sizes = [one.size_bytes for one in disks]
    majority = next((size for size in sizes if 2 * sizes.count(size) > len(sizes)), None)
    if majority is not None:
        return disk.size_bytes == majority
    return disk.size_bytes == max(sizes) and all("" != one.identity == disk.identity for one in disks)


def _sizes(disks: Mapping[NodeName, Disk]) -> str:
    by_size: dict[int, list[NodeName]] = {}
    for name, disk in disks.items():
        by_size.setdefault(disk.size_bytes, []).append(name)
    listed = " but ".join(f"{_size(size)} on {', '.join(names)}" for size, names in by_size.items())
    return f"its device {next(iter(disks.values())).path} has {listed}"


def _size(size_bytes: int) -> str:
    return f"{size_bytes} bytes" if size_bytes % _MEBIBYTE else f"{size_bytes // _MEBIBYTE} MiB"


# The order in which nodes are tried


def lack(rows: Rows, row: Row, nodes: Nodes, node: NodeName) -> str:
    """Describe a missing device, if another node shows that it can exist without a provider."""
    disk = row.disks.get(node)
    if disk is None or not disk.is_missing:
        return ""
    homes = [home for provider in _providers(rows, row) for home in provider.homes.values()]
    is_elsewhere = any(name not in homes and nodes[name].is_present for name in _present(row, nodes))
    return missing(disk, node) if is_elsewhere else ""


def missing(disk: Disk, node: NodeName) -> str:
    """Return the clause for a device that a node lacks."""
    return f"its device {disk.path} is missing on {node}"


def fault(row: Row, node: NodeName) -> str:
    """Describe a failed I/O check on a node, while the mount is there or the failure still counts."""
    disk = row.disks.get(node)
    is_recent = node in row.fail_counts or row.observed.get(node) in _MOUNTED
    return f"its I/O check has failed on {node}: {disk.fault}" if disk and disk.fault and is_recent else ""


def _providers(rows: Rows, row: Row) -> list[Row]:
    """List the exclusive units that may create the device on their node."""
    spec = row.spec
    names = (*spec.needed, *spec.after, *spec.colocate_with) if spec is not None else ()
    return [rows[name] for name in dict.fromkeys(names) if name in rows and not rows[name].is_per_node]


def sharers(rows: Rows, row: Row) -> list[Row]:
    """List the other single-instance mounts of the same device, such as subvolumes. They need one node."""
    names = {node: disk.name for node, disk in row.disks.items() if disk.name}
    paths = [disk.path for disk in row.disks.values() if disk.path]
    others = (one for one in rows.values() if one.disks and one is not row and _is_single(one))
    return [
        other
        for other in (others if paths and _is_single(row) else ())
        if any(disk.path in paths or names.get(node) == disk.name for node, disk in other.disks.items())
    ]


def other_holder(rows: Rows, row: Row, node: NodeName) -> str:
    """Describe a mount of the same device on another node, which a granted mount must wait for; else "".

    Of two mounts that are both down, the one with the older grant goes first.
    """
    own = row.grant_on(node)
    for other in sharers(rows, row) if own is not None else ():
        taken = [name for name in other.found if name != node]
        for grant in other.grants.values():
            is_first = own is not None and (grant.epoch, other.unit) < (own.epoch, row.unit)
            if grant.node != node and (is_first or other.observed.get(grant.node) in UP_STATES):
                taken.append(grant.node)
        if taken:
            path = next(disk.path for disk in row.disks.values() if disk.path)
            return f"its device {path} is in use on {taken[0]} by {other.unit}; join them with ColocateWith="
    return ""


# For the administrator


def dangers(rows: Rows, row: Row, nodes: Nodes) -> list[str]:
    """List the problems of the device on the nodes that have the mount now, or are about to mount it."""
    found = []
    for node in row.hosts() if row.disks else ():
        found += [fault(row, node) if row.observed.get(node) in _MOUNTED else ""]
        if _is_single(row):
            found += _foreign_uses(row, nodes, node)
            is_held = row.observed.get(node) not in UP_STATES and row.pin is None
            found += [other_holder(rows, row, node) if is_held else ""]
    return list(filter(None, found))


def watch_warnings(rows: Rows, nodes: Nodes) -> list[str]:
    """Describe each node that is present, and whose synod-disks.service does not watch its mounts."""
    names = {node for row in rows.values() for node, disk in row.disks.items() if disk.is_unwatched}
    return [
        f"synod-disks.service does not report on {name}, so its mounts and their devices are not watched; "
        "run there: systemctl unmask synod-disks.service; systemctl restart synod-disks.service"
        for name in sorted(names)
        if name in nodes and nodes[name].is_present
    ]


def stays_missing(rows: Rows, row: Row, nodes: Nodes, node: NodeName) -> bool:
    """Whether a node lacks the device, and no start of a unit would create it there."""
    disk = row.disks.get(node)
    if disk is None or not disk.is_missing or disk.is_on_demand:
        return False
    return bool(lack(rows, row, nodes, node)) or not _providers(rows, row)


def defects(rows: Rows, row: Row, nodes: Nodes) -> list[str]:
    """List the problems of the device that would keep a wanted mount off some node."""
    if not row.disks or row.desired is not Desired.STARTED:
        return []
    found = []
    for node in allowed_nodes(row, nodes):
        disk = row.disks.get(node)
        if disk is not None and disk.is_missing and nodes[node].is_present:
            is_defect = stays_missing(rows, row, nodes, node) or node in row.fail_counts
            found += [missing(disk, node)] if is_defect else []
        if disk is not None and nodes[node].is_present:
            found += filter(None, [wrong_file_system(row, node, dict(disk.file_systems))])
    online = {name: disk for name, disk in _present(row, nodes).items() if nodes[name].is_present}
    if _is_single(row) and len({disk.size_bytes for disk in online.values()}) > 1:
        found.append(_sizes(online))
    return found
