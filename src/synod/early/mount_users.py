# SPDX-License-Identifier: LGPL-2.1-or-later
"""Kills the processes that keep a mount busy: the program of synod-mount-users@.service.

    synod-mount-users UNIT PATH

It reports the processes to the agent, and sends signals only if the agent replies with 0 (KillMountUsers=).

A process uses a mount if an open file, a mapped file, or its working or root directory is in that mount or
in a mount below it. Files are compared by mount ID (proc_pid_fdinfo(5)). fuser(1) compares devices, and so
cannot distinguish a bind mount from the file system that it comes from.
"""

import contextlib
import os
import re
import select
import signal
import sys
import time
from collections.abc import Iterator
from typing import NamedTuple

from synod.early.agent_call import call

AGENT_SEC = 5
# Each round has its signals, and the seconds to wait. An interactive shell ignores SIGTERM, but not SIGHUP.
# SIGKILL is repeated for the processes that were forked meanwhile.
ROUNDS = (
    ((signal.SIGTERM, signal.SIGHUP, signal.SIGCONT), 2),
    ((signal.SIGKILL,), 1),
    ((signal.SIGKILL,), 1),
)
PROTECTED_GROUPS = (b"/synod.service\n", b"/synod-watchdog.service\n")
NAMED_MAX = 5


class Mount(NamedTuple):
    """A line of proc_pid_mountinfo(5). ``groups`` are the peer groups from which it receives unmounts."""

    id: bytes
    parent: bytes
    point: bytes
    groups: frozenset[bytes]


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def mounts_at(pid: int | str, path: bytes) -> list[Mount]:
    """List the top mount at a path and the mounts below it, in the mount namespace of a process."""
    table = []
    for line in _read(f"/proc/{pid}/mountinfo").split(b"\n")[:-1]:
        number, parent, _, _, point, _, *tags = line.partition(b" - ")[0].split(b" ")
        point = re.sub(rb"\\([0-7]{3})", lambda match: bytes([int(match[1], 8)]), point)
        groups = frozenset(tag.partition(b":")[2] for tag in tags if b":" in tag)
        table.append(Mount(number, parent, point, groups))
    stack = [mount for mount in table if mount.point == path]
    found = [mount for mount in stack if all(other.parent != mount.id for other in stack)]
    for outer in found:
        found.extend(mount for mount in table if mount.parent == outer.id != mount.id)
    return found


def used_mounts(pid: int, path: bytes) -> set[bytes]:
    """Return the IDs of the mounts of the files that a process uses at or below a path."""
    links = [f"/proc/{pid}/{name}" for name in ("cwd", "root", "exe")]
    for directory in ("fd", "map_files"):
        links += [entry.path for entry in os.scandir(f"/proc/{pid}/{directory}")]
    found = set()
    for link in links:
        with contextlib.suppress(OSError):
            # Compare the name first, because any other file may be on a network file system that hangs.
            if (os.readlink(link.encode()) + b"/").startswith(path + b"/"):
                fd = os.open(link, os.O_PATH)
                found.update(re.findall(rb"mnt_id:\s*(\d+)", _read(f"/proc/self/fdinfo/{fd}")))
                os.close(fd)
    return found


def is_user(pid: int, path: bytes, mounts: list[Mount]) -> bool:
    """Return whether a process uses one of the mounts, or a copy to which their unmount propagates."""
    try:
        used = used_mounts(pid, path)
        copies = [mount for mount in mounts_at(pid, path) if mount.id in used] if used else []
    except OSError:
        return False  # it has exited
    return any(ours.id in used or any(copy.groups & ours.groups for copy in copies) for ours in mounts)


def find_users(path: bytes, mounts: list[Mount]) -> list[int]:
    """List the PIDs of the other processes that use one of the mounts."""
    pids = sorted(int(name) for name in os.listdir("/proc") if name.isdecimal())
    return [pid for pid in pids if pid != os.getpid() and is_user(pid, path, mounts)]


def describe(pid: int) -> str:
    """Return the printable name and the PID of a process."""
    try:
        name = re.sub(rb"[^ -~]", b"?", _read(f"/proc/{pid}/comm").strip()).decode()
    except OSError:
        name = "?"
    return f"{name} (PID {pid})"


@contextlib.contextmanager
def pidfd(pid: int) -> Iterator[int]:
    """Open a process, so that no signal reaches a later process with its PID. Raises OSError."""
    fd = os.pidfd_open(pid)
    try:
        yield fd
    finally:
        os.close(fd)


def is_protected(pid: int) -> bool:
    """Return whether the node depends on this process. Raises OSError if it has exited."""
    return pid == 1 or _read(f"/proc/{pid}/cgroup").endswith(PROTECTED_GROUPS)


def end_users(path: bytes, mounts: list[Mount]) -> None:
    """Signal the users of the mounts, and wait for them, as ROUNDS says."""
    for signals, seconds in ROUNDS:
        users = find_users(path, mounts)
        if not users:
            return
        for pid in users:
            with contextlib.suppress(OSError), pidfd(pid) as process:
                # Check again, because the PID may have been reused before it was opened.
                if is_user(pid, path, mounts) and not is_protected(pid):
                    print(f"<4>Sending {signals[0].name} to {describe(pid)}.")
                    for number in signals:
                        signal.pidfd_send_signal(process, number)
        deadline = time.monotonic() + seconds
        for pid in users:
            with contextlib.suppress(OSError), pidfd(pid) as process:
                select.select([process], [], [], max(deadline - time.monotonic(), 0))


def may_end(unit: str, users: list[int]) -> bool:
    """Report the PIDs in ``users`` to the agent, and return whether it allows killing them."""
    names = ", ".join(map(describe, users[:NAMED_MAX]))
    names += f" and {len(users) - NAMED_MAX} more" if len(users) > NAMED_MAX else ""
    return call("mount-busy", {"unit": unit, "users": names}, AGENT_SEC)[0]


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    if len(arguments) != 3:
        print("usage: synod-mount-users UNIT PATH", file=sys.stderr)
        return 2
    unit, path = arguments[1], os.fsencode(arguments[2])
    mounts = mounts_at("self", path)
    users = find_users(path, mounts)
    if not users:
        print(f"No process uses {unit}. Look for loop devices, swap files and NFS exports.")
    elif may_end(unit, users):
        end_users(path, mounts)
    return 0
