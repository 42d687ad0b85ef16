# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the service manager says about one unit, as one frozen value.

It translates D-Bus properties and object paths and decides nothing. Source: org.freedesktop.systemd1(5),
"Unit Objects", "Service Unit Objects" and "Job Objects".
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Final

from pystemd.dbuslib import path_encode

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.host.systemd.shim import plain

UNIT_PATH_PREFIX: Final = "/org/freedesktop/systemd1/unit/"


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitState:
    """A snapshot that PID 1 took in one piece; only ``job_type`` is read a moment later."""

    unit: UnitName
    """Canonical name, which differs from the one asked for when that is an alias."""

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
    """The files on disk are newer than what is loaded: this state tells the old ones."""

    fragment_path: str
    drop_in_paths: tuple[str, ...]
    unit_file_state: str

    condition_result: bool
    """Whether Condition...= let the last start through; also False before the first. The job of a start that
    was skipped ends with ``done``."""

    main_code: int
    """How the main process ended: 0 not yet, 1 exited, 2 killed, 3 dumped core (si_code of waitid(2))."""

    main_status: int
    """Exit status or signal number of the main process."""

    restarts: int
    """Automatic restarts since the last start on request."""

    state_change_usec: Usec
    """When the state last changed, on CLOCK_REALTIME, for display only; 0 for never."""

    jobs_done: int = field(default=0, compare=False)
    """How many jobs of it have ended well while it was watched; that alone is no news."""
    was_unclean: bool = field(default=False, compare=False)
    """Whether it was left failed when it went down last, of a watched unit that is not inactive."""
    has_worked: bool = False
    """Whether the last start went well, of a watched unit that is inactive; see watches.py."""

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
    """Return the state of a unit of which nothing else is known, or matters."""
    known = {
        "Id": unit,
        "LoadState": load_state,
        "ActiveState": active_state,
        "SubState": sub_state,
        "Job": (job_id, "/"),
        "ControlGroup": control_group,
    }
    return unit_state(known, job_type=job_type)


@lru_cache(maxsize=4096)  # every signal of a job asks
def unit_path(unit: str) -> str:
    """Return the object path of a unit: all but letters and digits become ``_`` and two hex digits."""
    path: bytes = path_encode(UNIT_PATH_PREFIX.rstrip("/").encode(), unit.encode())
    return path.decode()


def job_of(properties: Mapping[str, Any]) -> tuple[int, str]:
    """Return number and object path of the unit's job, (0, "/") for none."""
    number, path = plain(properties["Job"])
    return int(number), str(path)


def unit_state(properties: Mapping[str, Any], *, job_type: str = "") -> UnitState:
    """Translate the properties of a unit object; those that its type lacks take their empty value."""

    def get(name: str, default: Any) -> Any:
        return plain(properties[name]) if name in properties else default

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
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedUnit:
    """One row of ListUnits: less than a UnitState, for many units at once."""

    unit: UnitName
    load_state: str
    active_state: str
    sub_state: str
    job_id: int
    job_type: str

    @property
    def is_running(self) -> bool:
        """Whether the unit is up or on its way up, and not for a failure: its result says nothing then."""
        is_restarting = self.sub_state.startswith("auto-restart")
        return self.active_state in ("active", "reloading", "activating") and not is_restarting

    @property
    def is_without_processes(self) -> bool:
        """Whether it is a target, timer or path that is up, or a oneshot that has done its work."""
        return self.sub_state in ("active", "exited")

    def state(self, control_group: str) -> UnitState:
        """Return the row as a state, with what else has to be known."""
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
