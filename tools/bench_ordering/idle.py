# SPDX-License-Identifier: LGPL-2.1-or-later
"""What annotated units cost a node on which nothing happens, by the kernel's own figures."""

import os
import time
from pathlib import Path
from typing import Final

from bench_ordering.figures import Idle
from bench_ordering.rig import Rig
from bench_ordering.shapes import NODES, Unit
from synod.base.errors import SynodError
from witness.agent import wait_reported

UNITS: Final = 1000
WATCH_SEC: Final = 30.0
_NODE: Final = NODES[0]
_REST_SEC: Final = 2.0
_REST_SHARE: Final = 0.1
"""Of a processor: whoever uses less has read all that is new."""
_MANAGER: Final = 1


def measure(rig: Rig) -> Idle:
    """Give one node many units, and look on while nothing is asked of it."""
    agent = int(rig.run(_NODE, "systemctl", "show", "--property=MainPID", "--value", "synod.service"))
    processes = (agent, _MANAGER)
    _settle(rig, processes)
    before = [_memory_kb(rig, pid) for pid in processes]
    units = [Unit(name=f"idle{number}.service", node=_NODE) for number in range(UNITS)]
    rig.write(_NODE, {unit.name: unit.annotated() for unit in units})
    wait_reported(rig.lab, [_NODE], (unit.name for unit in units))
    _settle(rig, processes)
    after = [_memory_kb(rig, pid) for pid in processes]
    reloads, cpu = _reloads(rig), _cpu_sec(rig, agent)
    if not reloads:
        raise SynodError("the journal does not say when unit files were read")
    time.sleep(WATCH_SEC)
    agent_kb, manager_kb = ((late - early) / UNITS for early, late in zip(before, after, strict=True))
    return Idle(units=UNITS, cpu_percent=100 * (_cpu_sec(rig, agent) - cpu) / WATCH_SEC,
                reloads=_reloads(rig) - reloads, agent_kb=agent_kb, manager_kb=manager_kb)  # fmt: skip


def _settle(rig: Rig, processes: tuple[int, ...]) -> None:
    """Wait until all of them are idle."""

    def are_idle() -> bool:
        before = sum(_cpu_sec(rig, pid) for pid in processes)
        time.sleep(_REST_SEC)
        return sum(_cpu_sec(rig, pid) for pid in processes) - before < _REST_SHARE * _REST_SEC

    rig.wait(are_idle, f"{_NODE} has read its units")


def _cpu_sec(rig: Rig, pid: int) -> float:
    """Return the processor time of a process: fields 14 and 15 of proc_pid_stat(5)."""
    fields = _read(rig, pid, "stat").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _memory_kb(rig: Rig, pid: int) -> int:
    lines = _read(rig, pid, "status").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:"))


def _read(rig: Rig, pid: int, name: str) -> str:
    """Read a file of a process, by its number on the node."""
    return Path(f"/proc/{rig.lab.pid(_NODE)}/root/proc/{pid}/{name}").read_text(encoding="utf-8")


def _reloads(rig: Rig) -> int:
    said = rig.run(_NODE, "journalctl", "--output=cat", "--no-pager", "--quiet", "_PID=1")
    return sum(line.startswith("Reloading") for line in said.splitlines())
