# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the whole conformance matrix in the simulator, and compares it with systemd on a single node.

``make conformance`` records the outcomes of the single node, and runs the matrix on real nodes.
"""

import itertools
from dataclasses import replace

import pytest

from conformance.matrix import RULES, SLOW_SEC, STOP_SEC, Cell, Rule, cells
from conformance.outcome import Outcome, difference, read
from conformance.reasons import intended
from simtest.world import Call, CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.config.annotation import parse_annotation
from synod.config.specifiers import Host
from synod.early.unit_syntax import parse
from synod.model.spec import UnitSpec
from synod.model.unit_state import DOWN_JOBS
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import Behaviour
from tests.paths import GOLDEN
from tests.scenarios.helpers import MSEC, SEC

RECORD = read(GOLDEN / "conformance/trixie.jsonl")
NODES = {"db": "a", "web": "b", "app": "c"}
ELSEWHERE = ("job timeout", "cancel")
"""Events that the simulated PID 1 does not support; they are tested on real nodes."""


def node_of(cell: Cell, role: str) -> str:
    return NODES[cell.place(role)]


def spec_of(cell: Cell, role: str, per_node: tuple[str, ...]) -> UnitSpec:
    text = cell.text(role, node_of(cell, role)).encode()
    annotation = parse_annotation(UnitName(cell.unit(role)), [parse(text, "x")], Host())
    assert annotation is not None
    assert annotation.spec is not None, annotation.findings
    return replace(annotation.spec, instances=None) if role in per_node else annotation.spec


def behaviour(cell: Cell, role: str) -> Behaviour:
    is_db, event = role == "db", cell.event.name
    known = Behaviour(
        failures=1000 if is_db and event == "start failure" else 0,
        restart_usec=200 * MSEC if is_db and event == "crash, Restart=" else None,
    )
    if cell.event.both:
        slow = replace(known, stop_usec=STOP_SEC * SEC)
        return replace(slow, start_usec=STOP_SEC * SEC) if is_db else slow
    return replace(known, is_unclean=True, stop_usec=STOP_SEC * SEC) if cell.event.is_unclean else known


class RuleCluster:
    """All cells of a rule in one cluster."""

    def __init__(self, rule: Rule, kind: str, per_node: tuple[str, ...] = ()) -> None:
        """Give the roles in ``per_node`` Instances=all, each restricted to one node."""
        self.per_node = per_node
        known = [cell for cell in cells((kind,)) if cell.event.name not in ELSEWHERE]
        self.cells = [cell for cell in known if cell.rule == rule]
        units = [(cell, role) for cell in self.cells for role in rule.roles]
        self.world = CheckedWorld(rule.name, "abc", [spec_of(cell, role, per_node) for cell, role in units])
        self.transitions: list[tuple[str, str]] = []
        for machine in self.world.machines.values():
            self._listen(machine)
        for cell, role in units:
            self.world[node_of(cell, role)].behaviours[UnitName(cell.unit(role))] = behaviour(cell, role)
        self.world.form()

    def _listen(self, machine: Machine) -> None:
        inner = machine.moved

        def moved(unit: UnitName, old: str, new: str) -> None:
            what = {"active": "up", "inactive": "down", "failed": "failed"}.get(new)
            previous = [text for name, text in self.transitions if name == unit][-1:]
            # As the journal: after a failure a restart is no stop any more, and a reset is none either.
            if what is not None and (what != "down" or (previous != ["failed"] and old != "failed")):
                self.transitions.append((unit, what))
            if (old, new) == ("deactivating", "failed") and machine.services.job_of(unit) in DOWN_JOBS:
                self.transitions.append((unit, "down"))  # the end of its job
            inner(unit, old, new)

        machine.moved = moved  # type: ignore[method-assign]

    def play(self) -> dict[Cell, Outcome]:
        running = [cell for cell in self.cells if cell.event.needs_running_units]
        for place in range(len(NODES)):
            calls = [self._start(cell, cell.rule.runs[place : place + 1]) for cell in running]
            for call in itertools.chain(*calls):
                self.world.wait(call)
            self.world.run(20 * MSEC)  # on the way to the next node
        self.world.run(3 * SEC)
        self.transitions.clear()
        status = {cell: self._act(cell) for cell in self.cells}
        self.world.run((SLOW_SEC + 4) * SEC)
        return {cell: self._outcome(cell, status[cell]) for cell in self.cells}

    def _start(self, cell: Cell, roles: tuple[str, ...]) -> list[Call]:
        """Start the roles from the node of the last role; a per-node instance is started on its own node."""
        places = [node_of(cell, role if role in self.per_node else roles[-1]) for role in roles]
        units = map(cell.unit, roles)
        return [self.world.systemctl(node, "start", unit) for node, unit in zip(places, units, strict=True)]

    def _act(self, cell: Cell) -> list[Call]:
        role, unit = cell.event.role, UnitName(cell.unit(cell.event.role or "db"))
        if cell.event.both:
            verb = cell.event.verb
            return [
                self.world.systemctl(node_of(cell, one), verb, cell.unit(one)) for one in cell.event.both
            ]
        if cell.event.verb == "kill":
            is_running = self.world[NODES[role]].services.show(unit).is_up
            self.world[NODES[role]].services.crash(unit)
            return [Call(NodeName(NODES[role]), "kill", 0, status=0 if is_running else 1)]
        if role and cell.event.verb == "reload" and not self._is_reloadable(cell, role):
            return [Call(NodeName(NODES[role]), "reload", 0, status=3)]
        if role:
            return [self.world.systemctl(NODES[role], cell.event.verb, unit)]
        return self._start(cell, cell.rule.starts)

    def _is_reloadable(self, cell: Cell, role: str) -> bool:
        """Whether a reload job applies to a unit. A target must propagate reloads for that."""
        file = self.world[NODES[role]].files.get(UnitName(cell.unit(role)))
        return cell.kind != "target" or (file is not None and file.passes_reload)

    def _outcome(self, cell: Cell, calls: list[Call]) -> Outcome:
        units = {role: UnitName(cell.unit(role)) for role in cell.rule.roles}
        roles = {unit: role for role, unit in units.items()}
        history = [f"{roles[unit]} {what}" for unit, what in self.transitions if unit in roles]
        for role, unit in units.items() if cell.event.verb == "reload" else ():
            if not self._is_reloadable(cell, role):
                continue
            history += [f"{role} reloaded"] * self.world[NODES[role]].services.reloads(unit)
        return Outcome(
            status=max(call.status if call.status is not None else -1 for call in calls),
            states={
                role: self.world[node_of(cell, role)].services.show(unit).active
                for role, unit in units.items()
            },
            history=tuple(history),
        )


@pytest.mark.sweep(keep=20)
@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.name)
@pytest.mark.parametrize("kind", ["notify", "oneshot", "target"])
def test_a_rule_means_across_nodes_what_it_means_on_one(kind: str, rule: Rule) -> None:
    for cell, across in RuleCluster(rule, kind).play().items():
        found = difference(cell, RECORD[cell.title], across)
        assert bool(found) == bool(intended(cell)), f"{cell.title}: {found or 'no difference'}"


@pytest.mark.sweep(keep=20)
@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.name)
@pytest.mark.parametrize("per_node", [("db",), ("web",), ("db", "web", "app")], ids="+".join)
def test_a_rule_means_the_same_for_per_node_units(per_node: tuple[str, ...], rule: Rule) -> None:
    """A per-node unit has no grants in the log, and no desired state unless another unit pulls it in."""
    for cell, across in RuleCluster(rule, "notify", per_node).play().items():
        found = difference(cell, RECORD[cell.title], across)
        assert bool(found) == bool(intended(cell)), f"{cell.title}: {found or 'the same'}"
