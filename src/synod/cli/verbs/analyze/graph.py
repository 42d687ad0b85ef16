# SPDX-License-Identifier: LGPL-2.1-or-later
"""The dependency graph of the cluster's units, as a tree and in the DOT language of Graphviz. Pure."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from synod.api.reasons import first_names
from synod.api.replies import UnitDependencies
from synod.base.errors import NoSuchObjectError

REQUIREMENTS: Final = ("Requires", "Requisite", "BindsTo", "RequiresAny", "Wants", "Upholds", "ConsistsOf")
"""The dependencies that ``systemctl list-dependencies`` follows, and RequiresAny=."""
ORDERINGS: Final = ("After", "AfterAny")
_INVERSES: Final = {"Before": "After", "PartOf": "ConsistsOf"}
_COLOURS: Final = {
    "Conflicts": "red",
    "BindsTo": "gold",
    "Requires": "black",
    "RequiresAny": "black",
    "Requisite": "darkblue",
    "Wants": "grey66",
    "After": "green",
    "AfterAny": "green",
}
"""Those of ``systemd-analyze dot``. An edge with several keys has the first colour that applies."""
_FILLS: Final = {"active": "#d3f0dd", "failed": "#fbd5d1", "inactive": "white", "not-found": "white"}

Edges = dict[str, dict[str, list[str]]]
"""Unit -> other unit -> the keys between them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Graph:
    """The annotated units. An edge may also name a unit that no node has."""

    instances: Mapping[str, Mapping[str, str]]
    """Unit -> node -> state, without the inactive instances."""
    forward: Edges
    backward: Edges
    is_current: bool
    """False if the agent has no quorum."""

    @staticmethod
    def from_data(rows: Sequence[UnitDependencies]) -> "Graph":
        """Convert the reply to the agent's ``list-dependencies``."""
        forward: Edges = {}
        backward: Edges = {}
        edges = {
            (other, row["unit"], _INVERSES[key]) if key in _INVERSES else (row["unit"], other, key)
            for row in rows
            for key, others in row["dependencies"].items()
            for other in others
        }
        for unit, other, key in sorted(edges):
            forward.setdefault(unit, {}).setdefault(other, []).append(key)
            backward.setdefault(other, {}).setdefault(unit, []).append(key)
        instances = {
            row["unit"]: {
                one["node"]: one["state"] for one in row["instances"] if one["state"] != "inactive"
            }
            for row in rows
        }
        is_current = all(row["health"] != "unknown" for row in rows)
        return Graph(instances=instances, forward=forward, backward=backward, is_current=is_current)

    @property
    def units(self) -> list[str]:
        """All units, sorted by name."""
        return sorted({*self.instances, *self.forward, *self.backward})

    def neighbours(
        self, unit: str, keys: Collection[str] = (), *, is_reverse: bool = False
    ) -> dict[str, list[str]]:
        """Return the units that ``unit`` names, with the keys. Empty ``keys`` select all keys."""
        edges = (self.backward if is_reverse else self.forward).get(unit, {})
        chosen = {other: [key for key in own if key in keys or not keys] for other, own in edges.items()}
        return {other: own for other, own in chosen.items() if own}

    def reachable(
        self, units: Iterable[str], keys: Collection[str] = (), *, is_reverse: bool = False
    ) -> frozenset[str]:
        """Return the units with their direct and indirect neighbours."""
        queue = list(units)
        found = set(queue)
        for unit in queue:
            added = [one for one in self.neighbours(unit, keys, is_reverse=is_reverse) if one not in found]
            found.update(added)
            queue += added
        return frozenset(found)

    def state(self, unit: str) -> str:
        """Return a single word for all instances of a unit."""
        if unit not in self.instances:
            return "not-found"
        states = self.instances[unit].values()
        absent = "inactive" if self.is_current else "unknown"
        return "active" if "active" in states else min(states, default=absent)

    def describe(self, unit: str) -> str:
        """Return a text such as "active on node1, node2; failed on node3"."""
        nodes: dict[str, list[str]] = {}
        for node, state in self.instances.get(unit, {}).items():
            nodes.setdefault(state, []).append(node)
        parts = [f"{state} on {first_names(names, ', ')}" for state, names in sorted(nodes.items())]
        return "; ".join(parts) or self.state(unit)


class Branch(NamedTuple):
    """A line of a tree."""

    unit: str
    keys: Sequence[str] = ()
    path: tuple[bool, ...] = ()
    """For each level below the root: whether the unit or its ancestor is the last of its siblings."""
    is_repeated: bool = False
    """Whether an earlier line has the unit's subtree."""


def tree(graph: Graph, unit: str | None, *, is_reverse: bool) -> list[Branch]:
    """List the requirements of a unit depth first, or those of all units. Raises NoSuchObjectError.

    Each unit is expanded only once, so cycles end, and the size is linear in the number of edges.
    """
    if unit is not None and unit not in graph.units:
        raise NoSuchObjectError(f"'{unit}' is not a unit of the cluster; see: synodctl list-units")

    def rank(name: str) -> tuple[bool, bool]:
        """Sort units without a parent first and leaves last, so that a cycle is listed with its leaves."""
        has_parent = bool(graph.neighbours(name, REQUIREMENTS, is_reverse=not is_reverse))
        return has_parent, not graph.neighbours(name, REQUIREMENTS, is_reverse=is_reverse)

    lines, seen = list[Branch](), set[str]()
    for root in [unit] if unit is not None else sorted(graph.units, key=rank):
        stack = [] if root in seen else [Branch(root)]
        while stack:
            line = stack.pop()
            below = graph.neighbours(line.unit, REQUIREMENTS, is_reverse=is_reverse)
            lines.append(line._replace(is_repeated=bool(below) and line.unit in seen))
            if line.unit not in seen:
                seen.add(line.unit)
                for place, name in enumerate(reversed(below)):
                    stack.append(Branch(name, below[name], (*line.path, place == 0)))
    return lines


def to_dot(graph: Graph, patterns: Sequence[str], keys: Collection[str]) -> list[str]:
    """Return the lines of a digraph of the matching units and their edges. Raises NoSuchObjectError."""
    units = graph.units
    chosen = set() if patterns else set(units)
    for pattern in patterns:
        matches = [unit for unit in units if fnmatchcase(unit, pattern) or unit == f"{pattern}.service"]
        if not matches:
            raise NoSuchObjectError(f"no unit matches '{pattern:.80}'; see: synodctl list-units")
        chosen.update(matches)
    edges = [
        (unit, other, own)
        for unit in units
        for other, own in graph.neighbours(unit, keys).items()
        if unit in chosen or other in chosen
    ]
    by_node: dict[str, list[str]] = {}
    for unit in sorted(chosen.union(*(edge[:2] for edge in edges))):
        nodes = list(graph.instances.get(unit, {}))
        label, fill = _quoted(unit, graph.describe(unit)), _FILLS.get(graph.state(unit), "#fdf0c2")
        vertex = f'  {_quoted(unit)} [label={label}, fillcolor="{fill}"];'
        by_node.setdefault(nodes[0] if len(nodes) == 1 else "", []).append(vertex)
    lines = [
        "digraph synod {",
        '  graph [fontname="sans-serif", color="grey66", labeljust=l, newrank=true];',
        '  node [fontname="sans-serif", fontsize=11, shape=box, style="rounded,filled"];',
        '  edge [fontname="sans-serif", fontsize=9];',
        *by_node.pop("", []),
    ]
    for node, vertices in sorted(by_node.items()):
        lines += [f"  subgraph {_quoted(f'cluster_{node}')} {{", f"    label={_quoted(node)};"]
        lines += [*(f"  {vertex}" for vertex in vertices), "  }"]
    for unit, other, own in edges:
        colour = next((colour for key, colour in _COLOURS.items() if key in own), "purple")
        lines.append(f'  {_quoted(unit)} -> {_quoted(other)} [label={_quoted(*own)}, color="{colour}"];')
    return [*lines, "}"]


def _quoted(*lines: str) -> str:
    """Return a DOT string. Graphviz would drop the backslash of an escaped unit name."""
    return '"' + r"\n".join(line.replace("\\", r"\\").replace('"', r"\"") for line in lines) + '"'
