# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that PID 1 calls off after their gates have said the wish: it is taken back with them."""

from collections.abc import Callable

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.engine.desk import Desk
from synod.engine.keeper import Keeper
from synod.engine.proposals import Proposals
from synod.engine.requests import Place
from synod.engine.rivals import is_contested
from synod.engine.verdict import Judge
from synod.engine.waiting import NEVER, Waiting
from synod.model.command import Desired, Wish


class CallOffs:
    """Tells a start that somebody has ended from one that the cluster has."""

    def __init__(self, desk: Desk, judge: Judge, keeper: Keeper, proposals: Proposals) -> None:
        self._desk = desk
        self._judge = judge
        self._keeper = keeper
        self._proposals = proposals
        self._passed: dict[UnitName, Waiting] = {}

    def passed(self, one: Waiting) -> None:
        """Note that a gate was answered: until its unit has begun, the start may still be called off."""
        self._passed[one.unit] = one

    def job_dropped(self, unit: UnitName) -> None:
        """Note that a job was dropped; one that finds the gate closed again ends like any other."""
        if unit in self._passed:
            self._passed[unit].is_dropped = True

    def look(self) -> None:
        """Follow the starts that have passed their gates."""
        for unit, one in list(self._passed.items()):
            is_off = one.is_dropped and self.is_called_off(one)
            if is_off:
                self.take_back(one)
            if is_off or not self._desk.seen(unit).is_still or self._keeper.is_starting(unit):
                del self._passed[unit]

    def is_called_off(self, one: Waiting) -> bool:
        """Whether the start of a unit that waits here is gone: stopped, cancelled, or too slow for PID 1."""
        desk, seen = self._desk, self._desk.seen(one.unit)
        # A claim needs no wish, but without its start there is none, and the gate would never open.
        is_of_note = one.revision != 0 or (one.is_committed and is_contested(desk, one.unit))
        if not isinstance(one.request, Place) or not is_of_note or seen.is_unclear:
            return False
        one.has_job = one.has_job or bool(seen.job)
        one.has_joined = one.has_joined or seen.active == "activating"
        is_done = one.has_joined and seen.is_gone and seen.has_worked
        if is_done or self.has_other_cause(one.unit, one.asked_at) or self._keeper.is_open(one.unit):
            one.has_job = False  # whatever has ended it was no word of anybody
        if not one.has_job or not seen.is_gone:
            one.is_read = False
        elif not one.is_read:  # late news may tell of the start before this one
            one.is_read = True
            desk.doubt(one.unit)
        return one.is_read and not desk.is_in_doubt(one.unit)

    def has_other_cause(self, unit: UnitName, since: Usec = NEVER) -> bool:
        """Whether a start that was there at ``since``, and ends now, does so by nobody's word."""
        desk = self._desk
        is_ours = desk.is_own_stop(unit) or self._judge.is_taken_along(unit, since=since)
        is_going = desk.is_stopping or desk.is_leaving or desk.yields(unit) or not desk.is_settled
        return is_ours or is_going or unit not in desk.specs

    def take_back(self, one: Waiting) -> None:
        """Take back the wish of a start that was called off before it began, unless others have it too."""
        if self._is_own_wish(one.unit, one.revision):
            self._proposals.put(self._denial(one.unit), lambda _: None)

    def take_back_unasked(self, unit: UnitName, revision: int, done: Callable[[UnitName], None]) -> None:
        """Do the same for a start that has ended while its gate had no agent; ``done`` follows anyway."""
        is_off = self._desk.seen(unit).is_gone and not self.has_other_cause(unit)
        if is_off and self._is_own_wish(unit, revision):
            self._proposals.put(self._denial(unit), lambda _: done(unit))
        else:
            done(unit)

    def _is_own_wish(self, unit: UnitName, revision: int) -> bool:
        row = self._desk.row(unit)
        is_last = 0 < revision == row.revision and row.desired is Desired.STARTED
        return is_last and (self._desk.grant(unit) is not None or not row.grants)

    def _denial(self, unit: UnitName) -> Wish:
        revision = self._desk.row(unit).revision
        return Wish(
            unit=unit, desired=Desired.STOPPED, node=self._desk.me, revision=revision, is_called_off=True
        )
