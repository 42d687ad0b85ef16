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

from collections.abc import Iterable
from functools import partial
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.restart_deps import RestartDependencies
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import Phase, StopCause, StopCauses
from synod.engine.jobs.intents import Intents, Sign
from synod.engine.jobs.stop_inactive import PendingStarts
from synod.engine.protocol.effects import FollowStop, Reply
from synod.engine.protocol.events import StopFollowed
from synod.engine.protocol.requests import HoldRequest
from synod.engine.units.controllers import Controllers
from synod.engine.units.instance import RunState
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.on_exit import ExitReporter
from synod.engine.units.rogue import RogueInstances
from synod.model.commands import UnitExited
from synod.model.saved_state import SavedExclusiveRun
from synod.model.stop_origin import OriginKind, StopOrigin
from synod.model.unit_state import hold_of, subject_of

COMMIT_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a hold waits for the agent to know the cluster's state, and again for its request's commit."""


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
        life: LifeCycle,
        intents: Intents,
        exit_reporter: ExitReporter,
        pending_starts: PendingStarts,
        restart_deps: RestartDependencies,
        rogues: RogueInstances,
    ) -> None:
        self._view = view
        self._barriers = barriers
        self._causes = causes
        self._exclusive = controllers.exclusive
        self._per_node = controllers.per_node
        self._proposals = proposals
        self._saved = saved
        self._life = life
        self._intents = intents
        self._exit_reporter = exit_reporter
        self._pending_starts = pending_starts
        self._restart_deps = restart_deps
        self._rogues = rogues
        barriers.stops.observe(self._merged)
        self._resumed: dict[UnitName, bool] = view.unit_table()
        """The units that resume() has seen, each with whether it still waits for the origin of a stop."""
        self._committing: dict[int, UnitName] = {}
        self._early: dict[int, tuple[HoldRequest, StopCause | None]] = {}
        """Requests that arrived before this agent knew the cluster's state or its own units.

        Each has the cause of the stop if that was known when the request arrived.
        """

    def handle(self, client: int, request: HoldRequest) -> None:
        """Accept a hold's request."""
        cause = self._causes.at_arrival(request)
        must_stop = self._view.must_stop_exclusive or bool(self._view.lapsed or self._view.independent)
        is_urgent = cause is not None and must_stop and self._view.are_units_read
        if self._view.can_classify_stops or is_urgent:
            self._classify(client, request, cause)
        else:
            self._early[client] = request, cause
            self._limit_wait(client)

    def reconcile(self) -> None:
        """Classify early requests as soon as possible."""
        if self._early and self._view.can_classify_stops:
            early, self._early = self._early, {}
            for client, (request, cause) in early.items():
                self._classify(client, request, cause)
        self._intents.reconcile()
        self._restart_deps.reconcile()
        for client, unit in list(self._committing.items()):
            if self._view.must_stop_for_lease(unit):  # the stop needs the remaining time
                self._stop_locally(client)

    def _classify(self, client: int, request: HoldRequest, cause: StopCause | None) -> None:
        unit, spec = request.unit, self._view.spec(request.unit)
        self._view.timers.set((self, client), None)
        if self._rogues.is_rogue(unit):
            # It serves no dependent, and an unreachable node must not prolong a second copy.
            self._view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS))
            return
        if spec is None or not self._view.is_member:
            # The unit is no longer annotated, or there is no cluster, so it has no dependents elsewhere.
            self._barriers.raise_(unit, client)
            return
        if (not request.job and self._view.observed(unit).is_gone) or self._is_finished_oneshot(request):
            # The unit ended by itself and only its hold stops. Dependents that can run without the unit keep
            # running.
            self._view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS))
            return
        is_new = request.job == "stop" and not request.is_masked and not self._intents.is_committed(unit)
        cause = cause or self._causes.of_hold(request)
        if cause is StopCause.LOCAL and request.origin is not None and not request.is_masked:
            self._recover(unit, request.origin)
        elif is_new and not spec.is_placed:
            self._note_instance_stop(unit, cause)
        if is_new and cause is StopCause.USER and spec.is_placed and self._intents.may_request_stop(unit):
            self._committing[client] = unit
            self._limit_wait(client)
            self._intents.propose(unit, self._view.row(unit).revision, partial(self._committed, client))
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
            self._per_node.start_later(unit)  # the node may return without a boot, as from rescue mode

    def _recover(self, unit: UnitName, origin: StopOrigin) -> None:
        """Let a unit that a local cause stops wait for its annotated provider, or else count as lost.

        A start in place would pull the origin in again, and so undo what an administrator is doing to this
        node. So the loss rules the node out, unless the origin has ended by itself.
        """
        self._resumed[unit] = False
        self._causes.follow(unit, origin)
        if not self._causes.note_provider(unit, origin):
            reason = origin.describe(self._view.me)
            self._life.lose(unit, reason, rules_out_node=origin.kind is not OriginKind.ENDED)
            self._per_node.note_stop(unit, is_by_hand=False)

    def resume(self, units: Iterable[UnitName]) -> None:
        """Take up the stops from before this agent's start, before a permit takes them for requests."""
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
        has_begun = (
            self._intents.has(unit, Sign.BEGUN_JOB) or self._resumed.get(unit, False) or not is_exclusive
        )
        if not causes.is_local(name, origin) or (origin.kind is OriginKind.ENDED and not has_begun):
            return
        causes.note_unnamed(name)
        if (name == unit or not is_exclusive) and causes.of(unit, Phase.QUEUED) is StopCause.USER:
            self._recover(unit, origin)

    def followed(self, event: StopFollowed) -> None:
        """Let a unit be started here again, or stop it for good if a request has named it after all."""
        unit, revision = event.unit, self._causes.unfollow(event.unit, event.origin)
        if revision is not None and event.is_named:
            self._stop_for_good(unit, revision)

    def _merged(self, unit: UnitName, revision: int) -> None:
        """Handle a user's request that has shared a stop job with this agent, unless a newer one exists."""
        view = self._view
        is_last = view.row(unit).revision == revision and not view.observed(unit).job
        is_staying = not (view.is_shutting_down or view.is_leaving)
        is_effective = not view.is_placed(unit) or self._intents.may_request_stop(unit)
        if unit in view.specs and is_last and is_staying and is_effective:
            self._stop_for_good(unit, revision)

    def _stop_for_good(self, unit: UnitName, revision: int) -> None:
        if not self._view.is_placed(unit):
            self._per_node.cancel(unit)
        elif not self._intents.is_proposed(unit):
            self._intents.propose(unit, revision)  # the grant may be released by now

    def _is_finished_oneshot(self, request: HoldRequest) -> bool:
        """Whether the request is for the stop of an instance that has completed.

        Such a stop needs no barrier: dependents that were stopped with it would only start again.
        """
        view, row = self._view, self._view.row(request.unit)
        is_done = row.is_done and row.is_done_on(view.me) and view.observed(request.unit).is_still
        return request.job == "stop" and is_done

    def job_dropped(self, unit: UnitName, *, is_late: bool) -> None:
        """Record that a job was replaced or has timed out (``is_late``).

        After a timeout, trigger OnFailure= as PID 1 does. If the job was the agent's own start and
        leaves no process, the release of the grant reports the failure instead.
        """
        self._pending_starts.job_dropped(unit)
        self._causes.job_dropped(unit)
        is_instance = unit in self._view.specs and not self._view.is_placed(unit)
        if is_instance and not is_late and self._causes.of(unit, Phase.QUEUED) is StopCause.USER:
            self._causes.read_origin(unit)  # restart.py does so for an exclusive unit
            self._per_node.note_stop(unit, is_by_hand=True)  # unless that finds a local cause
        is_requested = self._intents.is_committed(unit) or unit in self._committing.values()
        if is_requested and not self._view.jobs.is_own_stop(unit):
            self._life.spare_start(unit)
        is_reported = self._exclusive.is_starting(unit) and self._view.observed(unit).is_still
        grant, spec = self._view.grant(unit), self._view.spec(unit)
        if is_late and grant is not None and spec is not None and spec.on_failure and not is_reported:
            exited = UnitExited(unit=unit, node=self._view.me, epoch=grant.epoch, has_failed=True)
            self._proposals.put(exited, lambda _: None)

    def _limit_wait(self, client: int) -> None:
        self._view.after((self, client), COMMIT_USEC, partial(self._time_out, client))

    def _committed(self, client: int) -> None:
        if (unit := self._committing.pop(client, None)) is not None:
            self._view.timers.set((self, client), None)
            self._barriers.raise_(unit, client)

    def _time_out(self, client: int) -> None:
        if client in self._committing:
            self._stop_locally(client)
        elif client in self._early:
            if self._view.are_units_read or self._view.must_stop_for_lease(self._early[client][0].unit):
                self._classify(client, *self._early.pop(client))
            else:  # the unit's local dependents are not known yet; the hold's own timeout limits the wait
                self._limit_wait(client)

    def _stop_locally(self, client: int) -> None:
        unit = self._committing.pop(client)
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
