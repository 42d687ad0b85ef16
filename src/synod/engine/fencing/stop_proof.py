# SPDX-License-Identifier: LGPL-2.1-or-later
"""The proof of a stop: an exclusive unit counts as running until its resource is known to be free.

An inactive unit shows only that PID 1 has nothing left to do. A container may still have the file system,
and a failed promotion may have taken effect. So each such unit has an in-use record from before its start,
which only a positive check or an administrator removes (host/in_use.py; docs/safety.md, 2.2).

Invariants:

1. A unit that is down and has a record counts like a unit with a process left. So it keeps its grant and the
   watchdog, its providers wait for it, and stop_failure.py escalates.
2. The record of a mount or an address is written before its gate opens (units/gates.py), so it counts only
   once the gate is closed. The gate then stays closed until the check has passed, because the check of a
   mount ends the users of its file system.
"""

from dataclasses import dataclass, field, replace
from functools import partial
from shlex import quote
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.busy_mounts import BusyMounts
from synod.engine.protocol.effects import MarkInUse
from synod.model.alarms import START_AGAIN
from synod.model.unit_state import LocalUnit, is_checked, is_mount, ocf_stop_of

READ_USEC: Final = Usec(USEC_PER_SEC)
"""The interval between two reads of a unit whose stop is not proved. No signal reports the proof."""
SEARCH_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The pause between two checks of a mount, which may read all open files, or stops of an OCF resource."""


@dataclass(slots=True)
class _Unproved:
    search_at: dict[UnitName, Usec] = field(default_factory=dict)
    """The earliest time of the next check, for each OCF unit and each mount that has been checked."""


class StopProofs:
    """Keeps the in-use records up to date, and repeats the checks of the units that have one."""

    def __init__(self, view: NodeView, busy_mounts: BusyMounts) -> None:
        self._view = view
        self._busy_mounts = busy_mounts
        self._unproved: dict[UnitName, _Unproved] = {}

    def observe(self, seen: LocalUnit) -> LocalUnit:
        """Return a state that the host has reported, as the engine must see it (invariants 1 and 2)."""
        view, unit = self._view, seen.unit
        row = view.state.rows.get(unit)
        if not view.is_exclusive(unit) and (row is None or row.grant_on(view.me) is None):
            self._unproved.pop(unit, None)
            return seen
        self._mark(seen)
        if unit in view.open_gates and any(one.remains for one in (seen, *seen.parts)):
            seen = replace(_unchecked(seen), parts=tuple(map(_unchecked, seen.parts)))
        if not seen.unproved:
            self._unproved.pop(unit, None)
            return seen
        if unit not in self._unproved:
            self._unproved[unit] = _Unproved()
            view.timers.set((self, unit), Usec(view.now + READ_USEC), partial(self._read, unit))
        return replace(seen, is_populated=True)

    def _mark(self, seen: LocalUnit) -> None:
        """Record what only the agent may know: a start that has begun, and a failed stop."""
        last = self._view.observed(seen.unit)
        before = {one.unit: _needs_record(one) and one.active for one in (last, *last.parts)}
        for one in (seen, *seen.parts):
            if _needs_record(one) and before.get(one.unit) != one.active:
                self._view.outbox.put(MarkInUse(unit=one.unit, is_up=not one.is_down))

    def is_first_check(self, unit: UnitName) -> bool:
        """Whether a mount of this unit has yet to be checked once. The node must not fence itself before."""
        known = self._unproved.get(unit)
        mounts = [one.unit for one in self._view.observed(unit).unproved if is_mount(one.unit)]
        return known is not None and any(mount not in known.search_at for mount in mounts)

    @property
    def has_first_check(self) -> bool:
        """Whether is_first_check() holds for any unit."""
        return any(map(self.is_first_check, self._unproved))

    def _read(self, unit: UnitName) -> None:
        if unit in self._unproved:
            self._view.after((self, unit), READ_USEC, partial(self._read, unit))
            if not self._view.jobs.is_stale(unit):
                self._view.jobs.invalidate(unit)

    def reconcile(self) -> None:
        """Repeat the checks that are due. This needs no log, so that a node that is cut off does it too."""
        view = self._view
        for unit, known in self._unproved.items():
            if unit in view.open_gates or view.jobs.is_stale(unit):
                continue  # it may be starting
            if view.jobs.is_being_stopped(unit):
                continue  # after umount -l, its dependents stop in order before the other users are killed
            for one in view.observed(unit).unproved:
                if is_mount(one.unit) and known.search_at.get(one.unit, 0) <= view.now:
                    self._search(unit, one.unit, known)
                elif (service := ocf_stop_of(one.unit)) is not None:
                    self._repeat_stop(one.unit, service, known)

    def _repeat_stop(self, unit: UnitName, service: UnitName, known: _Unproved) -> None:
        """Stop an OCF resource again, as its API allows. The next read has the result."""
        view = self._view
        if unit not in known.search_at or view.jobs.is_being_started(service):
            known.search_at[unit] = Usec(view.now + SEARCH_USEC)
        elif known.search_at[unit] <= view.now:
            known.search_at[unit] = Usec(view.now + SEARCH_USEC)
            view.jobs.run("start", service)

    def _search(self, unit: UnitName, mount: UnitName, known: _Unproved) -> None:
        def searched(result: str) -> None:
            known.search_at[mount] = Usec(self._view.now + (SEARCH_USEC if result == "done" else READ_USEC))
            self._view.jobs.invalidate(unit)

        self._busy_mounts.search(mount, searched)


def explain(seen: LocalUnit, node: NodeName) -> str:
    """Return why the stop of a unit is not proved, and what ends that. ``seen.unproved`` must not be empty.

    A check that is repeated needs no confirmation, which could only be given wrongly.
    """
    one = seen.unproved[0]
    cause = one.remains if one.unit == seen.unit else f"its part {one.unit} is down, but {one.remains}"
    if is_checked(one.unit):
        return cause
    if (service := ocf_stop_of(one.unit)) is not None:
        return f"{cause} (its stop is being repeated; see on {node}: journalctl -u {quote(service)})"
    command = f"synodctl reset-failed --force {quote(one.unit)}"
    return f"{cause} ({START_AGAIN} on {node}, or stop it by hand and confirm that there with: {command})"


def _needs_record(one: LocalUnit) -> bool:
    if is_checked(one.unit):
        return not one.is_down and not one.is_unclear
    return bool(one.remains) and one.active == "failed" and not one.job


def _unchecked(one: LocalUnit) -> LocalUnit:
    return replace(one, remains="") if is_checked(one.unit) else one
