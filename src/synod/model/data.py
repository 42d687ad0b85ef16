# SPDX-License-Identifier: LGPL-2.1-or-later
"""Binds a unit to the node on whose own disk it keeps data (docs/safety.md, 2.9).

Invariant 1: an instance with local data is placed on no other node, whatever has become of its node.
Invariant 2: the absence of evidence ends no binding, because a unit may close its files for a long time.
    A binding ends by StayWithData=no, by a forced move, or by evidence that the data is on other storage.
Invariant 3: the first node wins. A unit that runs elsewhere nevertheless does not take its binding along.

Per-node units, floating units and roles are never bound: each of their nodes has its own copy.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import astuple, replace

from synod.base.ids import NodeName, UnitName
from synod.model.commands import Change
from synod.model.data_reports import Data, ReportData
from synod.model.disks import TEXT_LENGTH_MAX
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.unit_state import is_address, is_mount


def shared_path(row: Row) -> str:
    """Return the shared storage that a service writes to without a mount unit of the cluster, or ""."""
    return _most_exposed(one.shared for one in row.data.values())


def _most_exposed(paths: Iterable[str]) -> str:
    """Return the first path, but a device only if there is no other: SCSI fencing covers only devices."""
    return min(filter(None, paths), key=lambda path: path.startswith("/dev/"), default="")


def bindings(row: Row) -> dict[NodeName, Data]:
    """Return the nodes whose own disks have data of a unit, including nodes that have left."""
    if not row.data or row.spec is None:
        return {}
    needs_certainty = _follows_storage(row.spec) or any(one.remote for one in row.data.values())
    return {
        node: one for node, one in row.data.items() if one.local and (one.is_certain or not needs_certainty)
    }


def _follows_storage(spec: UnitSpec) -> bool:
    """Whether a unit goes where a mount or another provider is, which probably has its data."""
    return any(
        is_mount(name) or (name in spec.needed and not is_address(name)) for name in spec.colocate_with
    )


def may_bind(spec: UnitSpec) -> bool:
    """Whether local data binds a unit with this annotation."""
    return spec.is_exclusive and spec.stays_with_data and not spec.needs_score


def confined_to(row: Row, placed: Collection[NodeName] = ()) -> tuple[NodeName, ...] | None:
    """Return the only members that may get an instance of a unit; None if its data excludes none.

    ``placed`` are the nodes that have an instance already. Those without data use up the free instances.
    """
    bound = bindings(row)
    if not bound or row.spec is None or len({*bound, *placed}) < (row.spec.instances or 0):
        return None
    return tuple(node for node, one in bound.items() if not one.is_lost)


def obstacle(row: Row, node: NodeName, placed: Collection[NodeName] = ()) -> str:
    """Return why the data of a unit keeps it off a node, or "". This text is part of adoption.surplus()."""
    allowed = confined_to(row, [name for name in placed if name != node])
    return "" if allowed is None or node in allowed else f"its data is in {whereabouts(row)}"


def whereabouts(row: Row) -> str:
    """Name the directories and the nodes of a unit's local data."""
    return ", ".join(
        f"{one.local} on {'the former member ' if one.is_lost else ''}{node}"
        for node, one in sorted(bindings(row).items())
    )


def release_hint(row: Row) -> str:
    """Say how an administrator lets a bound unit run on another node."""
    hint = "if that data is disposable or replicated, set StayWithData=no"
    if not row.is_single:
        return hint
    return f"{hint}; if you have copied it to NODE, run: synodctl move --force {row.unit} NODE"


def defects(row: Row) -> list[str]:
    """List what is wrong with the data of a unit on the nodes that have it now."""
    found = []
    for node in row.staying_on if row.data else ():
        if node in row.data and row.data[node].fault:
            found.append(f"on {node}, {row.data[node].fault}")
        if text := obstacle(row, node, row.hosts()) if row.pin is None else "":
            found.append(f"it is placed on {node}, but {text}")
    return found


def merged(row: Row, node: NodeName, seen: Data) -> Data:
    """Return what the log knows about a unit's data on a node, once it has the result of a look."""
    known = row.data.get(node, Data(unit=row.unit))
    if any(path and f"{known.local}/".startswith(f"{path}/") for path in (seen.remote, seen.shared)):
        known = replace(known, local="", is_certain=False)  # the directory has become a mount
    is_better = not known.local or known.is_lost or (seen.is_certain and not known.is_certain)
    if seen.local and is_better and row.spec is not None and may_bind(row.spec) and not obstacle(row, node):
        known = replace(known, local=seen.local, is_certain=seen.is_certain, is_lost=False)
    is_guarded = known.shared == seen.remote and not seen.shared
    # The commands of a start open a disk only for a moment, as for LVM, LUKS and DRBD's metadata.
    is_closed = known.shared.startswith("/dev/") and not (seen.shared or seen.fault)
    shared = "" if is_guarded or is_closed else _most_exposed((known.shared, seen.shared))
    return replace(known, remote=known.remote or seen.remote, shared=shared, fault=seen.fault)


def may_report(row: Row, node: NodeName) -> bool:
    """Whether a node has an instance of a unit, or had one that no other node has got since."""
    return row.grant_on(node) is not None or node in row.homes.values()


def record(rows: Mapping[UnitName, Row], command: ReportData) -> Change:
    """Apply a node's report."""
    if any(len(str(value)) > TEXT_LENGTH_MAX for one in command.found for value in astuple(one)):
        return Change(refusal="a text in the report is too long")
    known = [(rows[one.unit], one) for one in command.found if one.unit in rows]
    for row, seen in known:
        if may_report(row, command.node):
            row.data[command.node] = merged(row, command.node, seen)
    return Change(units=tuple(dict.fromkeys(row.unit for row, _ in known)))


def settle(row: Row) -> None:
    """Drop the bindings that a changed row no longer calls for, and the records that say nothing."""
    if not row.data:
        return
    spec, bound = row.spec, bindings(row)
    held = [node for node in bound if row.grant_on(node) is not None]
    if spec is not None and not may_bind(spec):
        ended = list(row.data)
    else:  # after Instances= was lowered, the copies of the stopped instances become outdated
        ended = [node for node in bound if node not in held] if spec and len(held) == spec.instances else []
    for node in ended:
        row.data[node] = replace(row.data[node], local="", is_certain=False, is_lost=False)
    row.data = {node: one for node, one in row.data.items() if one != Data(unit=row.unit)}


def after_forced_move(row: Row, node: NodeName) -> dict[NodeName, Data]:
    """Return ``row.data`` after an administrator has declared that a unit's local data is on a node."""
    bound = next(iter(bindings(row).values()), None)
    return row.data if bound is None else {node: replace(bound, fault="", is_lost=False)}
