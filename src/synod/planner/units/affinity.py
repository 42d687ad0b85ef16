# SPDX-License-Identifier: LGPL-2.1-or-later
"""Affinity between units: PreferWith= and PreferApart=, whichever of the two units declares it.

Computes the points that an affinity gives a node. Affinities are preferences and never rule a node out.
The core's finite colocations are not used, because ``synodctl why`` could not explain a fraction of another
unit's scores.
Sources: synod-unit(5), "Placement"; for units that are not placed yet, Pacemaker's finite colocations.
"""

from collections.abc import Iterator

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import INFINITY
from synod.model.placement import Affinity
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.units.constraints import Placed, awaited, is_heard, lasting_score
from synod.planner.units.score import Reason


class Affinities:
    """Evaluates the affinities between units, for a single plan."""

    def __init__(self, state: ClusterState, nodes: list[NodeName]) -> None:
        self._state = state
        self._nodes = nodes
        self._spots: dict[UnitName, list[NodeName]] = {}

    def concern(self, row: Row) -> bool:
        """Return whether a unit has an affinity to another unit, or is the target of an affinity."""
        has_own = row.spec is not None and (row.spec.prefer_with or row.spec.prefer_apart)
        return bool(has_own) or row.unit in self._state.edges.judged_by

    def reasons(self, row: Row, node: NodeName, placed: Placed) -> Iterator[Reason]:
        """Yield the points of a node for one more instance of a unit."""
        for key, sign, one in _preferences(row.spec):
            if node in placed.get(one.unit, ()):
                yield Reason(sign * one.score, f"{key}={one}, which is placed there")
        for name in sorted(self._state.edges.judged_by.get(row.unit, ())):
            other = self._state.rows[name]
            for key, sign, one in _preferences(other.spec):
                if one.unit != row.unit or not is_heard(other, row):
                    continue
                if node in placed.get(name, ()):
                    yield Reason(sign * one.score, f"{name} is placed there and has {key}={one}")
                elif other.is_due and _is_to_be_placed(other, placed):
                    yield from self._look_ahead(other, node, key, one)

    def _look_ahead(self, other: Row, node: NodeName, key: str, affinity: Affinity) -> Iterator[Reason]:
        """Yield the penalties for a node on which the affinity of an unplaced unit could not be met."""
        spots = self._find_spots(other)
        if key == "PreferWith" and spots and node not in spots:
            yield Reason(-affinity.score, f"{other.unit} may not run there and has {key}={affinity}")
        elif key == "PreferApart" and spots == [node]:
            yield Reason(-affinity.score, f"{other.unit} can run only there and has {key}={affinity}")

    def _find_spots(self, row: Row) -> list[NodeName]:
        """List the nodes on which a unit may run, regardless of the placement of other units."""
        if row.unit not in self._spots:
            self._spots[row.unit] = [name for name in self._nodes if self._may_run(row, name)]
        return self._spots[row.unit]

    def _may_run(self, row: Row, node: NodeName) -> bool:
        if row.spec is None or not row.spec.is_exclusive or row.is_given_up_on(node):
            return False
        is_same = node in row.reports and self._state.specs.is_same(row.reports[node], row.spec)
        is_open = lasting_score(row.spec, self._state.nodes[node]) > -INFINITY
        return is_same and is_open and (row.pin or awaited(self._state, row)) in (None, node)


def _is_to_be_placed(row: Row, placed: Placed) -> bool:
    """Whether a unit has no node except those it is leaving. Of two moving units, either may stop first."""
    leaving = [grant.node for grant in row.grants.values() if grant.is_revoked]
    return all(node in leaving for node in placed.get(row.unit, ()))


def _preferences(spec: UnitSpec | None) -> Iterator[tuple[str, int, Affinity]]:
    """Yield a unit's affinities to other units: the key, its sign, and the affinity."""
    if spec is not None:
        yield from (("PreferWith", 1, one) for one in spec.prefer_with)
        yield from (("PreferApart", -1, one) for one in spec.prefer_apart)
