# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated state as bytes, for snapshots.

MessagePack of the fields of every row in their order. That order is the format, as it is for commands: new
fields go last, with a default; what a later version has added is ignored. The codec of commands is not used,
because it looks at each value: a snapshot is made between two heartbeats, and 5,000 units would take it a
quarter of a second. Edges are not written, nor are specs that no node reports any more. Everything keeps its
order, so that each later command does the same to a state and to its image.
"""

from collections.abc import Callable, Mapping
from dataclasses import fields
from operator import attrgetter
from typing import Any, Final, TypeVar

import msgpack

from synod.base.codec import MalformedError
from synod.base.ids import UnitName
from synod.model.attributes import Condition, Operator, Preference
from synod.model.commands import (
    Alarm,
    Command,
    Desired,
    Fenced,
    NodeState,
    OneshotResult,
    RemoveNode,
    RequestedRole,
    SetNode,
    StopReason,
)
from synod.model.placement import Affinity, Share, Spread, Use
from synod.model.rows import FailCount, Failure, Grant, NodeRow, Row
from synod.model.spec import AFFINITY_FIELDS, Reaction, UnitSpec
from synod.model.spec_index import SpecIndex
from synod.model.state import Change, ClusterState
from synod.model.tickets import Ticket

FORMAT: Final = 1
"""Version of the whole; raised by any change that an older program would misread."""

_FACTS: Final = (
    "cluster", "cluster_id", "applied", "revision", "removal", "tokens", "successor", "tickets", "is_paused",
    "properties",
)  # fmt: skip
"""What the state holds besides its rows and alarms."""

_FIELDS: Final[dict[type, tuple[str, ...]]] = {
    record: tuple(field.name for field in fields(record))
    for record in (
        Alarm,
        Affinity,
        Condition,
        OneshotResult,
        Failure,
        Grant,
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
_VALUES: Final[dict[type, Callable[[object], tuple[object, ...]]]] = {
    record: attrgetter(*names) for record, names in _FIELDS.items()
}
_Record = TypeVar("_Record")


def encode_state(state: ClusterState) -> bytes:
    """Return the bytes of a state."""
    return SnapshotEncoder().encode(state)


class SnapshotEncoder:
    """Makes the images of one state, and keeps the bytes of rows that do not change meanwhile."""

    def __init__(self) -> None:
        self._rows: dict[UnitName, bytes] = {}

    def applied(self, command: Command, change: Change) -> None:
        """Note that a command was applied to the state."""
        if isinstance(command, SetNode | Fenced | RemoveNode):
            self._rows.clear()  # they touch rows that they do not tell of
        for unit in change.units:
            self._rows.pop(unit, None)

    def prepare(self, state: ClusterState, count: int) -> bool:
        """Encode at most so many rows; return whether there is nothing left to prepare."""
        stale = [unit for unit in state.rows if unit not in self._rows]
        for unit in stale[:count]:
            self._rows[unit] = _pack(_row_out(state.rows[unit], state.specs))
        return len(stale) <= count

    def encode(self, state: ClusterState) -> bytes:
        """Return the bytes of the state."""
        self.prepare(state, len(state.rows))
        facts = tuple(getattr(state, name) for name in _FACTS)
        head = _pack((FORMAT, len(state.rows), facts, tuple(state.nodes.values()), state.alarms))
        return b"".join((head, *(self._rows[unit] for unit in state.rows)))


def decode_state(data: bytes, known: SpecIndex | None = None) -> ClusterState:
    """Read a state; raise MalformedError for anything else.

    Specs that are ``known``, from the state that this one takes the place of, are not built again: that is
    half of the work, and the node does nothing else meanwhile.
    """
    reader = msgpack.Unpacker(use_list=False, strict_map_key=False, max_buffer_size=0)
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


def _row_out(row: Row, specs: SpecIndex) -> tuple[object, ...]:
    """Return a row's values: all specs by digest, and in the places of specs their numbers."""
    texts = tuple(dict.fromkeys(row.reports.values()))
    known = [(text, specs.get(text)) for text in texts]
    adopted = next((place for place, (_, spec) in enumerate(known) if spec == row.spec), None)
    if adopted is None and row.spec is not None:
        adopted = len(known)
        known.append(("", row.spec))  # no node reports it any more
    reports = {node: texts.index(text) for node, text in row.reports.items()}
    unit, _, _, *others = _VALUES[Row](row)
    return (known, unit, adopted, reports, *others)


def _state(head: Any, rows: Any, known: Mapping[str, UnitSpec]) -> ClusterState:
    facts, nodes, alarms, *_ = head
    named = dict(zip(_FACTS, facts, strict=False))
    named["tickets"] = {name: _make(Ticket, ticket) for name, ticket in named.get("tickets", {}).items()}
    state = ClusterState(**named)
    state.nodes = {node.name: node for node in map(_node_in, nodes)}
    state.alarms = [(index, _make(Alarm, alarm)) for index, alarm in alarms]
    for reported, *values in rows:
        specs = [(text, known.get(text) or _spec_in(spec)) for text, spec in reported]
        row = _row_in(values, specs)
        state.rows[row.unit] = row
        state.specs.by_digest.update((text, spec) for text, spec in specs if text)
        state.edges.replace(None, row.spec)
    return state


def _make(record: type[_Record], values: Any, **others: object) -> _Record:
    """Build a record: what is missing has its default, what is unknown is ignored."""
    return record(**{**dict(zip(_FIELDS[record], values, strict=False)), **others})


def _node_in(values: Any) -> NodeRow:
    named = dict(zip(_FIELDS[NodeRow], values, strict=False))
    return _make(NodeRow, values, role=RequestedRole(named["role"]), state=NodeState(named["state"]))


def _spec_in(values: Any) -> UnitSpec:
    named = dict(zip(_FIELDS[UnitSpec], values, strict=False))
    named["where"] = _conditions_in(named["where"])
    named["shares"] = tuple(
        _make(Share, share, where=_conditions_in(share[2])) for share in named.get("shares", ())
    )
    named["prefer"] = tuple(
        _make(Preference, one, operator=Operator((*one, Operator.EQUAL)[3])) for one in named["prefer"]
    )
    named["uses"] = tuple(_make(Use, use) for use in named.get("uses", ()))
    named["spread"] = tuple(_make(Spread, spread) for spread in named.get("spread", ()))
    named["when_failed"] = Reaction(named.get("when_failed", Reaction.RECOVER))
    for field in AFFINITY_FIELDS:
        named[field] = tuple(_make(Affinity, one) for one in named.get(field, ()))
    return UnitSpec(**named)


def _conditions_in(values: Any) -> tuple[Condition, ...]:
    return tuple(_make(Condition, condition, operator=Operator(condition[1])) for condition in values)


def _row_in(values: Any, specs: list[tuple[str, UnitSpec]]) -> Row:
    named = dict(zip(_FIELDS[Row], values, strict=False))
    adopted, desired, failure = named["spec"], named["desired"], named["failure"]
    named["spec"] = specs[adopted][1] if adopted is not None else None
    named["reports"] = {node: specs[place][0] for node, place in named["reports"].items()}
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
    if not isinstance(turn := named.get("start_locks"), dict):  # at first it was one epoch for all, or none
        named["start_locks"] = {
            grant.node: turn for grant in named["grants"].values() if grant.epoch == turn
        }
    return Row(**named)
