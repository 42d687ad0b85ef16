# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures what a start costs a cluster, from its first job until the nodes are idle again."""

import contextlib
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from bench.ordering import units
from bench.ordering.figures import CALLS, CPU, ENTRIES, PROCESSES, Cost, Costs
from bench.ordering.shapes import Shape
from harness import usage
from harness.cluster import NODES, Cluster
from harness.results import OURS, Measure

_SETTLE_SEC: Final = 0.5
"""The hold units and the entries about the new states follow the end of the start job."""
_COUNTED_ROUNDS: Final = 7
"""The monitor of the bus costs processor time, so calls are counted in rounds of their own."""
_MONITOR: Final = "bench-calls.service"
_CALLS_FILE: Final = "/run/bench-calls"
_MATCH: Final = "type='method_call',destination='org.freedesktop.systemd1'"


def measure(clusters: Mapping[str, Cluster], shapes: Mapping[Measure, Shape], rounds: int) -> Costs:
    """Start each shape on the cluster of each build, in turn."""
    costs = Costs()

    def run_rounds(count: int, kinds: tuple[Cost, ...]) -> None:
        for _ in range(count):
            for start, shape in shapes.items():
                for system, cluster in clusters.items():
                    used = _start(cluster, shape)
                    costs.record(start, system, {cost: used[cost] for cost in kinds})

    run_rounds(rounds, (CPU, ENTRIES, PROCESSES))
    with contextlib.ExitStack() as stack:
        for cluster in clusters.values():
            stack.enter_context(_monitored(cluster))
        run_rounds(_COUNTED_ROUNDS, (CALLS,))
    return costs


def _start(cluster: Cluster, shape: Shape) -> dict[Cost, float]:
    units.stop(cluster, OURS, shape)
    time.sleep(_SETTLE_SEC)
    index = cluster.status()["applied_index"]
    before = _read_counters(cluster)
    units.start(cluster, OURS, shape.last)
    time.sleep(_SETTLE_SEC)
    used = {cost: value - before[cost] for cost, value in _read_counters(cluster).items()}
    return used | {ENTRIES: cluster.status()["applied_index"] - index}


def _read_counters(cluster: Cluster) -> dict[Cost, float]:
    return {
        CPU: sum(1000 * usage.Usage(cluster, node).cpu_sec() for node in NODES),
        CALLS: sum(_count_calls(cluster.path(node, _CALLS_FILE)) for node in NODES),
        PROCESSES: sum(_last_pid(cluster, node) for node in NODES),
    }


def _last_pid(cluster: Cluster, node: str) -> int:
    """Return the last process id of the node's namespace, which only a process inside it can read."""
    return int(cluster.ok(node, "cat", "/proc/sys/kernel/ns_last_pid"))


def _count_calls(file: Path) -> int:
    """Count the calls in a profile of dbus-monitor(1), without the pings, which depend on the time."""
    lines = file.read_text(encoding="utf-8").splitlines() if file.exists() else []
    return sum(line.startswith("mc") and not line.endswith("Ping") for line in lines)


@contextlib.contextmanager
def _monitored(cluster: Cluster) -> Iterator[None]:
    run = ("systemd-run", f"--unit={_MONITOR}", f"--property=StandardOutput=truncate:{_CALLS_FILE}")
    cluster.everywhere(*run, "dbus-monitor", "--system", "--profile", _MATCH)
    yield
    cluster.everywhere("systemctl", "stop", _MONITOR)
