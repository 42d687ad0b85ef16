# SPDX-License-Identifier: LGPL-2.1-or-later
"""The guard of exclusive units on this node: lease, fuse, and the way back after a fencing.

Law 1: no gate of an exclusive unit opens before a fuse burns that ends with the lease, unless the log says
       that this node has none.
Law 2: the fuse is put out only when no exclusive unit can be running here.
Law 3: a node that is to be reset keeps its fuse, and gives up its lease.
Law 4: a node that was fenced comes back as a new incarnation, when it has seen that nothing of the old one
       runs.

The fuse is a service of PID 1 that resets the machine when it is not fed (units/synod-fuse.service). It
needs no agent to fire; an agent that is dead, hung or cut off is enough. A fuse that was lit just now burns
for its whole length, whatever the age of the lease: so the lease is asked for once more before it counts.
"""

from collections.abc import Iterator
from typing import Final, Protocol

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import Lease
from synod.engine.protocol.effects import PingWatchdog, RemoveLease, WriteIncarnation, WriteLease
from synod.engine.protocol.events import JobDone
from synod.model.commands import NodeState

WATCHDOG: Final = UnitName("synod-fuse.service")
BOUND: Final = (NodeState.ONLINE, NodeState.LOST, NodeState.FENCED)
"""Who has said that it goes, or that its agent does, is taken over from by nobody: no lease, no fuse."""


class Holder(Protocol):
    """Whoever opens gates."""

    def granted(self) -> Iterator[UnitName]:
        """Name the units whose gates may have to open at any moment: they ask for the fuse."""

    @property
    def is_holding(self) -> bool:
        """Whether an exclusive unit may be running here."""

    def close_all(self) -> bool:
        """Close every gate; return whether one was open lately."""


class WatchdogControl:
    """Keeps ``view.may_open`` and ``view.must_yield`` true to lease and fuse."""

    def __init__(self, view: NodeView, lease: Lease, holder: Holder) -> None:
        self._view = view
        self._lease = lease
        self._holder = holder
        self._job = ""
        """The type of this node's unfinished job for the watchdog service; empty if there is none."""
        self._lit_at: Usec | None = None
        self._is_damp = False
        """Whether the fuse was started in vain since the last renewal: at once it would only fail again."""
        self._was_fresh = False
        self._has_file: bool | None = None

    @property
    def _is_burning(self) -> bool:
        """Whether the fuse burns, and nobody is about to put it out."""
        watchdog = self._view.observed(WATCHDOG)
        is_going_out = watchdog.job in ("stop", "restart") or self._job == "stop"
        return watchdog.active == "active" and not is_going_out

    @property
    def _is_covered(self) -> bool:
        """Whether the fuse ends with the lease: it burnt when the lease was asked for."""
        return self._lit_at is not None and self._lease.was_asked_for(self._lit_at)

    @property
    def _has_watchdog(self) -> bool:
        row = self._view.state.nodes.get(self._view.me)
        return row is not None and row.has_watchdog

    @property
    def _needs_watchdog(self) -> bool:
        """Whether the others count on a fuse here, or would have nothing else to count on."""
        view = self._view
        return self._has_watchdog or view.is_announcing_watchdog or not view.is_fenceable

    def renewed(self) -> None:
        """Feed the fuse: the lease was renewed just now."""
        self._is_damp = False
        if self._is_burning:
            self._view.outbox.put(PingWatchdog(until=self._lease.fed_until))

    def reconcile(self) -> None:
        """Bring permission and fuse in line with the lease and with what is wanted."""
        view = self._view
        if not view.is_member:
            return
        self._lease.begin()
        self._tell()
        is_holding = self._holder.is_holding
        if view.are_units_read or view.state.nodes[view.me].state not in BOUND:
            self._reconcile_watchdog(is_holding=is_holding)
        if self._lease.is_fresh != self._has_file:
            self._has_file = self._lease.is_fresh
            view.outbox.put(WriteLease() if self._has_file else RemoveLease())
        self.refresh()
        if view.is_self_fencing and self._has_watchdog and self._is_covered:
            self._lease.forgo()
        is_being_lit = self._job == "start"
        view.set_watchdog(
            is_armed=is_being_lit or view.observed(WATCHDOG).active == "active",
            is_protected=view.are_units_read and (self._is_covered or not is_holding),
        )

    def refresh(self) -> None:
        """Say what is permitted at this moment, before anybody acts on it: time and log have gone on."""
        view = self._view
        row = view.state.nodes.get(view.me)
        is_bound = row is not None and row.state in BOUND
        could_open, was_cut_off, had_to_yield = view.may_open, view.is_cut_off, view.must_yield
        is_cut_off = is_bound and self._lease.is_running_out
        view.set_lease(
            may_open=is_bound and self._lease.is_fresh and (self._is_covered or not self._needs_watchdog),
            is_cut_off=is_cut_off,
            must_yield=is_cut_off and self._has_watchdog,
        )
        if was_cut_off != is_cut_off:
            view.outbox.enqueue([unit for unit, spec in view.specs.items() if spec.stops_without_quorum])
        if had_to_yield != view.must_yield:
            view.outbox.enqueue([*view.specs, *view.state.rows])
        elif could_open != view.may_open:  # a node's first start waits for this, and so may a failover
            view.outbox.enqueue(self._holder.granted())

    def _reconcile_watchdog(self, *, is_holding: bool) -> None:
        view = self._view
        is_bound = view.state.nodes[view.me].state in BOUND
        is_wanted = (
            is_holding or view.is_self_fencing or (self._lease.is_fresh and any(self._holder.granted()))
        )
        is_needed = is_bound and self._needs_watchdog and is_wanted
        if is_needed and not self._is_burning and self._lease.is_fresh and not self._is_damp:
            self._run("start")
        elif self._is_burning and not is_needed and view.is_registered:
            # Before, the log is a replay: it may not know yet of a promise, nor of units that run here under
            # a grant and are not annotated any more.
            self._run("stop")
        if not self._is_burning:
            self._lit_at = None
        elif self._lit_at is None:
            self._lit_at = view.now
            self._lease.hurry()

    def _run(self, verb: str) -> None:
        # While PID 1 cannot be asked there will be news of the fuse as soon as it can.
        if not self._job and not self._view.observed(WATCHDOG).is_unclear:
            self._job = verb
            self._view.jobs.run(verb, WATCHDOG, self._job_done)

    def _job_done(self, _: JobDone) -> None:
        was_start, self._job = self._job == "start", ""
        self._is_damp = was_start and not self._is_burning

    def _tell(self) -> None:
        if self._was_fresh and not self._lease.is_fresh:
            text = "The lease could not be renewed: exclusive units stop here before others may take them."
            if not self._has_watchdog:
                text = "The lease could not be renewed: exclusive units run on, and none is started."
            self._view.outbox.report(MessageId.LEASE_LOST, PRIORITY_ERROR, text)
        self._was_fresh = self._lease.is_fresh

    def come_back(self) -> bool:
        """Become a new incarnation if the old one was fenced and is gone; return whether that happened."""
        view = self._view
        row = view.state.nodes.get(view.me)
        if row is None or row.state is not NodeState.FENCED or row.boot != view.boot:
            return False
        if self._holder.close_all() or not view.are_units_read:
            return False
        left = [unit for unit in view.specs if view.is_exclusive(unit) and not view.observed(unit).is_still]
        for unit in left:
            seen = view.observed(unit)
            is_stopping = (
                seen.job == "stop" or seen.active == "deactivating" or view.jobs.is_being_stopped(unit)
            )
            if not seen.is_down and not seen.is_unclear and not is_stopping and unit not in view.stop_failed:
                view.jobs.stop(unit)
        if left or view.is_watchdog_armed:
            return False
        stem, _, count = view.boot.partition("+")
        view.set_incarnation(f"{stem}+{int(count or 0) + 1}")
        view.outbox.put(WriteIncarnation(boot=view.boot))
        return True
