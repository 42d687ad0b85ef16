# SPDX-License-Identifier: LGPL-2.1-or-later
"""Self-fencing: arms the watchdog, and decides whether exclusive units may run (docs/safety.md, section 3).

The watchdog is a process (libexec/synod-watchdog) that resets the machine at a deadline. To *arm* it is to
give it a deadline, and to *disarm* it is to remove the deadline. The agent moves the deadline with each
renewal, so that it is always just before the end of the lease. The reset needs no help from PID 1, nor from
the agent, which may be dead, hung or partitioned.

A node *announces* its watchdog in the log (``NodeRow.has_watchdog``). The announcement does not mean that
the watchdog is armed now, but that the node arms it before an exclusive unit starts. From then on the other
nodes accept the expiry of the node's lease as proof that it runs no exclusive unit.

The watchdog *covers* the lease while it is armed and its process runs. The holder of an enforced lock
counts as an exclusive unit here (engine/locks.py), and an anchored unit does not (anchors.py).

Invariants:

1. The gate of an exclusive unit opens only while the lease is fresh (see lease.py) and, if the watchdog is
   *required*, while the watchdog covers the lease. The watchdog is required while it is announced, and
   unless this node relies on a fence device, the quorum is ending (cluster/departing.py), the cluster is
   paused (pause.py) or it has only two machines. The last case needs no fresh lease either (two_node.py).
2. A required watchdog is disarmed only when no exclusive unit can be running here, or after the log has
   recorded that this node leaves the cluster or is unattended (cluster/leave.py, cluster/agent_stop.py).
3. A node that must fence itself (stop_failure.py) keeps the watchdog armed and stops renewing its lease.
   So does a node that shuts down with a failed stop (cluster/shutdown.py).
4. A fenced node returns as a new incarnation, and only after it has observed that no exclusive unit of the
   old incarnation is running.
5. A reset that was ordered (``reset()``) is neither delayed nor canceled.
"""

from collections.abc import Iterator
from typing import Final, Protocol

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import USEC_PER_SEC, Usec, sooner
from synod.engine.context.lease_state import LEASE_TRANSITIONS, LeaseInput, LeaseState
from synod.engine.context.stops import Stops
from synod.engine.context.view import NodeView
from synod.engine.fencing.forced_stop import ForcedStops
from synod.engine.fencing.lease import Lease
from synod.engine.fencing.lease_need import LeaseNeed
from synod.engine.protocol.effects import RemoveLease, SetWatchdog, WriteIncarnation, WriteLease
from synod.engine.protocol.events import WatchdogChecked
from synod.model.commands import NodeState

LEASED_STATES: Final = (NodeState.ONLINE, NodeState.LOST, NodeState.FENCED)
"""The states in which a node needs a lease. A shutdown needs one while it uses the watchdog."""
RESET_USEC: Final = Usec(USEC_PER_SEC)
"""The delay of a reset that the agent requests, so that its reason reaches the journal."""


class ExclusiveUnits(Protocol):
    """The permit of this node's exclusive units."""

    def granted(self) -> Iterator[UnitName]:
        """Yield the units whose gates may have to open at any moment."""

    @property
    def may_run_any(self) -> bool:
        """Whether an exclusive unit may be running here."""

    @property
    def may_run_leased(self) -> bool:
        """Whether an exclusive unit that is not anchored, inert or ended may be running here."""

    def close_all(self) -> bool:
        """Close every gate; return whether a start may have passed a gate without being observed yet."""


class WatchdogControl:
    """Owns the watchdog's deadline, the lease file in /run, and the view's fields for lease and watchdog."""

    def __init__(
        self,
        view: NodeView,
        stops: Stops,
        lease: Lease,
        need: LeaseNeed,
        units: ExclusiveUnits,
        until: Usec | None,
    ) -> None:
        """``until`` is the deadline that an earlier agent has left; None if the watchdog is disarmed."""
        self._view = view
        self._stops = stops
        self._lease = lease
        self._need = need
        self._units = units
        self._until = until
        self.forced_stops: Final = ForcedStops(view, lease, units.granted, lambda: self._until)
        self._has_lease_file: bool | None = None
        """None until the first reconcile(): an earlier agent may have left the file behind."""
        self._was_fresh = self._is_resetting = False

    @property
    def may_fire(self) -> bool:
        """Whether the watchdog is armed."""
        return self._until is not None

    def reset(self, reason: str) -> None:
        """Reset this machine, whatever its lease, and even if the watchdog is not required."""
        if not self._is_resetting:
            text = f"The watchdog resets this node: {reason}."
            self._view.outbox.report(MessageId.LOCK_REVOKED, PRIORITY_ERROR, text)
            self._set_deadline(sooner(self._until, Usec(self._view.now + RESET_USEC)))
            self._is_resetting = True

    def checked(self, event: WatchdogChecked) -> None:
        """Record whether the watchdog's process runs."""
        self._view.set_watchdog_running(is_running=event.is_running)
        if not event.is_running:
            text = (
                "The watchdog does not run: unless this node has a fence device, no exclusive unit starts "
                "here, and its units are not taken over if it is lost; see: systemctl status synod-watchdog"
            )
            self._view.outbox.report(MessageId.WATCHDOG_MISSING, PRIORITY_ERROR, text)

    def reconcile(self) -> None:
        """Update the watchdog, the lease file and the lease state. Called when a step has no other work."""
        view = self._view
        if not view.is_member:
            return
        if self._need.is_needed_here or self.may_fire or self._units.may_run_any:
            self._lease.begin()
        else:
            self._lease.suspend()
        self.refresh()
        self.forced_stops.reconcile()
        is_fresh = self._lease.is_fresh
        # The reset at the end of a shutdown ends what is left of an anchored unit too.
        may_run_any = self._units.may_run_any if view.ends_with_lease else self._units.may_run_leased
        may_run_any = may_run_any or self.forced_stops.is_reset_needed
        if self._was_fresh and not is_fresh and self._lease.age is not None:
            self._report_lease_lost()
        self._was_fresh = is_fresh
        # Until this agent has read its units from PID 1, an exclusive unit may be running without the agent
        # knowing of it.
        if view.are_units_read or not self._needs_lease:
            self._reconcile_watchdog(may_run_any=may_run_any)
        if self._until is not None and self._lease.age is not None:
            self._set_deadline(max(self._until, self._lease.watchdog_deadline))
        # The lease file is a start condition of every exclusive unit, so its removal also blocks Restart=.
        # A child that needs no lease keeps the file, so that its per-node units skip their gates as usual.
        needs_file = is_fresh or self._lease.is_suspended or view.keeps_grants
        if needs_file != self._has_lease_file:
            self._has_lease_file = needs_file
            view.outbox.put(WriteLease() if needs_file else RemoveLease())
        self.refresh()
        if view.is_self_fencing and self._is_announced and self._covers_lease:
            self._lease.abandon()  # invariant 3
        is_safe = view.are_units_read and (self._covers_lease or not may_run_any)
        view.set_may_announce_watchdog(is_safe=is_safe)

    def _report_lease_lost(self) -> None:
        text = "The lease could not be renewed: stopping exclusive units before it expires."
        if self._view.anchored:
            text += " Units that no other node could take over keep running."
        if not self._is_in_use:
            is_paused = self._view.state.is_paused
            clause = "because the cluster is paused" if is_paused else "except those with OnQuorumLoss=stop"
            which = "no further exclusive unit can" if self._view.keeps_grants else "exclusive units cannot"
            text = (
                f"The lease could not be renewed: {which} start on this node. Running units "
                f"continue, {clause}."
            )
        self._view.outbox.report(MessageId.LEASE_LOST, PRIORITY_ERROR, text)

    # Conditions

    @property
    def _needs_lease(self) -> bool:
        row = self._view.state.nodes.get(self._view.me)
        if row is not None and row.state is NodeState.LEAVING:
            return row.has_watchdog or (self._view.is_shutting_down and self._needs_watchdog)
        return row is not None and row.state in LEASED_STATES

    @property
    def _is_announced(self) -> bool:
        """Whether the log records that this node has a watchdog."""
        row = self._view.state.nodes.get(self._view.me)
        return row is not None and row.has_watchdog

    @property
    def _is_in_use(self) -> bool:
        """Whether the end of the lease permits a takeover, or resets this machine."""
        return self._is_announced or self.may_fire

    @property
    def _needs_watchdog(self) -> bool:
        """Whether the watchdog is required (invariant 1). A proposed announcement requires it too."""
        view = self._view
        return self._is_announced or view.is_announcing_watchdog or not view.may_withdraw_watchdog

    @property
    def _covers_lease(self) -> bool:
        return self.may_fire and self._view.is_watchdog_running is True

    # The lease state (invariant 1)

    def refresh(self) -> None:
        """Update ``view.lease_state`` from the clock and the log. Call this before acting on any unit."""
        view = self._view
        if view.has_partner or view.keeps_grants:
            self._refresh_keeps_grants()
        if (is_fresh := self._needs_lease and self._lease.is_fresh) != view.is_lease_fresh:
            view.set_lease_fresh(is_fresh=is_fresh)
            view.outbox.enqueue(view.anchored)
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
            self.forced_stops.line_up()
            view.outbox.enqueue([*view.specs, *view.state.rows])
        elif LeaseState.VALID in (before, state):  # a granted unit may wait for a valid lease
            view.outbox.enqueue(self._units.granted())

    def _refresh_keeps_grants(self) -> None:
        view, row = self._view, self._view.state.nodes.get(self._view.me)
        is_online = row is not None and row.boot == view.boot and row.state is NodeState.ONLINE
        keeps_grants = view.has_partner and is_online and not (self._needs_watchdog or self.may_fire)
        if keeps_grants != view.keeps_grants:
            view.set_keeps_grants(keeps_grants=keeps_grants)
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
            return LeaseInput.WATCHDOG_IN_USE if self._is_in_use else None
        return None if self._is_in_use else LeaseInput.WATCHDOG_UNUSED

    # The deadline (invariant 2)

    def _reconcile_watchdog(self, *, may_run_any: bool) -> None:
        view, is_fresh = self._view, self._lease.is_fresh
        # No gate opens during a shutdown, and the agent may exit before the lease has reached the stop age.
        has_grant = any(unit not in view.anchored for unit in self._units.granted())
        has_grant = has_grant or view.me in view.state.applications.locks.enforced
        may_start = is_fresh and not view.is_shutting_down and has_grant
        has_purpose = may_run_any or view.is_self_fencing or may_start
        is_final = view.is_shutting_down and (view.ends_with_lease or view.is_self_fencing)
        is_needed = has_purpose and (is_final or (self._needs_lease and self._needs_watchdog))
        if is_needed and is_fresh and not self.may_fire:
            self._set_deadline(self._lease.watchdog_deadline)
        elif not is_needed and (view.is_registered or (view.must_stop_exclusive and not has_purpose)):
            # Until the agent is registered it replays the log, and may not have seen the announcement yet.
            # So it disarms only because every exclusive unit has stopped, never because of an entry.
            self._set_deadline(None)

    def _set_deadline(self, until: Usec | None) -> None:
        if until != self._until and not self._is_resetting:
            self._until = until
            self._view.outbox.put(SetWatchdog(until=until))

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
            self._stops.demand(unit, is_ordered=False)
        if live or view.enforced_locks or self.may_fire:
            return False
        stem, _, count = view.boot.partition("+")
        view.set_incarnation(f"{stem}+{int(count or 0) + 1}")
        view.outbox.put(WriteIncarnation(boot=view.boot))
        return True
