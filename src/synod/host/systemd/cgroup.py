# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit's control group: whether it has processes, which ends the proof of a stop; their kill or freeze.

The kernel's files are read directly, because a unit can be ``failed`` while a process is still alive. Both
the unified and the hybrid hierarchy are supported. The latter is systemd's own version 1 hierarchy, with or
without a version 2 hierarchy beside it; a process in either makes the group populated.

Source: cgroups(7), cgroup.events; systemd's CGROUP_DELEGATION.
"""

import errno
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from synod.base.errors import IndefiniteError
from synod.host.string_paths import read_bytes

CGROUP_ROOT: Final = Path("/sys/fs/cgroup")
GROUPED: Final = ("service", "socket", "mount", "swap", "slice", "scope")
"""Types of units that have a cgroup."""

_FROZEN: Final = "synod-frozen"
"""A group below that of a unit. PID 1 would hang if it started a stop command in a frozen group."""
_GONE: Final = (errno.ENOENT, errno.ENODEV, errno.ENOTDIR)
"""The errors for a group that is removed during a read. ENODEV is returned for a file that was open."""


def is_populated(control_group: str, root: Path = CGROUP_ROOT) -> bool:
    """Return whether the group or a descendant has a process. A group that does not exist has none.

    ``control_group`` is UnitState.control_group, such as ``/system.slice/db.service``, or empty if the unit
    has no group. Raises IndefiniteError if the kernel's files cannot be read; the stop is then not proved.
    """
    if not control_group:
        return False
    parts = control_group.strip("/").split("/")
    if not control_group.startswith("/") or ".." in parts:
        raise ValueError(f"'{control_group}' is not a control group")
    found = hierarchies(root)
    if not found:
        raise IndefiniteError(
            f"cannot tell whether '{control_group}' is empty: no cgroup hierarchy in {root}"
        )
    return any(holds_process("/".join((str(hierarchy), *parts))) for hierarchy in found)


def is_frozen(control_group: str, root: Path = CGROUP_ROOT) -> bool:
    """Return whether a group is frozen, as by ``systemctl freeze`` of its unit or slice; False if unknown.

    Unlike the property FreezerState, this costs PID 1 nothing. PID 1 freezes only in the unified hierarchy.
    """
    try:
        events = _read(f"{root}/{control_group}/cgroup.events")
    except OSError:
        return False
    return "frozen 1" in (events or "").splitlines()


def can_kill(control_group: str, pid: int, root: Path = CGROUP_ROOT) -> bool:
    """Return whether kill_processes() would reach a process. That needs version 2, and Linux 5.14.

    PAMName= moves the main process of a service to another group. Raises OSError.
    """
    lines = (_read(f"/proc/{pid}/cgroup") or "").splitlines()
    is_inside = bool(control_group) and any(f"{line}/".startswith(f"0::{control_group}/") for line in lines)
    return is_inside and os.access(_unified(control_group, root) / "cgroup.kill", os.W_OK)


def kill_processes(control_group: str, root: Path = CGROUP_ROOT) -> None:
    """Send SIGKILL to the processes of a group and its descendants, whoever owns them. Raises OSError."""
    (_unified(control_group, root) / "cgroup.kill").write_bytes(b"1")


def freeze_processes(control_group: str, root: Path = CGROUP_ROOT) -> None:
    """Keep the processes of a group from running any further instruction. Raises OSError.

    One that waits for a disk is frozen when that call ends. The freeze comes last, so it is all or none.
    """
    group, moved = _unified(control_group, root), set[str]()
    frozen = group / _FROZEN
    if any(one.is_dir() and one != frozen for one in group.iterdir()):
        raise OSError(errno.EBUSY, "the unit manages control groups of its own")
    frozen.mkdir(exist_ok=True)
    while pids := set((group / "cgroup.procs").read_text(encoding="ascii").split()) - moved:
        moved |= pids  # an exiting process stays where it is
        for pid in pids:
            with suppress(ProcessLookupError):
                (frozen / "cgroup.procs").write_text(pid, encoding="ascii")
    (frozen / "cgroup.freeze").write_text("1", encoding="ascii")


def has_frozen_processes(control_group: str, root: Path = CGROUP_ROOT) -> bool:
    """Return whether freeze_processes() is in effect; False if unknown."""
    with suppress(OSError):
        paths = (f"{root}{below}/{control_group}/{_FROZEN}/cgroup.freeze" for below in ("", "/unified"))
        return "1\n" in map(_read, paths)
    return False


def thaw_processes(control_group: str, *, kills: bool, root: Path = CGROUP_ROOT) -> None:
    """Undo freeze_processes(), with ``kills`` after SIGKILL. Raises OSError."""
    frozen = _unified(control_group, root) / _FROZEN
    if frozen.exists():
        if kills:
            (frozen / "cgroup.kill").write_text("1", encoding="ascii")
        (frozen / "cgroup.freeze").write_text("0", encoding="ascii")


def _unified(control_group: str, root: Path) -> Path:
    return next(iter(hierarchies(root)), root) / control_group.strip("/")


def hierarchies(root: Path) -> tuple[Path, ...]:
    """Return the mount points of the hierarchies in which systemd tracks processes, version 2 first."""
    if (root / "cgroup.controllers").exists():
        return (root,)
    return tuple(path for path in (root / "unified", root / "systemd") if (path / "cgroup.procs").exists())


def holds_process(group: Path | str) -> bool:
    """Return whether the group in this directory, or a descendant, has a process. Raises IndefiniteError.

    Version 1 has no summary like cgroup.events, so all its descendants are checked.
    """
    try:
        events = _read(f"{group}/cgroup.events")
        if events is not None:
            return "populated 1" in events.splitlines()
        if (_read(f"{group}/cgroup.procs") or "").strip():
            return True
        with os.scandir(group) as entries:
            below = sorted(entry.path for entry in entries if entry.is_dir())
    except OSError as error:
        if error.errno in _GONE:
            return False
        raise IndefiniteError(f"cannot tell whether '{group}' is empty: {error.strerror}") from None
    return any(holds_process(entry) for entry in below)


def _read(path: str) -> str | None:
    try:
        return read_bytes(path).decode("ascii", "replace")
    except OSError as error:
        if error.errno in _GONE:
            return None
        raise
