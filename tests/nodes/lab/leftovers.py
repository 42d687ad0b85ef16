# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds what a lab has left on this machine."""

from pathlib import Path

from synod.lab import cgroup, network, state
from synod.lab.cluster import DIRECTORY


def command_line(process: Path) -> str:
    try:
        return (process / "cmdline").read_text(errors="replace")
    except OSError:
        return ""  # it has just ended


def leftovers(name: str) -> list[str]:
    mounts = [
        line
        for line in Path("/proc/self/mountinfo").read_text().splitlines()
        if f"/{name}/" in line or f"-{name}-" in line
    ]
    commands = [
        command
        for pid in Path("/proc").glob("[0-9]*")
        if f"\0{name}\0" in (command := command_line(pid)) or f"={name}-node" in command
    ]
    directories = [str(path) for path in (DIRECTORY / name, state.RUN / name) if path.exists()]
    return [
        *mounts,
        *commands,
        *directories,
        *network.remains(name),
        *map(str, cgroup.members(name)),
        *(group for group in cgroup.names() if group == name),
    ]
