# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides whether a request changes the desired state, and when to propose the change (docs/safety.md, 6.1).

``DesiredStateProposer`` proposes no entry for a start that would change nothing. It decides that from this
node's copy of the state, which may be outdated: another node may already have committed a stop.
``UnloggedStarts`` therefore proposes an empty entry after such a start. When that entry is applied, the copy
is up to date, and the start is checked again. Proposing the start itself would be wrong, because it could be
committed long after the reply and undo a later stop.

``GracePeriod`` delays the failure of a start while other nodes' reports about its unit may still arrive.
``BootRequests`` proposes the starts that the boot requested, but only for units without a desired state
(docs/safety.md, 6.3).
"""

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.usec import NEVER, USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.dependencies.graph import starts_after_follower
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.jobs.intents import LOCAL_STOP_USEC
from synod.engine.jobs.prefetch import Prefetch
from synod.engine.jobs.request_state import (
    PendingAwait,
    PendingCommand,
    PendingGate,
    PendingRequest,
    RequestInput,
    RequestState,
)
from synod.engine.jobs.stale_awaits import GATE_USEC, StaleAwaits
from synod.engine.jobs.waiters import Waiters
from synod.model.commands import Desired, NoOp, SetDesired
from synod.model.rows import barred
from synod.model.saved_state import SavedTrigger
from synod.model.spec import UnitSpec
from synod.model.state import Change
from synod.model.tickets import lack
from synod.model.timers import NoteRun
from synod.model.transaction import Transaction, masked, pulled_in, stopping_cause
from synod.model.unit_recovery import is_held_up

HEARTBEAT_USEC: Final = Usec(2 * USEC_PER_SEC)
"""A peer that is still connected after this time has sent a message in the meantime."""
GRACE_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long after a unit first appears in the log a request to start it does not fail.

A single node reports a new instance of a template first. The others report it after applying that entry.
"""
COLOCATION_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""How long a start waits for the start of a colocated unit, which may be in the same transaction."""
AT_BOOT_USEC: Final = Usec(600 * USEC_PER_SEC)
"""How long a start request of the boot is retried: the other voters may boot more slowly than this node."""


@dataclass(slots=True)
class _UnloggedStart:
    request: PendingRequest
    units: list[UnitName]
    applied: int
    """The last log index at which the units were found to need no entry."""
    proposal: int = 0


class UnloggedStarts:
    """Tracks the starts that seemed to need no entry, until this node has caught up with the log."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        needs_entry: Callable[[UnitName], bool],
        decided: Callable[[PendingRequest, bool], None],
    ) -> None:
        """``decided`` is called once for each start. Its second argument is true if an entry is needed."""
        self._view = view
        self._proposals = proposals
        self._needs_entry = needs_entry
        self._decided = decided
        self._starts: dict[int, _UnloggedStart] = {}

    def enter(self, request: PendingRequest, units: list[UnitName]) -> None:
        """Record that a request has proposed no entry for these units."""
        if units:
            self._starts[request.client] = _UnloggedStart(request, units, self._view.state.applied)

    def is_unconfirmed(self, request: PendingRequest, *, is_confirmed: bool) -> bool:
        """Whether the unit may have been stopped although this node's copy of the state shows it running.

        Without a quorum the empty entry cannot be committed. So after HEARTBEAT_USEC a confirmed export from
        the unit's node (``is_confirmed``) is enough.
        """
        is_trusted = is_confirmed and request.received_at + HEARTBEAT_USEC <= self._view.now
        return request.client in self._starts and not is_trusted

    def check(self, request: PendingRequest) -> None:
        """Check a request again if more entries have been applied. Call this before the start check."""
        start = self._starts.get(request.client)
        if start is None:
            return
        is_proposed = request.state is RequestState.PROPOSED
        if self._is_stopped_here(start):
            self._decide(start, is_needed=False)
        elif start.applied != self._view.state.applied and not is_proposed and self._still_exists(request):
            start.applied = self._view.state.applied
            if any(map(self._needs_entry, start.units)):
                self._decide(start, is_needed=True)

    def reconcile(self, waiting: Container[int]) -> None:
        """Propose the empty entries. A start that has already received its reply needs none."""
        for start in list(self._starts.values()):
            if start.request.client not in waiting:
                self._forget(start)
            elif not start.proposal and start.request.state is not RequestState.PROPOSED:
                self._send(start)

    def _is_stopped_here(self, start: _UnloggedStart) -> bool:
        """Whether this node has proposed a stop since. That stop wins, whatever the order in the log."""
        rows = self._view.state.rows
        reached = (name for unit in start.units if unit in rows for name in pulled_in(rows, unit))
        return any(self._proposals.proposed_state(name) is Desired.STOPPED for name in reached)

    def _still_exists(self, request: PendingRequest) -> bool:
        """Whether the start still exists: a gate keeps running after its start job is canceled."""
        return not isinstance(request, PendingGate) or bool(self._view.observed(request.unit).job)

    def _send(self, start: _UnloggedStart) -> None:
        request = start.request

        def settled(change: object) -> None:
            start.proposal = 0
            if change is not None and self._starts.get(request.client) is start:  # else it is retried
                self.check(request)
                if self._starts.get(request.client) is start:
                    self._decide(start, is_needed=False)

        start.proposal = self._proposals.put(NoOp(), settled)

    def _decide(self, start: _UnloggedStart, *, is_needed: bool) -> None:
        self._forget(start)
        self._decided(start.request, is_needed)

    def _forget(self, start: _UnloggedStart) -> None:
        del self._starts[start.request.client]
        if start.proposal:
            self._proposals.withdraw(start.proposal)


class GracePeriod:
    """Tracks the units that are new to the log."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._added_at: dict[UnitName, Usec] = {}
        """When each unit was added to the log; NEVER for units from before this agent's registration."""

    def note_entry(self, unit: UnitName) -> None:
        """Record that a log entry has named a unit."""
        if unit in self._view.state.rows:
            self._added_at.setdefault(unit, self._view.now if self._view.is_registered else NEVER)
        else:
            self._added_at.pop(unit, None)

    def until(self, unit: UnitName) -> Usec:
        """Return the time until which other nodes may still report the unit, or NEVER."""
        if not self._view.row(unit).reports:
            return Usec(self._view.now + GRACE_USEC)
        added_at = self._added_at.get(unit, NEVER)
        if added_at != NEVER and added_at + GRACE_USEC > self._view.now:
            return Usec(added_at + GRACE_USEC)
        spec = self._view.row(unit).spec
        partners = spec.colocate_with if spec is not None else ()
        near = (unit, *partners, *(spec.needed if spec is not None else ()))
        if any(self._view.row(name).disks for name in near):
            return Usec(self._view.now + GRACE_USEC)  # a node may be about to report that a device is free
        is_alone = any(not self._view.row(name).is_wanted for name in partners)
        is_alone = is_alone or starts_after_follower(self._view, unit)  # this node has yet to report that
        return Usec(self._view.now + COLOCATION_USEC) if is_alone else NEVER


class DesiredStateProposer:
    """Proposes the entries that a request needs, and takes it from NEW to COMMITTED."""

    def __init__(
        self,
        view: NodeView,
        readiness: Readiness,
        start_check: StartCheck,
        proposals: Proposals,
        prefetch: Prefetch,
        stale_awaits: StaleAwaits,
        waiters: Waiters,
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._start_check = start_check
        self._proposals = proposals
        self._prefetch = prefetch
        self._stale_awaits = stale_awaits
        self._waiters = waiters
        self.unlogged_starts: Final = UnloggedStarts(view, proposals, self._needs_entry, self._caught_up)

    def begin(self, request: PendingRequest) -> None:
        """Propose or defer the entries of a request in state NEW."""
        if isinstance(request, PendingAwait) and self._is_left_out(request.unit):
            text = f"{request.unit} is not started: the same request starts a unit that conflicts with it"
            rows = self._view.state.rows
            text = next(
                (masked(name) for name in pulled_in(rows, request.unit) if rows[name].is_masked), text
            )
            self._waiters.end(request, ExitStatus.FAILURE, text)
        elif isinstance(request, PendingAwait):
            request.defer(Usec(self._view.now + GATE_USEC))
        elif self._is_log_behind(request):
            request.defer(Usec(self._view.now + GRACE_USEC))
        else:
            self._submit(request)

    def _is_left_out(self, provider: UnitName) -> bool:
        """Whether the start of each local dependent omits the provider, for a conflict or a mask.

        All dependents are checked, because an await does not name the dependent that pulled it in.
        """
        view = self._view
        users = [name for name in view.state.edges.named_by.get(provider, ()) if name in view.specs]
        return bool(users) and all(self._leaves_out(name, provider) for name in users)

    def _leaves_out(self, unit: UnitName, provider: UnitName) -> bool:
        state = self._view.state
        return Transaction(state.rows, state.edges, state.applied, state.level).leaves_out(unit, provider)

    def break_tie(self, gate: PendingGate) -> None:
        """Let the log decide between two conflicting starts: the later entry wins."""
        gate.advance(RequestInput.ENTRY_NEEDED)
        self._propose(gate, [gate.unit], Desired.STARTED)

    def reconcile_request(self, request: PendingRequest) -> None:
        """Propose the entries of a pending request if they are needed now."""
        self.unlogged_starts.check(request)
        if request.state is RequestState.DEFERRED:
            self._submit_deferred(request)

    def _submit_deferred(self, request: PendingRequest) -> None:
        """Continue with a deferred request if the reason for the delay is gone or the delay has ended."""
        is_over = request.propose_at <= self._view.now
        if not isinstance(request, PendingAwait):
            if is_over or not self._is_log_behind(request):
                self._submit(request)
        elif is_over or (self._view.is_current and not self._needs_entry(request.unit)):
            # A gate may have proposed the provider's start in the meantime.
            if self._stale_awaits.is_requested(request.unit, request.received_at):
                request.advance(RequestInput.NO_ENTRY_NEEDED)
            else:
                self._submit(request)

    def _is_log_behind(self, request: PendingRequest) -> bool:
        """Whether the log would refuse the start because it still lacks a report.

        That is this node's report of a new annotation, or the report that a Requisite= is up.
        """
        is_stop = isinstance(request, PendingCommand) and request.desired is Desired.STOPPED
        spec = None if is_stop else self._view.spec(request.unit)
        if spec is not None and self._view.is_current and self._view.row(request.unit).spec is None:
            return True
        rows = map(self._view.row, spec.requisite if spec is not None else ())
        unlogged = (row for row in rows if row.is_left_down or not (row.desired or row.is_seen_up))
        return any(self._readiness.is_up(row.unit) for row in unlogged)

    def _submit(self, request: PendingRequest) -> None:
        spec, known = self._view.spec(request.unit), self._view.row(request.unit).spec
        if self._view.is_alone and known is not None and not isinstance(request, PendingCommand):
            for name in pulled_in(self._view.state.rows, request.unit):
                self._proposals.cancel_stop(name)  # the start then needs no entry, and so no quorum
        # For a per-node unit synodctl always proposes an entry, because a node whose agent is down may also
        # lack its instance.
        is_for_all = known is not None and not known.is_placed
        if isinstance(request, PendingCommand) and (request.desired is Desired.STOPPED or is_for_all):
            self._propose(request, [request.unit], request.desired)
        elif isinstance(request, PendingGate) and spec is not None and not spec.is_placed:
            self._request_instance(request, spec)
        elif not self._view.is_registered or self._may_follow_run(request):
            # The state that a new agent has replayed so far may be old, and the log learns late of an end.
            self._propose(request, [request.unit], Desired.STARTED)
        else:
            self._propose_if_needed(request, (request.unit,))

    def _may_follow_run(self, request: PendingRequest) -> bool:
        """Whether a start names a job whose run may be over. Only its node can tell, and needs an entry.

        An await is excluded, because the entry of its dependent may have caused that very run.
        """
        view, row = self._view, self._view.row(request.unit)
        if isinstance(request, PendingAwait) or view.state.level < NoteRun.LEVEL:
            return False
        is_unrecorded = row.spec is not None and row.spec.repeats_job and view.observed(row.unit).is_batch
        return any(grant.begun or is_unrecorded for grant in row.grants.values())

    def _request_instance(self, gate: PendingGate, spec: UnitSpec) -> None:
        """Request this node's instance of a per-node unit. Usually only its providers need entries."""
        unit, row, state = gate.unit, self._view.row(gate.unit), self._view.state
        if row.is_masked:
            return self._waiters.end(gate, ExitStatus.FAILURE, masked(unit))
        here = state.nodes.get(self._view.me)
        reason = self._view.errors.get(unit) or (barred(spec, here) if here is not None else "")
        if row.lacks:
            reason = f"it needs {lack(row, state.tickets)}"
        if reason:
            return self._waiters.end(gate, ExitStatus.FAILURE, f"{unit} may not run here: {reason}")
        gate.overrule(row.revision)
        if self._start_check.has_conflict(unit):  # only a log entry stops the conflicting unit
            return self._propose(gate, [unit], Desired.STARTED)
        providers = tuple(name for name in spec.pulled_in if not self._leaves_out(unit, name))
        return self._propose_if_needed(gate, providers, self._lacking(spec))

    def _propose_if_needed(
        self, request: PendingRequest, units: tuple[UnitName, ...], lacking: Sequence[UnitName] = ()
    ) -> None:
        needed = dict.fromkeys((*lacking, *filter(self._needs_entry, units)))
        request.note_proposed(needed)
        self.unlogged_starts.enter(request, [name for name in units if name not in request.proposed_units])
        if needed:
            self._propose(request, list(needed), Desired.STARTED)
        elif isinstance(request, PendingCommand):  # synodctl reports success only after the log confirms it
            request.advance(RequestInput.CONFIRM)
        else:
            request.advance(RequestInput.NO_ENTRY_NEEDED)

    def _caught_up(self, request: PendingRequest, is_needed: bool) -> None:
        if request.client not in self._waiters.waiting:
            return
        if is_needed:
            request.advance(RequestInput.ENTRY_NEEDED)
            self.begin(request)
        elif request.state is RequestState.CONFIRMING:
            self._note_committed(request, RequestInput.NO_ENTRY_NEEDED)

    def _needs_entry(self, unit: UnitName) -> bool:
        """Whether a start entry for the unit would change anything."""
        rows = self._view.state.rows
        if unit not in rows or rows[unit].spec is None:
            return True
        is_placed = self._view.is_exclusive(unit) or self._view.is_floating(unit)
        for name in pulled_in(rows, unit):
            row = rows[name]
            if (row.desired is Desired.STOPPED or row.stopped_with) and is_placed:
                return True  # also while instances are up that have yet to carry out that stop
            if any(row.observed.get(grant.node) == "deactivating" for grant in row.grants.values()):
                return True  # its teardown may have failed (Grant.requested)
            needs_entry = (
                (not row.is_wanted or row.kept is not None or is_held_up(row, self._view.state.nodes))
                if not row.is_per_node
                else not self._readiness.is_up(name) or (row.is_floating and not row.is_wanted)
            )
            if (
                needs_entry
                or stopping_cause(rows, name) is not None
                or self._proposals.proposed_state(name) is Desired.STOPPED
            ):
                return True
            if row.spec is not None and self._lacking(row.spec):
                return True
        return False

    def _lacking(self, spec: UnitSpec) -> list[UnitName]:
        """List the per-node providers that lack the instances that the unit needs, by number or by node."""
        view, is_unplaced = self._view, spec.is_exclusive and not self._view.row(spec.unit).grants
        named = (*(share.unit for share in spec.shares), *spec.colocate_with)
        per_node = (name for name in named if name in spec.pulled_in and not view.is_exclusive(name))
        return [
            name
            for name in per_node
            if not self._readiness.serves(name, spec) or (name in spec.colocate_with and is_unplaced)
        ]

    def _propose(self, request: PendingRequest, units: list[UnitName], desired: Desired) -> None:
        request.advance(RequestInput.PROPOSE)
        remaining = dict.fromkeys(units)
        may_be_forgotten = units == [request.unit] and request.unit in self._view.state.rows
        trigger = request.take_trigger() if units == [request.unit] else None
        for unit in units:

            def settled(change: Change | None, unit: UnitName = unit) -> None:
                remaining.pop(unit, None)
                is_unknown = change is None and not self._may_continue_without_result(request)
                if is_unknown or request.client not in self._waiters.waiting:
                    return
                if change is not None and change.refusal and trigger is not None:
                    self._trigger_refused(request, trigger)
                    return
                if change is not None and change.refusal:
                    self._refused(request, change.refusal, may_be_forgotten=may_be_forgotten)
                    return
                if isinstance(request, PendingGate) and not remaining:
                    self._stale_awaits.gate_committed(request.unit, request.received_at)
                if unit == request.unit and (change is not None or isinstance(request, PendingCommand)):
                    request.note_revision(self._view.row(unit).revision)
                if not remaining:
                    self._note_committed(request, RequestInput.ENTRIES_APPLIED)

            set_desired = self._command(unit, desired, trigger)
            if isinstance(request, PendingCommand):
                set_desired = replace(set_desired, user=request.user)
            self._proposals.put(set_desired, settled, timeout_usec=self._timeout(request, unit))

    def _command(self, unit: UnitName, desired: Desired, trigger: SavedTrigger | None) -> SetDesired:
        # Include the planned grants only if no other proposal is pending, which would void them.
        if desired is Desired.STARTED and self._proposals.is_idle:
            command = self._prefetch.start_command(unit)
        else:
            command = SetDesired(unit=unit, desired=desired, node=self._view.me)
        return command if trigger is None else replace(command, revision=trigger.revision)

    def _trigger_refused(self, gate: PendingRequest, trigger: SavedTrigger) -> None:
        """Repeat a start without its condition, unless the timer's next node may have made up for it.

        A stop that this node has proposed since the start also takes its place.
        """
        view = self._view
        grant = view.row(trigger.timer).grant_on(view.me)
        has_moved = grant is None or grant.epoch != trigger.epoch
        is_stopped = self._proposals.proposed_state(gate.unit) is Desired.STOPPED
        if view.row(gate.unit).revision != trigger.revision and (has_moved or is_stopped):
            self._note_committed(gate, RequestInput.ENTRIES_APPLIED)
        else:
            gate.advance(RequestInput.ENTRY_NEEDED)
            self.begin(gate)

    def _refused(self, request: PendingRequest, reason: str, *, may_be_forgotten: bool) -> None:
        """Fail a request, unless it is a start that has met the removal of its instance's row."""
        if may_be_forgotten and request.unit not in self._view.state.rows and self._is_log_behind(request):
            request.begin_again(Usec(self._view.now + GRACE_USEC))
            self.begin(request)  # this node reports the instance again
        else:
            self._waiters.end(request, ExitStatus.FAILURE, reason)

    def _timeout(self, request: PendingRequest, unit: UnitName) -> Usec:
        """Return how long an entry is retried."""
        if self._view.is_floating(unit) and self._proposals.proposed_state(unit) is Desired.STOPPED:
            return LOCAL_STOP_USEC  # the unit starts without a quorum, and that stop must not end it later
        return Usec(request.deadline - self._view.now)

    def _may_continue_without_result(self, request: PendingRequest) -> bool:
        """Whether the state can take the place of a result that was lost, because a snapshot has the entry.

        The start check judges a helper by the state in any case. A command reports success, and so needs a
        state that shows it. At the deadline, the entry may not have been applied at all.
        """
        if request.deadline <= self._view.now:
            return False
        row = self._view.row(request.unit)
        return not isinstance(request, PendingCommand) or row.desired is request.desired

    def _note_committed(self, request: PendingRequest, cause: RequestInput) -> None:
        """Make a request COMMITTED. That ends a synodctl command without --wait."""
        request.advance(cause)
        if isinstance(request, PendingCommand) and not request.is_waiting:
            self._waiters.end(request, ExitStatus.SUCCESS, "")


class BootRequests:
    """Units whose start the boot requested before this node knew their desired state."""

    def __init__(self, view: NodeView, proposals: Proposals, remaining: Iterable[UnitName]) -> None:
        """``remaining`` lists the units that the boot requested from the previous agent."""
        self._view = view
        self._proposals = proposals
        self._units = dict.fromkeys(remaining)

    def add(self, unit: UnitName) -> None:
        """Note that the boot has requested a unit."""
        self._units[unit] = None

    def reconcile(self) -> None:
        """Once the state is current, propose the start of each exclusive unit that has no desired state."""
        for unit in list(self._units):
            row = self._view.row(unit)
            if row.spec is None or not self._view.is_current:
                continue
            del self._units[unit]
            if row.spec.is_placed and row.desired is None:
                set_desired = SetDesired(
                    unit=unit, desired=Desired.STARTED, node=self._view.me, only_if_absent=True
                )
                self._proposals.put(set_desired, lambda _: None, timeout_usec=AT_BOOT_USEC)
