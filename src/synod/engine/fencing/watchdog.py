# SPDX-License-Identifier: LGPL-2.1-or-later
"""Self-fencing: arms the watchdog, and decides whether exclusive units may run (docs/safety.md, section 3).

The watchdog is a service with WatchdogSec= and FailureAction=reboot-immediate, not a hardware watchdog. To
*arm* it is to start that service, and to *disarm* it is to stop it. The agent pings it after each lease
renewal, and PID 1 resets the machine before the lease expires if the pings stop. That needs no help from the
agent, which may be dead, hung or partitioned.

A node *announces* its watchdog in the log (``NodeRow.has_watchdog``). The announcement does not mean that
the watchdog is armed now, but that the node arms it before an exclusive unit starts. From then on the other
nodes accept the expiry of the node's lease as proof that it runs no exclusive unit.

A watchdog that has just been armed runs for its full timeout, however old the lease is, so it could fire
after the lease has expired. It *covers* the lease only after a renewal that was requested since the arming.

Invariants:

1. The gate of an exclusive unit opens only while the lease is fresh (see lease.py) and, if the watchdog is
   *required*, while the watchdog covers the lease. The watchdog is required unless another node has a fence
   device for this node and no watchdog is announced.
2. A required watchdog is disarmed only when no exclusive unit can be running here, or after the log has
   recorded that this node is leaving or unmanaged (cluster/departure.py).
3. A node that must fence itself (stop_failure.py) keeps the watchdog armed and stops renewing its lease.
4. A fenced node returns as a new incarnation, and only after it has observed that no exclusive unit of the
   old incarnation is running.

This module drives three state machines, which docs/state-machines.md draws: LeaseState (whether units may
run), WatchdogState (the service) and WatchdogJob (this agent's job for the service). The last two are
separate because PID 1 reports a unit's state and a job's result independently, and because an earlier agent
or an administrator may also start or stop the service.
"""

from collections.abc import Iterator
from enum import Enum, auto
from typing import Final, Protocol

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.transitions import Transitions
from synod.base.usec import Usec
from synod.engine.context.lease_state import LEASE_TRANSITIONS, LeaseInput, LeaseState
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import Lease
from synod.engine.protocol.effects import PingWatchdog, RemoveLease, WriteIncarnation, WriteLease
from synod.engine.protocol.events import JobDone
from synod.model.commands import NodeState

WATCHDOG: Final = UnitName("synod-watchdog.service")
LEASED_STATES: Final = (NodeState.ONLINE, NodeState.LOST, NodeState.FENCED)
"""The states in which a node needs a lease. In the others, the expiry of its lease permits no takeover."""


class WatchdogState(Enum):
    """The protection that the watchdog service gives."""

    DISARMED = auto()
    """The service is not active or is about to be stopped, or this agent has not checked it yet."""
    ARMED = auto()
    """The service is active, but may fire later than the lease expires."""
    COVERS_LEASE = auto()
    """The service is active, and fires before the lease expires."""


class WatchdogInput(Enum):
    """An observation that changes the WatchdogState."""

    SERVICE_RUNNING = auto()
    SERVICE_NOT_RUNNING = auto()
    RENEWED_SINCE_ARMED = auto()


WATCHDOG_TRANSITIONS: Final = Transitions({
    WatchdogState.DISARMED: {WatchdogInput.SERVICE_RUNNING: WatchdogState.ARMED},
    WatchdogState.ARMED: {
        WatchdogInput.RENEWED_SINCE_ARMED: WatchdogState.COVERS_LEASE,
        WatchdogInput.SERVICE_NOT_RUNNING: WatchdogState.DISARMED,
    },
    WatchdogState.COVERS_LEASE: {WatchdogInput.SERVICE_NOT_RUNNING: WatchdogState.DISARMED},
})  # fmt: skip


class WatchdogJob(Enum):
    """This agent's job for the watchdog service. There is at most one at a time."""

    IDLE = auto()
    ARMING = auto()
    """A start job is unfinished."""
    ARM_FAILED = auto()
    """The start job left the service inactive. Do not retry before the next lease renewal."""
    DISARMING = auto()
    """A stop job is unfinished."""


class WatchdogJobInput(Enum):
    """An action or a result that changes the WatchdogJob."""

    ARM = auto()
    DISARM = auto()
    JOB_DONE = auto()
    START_FAILED = auto()
    LEASE_RENEWED = auto()


WATCHDOG_JOB_TRANSITIONS: Final = Transitions({
    WatchdogJob.IDLE: {
        WatchdogJobInput.ARM: WatchdogJob.ARMING,
        WatchdogJobInput.DISARM: WatchdogJob.DISARMING,
    },
    WatchdogJob.ARMING: {
        WatchdogJobInput.JOB_DONE: WatchdogJob.IDLE,
        WatchdogJobInput.START_FAILED: WatchdogJob.ARM_FAILED,
    },
    WatchdogJob.ARM_FAILED: {
        WatchdogJobInput.LEASE_RENEWED: WatchdogJob.IDLE,
        WatchdogJobInput.DISARM: WatchdogJob.DISARMING,  # the service became active after all
    },
    WatchdogJob.DISARMING: {WatchdogJobInput.JOB_DONE: WatchdogJob.IDLE},
})  # fmt: skip


class ExclusiveUnits(Protocol):
    """The controller of this node's exclusive units."""

    def granted(self) -> Iterator[UnitName]:
        """Yield the units that need the watchdog, because their gates may have to open at any moment."""

    @property
    def may_run_any(self) -> bool:
        """Whether an exclusive unit may be running here."""

    def close_all(self) -> bool:
        """Close every gate; return whether a start may have passed a gate without being observed yet."""


class WatchdogControl:
    """Owns the watchdog service, the lease file in /run, and the view's fields for lease and watchdog."""

    def __init__(self, view: NodeView, lease: Lease, units: ExclusiveUnits) -> None:
        self._view = view
        self._lease = lease
        self._units = units
        self._state = WatchdogState.DISARMED
        self._job = WatchdogJob.IDLE
        self._armed_at = Usec(0)
        """When the state last became ARMED."""
        self._has_lease_file: bool | None = None
        """None until the first reconcile(): an earlier agent may have left the file behind."""
        self.may_fire = False
        """Whether the service was active or being started at the last reconcile().

        WatchdogState becomes DISARMED as soon as a stop begins. This stays true until the stop has
        completed.
        """

    def reconcile(self) -> None:
        """Update the watchdog, the lease file and the lease state. Called when a step has no other work."""
        view = self._view
        if not view.is_member:
            return
        self._lease.begin()
        is_fresh, may_run_any = self._lease.is_fresh, self._units.may_run_any
        if self._has_lease_file and not is_fresh:
            self._report_lease_lost()
        # Until this agent has read its units from PID 1, an exclusive unit may be running without the agent
        # knowing of it.
        if view.are_units_read or not self._needs_lease:
            self._reconcile_watchdog(may_run_any=may_run_any)
        # The lease file is a start condition of every exclusive unit, so its removal also blocks Restart=.
        if is_fresh != self._has_lease_file:
            self._has_lease_file = is_fresh
            view.outbox.put(WriteLease() if is_fresh else RemoveLease())
        self.refresh()
        if view.is_self_fencing and self._is_announced and self._covers_lease:
            self._lease.abandon()  # invariant 3
        self.may_fire = self._job is WatchdogJob.ARMING or view.observed(WATCHDOG).active == "active"
        is_safe = view.are_units_read and (self._covers_lease or not may_run_any)
        view.set_may_announce_watchdog(is_safe=is_safe)

    def renewed(self) -> None:
        """Ping the watchdog. Call this after each renewal of the lease."""
        if self._job is WatchdogJob.ARM_FAILED:
            self._job = WATCHDOG_JOB_TRANSITIONS.next(self._job, WatchdogJobInput.LEASE_RENEWED)
        if self._is_running:
            self._view.outbox.put(PingWatchdog(until=self._lease.watchdog_deadline))
        self._check_coverage()

    def _report_lease_lost(self) -> None:
        text = "The lease could not be renewed: stopping exclusive units before other nodes take them over."
        if not self._is_announced:
            text = (
                "The lease could not be renewed: exclusive units cannot start on this node. Running units "
                "continue, except those with OnQuorumLoss=stop."
            )
        self._view.outbox.report(MessageId.LEASE_LOST, PRIORITY_ERROR, text)

    # Conditions

    @property
    def _needs_lease(self) -> bool:
        row = self._view.state.nodes.get(self._view.me)
        return row is not None and row.state in LEASED_STATES

    @property
    def _is_announced(self) -> bool:
        """Whether the log records that this node has a watchdog."""
        row = self._view.state.nodes.get(self._view.me)
        return row is not None and row.has_watchdog

    @property
    def _needs_watchdog(self) -> bool:
        """Whether the watchdog is required (invariant 1). A proposed announcement requires it too."""
        view = self._view
        return self._is_announced or view.is_announcing_watchdog or not view.is_fenceable

    @property
    def _is_running(self) -> bool:
        """Whether the service is active, and no job is about to stop it."""
        service = self._view.observed(WATCHDOG)
        is_stopping = service.job in ("stop", "restart") or self._job is WatchdogJob.DISARMING
        return service.active == "active" and not is_stopping

    @property
    def _covers_lease(self) -> bool:
        return self._state is WatchdogState.COVERS_LEASE

    # The lease state (invariant 1)

    def refresh(self) -> None:
        """Update ``view.lease_state`` from the clock and the log. Call this before acting on any unit."""
        view = self._view
        before = state = view.lease_state
        while (cause := self._lease_input(state)) is not None:
            state = LEASE_TRANSITIONS.next(state, cause)
        if state is before:
            return
        was_expiring = view.is_lease_expiring
        view.set_lease_state(state)
        if was_expiring != view.is_lease_expiring:
            view.outbox.enqueue([unit for unit, spec in view.specs.items() if spec.stops_without_quorum])
        if LeaseState.EXPIRING_MUST_STOP in (before, state):
            view.outbox.enqueue([*view.specs, *view.state.rows])
        elif LeaseState.VALID in (before, state):  # a granted unit may wait for a valid lease
            view.outbox.enqueue(self._units.granted())

    def _lease_input(self, state: LeaseState) -> LeaseInput | None:
        """Return the input that leads out of ``state`` now, or None if the state is still correct."""
        lease, needs_lease = self._lease, self._needs_lease
        if state is LeaseState.VALID or state is LeaseState.NONE:
            if needs_lease and lease.is_fresh and (self._covers_lease or not self._needs_watchdog):
                return LeaseInput.USABLE if state is LeaseState.NONE else None
            if needs_lease and lease.is_expiring:
                return LeaseInput.STOP_AGE_REACHED
            return LeaseInput.UNUSABLE if state is LeaseState.VALID else None
        if not needs_lease or not lease.is_expiring:
            return LeaseInput.EXTENDED if needs_lease else LeaseInput.NOT_REQUIRED
        if state is LeaseState.EXPIRING:
            return LeaseInput.WATCHDOG_ANNOUNCED if self._is_announced else None
        return None if self._is_announced else LeaseInput.WATCHDOG_WITHDRAWN

    # The watchdog service (invariant 2)

    def _reconcile_watchdog(self, *, may_run_any: bool) -> None:
        view, is_fresh = self._view, self._lease.is_fresh
        has_purpose = may_run_any or view.is_self_fencing or (is_fresh and any(self._units.granted()))
        is_needed = has_purpose and self._needs_lease and self._needs_watchdog
        is_running = self._is_running
        if is_needed and not is_running and is_fresh and self._job is WatchdogJob.IDLE:
            self._request_job("start", WatchdogJobInput.ARM)
        elif is_running and not is_needed and view.is_registered and self._job is not WatchdogJob.ARMING:
            # Until the agent is registered it replays the log. It may not have seen the announcement yet,
            # nor the grant of a unit that runs here and has lost its annotation.
            self._request_job("stop", WatchdogJobInput.DISARM)
        self._observe_service()

    def _request_job(self, verb: str, cause: WatchdogJobInput) -> None:
        # While PID 1 does not answer, wait: the service is observed again as soon as it does.
        if not self._view.observed(WATCHDOG).is_unclear:
            self._job = WATCHDOG_JOB_TRANSITIONS.next(self._job, cause)
            self._view.jobs.run(verb, WATCHDOG, self._job_done)

    def _job_done(self, _: JobDone) -> None:
        has_failed = self._job is WatchdogJob.ARMING and not self._is_running
        cause = WatchdogJobInput.START_FAILED if has_failed else WatchdogJobInput.JOB_DONE
        self._job = WATCHDOG_JOB_TRANSITIONS.next(self._job, cause)

    def _observe_service(self) -> None:
        if self._state is not WatchdogState.DISARMED:
            if not self._is_running:
                self._state = WATCHDOG_TRANSITIONS.next(self._state, WatchdogInput.SERVICE_NOT_RUNNING)
        elif self._is_running:
            self._state = WATCHDOG_TRANSITIONS.next(self._state, WatchdogInput.SERVICE_RUNNING)
            self._armed_at = self._view.now
            self._lease.renew_now()  # gates stay closed until the next renewal
        self._check_coverage()

    def _check_coverage(self) -> None:
        if self._state is WatchdogState.ARMED and self._lease.counts_from(self._armed_at):
            self._state = WATCHDOG_TRANSITIONS.next(self._state, WatchdogInput.RENEWED_SINCE_ARMED)

    # After fencing (invariant 4)

    def recover_from_fencing(self) -> bool:
        """If this incarnation was fenced, stop its exclusive units and then begin a new incarnation.

        Returns whether a new incarnation has begun. The caller must then register it in the log.
        """
        view = self._view
        row = view.state.nodes.get(view.me)
        if row is None or row.state is not NodeState.FENCED or row.boot != view.boot:
            return False
        if self._units.close_all() or not view.are_units_read:
            return False
        live = [unit for unit in view.specs if view.is_exclusive(unit) and not view.observed(unit).is_still]
        for unit in live:
            seen = view.observed(unit)
            is_stopping = (
                seen.job == "stop" or seen.active == "deactivating" or view.jobs.is_being_stopped(unit)
            )
            if not seen.is_down and not seen.is_unclear and not is_stopping and unit not in view.stop_failed:
                view.jobs.stop(unit)
        if live or self.may_fire:
            return False
        stem, _, count = view.boot.partition("+")
        view.set_incarnation(f"{stem}+{int(count or 0) + 1}")
        view.outbox.put(WriteIncarnation(boot=view.boot))
        return True
