# SPDX-License-Identifier: LGPL-2.1-or-later
"""Floating units in fuzz runs (docs/safety.md, 11.1).

Some runs have a floating group beside their other units, with requests and crashes of its own. When such a
run has converged, the cluster is split and loses machines. The rules look only at the machines:

- F1: each part that may run the group has an instance of each unit, at the latest after TAKEOVER_USEC.
- F2: when all nodes are in contact again, exactly one node runs the group.

In some of these runs the address tests a NodeCheck=, which fails on some machines. F1 and F2 then count only
the machines that pass, and the others must not have the address.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from simtest.checks.base import is_active
from simtest.core.violation import StuckError, ViolationError
from simtest.faults import Fault
from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.protocol.requests import StartUnits
from synod.model.attributes import NAME, PASSED, Condition, Operator, Preference
from synod.model.commands import RequestedRole
from synod.model.spec import UnitSpec
from synod.sim.clock import Rng
from synod.sim.machine.unit_files import Behaviour

CHANCE: Final = 0.15
"""The fraction of fuzz runs that have a floating group."""
TAKEOVER_USEC: Final = 70 * USEC_PER_SEC
"""A node may be reset for its exclusive units, boot, and wait for a silent peer and for a better node."""
ADDRESS: Final = UnitName("synod-address@floating.service")
PROXY: Final = UnitName("proxy.service")
CHECK: Final = UnitName("fitness.service")
_EVENTS: Final = (
    "start",
    "start",
    "startd",
    "stop",
    "stopd",
    "restart",
    "restartd",
    "move",
    "move",
    "crash",
    "holder",
)


def with_floating_group(rng: Rng, world: CheckedWorld, faults: list[Fault]) -> list[Fault]:
    """In some runs, install an address and a proxy on all nodes. Return the faults with theirs added."""
    if not rng.chance(CHANCE):
        return faults
    names = tuple(world.machines)
    floating = UnitSpec(unit=ADDRESS, instances=None, is_floating=True)
    address = replace(
        floating,
        prefer=tuple(Preference(attribute=NAME, value=one, score=10) for one in names if rng.chance(0.3)),
        fails_back=rng.chance(0.3),
    )
    if rng.chance(0.5):
        proxy = UnitSpec(unit=PROXY, instances=None)
        address = replace(address, requires=(PROXY,), after=(PROXY,), colocate_with=(PROXY,))
    else:
        proxy = replace(floating, unit=PROXY, after=(ADDRESS,), colocate_with=(ADDRESS,))
        proxy = (
            replace(proxy, binds_to=(ADDRESS,)) if rng.chance(0.5) else replace(proxy, requires=(ADDRESS,))
        )
    world.floating_group = {ADDRESS: address, PROXY: proxy}
    if (drawn := rng.fork("node check")).chance(0.4):
        world.floating_group |= _with_check(drawn, world, address)
    world.specs |= world.floating_group
    for machine in world.machines.values():
        machine.reload(machine.specs | world.floating_group)
        for unit in world.floating_group:
            start_usec, stop_usec = (rng.pick((1, 20, 200, 1500)) * USEC_PER_MSEC for _ in range(2))
            machine.behaviours[unit] = Behaviour(start_usec=start_usec, stop_usec=stop_usec)
    last = PROXY if proxy.is_floating else ADDRESS
    found = [replace(faults[0], name="startd", unit=last), *faults]
    for _ in range(len(faults) // 4):
        fault = replace(rng.pick(faults), name=rng.pick(_EVENTS), unit=rng.pick((last, ADDRESS, PROXY)))
        found.insert(rng.between(1, len(found)), fault)
    return found


def _with_check(rng: Rng, world: CheckedWorld, address: UnitSpec) -> dict[UnitName, UnitSpec]:
    """Return a check, and the address with a condition on it."""
    _draw_results(rng, world)
    check = UnitSpec(
        unit=CHECK,
        instances=None,
        node_check="fit",
        health_check="check",
        health_interval_usec=Usec(rng.between(1, 3) * USEC_PER_SEC),
        health_threshold=rng.between(1, 3),
        health_rise=rng.between(1, 3),
    )
    condition = Condition(attribute="fit", operator=Operator.EQUAL, value=PASSED)
    delay_usec = rng.pick((0, 5 * USEC_PER_SEC))
    tester = replace(address, wants=(CHECK,), where=(condition,), failback_delay_usec=delay_usec)
    return {CHECK: check, ADDRESS: tester}


def _draw_results(rng: Rng, world: CheckedWorld) -> None:
    for machine in world.machines.values():
        machine.failing_checks = {CHECK: None} if rng.chance(0.4) else {}


def split(rng: Rng, world: CheckedWorld) -> None:
    """Start the group of a converged cluster, split the cluster, and heal it. Raises ViolationError."""
    names = tuple(world.machines)
    for unit in (PROXY, ADDRESS):
        world.wait(world.synodctl(names[0], StartUnits(unit=unit, is_waiting=False)))
    _expect(world, [names], "F2", is_exact=True)
    # A node takes part in the election only if the log has its annotation.
    agents = [one.agent for one in world.machines.values() if one.agent is not None]
    world.run_until(lambda: all(one.node.view.are_units_read for one in agents), "all units are read")
    world.run(USEC_PER_SEC)  # a node that boots alone knows the entries that it has seen committed
    side = [name for name in names if rng.chance(0.5)]
    world.network.isolate(side.__contains__, names)
    if CHECK in world.floating_group:
        _draw_results(rng.fork("node check"), world)
    for machine in world.machines.values():
        if rng.chance(0.3):
            world.run(rng.between(0, 3 * USEC_PER_SEC))
            machine.power_cut()
            if rng.chance(0.5):
                machine.power_on_later(rng.between(1, 10) * USEC_PER_SEC)
    world.run(10 * USEC_PER_SEC)
    _expect(world, [side, [name for name in names if name not in side]], "F1", is_exact=False)
    world.network.heal_all()
    for machine in world.machines.values():
        if not machine.is_on:
            machine.power_on()
    _expect(world, [names], "F2", is_exact=True)
    if CHECK in world.floating_group:
        for machine in world.machines.values():
            machine.failing_checks = {}
        _expect(world, [names], "F2", is_exact=True)


def _expect(world: CheckedWorld, parts: Sequence[Sequence[NodeName]], rule: str, *, is_exact: bool) -> None:
    def complaint() -> str:
        for part in parts:
            machines = [world[name] for name in part if world.roles.get(name) is not RequestedRole.WITNESS]
            homes = [one.name for one in machines if is_active(one, ADDRESS) and is_active(one, PROXY)]
            copies = [one.name for one in machines if is_active(one, ADDRESS)]
            fit = [one.name for one in machines if one.is_on and CHECK not in one.failing_checks]
            if (fit and not homes) or (is_exact and len(copies) > 1) or not set(copies) <= set(fit):
                return f"{rule} floating: of {part}, {homes} run the group, and {copies} the address"
        return ""

    try:
        world.run_until(lambda: not complaint(), "the floating group runs", TAKEOVER_USEC)
    except StuckError:
        raise ViolationError(complaint()) from None
