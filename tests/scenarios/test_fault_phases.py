# SPDX-License-Identifier: LGPL-2.1-or-later
"""Every fault in every phase of a dependency, in the simulator; ``make faults-phases`` has real nodes."""

import pytest

from faults.phases.cells import (
    ALL,
    BOUND,
    DB,
    FAULTS,
    HOMES,
    LATE,
    LOSS_SEC,
    NODES,
    OTHER,
    PHASES,
    RETURNING,
    START_SEC,
    STOP_SEC,
    STOPPING,
    TIMEOUT_SEC,
    WEB,
    Fault,
    Phase,
    unit_files,
)
from faults.phases.checks import DOWN, STARTING, STOPPING_NOW, UP, Answer, Outcome, Step, complaints
from simtest.world import Call, CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.config.annotation import parse_annotation
from synod.config.specifiers import Host
from synod.early.unit_syntax import parse
from synod.model.commands import Desired
from synod.model.spec import UnitSpec
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import Behaviour
from tests.scenarios.helpers import MSEC, SEC

STATES = {
    "activating": STARTING,
    "active": UP,
    "deactivating": STOPPING_NOW,
    "inactive": DOWN,
    "failed": DOWN,
}
TEMPLATES = ("gate@{}.service", "await@{}.service", "hold@{}.service", "mirror@{}.target", "bound@{}.target")


def spec_of(unit: str, text: str) -> UnitSpec:
    annotation = parse_annotation(UnitName(unit), [parse(text.encode(), "x")], Host())
    assert annotation is not None
    assert annotation.spec is not None, annotation.findings
    return annotation.spec


class FaultCluster:
    """One cluster, in which a fault meets all phases."""

    def __init__(self, fault: Fault) -> None:
        self.fault = fault
        self.world = CheckedWorld(fault.name, NODES, [spec_of(*file) for file in unit_files().items()])
        self.steps: dict[Phase, list[Step]] = {phase: [] for phase in PHASES}
        self.roles = {UnitName(phase.unit(role)): (phase, role) for phase in PHASES for role in ALL}
        for unit, (_, role) in self.roles.items():
            self.world[HOMES[role]].behaviours[unit] = Behaviour(
                start_usec=START_SEC * SEC if role == DB else 20 * MSEC,
                stop_usec=STOP_SEC * SEC if role in (WEB, BOUND) else 20 * MSEC,
            )
        self.world.form()
        self.world.run(3 * SEC)
        while (chosen := self.world.leader()) is None or chosen.name != fault.leader:
            if chosen is not None:
                chosen.kill_agent()
            self.world.run(2 * SEC)

    def listen(self, machine: Machine) -> None:
        inner = machine.moved

        def moved(unit: UnitName, old: str, new: str) -> None:
            if unit in self.roles:
                phase, role = self.roles[unit]
                self.steps[phase].append(Step(when=self.world.clock.now / SEC, role=role, state=STATES[new]))
            inner(unit, old, new)

        machine.moved = moved  # type: ignore[method-assign]

    def state(self, phase: Phase, role: str) -> str:
        return self.world[HOMES[role]].services.show(UnitName(phase.unit(role))).active

    def running(self) -> dict[Phase, tuple[str, ...]]:
        return {
            phase: tuple(role for role in ALL if self.world.active(phase.unit(role))) for phase in PHASES
        }

    def type(self, *phases: Phase) -> dict[Phase, list[Call]]:
        return {
            phase: [
                self.world.systemctl(command.node, command.verb, phase.unit(role))
                for command in phase.commands
                for role in command.roles
            ]
            for phase in phases
        }

    def inject_fault(self) -> None:
        for node in self.fault.kills:
            self.world[node].kill_agent()
        if self.fault.powers_off:
            self.world[self.fault.powers_off].power_cut()
            for phase, role in self.roles.values():
                if HOMES[role] == self.fault.powers_off:
                    self.steps[phase].append(Step(when=self.world.clock.now / SEC, role=role, state=DOWN))
        for source, target in self.fault.cuts:
            self.world.network.cut_one_way(NodeName(source), NodeName(target))

    def play(self) -> dict[Phase, Outcome]:
        world = self.world
        standing = [phase for phase in PHASES if phase.is_up]
        calls = [world.systemctl(OTHER, "start", phase.unit(role)) for phase in standing for role in ALL]
        assert [world.wait(call).status for call in calls] == [0] * len(calls)
        for machine in world.machines.values():
            self.listen(machine)
        typed = self.type(RETURNING)
        world.run_until(lambda: self.state(*_moment(RETURNING)) == RETURNING.moment[1], "db starts again")
        others = [phase for phase in PHASES if phase not in (LATE, RETURNING)]
        typed |= self.type(*others)
        waited = [phase for phase in others if phase.moment[0]]
        world.run_until(
            lambda: all(self.state(*_moment(phase)) == phase.moment[1] for phase in waited), "the moments"
        )
        world.run(200 * MSEC)
        assert self.state(*_moment(RETURNING)) == RETURNING.moment[1]
        injected_at = world.clock.now
        self.inject_fault()
        typed |= self.type(LATE)
        world.run((TIMEOUT_SEC + STOP_SEC + 1) * SEC)
        answers = {phase: tuple(_answer(call, injected_at) for call in typed[phase]) for phase in PHASES}
        meanwhile = self.running()
        world.network.heal_all()
        if self.fault.powers_off:
            world[self.fault.powers_off].power_on()
        world.run(int(LOSS_SEC + START_SEC) * SEC)
        after = self.running()
        restarted = {phase: self._restarted(phase, meanwhile[phase], after[phase]) for phase in PHASES}
        steps = {phase: tuple(self.steps[phase]) for phase in PHASES}
        stopped = {phase: self._stopped(phase) for phase in PHASES}
        left = {phase: self._left(phase) for phase in PHASES}
        assert world.wait(world.systemctl(OTHER, "start", STOPPING.unit(DB))).status == 0
        world.run(SEC)
        revived = self.running()
        return {
            phase: Outcome(
                answers=answers[phase],
                meanwhile=meanwhile[phase],
                after=after[phase],
                restarted=restarted[phase],
                stopped=stopped[phase],
                revived=revived[phase],
                left=left[phase],
                injected_at=injected_at / SEC,
                steps=steps[phase],
            )
            for phase in PHASES
        }

    def _restarted(
        self, phase: Phase, meanwhile: tuple[str, ...], after: tuple[str, ...]
    ) -> tuple[str, ...]:
        moved = {step.role for step in self.steps[phase]}
        return tuple(role for role in ALL if role in moved and role in meanwhile and role in after)

    def _stopped(self, phase: Phase) -> tuple[str, ...]:
        leader = self.world.leader()
        assert leader is not None
        assert leader.agent is not None
        rows = leader.agent.node.state.rows
        return tuple(role for role in ALL if rows[UnitName(phase.unit(role))].desired is Desired.STOPPED)

    def _left(self, phase: Phase) -> tuple[str, ...]:
        found = []
        for machine in self.world.machines.values():
            for role in ALL:
                unit = phase.unit(role)
                names = [unit, *(f"synod-{template.format(unit)}" for template in TEMPLATES)]
                shown = [machine.services.show(UnitName(name)) for name in names]
                found += [f"{machine.name}: {one}" for one in shown if one.job or one.active.endswith("ing")]
        return tuple(found)


def _moment(phase: Phase) -> tuple[Phase, str]:
    return phase, phase.moment[0]


def _answer(call: Call, injected_at: int) -> Answer:
    took = (call.ended - max(call.begun, injected_at)) / SEC
    return Answer(node=call.node, status=call.status, took_sec=took)


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name)
def test_a_fault_in_every_phase(fault: Fault) -> None:
    outcomes = FaultCluster(fault).play()
    found = {phase.name: complaints(phase, fault, outcome) for phase, outcome in outcomes.items()}
    assert not any(found.values()), found
