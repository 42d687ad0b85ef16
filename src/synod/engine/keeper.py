# SPDX-License-Identifier: LGPL-2.1-or-later
"""The keeper of this node's units: what the log allows and wants against what PID 1 shows.

Law 1: the gate of an exclusive unit is open only while this node holds its grant and the unit may start now.
Law 2: a grant is given back only after its gate is closed and nothing of the unit runs (safety rule 2.2).
Law 3: what a unit did by itself, or an administrator by a job, is never fought: it ends the grant, with the
       reason.
"""

from typing import Final

from synod.base.ids import Epoch, UnitName
from synod.base.messages import MessageId
from synod.engine.barriers import Barriers
from synod.engine.course import Course
from synod.engine.desk import EPOCH_NONE, Desk
from synod.engine.effects import Prepare, WriteGrant
from synod.engine.exports import Exports
from synod.engine.proposals import Proposals
from synod.engine.strays import Strays
from synod.engine.turns import Turns
from synod.engine.verdict import Judge
from synod.model import adoption
from synod.model.command import Desired, Ending, Release
from synod.model.rows import Grant, barred
from synod.model.unit import DOWN_JOBS, LocalUnit, hold_of

PRIORITY_WARNING: Final = 4
PRIORITY_NOTICE: Final = 5


class Keeper:
    """Starts, stops and gives back."""

    def __init__(
        self,
        desk: Desk,
        exports: Exports,
        barriers: Barriers,
        judge: Judge,
        proposals: Proposals,
        strays: Strays,
        turns: Turns,
        tried: dict[UnitName, Epoch],
    ) -> None:
        self._desk = desk
        self._exports = exports
        self._barriers = barriers
        self._judge = judge
        self._proposals = proposals
        self._strays = strays
        self._turns = turns
        self._courses = {unit: Course(epoch, was_tried=True) for unit, epoch in tried.items()}
        self._open = desk.gates
        self._open.update(tried)
        self._sources: dict[UnitName, str] = {}
        """What the open gates say of the node from which a unit comes: a later start must not look there."""
        self._wishes: dict[UnitName, int] = {}
        """Revision of the last wish carried out, of units without grants."""
        self._asked: dict[int, UnitName] = {}
        """Jobs of units without grants."""
        self._at_boot: dict[UnitName, bool] = {}
        self.only_here: dict[UnitName, int] = {}
        """Stops that could not be committed in time, with the revision they were said against."""

    def look(self, unit: UnitName) -> None:
        """Bring one unit of this node nearer to what is wanted."""
        spec = self._desk.spec(unit)
        if spec is None or unit not in self._desk.specs:
            self._part(unit)
        elif spec.is_exclusive:
            self._look_exclusive(unit)
        else:
            self._look_everywhere(unit)
        self._exports.look(unit)

    def _part(self, unit: UnitName) -> None:
        """Let go of a unit that is masked, or not annotated here any more, once nothing of it runs.

        Until then it runs under its grant, and under the fuse that goes with it.
        """
        desk = self._desk
        if not desk.are_units_read:
            return
        self._close(unit)
        grant = desk.grant(unit)
        if grant is None:
            self._courses.pop(unit, None)
            return
        course = self._course(unit, grant.epoch)
        if course.is_released or unit not in desk.local:
            return
        if desk.must_yield:
            self._stop(unit, course, desk.seen(unit))
        if desk.seen(unit).is_gone and course.job is None:
            self._release(unit, course, Ending.STOPPED, "not annotated here any more")

    # Units that need a grant

    def _look_exclusive(self, unit: UnitName) -> None:
        grant, seen = self._desk.grant(unit), self._desk.seen(unit)
        if grant is None:
            self._close(unit)
            self._courses.pop(unit, None)
            self._strays.look(unit, seen)
            return
        self._strays.forget(unit)
        course = self._course(unit, grant.epoch)
        if course.is_released:
            return
        self._end_turn(unit, grant, course, seen)
        if self._is_unwanted(unit, grant):
            self._take_down(unit, course, seen)
        elif self._desk.yields(unit) or self._judge.is_held(unit):
            # The grant is kept: the lease may come back before somebody else may have it, and so may the
            # unit that this one went down with.
            self._stop(unit, course, seen)
        elif not seen.is_gone or course.job is not None:
            self._accompany(unit, grant, course, seen)
        elif seen.load == "masked":
            self._close(unit)  # its annotation is gone at the next reading, and the grant goes with it
        elif course.was_tried or course.failure:
            self._ended(unit, course, seen)
        elif flaw := self._flaw(unit):
            self._release(unit, course, Ending.STOPPED, flaw)
        elif self._judge.may_start(unit) and self._turns.is_free(unit, grant):
            self._start(unit, grant, course)
        else:
            self._close(unit)
            self._prepare(unit, course)

    def _end_turn(self, unit: UnitName, grant: Grant, course: Course, seen: LocalUnit) -> None:
        """Let others start when the start of a unit is over, or will not come as things are."""
        is_idle = seen.is_gone and course.job is None
        if self._turns.has(unit, grant) and (seen.is_up or (is_idle and not self._judge.may_start(unit))):
            self._turns.end(unit, grant)

    def _flaw(self, unit: UnitName) -> str:
        """Say why a grant is given back unused; empty when it is good.

        The limit may have been lowered while it was on its way: of two grants one is not used. What ran on
        without its ticket and is down waits for that, and not here.
        """
        if self._is_in_conflict(unit):
            return "more copies have been granted than may run"
        return "it lacks a ticket" if self._desk.row(unit).lacks else ""

    def _is_in_conflict(self, unit: UnitName) -> bool:
        state = self._desk.state
        return bool(adoption.conflict(self._desk.row(unit), state.nodes, state.specs))

    def _course(self, unit: UnitName, epoch: Epoch) -> Course:
        course = self._courses.get(unit)
        if course is None or course.epoch != epoch:
            # The boot's own start was let past a closed gate, and news of that may be still to come.
            course = self._courses[unit] = Course(epoch, was_shut=self._at_boot.pop(unit, False))
        return course

    def _is_unwanted(self, unit: UnitName, grant: Grant) -> bool:
        row = self._desk.row(unit)
        is_going = self._desk.is_leaving or self._desk.is_stopping
        return grant.is_revoked or row.desired is not Desired.STARTED or is_going

    def _start(self, unit: UnitName, grant: Grant, course: Course) -> None:
        self._set_gate(unit, grant, is_open=True)
        if unit not in self._open:
            return
        self._barriers.paused.pop(unit, None)
        if unit in self.only_here:
            return
        course.was_tried, course.was_shut = True, False
        course.job = self._desk.run("start", unit)
        self._desk.report(
            MessageId.UNIT_STARTED, PRIORITY_NOTICE, f"Starting '{unit}', granted by the cluster.", unit
        )

    def _prepare(self, unit: UnitName, course: Course) -> None:
        if not course.is_prepared:
            course.is_prepared = True
            self._desk.put(Prepare(unit=unit))

    def _accompany(self, unit: UnitName, grant: Grant, course: Course, seen: LocalUnit) -> None:
        """Keep the gate of a unit that is up, on its way up, or on its way down.

        PID 1 may not have told yet of this node's jobs. Of too many copies one that ends stays down.
        """
        if seen.is_unclear:
            return  # it may be on its way down: the gate stays as it is until there is news
        course.is_unsure = course.is_unsure and seen.is_gone
        is_ending = seen.job == "stop" or (seen.is_down and not seen.job and course.job is None)
        if is_ending or course.is_being_stopped:
            # The next start waits at the gate until nothing is left of this one.
            self._close(unit)
        else:
            is_running = unit in self._open
            is_open = self._judge.may_start(unit, is_running=is_running) and not self._is_in_conflict(unit)
            self._set_gate(unit, grant, is_open=is_open and (is_running or self._turns.is_free(unit, grant)))
            if unit not in self._open:
                course.was_shut = True
            elif seen.is_up or seen.is_populated:
                course.was_shut = False
            course.was_tried = course.was_tried or seen.is_up or unit in self._open
            course.was_up = course.was_up or seen.is_up

    def _take_down(self, unit: UnitName, course: Course, seen: LocalUnit) -> None:
        self._stop(unit, course, seen)
        if seen.is_gone and course.job is None:
            self._release(unit, course, Ending.STOPPED, "stopped")

    def _stop(self, unit: UnitName, course: Course, seen: LocalUnit) -> None:
        self._close(unit)
        course.was_tried, course.failure = False, ""
        if seen.is_gone or seen.is_unclear or seen.job in DOWN_JOBS:
            return
        if seen.is_down:
            pass  # a start job waits at the gate, where it says what is wanted; leftovers heed no job
        elif course.job is not None or self._desk.is_stopping or unit in self._desk.defiant:
            pass
        elif self._barriers.is_clear(unit):
            # In a shutdown PID 1 has stop jobs of its own, ordered behind the drain: ours would wait for it.
            course.job, course.is_being_stopped = self._desk.stop(unit), True

    def _ended(self, unit: UnitName, course: Course, seen: LocalUnit) -> None:
        """Draw the conclusion from a unit that was tried and is down, though it is wanted."""
        self._close(unit)
        if unit in self.only_here:
            return
        if unit in self._barriers.paused or course.is_unsure:
            # Also a start that failed while its provider was going down: it is made again with the provider.
            course.was_tried, course.is_unsure, course.failure = False, False, ""
            self._desk.touch([unit])
        elif self._was_skipped(unit, course, seen):
            course.was_tried = course.was_shut = False
            self._desk.touch([unit])
        elif seen.active == "failed" or course.failure:
            self._failed(unit, course, seen)
        else:
            self._release(
                unit, course, Ending.FINISHED, "it is not running any more and nobody stopped it here"
            )

    def _failed(self, unit: UnitName, course: Course, seen: LocalUnit) -> None:
        """Give back what has failed; with OnUnitFailure=stop after what needs it is down.

        A stop job takes its hold down, and that asks for the barrier. Without a hold nobody counts on it.
        """
        if self._desk.row(unit).ends_when_failed and self._desk.seen(hold_of(unit)).is_up:
            course.job, course.is_being_stopped = self._desk.stop(unit), True
        else:
            self._release(unit, course, Ending.FAILED, course.failure or f"result '{seen.result}'")

    def _was_skipped(self, unit: UnitName, course: Course, seen: LocalUnit) -> bool:
        """Whether an automatic restart may have met a gate that was closed for the want of a provider.

        Or of a lease, which may be back meanwhile.
        """
        has_worked = seen.has_worked and not course.was_up  # a oneshot that is over before it is looked at
        is_clean = seen.active == "inactive" and not course.failure and not has_worked
        return is_clean and (course.was_shut or not self._judge.may_start(unit, is_running=True))

    def _release(self, unit: UnitName, course: Course, ending: Ending, reason: str) -> None:
        is_going = self._desk.is_leaving or self._desk.is_stopping
        if is_going and not self._desk.is_known_to_go:
            return  # given back now, the grant would come again
        if self._desk.is_in_doubt(unit):
            return  # it is looked at again when it was read
        course.is_released = True
        self._barriers.paused.pop(unit, None)
        self._desk.report(
            MessageId.UNIT_STOPPED, PRIORITY_NOTICE, f"'{unit}' is down ({ending}: {reason}).", unit
        )
        seen = self._desk.seen(unit)
        was_up = course.was_up or seen.has_worked
        command = Release(
            unit=unit, node=self._desk.me, epoch=course.epoch, ending=ending, reason=reason, was_up=was_up,
            was_skipped=seen.was_skipped and not was_up, has_worked=seen.has_worked and not course.was_up,
        )  # fmt: skip

        def settled(change: object) -> None:
            if change is None:
                course.is_released = False
                self._desk.touch([unit])

        self._proposals.put(command, settled)

    # Units that run everywhere

    def _look_everywhere(self, unit: UnitName) -> None:
        row, seen = self._desk.row(unit), self._desk.seen(unit)
        spec = self._desk.spec(unit)
        here = self._desk.state.nodes.get(self._desk.me)
        may_be_here = bool(spec and here and not barred(spec, here) and self._desk.is_settled)
        is_running = unit in self._open and not seen.is_gone and not seen.is_called
        is_lacking = any(row.lacks.values()) and not row.is_left_alone
        is_stopped = row.desired is Desired.STOPPED or is_lacking
        # What an earlier agent of this boot has seen to is not done twice; a rival waits for the rest.
        is_news = is_lacking or (is_stopped and self._judge.has_rival(unit))
        handled = self._wishes.get(unit, 0 if is_news else min(row.revision, self._desk.news_after or 0))
        is_going = is_stopped and row.revision > handled
        is_open = may_be_here and not is_going and self._judge.may_start(unit, is_running=is_running)
        own = self._desk.specs[unit]
        if own.is_exclusive or (seen.is_down and self._is_limited_elsewhere(unit)):
            # With a number in this node's own annotation even an automatic restart waits for a grant.
            is_open = False
        self._set_gate(unit, Grant(instance=0, node=self._desk.me, epoch=EPOCH_NONE), is_open=is_open)
        if not self._desk.is_settled or seen.is_unclear:
            return
        may_start = is_open and self._judge.may_start(unit)
        if unit in self._at_boot and may_start:
            del self._at_boot[unit]
            self._asked[self._desk.run("start", unit)] = unit
            return
        is_paused = unit in self._barriers.paused and not self._judge.is_held(unit)
        self._wishes.setdefault(unit, handled)
        if (row.revision <= handled and not is_paused) or unit in self._desk.defiant:
            return
        if is_stopped and seen.is_gone and self._desk.may_be_starting(unit):
            self._close(unit)  # a start may have passed that has not shown yet
        elif is_stopped:
            self._wishes[unit] = row.revision
            self._desk.touch([unit])
            self._barriers.paused.pop(unit, None)
            if not seen.is_gone and seen.job not in DOWN_JOBS:
                self._asked[self._desk.stop(unit)] = unit
        elif may_start and seen.is_gone:
            self._wishes[unit] = row.revision
            self._barriers.paused.pop(unit, None)
            self._asked[self._desk.run("start", unit)] = unit
        elif seen.is_up:
            self._wishes[unit] = row.revision

    def has_seen_to(self, unit: UnitName) -> bool:
        """Whether the last word on a unit that runs everywhere was carried out here."""
        return unit in self._wishes and self._wishes[unit] >= self._desk.row(unit).revision

    def _is_limited_elsewhere(self, unit: UnitName) -> bool:
        """Whether a node that annotates the unit anew allows a number of copies only (safety rule 7.1)."""
        state = self._desk.state
        return adoption.limit(self._desk.row(unit), state.nodes, state.specs) is not None

    # Gates

    @property
    def has_grants(self) -> bool:
        """Whether a gate may have to open at any moment."""
        return any(not course.is_released for course in self._courses.values())

    @property
    def is_holding(self) -> bool:
        """Whether an exclusive unit may be running here, whoever started it.

        It is one by this node's own annotation, by the one that counts, or by the grant under which it runs.
        """
        if any(epoch != EPOCH_NONE for epoch in self._open.values()):
            return True
        return self._desk.has_suspects or any(self._may_be_running(unit) for unit in self._courses)

    def _may_be_running(self, unit: UnitName) -> bool:
        desk = self._desk
        is_unread = unit not in desk.specs and unit not in desk.local
        return is_unread or not desk.seen(unit).is_still or desk.is_in_doubt(unit)

    def close_all(self) -> bool:
        """Close every gate; return whether a start may have passed one that has not shown yet."""
        for unit in list(self._open):
            self._close(unit)
        return self._desk.has_doubts

    def _set_gate(self, unit: UnitName, grant: Grant, *, is_open: bool) -> None:
        if is_open and grant.epoch != EPOCH_NONE:
            is_open = self._desk.may_open and (unit in self._open or self._desk.is_told(unit))
        if not is_open:
            self._close(unit)
            return
        source = self._desk.row(unit).source_of(grant)
        if self._open.get(unit) != grant.epoch or self._sources.get(unit, "") != source:
            self._open[unit], self._sources[unit] = grant.epoch, source
            self._desk.put(
                WriteGrant(unit=unit, instance=grant.instance, epoch=grant.epoch, source=source)
            )

    def _close(self, unit: UnitName) -> None:
        self._sources.pop(unit, None)
        if self._open.pop(unit, None) is not None:
            self._desk.close(unit)

    def is_open(self, unit: UnitName) -> bool:
        """Whether the gate of a unit is open."""
        return unit in self._open

    def is_starting(self, unit: UnitName) -> bool:
        """Whether a start of an exclusive unit is under way that nobody asked for but the keeper."""
        course = self._courses.get(unit)
        return course is not None and course.job is not None and not course.is_being_stopped

    def wanted_at_boot(self, unit: UnitName) -> None:
        """Remember that PID 1 wanted a unit before the cluster could answer."""
        self._at_boot[unit] = True

    def forgive(self, unit: UnitName) -> None:
        """Forget a stop that somebody else's later word has overtaken."""
        self.only_here.pop(unit, None)
        course = self._courses.get(unit)
        if course is not None:
            course.was_tried = False
        self._desk.touch([unit])

    def resists(self, unit: UnitName) -> None:
        """Note that a unit may run on after a stop job: what was wanted of it is not done yet."""
        if unit in self._wishes:
            self._wishes[unit] = self._desk.row(unit).revision - 1

    def job_done(self, job: int, result: str, text: str, unit: UnitName) -> None:
        """Note that a job of the keeper ended, or that PID 1 may never have taken it."""
        asked = self._asked.pop(job, None)
        if result == "unknown":
            self._exports.job_lost(job)
        has_failed = result in ("failed", "timeout") and self._desk.seen(unit).is_up
        if asked is not None and (result == "unknown" or has_failed):
            self.resists(asked)
        course = self._courses.get(unit)
        if course is None or course.job != job:
            return
        course.job, course.is_being_stopped = None, False
        course.is_unsure = result == "unknown"
        if result in ("failed", "timeout", "dependency", "error") and self._desk.seen(unit).is_gone:
            course.failure = text or f"its start job ended with result '{result}'"
            if self._desk.seen(unit).active == "failed":
                course.failure = f"result '{self._desk.seen(unit).result}'"
