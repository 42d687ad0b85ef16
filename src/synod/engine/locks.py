# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reconciles the descriptors of this node's locks with its claims in the log (docs/safety.md, section 9).

A waiting descriptor without a claim is requested, and a claim without a descriptor is released. So an entry
that is lost, late or from an earlier agent needs no handling of its own.

Invariants:

1. A program is told that it has an enforced lock only while the gate of an exclusive unit could open.
2. From then until LockClosed, the node counts as running an exclusive unit (``view.may_run_exclusive``).
3. A claim is released only after LockClosed. The host reports that when its control group is empty too.
4. A bound lock is not revoked for the lease or a departure. It ends with its object, or with a reset.
5. A node that has a bound lock without its claim is reset, because no signal stops the kernel.

A revocation is final, or every program would have to handle a third state.
"""

from collections.abc import Callable
from typing import Final

from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.cluster.departure import LOCK_GRACE_USEC, Departure
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.view import NodeView
from synod.engine.fencing.forced_stop import REPEAT_USEC
from synod.engine.fencing.lease import Lease
from synod.engine.fencing.watchdog import WatchdogControl
from synod.engine.protocol.effects import KillLockHolders, UpdateLock
from synod.engine.protocol.events import LockClosed, LockOpened
from synod.model.commands import Change, NodeState
from synod.model.local_locks import LocalLock, LockRefusal, LockState
from synod.model.locks import REQUESTS_MAX, ChangeLocks, LockRequest

ENTRY_USEC: Final = Usec(10 * USEC_PER_MSEC)
"""The mean time between two entries of the whole cluster, at least. Each member has an equal share."""
BURST_ENTRIES: Final = 8
"""By how many entries a node may be ahead of its share, so that an occasional request does not wait."""
KILL_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long the holders may outlast the first kill without an alarm: the timeout of the unit that kills."""


class Locks:
    """Owns the records of the descriptors, and the view's ``enforced_locks``."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        lease: Lease,
        watchdog: WatchdogControl,
        departure: Departure,
        is_quorate: Callable[[], bool],
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._lease = lease
        self._watchdog = watchdog
        self._forced_stops = watchdog.forced_stops
        self._departure = departure
        self._is_quorate = is_quorate
        self._locks: Final[dict[int, LocalLock]] = {}
        self._enforced: Final[dict[int, LockRequest]] = {}
        view.share_enforced_locks(self._enforced)
        self._delayed_at: Final[dict[int, Usec]] = {}
        """When this agent first had to delay each request that may not wait."""
        self._alarm_at: Final[dict[int, Usec | None]] = {}
        """When each overdue lock causes an alarm; None once it has."""
        self._next_entry_at = self._next_kill_at = Usec(0)

    def handle(self, event: LockOpened | LockClosed) -> None:
        """Record that a descriptor is open or closed."""
        if isinstance(event, LockOpened):
            self._put(event.lock)
        else:
            self._locks.pop(event.id, None)
            self._enforced.pop(event.id, None)
            self._delayed_at.pop(event.id, None)
            self._alarm_at.pop(event.id, None)

    def reconcile(self) -> None:
        """Grant, refuse and revoke. Call this after the watchdog was reconciled."""
        view = self._view
        view.timers.set(self, None)
        if not self._locks and not view.state.applications.locks.claims_of(view.me):
            return
        for lock in list(self._locks.values()):
            if lock.state is LockState.WAITING:
                self._reconcile_waiting(lock)
            elif lock.state is LockState.HELD:
                self._reconcile_held(lock)
        self._kill_overdue()
        for lock in [lock for lock in self._locks.values() if lock.state is LockState.OVERDUE]:
            if lock.is_bound:
                name, path = lock.request.name, lock.request.path
                self._watchdog.reset(f"it has lost the lock '{name}', but {path} is still in use")
            self._report_survivors(lock)
        if view.is_current and not self._proposals.is_pending(self) and not view.state.successor:
            self._propose()

    def _put(self, lock: LocalLock) -> None:
        self._locks[lock.request.id] = lock
        if lock.is_enforced:
            self._enforced[lock.request.id] = lock.request

    def _update(self, lock: LocalLock) -> None:
        self._put(lock)
        self._view.outbox.put(UpdateLock(lock=lock))

    def _is_due(self, moment: Usec) -> bool:
        """Whether a moment has come. If not, reconcile() is called again by then."""
        if moment > self._view.now:
            self._view.timers.at_latest(self, moment)
        return moment <= self._view.now

    def _token(self, lock: LocalLock) -> int | None:
        """Return the token in the log: 0 while the claim waits, and None without a claim."""
        claim = self._view.state.applications.locks.claims_of(self._view.me).get(lock.request.id)
        return None if claim is None else claim.token

    def _reconcile_waiting(self, lock: LocalLock) -> None:
        view, request = self._view, lock.request
        may_enforce = view.may_open_gates and not view.awaits_unfencing
        is_covered = not view.is_lease_expiring if request.is_advisory else may_enforce
        lacks_watchdog = view.is_watchdog_running is False and not view.may_withdraw_watchdog
        if view.is_shutting_down or view.is_leaving:
            self._update(lock.refused(LockRefusal.OTHER, self._departure_text))
        elif view.is_current and is_covered and not view.is_state_doubtful and (token := self._token(lock)):
            self._update(lock.granted(token))
        elif view.is_current and lacks_watchdog and not request.is_advisory:
            reason = "the watchdog of this node does not run; see: systemctl status synod-watchdog"
            self._update(lock.refused(LockRefusal.OTHER, reason))
        elif not request.may_wait and self._is_cut_off(request.id):
            reason = "this node cannot reach a majority of the voters"
            self._update(lock.refused(LockRefusal.NO_QUORUM, reason))

    def _is_cut_off(self, request_id: int) -> bool:
        """Whether this node lacks a quorum. A new agent gets as long to register as to renew a lease."""
        view = self._view
        if view.is_lease_expiring:
            return True
        if view.is_registered:
            return not self._is_quorate()
        # No lease expires if the local log is empty, or lists this node as leaving or unattended.
        since = self._delayed_at.setdefault(request_id, view.now)
        return self._is_due(Usec(since + self._lease.timing.stop_at))

    @property
    def _departure_text(self) -> str:
        return f"this node is {'shutting down' if self._view.is_shutting_down else 'leaving the cluster'}"

    def _reconcile_held(self, lock: LocalLock) -> None:
        view, timing = self._view, self._lease.timing
        row, grace = view.state.nodes.get(view.me), timing.kill_at - timing.stop_at
        is_fenced = row is not None and row.state is NodeState.FENCED and row.boot == view.boot
        # As for units: a replay may lack the entry that let the previous agent disarm the watchdog.
        must_stop = view.must_stop_exclusive and (view.is_current or self._forced_stops.kill_at is not None)
        # The loss of a bound lock costs a reset, so a state that may be old must not decide it.
        is_certain = view.is_current and (not lock.is_bound or self._is_quorate())
        if is_fenced or (is_certain and self._token(lock) != lock.token):
            reason, grace = "the cluster has declared this node lost", 0
        elif lock.is_bound:
            return
        elif must_stop or (view.is_lease_expiring and not lock.is_enforced):
            reason = "this node cannot renew its lease"
        elif self._departure.ends_locks:
            reason, grace = self._departure_text, LOCK_GRACE_USEC
        else:
            return
        self._update(lock.lost(reason, view.now + grace))
        text = f"Revoking the lock '{lock.request.name}' of PID {lock.request.pid}: {reason}."
        view.outbox.report(MessageId.LOCK_REVOKED, PRIORITY_WARNING, text)

    def _kill_overdue(self) -> None:
        view = self._view
        latest = self._forced_stops.kill_at if view.must_stop_exclusive else None
        for lock in [lock for lock in self._locks.values() if lock.state is LockState.REVOKED]:
            if self._is_due(Usec(lock.kill_at)) or (latest is not None and self._is_due(latest)):
                self._update(lock.overdue())
        is_any = any(lock.state is LockState.OVERDUE for lock in self._locks.values())
        if is_any and self._is_due(self._next_kill_at):
            view.outbox.put(KillLockHolders())
            self._next_kill_at = Usec(view.now + REPEAT_USEC)
            view.timers.at_latest(self, self._next_kill_at)

    def _report_survivors(self, lock: LocalLock) -> None:
        """Raise an alarm, once, if the kills do not end a holder, for which other nodes may wait."""
        view, request = self._view, lock.request
        due = self._alarm_at.setdefault(request.id, Usec(view.now + KILL_USEC))
        if due is not None and self._is_due(due) and view.is_current and not view.is_lease_expiring:
            self._alarm_at[request.id] = None
            text = (
                f"{view.me} keeps the revoked lock '{request.name}', because its holder (PID "
                f"{request.pid}, or a descendant) cannot be killed; "
                "reboot the node, or see there: journalctl -u synod-lock-holders.service"
            )
            if lock.is_bound:
                text = (
                    f"{view.me} has lost the lock '{request.name}', but still has {request.path}; reset it"
                )
            alarm(view, self._proposals, MessageId.LOCK_REVOKED, text)

    def _propose(self) -> None:
        view = self._view
        claims = view.state.applications.locks.claims_of(view.me)
        released = tuple(sorted(one for one in claims if one not in self._locks))
        waiting = [lock.request for lock in self._locks.values() if lock.state is LockState.WAITING]
        requested = tuple(request for request in waiting if request.id not in claims)[:REQUESTS_MAX]
        if not (released or requested) or not self._is_due(self._next_entry_at):
            return
        interval = ENTRY_USEC * len(view.state.nodes)
        self._next_entry_at = Usec(max(self._next_entry_at, view.now - BURST_ENTRIES * interval) + interval)
        command = ChangeLocks(node=view.me, boot=view.boot, released=released, requested=requested)
        self._proposals.ensure(self, command, lambda change: self._settled(command, change))

    def _settled(self, command: ChangeLocks, change: Change | None) -> None:
        """Refuse the requests that have left no claim, unless another attempt could succeed."""
        view = self._view
        if change is None or change.refusal or view.state.nodes[view.me].state is not NodeState.ONLINE:
            return
        for request in command.requested:
            lock = self._locks.get(request.id)
            if lock is None or lock.state is not LockState.WAITING or self._token(lock) is not None:
                continue
            if view.state.applications.locks.has_room(view.me, request.uid):
                self._update(lock.refused(LockRefusal.BUSY, "another process holds it"))
            else:
                reason = "this node or the cluster has too many locks; see: synodctl list-locks"
                self._update(lock.refused(LockRefusal.LIMIT, reason))
