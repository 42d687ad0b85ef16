# SPDX-License-Identifier: LGPL-2.1-or-later
"""Moves of healthy units in fuzz runs: by the checks of nodes (NodeCheck=), and by ``synodctl rebalance``.

The judge requires that a unit runs if a node passes, and that it leaves a node that fails. partitions.py has
the checks of floating units.
"""

from dataclasses import replace
from typing import Final

from simtest.faults import UPLINK, Fault
from simtest.world import CheckedWorld
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.model.attributes import PASSED, Condition, Operator, Preference
from synod.model.spec import UnitSpec
from synod.sim.clock import Rng
from synod.sim.machine.unit_files import Behaviour

CHANCE: Final = 0.25
"""The fraction of runs that have a check, and that of runs with a rebalance."""
_ATTRIBUTE: Final = "uplink"


def with_rebalance(rng: Rng, faults: list[Fault]) -> list[Fault]:
    """Return the faults of a run, in some runs with ``synodctl rebalance``."""
    found = list(faults)
    for _ in range(rng.between(1, 3) if rng.chance(CHANCE) else 0):
        found.insert(rng.between(1, len(found)), replace(rng.pick(faults), name="rebalance"))
    return found


def with_node_check(rng: Rng, world: CheckedWorld, faults: list[Fault]) -> list[Fault]:
    """In some runs, install a check that exclusive units test. Return the faults with its changes added."""
    exclusive = [spec for spec in world.specs.values() if spec.is_exclusive]
    if not exclusive or not rng.chance(CHANCE):
        return faults
    check = UnitSpec(
        unit=UPLINK,
        instances=None,
        node_check=_ATTRIBUTE,
        health_check="check",
        health_interval_usec=Usec(rng.between(1, 2) * USEC_PER_SEC),
        health_threshold=rng.between(1, 3),
        health_rise=rng.between(1, 3),
    )
    first = rng.pick(exclusive)
    testers = [_testing(rng, spec) for spec in exclusive if spec is first or rng.chance(0.3)]
    changed = {spec.unit: spec for spec in (check, *testers)}
    world.specs |= changed
    for machine in world.machines.values():
        machine.reload(machine.specs | changed)
        machine.behaviours[UPLINK] = Behaviour(start_usec=rng.pick((1, 200, 1500)) * USEC_PER_MSEC)
    found = list(faults)
    for _ in range(rng.between(2, 3 + len(faults) // 6)):
        fault = replace(rng.pick(faults), name="node check", unit=first.unit, amount=rng.below(1000))
        found.insert(rng.between(1, len(found)), fault)
    return found


def _testing(rng: Rng, spec: UnitSpec) -> UnitSpec:
    """Let a unit need the check or prefer the nodes that pass it."""
    spec = replace(
        spec,
        wants=(*spec.wants, UPLINK),
        fails_back=rng.chance(0.6),
        failback_delay_usec=rng.pick((0, 0, 5 * USEC_PER_SEC)),
    )
    if rng.chance(0.6):
        return replace(spec, where=(Condition(attribute=_ATTRIBUTE, operator=Operator.EQUAL, value=PASSED),))
    return replace(spec, prefer=(*spec.prefer, Preference(attribute=_ATTRIBUTE, value=PASSED, score=500)))
