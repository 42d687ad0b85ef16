# SPDX-License-Identifier: LGPL-2.1-or-later
"""What PID 1 of the simulated machine keeps of a unit, and what it touches outside of itself."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from synod.base.ids import UnitName
from synod.model.unit_state import LocalUnit, hold_of
from synod.sim.machine.unit_files import Behaviour, UnitFile


@dataclass(slots=True, eq=False)
class Waiter:
    """A process of a template unit that asks the agent and exits with the answer."""

    unit: UnitName
    verb: str
    """place, want, release, reload or leave."""
    subject: UnitName
    deadline: int
    begun: int = 0
    is_alive: bool = True
    shown: str = ""


class Environment(Protocol):
    """What PID 1 touches outside of itself."""

    def exists(self, path: str) -> bool:
        """Whether a file below /run/synod exists."""

    def changed(self, unit: UnitName) -> None:
        """Take note of a signal: a unit's state, job or cgroup changed."""

    def job_new(self, unit: UnitName) -> None:
        """Take note of the signal JobNew."""

    def job_removed(self, unit: UnitName, result: str) -> None:
        """Take note of the signal JobRemoved, which is a change of the unit as well."""

    def ask(self, waiter: Waiter) -> None:
        """Let a waiter's process run."""

    def hang_up(self, waiter: Waiter) -> None:
        """Note that a waiter was killed."""

    def moved(self, unit: UnitName, old: str, new: str) -> None:
        """Take note of a change of ActiveState, at the moment at which it happens."""

    def populated(self, unit: UnitName, *, is_populated: bool) -> None:
        """Take note that the first process of a unit was started, or the last one ended."""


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
    reloads: int = 0
    life: int = 0
    """Grows whenever timers set earlier are void."""
    waiter: Waiter | None = None
    behaviour: Behaviour = field(default_factory=Behaviour)
    was_skipped: bool = False
    has_worked: bool = False

    def is_kept(self, exists: Callable[[str], bool]) -> bool:
        """Whether a condition keeps it from starting now."""
        file, self.has_worked = self.file, False
        self.was_skipped = self.behaviour.is_skipped or not all(map(exists, file.needs))
        self.was_skipped = self.was_skipped or (bool(file.needs_not) and all(map(exists, file.needs_not)))
        return self.was_skipped

    def is_over(self) -> bool:
        """Whether it has no more to do now that its start has succeeded."""
        self.has_worked = self.behaviour.is_brief
        return self.has_worked

    def reload(self, around: Environment, now: int) -> str:
        """Reload the unit, and let its hold pass that on where it has to; return the result of the job."""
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
            is_populated=self.is_populated,
            was_skipped=self.was_skipped,
            has_worked=self.has_worked,
        )
