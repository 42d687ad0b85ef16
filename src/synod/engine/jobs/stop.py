# SPDX-License-Identifier: LGPL-2.1-or-later
"""Handles the request that a unit's hold makes before the unit stops (docs/safety.md, 6.1, 6.2 and 6.4).

PID 1 stops the hold (synod-hold@) before its unit. The hold's ExecStop= calls the agent and waits, so the
unit stops only after the agent has replied. The agent raises the unit's stop barrier, which stops the
dependents on all nodes and then sends that reply (dependencies/stop_barrier.py).

A user's stop job (dependencies/stop_cause.py) of an exclusive unit is a stop request. The agent commits
that request to the log, as a new desired state, before it raises the barrier. If that takes longer than
COMMIT_USEC, the unit stops anyway, and the proposal is retried until the log is available. No stop request
is committed for a stop that the cluster caused, for a stop of a per-node unit, or for a restart.

A stop that has a local cause, such as a dependency in [Unit], is the loss of the instance, and is recovered.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.saved_state import NO_HOLD, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.restart_deps import RestartDependencies
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import Phase, StopCause, StopCauses
from synod.engine.jobs.desired_state import LOCAL_STOP_USEC
from synod.engine.jobs.restart import Restarts
from synod.engine.jobs.stop_inactive import PendingStarts, is_unplaced
from synod.engine.protocol.effects import FollowStop, Reply
from synod.engine.protocol.events import StopFollowed
from synod.engine.protocol.requests import HoldRequest
from synod.engine.units.controllers import Controllers
from synod.engine.units.exclusive_state import RunState
from synod.engine.units.on_exit import ExitReporter
from synod.model.commands import Desired, SetDesired, UnitExited
from synod.model.saved_state import SavedExclusiveRun, SavedHold
from synod.model.state import Change
from synod.model.stop_origin import OriginKind, StopOrigin
from synod.model.unit_state import hold_of, subject_of

COMMIT_USEC: Final = Usec(2 * USEC_PER_SEC)
"""The timeout of three waits.

A hold waits this long for the agent to know the cluster's state, and again for the commit of its stop
request. A start job that has replaced a user's stop job gets this long to make its request at the gate.
"""


class StopRequests:
    """Handles stops of this node's units, from the hold's request to the reply."""

    def __init__(
        self,
        view: NodeView,
        barriers: StopBarriers,
        causes: StopCauses,
        controllers: Controllers,
        proposals: Proposals,
        saved: SavedStates,
        restarts: Restarts,
        exit_reporter: ExitReporter,
        pending_starts: PendingStarts,
        restart_deps: RestartDependencies,
    ) -> None:
        self._view = view
        self._barriers = barriers
        self._causes = causes
        self._exclusive = exclusive = controllers.exclusive
        self._per_node = controllers.per_node
        self._proposals = proposals
        self._saved = saved
        self._restarts = restarts
        self._exit_reporter = exit_reporter
        self._pending_starts = pending_starts
        self._restart_deps = restart_deps
        self._committed = dict.fromkeys(map(hold_of, saved.committed_holds))
        """Holds that are still stopping, and whose stop request is committed.

        If such a hold calls again, as after a restart of the agent, a second entry could undo a later start.
        """
        self._only_here: dict[UnitName, int] = {}
        """Units that stop here before their stop request is committed, each with its revision then."""
        exclusive.defer_starts_of(self._only_here)
        self._replaced: dict[UnitName, Usec] = {}
        """Units for which a user's stop job was replaced by another job, each with a deadline.

        Until the deadline the controller leaves a new start job alone, so that its gate can make a request.
        """
        exclusive.share_replaced_stops(self._replaced)
        self._resumed: dict[UnitName, bool] = {}
        """The units that resume() has seen, each with whether it still waits for the origin of a stop."""
        self._committing: dict[int, tuple[UnitName, Usec]] = {}
        self._early: dict[int, tuple[HoldRequest, Usec, StopCause | None]] = {}
        """Requests that arrived before this agent knew the cluster's state or its own units.

        Each has a deadline, and the cause of the stop if that was known when the request arrived.
        """

    @property
    def deadline(self) -> Usec | None:
        """The earliest timeout of a request."""
        replaced = self._replaced
        if not self._committing and not self._early and not replaced:
            return None
        committing = [until for _, until in self._committing.values()]
        return min((*committing, *replaced.values(), *(until for _, until, _ in self._early.values())))

    def handle(self, client: int, request: HoldRequest) -> None:
        """Accept a hold's request."""
        cause = self._causes.at_arrival(request)
        must_stop = self._view.must_stop_exclusive or bool(self._view.lapsed or self._view.independent)
        is_urgent = cause is not None and must_stop and self._view.are_units_read
        if self._view.can_classify_stops or is_urgent:
            self._classify(client, request, cause)
        else:
            self._early[client] = (request, Usec(self._view.now + COMMIT_USEC), cause)

    def reconcile(self) -> None:
        """Classify early requests as soon as possible, and commit the stops for which no hold has called."""
        if self._early and self._view.can_classify_stops:
            early, self._early = self._early, {}
            for client, (request, _, cause) in early.items():
                self._classify(client, request, cause)
        for unit, revision in self._restarts.take_ended().items():
            self._stop_without_hold(unit, revision)
        for unit, revision in self._pending_starts.take_ended():
            self._only_here[unit] = revision
            self._commit(unit, revision, partial(self._pending_starts.finish_stop, unit))
        self._restart_deps.reconcile()
        for hold in [hold for hold in self._committed if self._is_over(hold)]:
            del self._committed[hold]
            self._saved.save(subject_of(hold), NO_HOLD)
        # If the lease is expiring, do not wait for the commit: the stop needs the remaining time.
        self._stop_locally(
            [
                client
                for client, (unit, _) in self._committing.items()
                if self._view.must_stop_for_lease(unit)
            ]
        )

    def _stop_without_hold(self, unit: UnitName, revision: int) -> None:
        """Commit a stop that has ended a start or a restart. The hold makes no request in that case."""
        if unit not in self._only_here and not self._is_committing(unit) and self._may_request_stop(unit):
            self._only_here[unit] = revision
            self._commit(unit, revision, lambda: None)

    def may_be_stopped(self, unit: UnitName) -> bool:
        """Whether a user has stopped a unit here, or may have, and the log does not record that yet."""
        return self._proposals.proposed_state(unit) is Desired.STOPPED or self._restarts.is_rechecking(unit)

    def _is_committing(self, unit: UnitName) -> bool:
        return any(name == unit for name, _ in self._committing.values())

    def _is_over(self, hold: UnitName) -> bool:
        seen = self._view.observed(hold)
        return self._view.are_units_read and seen.active != "deactivating" and not seen.is_unclear

    def _classify(self, client: int, request: HoldRequest, cause: StopCause | None) -> None:
        unit = request.unit
        spec = self._view.spec(unit)
        if spec is None or not self._view.is_member:
            # The unit is no longer annotated, or there is no cluster, so it has no dependents elsewhere.
            self._barriers.raise_(unit, client)
            return
        if (not request.job and self._view.observed(unit).is_gone) or self._is_finished_oneshot(request):
            # The unit ended by itself and only its hold stops. Dependents that can run without the unit keep
            # running.
            self._view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS))
            return
        is_new = request.job == "stop" and not request.is_masked and hold_of(unit) not in self._committed
        cause = cause or self._causes.of_hold(request)
        if cause is StopCause.LOCAL and request.origin is not None and not request.is_masked:
            self._recover(unit, request.origin)
        elif is_new and not spec.is_placed:
            self._note_instance_stop(unit, cause)
        if is_new and cause is StopCause.USER and spec.is_placed and self._may_request_stop(unit):
            self._committing[client] = (unit, Usec(self._view.now + COMMIT_USEC))
            self._commit(unit, self._view.row(unit).revision, self._on_commit(client, unit))
        else:
            if request.is_restart or self._causes.of(unit, Phase.RUNNING) is StopCause.DEPENDENCY:
                self._exit_reporter.expect(unit)
            if request.is_restart:
                self._restart_deps.note(request)
            self._barriers.raise_(unit, client, is_restart=request.is_restart)

    def _note_instance_stop(self, unit: UnitName, cause: StopCause) -> None:
        self._per_node.note_stop(unit, is_by_hand=cause is StopCause.USER)
        if cause is StopCause.USER and unit in self._per_node.pending:
            self._per_node.cancel(unit)  # a failed instance still has its hold while it waits for a retry
        elif cause is StopCause.SHUTDOWN and self._view.is_shutting_down:
            self._per_node.wanted_at_boot(unit)  # the node may return without a boot, as from rescue mode

    def _recover(self, unit: UnitName, origin: StopOrigin) -> None:
        """Let a unit that a local cause stops wait for its annotated provider, or else count as lost.

        A start in place would pull the origin in again, and so undo what an administrator is doing to this
        node. So the loss rules the node out, unless the origin has ended by itself.
        """
        self._resumed[unit] = False
        self._causes.follow(unit, origin)
        if not self._causes.note_provider(unit, origin):
            controller = self._exclusive if self._view.is_exclusive(unit) else self._per_node
            reason = origin.describe(self._view.me)
            controller.lose(unit, reason, rules_out_node=origin.kind is not OriginKind.ENDED)

    def discard(self, unit: UnitName) -> None:
        """Drop what is known of a forgotten template instance."""
        self._resumed.pop(unit, None)

    def resume(self, units: Iterable[UnitName]) -> None:
        """Take up the stops from before this agent's start, before a controller takes them for requests."""
        view = self._view
        for unit in units if view.are_units_read else ():
            if unit in self._resumed:
                self._resumed[unit] = self._resumed[unit] and view.jobs.is_stale(unit)
            elif unit in view.specs and not view.observed(unit).is_unclear:
                self._resumed[unit] = False
                self._resume(unit)

    def _resume(self, unit: UnitName) -> None:
        view, hold, run = self._view, self._saved.hold(unit), self._saved.run(unit)
        is_stopped = view.observed(unit).is_gone or view.observed(unit).job == "stop"
        is_counted = run.is_start_pending or self._exclusive.run_state(unit) is RunState.WAITING
        if hold.origin is None:
            # No hold calls if it has given up, or if the unit was still starting.
            seen, had_begun = (
                view.observed(hold_of(unit)),
                isinstance(run, SavedExclusiveRun) and run.begun_epoch > 0,
            )
            if is_stopped and not is_counted and (seen.has_failed or (had_begun and seen.is_gone)):
                self._resumed[unit] = True
                self._per_node.note_stop(unit, is_by_hand=not view.is_exclusive(unit))
                self._causes.read_origin(unit)
        elif is_stopped and not is_counted and hold.origin_revision == view.row(unit).revision:
            self._recover(unit, hold.origin)
        else:
            view.outbox.put(FollowStop(unit=unit, origin=hold.origin))

    def origin_found(self, name: UnitName, origin: StopOrigin) -> None:
        """Handle the origin of a stop for which no hold calls: that of a start, or of a pending target."""
        unit, causes = subject_of(name), self._causes
        is_exclusive = self._view.is_exclusive(unit)
        # A binding stops only a unit that has begun to start.
        has_begun = self._restarts.is_rechecking(unit) or self._resumed.get(unit, False) or not is_exclusive
        if not causes.is_local(name, origin) or (origin.kind is OriginKind.ENDED and not has_begun):
            return
        causes.note_unnamed(name)
        if (name == unit or not is_exclusive) and causes.of(unit, Phase.QUEUED) is StopCause.USER:
            self._recover(unit, origin)

    def followed(self, event: StopFollowed) -> None:
        """Let a unit be started here again, or stop it for good if a request has named it after all."""
        unit, revision = event.unit, self._causes.unfollow(event.unit, event.origin)
        if revision is None or not event.is_named:
            return
        if not (self._view.is_exclusive(unit) or self._view.is_floating(unit)):
            self._per_node.cancel(unit)
        elif unit not in self._only_here and not self._is_committing(unit):
            self._only_here[unit] = revision  # the grant may be released by now
            self._commit(unit, revision, lambda: None)

    def _is_finished_oneshot(self, request: HoldRequest) -> bool:
        """Whether the request is for the stop of an instance that has completed.

        Such a stop needs no barrier: dependents that were stopped with it would only start again.
        """
        view, row = self._view, self._view.row(request.unit)
        is_done = row.is_done and row.is_done_on(view.me) and view.observed(request.unit).is_still
        return request.job == "stop" and is_done

    def job_dropped(self, unit: UnitName, *, is_late: bool) -> None:
        """Record that a job was replaced or has timed out (``is_late``).

        After a timeout, trigger OnFailure= as PID 1 does. If the job was the controller's own start and
        leaves no process, the release of the grant reports the failure instead.
        """
        self._pending_starts.job_dropped(unit)
        self._causes.job_dropped(unit)
        is_instance = unit in self._view.specs and not self._view.is_exclusive(unit)
        is_instance = is_instance and not self._view.is_floating(unit)
        if is_instance and not is_late and self._causes.of(unit, Phase.QUEUED) is StopCause.USER:
            self._causes.read_origin(unit)  # restart.py does so for an exclusive unit
            self._per_node.note_stop(unit, is_by_hand=True)  # unless that finds a local cause
        is_requested = hold_of(unit) in self._committed or self._is_committing(unit)
        if is_requested and not self._view.jobs.is_own_stop(unit):
            self._replaced[unit] = Usec(self._view.now + COMMIT_USEC)
        is_reported = self._exclusive.is_starting(unit) and self._view.observed(unit).is_still
        grant, spec = self._view.grant(unit), self._view.spec(unit)
        if is_late and grant is not None and spec is not None and spec.on_failure and not is_reported:
            exited = UnitExited(unit=unit, node=self._view.me, epoch=grant.epoch, has_failed=True)
            self._proposals.put(exited, lambda _: None)

    def _may_request_stop(self, unit: UnitName) -> bool:
        """Whether a user's stop here changes the desired state: the unit is or was here, or is nowhere."""
        row, me = self._view.row(unit), self._view.me
        has_ended_here = not row.grants and row.failure is not None and row.failure.node == me
        is_here = row.grant_on(me) is not None or has_ended_here
        is_here = is_here or (row.is_floating and (unit in self._view.claimed or not row.running_on))
        return row.desired is not Desired.STOPPED and (is_here or is_unplaced(row))

    def _on_commit(self, client: int, unit: UnitName) -> Callable[[], None]:
        def done() -> None:
            if self._committing.pop(client, None) is not None:
                self._barriers.raise_(unit, client)

        return done

    def _commit(self, unit: UnitName, revision: int, done: Callable[[], None]) -> None:
        def settled(change: Change | None) -> None:
            if not self._is_over(hold_of(unit)):
                self._committed[hold_of(unit)] = None
                self._saved.save(unit, SavedHold(is_committed=True))
            done()
            was_late = self._only_here.pop(unit, None) is not None
            if change is None or (change.refusal and (was_late or self._view.row(unit).is_wanted)):
                why = change.refusal if change is not None else "it was not committed in time"
                text = f"The stop of '{unit}' was dropped: {why}."
                self._view.outbox.report(MessageId.REQUEST_DROPPED, PRIORITY_WARNING, text, unit)
            # Reset the run even if the stop was committed, because a later start request may be applied in
            # the same step.
            self._exclusive.reset_run(unit)

        # Always pass the revision, so that the log refuses this stop if a newer request was committed.
        set_desired = SetDesired(unit=unit, desired=Desired.STOPPED, node=self._view.me, revision=revision)
        self._proposals.put(set_desired, settled, timeout_usec=LOCAL_STOP_USEC)

    def tick(self) -> None:
        """Stop waiting for the requests that were not committed in time."""
        for unit in [unit for unit, until in self._replaced.items() if until <= self._view.now]:
            del self._replaced[unit]
            self._view.outbox.enqueue([unit])
        for client, (request, until, cause) in list(self._early.items()):
            if until > self._view.now:
                continue
            if self._view.are_units_read or self._view.must_stop_for_lease(request.unit):
                del self._early[client]
                self._classify(client, request, cause)
            else:  # the unit's local dependents are not known yet; the hold's own timeout limits the wait
                self._early[client] = (request, Usec(self._view.now + COMMIT_USEC), cause)
        self._stop_locally(
            [client for client, (_, until) in self._committing.items() if until <= self._view.now]
        )

    def _stop_locally(self, clients: list[int]) -> None:
        for client in clients:
            unit, _ = self._committing.pop(client)
            self._only_here[unit] = self._view.row(unit).revision
            text = f"Stopping '{unit}' on this node only: the stop request was not committed in time."
            self._view.outbox.report(MessageId.REQUEST_LOCAL_ONLY, PRIORITY_WARNING, text, unit)
            self._barriers.raise_(unit, client)

    def gone(self, client: int) -> None:
        """Handle a hold that has timed out and disconnected. PID 1 stops the unit without the barrier."""
        self._committing.pop(client, None)
        self._early.pop(client, None)
        unit = self._barriers.abandon(client)
        if unit is not None and not self._view.observed(unit).is_gone:
            text = f"Stopping '{unit}' although its dependents may still run: the stop barrier timed out."
            message_id = MessageId.BARRIER_TIMED_OUT
            alarm(self._view, self._proposals, message_id, text, unit, priority=PRIORITY_WARNING)
