# SPDX-License-Identifier: LGPL-2.1-or-later
"""Outages of a node that runs units, which last long enough for a takeover.

Independent faults come less than a second apart, and seldom hit a running unit while the other nodes have a
quorum. So they hardly test the rules that protect a takeover. Some fuzz runs therefore begin with outages.
"""

from dataclasses import replace
from typing import Final

from simtest.faults import Fault
from simtest.world import CheckedWorld
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.cluster.leader import SINGLE_TIER_NODES_MAX
from synod.model.commands import VIRTUAL
from synod.sim.clock import Rng

OUTAGES_CHANCE: Final = 0.5
"""The fraction of fuzz runs that begin with outages."""
SETTLE_USEC: Final = 4 * USEC_PER_SEC
"""Enough for most units to start, and for a node to boot."""
_OPENINGS: Final = (
    *("cutoff",) * 4,
    *(
        "oneway",
        "freeze",
        "crashloop",
        "disk",
        "clone",
        "power",
        "reboot",
        "agent",
        "stop",
        "restart",
        "crash",
    ),
)


def with_outages(rng: Rng, world: CheckedWorld, faults: list[Fault]) -> list[Fault]:
    """Return the faults of a fuzz run, in some runs after the start of all units and a few outages."""
    if not rng.chance(OUTAGES_CHANCE):
        return faults
    _draw_common_habits(rng.fork("stops"), world)
    start = replace(faults[0], name="startd", node=next(iter(world.machines)), amount=999)
    found = [
        replace(start, unit=unit, after_usec=rng.pick((1, 400)) * USEC_PER_MSEC) for unit in world.specs
    ]
    for _ in range(rng.between(1, 3)):
        found += _draw_outage(rng, world, faults)
    return [*found, *faults]


def _draw_common_habits(rng: Rng, world: CheckedWorld) -> None:
    """Give all units of some runs the same rare way to start or stop (swarm testing; Groce et al. 2012)."""
    has_commands, are_unclean, do_linger = rng.chance(0.4), rng.chance(0.4), rng.chance(0.2)
    has_commands |= are_unclean and rng.fork("failing commands").chance(0.6)
    start_usec = rng.pick((0, 0, 0, USEC_PER_SEC))
    for machine in world.machines.values():
        for behaviour in machine.behaviours.values():
            behaviour.start_usec += start_usec
            behaviour.has_stop_command |= has_commands
            behaviour.is_unclean |= are_unclean
            if do_linger and not behaviour.is_brief:
                behaviour.linger_usec = max(behaviour.linger_usec, USEC_PER_SEC)


def _draw_outage(rng: Rng, world: CheckedWorld, faults: list[Fault]) -> list[Fault]:
    """Draw a fault of a unit's node, the faults and commands that coincide with it, and the repair."""
    machines, openings = list(world.machines.values()), list(_OPENINGS)
    if any(machine.hardware_watchdog_usec for machine in machines):
        openings += ["hang"] * (len(_OPENINGS) // 2)
    if any(machine.hardware_read.machine == VIRTUAL for machine in machines):
        openings += ["pause guest"] * (len(_OPENINGS) // 2)
    if len(machines) > SINGLE_TIER_NODES_MAX:
        openings += ["parent"] * (len(_OPENINGS) // 2)
    aimed = replace(rng.pick(faults), is_aimed=True)

    def step(name: str, after_usec: int) -> Fault:
        return replace(aimed, name=name, after_usec=after_usec, amount=rng.below(1000))

    def delay() -> int:
        return rng.pick((30, 700, 1500)) * rng.between(500, 1500)

    steps = [step("lock", 100 * USEC_PER_MSEC) for _ in range(rng.pick((0, 0, 4)))]
    opening = rng.pick(openings)
    steps.append(step(opening, 300 * USEC_PER_MSEC))
    steps[0] = replace(steps[0], after_usec=SETTLE_USEC)
    if rng.chance(0.4):  # administrators act on both sides of the outage
        steps.append(step(rng.pick(("stop", "stop", "restart")), delay()))
        steps.append(replace(step(rng.pick(("startd", "stopd", "move")), delay()), is_aimed=False))
    for _ in range(rng.pick((0, 0, 1, 2))):
        here = step(rng.pick(("kill", "crash")), delay())
        steps.append(rng.pick((here, replace(rng.pick(faults), after_usec=delay()))))
    lease = max(max(machine.leases) for machine in machines)
    span = lease * rng.between(60, 180) // 100
    if opening == "hang":  # the takeover also waits for the hardware watchdog
        span += max(machine.hardware_watchdog_usec for machine in machines)
    return [*steps, step("heal", span), step("boot", USEC_PER_MSEC)]
