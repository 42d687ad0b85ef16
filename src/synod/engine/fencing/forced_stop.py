# SPDX-License-Identifier: LGPL-2.1-or-later
"""The end of a stop for an expiring lease: kills what is left, so that no reset is needed.

The life cycle stops exclusive units in order from the stop age on. A unit that has not stopped at the *kill
age* is *overdue*: its barrier no longer waits for other nodes, and the host kills its processes unless that
would cut short a stop command that must succeed (docs/safety.md, 3.2 and 3.7). freezing.py may
spare it that, for the first half of the time that is left until the reset.

The host can end a *killable* unit and prove its end without PID 1 (docs/safety.md, 3.24). The others need
PID 1, so the killable ones must not occupy it: they take *turns* to get their stop jobs. In a *crowd* of
more than TURNS_MAX, those without data come last, and are killed early if PID 1 could not stop them in time.

Invariants:

1. The watchdog stays armed if a unit has ended without the success of such a command, although the unit's
   control group is empty. The unit may have left a role, an address or a volume behind.
2. An overdue unit must stop even if the lease is renewed meanwhile. Its end is therefore never taken for a
   failure, and the life cycle starts it again.
3. A unit counts as *ended* only while it is overdue. Its gate does not open during that time.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_ERROR, PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.freezing import Freezing, followed_by
from synod.engine.fencing.lease import Lease
from synod.engine.protocol.effects import KillUnits
from synod.engine.protocol.events import UnitsEnded
from synod.model.unit_state import hold_of, holds_data

REPEAT_USEC: Final = Usec(150 * USEC_PER_MSEC)
"""The interval between two kills of a unit: a stop command may have ended, or PID 1 may have run another."""
TURNS_MAX: Final = 20
"""The most killable units whose stop jobs PID 1 has yet to begin. Each delays the other units."""
STOP_USEC: Final = Usec(10 * USEC_PER_MSEC)
"""The least time that the stop of a unit and its hold costs PID 1."""
KILL_USEC: Final = Usec(USEC_PER_MSEC)
"""The time that the kill of a unit takes on a busy machine, with its proof."""


class ForcedStops:
    """Follows the units that stop for the lease, and owns the view's tables of them."""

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
        self._killable: dict[UnitName, bool] = {}
        """The units that were killable at the stop age, and whether each may be killed early."""
        self._awaiting_turn: Final[dict[UnitName, None]] = {}
        self._turns: list[UnitName] = []
        self._overdue: Final[dict[UnitName, Usec]] = {}
        """Each unit with the time of its first kill."""
        self._ended: Final[dict[UnitName, None]] = {}
        view.share_forced_stops(self._awaiting_turn, self._overdue, self._ended)
        self.freezing: Final = Freezing(view)
        self._repeat_at = Usec(0)

    @property
    def is_reset_needed(self) -> bool:
        """Whether only a reset can prove that a unit has stopped (invariant 1)."""
        return bool(self._incomplete)

    @property
    def deadline(self) -> Usec | None:
        """When the units that are left are killed next."""
        if not any(map(self._is_left, self._stopping)) or (kill_at := self.kill_at) is None:
            return None
        timing = self._lease.timing
        lead = (timing.kill_at - timing.stop_at) // 2 if len(self._killable) > TURNS_MAX else 0
        return max(Usec(kill_at - lead), self._repeat_at)

    @property
    def kill_at(self) -> Usec | None:
        """When the lease reaches the kill age; None if the watchdog is disarmed."""
        timing, reset_at = self._lease.timing, self._reset_at()
        return None if reset_at is None else Usec(reset_at - (timing.lease - timing.spare - timing.kill_at))

    def _is_left(self, unit: UnitName) -> bool:
        may_run = unit in self._view.live_units or (
            unit in self._killable and self._view.jobs.is_stale(unit)
        )
        return may_run and unit not in self._ended

    def line_up(self) -> None:
        """Queue the killable units. Call this when ``must_stop_exclusive`` changes, before a gate closes."""
        view = self._view
        leased = (unit for unit in self._granted() if unit in view.open_gates and unit not in view.anchored)
        units = [unit for unit in leased if view.must_stop_exclusive and view.observed(unit).is_killable]
        self._killable = {unit: not self._has_data(unit) for unit in units}
        # The barrier of a provider stops all its dependents, whether or not it is their turn.
        units.sort(key=lambda unit: (self._killable[unit], bool(view.state.edges.needed_by.get(unit))))
        self._awaiting_turn.update(dict.fromkeys(units))

    def _has_data(self, unit: UnitName) -> bool:
        """Whether a unit may have writes that only an orderly stop saves."""
        view = self._view
        reports = view.row(unit).data.values()
        is_known = any(one.local or one.remote or one.shared for one in reports)
        return is_known or any(map(holds_data, followed_by(view, unit)))

    def _is_pid1_needed(self) -> bool:
        """Whether a unit is left that is not killable, or that has data and has not begun to stop."""
        return any(
            unit not in self._killable or self._view.observed(unit).active == "active"
            for unit in self._stopping
            if not self._killable.get(unit) and self._is_left(unit)
        )

    def _give_turns(self) -> None:
        view, waiting = self._view, self._awaiting_turn
        held = (unit for unit in self._turns if view.observed(hold_of(unit)).active == "active")
        self._turns = list(filter(view.jobs.is_being_stopped, held))
        free = max(TURNS_MAX - len(self._turns), 0) if view.must_stop_exclusive else len(waiting)
        due = list(islice(waiting, free))
        if view.must_stop_exclusive and len(self._killable) > TURNS_MAX and self._is_pid1_needed():
            due = [unit for unit in due if not self._killable[unit]]
        for unit in dict.fromkeys([*due, *filter(waiting.__contains__, view.lapsed)]):
            del waiting[unit]
            self._turns.append(unit)
            view.outbox.enqueue([unit])
            if view.jobs.is_stale(unit):
                view.jobs.invalidate(unit)

    def tick(self) -> None:
        """Kill the units that are left."""
        view, kill_at = self._view, self.kill_at or Usec(0)
        self._repeat_at = Usec(view.now + REPEAT_USEC)
        left = list(filter(self._is_left, self._stopping))
        if view.now >= kill_at:
            is_early = 2 * view.now < kill_at + (self._reset_at() or 0)
            self.kill(left, spared=frozenset(self.freezing.choose(left) if is_early else ()))
            return
        self._repeat_at = min(self._repeat_at, kill_at)
        early = [unit for unit in left if self._killable.get(unit)]
        surplus = {unit for unit in early if view.observed(unit).active == "active"}
        # The exits occupy PID 1 for seconds, so they come as late as possible while another unit needs it.
        each = KILL_USEC if self._is_pid1_needed() else STOP_USEC
        is_hopeless = view.now + (len(surplus) - TURNS_MAX) * each >= kill_at
        self.kill([unit for unit in early if unit in self._overdue or (is_hopeless and unit in surplus)])

    def kill(self, units: Sequence[UnitName], *, spared: frozenset[UnitName] = frozenset()) -> None:
        """Kill units at the end of this node's lease or of a ticket lease, or freeze the ``spared`` ones."""
        view = self._view
        if units:
            view.outbox.put(KillUnits(units=tuple(units), at=view.now, spared=spared))
        new = [unit for unit in units if unit not in self._overdue and unit not in view.stop_failed]
        self._overdue.update(dict.fromkeys(new, view.now))
        for unit in new[:TURNS_MAX]:
            action = "killing its processes, unless it has a stop command that must succeed"
            if unit in spared:
                action = "freezing it if possible, because the disks are reserved"
            text = f"'{unit}' has not stopped, and the lease is about to end: {action}."
            view.outbox.report(MessageId.STOP_OVERDUE, PRIORITY_WARNING, text, unit)
        if len(new) > TURNS_MAX:
            text = f"{len(new) - TURNS_MAX} more units have not stopped, and are ended in the same way."
            view.outbox.report(MessageId.STOP_OVERDUE, PRIORITY_WARNING, text)

    def note_ended(self, event: UnitsEnded) -> None:
        """Take the kernel's word, unless this node yields: only the reset gives it a working PID 1."""
        view = self._view
        for unit in () if view.is_yielding else event.units:
            is_current = unit in self._overdue and self._overdue[unit] <= event.at
            if is_current and unit not in view.open_gates and not view.observed(unit).parts:
                self._ended[unit] = None

    def reconcile(self) -> None:
        """Compare the units with their observed states. Call this before the watchdog is reconciled."""
        view = self._view
        for unit in [unit for unit in self._overdue if self._is_over(unit)]:
            del self._overdue[unit]
            self._ended.pop(unit, None)
            view.outbox.enqueue([unit])
        self.freezing.reconcile(self._stopping)
        if view.must_stop_exclusive:
            self._follow_stops()
        else:
            self._stopping.clear()
            self._incomplete.clear()
        if self._awaiting_turn:
            self._give_turns()

    def _follow_stops(self) -> None:
        view = self._view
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

    def _is_over(self, unit: UnitName) -> bool:
        """Whether an overdue unit has survived its stop job, or has ended and no job result is due."""
        view = self._view
        if unit in view.live_units or (unit in self._killable and view.jobs.is_stale(unit)):
            return unit in view.stop_failed
        is_result_pending = view.jobs.is_being_started(unit) and not view.observed(unit).job
        return unit in view.stop_failed or not is_result_pending
