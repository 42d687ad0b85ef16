# SPDX-License-Identifier: LGPL-2.1-or-later
"""Handles the request that a unit's hold makes before the unit stops (docs/safety.md, 6.1, 6.2 and 6.4).

PID 1 stops the hold (synod-hold@) before its unit. The hold's ExecStop= calls the agent and waits, so the
unit stops only after the agent has replied. The agent raises the unit's stop barrier, which stops the
dependents on all nodes and then sends that reply (dependencies/stop_barrier.py).

A stop job of an exclusive unit that the cluster did not cause is a user's stop request. The agent commits
that request to the log, as a new desired state, before it raises the barrier. If that takes longer than
COMMIT_USEC, the unit stops anyway, and the proposal is retried until the log is available. No stop request
is committed for a stop that the cluster caused, for a stop of a per-node unit, or for a restart.

The agent may have its own reason to stop the same unit: its lease is expiring, a provider is stopping, or
the unit must move. PID 1 merges the agent's stop job and a user's stop job into a single job, so
``StopOrigin`` determines which came first. The stop is the user's only if the hold provably began to stop
before the agent acted; otherwise it is attributed to the cluster. This matters when the agent was hanging or
not running, because it may then act on its own reason before it reads the hold's request.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.saved_state import NO_HOLD, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.mirror_stops import MirrorStops
from synod.engine.dependencies.restart_deps import RestartDependencies
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.jobs.restart import Restarts
from synod.engine.jobs.stop_inactive import PendingStarts
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import HoldRequest
from synod.engine.units.exclusive import ExclusiveController
from synod.engine.units.on_exit import ExitReporter
from synod.model.commands import Desired, SetDesired, UnitExited
from synod.model.saved_state import SavedHold
from synod.model.state import Change
from synod.model.unit_state import bound_of, hold_of, mirror_of, subject_of

COMMIT_USEC: Final = Usec(2 * USEC_PER_SEC)
"""The timeout of three waits.

A hold waits this long for the agent to know the cluster's state, and again for the commit of its stop
request. A start job that has replaced a user's stop job gets this long to make its request at the gate.
"""


class StopOrigin:
    """Determines whether a hold began to stop before any action of this agent could have caused that."""

    def __init__(self, view: NodeView, mirror_stops: MirrorStops) -> None:
        self._view = view
        self._mirror_stops = mirror_stops
        self._dropped: dict[UnitName, Usec] = {}
        """When this agent was last notified that a job of each unit was replaced."""

    def job_dropped(self, unit: UnitName) -> None:
        """Record that a job of the unit was canceled, was replaced or has timed out.

        A hold that began to stop for a restart keeps stopping when the agent's stop job replaces the
        restart. So the time at which it began no longer shows the origin of the stop.
        """
        self._dropped[unit] = self._view.now

    def is_before_ours(self, request: HoldRequest) -> bool:
        """Whether the hold began to stop before every unfinished stop that this agent requested.

        Stops of other units are included, because PID 1 may propagate them through dependencies in [Unit].
        """
        since, ours = request.since, self._view.jobs.stopping_since
        if since is None or since <= self._dropped.get(request.unit, 0):
            return False
        return ours is None or since < ours

    def is_first(self, request: HoldRequest) -> bool:
        """Whether the stop began before the agent's own stops, and no provider can have caused it.

        Call this only after the units have been read from PID 1.
        """
        spec, since = self._view.spec(request.unit), request.since
        if spec is None or since is None or not self.is_before_ours(request):
            return False
        mirror_stops, bound = self._mirror_stops, map(bound_of, spec.binds_to)
        if any(
            mirror_stops.begun(target) <= since and not self._view.observed(target).is_up for target in bound
        ):
            return False
        targets = (*map(bound_of, spec.needed), *map(mirror_of, spec.needed))
        is_stop_propagated = any(mirror_stops.was_stopping(target, since) for target in targets)
        return not is_stop_propagated and not any(map(self._is_going_down, spec.needed))

    def _is_going_down(self, provider: UnitName) -> bool:
        """Whether a local provider is stopping or down, and the cluster did not stop it.

        PID 1 may propagate such a stop to the dependent.
        """
        seen = self._view.observed(provider)
        is_here = seen.has_failed or not seen.is_still or self._view.grant(provider) is not None
        return is_here and not seen.is_up and not self._view.jobs.is_own_stop(provider)


class StopRequests:
    """Handles stops of this node's units, from the hold's request to the reply."""

    def __init__(
        self, view: NodeView, barriers: StopBarriers, start_check: StartCheck,
        exclusive: ExclusiveController, proposals: Proposals,
        saved: SavedStates, restarts: Restarts, exit_reporter: ExitReporter, pending_starts: PendingStarts,
        restart_deps: RestartDependencies,
    ) -> None:  # fmt: skip
        self._view = view
        self._barriers = barriers
        self._start_check = start_check
        self._exclusive = exclusive
        self._proposals = proposals
        self._saved = saved
        self._restarts = restarts
        self._exit_reporter = exit_reporter
        self._pending_starts = pending_starts
        self._restart_deps = restart_deps
        self._origin = StopOrigin(view, barriers.mirror_stops)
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
        self._committing: dict[int, tuple[UnitName, Usec]] = {}
        self._early: dict[int, tuple[HoldRequest, Usec, bool]] = {}
        """Requests that arrived before this agent knew the cluster's state or its own units.

        Each has a deadline, and a flag for whether the agent had itself caused the stop when the request
        arrived. The flag cannot be computed later: the evidence is gone once the unit is down, and a lease
        that expires in the meantime is not the cause.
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
        is_ours = self._is_ours(request.unit) and not self._origin.is_before_ours(request)
        is_urgent = is_ours and self._view.must_stop_exclusive and self._view.are_units_read
        if self._view.can_classify_stops or is_urgent:
            self._classify(client, request, is_ours=is_ours)
        else:
            self._early[client] = (request, Usec(self._view.now + COMMIT_USEC), is_ours)

    def reconcile(self) -> None:
        """Classify early requests as soon as possible, and commit the stops for which no hold has called."""
        if self._early and self._view.can_classify_stops:
            early, self._early = self._early, {}
            for client, (request, _, is_ours) in early.items():
                self._classify(client, request, is_ours=is_ours)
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
        is_requested = unit in self._only_here or any(name == unit for name, _ in self._committing.values())
        if is_requested:
            return  # a stop request for the unit is already being committed, and covers this stop too
        if not self._is_ours(unit) and self._is_user_request(unit):
            self._only_here[unit] = revision
            self._commit(unit, revision, lambda: None)

    def _is_over(self, hold: UnitName) -> bool:
        seen = self._view.observed(hold)
        return self._view.are_units_read and seen.active != "deactivating" and not seen.is_unclear

    def _classify(self, client: int, request: HoldRequest, *, is_ours: bool) -> None:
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
        is_user_stop = request.job == "stop" and not request.is_masked and not is_ours
        is_user_stop = is_user_stop and hold_of(unit) not in self._committed
        is_first = self._origin.is_first(request)
        if is_user_stop and spec.is_exclusive and self._is_user_request(unit, is_first=is_first):
            self._committing[client] = (unit, Usec(self._view.now + COMMIT_USEC))
            self._commit(unit, self._view.row(unit).revision, self._on_commit(client, unit))
        else:
            if request.is_restart or self._start_check.is_stopped_by_a_dependency(unit):
                self._exit_reporter.expect(unit)
            if request.is_restart:
                self._restart_deps.note(request)
            self._barriers.raise_(unit, client, is_restart=request.is_restart)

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
        self._origin.job_dropped(unit)
        is_requested = hold_of(unit) in self._committed or any(
            name == unit for name, _ in self._committing.values()
        )
        if is_requested and not self._view.jobs.is_own_stop(unit):
            self._replaced[unit] = Usec(self._view.now + COMMIT_USEC)
        is_reported = self._exclusive.is_starting(unit) and self._view.observed(unit).is_still
        grant, spec = self._view.grant(unit), self._view.spec(unit)
        if is_late and grant is not None and spec is not None and spec.on_failure and not is_reported:
            exited = UnitExited(unit=unit, node=self._view.me, epoch=grant.epoch, has_failed=True)
            self._proposals.put(exited, lambda _: None)

    def _is_ours(self, unit: UnitName) -> bool:
        """Whether this agent has requested the unit's stop, or must stop it for an expiring lease."""
        return self._view.jobs.is_own_stop(unit) or self._view.must_stop_for_lease(unit)

    def _is_user_request(self, unit: UnitName, *, is_first: bool = False) -> bool:
        """Whether a stop that is not the agent's own comes from a user, not from the cluster or a shutdown.

        ``is_first`` means that the stop began before any action of the cluster (see ``StopOrigin``).
        """
        row = self._view.row(unit)
        if self._view.is_shutting_down or self._view.is_leaving or row.desired is Desired.STOPPED:
            return False
        has_ended_here = not row.grants and row.failure is not None and row.failure.node == self._view.me
        if row.grant_on(self._view.me) is None and not has_ended_here:
            return False  # the unit was not placed on this node
        grant = self._view.grant(unit)
        is_moved = grant is not None and grant.is_revoked
        return is_first or not (is_moved or self._start_check.is_stopped_by_a_dependency(unit))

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
        self._proposals.put(set_desired, settled, timeout_usec=Usec(86400 * USEC_PER_SEC))

    def tick(self) -> None:
        """Stop waiting for the requests that were not committed in time."""
        for unit in [unit for unit, until in self._replaced.items() if until <= self._view.now]:
            del self._replaced[unit]
            self._view.outbox.enqueue([unit])
        for client, (request, until, is_ours) in list(self._early.items()):
            if until > self._view.now:
                continue
            if self._view.are_units_read or self._view.must_stop_for_lease(request.unit):
                del self._early[client]
                self._classify(client, request, is_ours=is_ours)
            else:  # the unit's local dependents are not known yet; the hold's own timeout limits the wait
                self._early[client] = (request, Usec(self._view.now + COMMIT_USEC), is_ours)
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
