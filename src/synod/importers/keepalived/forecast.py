# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which machine keepalived makes the master of each router while all its checks pass (RFC 5798, 6.4)."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.ids import UnitName
from synod.importers.comparison import Source
from synod.importers.keepalived.routers import OWNER, Router
from synod.importers.result import Result
from synod.sim.predict.model import Placement

_ANY_NODES: Final = ("node1", "node2")
"""Stand for the machines if a single file is imported for all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Election:
    """The routers that compete for some addresses."""

    routers: Mapping[str, Router]
    """By node. The name "" stands for every node."""
    units: Sequence[str]
    """The units that have to run on the master."""


@dataclass(slots=True, kw_only=True)
class Translation(Result):
    """The result of a translation, and the routers from which it was made."""

    elections: list[Election] = field(default_factory=list)


def source_of(result: Translation) -> Source:
    """Describe the machines that were imported."""
    elections = result.elections
    named = sorted({node for one in elections for node in one.routers})
    nodes = _ANY_NODES if "" in named else named
    places = [(one, next(iter(one.routers.values())).at) for one in elections]
    return Source(
        name="keepalived",
        position=(places[0][1].file, places[0][1].line),
        origins={unit: (at.file, at.line) for one, at in places for unit in one.units},
        nodes=nodes,
        idle=_Forecast(elections=elections, nodes=nodes),
    )


def _priority(router: Router) -> int:
    """Return the effective priority. A passed check adds a positive weight; ``reverse`` subtracts it."""
    if router.priority == OWNER:
        return OWNER
    weights = (
        -one.weight if one.is_reversed else one.weight for one in router.checks.values() if one.weight > 0
    )
    return min(max(router.priority + sum(weights), 1), OWNER - 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Forecast:
    elections: Sequence[Election]
    nodes: Sequence[str]
    placement: Mapping[str, Sequence[str]] = field(default_factory=dict)

    def after(self, lost: str, favoured: Placement) -> "_Forecast":
        masters = ((one, self._elect(one, lost, favoured)) for one in self.elections)
        return replace(self, placement={unit: master for one, master in masters for unit in one.units})

    def _elect(self, election: Election, lost: str, favoured: Placement) -> list[str]:
        known, unit = election.routers, UnitName(election.units[0])
        routers = {
            node: one for node in self.nodes if node != lost and (one := known.get(node, known.get("")))
        }
        for master in self.placement.get(unit, ()):
            if master in routers:
                own = _priority(routers[master])
                higher = {
                    node: one for node, one in routers.items() if one.preempts and _priority(one) > own
                }
                routers = higher or {master: routers[master]}
        ranks = {node: (_priority(one), node in favoured.get(unit, ())) for node, one in routers.items()}
        return sorted(ranks, key=ranks.__getitem__)[-1:]
