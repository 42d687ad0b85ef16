# SPDX-License-Identifier: LGPL-2.1-or-later
"""A template instance in fuzz runs, whose row the cluster may forget (docs/safety.md, 7.12).

The simulated hosts know no templates, so this module does the work of agent/member/instances.py and of the
unit monitor. A report may be late by any time, so it ignores the state of the instance.
"""

from dataclasses import replace
from typing import Final

from simtest.checks.base import Checker
from simtest.faults import Fault
from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.protocol.effects import Effect
from synod.model.spec import UnitSpec
from synod.sim.clock import Rng
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import Behaviour

CHANCE: Final = 0.15
"""The fraction of fuzz runs that have such an instance."""
JOB: Final = UnitName("job@1.service")
_EVENTS: Final = ("start", "startd", "stop", "stopd", "stopd", "restart", "crash")


class _Hosts(Checker):
    """Has a node read its units again when the instance has lost its row. It checks nothing."""

    def __init__(self, world: CheckedWorld, rng: Rng) -> None:
        self._world = world
        self._rng = rng
        self._due: dict[NodeName, None] = {}

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Schedule a read, unless the log has this node's annotation."""
        view = machine.agent.node.view if machine.agent is not None else None
        if view is None or machine.name in self._due or not view.is_current:
            return
        if JOB in view.specs and view.me not in view.row(JOB).reports:
            self._due[machine.name] = None
            self._world.clock.after(self._span(), lambda: self._drop(machine))

    def _span(self) -> int:
        return self._rng.pick((5, 50, 500)) * USEC_PER_MSEC

    def _drop(self, machine: Machine) -> None:
        """Drop the annotation for a moment. A host keeps it if a job has come in between."""
        agent = machine.agent
        if agent is not None and JOB not in agent.node.state.rows and machine.services.show(JOB).is_gone:
            self._world.history.doubt(JOB)  # unlike a real instance, it has no gate meanwhile
            machine.reload({unit: spec for unit, spec in machine.specs.items() if unit != JOB})
        self._world.clock.after(self._span(), lambda: self._read(machine))

    def _read(self, machine: Machine) -> None:
        del self._due[machine.name]
        machine.reload(machine.specs | {JOB: self._world.specs[JOB]})


def with_instance(rng: Rng, world: CheckedWorld, faults: list[Fault]) -> list[Fault]:
    """In some runs, install the instance on all nodes. Return the faults with its requests and reports."""
    if not rng.chance(CHANCE):
        return faults
    providers = (rng.pick([unit for unit in world.specs if unit not in world.floating_group]),)
    spec = UnitSpec(unit=JOB, instances=rng.pick((1, 1, None)))
    world.specs[JOB] = replace(spec, requires=providers, after=providers) if rng.chance(0.3) else spec
    for machine in world.machines.values():
        machine.reload(machine.specs | {JOB: world.specs[JOB]})
        machine.behaviours[JOB] = Behaviour(start_usec=rng.pick((1, 200, 1500)) * USEC_PER_MSEC)
    if rng.chance(0.3):
        rng.pick(list(world.machines.values())).enabled.append(JOB)
    world.observers = (*world.observers, _Hosts(world, rng.fork("hosts")))

    def step(name: str, after_usec: int) -> Fault:
        return replace(rng.pick(faults), name=name, unit=JOB, after_usec=after_usec, is_aimed=False)

    found = list(faults)
    for _ in range(len(faults) // 8):
        before, after = (rng.pick((1, 20, 300, 2000)) * rng.between(500, 1500) for _ in range(2))
        steps = [step(rng.pick(_EVENTS), before), step("unnamed", before), step(rng.pick(_EVENTS), after)]
        place = rng.below(len(found))
        found[place:place] = steps
    # A removal needs all nodes, which are seldom online later.
    opening = ("startd", "unnamed", "stopd", "unnamed")
    race = step(rng.pick(("start", "startd")), rng.between(1, rng.pick((20, 1000)) * USEC_PER_MSEC))
    return [*(step(name, 2 * USEC_PER_SEC) for name in opening), race, *found]
