# SPDX-License-Identifier: LGPL-2.1-or-later
"""The processor time and memory of a container, read from the host's kernel. Nothing runs on the node.

Process ids are the host's. Source: proc_pid_pagemap(5), clock_getcpuclockid(3), and cpu.stat in
admin-guide/cgroup-v2 of the kernel's documentation.
"""

import array
import contextlib
import os
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from harness.cluster import Cluster
from synod.base.errors import SynodError

AGENT: Final = "system.slice/synod.service"
MANAGER: Final = "init.scope"
_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
_PRESENT: Final = 1 << 63
_FRAME: Final = (1 << 55) - 1
_CPUCLOCK_SCHED: Final = 2
_REST_SEC: Final = 2.0
_REST_SHARE: Final = 0.05
"""Of a processor. An idle agent needs a fifth of this."""
_BUSY_SEC_MAX: Final = 300.0


class Usage:
    """The control groups of a running node. A group is named relative to the node's root group."""

    def __init__(self, cluster: Cluster, node: str) -> None:
        self._root = cluster.path(node, "/sys/fs/cgroup")

    def cpu_sec(self, group: str = "") -> float:
        """Return the time of a group, with that of its ended processes; 0 if the group does not exist."""
        try:
            return int((self._root / group / "cpu.stat").read_text(encoding="ascii").split()[1]) / 1e6
        except FileNotFoundError:
            return 0.0

    def units(self) -> dict[int, str]:
        """Return the service or scope of each process."""
        found = {}
        for directory, _, _ in os.walk(self._root):
            parts = Path(directory).relative_to(self._root).parts
            unit = next((part for part in parts if part.endswith((".service", ".scope"))), "")
            with contextlib.suppress(OSError):  # the unit has stopped
                pids = Path(directory, "cgroup.procs").read_text(encoding="ascii").split()
                found |= dict.fromkeys(map(int, pids), unit)
        return found

    def agent(self) -> int:
        """Return the oldest process of synod.service."""
        return self.oldest("synod.service")

    def oldest(self, service: str) -> int:
        """Return the oldest process of a service. Raises ValueError if it has none."""
        return min((pid for pid, unit in self.units().items() if unit == service), key=_start_ticks)


def process_cpu_sec(pid: int) -> float:
    """Return the time of all threads of a process, without its children. Raises OSError if it has ended."""
    return time.clock_gettime(~pid << 3 | _CPUCLOCK_SCHED)


def pss_bytes(pids: Iterable[int]) -> dict[int, float]:
    """Return the proportional set size that each process would have if no other existed.

    The kernel's own figure also divides a page among the other containers, which share their image. Raises
    SynodError without CAP_SYS_ADMIN, because the kernel then hides the page frames.
    """
    frames = {pid: _frames(pid) for pid in pids}
    users = Counter(frame for own in frames.values() for frame in own)
    if set(users) == {0}:
        raise SynodError("/proc/PID/pagemap shows no page frames; run this as root")
    return {pid: _PAGE_BYTES * sum(1 / users[frame] for frame in own) for pid, own in frames.items()}


def wait_for_rest(cluster: Cluster, nodes: Sequence[str]) -> None:
    """Wait until the agent, its children and PID 1 are idle on each of these nodes."""
    meters = [(Usage(cluster, node), group) for node in nodes for group in (AGENT, MANAGER)]

    def is_resting() -> bool:
        before = [usage.cpu_sec(group) for usage, group in meters]
        time.sleep(_REST_SEC)
        after = (usage.cpu_sec(group) for usage, group in meters)
        return all(late - early < _REST_SHARE * _REST_SEC for early, late in zip(before, after, strict=True))

    cluster.wait(is_resting, "the agents and systemd are idle", _BUSY_SEC_MAX)


def _start_ticks(pid: int) -> float:
    """Return field 22 of proc_pid_stat(5); infinity for a process that has ended."""
    try:
        return int(Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()[19])
    except OSError:
        return float("inf")


def _frames(pid: int) -> set[int]:
    found: set[int] = set()
    with (
        contextlib.suppress(FileNotFoundError, ProcessLookupError),
        Path(f"/proc/{pid}/pagemap").open("rb") as file,
    ):
        for line in Path(f"/proc/{pid}/maps").read_text(encoding="utf-8").splitlines():
            addresses, permissions = line.split()[:2]
            if permissions.startswith("---"):  # reserved address space, which may be huge
                continue
            first, end = (int(address, 16) // _PAGE_BYTES for address in addresses.split("-"))
            entries = array.array("Q")
            entries.frombytes(
                os.pread(file.fileno(), entries.itemsize * (end - first), entries.itemsize * first)
            )
            found.update(entry & _FRAME for entry in entries if entry & _PRESENT)
    return found
