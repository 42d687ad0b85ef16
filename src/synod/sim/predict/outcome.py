# SPDX-License-Identifier: LGPL-2.1-or-later
"""Injects a failure into a simulation, and reports what has become of the nodes and the units."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from synod.base.errors import NotQuorateError
from synod.base.ids import NodeName, UnitName
from synod.engine.node import Node
from synod.model.commands import Desired
from synod.planner.whatif.operations import is_served
from synod.sim.predict.model import ClusterModel, Placement
from synod.sim.predict.simulation import Simulation, Transition


class FailureKind(StrEnum):
    """A failure of some nodes, which is never repaired."""

    KILL = "kill"
    """They lose power at the same time."""
    PARTITION = "partition"
    """They reach each other, but no other node."""


class Result(StrEnum):
    """What a failure does to a unit. The first member that applies is reported."""

    STOPS = "stops"
    """No instance is left."""
    ISOLATED = "isolated"
    """It runs only on nodes that are cut off from the side with the quorum."""
    DEGRADED = "degraded"
    """It runs, but a unit that it requires has stopped for good."""
    STARTS = "starts"
    REDUCED = "reduced"
    """It has fewer instances."""
    MOVES = "moves"
    RESTARTS = "restarts"


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitOutcome:
    """A unit that a failure affects."""

    unit: UnitName
    result: Result
    before: tuple[NodeName, ...]
    after: tuple[NodeName, ...]
    down_usec: int | None
    """For how long it had no active instance on any node; None if it stays down."""
    settled_usec: int
    """The time from the failure to its last start or stop."""
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The effect of a failure. The fields are those of the JSON output in synod-simulate(7)."""

    kind: FailureKind
    nodes: tuple[NodeName, ...]
    quorate: tuple[NodeName, ...]
    """The nodes that have the quorum in the end."""
    fenced: tuple[NodeName, ...]
    """The running nodes that a fence device has switched off."""
    reset: tuple[NodeName, ...]
    """The nodes that their watchdog has reset."""
    units: tuple[UnitOutcome, ...]

    @property
    def lost_units(self) -> list[UnitName]:
        """The units that the cluster no longer provides, or that lack a required unit."""
        lost = Result.STOPS, Result.ISOLATED, Result.DEGRADED
        return [one.unit for one in self.units if one.result in lost]


def settle(model: ClusterModel) -> tuple[ClusterModel, dict[UnitName, str]]:
    """Let a cluster finish its pending starts and moves.

    Returns the model for predict(), and for each inactive unit that was not stopped why it is inactive.
    Raises SynodError if the cluster does not settle, or its online nodes have no quorum.
    """
    leader = Simulation(replace(model, start_usec={}, stop_usec={})).leader
    if leader is None:
        raise NotQuorateError("the nodes that are online have no quorum; see: synodctl quorum")
    settled = replace(model, state=leader.state, voters=leader.log_core.voters, leader=leader.view.me)
    return settled, {
        unit: why_down(leader, unit)
        for unit, nodes in settled.placement.items()
        if not nodes and leader.state.rows[unit].desired is not Desired.STOPPED
    }


def predict(model: ClusterModel, kind: FailureKind, nodes: tuple[NodeName, ...]) -> Outcome:
    """Simulate the failure of some of ``model.online``. Raises SynodError if the cluster does not settle."""
    simulation = Simulation(model)
    world, before = simulation.world, simulation.placement
    failed_at = world.clock.now
    if kind is FailureKind.KILL:
        for name in nodes:
            world[name].power_cut()
    else:
        world.network.isolate(lambda name: name in nodes, model.online)
    machines = [machine for machine in world.machines.values() if machine.is_on]
    simulation.settle(simulation.reaction_usec)
    quorate = tuple(one.name for one in machines if one.agent and one.agent.node.log_core.quorate)
    after, units = simulation.placement, []
    serving = {unit: tuple(one for one in new if one in (quorate or new)) for unit, new in after.items()}
    for unit, old in before.items():
        new, transitions = after[unit], simulation.recorder.transitions.get(unit, [])
        if old and not new:
            result, reason = Result.STOPS, why_down(simulation.leader, unit)
        elif new and quorate and set(new).isdisjoint(quorate):
            result, reason = Result.ISOLATED, "it runs only on nodes without the quorum"
        elif new and (missing := _lost_providers(model, unit, before, serving)):
            result, reason = Result.DEGRADED, f"it keeps running without {', '.join(missing)}"
        elif transitions:
            result, reason = _change(old, new), ""
        else:
            continue
        units.append(
            UnitOutcome(
                unit=unit,
                result=result,
                before=old,
                after=new,
                reason=reason,
                down_usec=_downtime(old, transitions),
                settled_usec=transitions[-1].usec - failed_at if transitions else 0,
            )
        )
    return Outcome(
        kind=kind,
        nodes=nodes,
        quorate=quorate,
        units=tuple(units),
        fenced=tuple(one.name for one in machines if not one.is_on),
        reset=tuple(one.name for one in machines if one.boots > 1),
    )


def _change(old: tuple[NodeName, ...], new: tuple[NodeName, ...]) -> Result:
    if not old or len(new) > len(old):
        return Result.STARTS
    if len(new) < len(old):
        return Result.REDUCED
    return Result.RESTARTS if new == old else Result.MOVES


def _lost_providers(model: ClusterModel, unit: UnitName, before: Placement, after: Placement) -> list[str]:
    spec = model.state.rows[unit].spec
    if spec is None:
        return []
    nodes = model.state.nodes

    def any_serves(providers: tuple[UnitName, ...], placement: Placement) -> bool:
        return any(is_served(spec, one, [nodes[at] for at in placement.get(one, ())]) for one in providers)

    choices = [*((name,) for name in spec.needed), spec.requires_any]
    return [" or ".join(one) for one in choices if any_serves(one, before) and not any_serves(one, after)]


def _downtime(before: tuple[NodeName, ...], transitions: Sequence[Transition]) -> int | None:
    active, total = set(before), 0
    down_since: int | None = None
    for one in transitions:
        if down_since is not None:
            total += one.usec - down_since
        active = active | {one.node} if one.is_active else active - {one.node}
        down_since = None if active else one.usec
    return total if active else None


def why_down(leader: Node | None, unit: UnitName) -> str:
    """Return why a unit is active nowhere, as a clause."""
    if leader is None:
        return "the cluster has no quorum"
    if leader.state.rows[unit].desired is None:
        return "it has no start request"
    text = leader.start_check.evaluate(unit).text
    return f"it{text.removeprefix(unit)}" if text.startswith(f"{unit} ") else text
