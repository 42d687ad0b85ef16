# SPDX-License-Identifier: LGPL-2.1-or-later
"""How the jobs of a unit went, from the signals of PID 1: it forgets a unit that has done its work.

The agent's watch and the simulator's keep the same tally: the engine is tried on what it will be told.
"""

from dataclasses import dataclass

from synod.model.unit import DOWN_STATES


@dataclass(slots=True)
class Tally:
    """What one agent has heard of one unit."""

    is_alive: bool | None = None
    """Whether anything of it was going on, as far as was last heard; None before the first news."""
    has_begun: bool = False
    """Whether a signal has shown it up, or on its way up, since its last job ended."""
    has_risen: bool = False
    """Whether it came from being down in that time."""
    has_sunk: bool = False
    """Whether it was deactivating in that time."""
    has_run: bool = True
    """Whether it had begun between its last two jobs, as far as is known; else a condition skipped it."""
    has_worked: bool = False
    """The same, and the job was a start that went well."""
    jobs_done: int = 0
    was_unclean: bool = False
    """Whether it was left failed when it went down last: in a restart only a signal shows that."""
    signals: int = 0
    """How many changes were heard of."""

    def waits(self) -> None:
        """Note that it is down with a start job, by a read that is newer than all signals.

        What had begun is then the run that the first half of a restart has ended.
        """
        self.has_begun = self.has_risen = False

    def read(self, active: str) -> None:
        """Take the ActiveState that was read; a signal may be newer."""
        if self.is_alive is None:
            self.is_alive = active not in DOWN_STATES
            self.has_begun = self.has_sunk = active == "deactivating"  # no condition has skipped that

    def changed(self, active: str, *, is_restarting: bool) -> None:
        """Take the signal PropertiesChanged; a restart is "activating" before its conditions are checked."""
        self.signals += 1
        if active == "deactivating":
            self.read(active)
        is_up = active in ("active", "activating") and not is_restarting
        self.has_begun = (self.has_begun or is_up) and not is_restarting
        self.has_risen = self.has_risen or (is_up and not self.is_alive)
        self.has_sunk = self.has_sunk or active == "deactivating"
        if self.is_alive and active in DOWN_STATES:
            self.was_unclean = active == "failed"
        self.is_alive = active not in DOWN_STATES and not is_restarting

    def job_removed(self, result: str) -> None:
        """Take the result of the signal JobRemoved, which does not tell the type of the job."""
        is_stop = self.has_sunk and not self.has_risen
        self.has_run, self.has_worked = self.has_begun, self.has_begun and result == "done" and not is_stop
        self.has_begun = self.has_risen = self.has_sunk = False
        self.jobs_done += result == "done"

    def was_skipped(self) -> None:
        """Note that a condition has skipped the last start before the first signal."""
        self.has_run = self.has_worked  # unless another one was seen to its end meanwhile
