# SPDX-License-Identifier: LGPL-2.1-or-later
"""Encodes the replicated state as bytes, for snapshots.

The format is MessagePack of the fields of every row, in their order. As with commands, new fields go last
and have a default, a field of a later feature level is not written while it has its default, and an unknown
field is an error. So versions that have applied the same entries write the same bytes.

The codec of commands is not used, because it inspects each value. It would take a quarter of a second for
5,000 units, and a snapshot is made between two heartbeats.

A set of nodes is written as a bitmap over the table of nodes.

Edges are not written, nor are specs that are neither reported nor adopted. All collections keep their order,
and edges are sorted, so that a later command has the same effect on a state and on its decoded copy.
"""

from collections.abc import Callable, Mapping
from dataclasses import fields
from functools import cache
from typing import Any, Final, TypeVar

import msgpack

from synod.base.codec import MalformedError, require_complete, values_getter
from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap, NodeSet, from_bitmap, to_bitmap
from synod.model import prerelease
from synod.model.adoption import adopted_digest
from synod.model.applications import Applications, decode_applications
from synod.model.attributes import Condition, Operator, Preference
from synod.model.commands import (
    AddToken,
    Alarm,
    AlarmKind,
    Command,
    Desired,
    Fenced,
    NodeState,
    OneshotResult,
    PowerOff,
    RemoveNode,
    RequestedRole,
    SetNode,
    StopReason,
)
from synod.model.data_reports import Data
from synod.model.disks import Disk
from synod.model.files.aliases import Alias, ReportNames
from synod.model.files.store import FileStore, NodeFiles, ReportFiles
from synod.model.job_notes import JobNote
from synod.model.placement import Affinity, Share, Spread, Use
from synod.model.rows import PRERELEASE_LEVEL, FailCount, Failure, Grant, NodeRow, Row
from synod.model.sites.attributes import spread_attributes
from synod.model.sites.table import SiteTable, decode_site_table
from synod.model.spec import AFFINITY_FIELDS, Reaction, UnitSpec
from synod.model.spec_index import SpecIndex
from synod.model.state import Change, ClusterState
from synod.model.tickets import Ticket
from synod.model.timers import NextRun

FORMAT: Final = 1
"""The version of the format. Raise it for any change that an older program would misread."""

_FACTS: Final = (
    "cluster",
    "cluster_id",
    "applied",
    "revision",
    "rotation",
    "tokens",
    "successor",
    "tickets",
    "is_paused",
    "properties",
    "level",
    "poweroff",
    "files",
    "pause_index",
    "mesh",
    "mesh_index",
    "applications",
    "sites",
    "recorded_facts",
    "last_number",
)
"""The fields of the state other than its rows, nodes and alarms."""

_FIELDS: Final[dict[type, tuple[str, ...]]] = {
    record: tuple(field.name for field in fields(record) if field.name != "cluster_attributes")
    for record in (
        AddToken,
        Alarm,
        Affinity,
        Condition,
        Data,
        Disk,
        OneshotResult,
        Failure,
        FileStore,
        NodeFiles,
        ReportFiles,
        ReportNames,
        Alias,
        Grant,
        JobNote,
        NextRun,
        NodeRow,
        Preference,
        Row,
        FailCount,
        Share,
        Spread,
        Ticket,
        UnitSpec,
        Use,
    )
}
_VALUES: Final[dict[type, Callable[[Any], Any]]] = {
    record: values_getter(record, names) for record, names in _FIELDS.items()
}
_VALUES[Applications] = Applications.encode
_VALUES[SiteTable] = SiteTable.encode
_FACT_VALUES: Final = values_getter(ClusterState, _FACTS)
_OBSERVED: Final = _FIELDS[Row].index("observed")
_Record = TypeVar("_Record")


def encode_state(state: ClusterState) -> bytes:
    """Encode a state."""
    return SnapshotEncoder().encode(state)


class SnapshotEncoder:
    """Encodes a state repeatedly, and caches the bytes of the rows that have not changed in between."""

    def __init__(self) -> None:
        self._rows: dict[UnitName, bytes] = {}

    def applied(self, command: Command, change: Change) -> None:
        """Invalidate the cached rows that an applied command may have changed."""
        if isinstance(command, SetNode | Fenced | RemoveNode | PowerOff):
            self._rows.clear()  # these commands also change rows that Change.units does not list
        for unit in (*change.units, *change.offered):
            self._rows.pop(unit, None)

    def prepare(self, state: ClusterState, count: int) -> bool:
        """Encode up to ``count`` rows into the cache, and return whether all rows are cached now."""
        stale = [unit for unit in state.rows if unit not in self._rows]
        bitmap = cache(lambda nodes: to_bitmap(state.nodes, nodes))
        for unit in stale[:count]:
            self._rows[unit] = _pack(_row_out(state.rows[unit], state.specs, bitmap))
        return len(stale) <= count

    def encode(self, state: ClusterState) -> bytes:
        """Encode the state, using the cached rows."""
        self.prepare(state, len(state.rows))
        facts = _FACT_VALUES(state)
        head = _pack((FORMAT, len(state.rows), facts, tuple(state.nodes.values()), state.alarms))
        return b"".join((head, *(self._rows[unit] for unit in state.rows)))


def decode_state(data: bytes, known: SpecIndex | None = None) -> ClusterState:
    """Decode a state. Raises MalformedError if the data is not a valid state.

    ``known`` has the specs of the state that is being replaced, which are reused. Building specs is half of
    the work, and the node is blocked meanwhile.
    """
    require_complete(data)
    reader = msgpack.Unpacker(use_list=False, strict_map_key=False, max_buffer_size=max(len(data), 1))
    reader.feed(data)
    try:
        version, count, *head = reader.unpack()
        if version != FORMAT:
            raise MalformedError(f"it has format {version}, this program reads format {FORMAT}")
        state = _state(head, reader, known.by_digest if known is not None else {})
        if len(state.rows) != count:
            raise MalformedError(f"it has {len(state.rows)} rows instead of {count}")
        return state
    except (ValueError, TypeError, LookupError, AttributeError, msgpack.UnpackException) as error:
        raise MalformedError(f"it is not a valid cluster state: {error}") from error


def _pack(item: object) -> bytes:
    data: bytes = _PACKER.pack(item)
    return data


_PACKER: Final = msgpack.Packer(default=lambda record: _VALUES[type(record)](record))
"""Reused, because a fresh one allocates a buffer of a megabyte."""


def _row_out(row: Row, specs: SpecIndex, bitmap: Callable[[NodeSet], bytes]) -> tuple[object, ...]:
    """Return a row's values, preceded by its (digest, spec) pairs. The values refer to specs by position."""
    texts = sorted(row.reports.groups)
    known = [(text, specs.get(text)) for text in texts]
    text = adopted_digest(row, specs)
    adopted = texts.index(text) if text else None
    if adopted is None and row.spec is not None:
        adopted = len(known)
        known.append(("", row.spec))  # no node reports it any more
    reports = [(place, bitmap(row.reports.groups[text])) for place, text in enumerate(texts)]
    values = list(_VALUES[Row](row))
    values[_OBSERVED] = sorted([(active, bitmap(nodes)) for active, nodes in row.observed.groups.items()])
    unit, _, _, *others = values
    return (known, unit, adopted, reports, *others)


def _state(head: Any, rows: Any, known: Mapping[str, UnitSpec]) -> ClusterState:
    facts, nodes, alarms = head
    named = _named(_FACTS, facts)
    named["tickets"] = {name: _make(Ticket, ticket) for name, ticket in named.get("tickets", {}).items()}
    is_prerelease = prerelease.has_written(facts)
    named["tokens"] = {
        name: prerelease.token_in(name, token) if is_prerelease else _token_in(token)
        for name, token in named.get("tokens", {}).items()
    }
    named["files"] = _files_in(named.get("files", ()))
    named["mesh"] = tuple(named.get("mesh", ()))
    recorded = named.get("recorded_facts", ())
    if isinstance(recorded, str) or not all(isinstance(name, str) for name in recorded):
        raise MalformedError("the recorded facts are no list of names")
    named["recorded_facts"] = tuple(recorded)
    if "applications" in named:
        named["applications"] = decode_applications(named["applications"])
    if "sites" in named:
        named["sites"] = decode_site_table(named["sites"])
    state = ClusterState(**named)
    state.nodes = {node.name: node for node in map(_node_in, nodes)}
    for node in state.nodes.values() if is_prerelease else ():
        node.level = PRERELEASE_LEVEL
    spread_attributes(state.sites.name, state.tickets, state.nodes)
    state.alarms = [(index, _alarm_in(alarm)) for index, alarm in alarms]
    node_set = cache(lambda bitmap: frozenset(from_bitmap(state.nodes, bitmap)))
    for reported, *values in rows:
        specs = [(text, known.get(text) or _spec_in(spec)) for text, spec in reported]
        row = _row_in(values, specs, node_set)
        state.rows[row.unit] = row
        state.specs.by_digest.update((text, spec) for text, spec in specs if text)
        state.edges.replace(None, row.spec)
    if is_prerelease:
        prerelease.sort_stopping(state.rows.values())
    return state


def _named(names: tuple[str, ...], values: Any) -> dict[str, Any]:
    """Map the names of a record's fields to their values. The last values may be missing."""
    if len(values) > len(names):
        raise MalformedError(f"unknown field after '{names[-1]}'")
    return dict(zip(names, values, strict=False))


def _make(record: type[_Record], values: Any, **others: object) -> _Record:
    """Build a record. Missing fields get their defaults."""
    return record(**{**_named(_FIELDS[record], values), **others})


def _files_in(values: Any) -> FileStore:
    named = _named(_FIELDS[FileStore], values)
    nodes = named.get("nodes", {})
    known = {name: _make(NodeFiles, one, report=_make(ReportFiles, one[1])) for name, one in nodes.items()}
    names = {
        node: _make(ReportNames, one, aliases=tuple(_make(Alias, alias) for alias in one[1]))
        for node, one in named.get("names", {}).items()
    }
    return _make(FileStore, values, nodes=known, names=names)


def _alarm_in(values: Any) -> Alarm:
    return _make(Alarm, values, kind=AlarmKind(_named(_FIELDS[Alarm], values).get("kind", AlarmKind.EVENT)))


def _token_in(values: Any) -> AddToken:
    return _make(AddToken, values, role=RequestedRole(_named(_FIELDS[AddToken], values)["role"]))


def _node_in(values: Any) -> NodeRow:
    named = dict(zip(_FIELDS[NodeRow], values, strict=False))
    assigned = named.get("assigned_role")
    return _make(
        NodeRow,
        values,
        role=RequestedRole(named["role"]),
        state=NodeState(named["state"]),
        assigned_role=None if assigned is None else RequestedRole(assigned),
    )


def _spec_in(values: Any) -> UnitSpec:
    named = _named(_FIELDS[UnitSpec], values)
    named["where"] = _conditions_in(named["where"])
    named["shares"] = tuple(
        _make(Share, share, where=_conditions_in(share[2])) for share in named.get("shares", ())
    )
    named["prefer"] = tuple(map(_preference_in, named["prefer"]))
    named["uses"] = tuple(_make(Use, use) for use in named.get("uses", ()))
    named["spread"] = tuple(_make(Spread, spread) for spread in named.get("spread", ()))
    named["when_failed"] = Reaction(named.get("when_failed", Reaction.RECOVER))
    for field in AFFINITY_FIELDS:
        named[field] = tuple(_make(Affinity, one) for one in named.get(field, ()))
    return UnitSpec(**named)


def _preference_in(values: Any) -> Preference:
    named = _named(_FIELDS[Preference], values)
    operator, provided = named.get("operator", Operator.EQUAL), named.get("provided", ())
    return _make(Preference, values, operator=Operator(operator), provided=_conditions_in(provided))


def _conditions_in(values: Any) -> tuple[Condition, ...]:
    return tuple(_make(Condition, condition, operator=Operator(condition[1])) for condition in values)


def _map_in(values: Any, text: Callable[[Any], str], node_set: Callable[[bytes], NodeSet]) -> NodeMap:
    if isinstance(values, dict):  # an item for each node, as in tests/golden/model/format-1.state
        return NodeMap({NodeName(node): text(value) for node, value in values.items()})
    return NodeMap.of_groups({text(value): node_set(bitmap) for value, bitmap in values})


def _row_in(values: Any, specs: list[tuple[str, UnitSpec]], node_set: Callable[[bytes], NodeSet]) -> Row:
    named = _named(_FIELDS[Row], values)
    adopted, desired, failure = named["spec"], named["desired"], named["failure"]
    named["spec"] = specs[adopted][1] if adopted is not None else None
    named["reports"] = _map_in(named["reports"], lambda place: specs[place][0], node_set)
    named["observed"] = _map_in(named.get("observed", ()), str, node_set)
    named["desired"] = Desired(desired) if desired is not None else None
    named["failure"] = (
        _make(Failure, failure, ending=StopReason(failure[1])) if failure is not None else None
    )
    named["grants"] = {instance: _make(Grant, grant) for instance, grant in named["grants"].items()}
    named["fail_counts"] = {
        node: _make(FailCount, fail_count) for node, fail_count in named["fail_counts"].items()
    }
    named["oneshot_results"] = {
        node: _make(OneshotResult, oneshot_result)
        for node, oneshot_result in named.get("oneshot_results", {}).items()
    }
    named["disks"] = {node: _make(Disk, disk) for node, disk in named.get("disks", {}).items()}
    named["data"] = {node: _make(Data, one) for node, one in named.get("data", {}).items()}
    named["job_notes"] = {node: _make(JobNote, note) for node, note in named.get("job_notes", {}).items()}
    if named.get("next_run") is not None:
        named["next_run"] = _make(NextRun, named["next_run"])
    return Row(**named)
