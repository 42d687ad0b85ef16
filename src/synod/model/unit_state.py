# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit's local state in systemd's terms, the names of its helper units, and a tally of its jobs.

Job results are tallied from PID 1's signals, because PID 1 unloads a unit that has finished. The agent and
the simulator share the tally, so the engine is tested with the same input that it gets in production.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName

UP_STATES: Final = ("active", "reloading", "refreshing")
"""ActiveState values under which a unit does its work (systemctl(1), "is-active")."""
DOWN_STATES: Final = ("inactive", "failed")
"""Those under which it does nothing."""
MOVING_STATES: Final = ("activating", "deactivating")
AUTO_RESTART: Final = "auto-restart"
"""SubState of a service between its end and the next try of Restart=: it is activating, but has no job."""
RESTART_JOBS: Final = ("restart", "try-restart")
DOWN_JOBS: Final = ("stop", *RESTART_JOBS)
"""Jobs that take a unit down first, whatever comes after that."""
DRAIN: Final = UnitName("synod-drain.service")
"""The service whose stop job is the first one of a shutdown."""

_UNCLEAR: Final = "unknown"
_TEMPLATES: Final = (
    "synod-hold@", "synod-mirror@", "synod-bound@", "synod-gate@", "synod-await@", "synod-pending@",
)  # fmt: skip


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalUnit:
    """One unit as PID 1 of this node reports it."""

    unit: UnitName
    load: str = "loaded"
    """LoadState: loaded, not-found, masked, bad-setting, error."""
    active: str = "inactive"
    sub: str = "dead"
    job: str = ""
    """Type of the queued or running job, such as start, stop, restart; empty when there is none."""
    result: str = "success"
    """Result of the last run, such as exit-code or timeout; says why a unit failed."""
    is_populated: bool = False
    """Whether the unit's cgroup still holds a process."""
    was_skipped: bool = False
    """Whether a condition of the unit's own has kept it from running when it was started last."""
    has_worked: bool = False
    """Whether its last start went well; that of a oneshot does without it ever being active."""
    jobs_done: int = 0
    """Grows with each job that ends well, where news may skip states: a restart may be too fast for it."""
    was_unclean: bool = False
    """Whether the run before this one ended in a failure, of a unit that is not down."""

    @property
    def is_unclear(self) -> bool:
        """Whether PID 1 could not be asked; there will be news as soon as it can."""
        return self.active == _UNCLEAR

    @property
    def is_up(self) -> bool:
        """Whether the unit does its work and no job is about to change that."""
        return self.active in UP_STATES and self.job not in DOWN_JOBS

    @property
    def is_down(self) -> bool:
        """Whether it does nothing now; a job may be about to change that, and processes may be left."""
        return self.active in DOWN_STATES

    @property
    def is_called(self) -> bool:
        """Whether somebody wants a start, also as the second half of a restart, that has not begun."""
        is_at_rest = self.active in UP_STATES or self.is_down  # a restart by Restart= comes between the two
        return is_at_rest and self.job in ("start", "restart", "try-restart")

    @property
    def has_failed(self) -> bool:
        """Whether its last run ended in a failure, be it that systemd starts it again."""
        # auto-restart, and since systemd 254 auto-restart-queued
        is_restarting = self.sub.startswith(AUTO_RESTART)
        return self.active == "failed" or (is_restarting and self.result != "success")

    @property
    def is_still(self) -> bool:
        """Whether nothing of the unit runs; a job may wait to start it."""
        return self.is_down and not self.is_populated

    @property
    def is_gone(self) -> bool:
        """Whether nothing of the unit runs and nothing will: the clean stop of safety rule 2.2."""
        return self.is_still and not self.job


def unclear(unit: UnitName) -> LocalUnit:
    """Return a unit that cannot be read now: neither up nor down, with a job or without."""
    return LocalUnit(unit=unit, active=_UNCLEAR, sub=_UNCLEAR, job=_UNCLEAR)


def mirror_of(unit: UnitName) -> UnitName:
    """Name the target that stands for a provider while it is exported anywhere."""
    return UnitName(f"synod-mirror@{unit}.target")


def bound_of(unit: UnitName) -> UnitName:
    """Name the target that follows a provider for BindsTo= dependents."""
    return UnitName(f"synod-bound@{unit}.target")


def gate_of(unit: UnitName) -> UnitName:
    """Name the service whose start job delays that of the unit until the cluster has answered."""
    return UnitName(f"synod-gate@{unit}.service")


def hold_of(unit: UnitName) -> UnitName:
    """Name the service whose stop job delays that of the unit until its dependents are down."""
    return UnitName(f"synod-hold@{unit}.service")


def pending_of(unit: UnitName) -> UnitName:
    """Name the target that a stop job of the unit takes down while that waits to be started."""
    return UnitName(f"synod-pending@{unit}.target")


def subject_of(unit: UnitName) -> UnitName:
    """Name the unit that a template unit of ours stands beside, or the unit itself."""
    for prefix in _TEMPLATES:
        if unit.startswith(prefix):
            return UnitName(unit.removeprefix(prefix).rpartition(".")[0])
    return unit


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
