# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the results of this node's checks (NodeCheck=), and writes each change to the log as an attribute.

The monitor counts the successes and failures, and repeats its result after every run. So nothing is saved
for the next agent, which goes by the log until it has a result. model/node_checks.py has the consequences.

A command that cannot be executed gives no result. That counts as a failure only where another node can stand
in, so that a mistyped command stops no service, and yet an old result keeps no unit from a node that passes.

A result outlasts a restart of its unit for as long as it would outlast failing checks.

Floating units use the results directly, because their election needs no quorum.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.messages import PRIORITY_NOTICE, PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.requests import NodeChecked
from synod.model.attributes import FAILED, PASSED
from synod.model.commands import Change, Desired, SetAttribute
from synod.model.job_notes import JobNote
from synod.model.node_checks import concerned_by, failed_check
from synod.model.rows import NodeRow, barred, boot_of
from synod.model.spec import UnitSpec
from synod.model.unit_state import AUTO_RESTART

FIRST_RESULT_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long an election waits for the first result of a check that has just been started."""


class NodeChecks:
    """The results of the units that have NodeCheck= and HealthCheck= on this node."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._indexed: Mapping[UnitName, UnitSpec] | None = None
        self._attributes: dict[UnitName, str] = {}
        """The attribute of each of those units, by the local annotations ``_indexed``."""
        self._results: dict[UnitName, bool] = {}
        self._values: dict[str, str] = {}
        """What the log is to have. "" removes an attribute whose check no longer exists."""
        self._awaited_until: dict[UnitName, Usec] = {}
        """For the units that are meant to run and have no result yet."""
        self._unchecked_until: dict[UnitName, Usec] = {}
        """For the units whose command cannot be executed: when that may count as a failure."""
        self._restarting_until: dict[UnitName, Usec] = {}
        """For the units that are being restarted: when that counts as a failure."""
        self._refused: dict[str, str] = {}
        """The values that the log has refused, because the node has too many attributes."""

    def handle(self, request: NodeChecked) -> None:
        """Take a result from the monitor, unless its unit has gone down since."""
        self._index()
        if request.unit in self._attributes and self._view.observed(request.unit).is_up:
            self._unchecked_until.pop(request.unit, None)
            self._record(request.unit, has_passed=request.has_passed)

    def reconcile(self) -> None:
        """Fail the checks whose units have gone down, and propose the values that the log lacks."""
        view = self._view
        if view.is_shutting_down or not (view.are_units_read and view.me in view.state.nodes):
            return  # a shutdown stops the checks, and must leave the other units to OnNodeShutdown=
        self._index()
        view.defects.each(self, self._follow, self._attributes)
        if self._attributes:
            tables = (self._awaited_until, self._unchecked_until, self._restarting_until)
            times = (at for table in tables for at in table.values() if at > view.now)
            view.timers.set(self, min(times, default=None))
        if view.is_current:
            self._report()

    def _follow(self, unit: UnitName) -> None:
        view, name = self._view, self._attributes[unit]
        seen = view.observed(unit)
        self._retire(unit, name)
        has_run = unit in self._results or (view.is_current and self._logged().get(name) == PASSED)
        is_shared = unit not in self._results and name in self._values
        is_running = self._is_restarting(unit) or seen.is_up or seen.is_unclear
        if has_run and not (is_running or is_shared):
            self._record(unit, has_passed=False)
        if self._has_given_way(unit, name):
            self._record(unit, has_passed=False)
        if unit in self._results or not (seen.is_up or view.row(unit).is_wanted):
            self._awaited_until.pop(unit, None)
        else:
            self._awaited_until.setdefault(unit, Usec(view.now + FIRST_RESULT_USEC))

    def _report(self) -> None:
        view = self._view
        for name, value in list(self._values.items()):
            if self._proposals.is_pending((self, name)) or self._refused.get(name) == value:
                continue
            if self._logged().get(name, "") != value:
                self._propose(SetAttribute(node=view.me, name=name, value=value, boot=view.boot))
            elif not value:
                del self._values[name]

    def _retire(self, unit: UnitName, name: str) -> None:
        """Drop the result of a unit that is stopped on request, if another has one for its attribute."""
        view = self._view
        is_stopped = view.row(unit).desired is Desired.STOPPED and not view.observed(unit).is_up
        others = (self._attributes.get(other) for other in self._results if other != unit)
        if is_stopped and unit in self._results and name in others:
            del self._results[unit]
            self._combine(name)

    def _is_restarting(self, unit: UnitName) -> bool:
        """Whether a restart job of a unit has begun a short time ago. It ends as a start job."""
        view, seen, spec = self._view, self._view.observed(unit), self._view.specs[unit]
        jobs = ("restart", "try-restart", *(["start"] if unit in self._restarting_until else []))
        if seen.job not in jobs or seen.sub.startswith(AUTO_RESTART):
            self._restarting_until.pop(unit, None)
            return False
        span = spec.health_threshold * spec.health_interval_usec
        return view.now < self._restarting_until.setdefault(unit, Usec(view.now + span))

    def has_passed(self, unit: UnitName) -> bool:
        """Whether the last result of a unit's check was a success."""
        return self._results.get(unit, False)

    def _has_given_way(self, unit: UnitName, name: str) -> bool:
        """Whether a check has long been impossible here, and other nodes can run the units that test it."""
        view, spec = self._view, self._view.specs[unit]
        if not (view.is_current and self._is_unchecked(unit, view.me)):
            self._unchecked_until.pop(unit, None)
            return False
        # One more interval lets all other nodes report the same error.
        span = (spec.health_threshold + 1) * spec.health_interval_usec
        if view.now < self._unchecked_until.setdefault(unit, Usec(view.now + span)):
            return False
        others = [
            node
            for node in view.state.nodes.values()
            if node.may_be_granted
            and node.attribute(name) == PASSED
            and not self._is_unchecked(unit, node.name)
        ]
        testers = concerned_by(view.state.rows, view.state.edges, [name])
        return bool(others) and all(
            any(node.name in row.offered_by and not barred(row.spec, node) for node in others)
            for row in testers
            if row.spec is not None and view.observed(row.unit).is_up
        )

    def _is_unchecked(self, unit: UnitName, node: NodeName) -> bool:
        return bool(self._view.row(unit).job_notes.get(node, JobNote()).check_error)

    def _index(self) -> None:
        specs = self._view.specs
        if specs is self._indexed:
            return
        self._indexed, old = specs, self._attributes
        checks = (one for one in specs.values() if one.node_check and one.health_check)
        self._attributes = {one.unit: one.node_check for one in checks}
        for unit, name in old.items():
            if self._attributes.get(unit) != name:
                self._results.pop(unit, None)
                self._awaited_until.pop(unit, None)
                self._unchecked_until.pop(unit, None)
                self._restarting_until.pop(unit, None)
                self._combine(name)

    def _record(self, unit: UnitName, *, has_passed: bool) -> None:
        if self._results.get(unit) == has_passed:
            return
        self._results[unit], name = has_passed, self._attributes[unit]
        before = self._values.get(name, self._logged().get(name))
        if self._combine(name) != before:
            text = f"This node {'passes' if has_passed else 'fails'} the check '{unit}'"
            priority = PRIORITY_WARNING if before == PASSED else PRIORITY_NOTICE
            self._view.outbox.report(
                MessageId.NODE_CHECKED, priority, f"{text}, so {name}={self._values[name]}.", unit
            )

    def _combine(self, name: str) -> str:
        """Update an attribute's value. If several units name it, each that has a result must have passed."""
        results = [result for unit, result in self._results.items() if self._attributes.get(unit) == name]
        value = "" if not results else PASSED if all(results) else FAILED
        self._values[name] = value
        return value

    def _logged(self) -> Mapping[str, str]:
        """Return the runtime attributes that the log has for this boot."""
        row = self._view.state.nodes.get(self._view.me)
        return {} if row is None else row.runtime_attributes.get(boot_of(self._view.boot), {})

    def _propose(self, command: SetAttribute) -> None:
        def settled(change: Change | None) -> None:
            self._refused.pop(command.name, None)
            if change is not None and change.refusal:
                self._refused[command.name] = command.value
                text = f"Cannot record the result of a check: {change.refusal}."
                self._view.outbox.report(MessageId.NODE_CHECKED, PRIORITY_WARNING, text)

        self._proposals.ensure((self, command.name), command, settled)

    # For floating units

    @property
    def results(self) -> dict[str, str]:
        """A copy of the latest values, which the log may lack."""
        return dict(self._values)

    @property
    def awaited(self) -> list[str]:
        """The attributes whose first value is about to come."""
        units = (unit for unit, at in self._awaited_until.items() if at > self._view.now)
        return [name for name in map(self._attributes.__getitem__, units) if name not in self._logged()]

    def here(self, assumed: Collection[str] = ()) -> NodeRow:
        """Return this node's row with the latest results, and with the ``assumed`` checks as passed."""
        node, checked = self._view.state.nodes[self._view.me], self._view.state.edges.checked_by
        if not checked:
            return node
        others = {name: value for name, value in node.boot_attributes.items() if name not in checked}
        results = {**self._logged(), **dict.fromkeys(assumed, PASSED), **self._values}
        values = others | {name: value for name, value in results.items() if value and name in checked}
        return replace(node, runtime_attributes={boot_of(node.boot): values})

    def rules_out(self, spec: UnitSpec) -> str:
        """Return the result by which a running unit must leave, or "". Only a current log counts."""
        checked = self._view.state.edges.checked_by
        known = checked if self._view.is_current else [name for name in self._values if name in checked]
        return failed_check(spec, self.here(), known) if known else ""
