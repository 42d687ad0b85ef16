# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures the processor time and memory that annotated units cost an idle node, from /proc."""

import os
import time
from pathlib import Path
from typing import Final

from bench.ordering.figures import Idle
from bench.ordering.shapes import Unit
from harness.cluster import NODES, Cluster
from synod.base.errors import SynodError

UNITS: Final = 1000
WATCH_SEC: Final = 30.0
_REST_SEC: Final = 2.0
_REST_SHARE: Final = 0.1
"""Of a processor: whoever uses less has read all that is new."""


def measure(cluster: Cluster) -> Idle:
    """Give the leader many units, for it has the most to do; look on while nothing is asked of anybody."""
    status = cluster.request(NODES[0], "status")
    leader = status["leader"]
    agents = {node: cluster.path(node, f"/proc/{cluster.agent(node)}") for node in NODES}
    processes = (agents[leader], cluster.path(leader, "/proc/1"))
    _settle(cluster, processes)
    before = [_memory_kb(process) for process in processes]
    units = [Unit(name=f"idle{number}.service", node=leader) for number in range(UNITS)]
    cluster.place({unit.name: unit.annotated() for unit in units}, [leader])
    _settle(cluster, processes)
    after = [_memory_kb(process) for process in processes]
    reloads = _reloads(cluster, leader)
    if not reloads:
        raise SynodError("the journal does not say when unit files were read")
    began = {node: _cpu_sec(agent) for node, agent in agents.items()}
    time.sleep(WATCH_SEC)
    percent = {node: 100 * (_cpu_sec(agent) - began[node]) / WATCH_SEC for node, agent in agents.items()}
    if cluster.request(NODES[0], "status")["term"] != status["term"]:
        raise SynodError("there was an election while nothing was to happen")
    agent_kb, manager_kb = ((late - early) / UNITS for early, late in zip(before, after, strict=True))
    return Idle(
        units=UNITS,
        cpu_percent=percent.pop(leader),
        follower_cpu_percent=max(percent.values()),
        reloads=_reloads(cluster, leader) - reloads,
        agent_kb=agent_kb,
        manager_kb=manager_kb,
    )


def _settle(cluster: Cluster, processes: tuple[Path, ...]) -> None:
    """Wait until all of them are idle."""

    def are_idle() -> bool:
        before = sum(map(_cpu_sec, processes))
        time.sleep(_REST_SEC)
        return sum(map(_cpu_sec, processes)) - before < _REST_SHARE * _REST_SEC

    cluster.wait(are_idle, "the leader has read its units")


def _cpu_sec(process: Path) -> float:
    """Return the processor time of a process: fields 14 and 15 of proc_pid_stat(5)."""
    fields = (process / "stat").read_text(encoding="utf-8").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _memory_kb(process: Path) -> int:
    lines = (process / "status").read_text(encoding="utf-8").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:"))


def _reloads(cluster: Cluster, node: str) -> int:
    said = cluster.ok(node, "journalctl", "--output=cat", "--no-pager", "--quiet", "_PID=1")
    return sum(line.startswith("Reloading") for line in said.splitlines())
