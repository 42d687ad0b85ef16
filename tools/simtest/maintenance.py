# SPDX-License-Identifier: LGPL-2.1-or-later
"""Planned work, as the last phases of some fuzz runs (docs/safety.md, 3.9, 4.1, 4.2 and 4.8).

A phase begins in a cluster that has converged, and injects only faults of the network under a pause, or only
orderly departures. So nothing else can explain a unit that stops or a machine that is reset.
"""

from collections.abc import Sequence
from typing import Final

from simtest.core.violation import StuckError, ViolationError
from simtest.faults import Fault, do
from simtest.outages import SETTLE_USEC
from simtest.world import CheckedWorld
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.protocol.requests import PauseAll, StartUnits
from synod.sim.clock import Rng

DEPARTURES_CHANCE: Final = 0.1
"""The fraction of fuzz runs that end with departures."""
DEPARTURE_USEC: Final = 400 * USEC_PER_SEC
"""Long enough for the holds of five units to time out, one after the other (docs/safety.md, 5.5)."""


def maintain_network(world: CheckedWorld, faults: Sequence[Fault]) -> None:
    """Pause the cluster, and inject the first fault as soon as the command returns.

    Each fault lasts for its ``after_usec``. Raises ViolationError if a unit stops or a machine goes down.
    Afterwards the cluster is resumed, if it has a leader, without repairing the network first.
    """
    node = (
        faults[0].node if world.network.roles[faults[0].node].may_administer else next(iter(world.machines))
    )
    call = world.wait(world.synodctl(node, PauseAll(is_paused=True)))
    if call.status != 0:
        raise StuckError(f"seed {world.seed}: a healthy cluster was not paused: {call.answer}")
    world.maintenance.is_active = True
    boots = {name: machine.boots for name, machine in world.machines.items()}
    for fault in faults:
        do(world, fault)
        world.run(fault.after_usec)
    world.maintenance.is_active = False
    for name, machine in world.machines.items():
        if not machine.is_on or machine.boots != boots[name]:
            raise ViolationError(f"pause: {name} was reset or fenced during work on the network")
    if (leader := world.leader()) is not None:
        world.synodctl(leader.name, PauseAll(is_paused=False))
        world.run(max(max(machine.leases) for machine in world.machines.values()) + 2 * USEC_PER_SEC)


def draw_departures(rng: Rng, world: CheckedWorld) -> list[Fault]:
    """Draw the faults for depart_in_turn(); none for most runs."""
    if not rng.chance(DEPARTURES_CHANCE):
        return []
    names, unit = sorted(world.machines, key=lambda _: rng.below(1000)), next(iter(world.specs))
    return [
        Fault(rng.pick((5, 50, 3000)) * USEC_PER_MSEC, rng.pick(("reboot", "agent")), name, unit, name, 999)
        for name in names[: rng.pick((len(names) // 2 + 1, len(names)))]
    ]


def depart_in_turn(world: CheckedWorld, faults: Sequence[Fault]) -> None:
    """Start all units, and then shut machines down or stop their agents, although that ends the quorum.

    One machine with an exclusive unit is spared. Raises ViolationError if a machine is reset, or if a unit
    stops for its lease on a machine that stays on.
    """
    for machine in world.machines.values():
        for behaviour in machine.behaviours.values():  # a failed stop is a reason for a reset
            behaviour.stuck, behaviour.linger_usec, behaviour.leak_usec, behaviour.is_unclean = (
                0,
                0,
                0,
                False,
            )
    for unit in world.specs:
        world.synodctl(next(iter(world.machines)), StartUnits(unit=unit, is_waiting=False))
    world.run(SETTLE_USEC)
    boots = {name: machine.boots for name, machine in world.machines.items()}
    world.maintenance.has_departures = True
    spared = next((one.name for one in world.machines.values() if one.watchdog.is_armed), None)
    agents = {fault.node: world[fault.node].agent for fault in faults if fault.node != spared}
    for fault in faults:
        if fault.node in agents:
            do(world, fault)
            world.run(fault.after_usec)
    world.run_until(
        lambda: all(one is None or world[name].agent is not one for name, one in agents.items()),
        "the departing agents have ended",
        DEPARTURE_USEC,
    )
    world.run(max(max(machine.leases) for machine in world.machines.values()) + USEC_PER_SEC)
    world.maintenance.has_departures = False
    for name, machine in world.machines.items():
        if machine.boots != boots[name] or not (machine.is_on or machine.is_going_down):
            raise ViolationError(f"departure: {name} was reset or fenced, although all nodes left in order")
