# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the keeper remembers of a unit for as long as this node holds its grant."""

from collections.abc import Mapping
from dataclasses import dataclass

from synod.base.ids import Epoch, NodeName, UnitName
from synod.engine.context.view import EPOCH_NONE
from synod.model.commands import Desired, Release, StopReason
from synod.model.rows import Row
from synod.model.saved_state import SavedExclusiveRun, SavedRun
from synod.model.unit_state import MOVING_STATES, RESTART_JOBS, LocalUnit


@dataclass(slots=True)
class ExclusiveRun:
    """One unit's way through its present grant; while there is one, the node needs its fuse."""

    epoch: Epoch
    was_tried: bool = False
    """Whether the gate was opened for it: from then on, being down means that it ended."""
    job: int | None = None
    """The start or stop job under way that the keeper asked for."""
    is_being_stopped: bool = False
    """Whether that job is a stop: what follows from it is nobody else's doing."""
    was_shut: bool = False
    """Whether the gate was closed, for the want of something, over a unit that runs or starts: PID 1 may
    have skipped a start since. Closed behind a stop job it has skipped nothing.
    """
    is_overdue: bool = False
    """Whether the gate was opened for a start that is not known to have waited for it. PID 1 may have
    skipped that a moment before: at boot, or when the unit ran elsewhere, nothing waits.
    """
    has_begun: bool = False
    """Whether it was seen on its way up or down in this try, where no hold would tell of that; or up behind
    a closed gate, which looks as if it had never been started.
    """
    word: int = 0
    """The entry of the last stop that this node has heard of, or a later one."""
    was_up: bool = False
    was_moving: bool = False
    """Whether it was seen on its way up or down in any try: a failure is not that of an earlier grant."""
    is_released: bool = False
    failure: str = ""
    is_prepared: bool = False
    """Whether PID 1 was asked to load the unit before its turn."""
    is_unsure: bool = False
    """Whether PID 1 may never have taken the last job, and nothing would show it: the call had no answer,
    or the hold, or a failure, is still that of the run before.
    """
    is_inherited: bool = False
    """Whether an earlier agent opened the gate, and this one has seen nothing of a start."""
    ending: Release | None = None
    """How it has ended by itself: what the log is to be told."""

    def follow(self, seen: LocalUnit) -> None:
        """Note whether the next agent may take it for an end, if it finds the unit down."""
        is_moving = seen.active in MOVING_STATES
        self.was_moving = self.was_moving or is_moving
        is_free = self.was_tried and not self.was_shut and not seen.is_up
        is_shut_in = self.was_tried and self.was_shut and seen.is_up
        self.has_begun = is_shut_in or (is_free and (self.has_begun or is_moving))

    def has_failed(self, seen: LocalUnit) -> bool:
        """Whether a unit that is down failed in this try: a start that is skipped leaves an old failure."""
        is_old = seen.was_skipped and not self.was_up
        return bool(self.failure) or (seen.active == "failed" and not is_old)

    def is_unclean(self, ending: StopReason, seen: LocalUnit) -> bool:
        """Whether a stop has left the unit failed."""
        return ending is StopReason.STOPPED and seen.active == "failed" and (self.was_up or self.was_moving)

    def is_overtaken(self, row: Row, seen: LocalUnit) -> bool:
        """Note the log's word; return whether it is a stop that has come in the middle of a restart.

        The second half of that would ask at the gate, and pass for a later wish.
        """
        if row.desired is not Desired.STOPPED or row.revision == self.word or seen.is_unclear:
            return False
        self.word = row.revision
        return seen.job in RESTART_JOBS and self.job is None

    def begin_anew(self) -> None:
        """Forget the last try: that the unit is down does not mean that it has ended."""
        self.was_tried, self.is_inherited, self.failure, self.ending = False, False, "", None
        self.has_begun = False


def inherited(
    node: NodeName, gates: Mapping[UnitName, Epoch], saved: Mapping[UnitName, SavedRun]
) -> dict[UnitName, ExclusiveRun]:
    """Return how far an earlier agent has got, by the gates that it left open and by its memos."""
    granted = {unit: epoch for unit, epoch in gates.items() if epoch != EPOCH_NONE}
    courses = {
        unit: ExclusiveRun(epoch, was_tried=True, is_inherited=True) for unit, epoch in granted.items()
    }
    for unit, record in saved.items():
        begun = record.begun_epoch if isinstance(record, SavedExclusiveRun) else EPOCH_NONE
        if begun and gates.get(unit, begun) == begun:
            courses[unit] = ExclusiveRun(begun, was_tried=True, is_inherited=True, has_begun=True)
        if record.is_start_pending and unit in courses:
            courses[unit].is_unsure = True
        ending = record.release if isinstance(record, SavedExclusiveRun) else None
        if ending is None or (ending.unit, ending.node) != (unit, node):
            continue  # one that was copied here would give back the grant of a copy that may run
        if gates.get(unit, ending.epoch) == ending.epoch:
            courses[unit] = ExclusiveRun(ending.epoch, was_tried=True, ending=ending)
    return courses
