# SPDX-License-Identifier: LGPL-2.1-or-later
"""Replies to ``synodctl move`` and ``drain`` after their commit; with ``--wait``, when the units have moved.

A wait only observes: the move goes on if the client or this agent ends. The wait is over when no unit is
stopping or starting and the planner has nothing left to do for the units. So a failure is reported only
after the cluster has tried its other nodes, and after the other units have arrived.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import Usec, format_span
from synod.base.walks import components
from synod.engine.context.budget import Pause
from synod.engine.context.view import NodeView
from synod.engine.dependencies.graph import direct_dependencies
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import FAILURE_USEC, CheckResult, Outlook, StartCheck, delay_on
from synod.engine.protocol.effects import Reply, ShowStatus
from synod.model.commands import Desired, MoveUnit
from synod.model.node_checks import awaited_result
from synod.model.rows import Row
from synod.model.spec import DEPENDENCY_TIMEOUT_DEFAULT
from synod.planner.units.floating import group_of, pin
from synod.planner.units.move_check import affected
from synod.planner.units.plan import plan
from synod.planner.units.roles import awaited_standby, has_waiting_role

NAMES_MAX: Final = 5
"""The number of units that one line names. A drain may move hundreds."""


@dataclass(slots=True, kw_only=True)
class _Wait:
    """A client that waits for a move to ``node``, or for the drain of ``node``."""

    node: NodeName
    is_drain: bool
    moved: dict[UnitName, None]
    """The units that must come to the node, or leave it."""
    expected: dict[UnitName, None]
    """The units that must be up in the end, including the dependents that restart on other nodes."""
    success: str
    since: int
    """The log index of the request."""
    timeout_usec: Usec
    deadline: Usec
    """``timeout_usec`` after the last progress, which is a status that the client had not seen yet."""
    pause: Pause
    fail_at: Usec | None = None
    """When to report the current failure. The delay lets a node's late report correct the result."""
    shown: dict[str, None] = field(default_factory=dict)


class MoveReplies:
    """Describes committed moves to their clients, and keeps the clients that wait."""

    def __init__(
        self, view: NodeView, readiness: Readiness, start_check: StartCheck, is_quorate: Callable[[], bool]
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._start_check = start_check
        self._is_quorate = is_quorate
        self._waits: dict[int, _Wait] = {}

    def moved(self, client: int, command: MoveUnit, *, is_waiting: bool) -> None:
        """Tell a client what its move does. Call this when the command has just been applied."""
        view, unit, node = self._view, command.unit, command.node
        group = group_of(view.state, unit) or [unit, *command.along]
        running = list(filter(self._is_expected, group))
        coming = [name for name in running if _homes(view.row(name)) != [node]]
        lines = [f"Moving {_names(coming)} to {node}."] if coming else []
        if unit not in running:
            lines.append(f"{unit} is not running and was not started; its next start will be on {node}.")
        text = " ".join(lines) or f"{unit} is already on {node}."
        # The wait fails if the unit should run but cannot. It does not fail for a stopped unit.
        named = [unit] if view.row(unit).desired is Desired.STARTED and not view.row(unit).is_done else []
        if is_waiting and (running or named):
            view.outbox.put(ShowStatus(client=client, text=text))
            wait = self._enter(client, node, running, f"Running on {node}: {_names(running or named)}.")
            wait.expected |= dict.fromkeys(named)
        else:
            self._end(client, ExitStatus.SUCCESS, text)

    def drained(self, client: int, node: NodeName) -> None:
        """Let a client wait for a drain whose command has just been applied."""
        rows = [row for _, row in sorted(self._view.state.rows.items()) if not row.is_per_node]
        units = [row.unit for row in rows if node in {*row.hosts(), *row.found, *row.homes.values()}]
        units += [
            unit for unit, row in self._view.state.rows.items() if row.is_floating and node in row.running_on
        ]
        self._enter(client, node, units, f"{node} is drained and runs no exclusive unit.", is_drain=True)

    def _enter(
        self, client: int, node: NodeName, units: list[UnitName], success: str, *, is_drain: bool = False
    ) -> _Wait:
        view = self._view
        found = dict.fromkeys(filter(self._is_expected, affected(view.state, units)))
        # In start order, so that the progress names the unit that is starting, not those that wait for it.
        order = components(found, lambda unit: direct_dependencies(view, unit))
        expected = {unit: None for unit in order if unit in found}
        spans = (spec.dependency_timeout_usec for spec in map(view.spec, expected) if spec is not None)
        timeout = Usec(max(spans, default=DEPENDENCY_TIMEOUT_DEFAULT))
        self._waits[client] = _Wait(
            node=node,
            is_drain=is_drain,
            moved=dict.fromkeys(units),
            expected=expected,
            success=success,
            since=view.state.applied,
            timeout_usec=timeout,
            deadline=Usec(view.now + timeout),
            pause=Pause(view),
        )
        return self._waits[client]

    def _is_expected(self, unit: UnitName) -> bool:
        """Whether an exclusive unit is up, or can come up without a new request."""
        row = self._view.row(unit)
        if not row.is_wanted or (row.is_per_node and not row.is_floating):
            return False
        return self._start_check.evaluate(unit).outlook is not Outlook.UNSATISFIABLE

    def gone(self, client: int) -> None:
        """Forget a client that has disconnected."""
        self._waits.pop(client, None)

    def reconcile(self) -> None:
        """Reply to the clients whose units have moved or cannot move, and show progress to the others."""
        now = self._view.now
        for client, wait in list(self._waits.items()):
            if wait.pause.defers(len(wait.expected)):
                continue
            result = self._evaluate(wait)
            has_failed = result.outlook is Outlook.UNSATISFIABLE
            wait.fail_at = (wait.fail_at or Usec(now + FAILURE_USEC)) if has_failed else None
            if result.outlook is Outlook.UP:
                self._end(client, ExitStatus.SUCCESS, result.text)
            elif wait.fail_at is not None:
                if wait.fail_at <= now:
                    self._end(client, ExitStatus.FAILURE, result.text)
            elif result.text not in wait.shown:
                wait.shown[result.text], wait.deadline = None, Usec(now + wait.timeout_usec)
                self._view.outbox.put(ShowStatus(client=client, text=result.text))
            elif wait.deadline <= now:
                text = f"no progress for {format_span(wait.timeout_usec)}, but the units may still move"
                self._end(client, ExitStatus.TIMEOUT, f"{text}: {result.text}")
        ends = (max(wait.fail_at or wait.deadline, wait.pause.end) for wait in self._waits.values())
        self._view.timers.set(self, min(ends) if self._waits else None)

    def _evaluate(self, wait: _Wait) -> CheckResult:
        """Return the outlook of a whole move."""
        if not self._is_quorate() or not self._view.is_current:
            return CheckResult(Outlook.WAITING, "waiting for a quorum")
        units = wait.expected | wait.moved
        rows = [self._view.row(unit) for unit in units]
        if text := self._stops(rows):
            return CheckResult(Outlook.WAITING, text)
        failures, node = [], self._view.state.nodes.get(wait.node)
        has_role = wait.is_drain and node is not None and has_waiting_role(self._view.state, node)
        for row in rows:
            result = next(self._problems(wait, row, has_role=has_role), None)
            if result is not None and result.outlook is Outlook.WAITING and not result.stalled:
                return result
            failures += [result.text] if result is not None else []
        if plan(self._view.state, units) is not None:
            return CheckResult(Outlook.WAITING, "waiting for the leader's plan")
        providers = self._view.state.providers
        for row in filter(providers.is_waiting, rows) if failures else ():
            if names := [one.unit for one in providers.lacking(row) if one.revision <= wait.since]:
                return CheckResult(Outlook.WAITING, f"{row.unit} waits for a start of {_names(names)}")
        if failures:
            return CheckResult(Outlook.UNSATISFIABLE, _names(failures, "; "))
        return CheckResult(Outlook.UP, wait.success)

    def _stops(self, rows: list[Row]) -> str:
        """Describe the stops that are in progress on one node; "" if there are none on any node."""
        stopping: dict[NodeName, list[Row]] = {}
        for row in rows:
            for grant in row.grants.values():
                if grant.is_revoked or row.desired is Desired.STOPPED:
                    stopping.setdefault(grant.node, []).append(row)
        if not stopping:
            return ""
        node = min(stopping)
        text = f"waiting for {_names(row.unit for row in stopping[node])} to stop on {node}"
        delay = next(filter(None, (delay_on(self._view.state, row, node) for row in stopping[node])), "")
        return f"{text}, {delay}" if delay else text

    def _problems(self, wait: _Wait, row: Row, *, has_role: bool) -> Iterator[CheckResult]:
        """Yield the reasons why a unit is not yet up where it should be, the most immediate first."""
        unit, holders = row.unit, self._readiness.holders(row.unit)
        if row.is_floating and unit in wait.moved:
            yield from self._floating_problems(wait, row)
        if row.is_per_node or (row.is_done and not row.grants):
            return
        if unit in wait.expected:
            if not holders:
                yield self._start_check.evaluate(unit)
            for node in row.hosts():
                if node not in holders or not (node == self._view.me or self._readiness.has_route(node)):
                    yield CheckResult(Outlook.WAITING, f"{unit} is starting on {node}")
        nodes = (*row.hosts(), *row.found) if unit in wait.moved else ()
        if wait.is_drain and wait.node in nodes:
            state = self._view.state
            if has_role and (standby := awaited_standby(state, row, state.nodes[wait.node])):
                text = f"{unit} stays on {wait.node} until the standby on {standby} has caught up"
                yield CheckResult(Outlook.WAITING, text)
            yield from self._awaited_results(wait, row)
            yield CheckResult(Outlook.UNSATISFIABLE, f"{unit} stays on {wait.node}{_cause(row, wait)}")
        elif not wait.is_drain and (others := [node for node in nodes if node != wait.node]):
            text = f"{unit} runs on {others[0]}, not on {wait.node}{_cause(row, wait)}"
            yield CheckResult(Outlook.UNSATISFIABLE, text)

    def _awaited_results(self, wait: _Wait, row: Row) -> Iterator[CheckResult]:
        state = self._view.state
        if wait.is_drain and (node := awaited_result(state.rows, state.edges, state.nodes.values(), row)):
            text = f"{row.unit} stays on {wait.node} until {node} has been checked (NodeCheck=)"
            yield CheckResult(Outlook.WAITING, text)

    def _floating_problems(self, wait: _Wait, row: Row) -> Iterator[CheckResult]:
        state, unit = self._view.state, row.unit
        nodes = [name for name in row.running_on if not state.nodes[name].is_silent]
        wrong = [name for name in nodes if (name == wait.node) is wait.is_drain]
        is_over = row.is_paused if wait.is_drain else pin(state, group_of(state, unit)) is None
        if wrong and is_over:
            where = f"stays on {wait.node}" if wait.is_drain else f"runs on {wrong[0]}, not on {wait.node}"
            yield CheckResult(Outlook.UNSATISFIABLE, f"{unit} {where}{_cause(row, wait)}")
        elif wrong:
            yield from self._awaited_results(wait, row)
            yield CheckResult(Outlook.WAITING, f"waiting for {unit} to stop on {wrong[0]}")
        elif unit in wait.expected and not any(row.observed[name] == "active" for name in nodes):
            result = self._start_check.evaluate(unit)
            if result.outlook is Outlook.UP:  # the log has yet to record that
                result = CheckResult(Outlook.WAITING, f"{unit} is starting")
            yield replace(result, outlook=Outlook.UNSATISFIABLE) if result.has_no_node else result

    def _end(self, client: int, status: ExitStatus, text: str) -> None:
        self.gone(client)
        self._view.outbox.put(Reply(client=client, status=status, text=text))


def _homes(row: Row) -> list[NodeName]:
    return row.running_on if row.is_floating else row.staying_on


def _cause(row: Row, wait: _Wait) -> str:
    """Return a clause that explains why a unit is on the wrong node, or "" if its row does not show that."""
    if not wait.is_drain:
        fail_count = row.fail_counts.get(wait.node)
        return f", where it failed: {fail_count.reason}" if fail_count is not None else ""
    if row.is_left_alone:
        return ": the cluster is paused" if row.is_paused else ": it has Manage=no"
    return ": it lacks a ticket" if row.is_frozen else f" (see: synodctl why {row.unit})"


def _names(items: Iterable[str], separator: str = ", ") -> str:
    found = list(items)
    rest = [f"and {len(found) - NAMES_MAX} more"] if len(found) > NAMES_MAX else []
    return separator.join((*found[:NAMES_MAX], *rest))
