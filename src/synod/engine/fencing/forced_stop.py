# SPDX-License-Identifier: LGPL-2.1-or-later
"""The end of a stop for an expiring lease: kills what is left, so that no reset is needed.

The life cycle stops exclusive units in order from the stop age on. A unit that has not stopped at the *kill
age* is *overdue*: its barrier no longer waits for other nodes, and the host kills its processes unless that
would cut short a stop command that must succeed (docs/safety.md, 3.2 and 3.7). freezing.py may
spare it that, for the first half of the time that is left until the reset.

Many addresses are overdue at once: their stop jobs would keep PID 1 from all other units for too long. Their
exits alone occupy it for seconds, and only the other units need it. So those units get a head start.

Invariants:

1. The watchdog stays armed if a unit has ended without the success of such a command, although the unit's
   control group is empty. The unit may have left a role, an address or a volume behind.
2. An overdue unit must stop even if the lease is renewed meanwhile. Its end is therefore never taken for a
   failure, and the life cycle starts it again.
"""

from collections.abc import Callable, Iterable
from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_ERROR, PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.freezing import Freezing
from synod.engine.fencing.lease import Lease
from synod.engine.protocol.effects import KillUnit
from synod.model.unit_state import is_address

REPEAT_USEC: Final = Usec(150 * USEC_PER_MSEC)
"""The interval between two kills of a unit: a stop command may have ended, or PID 1 may have run another."""


class ForcedStops:
    """Follows the units that stop for the lease, and owns ``view.overdue``."""

    def __init__(
        self,
        view: NodeView,
        lease: Lease,
        granted: Callable[[], Iterable[UnitName]],
        reset_at: Callable[[], Usec | None],
    ) -> None:
        """``reset_at`` returns the watchdog's deadline, which an earlier agent may have set, or None."""
        self._reset_at = reset_at
        self._view = view
        self._lease = lease
        self._granted = granted
        self._stopping: dict[UnitName, None] = {}
        """The exclusive units and their parts that were running at some time since the stop age."""
        self._incomplete: dict[UnitName, None] = {}
        self._overdue: Final[dict[UnitName, None]] = {}
        view.share_overdue(self._overdue)
        self.freezing: Final = Freezing(view)
        self._repeat_at = Usec(0)
        self._awaited_address_reads = False
        self._end_addresses_by: Usec | None = None
        """Set while many addresses wait for the stop jobs of other units."""

    @property
    def is_reset_needed(self) -> bool:
        """Whether only a reset can prove that a unit has stopped (invariant 1)."""
        return bool(self._incomplete)

    @property
    def deadline(self) -> Usec | None:
        """When the units that are left are killed next."""
        if not self._stopping or not self._left() or (kill_at := self.kill_at) is None:
            return None
        return self._end_addresses_by or max(kill_at, self._repeat_at)

    @property
    def kill_at(self) -> Usec | None:
        """When the lease reaches the kill age; None if the watchdog is disarmed."""
        timing, reset_at = self._lease.timing, self._reset_at()
        return None if reset_at is None else Usec(reset_at - (timing.lease - timing.spare - timing.kill_at))

    def _left(self) -> list[UnitName]:
        view = self._view
        return [unit for unit in self._stopping if unit in view.live_units and not view.is_released(unit)]

    def tick(self) -> None:
        """Kill the units that are left."""
        view = self._view
        if self._end_addresses_by is not None:
            self._end_addresses()
            return
        self._repeat_at = Usec(view.now + REPEAT_USEC)
        left, is_early = self._left(), 2 * view.now < (self.kill_at or 0) + (self._reset_at() or 0)
        spared = set(self.freezing.choose(left) if is_early else ())
        for unit in left:
            self.kill(unit, may_freeze=unit in spared)

    def kill(self, unit: UnitName, *, may_freeze: bool = False) -> None:
        """Kill a unit at the kill age of this node's lease or of a ticket lease."""
        view = self._view
        view.outbox.put(KillUnit(unit=unit, may_freeze=may_freeze))
        if unit not in self._overdue and unit not in view.stop_failed:
            self._overdue[unit] = None
            action = "killing its processes, unless it has a stop command that must succeed"
            if may_freeze:
                action = "freezing it if possible, because the disks are reserved"
            text = f"'{unit}' has not stopped, and the lease is about to end: {action}."
            view.outbox.report(MessageId.STOP_OVERDUE, PRIORITY_WARNING, text, unit)

    def reconcile(self) -> None:
        """Compare the units with their observed states. Call this before the watchdog is reconciled."""
        view = self._view
        for unit in [unit for unit in self._overdue if self._is_over(unit)]:
            del self._overdue[unit]
            view.outbox.enqueue([unit])
        awaited, self._awaited_address_reads = self._awaited_address_reads, view.awaits_address_reads
        if awaited and not self._awaited_address_reads and self._end_addresses_by is None:
            self._end_addresses_by = Usec((view.now + (self.kill_at or view.now)) // 2)
        if self._end_addresses_by is not None and not self._is_other_unit_stopping():
            self._end_addresses()
        self.freezing.reconcile(self._stopping)
        if not view.must_stop_exclusive:
            self._stopping.clear()
            self._incomplete.clear()
            return
        granted = dict.fromkeys(self._granted())
        # An agent that has never renewed the lease cannot know which units its predecessor has stopped.
        is_inherited = self._lease.age is None and self._reset_at() is not None
        for unit in view.observed_units if is_inherited else view.live_units:
            is_exclusive = unit in granted or (unit in view.specs and view.is_exclusive(unit))
            # PID 1 stops an anchored unit first if it has a dependency in [Unit] on a unit that must stop.
            if is_exclusive and (unit not in view.anchored or self._delays_leased_stop(unit)):
                self._stopping[unit] = None
                parts = view.observed(unit).parts
                self._stopping |= {part.unit: None for part in parts if is_inherited or not part.is_still}
        for unit in self._stopping:
            is_known = unit in self._incomplete or unit in view.inert
            if view.observed(unit).is_stop_incomplete and not is_known:
                self._incomplete[unit] = None
                text = (
                    f"A stop command of '{unit}' has not succeeded: the watchdog will reset this node "
                    "unless the lease is renewed."
                )
                view.outbox.report(MessageId.STOP_OVERDUE, PRIORITY_ERROR, text, unit)

    def _delays_leased_stop(self, unit: UnitName) -> bool:
        cause = self._view.jobs.cause_of_stop(unit)
        return cause is not None and cause not in self._view.anchored

    def _is_other_unit_stopping(self) -> bool:
        """Whether a unit other than an address has a stop job for the lease."""
        view = self._view
        others = (unit for unit in self._stopping if not is_address(unit))
        return view.must_stop_exclusive and any(map(view.jobs.is_being_stopped, others))

    def _end_addresses(self) -> None:
        """Kill the addresses that get no stop job, and let the life cycle stop the others."""
        view = self._view
        self._end_addresses_by = None
        addresses = [unit for unit in self._stopping if is_address(unit)]
        killed = [unit for unit in addresses if view.skips_stop_job(unit) and unit not in self._overdue]
        for unit in killed:
            self._overdue[unit] = None
            view.outbox.put(KillUnit(unit=unit))
        if killed:
            text = f"The lease is about to end: removing {len(killed)} addresses at once."
            view.outbox.report(MessageId.STOP_OVERDUE, PRIORITY_WARNING, text)
        view.outbox.enqueue(addresses)

    def _is_over(self, unit: UnitName) -> bool:
        """Whether an overdue unit has survived its stop job, or has ended and no job result is due."""
        view, seen = self._view, self._view.observed(unit)
        is_result_pending = view.jobs.is_being_started(unit) and not seen.job
        return unit in view.stop_failed or (seen.is_still and not is_result_pending)
