# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds well-typed but arbitrary messages and commands from their type hints, and applies the commands.

Values come from small pools, so that commands often name the same units, nodes and epochs. A new command or
field is covered without a change here.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, fields, is_dataclass, replace
from enum import Enum
from functools import cache
from types import NoneType, UnionType
from typing import Any, Final, NewType, Union, get_args, get_origin, get_type_hints

from synod.base.ids import NodeName, UnitName
from synod.model import commands
from synod.model.commands import Command, NodeState
from synod.model.encoding import decode_command, encode_command
from synod.model.rows import NodeRow
from synod.model.snapshot import SnapshotEncoder, decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState

Choose = Callable[[int], int]
"""Returns a number from 0 up to, but not including, its argument."""

NODES: Final = tuple(map(NodeName, "abc"))
UNITS: Final = tuple(UnitName(f"{name}.service") for name in ("db", "web", "app"))
_BY_TYPE: Final[Mapping[object, Sequence[object]]] = {
    NodeName: (*NODES, *NODES, "stranger"),
    UnitName: (*UNITS, *UNITS, "other.service"),
    bool: (False, True),
    int: (0, 1, 2, 0, 1, -1, 2**63),
    str: ("", "north", "4", "name"),
    bytes: (b"", b"secret"),
    NoneType: (None,),
}
_BY_NAME: Final[Mapping[str, Sequence[object]]] = {
    "active": ("active", "active", "inactive", "failed", "activating", "auto-restart", ""),
    "boot": ("b1", "b1", "b1+1", "b2", ""),
    "instances": (None, None, 2),
    "successor": ("",) * 15 + ("etcd",),  # a closed log refuses everything
}
_hints: Final = cache(get_type_hints)


class Builder:
    """Builds values. ``pools`` has the values for the fields of these names."""

    def __init__(self, choose: Choose, pools: Mapping[str, Sequence[object]] | None = None) -> None:
        self._choose = choose
        self._pools = {**_BY_NAME, **(pools or {})}

    def build(self, hint: Any) -> Any:
        """Return a value of a type. Raises ValueError if a dataclass rejects the values that it gets."""
        if hint in _BY_TYPE:
            return self._pick(_BY_TYPE[hint])
        if isinstance(hint, NewType):
            return self.build(hint.__supertype__)
        origin, items = get_origin(hint), get_args(hint)
        if origin in (Union, UnionType):
            return self.build(self._pick(items))
        if origin is tuple:
            return tuple(map(self.build, [items[0]] * self._choose(3) if items[-1] is Ellipsis else items))
        return self._record(hint) if is_dataclass(hint) else self._pick(list[Enum](hint))

    def _record(self, kind: Any) -> Any:
        values = {}
        for field in fields(kind):
            has_default = field.default is not MISSING or field.default_factory is not MISSING
            is_rare = kind is UnitSpec and field.name not in ("instances", "requires")
            if not has_default or not self._choose(8 if is_rare else 2):
                pool = self._pools.get(field.name)
                values[field.name] = self._pick(pool) if pool else self.build(_hints(kind)[field.name])
        return _valid_spec(values) if kind is UnitSpec else kind(**values)

    def _pick(self, pool: Sequence[Any]) -> Any:
        return pool[self._choose(len(pool))]


def _valid_spec(values: dict[str, Any]) -> UnitSpec:
    """Return a spec with those of the values that are valid; few specs would have only valid values."""
    spec = UnitSpec(unit=values["unit"])
    for name, value in values.items():
        try:
            spec = replace(spec, **{name: value})
        except ValueError:
            continue
    return spec


def cluster(choose: Choose) -> ClusterState:
    """Return a cluster whose nodes are online, and agree on arbitrary annotations."""
    state = ClusterState(cluster="fuzz", cluster_id="id")
    specs = []
    for unit in UNITS:
        try:
            specs.append(replace(Builder(choose).build(UnitSpec), unit=unit))
        except ValueError:
            specs.append(UnitSpec(unit=unit))
    reports = tuple(commands.SpecReport(unit=spec.unit, spec=spec) for spec in specs)
    for node in NODES:
        state.nodes[node] = NodeRow(name=node, address="192.0.2.1", port=8470, fingerprint=node)
        state.apply(commands.SetNode(node=node, state=NodeState.ONLINE, boot="b1"), state.applied + 1)
        state.apply(commands.ReportSpecs(node=node, reports=reports), state.applied + 1)
    return state


def command_for(state: ClusterState, choose: Choose) -> Command | None:
    """Return any command, whose numbers often match the state; None if the chosen values were invalid."""
    pools = {
        "applied": [state.applied],
        "revision": [state.revision] * 3 + [0],
        "epoch": [grant.epoch for row in state.rows.values() for grant in row.grants.values()] or [0],
        "since": [row.since for row in state.nodes.values()] or [0],
    }
    # Without this weight, few sequences would get as far as a running unit.
    frequent = commands.SetDesired | commands.Plan | commands.Release | commands.Observe
    kinds = frequent if choose(2) else Command
    try:
        return decode_command(encode_command(Builder(choose, pools).build(kinds)))
    except ValueError:
        return None


def apply_commands(choose: Choose, count: int) -> None:
    """Apply arbitrary commands, and check the rules of apply() with assertions.

    It raises nothing, and changes nothing if it refuses. It has the same effect on a state and on a copy
    from a snapshot, and names every row that it changes.
    """
    state, encoder = cluster(choose), SnapshotEncoder()
    before = encoder.encode(state)
    for _ in range(count):
        if (command := command_for(state, choose)) is None:
            continue
        copy, applied = decode_state(before, state.specs), state.applied
        change = state.apply(command, applied + 1)
        assert copy.apply(command, applied + 1) == change, f"a snapshot changes the result of {command}"
        if change.refusal:
            assert encode_state(replace(state, applied=applied)) == before, f"{command} is half applied"
        encoder.applied(command, change)
        before = encoder.encode(state)
        assert encode_state(state) == before, f"{command} changes a row that it does not name"
        assert encode_state(copy) == before, f"a snapshot changes the effect of {command}"
