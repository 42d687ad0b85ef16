# SPDX-License-Identifier: LGPL-2.1-or-later
"""The control group of a lock, which has the process that asked and all its descendants (synod-lock(7)).

The group is created below the group in which the process was. So the process stays in its unit, with the
unit's limits and sandbox, and with the groups of the locks that it already has. No controller is enabled
for it. docs/decisions/locks.md says why it is no scope unit.

Source: cgroups(7); cgroup_namespaces(7).
"""

import errno
import os
from typing import Final

from synod.host.string_paths import read_bytes
from synod.host.systemd.cgroup import CGROUP_ROOT, hierarchies

PREFIX: Final = "synod-lock-"
"""The name of a group is this text and the id of the lock's request."""


def group_of(pid: int) -> str:
    """Return the directory of a process's group, in the hierarchy by which systemd tracks processes.

    That is the root for a process that has entered this machine's container from outside. Raises OSError.
    """
    lines = os.fsdecode(read_bytes(f"/proc/{pid}/cgroup")).split("\n")
    paths = {fields[1]: fields[2] for line in lines if len(fields := line.split(":", 2)) == 3}
    for root in hierarchies(CGROUP_ROOT):
        if path := paths.get("name=systemd" if root.name == "systemd" else ""):
            return str(root) if ".." in path.split("/") else f"{root}{path}".rstrip("/")
    raise OSError(errno.ENOENT, f"no cgroup hierarchy in {CGROUP_ROOT}")


def enter(group: str, pid: int, uid: int) -> None:
    """Create a group, and move a process into it. This may block for tens of milliseconds.

    Raises OSError, also if the process is not one of ``uid``: its PID may have been reused.
    """
    status = read_bytes(f"/proc/{pid}/status").partition(b"\nUid:")[2]
    if pid <= 1 or uid not in map(int, status.split()[:2]):
        raise OSError(errno.ESRCH, os.strerror(errno.ESRCH))
    os.mkdir(group)
    with open(f"{group}/cgroup.procs", "w", encoding="ascii") as file:
        file.write(str(pid))


def remove(group: str) -> bool:
    """Remove a group and its subgroups, unless they have a process. Return whether the group is gone."""
    for directory, _, _ in os.walk(group, topdown=False):
        try:
            os.rmdir(directory)
        except OSError as error:
            if error.errno != errno.ENOENT:
                return False
    return True
