# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares where the imported units run in a simulation with where the source's own rules put them.

A source usually has several equally good nodes for a resource. Its choice among them is no rule that a user
relies on, so a forecast makes the choice that the simulated cluster has made, if that is one of the best.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from synod.base.ids import UnitName
from synod.importers.result import Remark
from synod.sim.predict.model import Placement
from synod.sim.predict.series import Phase, Scene, Situation


class Forecast(Protocol):
    """A state of the source's cluster, which has settled."""

    @property
    def placement(self) -> Mapping[str, Sequence[str]]:
        """Unit -> the sorted nodes that run what it stands for. A missing unit runs nowhere."""

    def after(self, lost: str, favoured: Placement) -> "Forecast":
        """Return the next state, with all nodes online except ``lost``. ``favoured`` wins the ties."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """The cluster that was imported. Nodes have their names in Synod."""

    name: str
    """Of its cluster manager."""
    position: tuple[str, int]
    """The file and line for a remark about the whole cluster."""
    origins: Mapping[str, tuple[str, int]]
    """Each unit that is compared -> its file and line."""
    nodes: Sequence[str]
    has_witness: bool = False
    later_commands: Sequence[str] = ()
    """What the administrator runs when the import is complete, and what OCF resource agents report."""
    idle: Forecast = field(repr=False)
    """The state in which nothing runs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Difference:
    """A unit that runs on other nodes than its resource would."""

    unit: str
    situation: Situation
    nodes: tuple[str, ...]
    expected: tuple[str, ...]
    reason: str
    """Why the unit runs nowhere, or ""."""


def compare(source: Source, scenes: Iterable[Scene]) -> Iterator[Difference]:
    """Yield the differences in the scenes of run_series(). The source keeps its own history throughout."""
    started = forecast = source.idle
    for scene in scenes:
        phase, node = scene.situation.phase, scene.situation.node
        if phase is Phase.LOSS:
            forecast = started.after(node, scene.placement)
        else:
            forecast = forecast.after("", scene.placement)
        started = forecast if phase is Phase.START else started
        expected = forecast.placement
        for unit in map(UnitName, source.origins):
            ours, theirs = scene.placement.get(unit, ()), tuple(expected.get(unit, ()))
            if ours != theirs:
                reason = scene.reasons.get(unit, "")
                yield Difference(
                    unit=unit, situation=scene.situation, nodes=ours, expected=theirs, reason=reason
                )


def describe(source: Source, differences: Iterable[Difference]) -> Iterator[Remark]:
    """Yield a remark for each unit and pair of placements, with all situations that have this pair."""
    alike: dict[tuple[object, ...], list[Difference]] = {}
    for one in differences:
        alike.setdefault((one.unit, one.nodes, one.expected), []).append(one)
    for first, *others in alike.values():
        file, line = source.origins[first.unit]
        situations = ", ".join(str(one.situation) for one in (first, *others))
        places = f"{_where(first.nodes)}, but with {source.name} {_where(first.expected)}"
        what = f"{first.unit} runs {places}, after {situations}"
        yield Remark(file=file, line=line, what=what, hint=first.reason)


def _where(nodes: Sequence[str]) -> str:
    return f"on {' '.join(nodes)}" if nodes else "nowhere"
