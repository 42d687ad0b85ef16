# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ways in which a service ends or cannot run although its cluster works. faults.py injects them.

Each function takes a unit, the machine that the schedule names, and a number from 0 to 999 that selects
among the variants. A lasting obstacle stays until remove_obstacles().
"""

from dataclasses import replace
from typing import Final

from simtest.checks.base import is_active
from simtest.world import CheckedWorld
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC
from synod.engine.protocol.requests import HealthCheckFailed
from synod.model.spec import Reaction, UnitSpec
from synod.sim.clock import Rng
from synod.sim.machine.bus import BusError
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import UnitFile

ENGINE: Final = UnitName("engine.service")
"""A unit without an annotation, such as a container engine, that some units require in [Unit]."""
LATE_PROVIDER: Final = UnitName("late.service")
"""An annotated unit that is installed during a run, and that no request ever names."""
_RELOAD_USEC: Final = 3 * USEC_PER_SEC
"""Long enough for all nodes to report a new annotation."""
_ALWAYS: Final = 1 << 40
"""More attempts, or microseconds, than any run has."""


def with_local_dependency(rng: Rng, world: CheckedWorld) -> None:
    """In some clusters, let some services require ENGINE on their own node."""
    units = [unit for unit in world.specs if unit.endswith(".service") and rng.chance(0.6)]
    for machine in world.machines.values() if rng.chance(0.4) else ():
        machine.files.plain[ENGINE] = None
        machine.files.local += [UnitFile(unit=unit, requires=(ENGINE,), after=(ENGINE,)) for unit in units]
        machine.files.load(machine.specs)


def _holder(world: CheckedWorld, machine: Machine, unit: UnitName) -> Machine:
    """Return a machine that runs a unit, preferably ``machine``. Return that if the unit runs nowhere."""
    return next((one for one in (machine, *world.machines.values()) if is_active(one, unit)), machine)


def _victims(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> list[Machine]:
    """Choose the machine that runs the unit, all machines but one, or all machines."""
    everybody = list(world.machines.values())
    others = [one for one in everybody if one is not machine]
    return ([_holder(world, machine, unit)], others, everybody)[amount % 3]


def exit_cleanly(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Let an instance exit with 0, as a daemon does after ``kill PID``."""
    holder = _holder(world, machine, unit)
    if is_active(holder, unit):
        holder.services.finish(unit)


def prevent_starts(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Let a unit crash and fail to start on some nodes, as when its storage is away."""
    for victim in _victims(world, machine, unit, amount):
        victim.behaviours[unit].failures = _ALWAYS
        if is_active(victim, unit):
            victim.services.crash(unit)


def skip_starts(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Make a condition of a service false on some nodes, and end an instance."""
    if not machine.behaviours[unit].is_brief:  # a batch unit that is skipped has done its work
        for victim in _victims(world, machine, unit, amount):
            victim.behaviours[unit].is_skipped = True
            world.history.note_failure(unit, victim.name)
        if is_active(holder := _holder(world, machine, unit), unit):
            (holder.services.crash if amount % 2 else holder.services.finish)(unit)


def refuse_jobs(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Let PID 1 refuse the start jobs of a unit on some nodes, and let an instance crash."""
    for victim in _victims(world, machine, unit, amount):
        victim.behaviours[unit].refused_job = "start"
        world.history.note_failure(unit, victim.name)
    if is_active(holder := _holder(world, machine, unit), unit):
        holder.services.crash(unit)


def refuse_calls(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Let an instance crash on a node on which all calls of the agent to PID 1 are refused."""
    if is_active(holder := _holder(world, machine, unit), unit):
        holder.fail_bus(BusError.REFUSED, _ALWAYS)
        holder.services.crash(unit)


def hang_manager(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Let PID 1 stand still on the node of a unit, briefly or for so long that the node is lost."""
    if is_active(holder := _holder(world, machine, unit), unit):
        holder.hang_manager((10, 300)[amount % 2] * USEC_PER_SEC)


def prevent_stops(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Let an instance survive its stops, or let its stop commands fail."""
    behaviour = _holder(world, machine, unit).behaviours[unit]
    if behaviour.needs_teardown:
        behaviour.is_unclean = True
    else:
        behaviour.stuck = _ALWAYS


def fail_checks(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Let an instance with HealthCheck= hang until it is restarted. synod-health@ reports it each time."""
    holder, spec = _holder(world, machine, unit), world.specs[unit]

    def check() -> None:
        if world.is_sick(holder.name, unit):
            world.history.note_failure(unit, holder.name)
            if holder.agent is not None:
                holder.agent.ask(HealthCheckFailed(unit=unit, reason="exit status 1"), lambda _, __: None)
            world.clock.after(spec.health_interval_usec, check)

    if spec.health_check and is_active(holder, unit):
        world.sick[holder.name, unit] = holder.services, holder.services.runs(unit)
        check()


def stop_local_dependency(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Run ``systemctl stop`` for ENGINE on the node of a unit. PID 1 stops the units that require it."""
    holder = _holder(world, machine, unit)
    if ENGINE in holder.files.plain:
        for name in holder.services.stopped_with(ENGINE):
            world.history.note_failure(name, holder.name)
        world.systemctl(holder.name, "stop", ENGINE)


def add_requirement(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Let a running unit require LATE_PROVIDER, and then crash or lose its node. The cluster is idle."""
    holder, spec = _holder(world, machine, unit), world.specs[unit]
    is_recovered = spec.when_failed is Reaction.RECOVER and spec.failure_limit > 0
    if not (is_active(holder, unit) and is_recovered and spec.instances == 1):
        return
    world.specs[unit] = replace(
        spec, requires=(*spec.requires, LATE_PROVIDER), after=(*spec.after, LATE_PROVIDER)
    )
    world.specs[LATE_PROVIDER] = UnitSpec(unit=LATE_PROVIDER)
    for one in world.machines.values():
        one.reload(dict(world.specs))
    world.run(_RELOAD_USEC)
    world.history.note_pulled_in(LATE_PROVIDER)
    if amount % 2:
        holder.services.crash(unit)
    else:
        holder.power_cut()


def stop_on_its_node(world: CheckedWorld, machine: Machine, unit: UnitName, amount: int) -> None:
    """Run ``systemctl stop`` where it has an effect."""
    world.systemctl(_holder(world, machine, unit).name, "stop", unit)


def remove_obstacles(world: CheckedWorld) -> None:
    """End the lasting obstacles, without telling anybody."""
    for machine in world.machines.values():
        if machine.bus_error is BusError.REFUSED:
            machine.bus_error = None
        for unit, behaviour in machine.behaviours.items():
            if behaviour.is_skipped or behaviour.refused_job:
                world.history.note_failure(unit, machine.name)
            behaviour.failures, behaviour.is_skipped, behaviour.refused_job = 0, False, ""
            if behaviour.stuck > _ALWAYS // 2:
                behaviour.stuck = 0
            if behaviour.needs_teardown:
                behaviour.is_unclean = False
