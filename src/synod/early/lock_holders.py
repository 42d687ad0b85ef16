# SPDX-License-Identifier: LGPL-2.1-or-later
"""Kills the processes that have the descriptor of an overdue lock; see synod-lock(7).

    synod-lock-holders DIRECTORY

The agent starts synod-lock-holders.service again while such a descriptor is open, and does not rely on this
program's result. synod/host/lock_files.py describes the directory.
"""

import contextlib
import json
import os
import signal
import sys

# These services have a descriptor only while they pass it on.
PROTECTED_GROUPS = tuple(
    f"::/system.slice/{name}.service\n".encode() for name in ("dbus", "dbus-broker", "synod", "synod-bus")
)

Locks = dict[str, tuple[os.stat_result, str]]


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def overdue_locks(directory: str) -> Locks:
    """Map the link text of each overdue socket to the status of its file and the name of its lock."""
    found = {}
    for stem in [name.removesuffix(".json") for name in os.listdir(directory) if name.endswith(".json")]:
        with contextlib.suppress(OSError, ValueError):  # the agent is changing it
            record = json.loads(_read(f"{directory}/{stem}.json"))
            if record["state"] == "overdue":
                status = os.stat(f"{directory}/{stem}.lock")
                found[os.readlink(f"{directory}/{stem}.link")] = status, record["request"]["name"]
    return found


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
    process = os.pidfd_open(pid)  # first, so that the signal cannot reach a later process with this PID
    try:
        name = held_lock(pid, locks)
        if name and not _read(f"/proc/{pid}/cgroup").endswith(PROTECTED_GROUPS):
            command = _read(f"/proc/{pid}/comm").strip().decode(errors="replace")
            signal.pidfd_send_signal(process, signal.SIGKILL)
            print(f"<4>Killed {command!a} (PID {pid}), which has not closed the lock '{name}'.")
    finally:
        os.close(process)


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    if len(arguments) != 2:
        print("usage: synod-lock-holders DIRECTORY", file=sys.stderr)
        return 2
    locks = overdue_locks(arguments[1])
    for pid in [int(name) for name in os.listdir("/proc") if name.isdecimal() and name != "1"]:
        with contextlib.suppress(OSError):  # it has exited
            kill_holder(pid, locks)
    return 0
