# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit's local state in systemd's terms, the names of its helper units, and a tally of its jobs.

Job results are tallied from PID 1's signals, because PID 1 unloads a unit that has finished. The agent and
the simulator share the tally, so the engine is tested with the same input that it gets in production.
"""

from collections.abc import Collection, Container
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import UnitName

UP_STATES: Final = ("active", "reloading", "refreshing")
"""The ActiveState values in which a unit is running (systemctl(1), "is-active")."""
DOWN_STATES: Final = ("inactive", "failed")
"""The ActiveState values in which a unit is not running."""
MOVING_STATES: Final = ("activating", "deactivating")
AUTO_RESTART: Final = "auto-restart"
"""The SubState of a service that waits for its automatic restart. It is activating, but has no job."""
RESTART_JOBS: Final = ("restart", "try-restart")
DOWN_JOBS: Final = ("stop", *RESTART_JOBS)
"""The job types that begin by stopping the unit."""
SHUTDOWN: Final = UnitName("synod-shutdown.service")
"""The service whose stop job runs first in a shutdown."""
UNCHECKED: Final = "the check of its file system has not ended"
"""``LocalUnit.remains`` of a mount until a check has a result."""

_UNCLEAR: Final = "unknown"
_TEMPLATES: Final = (
    "synod-hold@",
    "synod-mirror@",
    "synod-bound@",
    "synod-gate@",
    "synod-await@",
    "synod-pending@",
    "synod-restart@",
    "synod-fault@",
    "synod-trigger@",
    "synod-ticket@",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalUnit:
    """The state of a unit as PID 1 of this node reports it."""

    unit: UnitName
    load: str = "loaded"
    """LoadState: loaded, not-found, masked, bad-setting, error."""
    active: str = "inactive"
    sub: str = "dead"
    job: str = ""
    """Type of the queued or running job, such as start, stop, restart; empty when there is none."""
    result: str = "success"
    """The Result property of the last run, such as exit-code or timeout. It shows why a unit failed."""
    status_text: str = ""
    """For a failed unit of Synod's own templates: its StatusText, such as a resource agent's exit reason."""
    is_populated: bool = False
    """Whether the unit's cgroup still holds a process, or a part of the unit is not down and empty.

    The engine also sets this for an exclusive unit whose stop is not proved (engine/fencing/stop_proof.py).
    """
    was_skipped: bool = False
    """Whether the unit's last start was skipped because its own condition failed."""
    has_worked: bool = False
    """Whether the last start succeeded. A oneshot's start succeeds without the unit ever being active."""
    jobs_done: int = 0
    """The number of successful jobs. It reveals a restart that was too fast to show in state updates."""
    was_unclean: bool = False
    """For a unit that is not down: whether its previous run ended in a failure."""
    is_stop_incomplete: bool = False
    """Whether the unit has failed, and a stop command that must succeed has not (docs/safety.md, 3.7)."""
    remains: str = ""
    """For a unit that is down: why its resource may still be in use, as a clause; see host/in_use.py."""
    is_failed_oneshot: bool = False
    """Whether the unit has Type=oneshot without RemainAfterExit=, and has failed or has ``remains``."""
    is_batch: bool = False
    """Whether the unit has Type=oneshot without RemainAfterExit=, or is such a timer."""
    restarts: int = 0
    """How often this agent has seen the unit begin to wait for an automatic restart (Restart=)."""
    parts: "tuple[LocalUnit, ...]" = ()
    """The unannotated units that run under this unit's grant (docs/safety.md, 2.6)."""
    failed_part: str = ""
    """For an umbrella unit that is up although none of its parts runs: a part that has failed."""
    is_killable: bool = False
    """For a unit that is not down: whether the host can end it without PID 1 (docs/safety.md, 3.24)."""
    is_frozen: bool = False
    """Whether ``systemctl freeze`` has suspended the unit's processes. It stays active."""
    is_inert: bool = False
    """Whether the agent has frozen the service, or found that it only provides a block device."""
    has_only_parts: bool = False
    """Whether the unit itself is down and has no process, whatever its parts do."""

    @property
    def is_unclear(self) -> bool:
        """Whether PID 1 could not be queried. An update follows as soon as it answers."""
        return self.active == _UNCLEAR

    @property
    def is_up(self) -> bool:
        """Whether the unit is running and has no stop or restart job."""
        return self.active in UP_STATES and self.job not in DOWN_JOBS

    @property
    def is_down(self) -> bool:
        """Whether the unit is inactive or failed. It may still have a job or processes."""
        return self.active in DOWN_STATES

    @property
    def is_called(self) -> bool:
        """Whether the unit has a start or restart job, and is neither activating nor deactivating."""
        # A unit in auto-restart is neither up nor down.
        is_at_rest = self.active in UP_STATES or self.is_down
        return is_at_rest and self.job in ("start", "restart", "try-restart")

    @property
    def has_failed(self) -> bool:
        """Whether the last run ended in a failure, even if systemd is restarting the unit."""
        # auto-restart, and since systemd 254 auto-restart-queued
        is_restarting = self.sub.startswith(AUTO_RESTART)
        return self.active == "failed" or (is_restarting and self.result != "success")

    @property
    def failure_text(self) -> str:
        """Why the last run has failed, as a clause."""
        return f"result '{self.result}'" + (f": {self.status_text}" if self.status_text else "")

    @property
    def is_still(self) -> bool:
        """Whether the unit is down and has no process. It may have a queued start job."""
        return self.is_down and not self.is_populated

    @property
    def is_gone(self) -> bool:
        """Whether the unit is down, with no process and no job: a clean stop (docs/safety.md, 2.2)."""
        return self.is_still and not self.job

    @property
    def unproved(self) -> "list[LocalUnit]":
        """If the unit is down: itself and its parts, if their stop is not proved (docs/safety.md, 2.2)."""
        return [one for one in (self, *self.parts) if one.remains] if self.is_down else []

    @property
    def awaits_check(self) -> bool:
        """Whether the unit is down, and the kernel has not shown that its mounts and addresses are free."""
        return self.is_populated and any(is_checked(one.unit) for one in self.unproved)

    @property
    def has_busy_part(self) -> bool:
        """Whether a part is not down, and PID 1 is still working on it or on this unit."""
        live = [part for part in self.parts if not part.is_down]
        return any(self.job or part.job or part.active == "deactivating" for part in live)


def with_parts(unit: LocalUnit, parts: tuple[LocalUnit, ...], *, is_umbrella: bool) -> LocalUnit:
    """Return the state of a unit together with its parts, which count like processes of the unit.

    An umbrella unit runs nothing itself, so it has failed when its last part has ended and a part is failed.
    If it failed with its first part, one broken part would stop the others on node after node.
    """
    if not parts or unit.is_unclear:
        return unit
    is_over = is_umbrella and unit.is_up and all(part.is_down and not part.job for part in parts)
    failed = next((part.unit for part in parts if is_over and part.active == "failed"), "")
    is_populated = unit.is_populated or (unit.is_down and not all(part.is_still for part in parts))
    return replace(
        unit, parts=parts, is_populated=is_populated, failed_part=failed, has_only_parts=unit.is_still
    )


def watched_mounts(parts: Collection[UnitName], owners: Container[UnitName]) -> list[UnitName]:
    """List the parts that must stay active. The mount of an automount need not, and no check may keep it."""
    automounts = {one: f"{one.removesuffix('.mount')}.automount" for one in parts if is_mount(one)}
    return [
        one for one, automount in automounts.items() if automount not in parts and automount not in owners
    ]


def unclear(unit: UnitName) -> LocalUnit:
    """Return the state of a unit that cannot be read now: neither up nor down, and with an unknown job."""
    return LocalUnit(unit=unit, active=_UNCLEAR, sub=_UNCLEAR, job=_UNCLEAR)


def is_mount(unit: str) -> bool:
    """Return whether a unit is a mount."""
    return unit.endswith(".mount")


def may_have_disk(unit: str) -> bool:
    """Return whether a unit is a mount or a swap, whose What= may name a block device."""
    return unit.endswith((".mount", ".swap"))


def is_address(unit: str) -> bool:
    """Return whether a unit is an instance of synod-address@.service(8)."""
    return unit.startswith("synod-address@")


def holds_data(unit: str) -> bool:
    """Return whether two instances of a unit might destroy data: storage, an OCF resource or a role."""
    return may_have_disk(unit) or unit.endswith(".automount") or ocf_stop_of(UnitName(unit)) is not None


def is_checked(unit: str) -> bool:
    """Return whether a unit is a mount or an address, whose stop the agent can check in the kernel."""
    return is_mount(unit) or is_address(unit)


def mount_users_of(mount: UnitName) -> UnitName:
    """Return the name of the service that frees the file system of a mount, and proves its stop."""
    return UnitName(f"synod-mount-users@{mount.removesuffix('.mount')}.service")


def ocf_stop_of(unit: UnitName) -> UnitName | None:
    """Return the service that repeats the failed stop of an OCF resource or role; None for other units."""
    template, _, instance = unit.partition("@")
    is_ocf = template in ("synod-ocf", "synod-ocf-promoted")
    return UnitName(f"synod-ocf-stop@{instance}") if is_ocf else None


def health_check_of(unit: UnitName) -> UnitName:
    """Return the service that runs a unit's HealthCheck=."""
    return UnitName(f"synod-health@{unit}.service")


def mirror_of(unit: UnitName) -> UnitName:
    """Return the name of a provider's mirror, the target that represents it while it is up on any node."""
    return UnitName(f"synod-mirror@{unit}.target")


def bound_of(unit: UnitName) -> UnitName:
    """Return the name of the bound target, which represents a provider for BindsTo= dependents."""
    return UnitName(f"synod-bound@{unit}.target")


def gate_of(unit: UnitName) -> UnitName:
    """Return the name of the gate service, which delays the unit's start until the agent has replied."""
    return UnitName(f"synod-gate@{unit}.service")


def await_of(unit: UnitName) -> UnitName:
    """Return the service that waits until a provider is up."""
    return UnitName(f"synod-await@{unit}.service")


def hold_of(unit: UnitName) -> UnitName:
    """Return the name of the hold, which delays the unit's stop until its dependents are down."""
    return UnitName(f"synod-hold@{unit}.service")


def pending_of(unit: UnitName) -> UnitName:
    """Return the name of the pending target, which reveals a stop job while the unit's start is pending."""
    return UnitName(f"synod-pending@{unit}.target")


def restart_of(unit: UnitName) -> UnitName:
    """Return the name of the saved state of a unit's restart. PID 1 has no such unit."""
    return UnitName(f"synod-restart@{unit}.target")


def fault_of(unit: UnitName) -> UnitName:
    """Return the name of the saved state of a unit's fault. PID 1 has no such unit."""
    return UnitName(f"synod-fault@{unit}.target")


def trigger_of(unit: UnitName) -> UnitName:
    """Return the name of the saved state of a unit's timer. PID 1 has no such unit."""
    return UnitName(f"synod-trigger@{unit}.target")


def deadline_of(unit: UnitName) -> UnitName:
    """Return the name of the saved state with the deadline of a unit's tickets. PID 1 has no such unit."""
    return UnitName(f"synod-ticket@{unit}.target")


def subject_of(unit: UnitName) -> UnitName:
    """Return the unit that an instance of a Synod template belongs to, or else ``unit`` itself."""
    for prefix in _TEMPLATES:
        if unit.startswith(prefix):
            return UnitName(unit.removeprefix(prefix).rpartition(".")[0])
    return unit


@dataclass(slots=True)
class Tally:
    """A summary of the signals that an agent has received from PID 1 about a unit."""

    is_alive: bool | None = None
    """Whether the unit was last seen neither down nor in auto-restart; None before the first update."""
    has_begun: bool = False
    """Whether a signal has shown the unit active or activating since its last job ended."""
    has_risen: bool = False
    """Whether the unit went from down to active or activating since its last job ended."""
    has_sunk: bool = False
    """Whether the unit was deactivating since its last job ended."""
    has_run: bool = True
    """The value of ``has_begun`` when the last job ended. If False, a condition skipped the unit."""
    has_worked: bool = False
    """Whether ``has_run`` is true and the last job was a successful start."""
    jobs_done: int = 0
    was_unclean: bool = False
    """Whether the unit was failed when it last went down. During a restart, only a signal shows that."""
    signals: int = 0
    """The number of state changes received."""
    restarts: int = 0
    """How often the unit has entered the SubState auto-restart."""
    is_in_auto_restart: bool = False
    is_failed: bool = False
    was_left_up: bool = False
    """Whether the unit was alive after its last job was done. Signals of that run show no new start."""

    def waits(self) -> None:
        """Record that a read which is newer than all signals shows the unit down with a start job.

        Any activity seen so far then belongs to the run that the first half of a restart has ended.
        """
        self.has_begun = self.has_risen = False

    def read(self, active: str) -> None:
        """Initialize the tally from an ActiveState that was read, unless a signal came first."""
        if self.is_alive is None:
            self.is_alive = active not in DOWN_STATES
            self.has_begun = self.has_sunk = active == "deactivating"  # a deactivating unit was not skipped

    def changed(self, active: str, sub: str = "") -> None:
        """Handle the signal PropertiesChanged, with its ActiveState and SubState."""
        self.signals += 1
        self.restarts += sub.startswith(AUTO_RESTART) and not self.is_in_auto_restart
        self.is_in_auto_restart = sub.startswith(AUTO_RESTART)
        # In these sub states the unit is "activating" but not running; ExecCondition= may still skip it.
        is_restarting = self.is_in_auto_restart or sub == "condition"
        if active == "deactivating":
            self.read(active)
        if self.is_failed and active == "inactive":  # a reset, as before a start by the agent
            self.has_begun = self.has_risen = self.has_sunk = False
        self.is_failed = active == "failed"
        is_up = active in ("active", "activating") and not is_restarting
        self.has_begun = (self.has_begun or is_up) and not is_restarting
        self.has_risen = self.has_risen or (is_up and not self.is_alive)
        self.has_sunk = self.has_sunk or active == "deactivating"
        if self.is_alive and active in DOWN_STATES:
            self.was_unclean = active == "failed"
        self.is_alive = active not in DOWN_STATES and not is_restarting

    def job_removed(self, result: str) -> None:
        """Handle the result of the signal JobRemoved, which does not include the type of the job."""
        is_stop = self.has_sunk and not self.has_risen
        is_old_run = self.was_left_up and not (self.has_risen or self.is_alive)
        self.has_run, self.was_left_up = self.has_begun, bool(self.is_alive) and result == "done"
        self.has_worked = self.has_begun and result == "done" and not (is_stop or is_old_run)
        self.has_begun = self.has_risen = self.has_sunk = False
        self.jobs_done += result == "done"

    def was_skipped(self) -> None:
        """Record that a condition skipped the last start before the first signal arrived."""
        self.has_run = self.has_worked  # unless a later start has succeeded since
