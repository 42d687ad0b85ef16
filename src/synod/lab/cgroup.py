# SPDX-License-Identifier: LGPL-2.1-or-later
"""The control group of each node, synod-lab/LAB/NODE, through which its processes are found and killed.

A control group survives a crash of the lab, and a process cannot leave it unnoticed. The subgroup
``machine`` contains the node itself, and ``runner`` contains the process that supervises it. Both the
unified and the hybrid layout of cgroups(7) are supported. No resource limits are set.
"""

import contextlib
import os
import signal
from pathlib import Path

from synod.lab.process import LabError, wait_until

_HIERARCHIES = (Path("/sys/fs/cgroup/systemd"), Path("/sys/fs/cgroup/unified"), Path("/sys/fs/cgroup"))
_ROOT = "synod-lab"
_KILL_SEC = 10.0
"""The time to wait for killed processes. Only a process in uninterruptible sleep takes this long."""


def _mounted() -> tuple[Path, ...]:
    return tuple(path / _ROOT for path in _HIERARCHIES if (path / "cgroup.procs").exists())


def make(group: str) -> tuple[Path, ...]:
    """Create the group in each hierarchy; return the files to which a process writes its PID to join it."""
    files = tuple(root / group / "cgroup.procs" for root in _mounted())
    for file in files:
        file.parent.mkdir(parents=True, exist_ok=True)
    return files


def names() -> tuple[str, ...]:
    """Return the sorted names of the labs that have a control group."""
    return tuple(
        sorted(
            {path.name for root in _mounted() if root.is_dir() for path in root.iterdir() if path.is_dir()}
        )
    )


def members(group: str) -> tuple[int, ...]:
    """Return the sorted host PIDs of all processes in the group and its subgroups."""
    return tuple(
        sorted(
            {
                int(pid)
                for root in _mounted()
                for directory in _tree(root / group)
                for pid in _read(directory / "cgroup.procs").split()
            }
        )
    )


def freeze(group: str, *, is_frozen: bool) -> None:
    """Freeze or thaw all processes in the group and its subgroups. Raises LabError without cgroup v2."""
    files = [file for root in _mounted() if (file := root / group / "cgroup.freeze").exists()]
    if not files:
        raise LabError(f"cannot freeze '{group}': it has no cgroup.freeze")
    files[0].write_text(str(int(is_frozen)), encoding="ascii")


def destroy(group: str) -> None:
    """Kill all processes in the group and its subgroups, and remove the group if it exists.

    Raises LabError if a process survives for _KILL_SEC.
    """
    # Kill and remove in the same loop, because a starting process can join the group until it is removed.
    if not wait_until(lambda: not _kill(group) and _remove(group), timeout=_KILL_SEC):
        raise LabError(f"cannot kill the processes {members(group)} of '{group}'; check their state with ps")


def remove_root() -> None:
    """Remove the parent group of all labs, if it is empty."""
    for root in _mounted():
        with contextlib.suppress(OSError):
            root.rmdir()


def _kill(group: str) -> tuple[int, ...]:
    for root in _mounted():
        # cgroup.kill (Linux 5.14) does not race with fork(2). The signals below are for the v1 hierarchy.
        with contextlib.suppress(OSError):
            (root / group / "cgroup.kill").write_text("1", encoding="ascii")
    remaining = members(group)
    for pid in remaining:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return remaining


def _remove(group: str) -> bool:
    for root in _mounted():
        for directory in _tree(root / group):
            with contextlib.suppress(OSError):
                directory.rmdir()
    return not any((root / group).exists() for root in _mounted())


def _tree(top: Path) -> list[Path]:
    """Return the directories below and including ``top``, the deepest first."""
    return [Path(path) for path, _, _ in os.walk(top, topdown=False)]


def _read(path: Path) -> str:
    # The group may be removed at any moment.
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
