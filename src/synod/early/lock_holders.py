# SPDX-License-Identifier: LGPL-2.1-or-later
"""Kills the processes that have the descriptor of an overdue lock, or are in its control group.

    synod-lock-holders DIRECTORY

The agent starts synod-lock-holders.service again while such a process is left, and does not rely on this
program's result. synod/host/lock_files.py describes the directory; see also synod-lock(7).
"""

import contextlib
import json
import os
import signal
import sys

from synod.early.system_calls import pidfd_open, pidfd_send_signal

# These services have a descriptor only while they pass it on.
PROTECTED_GROUPS = tuple(
    f"::/system.slice/{name}.service\n".encode() for name in ("dbus", "dbus-broker", "synod", "synod-bus")
)

Locks = dict[str, tuple[os.stat_result, str]]


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def overdue_locks(directory: str) -> tuple[Locks, dict[str, str]]:
    """Return the overdue locks twice.

    The first result maps the link text of each socket to the status of its file and the name of its lock.
    The second maps the directory of each control group to that name.
    """
    sockets, groups = {}, {}
    for stem in [name.removesuffix(".json") for name in os.listdir(directory) if name.endswith(".json")]:
        with contextlib.suppress(OSError, ValueError):  # the agent is changing it
            record = json.loads(_read(f"{directory}/{stem}.json"))
            if record["state"] == "overdue":
                name = record["request"]["name"]
                with contextlib.suppress(FileNotFoundError):
                    groups[os.readlink(f"{directory}/{stem}.group")] = name
                status = os.stat(f"{directory}/{stem}.lock")
                sockets[os.readlink(f"{directory}/{stem}.link")] = status, name
    return sockets, groups


def members(group: str) -> set[int]:
    """Return the PIDs in the control group with this directory, and in its subgroups."""
    found: set[int] = set()
    for directory, _, _ in os.walk(group):
        with contextlib.suppress(OSError):  # it was removed
            found.update(map(int, _read(f"{directory}/cgroup.procs").split()))
    return found - {0}  # a process of another PID namespace


def signal_members(group: str, number: int) -> list[int]:
    """Send a signal to the other processes of a control group, and return the PIDs of those that got it."""
    signalled = []
    for pid in sorted(members(group) - {os.getpid()}):
        with contextlib.suppress(OSError):  # it has exited, or belongs to another user
            process = pidfd_open(pid)  # first, so that the signal cannot reach a later process with this PID
            try:
                if os.fsencode(f"/{os.path.basename(group)}") in _read(f"/proc/{pid}/cgroup"):
                    pidfd_send_signal(process, number)
                    signalled.append(pid)
            finally:
                os.close(process)
    return signalled


def kill_group(group: str, name: str) -> None:
    """Kill the processes in the control group of the lock ``name``."""
    killed = signal_members(group, signal.SIGKILL)
    # This also reaches a child that was forked meanwhile. Before Linux 5.14, the next run does.
    with contextlib.suppress(OSError), open(f"{group}/cgroup.kill", "wb", buffering=0) as file:
        file.write(b"1")
    if killed:
        print(f"<4>Killed PID {', '.join(map(str, killed))} in the control group of the lock '{name}'.")


def held_lock(pid: int, locks: Locks) -> str | None:
    """Return the name of one of the locks whose socket a process has open, or None."""
    for number in os.listdir(f"/proc/{pid}/fd"):
        link = f"/proc/{pid}/fd/{number}"
        with contextlib.suppress(OSError, KeyError):
            # Compare the name first, because any other file may be on a network file system that hangs.
            status, name = locks[os.readlink(link)]
            # The inode numbers of sockets wrap around. An ordinary socket has another mode, 0777.
            actual = os.stat(link)
            if (actual.st_mode, actual.st_uid) == (status.st_mode, status.st_uid):
                return name
    return None


def kill_holder(pid: int, locks: Locks) -> None:
    """Kill a process if it has one of the locks. Raises OSError if it has exited."""
    process = pidfd_open(pid)  # first, so that the signal cannot reach a later process with this PID
    try:
        name = held_lock(pid, locks)
        if name and not _read(f"/proc/{pid}/cgroup").endswith(PROTECTED_GROUPS):
            command = _read(f"/proc/{pid}/comm").strip().decode(errors="replace")
            pidfd_send_signal(process, signal.SIGKILL)
            print(f"<4>Killed {command!a} (PID {pid}), which has not closed the lock '{name}'.")
    finally:
        os.close(process)


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    if len(arguments) != 2:
        print("usage: synod-lock-holders DIRECTORY", file=sys.stderr)
        return 2
    locks, groups = overdue_locks(arguments[1])
    for group, name in groups.items():
        kill_group(group, name)
    for pid in [int(name) for name in os.listdir("/proc") if name.isdecimal() and name != "1"]:
        with contextlib.suppress(OSError):  # it has exited
            kill_holder(pid, locks)
    return 0
