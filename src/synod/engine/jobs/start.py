# SPDX-License-Identifier: LGPL-2.1-or-later
"""Handles the requests that wait for a result: those of gates, awaits, and ``synodctl start`` or ``stop``.

A start job pulls in the unit's gate (synod-gate@), and an await (synod-await@) for each provider that has a
mirror. In this module both services are called *helpers*. A helper calls the agent and waits for the reply,
and its call is a request to start the unit or the provider (docs/safety.md, 6.1). ``synodctl stop`` is
handled here because it passes through the same steps; stop.py handles stop jobs.

1. handle() accepts the request. Two kinds of call end at this step with a successful reply: the call of a
   helper during the boot, and the call of a gate whose start job is gone or will be skipped.
2. If the request comes from a user, desired_state.py proposes the log entries that it needs. A helper that
   was pulled in by a job of this agent needs no entry.
3. Once the entries are committed, reconcile() repeats the start check and sends status texts to the client.
4. The client gets its reply when the unit may start here, is up on another node or cannot start, or when the
   request times out. An await gets its reply when the provider is up on any node, including this node.

A start ignores a provider in Wants= that is not starting, or it would wait for the timeout.
"""

from typing import Final, assert_never

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import NEVER, USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.conflicts import is_contested, is_tied
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import CheckResult, Outlook, StartCheck
from synod.engine.dependencies.stop_cause import StopCauses
from synod.engine.jobs.cancel import NO_START, Cancellations, LingeringGates
from synod.engine.jobs.desired_state import BootRequests, DesiredStateProposer, GracePeriod
from synod.engine.jobs.failed_helpers import FailedHelpers
from synod.engine.jobs.intents import Intents
from synod.engine.jobs.prefetch import Prefetch
from synod.engine.jobs.request_state import (
    STATUS_USEC,
    PendingAwait,
    PendingCommand,
    PendingGate,
    PendingRequest,
    RequestInput,
    RequestState,
)
from synod.engine.jobs.restart import Restarts
from synod.engine.jobs.resume import Resumption
from synod.engine.jobs.stale_awaits import StaleAwaits
from synod.engine.jobs.triggers import follow_timers
from synod.engine.jobs.wait import StartWait, StopWait
from synod.engine.jobs.waiters import Waiters
from synod.engine.protocol.effects import Extend
from synod.engine.protocol.requests import AwaitRequest, GateRequest, StartUnits, StopUnits
from synod.engine.units.exclusive import GrantPermit
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.per_node import NodePermit
from synod.model.commands import Desired, StopReason
from synod.model.spec import DEPENDENCY_TIMEOUT_DEFAULT
from synod.model.unit_state import bound_of, mirror_of

REPLY_MARGIN_USEC: Final = Usec(5 * USEC_PER_SEC)
"""Added to a helper's start timeout, so that the agent's reply ends the helper before PID 1 does."""
CHECK_INTERVAL_USEC: Final = Usec(50 * USEC_PER_MSEC)
"""The minimum time between two start checks of a request.

Checking 50 requests at every event took longer than the starts themselves.
"""
CHECK_PER_REQUEST_USEC: Final = Usec(4 * USEC_PER_MSEC)
"""The check interval per waiting request, so that many requests take only a fixed share of the time."""
LATE_GATE_USEC: Final = Usec(1000 * USEC_PER_MSEC)
"""How late a gate that was queued during the boot may call. It runs even if its start was canceled."""


class StartRequests:
    """Accepts start and stop requests, and decides when and how each of them ends."""

    def __init__(
        self,
        view: NodeView,
        readiness: Readiness,
        start_check: StartCheck,
        stop_causes: StopCauses,
        life: LifeCycle,
        intents: Intents,
        exclusive: GrantPermit,
        per_node: NodePermit,
        mirrors: Mirrors,
        proposals: Proposals,
        prefetch: Prefetch,
        saved: SavedStates,
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._start_check = start_check
        self._life = life
        self._exclusive = exclusive
        self._per_node = per_node
        self._mirrors = mirrors
        self._saved = saved
        self.grace: Final = GracePeriod(view)
        self._boot = BootRequests(view, proposals, per_node.pending)
        self.cancellations: Final = Cancellations(view, stop_causes, life, exclusive, intents, proposals)
        self.stale_awaits: Final = StaleAwaits(view, mirrors)
        self.restarts: Final = Restarts(view, start_check, intents, stop_causes, proposals, life.restarts)
        self._resumption = Resumption(view, saved, intents, self.cancellations, self.stale_awaits)
        self.failed_helpers: Final = FailedHelpers(view, readiness)
        self.waiters: Final = Waiters(view, mirrors, self._resumption, self.failed_helpers)
        self._proposer = DesiredStateProposer(
            view, readiness, start_check, proposals, prefetch, self.stale_awaits, self.waiters
        )
        self._stop_wait = StopWait(view, readiness, self.waiters)
        self._start_wait = StartWait(view, readiness, start_check, self.waiters)
        self._lingering_gates = LingeringGates(view)
        self._boot_gates: set[UnitName] = set()
        """The units whose gates were queued during the boot, and have not called."""
        self._booted_at = Usec(0)
        self._check_at = NEVER
        self._is_check_postponed = False
        self._changed: dict[UnitName, None] = {}
        """Units that have changed since the last call of reconcile()."""

    def _next_time(self) -> Usec | None:
        """Return the earliest time at which a request needs attention."""
        if not self.waiters.waiting:
            return None
        waiting = self.waiters.waiting.values()
        times = [request.grace_until for request in waiting if request.grace_until > self._view.now]
        times += [
            request.next_status_at
            for request in waiting
            if request.status != request.sent_status and request.next_status_at > self._view.now
        ]
        times += [request.propose_at for request in waiting if request.propose_at != NEVER]
        times += [self._check_at] if self._is_check_postponed else []
        return min((*times, *(request.deadline for request in waiting)))

    def handle(self, client: int, request: GateRequest | AwaitRequest | StartUnits | StopUnits) -> None:
        """Accept a request. Exactly one reply follows, now or later, unless the client disconnects."""
        unit, now, spec = request.unit, self._view.now, self._view.spec(request.unit)
        timeout_usec = spec.dependency_timeout_usec if spec is not None else DEPENDENCY_TIMEOUT_DEFAULT
        deadline = Usec(now + timeout_usec)
        match request:
            case GateRequest() if self._needs_no_lease(unit):
                self.waiters.reply(client, ExitStatus.SUCCESS, "")
            case GateRequest() | AwaitRequest() if self._is_of_boot(request) and not self._is_claim(unit):
                self._reply_at_boot(client, request)
            case GateRequest() if self._is_obsolete(request):
                self._dismiss(client, request)
            case GateRequest():
                gate = PendingGate(client, unit, now, deadline, self.grace.until(unit))
                gate.note_trigger(self._saved.trigger(unit))
                self._enter_helper(gate)
            case AwaitRequest():
                self._enter_helper(PendingAwait(client, unit, now, deadline, self.grace.until(unit)))
            case StartUnits() | StopUnits():
                is_stop = isinstance(request, StopUnits)
                grace_until = self._stop_wait.grace_until(unit) if is_stop else self.grace.until(unit)
                command = PendingCommand(
                    client,
                    unit,
                    now,
                    deadline,
                    grace_until,
                    desired=Desired.STOPPED if is_stop else Desired.STARTED,
                    is_waiting=request.is_waiting,
                    user=request.user,
                )
                self.waiters.enter(command)
                self._proposer.begin(command)
            case _:
                assert_never(request)

    def gate_queued(self, unit: UnitName) -> None:
        """Record whether the next call of a unit's gate belongs to the boot."""
        (self._boot_gates.add if self._view.is_booting else self._boot_gates.discard)(unit)

    def boot_over(self) -> None:
        """Record the end of the boot. Every await that has a job by now belongs to the boot."""
        self._booted_at = self._view.now
        for unit in self._view.specs:  # if its start was canceled, its gate may not have called
            self.stale_awaits.inherit(unit, is_of_boot=True)

    def _is_of_boot(self, request: GateRequest | AwaitRequest) -> bool:
        """Whether the boot has caused a request. It would otherwise undo an administrator's stop."""
        if not self._view.is_booting and self._view.now > self._booted_at + LATE_GATE_USEC:
            self._boot_gates.clear()
        if isinstance(request, GateRequest):
            return self._view.is_booting or request.unit in self._boot_gates
        is_left = self.stale_awaits.is_of_boot(request.unit) and not self._may_be_joined(request.unit)
        return self._view.is_booting or is_left

    def _may_be_joined(self, provider: UnitName) -> bool:
        """Whether a start after the boot may wait for a provider's await, which must then not end early."""
        view = self._view
        if any(isinstance(one, PendingGate) for one in self.waiters.waiting.values()):
            return True
        users = (one for one in view.specs.values() if provider in one.awaited)
        # A start through an open gate is observed late. That must not let a unit run without what it needs.
        return any(
            provider in one.needed or view.observed(one.unit).job or view.jobs.is_being_started(one.unit)
            for one in users
            if view.may_be_starting(one.unit)
        )

    def _needs_no_lease(self, unit: UnitName) -> bool:
        """Whether a unit's gate is open, and its start must not wait for a quorum."""
        view = self._view
        return unit in view.open_gates and (view.is_floating(unit) or unit in view.independent)

    def _is_claim(self, unit: UnitName) -> bool:
        """Whether this agent is starting a per-node unit that conflicts with another unit.

        Such a start needs a *claim* in the log (dependencies/conflicts.py), so its helpers must wait even
        during the boot.
        """
        return is_contested(self._view, unit) and self._view.jobs.is_being_started(unit)

    def _enter_helper(self, request: PendingGate | PendingAwait) -> None:
        """Accept the request of a helper unit, and extend the start timeout of that unit."""
        self.waiters.enter(request)
        span = Usec(request.deadline - request.received_at + REPLY_MARGIN_USEC)
        self._view.outbox.put(Extend(client=request.client, span=span))
        if self._resumption.is_pending:
            request.advance(RequestInput.SAVED_GATES_PENDING)
        else:
            self._begin(request)

    def note_changed(self, units: dict[UnitName, None]) -> None:
        """Have the clients that wait for these units checked again."""
        self._changed.update(units)
        self.failed_helpers.reconcile(units)
        follow_timers(self._view, self._saved, units)

    def gone(self, client: int) -> bool:
        """Forget a client that has disconnected; return whether it had a pending request."""
        self._lingering_gates.gone(client)
        return self.waiters.gone(client)

    def _begin(self, request: PendingRequest) -> None:
        """Decide whether a request in state NEW comes from a user, and may therefore need a log entry."""
        match request:
            case PendingGate() if self._resumption.resume(request):
                pass
            case PendingGate() if self.restarts.is_at_gate(request.unit):
                request.advance(RequestInput.NO_ENTRY_NEEDED)
            case PendingGate() if self._is_own_gate(request.unit):
                self._join_own_start(request)
            case PendingAwait() if self._is_own_await(request.unit):
                self._join_own_start(request)
                if self._is_optional(request.unit):
                    request.make_optional()
            case _:
                self._proposer.begin(request)

    def _join_own_start(self, request: PendingRequest) -> None:
        """Propose nothing for a start that this agent requested.

        A start entry also starts the unit's providers, so it could undo a stop of a provider that a user has
        just requested.
        """
        request.advance(RequestInput.NO_ENTRY_NEEDED)
        if is_contested(self._view, request.unit):
            request.overrule(self._view.row(request.unit).revision)

    def _is_obsolete(self, request: GateRequest) -> bool:
        """Whether the gate's start job is gone or will be skipped.

        If the life cycle has closed the gate after starting the unit itself, PID 1 skips that start, and the
        life cycle repeats it later.
        """
        unit = request.unit
        return request.job in NO_START or (
            self._exclusive.is_starting(unit) and unit not in self._view.open_gates
        )

    def _dismiss(self, client: int, request: GateRequest) -> None:
        """Reply to an obsolete gate, after a delay if its start job is gone.

        If the job is gone and the start cannot succeed, log the reason, which may not be in the journal yet.
        """
        result, text = self._start_check.evaluate(request.unit), "the start was postponed or canceled"
        if request.job not in NO_START:
            self.waiters.reply(client, ExitStatus.SUCCESS, text)
            return
        if result.outlook is Outlook.UNSATISFIABLE:
            text = result.text
            self._view.outbox.report(MessageId.UNIT_REFUSED, PRIORITY_WARNING, text, request.unit)
        self._lingering_gates.keep(client, request.unit, text)

    def _is_own_gate(self, unit: UnitName) -> bool:
        """Whether a start job of this agent has pulled in the unit's gate."""
        is_pulling = self.restarts.pulls(unit) and self._view.row(unit).is_wanted
        return self._view.jobs.is_being_started(unit) and not is_pulling

    def _is_own_await(self, provider: UnitName) -> bool:
        """Whether a start job of this agent has pulled in the provider's await."""
        users = self._view.state.edges.named_by.get(provider, {})
        pulling = (mirror_of(provider), bound_of(provider), *users)
        is_stale = self.stale_awaits.take(provider)
        return is_stale or any(map(self._view.jobs.is_started_automatically, pulling))

    def _is_optional(self, provider: UnitName) -> bool:
        """Whether no unit that is about to start on this node needs the provider."""
        view, users = self._view, self._view.state.edges.needed_by.get(provider, {})
        starting = (name for name in users if view.jobs.is_being_started(name) or view.observed(name).job)
        return all(self._has_alternative(name, provider) for name in starting)

    def _only_delays_starts(self, provider: UnitName) -> bool:
        """Whether a unit that is about to start on this node names a provider, and none needs it."""
        users = self._view.state.edges.named_by.get(provider, {})
        return any(self._view.observed(name).job for name in users) and self._is_optional(provider)

    def _has_alternative(self, unit: UnitName, provider: UnitName) -> bool:
        """Whether a unit names a provider only in RequiresAny=, and another unit of that list serves it."""
        spec = self._view.spec(unit)
        if spec is None or provider in spec.needed:
            return False
        return any(name != provider and self._readiness.serves(name, spec) for name in spec.requires_any)

    def _reply_at_boot(self, client: int, request: GateRequest | AwaitRequest) -> None:
        """Reply to a helper immediately, because the boot must not wait for the cluster.

        PID 1 then skips the unit, and the cluster starts it later (docs/safety.md, 4.3).
        """
        if isinstance(request, GateRequest):
            view, unit = self._view, request.unit
            self._boot_gates.discard(unit)
            # PID 1 does not skip this agent's start at an open gate. To repeat that start would loop.
            is_passing = unit in view.open_gates and view.jobs.is_being_started(unit)
            if not is_passing and not (view.is_current and view.row(unit).desired is Desired.STOPPED):
                self._per_node.start_later(unit)
            self._boot.add(request.unit)
            # Without After=, the boot does not wait for the unit's awaits.
            self.stale_awaits.inherit(request.unit, is_of_boot=True)
        elif not self._view.is_booting:
            self.stale_awaits.take(request.unit)
        self.waiters.reply(client, ExitStatus.SUCCESS, "start deferred until the cluster's log is available")

    # Results

    def reconcile(self) -> None:
        """Reply to the requests that have a result, and update the status of the others."""
        changed, self._changed = self._changed, {}
        for client, joined in self._lingering_gates.reconcile().items():
            self.handle(client, joined)
        self._boot.reconcile()
        self._resumption.reconcile()
        may_check = self._check_at <= self._view.now
        self._is_check_postponed = not may_check
        if may_check:
            self._check_at = Usec(
                self._view.now + max(CHECK_INTERVAL_USEC, CHECK_PER_REQUEST_USEC * len(self.waiters.waiting))
            )
        may_skip = not may_check and self._view.is_current
        for request in list(self.waiters.waiting.values()):
            if not (may_skip and request.is_parked and request.unit not in changed):
                self._reconcile_or_fail(request, may_check=may_check or not request.is_checked)
        self.cancellations.reconcile(self.waiters.waiting)
        self._proposer.unlogged_starts.reconcile(self.waiters.waiting)
        self._view.timers.set(self, self._next_time(), self._time_out)

    def _reconcile_or_fail(self, request: PendingRequest, *, may_check: bool) -> None:
        with self._view.defects.confine(request.unit):
            self._reconcile_request(request, may_check=may_check)
            return
        if request.client in self.waiters.waiting:
            self.waiters.end(request, ExitStatus.FAILURE, self._view.defects.aside[request.unit])

    def _reconcile_request(self, request: PendingRequest, *, may_check: bool) -> None:
        request.unpark()
        if request.state is RequestState.RESUMING and not self._resumption.is_pending:
            request.advance(RequestInput.SAVED_GATES_RESOLVED)
            self._begin(request)
        self._proposer.reconcile_request(request)
        if request.client not in self.waiters.waiting:
            return
        if isinstance(request, PendingGate) and self.cancellations.is_canceled(request):
            self._cancel(request)
        elif isinstance(request, PendingGate) and self._needs_no_lease(request.unit):
            self.waiters.end(request, ExitStatus.SUCCESS, "")
        elif request.state is not RequestState.COMMITTED or not self._view.is_current:
            self.waiters.show(request, "waiting for the cluster to commit the request")
        elif isinstance(request, PendingGate):
            self._check_gate(request, may_check=may_check)
        elif isinstance(request, PendingAwait):
            self._check_await(request, may_check=may_check)
        elif isinstance(request, PendingCommand):
            self._check_command(request, may_check=may_check)
        is_saved = request.client in self.waiters.waiting and request.state is not RequestState.RESUMING
        if is_saved and isinstance(request, PendingGate):
            self._resumption.note(request)

    def _cancel(self, gate: PendingGate) -> None:
        # The failure of a required await also ends the start job. That is not a user's cancellation.
        if not self.waiters.has_failed_await(gate):
            self.cancellations.revert(gate)
        self.waiters.gone(gate.client)
        self._lingering_gates.keep(gate.client, gate.unit, "the start was canceled")

    def _check_gate(self, gate: PendingGate, *, may_check: bool) -> None:
        unit = gate.unit
        self.restarts.gate_committed(gate)
        if self.cancellations.is_rechecking(gate):
            return
        if unit in self._view.open_gates:
            self._life.gate_passed(unit)
            self.cancellations.passed(gate)
            self.waiters.end(gate, ExitStatus.SUCCESS, "")
        elif is_tied(self._view, unit):
            self._proposer.break_tie(gate)
        elif may_check or self._readiness.is_up(unit):
            blocker = self._start_check.blocker(unit) if self._readiness.exported(unit) else None
            result = blocker or self._start_check.evaluate(unit, overruled=gate.overruled)
            gate.note_checked()
            if self._end_if_finished(gate) or self._fail_if_unsatisfiable(gate, result):
                return
            if result.outlook is Outlook.WAITING:
                self.waiters.show(gate, result.text)
            else:
                self._reply_if_elsewhere(gate, result.text)

    def _check_await(self, request: PendingAwait, *, may_check: bool) -> None:
        unit = request.unit
        is_ready = self._mirrors.has_file(unit) and self._readiness.is_confirmed(unit)
        if is_ready or (self._view.row(unit).is_done and not self._start_check.may_come_up(unit)):
            self.waiters.end(request, ExitStatus.SUCCESS, "")
        elif may_check or self._readiness.is_up(unit):
            result = self._start_check.evaluate(unit, overruled=request.overruled)
            request.note_checked()
            if not self._fail_if_unsatisfiable(request, result) and result.outlook is Outlook.WAITING:
                self._wait_or_fail(request, result.text)
        else:
            request.park()

    def _check_command(self, command: PendingCommand, *, may_check: bool) -> None:
        if command.desired is Desired.STOPPED:
            self._stop_wait.reconcile_request(command)
        elif may_check or self._readiness.is_up(command.unit):
            result = self._start_check.evaluate(command.unit)
            command.note_checked()
            if not (self._end_if_finished(command) or self._fail_if_unsatisfiable(command, result)):
                self._start_wait.reconcile_request(command, result)

    def _end_if_finished(self, request: PendingGate | PendingCommand) -> bool:
        """Return whether the unit has finished or was skipped. If so, reply with success, like systemd."""
        row = self._view.row(request.unit)
        end = row.failure
        if end is None or end.ending is not StopReason.FINISHED or not (row.has_been_up or end.was_skipped):
            return False
        outcome = "was skipped because of an unmet condition" if end.was_skipped else "has completed"
        self.waiters.end_elsewhere(request, f"{request.unit} {outcome} on {end.node}")
        return True

    def _fail_if_unsatisfiable(self, request: PendingRequest, result: CheckResult) -> bool:
        """Return whether the start cannot succeed. If so, fail the request after its grace period."""
        if text := self._start_wait.failed_teardown(request.unit):
            result = CheckResult(Outlook.UNSATISFIABLE, text)
        if not self._start_wait.is_stalled(request, result) and result.outlook is not Outlook.UNSATISFIABLE:
            return False
        if self._view.now < request.grace_until:
            self.waiters.show(request, f"waiting for reports from other nodes: {result.text}")
        else:
            self.waiters.end(request, ExitStatus.FAILURE, result.text)
        return True

    def _reply_if_elsewhere(self, gate: PendingGate, text: str) -> None:
        """Reply to the gate of a unit that is up, unless the unit is to start on this node too."""
        spec, grant = self._view.spec(gate.unit), self._view.grant(gate.unit)
        if (grant is not None and not grant.is_revoked) or gate.unit in self._view.claimed:
            self.waiters.show(gate, f"{text}; waiting until it may also start on this node")
        elif spec is None or not spec.is_placed or self._readiness.exported(gate.unit):
            return
        elif self._proposer.unlogged_starts.is_unconfirmed(
            gate, is_confirmed=self._readiness.is_confirmed(gate.unit)
        ):
            self.waiters.show(
                gate, f"{text} according to the last report; waiting for the cluster's log to confirm that"
            )
        else:
            where = ", ".join(self._readiness.holders(gate.unit))
            self.waiters.end_elsewhere(gate, f"{gate.unit} runs on {where}, not here")

    def _wait_or_fail(self, request: PendingAwait, text: str) -> None:
        """Keep an await waiting, or fail it if it would delay a start that does not need the provider."""
        # STATUS_USEC after the await's call, PID 1 has reported the jobs of the local units that need the
        # provider. Before that, the await may look optional although it is not.
        is_known = request.received_at + STATUS_USEC <= self._view.now
        has_failed = is_known and self._start_check.has_failed_once(request.unit)
        is_optional = request.is_optional or (is_known and self._only_delays_starts(request.unit))
        is_not_starting = is_optional and not self._start_check.may_come_up(request.unit)
        is_over = has_failed or self._start_wait.is_over(request)
        is_unrequested = self._view.row(request.unit).desired is None
        is_left_out = is_known and is_unrequested and self._start_check.has_conflict(request.unit)
        if is_not_starting or is_left_out or (is_over and self._is_optional(request.unit)):
            self.waiters.end(request, ExitStatus.FAILURE, text)
        else:
            self.waiters.show(request, text)

    def _time_out(self) -> None:
        """Fail the requests that have timed out."""
        for request in list(self.waiters.waiting.values()):
            if request.deadline <= self._view.now:
                causes = (
                    request.status or "no reply from the cluster",
                    *self._start_wait.checks(request.unit),
                )
                self.waiters.end(request, ExitStatus.TIMEOUT, f"timed out: {'; '.join(causes)}")
