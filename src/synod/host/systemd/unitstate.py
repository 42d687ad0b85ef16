# SPDX-License-Identifier: LGPL-2.1-or-later
"""Converts the D-Bus properties of a unit into an immutable UnitState, and unit names into object paths.

Source: org.freedesktop.systemd1(5), "Unit Objects", "Service Unit Objects" and "Job Objects".
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Final

from pystemd.dbuslib import path_encode

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.early.paths import TEARDOWN
from synod.host.systemd.shim import plain
from synod.host.systemd.stop_commands import CLD_EXITED, has_stopped, have_succeeded
from synod.model.unit_state import DOWN_STATES

UNIT_PATH_PREFIX: Final = "/org/freedesktop/systemd1/unit/"
_NOT_EXECUTED: Final = (200, 203, 216, 217, 226, 243)
"""The exit statuses for a missing directory, program, group, user, path or credential (systemd.exec(5))."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LastRun:
    """What PID 1 shows of the last run of a unit that is down. It outlasts ``systemctl reset-failed``."""

    end_usec: int = 0
    """When the run ended, on CLOCK_MONOTONIC; 0 if PID 1 knows of none."""
    is_torn_down: bool = True
    """False for a oneshot with stop commands, unless PID 1 shows their success, or that nothing ran."""
    has_started: bool = False
    """Whether the run has reached its ExecStart=."""
    is_batch: bool = False
    """Whether the unit has Type=oneshot without RemainAfterExit=."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitState:
    """An atomic snapshot of a unit in PID 1. Only ``job_type`` is read a moment later."""

    unit: UnitName
    """The canonical name, which differs from the requested name if that is an alias."""

    load_state: str
    """``loaded``, ``not-found``, ``masked``, ``error``, ``bad-setting``, ..."""

    active_state: str
    """``active``, ``reloading``, ``inactive``, ``failed``, ``activating``, ``deactivating``, ..."""

    sub_state: str
    """State within the unit type, such as ``running`` or ``auto-restart``."""

    result: str
    """``success``, or why it failed; empty for types that have no result."""

    job_id: int
    """Number of the job that is queued or runs for this unit, 0 for none."""

    job_type: str
    """``start``, ``stop``, ``restart``, ``try-restart``, ``reload``, ...; empty without a job."""

    invocation_id: str
    """32 hexadecimal digits that change with every start; empty when it never ran."""

    control_group: str
    """Path below the cgroup root, empty when there is none; see cgroup.py."""

    need_daemon_reload: bool
    """Whether the files on disk are newer than the loaded files, which this state describes."""

    fragment_path: str
    drop_in_paths: tuple[str, ...]
    unit_file_state: str

    condition_result: bool
    """Whether the conditions of the last start were met; False before the first start.

    The job of a skipped start ends with ``done``.
    """

    main_code: int
    """How the main process ended: 0 not yet, 1 exited, 2 killed, 3 dumped core (si_code of waitid(2))."""

    main_status: int
    """Exit status or signal number of the main process."""

    restarts: int
    """The number of automatic restarts since the last requested start."""

    state_change_usec: Usec
    """When the state last changed, on CLOCK_REALTIME, for display only; 0 for never."""

    status_text: str = ""
    """The last STATUS= of a failed service; see sd_notify(3)."""
    is_stop_incomplete: bool = False
    """Whether the unit has failed, and something of it may be left; see stop_commands.py."""
    has_failed_teardown: bool = False
    """Whether the unit is a failed oneshot, and PID 1 shows that its stop has failed or was skipped."""
    has_run_nothing: bool = False
    """Whether the unit has failed because PID 1 could not execute the first command of its start."""
    keeps_record: bool = False
    """Whether the unit has the commands of synod-teardown, which keep its in-use record."""
    has_stop_command: bool = False
    """Whether the unit has ExecStop=."""
    last_run: LastRun = field(default_factory=LastRun)

    jobs_done: int = field(default=0, compare=False)
    """The number of its jobs that succeeded while it was watched. A change of only this is not reported."""
    was_unclean: bool = field(default=False, compare=False)
    """Whether the unit failed when it last went down. Set only for a watched unit that is not inactive."""
    has_worked: bool = False
    """Whether the last start succeeded. Set only for a watched unit that is inactive; see watches.py."""
    is_frozen: bool = False
    """Whether the kernel has frozen the unit's control group. Set only for a watched unit that is active."""
    restarts_seen: int = 0
    """Its automatic restarts while it was watched. Unlike ``restarts``, a start does not reset this."""

    @property
    def is_down(self) -> bool:
        """Whether nothing runs and nothing is about to: no job, no automatic restart. See also cgroup.py."""
        return self.active_state in ("inactive", "failed") and self.job_id == 0


def brief_state(
    unit: UnitName,
    *,
    load_state: str = "loaded",
    active_state: str = "inactive",
    sub_state: str = "dead",
    job_id: int = 0,
    job_type: str = "",
    control_group: str = "",
) -> UnitState:
    """Return a UnitState with only these fields set, for use when the others are unknown or irrelevant."""
    known = {
        "Id": unit,
        "LoadState": load_state,
        "ActiveState": active_state,
        "SubState": sub_state,
        "Job": (job_id, "/"),
        "ControlGroup": control_group,
    }
    return unit_state(known, job_type=job_type)


@lru_cache(maxsize=4096)  # called for every job signal
def unit_path(unit: str) -> str:
    """Return the object path of a unit: all but letters and digits become ``_`` and two hex digits."""
    path: bytes = path_encode(UNIT_PATH_PREFIX.rstrip("/").encode(), unit.encode())
    return path.decode()


def job_of(properties: Mapping[str, Any]) -> tuple[int, str]:
    """Return number and object path of the unit's job, (0, "/") for none."""
    number, path = plain(properties["Job"])
    return int(number), str(path)


def unit_state(properties: Mapping[str, Any], *, job_type: str = "") -> UnitState:
    """Convert a unit's properties. Properties that the unit type lacks get an empty value."""

    def get(name: str, default: Any) -> Any:
        return plain(properties[name]) if name in properties else default

    is_failed = get("ActiveState", "") == "failed"
    return UnitState(
        unit=UnitName(get("Id", "")),
        load_state=get("LoadState", ""),
        active_state=get("ActiveState", ""),
        sub_state=get("SubState", ""),
        result=get("Result", ""),
        job_id=job_of(properties)[0],
        job_type=job_type,
        invocation_id=bytes(get("InvocationID", b"")).hex(),
        control_group=get("ControlGroup", ""),
        need_daemon_reload=get("NeedDaemonReload", False),
        fragment_path=get("FragmentPath", ""),
        drop_in_paths=tuple(get("DropInPaths", ())),
        unit_file_state=get("UnitFileState", ""),
        condition_result=get("ConditionResult", False),
        main_code=get("ExecMainCode", 0),
        main_status=get("ExecMainStatus", 0),
        restarts=get("NRestarts", 0),
        state_change_usec=Usec(get("StateChangeTimestamp", 0)),
        status_text=get("StatusText", "") if is_failed else "",
        is_stop_incomplete=is_failed and not has_stopped(properties),
        has_failed_teardown=is_failed and get("Type", "") == "oneshot" and _has_failed_teardown(get),
        has_run_nothing=is_failed and _has_run_nothing([*get("ExecStartPre", ()), *get("ExecStart", ())]),
        keeps_record=any(path == TEARDOWN for path, *_ in get("ExecStopPost", ())),
        has_stop_command=bool(get("ExecStop", ())),
        last_run=_last_run(get) if get("ActiveState", "") in DOWN_STATES else LastRun(),
    )


def _last_run(get: Callable[[str, Any], Any]) -> LastRun:
    begin, end, active, changed, exited = (
        get(f"{name}TimestampMonotonic", 0)
        for name in ("InactiveExit", "InactiveEnter", "ActiveEnter", "StateChange", "ExecMainExit")
    )
    stops, posts = get("ExecStop", ()), get("ExecStopPost", ())
    starts = [command for key in ("Pre", "", "Post") for command in get(f"ExecStart{key}", ())]
    # The change from failed to inactive updates only the time of the last change.
    is_clean = (get("ActiveState", ""), get("Result", ""), changed) == ("inactive", "success", end)
    # After a failed start PID 1 skips ExecStop=. A daemon-reload erases all exit statuses.
    is_undone = not have_succeeded(_ended(starts)) and (posts or not get("RemainAfterExit", False))
    is_stopped = is_clean or have_succeeded([*(() if is_undone else stops), *posts])
    is_needless = get("Type", "") != "oneshot" or _has_run_nothing(starts)
    return LastRun(
        end_usec=end,
        is_torn_down=is_needless or (is_stopped and have_succeeded(_ended([*stops, *posts]))),
        has_started=0 < begin <= max(active, exited) and not _has_run_nothing(starts),
        is_batch=get("Type", "") == "oneshot" and not get("RemainAfterExit", False),
    )


def _ended(commands: Sequence[Sequence[Any]]) -> list[Sequence[Any]]:
    return [command for command in commands if command[-2]]


def _has_failed_teardown(get: Callable[[str, Any], Any]) -> bool:
    """Whether a oneshot has failed in a stop command. Exit statuses do not outlast a daemon-reload."""
    commands = [*get("ExecStop", ()), *get("ExecStopPost", ())]
    # An active oneshot can fail only in its stop.
    was_active = 0 < get("InactiveExitTimestampMonotonic", 0) <= get("ActiveEnterTimestampMonotonic", 0)
    # Nothing undoes a failed start then, because synod-teardown is an ExecStopPost= too.
    is_skipped = get("RemainAfterExit", False) and not get("ExecStopPost", ())
    return bool(commands) and (was_active or is_skipped or not have_succeeded(_ended(commands)))


def _has_run_nothing(commands: Sequence[Sequence[Any]]) -> bool:
    if not commands:
        return False
    _, _, may_fail, *_, code, status = commands[0]
    return not may_fail and code == CLD_EXITED and status in _NOT_EXECUTED


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedUnit:
    """A row of ListUnits. It has fewer fields than a UnitState, but many can be read in one call."""

    unit: UnitName
    load_state: str
    active_state: str
    sub_state: str
    job_id: int
    job_type: str

    @property
    def is_running(self) -> bool:
        """Whether the unit is up or starting, and not in auto-restart. Its Result is irrelevant then."""
        is_restarting = self.sub_state.startswith("auto-restart")
        return self.active_state in ("active", "reloading", "activating") and not is_restarting

    @property
    def is_without_processes(self) -> bool:
        """Whether the unit is an active target, timer or path, or a oneshot service that has exited."""
        return self.sub_state in ("active", "exited")

    def state(self, control_group: str) -> UnitState:
        """Return the row as a UnitState with the given control group."""
        return brief_state(
            self.unit,
            load_state=self.load_state,
            active_state=self.active_state,
            sub_state=self.sub_state,
            job_id=self.job_id,
            job_type=self.job_type,
            control_group=control_group,
        )


def listed_unit(row: Sequence[Any]) -> ListedUnit:
    """Translate a row."""
    name, _, load_state, active_state, sub_state, _, _, job_id, job_type, _ = row
    return ListedUnit(
        unit=UnitName(name),
        load_state=load_state,
        active_state=active_state,
        sub_state=sub_state,
        job_id=job_id,
        job_type=job_type,
    )
