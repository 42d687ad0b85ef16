# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the keeper remembers of a unit for as long as this node holds its grant."""

from dataclasses import dataclass

from synod.base.ids import Epoch


@dataclass(slots=True)
class Course:
    """One unit's way through its present grant, or through its present wish when it needs none."""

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
    was_up: bool = False
    is_released: bool = False
    failure: str = ""
    is_prepared: bool = False
    """Whether PID 1 was asked to load the unit before its turn."""
    is_unsure: bool = False
    """Whether PID 1 may never have taken the last job: nothing of it has been seen yet."""
    is_inherited: bool = False
    """Whether an earlier agent opened the gate, and this one has seen nothing of a start."""
