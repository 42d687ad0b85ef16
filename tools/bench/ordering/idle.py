# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures the processor time and memory that annotated units cost an idle node, from /proc."""

import time
from pathlib import Path
from typing import Final

from bench.ordering.figures import Idle
from bench.ordering.shapes import Unit
from harness import usage
from harness.cluster import NODES, Cluster
from synod.base.errors import SynodError

UNITS: Final = 1000
WATCH_SEC: Final = 30.0


def measure(cluster: Cluster) -> Idle:
    """Give the leader many units, for it has the most to do; look on while nothing is asked of anybody."""
    status = cluster.request(NODES[0], "status")
    leader = status["leader"]
    agents = {node: usage.Usage(cluster, node).agent() for node in NODES}
    processes = (Path(f"/proc/{agents[leader]}"), cluster.path(leader, "/proc/1"))
    usage.wait_for_rest(cluster, [leader])
    before = [_memory_kb(process) for process in processes]
    units = [Unit(name=f"idle{number}.service", node=leader) for number in range(UNITS)]
    cluster.place({unit.name: unit.annotated() for unit in units}, [leader])
    usage.wait_for_rest(cluster, [leader])
    after = [_memory_kb(process) for process in processes]
    reloads = _reloads(cluster, leader)
    if not reloads:
        raise SynodError("the journal does not say when unit files were read")
    began = {node: usage.process_cpu_sec(agent) for node, agent in agents.items()}
    time.sleep(WATCH_SEC)
    percent = {
        node: 100 * (usage.process_cpu_sec(agent) - began[node]) / WATCH_SEC
        for node, agent in agents.items()
    }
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


def _memory_kb(process: Path) -> int:
    lines = (process / "status").read_text(encoding="utf-8").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:"))


def _reloads(cluster: Cluster, node: str) -> int:
    said = cluster.ok(node, "journalctl", "--output=cat", "--no-pager", "--quiet", "_PID=1")
    return sum(line.startswith("Reloading") for line in said.splitlines())
