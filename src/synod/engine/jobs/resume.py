# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that wait at their gates while one agent ends and the next one begins (safety rule 6.1).

A gate that has lost its agent asks again. Taken for a new wish, that would undo a stop that came in between
and repeat a start that has failed; and a start that was called off meanwhile has no gate left to ask. So a
gate has a memo for as long as it waits.
"""

from synod.base.ids import UnitName
from synod.engine.context.saved_state import Memos
from synod.engine.context.view import Desk
from synod.engine.jobs.cancel import CallOffs
from synod.engine.jobs.request_state import Waiting
from synod.engine.jobs.stale_awaits import Leftovers
from synod.engine.protocol.requests import Place
from synod.engine.units.exclusive import Keeper
from synod.model.saved_state import BLANK, Memo
from synod.model.unit_state import gate_of, subject_of


class Resumption:
    """Leaves the memos of gates, and takes up those that an earlier agent has left."""

    def __init__(
        self, desk: Desk, memos: Memos, keeper: Keeper, call_offs: CallOffs, leftovers: Leftovers
    ) -> None:
        self._desk = desk
        self._memos = memos
        self._call_offs = call_offs
        self._leftovers = leftovers
        waited = (name for name, memo in memos.kept.items() if memo != BLANK)
        self._found = [subject_of(name) for name in waited if name == gate_of(subject_of(name))]
        self._said: dict[UnitName, int] = {}
        """Gates that are still to ask again, with the entry of their wish; 0 if they needed none."""
        self._undecided = dict.fromkeys(self._found)
        keeper.undecided.append(self._undecided)

    @property
    def is_pending(self) -> bool:
        """Whether it is too early to tell a question that is asked again from a new one."""
        return bool(self._found)

    def note(self, one: Waiting) -> None:
        """Bring the memo of a gate that waits up to date."""
        if not isinstance(one.request, Place) or not self._desk.is_settled:
            return
        has_ended = one.is_left and not self._desk.seen(one.unit).job
        one.is_left = has_ended or self._call_offs.has_other_cause(one.unit, one.asked_at)
        if one.is_committed:  # without an entry there is nothing to take back
            memo = Memo(revision=0 if one.is_left else one.revision, is_said=True, until=one.deadline)
        elif one.is_left:
            memo = BLANK
        else:
            memo = Memo(revision=self._desk.row(one.unit).revision + 1, until=one.deadline)
        self._memos.leave(gate_of(one.unit), memo)

    def forget(self, one: Waiting) -> None:
        """Note that a client waits no more; if it has run out of time, its wish stays."""
        if not isinstance(one.request, Place):
            return
        self._memos.leave(gate_of(one.unit), BLANK)
        if one.unit in self._found:
            self._found.remove(one.unit)
            self._let_go(one.unit)

    def resume(self, one: Waiting) -> bool:
        """Give a gate that asks again its wish and the time that it has left; return whether it is one."""
        if not isinstance(one.request, Place) or one.unit not in self._said:
            return False
        one.is_committed, one.has_job, one.revision = True, True, self._said.pop(one.unit)
        one.deadline = self._memos.of(gate_of(one.unit)).until
        self._let_go(one.unit)
        return True

    def look(self) -> None:
        """Find out which wishes have reached the log, and take those back whose start is gone."""
        if not (self._found or self._said) or not self._desk.are_units_read:
            return
        for unit in [unit for unit in (*self._found, *self._said) if unit not in self._desk.specs]:
            self._disown(unit)
        if not self._desk.may_judge:
            return
        found, self._found = self._found, []
        for unit in found:
            memo, row = self._memos.of(gate_of(unit)), self._desk.row(unit)
            is_another = memo.until <= self._desk.now and bool(self._desk.seen(unit).job)
            if (memo.is_said or memo.revision <= row.revision) and not is_another:
                self._said[unit] = memo.revision if memo.is_said else row.revision
                self._leftovers.inherit(unit)
            else:
                self._end(unit)  # whoever asks wishes anew
        for unit in [unit for unit in self._said if not self._desk.seen(unit).job]:
            self._call_offs.take_back_unasked(unit, self._said.pop(unit), self._end)

    def _disown(self, unit: UnitName) -> None:
        """Note that a start goes with its annotation, which may be back before the log is."""
        memo = self._memos.of(gate_of(unit))
        if unit in self._said:
            self._said[unit] = 0
        if memo.is_said or unit in self._said:
            self._memos.leave(gate_of(unit), Memo(is_said=True, until=memo.until))
        else:
            self._found.remove(unit)
            self._end(unit)

    def _end(self, unit: UnitName) -> None:
        self._memos.leave(gate_of(unit), BLANK)
        self._let_go(unit)

    def _let_go(self, unit: UnitName) -> None:
        self._undecided.pop(unit, None)
        self._desk.touch([unit])
