# SPDX-License-Identifier: LGPL-2.1-or-later
"""The limits on the size of a cluster. Source: docs/limits.md.

Only growth is refused, so that a cluster that is above a limit can still be changed and made smaller.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from synod.base.ids import UnitName
from synod.config.finding import Finding, finding
from synod.config.load import LoadedUnit
from synod.config.verify.view import SAMPLE_INSTANCE
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.unit_state import is_address

Graph = Mapping[UnitName, Collection[UnitName]]
"""Each annotated unit, and the units that its annotation names."""


class Size(NamedTuple):
    """What a cluster has. An address is no annotated unit here, and a pair of units is one dependency."""

    annotated_units: int
    addresses: int
    dependencies: int


LIMITS: Final = Size(annotated_units=5000, addresses=1000, dependencies=20_000)
"""Every node keeps all of them in memory, and handles them in the thread that renews its lease."""
_NOTHING: Final = Size(0, 0, 0)


def graph_of(specs: Iterable[UnitSpec | None]) -> Graph:
    """Return the graph of some annotations."""
    return {spec.unit: spec.named for spec in specs if spec is not None}


def graph_of_state(state: ClusterState) -> Graph:
    """Return the graph of the annotations that any node has."""
    return graph_of(row.spec for row in state.rows.values() if row.reports)


def graph_of_units(units: Iterable[LoadedUnit]) -> Graph:
    """Return the graph of the annotations of some units. A template counts only through its instances."""
    real = (unit.annotation for unit in units if f"@{SAMPLE_INSTANCE}." not in unit.name)
    return graph_of(one.spec for one in real if one is not None)


def excess(graph: Graph) -> Finding | None:
    """Return a warning if installed units exceed a limit."""
    return _compare(_NOTHING, _size(graph), "there are")


def growth(before: Graph, after: Graph) -> Finding | None:
    """Return a finding if a change increases a number, and leaves it above its limit."""
    # The unit of an address outlasts its Address= until the next reload.
    dropped = _named_addresses(before) - _named_addresses(after)
    kept = {unit: named for unit, named in after.items() if unit not in dropped}
    return _compare(_size(before), _size(kept), "with these files there would be")


def _named_addresses(graph: Graph) -> set[UnitName]:
    return {
        one for unit, named in graph.items() if not is_address(unit) for one in filter(is_address, named)
    }


def _size(graph: Graph) -> Size:
    others = [named for unit, named in graph.items() if not is_address(unit)]
    addresses = _named_addresses(graph).union(filter(is_address, graph))
    return Size(annotated_units=len(others), addresses=len(addresses), dependencies=sum(map(len, others)))


def _compare(before: Size, after: Size, lead: str) -> Finding | None:
    for field, old, new, most in zip(Size._fields, before, after, LIMITS, strict=True):
        if new > max(old, most):
            message = f"{lead} {new} {field.replace('_', ' ')}, but the limit of a cluster is {most}"
            return finding("over-limit", message, hint="remove some, or use several clusters")
    return None
