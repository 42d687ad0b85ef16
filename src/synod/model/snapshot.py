# SPDX-License-Identifier: LGPL-2.1-or-later
"""Encodes the replicated state as bytes, for snapshots.

The format is MessagePack of the fields of every row, in their order. As with commands, new fields go last
and have a default, a field of a later feature level is not written while it has its default, and an unknown
field is an error. So versions that have applied the same entries write the same bytes. The records are
read by their type hints, so a new field or record needs no change here.

The codec of commands is not used, because it inspects each value. It would take a quarter of a second for
5,000 units, and a snapshot is made between two heartbeats. A thread could not share the state, so the rows
are encoded in slices.

A set of nodes is written as a bitmap over the table of nodes.

Edges are not written, nor are specs that are neither reported nor adopted. All collections keep their order,
and edges are sorted, so that a later command has the same effect on a state and on its decoded copy.
"""

from collections.abc import Callable, Mapping
from dataclasses import fields, is_dataclass, replace
from enum import Enum
from functools import cache
from typing import Any, Final, TypeVar, get_args, get_origin, get_type_hints

import msgpack

from synod.base.codec import MalformedError, require_complete, values_getter
from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap, NodeSet, from_bitmap, to_bitmap
from synod.model import prerelease
from synod.model.adoption import adopted_digest
from synod.model.applications import Applications, decode_applications
from synod.model.commands import Alarm, Command, Fenced, PowerOff, RemoveNode, SetNode
from synod.model.rows import PRERELEASE_LEVEL, NodeRow, Row
from synod.model.sites.attributes import spread_attributes
from synod.model.sites.table import SiteTable, decode_site_table
from synod.model.spec import UnitSpec
from synod.model.spec_index import SpecIndex
from synod.model.state import Change, ClusterState

FORMAT: Final = 1
"""The version of the format. Raise it for any change that an older program would misread."""

_APART: Final[dict[type, tuple[str, ...]]] = {
    ClusterState: ("rows", "nodes", "alarms", "specs", "edges"),
    NodeRow: ("cluster_attributes",),
}
"""The fields that are derived, or written apart from their record."""

_Convert = Callable[[Any], Any]
_Record = TypeVar("_Record")
_OWN_FORMATS: Final[dict[type, tuple[_Convert, _Convert]]] = {
    Applications: (Applications.encode, decode_applications),
    SiteTable: (SiteTable.encode, decode_site_table),
}
"""The writers and readers of the records that are not a list of their fields."""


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
        facts = _writer(ClusterState)(state)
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


def copy_state(state: ClusterState, parts: ClusterState | None = None) -> ClusterState:
    """Return a state that can be changed without changing ``state``. The rows are not encoded for that.

    ``parts`` is an earlier copy whose rows, specs and edges are still those of ``state``. They are reused.
    """
    made = decode_state(encode_state(replace(state, rows={})))
    if parts is not None:
        made.rows, made.specs, made.edges = parts.rows, parts.specs, parts.edges
        return made
    made.rows = {unit: row.copy() for unit, row in state.rows.items()}
    made.specs, made.edges = SpecIndex(dict(state.specs.by_digest)), state.edges.copy()
    return made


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
    values = list(_values(row))
    observed = [(active, bitmap(nodes)) for active, nodes in row.observed.groups.items()]
    values[_names(Row).index("observed")] = sorted(observed)
    unit, _, _, *others = values
    return (known, unit, adopted, reports, *others)


def _state(head: Any, rows: Any, known: Mapping[str, UnitSpec]) -> ClusterState:
    facts, nodes, alarms = head
    named, is_prerelease = _named(ClusterState, facts), prerelease.has_written(facts)
    for listed in named.get("mesh", ()), named.get("recorded_facts", ()):
        if not (isinstance(listed, tuple) and all(isinstance(name, str) for name in listed)):
            raise MalformedError("the mesh or the recorded facts are no list of names")
    old_tokens = named.pop("tokens") if is_prerelease else {}
    state = _build(ClusterState, named)
    state.tokens |= {name: prerelease.token_in(name, token) for name, token in old_tokens.items()}
    state.nodes = {node.name: node for node in (_read(NodeRow, values) for values in nodes)}
    for node in state.nodes.values() if is_prerelease else ():
        node.level = PRERELEASE_LEVEL
    spread_attributes(state.sites.name, state.tickets, state.nodes)
    state.alarms = [(index, _read(Alarm, alarm)) for index, alarm in alarms]
    node_set = cache(lambda bitmap: frozenset(from_bitmap(state.nodes, bitmap)))
    for reported, *values in rows:
        specs = [(text, known.get(text) or _read(UnitSpec, spec)) for text, spec in reported]
        row = _row_in(values, specs, node_set)
        state.rows[row.unit] = row
        state.specs.by_digest.update((text, spec) for text, spec in specs if text)
        state.edges.replace(None, row.spec)
    if is_prerelease:
        prerelease.sort_stopping(state.rows.values())
    return state


def _map_in(values: Any, text: Callable[[Any], str], node_set: Callable[[bytes], NodeSet]) -> NodeMap:
    if isinstance(values, dict):  # an item for each node, as in tests/golden/model/format-1.state
        return NodeMap({NodeName(node): text(value) for node, value in values.items()})
    return NodeMap.of_groups({text(value): node_set(bitmap) for value, bitmap in values})


def _row_in(values: Any, specs: list[tuple[str, UnitSpec]], node_set: Callable[[bytes], NodeSet]) -> Row:
    named = _named(Row, values)
    adopted = named.pop("spec")
    named["reports"] = _map_in(named["reports"], lambda place: specs[place][0], node_set)
    named["observed"] = _map_in(named.get("observed", ()), str, node_set)
    return _build(Row, named, spec=specs[adopted][1] if adopted is not None else None)


# Records


@cache
def _names(record: type) -> tuple[str, ...]:
    """Return the fields that are written, in their order."""
    return tuple(field.name for field in fields(record) if field.name not in _APART.get(record, ()))


@cache
def _writer(record: type) -> _Convert:
    return _OWN_FORMATS[record][0] if record in _OWN_FORMATS else values_getter(record, _names(record))


def _values(record: object) -> Any:
    kind: type = type(record)
    return _writer(kind)(record)


def _pack(item: object) -> bytes:
    data: bytes = _PACKER.pack(item)
    return data


_PACKER: Final = msgpack.Packer(default=_values)
"""Reused, because a fresh one allocates a buffer of a megabyte."""


def _named(record: type, values: Any) -> dict[str, Any]:
    """Map the names of a record's fields to their values. The last values may be missing."""
    names = _names(record)
    if len(values) > len(names):
        raise MalformedError(f"unknown field after '{names[-1]}'")
    return dict(zip(names, values, strict=False))


def _read(record: type[_Record], values: Any) -> _Record:
    return _build(record, _named(record, values))


def _build(record: type[_Record], named: dict[str, Any], **ready: object) -> _Record:
    """Build a record from unpacked values, and from ``ready`` ones. Missing fields get their defaults."""
    kind: type = record  # mypy takes only this for hashable
    for name, read in _field_readers(kind):
        if name in named:
            named[name] = read(named[name])
    return record(**named, **ready)


@cache
def _field_readers(record: type) -> list[tuple[str, _Convert]]:
    hints = get_type_hints(record)
    return [(name, read) for name in _names(record) if (read := _reader(hints[name])) is not None]


def _reader(hint: Any) -> _Convert | None:
    """Return the function that builds a value of a type; None if the unpacked value needs no change."""
    if hint in _OWN_FORMATS:
        return _OWN_FORMATS[hint][1]
    if isinstance(hint, type) and issubclass(hint, Enum):
        return hint
    if isinstance(hint, type) and is_dataclass(hint):
        return lambda values: _read(hint, values)
    origin, parts = get_origin(hint), get_args(hint)
    readers = [read for read in map(_reader, parts) if read is not None]
    if not readers:
        return None
    (read_part,) = readers
    if origin in (dict, Mapping) and _reader(parts[0]) is None:
        return lambda values: {key: read_part(value) for key, value in values.items()}
    if origin is tuple and parts[-1] is Ellipsis:
        return lambda values: tuple(map(read_part, values))
    assert hint == parts[0] | None, f"a snapshot cannot hold {hint}"
    return lambda value: None if value is None else read_part(value)
