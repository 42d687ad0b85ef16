# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that are due on this node, and the stop that calls one off (safety rules 6.1 and 6.4).

A unit that waits to come back is inactive and has no hold, so a stop job of it asks nobody. The target
``synod-due@`` is up meanwhile and PartOf= the unit: that it is gone tells of the stop, also the next agent.

Law 1: the memo of a target says that it was up, and that no job of the cluster's can have reached it since.
Law 2: in doubt there was no stop: the memo is taken away, and the target started anew.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import Memos
from synod.engine.context.view import EPOCH_NONE, Desk
from synod.engine.dependencies.stop_barrier import Barriers
from synod.engine.units.exclusive import Keeper
from synod.model.saved_state import BLANK, Memo
from synod.model.unit_state import DRAIN, due_of

WAIT_USEC: Final = Usec(1 * USEC_PER_SEC)
"""How long a unit that has not run here waits without a target: most starts are over before."""


class Dues:
    """The units of this node that the cluster will start when it can."""

    def __init__(
        self, desk: Desk, barriers: Barriers, keeper: Keeper, proposals: Proposals, memos: Memos
    ) -> None:
        self._desk = desk
        self._barriers = barriers
        self._keeper = keeper
        self._proposals = proposals
        self._memos = memos
        self._later: dict[UnitName, Usec] = {}
        """When units get their targets, the earliest first."""
        self._rising: dict[UnitName, Memo] = {}
        """Targets that were asked for, with what they will stand for."""
        self._refused: dict[UnitName, None] = {}
        """Those of ``_later`` whose target did not come up."""
        self._falling: dict[UnitName, None] = {}
        self._heard: dict[UnitName, bool] = {}
        """Stops of exclusive units, and whether their wishes are on the way into the log."""
        keeper.undecided.append(self._heard)

    @property
    def deadline(self) -> Usec | None:
        """When the first one has waited long enough."""
        return next(iter(self._later.values()), None)

    def tick(self) -> None:
        """Start the targets of those that still wait."""
        while (first := self.deadline) is not None and first <= self._desk.now:
            unit = next(iter(self._later))
            self._raise(unit, self._due(unit))

    def look(self, units: Iterable[UnitName]) -> None:
        """Hear of stops before the keeper starts these units, and keep their targets in line."""
        for unit in units if self._desk.are_units_read else ():
            if unit not in self._heard and not self._can_wait(unit):
                self._look_at(unit)

    def _can_wait(self, unit: UnitName) -> bool:
        """Whether a unit has no target, and gets none now: so it is at nearly every look during a start."""
        desk, target = self._desk, due_of(unit)
        if unit in self._rising or unit in self._barriers.paused or target in desk.awake:
            return False
        if self._memos.of(target).is_owed:
            return False
        is_known = unit in self._later or unit in desk.awake
        return is_known or (desk.is_exclusive(unit) and desk.grant(unit) is None)

    def _look_at(self, unit: UnitName) -> None:
        desk, target = self._desk, due_of(unit)
        is_kept = self._is_at_its_gate(unit)
        if self._proposals.wished(unit) is not None or not (is_kept or self._is_untouched(unit)):
            self._forget(unit)
        is_listening = self._memos.of(target).is_owed
        if is_listening and desk.seen(target).is_gone:
            self._hear(unit)
        elif desk.is_settled and not (is_listening and is_kept):
            self._follow(unit, self._due(unit))

    def job_dropped(self, unit: UnitName) -> None:
        """Note that a start was cancelled, of which there may have been no news."""
        if self._is_felled(unit):
            self._forget(unit)

    def _is_at_its_gate(self, unit: UnitName) -> bool:
        """Whether somebody's start of a unit waits that has said nothing new; a wish would go with it."""
        desk, seen = self._desk, self._desk.seen(unit)
        is_waiting = seen.is_down and seen.job == "start" and unit not in desk.gates
        is_same = self._memos.of(due_of(unit)).revision == desk.row(unit).revision
        return is_waiting and is_same and not self._is_felled(unit)

    def _is_felled(self, unit: UnitName) -> bool:
        """Whether a stop of the cluster's may reach the target: PID 1 carries it through a start job."""
        desk, spec = self._desk, self._desk.specs.get(unit)
        if spec is None or desk.is_own_stop(unit):
            return True
        return self._barriers.felling.may_tell(spec.needed, desk.now)

    def _forget(self, unit: UnitName) -> None:
        """Draw no conclusion from the target of a unit: a job may have reached it that was nobody's word."""
        if unit not in self._heard:
            self._rising.pop(unit, None)
            self._memos.leave(due_of(unit), BLANK)

    def _is_untouched(self, unit: UnitName) -> bool:
        """Whether a unit is down, and has no job but somebody's stop."""
        desk, seen = self._desk, self._desk.seen(unit)
        is_idle = seen.is_unclear or (seen.is_down and seen.job in ("", "stop"))
        return is_idle and unit in desk.specs and seen.load != "masked" and not desk.is_own_stop(unit)

    def _due(self, unit: UnitName) -> Memo:
        """Return the word and the grant for which a unit waits here; BLANK when it does not.

        A node that yields may have lost the unit to another one, where no stop on this one is to reach it.
        """
        desk = self._desk
        if not self._is_untouched(unit) or desk.is_stopping or desk.is_leaving or not desk.is_settled:
            return BLANK
        row, grant = desk.row(unit), desk.grant(unit)
        if not desk.is_exclusive(unit):
            is_due = self._keeper.everywhere.is_due(unit)
        else:
            is_due = grant is not None and not grant.is_revoked and row.is_wanted and not desk.yields(unit)
        if not is_due or desk.is_being_started(unit):  # of hundreds of jobs PID 1 gets some much later
            return BLANK
        epoch = grant.epoch if grant is not None else EPOCH_NONE
        return Memo(revision=row.revision, begun=epoch, is_owed=True)

    def _follow(self, unit: UnitName, due: Memo) -> None:
        desk, target = self._desk, due_of(unit)
        if due != self._rising.get(unit, self._memos.of(target)):
            self._forget(unit)
        if due == BLANK:
            self._later.pop(unit, None)
            self._refused.pop(unit, None)
            self._lower(unit)
        elif unit in self._rising:
            if not desk.is_being_started(target):
                self._note_raised(unit)
        elif self._memos.of(target).is_owed or unit in self._refused:
            pass
        elif (unit in self._barriers.paused or desk.seen(target).is_up) and not self._proposals.wished(unit):
            self._raise(unit, due)  # beside a wish it is forgotten at every look, and each job brings one
        else:
            self._later.setdefault(unit, Usec(desk.now + WAIT_USEC))

    def _raise(self, unit: UnitName, due: Memo) -> None:
        self._later.pop(unit, None)
        self._refused.pop(unit, None)
        if due != BLANK:
            self._rising[unit] = due
            self._falling.pop(unit, None)
            self._desk.run("start", due_of(unit))

    def _note_raised(self, unit: UnitName) -> None:
        due, target = self._rising.pop(unit), self._desk.seen(due_of(unit))
        if target.is_up:
            self._memos.leave(target.unit, due)
        else:
            self._later[unit], self._refused[unit] = Usec(self._desk.now + WAIT_USEC), None

    def _lower(self, unit: UnitName) -> None:
        """Stop a target that stands for nothing, but not in the way of the unit's start."""
        target = self._desk.seen(due_of(unit))
        if not target.is_up:
            self._falling.pop(unit, None)
        elif unit not in self._falling and not self._desk.is_being_started(unit):
            self._falling[unit] = None
            self._desk.run("stop", target.unit)

    def _hear(self, unit: UnitName) -> None:
        if self._desk.is_exclusive(unit):
            self._heard[unit] = False
            self._desk.doubt(unit)  # a start may have followed
            self._desk.doubt(DRAIN)  # a shutdown cancels a start as well (engine.jobs.restart)
        elif self._desk.is_settled:
            if self._memos.of(due_of(unit)).revision == self._desk.row(unit).revision:
                self._keeper.everywhere.call_off(unit)
            self._forget(unit)

    def take_ended(self) -> Iterator[tuple[UnitName, int]]:
        """Yield, once, the units that somebody has stopped, with their revision then; said() follows."""
        desk = self._desk
        for unit in [unit for unit, is_said in self._heard.items() if not is_said]:
            seen, was = desk.seen(unit), self._memos.of(due_of(unit))
            is_stopping = seen.job == "stop" or desk.is_own_stop(unit)
            is_unread = desk.is_in_doubt(unit) or desk.is_in_doubt(DRAIN) or seen.is_unclear
            if not desk.is_settled or is_unread or is_stopping:
                continue
            if self._due(unit).begun == was.begun != EPOCH_NONE and desk.seen(DRAIN).is_up:
                self._heard[unit] = True
                yield unit, was.revision
            else:
                self.said(unit)

    def said(self, unit: UnitName) -> None:
        """Note that there is no more to do about a stop."""
        del self._heard[unit]
        self._forget(unit)
        self._desk.touch([unit])
