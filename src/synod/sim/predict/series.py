# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs a new cluster through its start, and through the power loss and the return of each node."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from synod.base.ids import NodeName, UnitName
from synod.sim.predict.model import ClusterModel, Placement
from synod.sim.predict.outcome import settle, why_down
from synod.sim.predict.simulation import Simulation


class Phase(Enum):
    """A loss follows the start, and a return follows the loss of the same node."""

    START = auto()
    LOSS = auto()
    RETURN = auto()


@dataclass(frozen=True, slots=True)
class Situation:
    """A moment at which the cluster has settled. ``node`` is empty for the start."""

    phase: Phase
    node: str = ""

    def __str__(self) -> str:
        return f"the {self.phase.name.lower()}{f' of {self.node}' if self.node else ''}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Scene:
    """Where the units are active in a situation."""

    situation: Situation
    placement: Placement
    reasons: Mapping[UnitName, str]
    """Why a unit is active nowhere."""


def run_series(model: ClusterModel, nodes: Sequence[NodeName]) -> Iterator[Scene]:
    """Yield the start, and then the loss and the return of each of ``nodes``.

    Each loss hits the cluster as it was after the start. Raises SynodError if the cluster does not settle.
    """
    started, reasons = settle(model)
    yield Scene(situation=Situation(Phase.START), placement=started.placement, reasons=reasons)
    for node in nodes:
        simulation = Simulation(started)
        machine = simulation.world[node]
        for phase, action in (Phase.LOSS, machine.power_cut), (Phase.RETURN, machine.power_on):
            action()
            simulation.settle(simulation.reaction_usec)
            placement = simulation.placement
            reasons = {unit: why_down(simulation.leader, unit) for unit in placement if not placement[unit]}
            yield Scene(situation=Situation(phase, node), placement=placement, reasons=reasons)
