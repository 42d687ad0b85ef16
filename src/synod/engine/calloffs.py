# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that PID 1 calls off after their gates have said the wish: it is taken back with them."""

from synod.base.ids import UnitName
from synod.engine.desk import Desk
from synod.engine.keeper import Keeper
from synod.engine.proposals import Proposals
from synod.engine.requests import Place
from synod.engine.verdict import Judge
from synod.engine.waiting import Waiting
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
        if not isinstance(one.request, Place) or one.revision == 0 or seen.is_unclear:
            return False
        one.has_job = one.has_job or bool(seen.job)
        is_ours = desk.is_own_stop(one.unit) or self._judge.is_taken_along(one.unit)
        is_going = desk.is_stopping or desk.is_leaving or desk.yields(one.unit) or not desk.is_settled
        is_let_go = one.unit not in desk.specs
        if is_ours or is_going or is_let_go or self._keeper.is_open(one.unit):
            one.has_job = False  # whatever has ended it was no word of anybody
        if not one.has_job or not seen.is_gone:
            one.is_read = False
        elif not one.is_read:  # late news may tell of the start before this one
            one.is_read = True
            desk.doubt(one.unit)
        return one.is_read and not desk.is_in_doubt(one.unit)

    def take_back(self, one: Waiting) -> None:
        """Take back the wish of a start that was called off before it began, unless others have it too."""
        row = self._desk.row(one.unit)
        if row.revision == one.revision and (self._desk.grant(one.unit) is not None or not row.grants):
            wish = Wish(
                unit=one.unit, desired=Desired.STOPPED, node=self._desk.me, revision=row.revision,
                is_called_off=True,
            )  # fmt: skip
            self._proposals.put(wish, lambda _: None)
