# SPDX-License-Identifier: LGPL-2.1-or-later
"""The simulated PID 1's state of a unit, and its interface to the rest of the machine."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from synod.base.ids import UnitName
from synod.model.unit_state import DOWN_STATES, LocalUnit, hold_of
from synod.sim.machine.unit_files import Behaviour, UnitFile


@dataclass(slots=True, eq=False)
class Waiter:
    """The process of a template unit, which sends a request to the agent and exits with the reply."""

    unit: UnitName
    verb: str
    """place, want, release, reload or leave."""
    subject: UnitName
    deadline: int
    begun: int = 0
    is_alive: bool = True
    shown: str = ""


class Environment(Protocol):
    """The interface through which PID 1 reaches the rest of the machine."""

    def exists(self, path: str) -> bool:
        """Whether a file below /run/synod exists."""

    def changed(self, unit: UnitName) -> None:
        """Handle the signal that a unit's state, job or control group has changed."""

    def job_new(self, unit: UnitName) -> None:
        """Handle the signal JobNew."""

    def job_removed(self, unit: UnitName, result: str) -> None:
        """Handle the signal JobRemoved, which also counts as a change of the unit."""

    def ask(self, waiter: Waiter) -> None:
        """Let a waiter's process run."""

    def hang_up(self, waiter: Waiter) -> None:
        """Note that a waiter was killed."""

    def moved(self, unit: UnitName, old: str, new: str) -> None:
        """Handle a change of ActiveState, without the delay of a signal."""

    def populated(self, unit: UnitName, *, is_populated: bool) -> None:
        """Handle the start of a unit's first process, or the end of its last process."""


@dataclass(slots=True)
class Unit:
    """One loaded unit."""

    file: UnitFile
    active: str = "inactive"
    sub: str = "dead"
    result: str = "success"
    is_populated: bool = False
    runs: int = 0
    """How often its process was started."""
    runs_at_reset: int = 0
    started_at: int = 0
    """When it was last started, on the machine's clock."""
    reloads: int = 0
    life: int = 0
    """A counter that is incremented to cancel the unit's pending timers."""
    waiter: Waiter | None = None
    behaviour: Behaviour = field(default_factory=Behaviour)
    was_skipped: bool = False
    has_worked: bool = False
    is_inert: bool = False
    overdue: list[Callable[[], None]] = field(default_factory=list)
    """What its processes would have done while they were frozen."""

    @property
    def has_invocation_link(self) -> bool:
        """Whether /run/systemd/units has its link, which PID 1 removes whenever the unit goes down."""
        return self.active not in DOWN_STATES and self.sub != "auto-restart"

    def is_kept(self, exists: Callable[[str], bool], *, is_waived: bool) -> bool:
        """Evaluate the unit's conditions, record the result, and return whether its start is skipped."""
        file, self.has_worked = self.file, False
        self.was_skipped = self.behaviour.is_skipped or not (is_waived or all(map(exists, file.needs)))
        self.was_skipped = self.was_skipped or (bool(file.needs_not) and all(map(exists, file.needs_not)))
        return self.was_skipped

    def is_over(self) -> bool:
        """Record a successful start, and return whether the unit ends with it, like a oneshot."""
        self.has_worked = self.behaviour.is_brief
        return self.has_worked

    def reload(self, around: Environment, now: int) -> str:
        """Reload the unit, and let its hold propagate the reload if needed; return the job's result."""
        if self.active != "active":
            return "failed"
        self.reloads += 1
        if self.file.passes_reload:
            name = self.file.unit
            around.ask(Waiter(hold_of(name), "reload", name, now + self.file.timeout_usec))
        return "done"

    def show(self, job: str) -> LocalUnit:
        """Return the unit as D-Bus would show it, with the type of its job."""
        return LocalUnit(
            unit=self.file.unit,
            active=self.active,
            sub=self.sub,
            job=job,
            result=self.result,
            status_text=self.behaviour.status_text if self.active == "failed" else "",
            is_populated=self.is_populated,
            was_skipped=self.was_skipped,
            has_worked=self.has_worked,
            is_stop_incomplete=self.active == "failed" and self.behaviour.has_stop_command,
            is_failed_oneshot=self.active == "failed" and self.behaviour.is_brief,
            is_inert=self.is_inert,
            is_batch=self.behaviour.is_brief,
        )
