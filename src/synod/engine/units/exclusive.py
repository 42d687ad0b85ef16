# SPDX-License-Identifier: LGPL-2.1-or-later
"""The keeper of this node's units: what the log allows and wants against what PID 1 shows.

Law 1: the gate of an exclusive unit is open only while this node holds its grant and the unit may start now.
Law 2: a grant is given back only after its gate is closed and nothing of the unit runs (safety rule 2.2).
Law 3: what a unit did by itself, or an administrator by a job, is never fought: it ends the grant, with the
       reason.
"""

from collections.abc import Container, Iterator
from typing import Final

from synod.base.ids import Epoch, UnitName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import Memos
from synod.engine.context.view import EPOCH_NONE, Desk
from synod.engine.dependencies.publisher import Exports
from synod.engine.dependencies.start_check import Judge
from synod.engine.dependencies.stop_barrier import Barriers
from synod.engine.protocol.effects import Prepare
from synod.engine.units.exclusive_state import Course, inherited
from synod.engine.units.gates import Gates, Turns
from synod.engine.units.per_node import Everywhere
from synod.engine.units.rogue import Strays
from synod.model import adoption
from synod.model.commands import Desired, Ending, Release
from synod.model.rows import Grant
from synod.model.saved_state import Memo
from synod.model.unit_state import AUTO_RESTART, DOWN_JOBS, UP_STATES, LocalUnit, hold_of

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
        memos: Memos,
    ) -> None:
        self._desk = desk
        self._exports = exports
        self._barriers = barriers
        self._judge = judge
        self._proposals = proposals
        self._strays = strays
        self._turns = turns
        self._memos = memos
        self._courses = inherited(desk.me, tried, memos.of_subjects)
        barriers.paused.update({unit: memo.cause for unit, memo in memos.kept.items() if memo.cause})
        self._gates = Gates(desk, proposals, tried)
        self.everywhere: Final = Everywhere(desk, self._gates, barriers, judge, memos)
        self.only_here: dict[UnitName, int] = {}
        """Stops that could not be committed in time, with the revision they were said against."""
        self.replaced: Final[dict[UnitName, Usec]] = {}
        """Stops in the log whose job has given way to another, and until when its gate may take to ask."""
        self.undecided: Final[list[Container[UnitName]]] = []
        """Starts that may have been called off, from each part that can tell; it touches what it lets go."""

    def look(self, unit: UnitName) -> None:
        """Bring one unit of this node nearer to what is wanted."""
        spec = self._desk.spec(unit)
        if unit in self._barriers.paused and self._is_back(unit):
            del self._barriers.paused[unit]
        if spec is None or unit not in self._desk.specs:
            self._part(unit)
        elif spec.is_exclusive:
            self._look_exclusive(unit)
            self._remember(unit)
        else:
            self._courses.pop(unit, None)
            self.everywhere.look(unit)
        self._exports.look(unit)

    def _remember(self, unit: UnitName) -> None:
        """Bring the memo of an exclusive unit up to date."""
        course, known = self._courses.get(unit), self._memos.of(unit)
        ending = course.ending if course is not None else None
        cause = self._barriers.paused.get(unit)
        is_owed = course.is_unsure if course is not None else unit in self.everywhere.owed
        begun = course.epoch if course is not None and course.has_begun else EPOCH_NONE
        is_new = (cause, is_owed, begun) != (known.cause, known.is_owed, known.begun)
        if is_new or ending is not known.ending:
            memo = Memo(revision=known.revision, cause=cause, is_owed=is_owed, ending=ending, begun=begun)
            self._memos.leave(unit, memo)

    def _is_back(self, unit: UnitName) -> bool:
        """Whether what went down with a provider runs again, whoever has started it."""
        seen = self._desk.seen(unit)
        is_going = self._desk.is_own_stop(unit) or self._barriers.paused[unit] in self._barriers.going
        return not (seen.is_down or seen.is_unclear or is_going) and self._judge.may_start(unit)

    def _part(self, unit: UnitName) -> None:
        """Let go of a unit that is masked, or not annotated here any more, once nothing of it runs.

        Until then it runs under its grant, and under the fuse that goes with it.
        """
        desk = self._desk
        if not desk.are_units_read:
            return
        self._gates.close(unit)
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
            self._gates.close(unit)
            self._courses.pop(unit, None)
            self._strays.look(unit, seen)
            return
        self._strays.forget(unit)
        course = self._course(unit, grant.epoch)
        if course.is_released:
            return
        self._end_turn(unit, grant, seen)
        if self._is_unwanted(unit, grant):
            self._take_down(unit, course, seen)
        elif self._desk.yields(unit) or self._judge.is_held(unit):
            # The grant is kept: the lease may come back before somebody else may have it, and so may the
            # unit that this one went down with.
            self._stop(unit, course, seen)
        elif not seen.is_gone or course.job is not None:
            self._accompany(unit, grant, course, seen)
        elif seen.load == "masked":
            self._gates.close(unit)  # its annotation is gone at the next reading, and the grant goes with it
        elif course.was_tried or course.failure:
            self._ended(unit, course, seen)
        elif flaw := self._flaw(unit):
            self._release(unit, course, Ending.STOPPED, flaw)
        elif self._judge.may_start(unit) and self._turns.is_free(unit, grant):
            self._start(unit, grant, course)
        else:
            self._gates.close(unit)
            self._prepare(unit, course)

    def _end_turn(self, unit: UnitName, grant: Grant, seen: LocalUnit) -> None:
        """Let others start when the start of a unit is over, or will not come as things are."""
        is_idle = seen.is_still and not (self.is_open(unit) or self._desk.is_in_doubt(unit))  # jobs or not
        is_over = seen.is_up or (seen.sub == AUTO_RESTART and self.is_open(unit))
        if self._turns.has(unit, grant) and (is_over or (is_idle and self._judge.is_kept_down(unit))):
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
        self.everywhere.forget(unit)
        course = self._courses.get(unit)
        if course is None or course.epoch != epoch:
            course = self._courses[unit] = Course(epoch, word=self._desk.row(unit).revision)
        return course

    def _is_unwanted(self, unit: UnitName, grant: Grant) -> bool:
        row = self._desk.row(unit)
        is_going = self._desk.is_leaving or self._desk.is_stopping
        return grant.is_revoked or row.desired is not Desired.STARTED or is_going

    def _awaits_word(self, unit: UnitName) -> bool:
        """Whether somebody may have stopped a unit here, and the log does not know of it."""
        return unit in self.only_here or any(unit in units for units in self.undecided)

    def _start(self, unit: UnitName, grant: Grant, course: Course) -> None:
        course.is_unsure = self._desk.seen(hold_of(unit)).is_up or self._desk.seen(unit).has_failed
        self._remember(unit)  # before the gate opens
        self._gates.set(unit, grant, is_open=True)
        if unit not in self._desk.gates:
            return
        self._barriers.paused.pop(unit, None)
        if self._awaits_word(unit):
            return
        course.was_tried, course.was_shut, course.is_overdue = True, False, False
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
        course.is_unsure, course.is_inherited = course.is_unsure and seen.is_gone, False
        course.ending = course.ending if course.is_being_stopped else None
        is_ending = seen.job == "stop" or (seen.is_down and not seen.job and course.job is None)
        if is_ending or course.is_being_stopped:
            # The next start waits at the gate until nothing is left of this one.
            self._gates.close(unit)
        else:
            is_running = unit in self._desk.gates
            is_open = self._judge.may_start(unit, is_running=is_running) and not self._is_in_conflict(unit)
            is_open = is_open and (is_running or seen.is_up or self._turns.is_free(unit, grant))
            self._gates.set(unit, grant, is_open=is_open)
            if unit not in self._desk.gates:
                course.was_shut = True
            elif seen.is_up or seen.is_populated:
                course.was_shut = course.is_overdue = False
            elif not is_running and seen.is_down:
                course.is_overdue = True
            course.was_tried = course.was_tried or seen.is_up or unit in self._desk.gates
            course.was_up = course.was_up or seen.is_up
        course.follow(seen)

    def _take_down(self, unit: UnitName, course: Course, seen: LocalUnit) -> None:
        told = self._desk.row(unit).observed.get(self._desk.me)  # by the agent before this one, perhaps
        course.was_up = course.was_up or seen.is_up or told in UP_STATES
        self._stop(unit, course, seen)
        if course.is_overtaken(self._desk.row(unit), seen) and not self._desk.is_stopping:
            course.job, course.is_being_stopped = self._desk.stop(unit), True
        # A start at the closed gate of what is to run elsewhere waits for that, as on any other node.
        is_parked = seen.is_still and seen.job == "start" and self._desk.row(unit).is_wanted
        if (seen.is_gone or is_parked) and course.job is None:
            self._release(unit, course, Ending.STOPPED, "stopped")

    def _stop(self, unit: UnitName, course: Course, seen: LocalUnit) -> None:
        self._gates.close(unit)
        course.begin_anew()
        if seen.is_gone or seen.is_unclear or seen.job in DOWN_JOBS:
            return
        is_new = unit in self.replaced and not (self._desk.row(unit).is_wanted or self._desk.yields(unit))
        if seen.is_down or (seen.job == "start" and (seen.active == "deactivating" or is_new)):
            pass  # a start job waits at the gate, where it says what is wanted; leftovers heed no job
        elif course.job is not None or self._desk.is_stopping or unit in self._desk.defiant:
            pass
        elif self._barriers.is_clear(unit):
            # In a shutdown PID 1 has stop jobs of its own, ordered behind the drain: ours would wait for it.
            course.job, course.is_being_stopped = self._desk.stop(unit), True

    def _ended(self, unit: UnitName, course: Course, seen: LocalUnit) -> None:
        """Draw the conclusion from a unit that was tried and is down, though it is wanted."""
        if not self._awaits_word(unit):
            self._conclude(unit, course, seen)
            self._remember(unit)  # first: behind a closed gate the next agent would start it again
        self._gates.close(unit)
        if self._awaits_word(unit) or course.ending is None:
            return
        has_failed = course.ending.ending is Ending.FAILED
        if has_failed and self._desk.row(unit).ends_when_failed and self._desk.seen(hold_of(unit)).is_up:
            # OnUnitFailure=stop: a stop job takes its hold down, and that asks for the barrier.
            course.job, course.is_being_stopped = self._desk.stop(unit), True
        else:
            self._give_back(course, course.ending)

    def _conclude(self, unit: UnitName, course: Course, seen: LocalUnit) -> None:
        """Say how a unit has ended, or have it started again."""
        is_lost = course.is_inherited and not course.has_begun and self._has_left_no_trace(unit, seen)
        if unit in self._barriers.paused or course.is_unsure or is_lost:
            # Also a start that failed while its provider was going down: it is made again with the provider.
            course.begin_anew()
            course.is_unsure = False
            self._desk.touch([unit])
        elif course.ending is not None:
            pass
        elif self._was_skipped(unit, course, seen):
            course.begin_anew()
            course.was_shut = course.is_overdue = False
            self._desk.touch([unit])
        elif course.has_failed(seen):
            reason = course.failure or f"result '{seen.result}'"
            course.ending = self._proof(unit, course, Ending.FAILED, reason)
        else:
            reason = "it is not running any more and nobody stopped it here"
            course.ending = self._proof(unit, course, Ending.FINISHED, reason)
        course.is_inherited = False

    def _has_left_no_trace(self, unit: UnitName, seen: LocalUnit) -> bool:
        """Whether the agent that opened a gate may have ended before PID 1 had its start job.

        A start leaves its hold behind: active when the unit ended by itself, failed after a stop job that no
        agent has heard of.
        """
        hold = self._desk.seen(hold_of(unit))
        return seen.active == hold.active == "inactive" and not hold.job

    def _has_worked(self, unit: UnitName, course: Course, seen: LocalUnit) -> bool:
        """Whether a oneshot is over that was never seen to be up.

        PID 1 tells that to whoever listens at that moment; of an end that no agent saw, the hold tells.
        """
        desk = self._desk
        is_over = course.is_inherited and seen.active == "inactive" and not seen.was_skipped
        is_over = is_over and desk.seen(hold_of(unit)).is_up and not desk.row(unit).has_been_up
        return (seen.has_worked or is_over) and not course.was_up

    def _was_skipped(self, unit: UnitName, course: Course, seen: LocalUnit) -> bool:
        """Whether a start may have met a gate that was closed for the want of something.

        That is a grant, a provider or a lease, and may be there meanwhile.
        """
        has_worked = self._has_worked(unit, course, seen)
        is_clean = not course.has_failed(seen) and not has_worked
        # A new agent has no lease at first.
        was_closed = course.was_shut or course.is_overdue or (course.is_inherited and seen.was_skipped)
        return is_clean and (was_closed or not self._judge.may_start(unit, is_running=True))

    def _release(self, unit: UnitName, course: Course, ending: Ending, reason: str) -> None:
        self._give_back(course, self._proof(unit, course, ending, reason))

    def _proof(self, unit: UnitName, course: Course, ending: Ending, reason: str) -> Release:
        seen = self._desk.seen(unit)
        has_worked = self._has_worked(unit, course, seen)
        was_up = course.was_up or has_worked
        return Release(
            unit=unit, node=self._desk.me, epoch=course.epoch, ending=ending, reason=reason, was_up=was_up,
            was_skipped=seen.was_skipped and not was_up, has_worked=has_worked,
            is_unclean=course.is_unclean(ending, seen),
        )  # fmt: skip

    def _give_back(self, course: Course, proof: Release) -> None:
        unit, is_going = proof.unit, self._desk.is_leaving or self._desk.is_stopping
        if is_going and not self._desk.is_known_to_go:
            return  # given back now, the grant would come again
        if self._desk.is_in_doubt(unit):
            return  # it is looked at again when it was read
        course.is_released = True
        self._barriers.paused.pop(unit, None)
        text = f"'{unit}' is down ({proof.ending}: {proof.reason})."
        self._desk.report(MessageId.UNIT_STOPPED, PRIORITY_NOTICE, text, unit)

        def settled(change: object) -> None:
            if change is None:
                course.is_released = False
                self._desk.touch([unit])

        self._proposals.put(proof, settled)

    # What others ask and tell

    def granted(self) -> Iterator[UnitName]:
        """Name the units whose gates may have to open at any moment."""
        return (unit for unit, course in self._courses.items() if not course.is_released)

    @property
    def is_holding(self) -> bool:
        """Whether an exclusive unit may be running here, whoever started it.

        It is one by this node's own annotation, by the one that counts, or by the grant under which it runs.
        """
        if any(epoch != EPOCH_NONE for epoch in self._desk.gates.values()):
            return True
        return self._desk.has_suspects or any(self._may_be_running(unit) for unit in self._courses)

    def _may_be_running(self, unit: UnitName) -> bool:
        desk = self._desk
        is_unread = unit not in desk.specs and unit not in desk.local
        return is_unread or not desk.seen(unit).is_still or desk.is_in_doubt(unit)

    def close_all(self) -> bool:
        """Close every gate; return whether a start may have passed one that has not shown yet."""
        for unit in list(self._desk.gates):
            self._gates.close(unit)
        return self._desk.has_doubts

    def is_open(self, unit: UnitName) -> bool:
        """Whether the gate of a unit is open."""
        return unit in self._desk.gates

    def passed(self, unit: UnitName) -> None:
        """Note that a start has waited at the gate until it was open."""
        if unit in self._courses:
            self._courses[unit].is_overdue = False

    def is_starting(self, unit: UnitName) -> bool:
        """Whether a start of an exclusive unit is under way that nobody asked for but the keeper."""
        course = self._courses.get(unit)
        return course is not None and course.job is not None and not course.is_being_stopped

    def forgive(self, unit: UnitName) -> None:
        """Forget a stop that a later word has overtaken, or may: what it takes down has not ended."""
        course = self._courses.get(unit)
        if course is not None:
            course.begin_anew()
        self._desk.touch([unit])

    def job_done(self, job: int, result: str, text: str, unit: UnitName) -> None:
        """Note that a job of the keeper ended, or that PID 1 may never have taken it."""
        self.everywhere.job_done(job, result, unit)
        if result == "unknown":
            self._exports.job_lost(job)
        course = self._courses.get(unit)
        if course is None or course.job != job:
            return
        course.job, course.is_being_stopped = None, False
        course.is_unsure = result == "unknown"
        if result in ("failed", "timeout", "dependency", "error") and self._desk.seen(unit).is_gone:
            course.failure = text or f"its start job ended with result '{result}'"
            if self._desk.seen(unit).active == "failed":
                course.failure = f"result '{self._desk.seen(unit).result}'"
