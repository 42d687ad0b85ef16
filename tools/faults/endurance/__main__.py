# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-endurance``: looks for leaks of memory and descriptors in the agents and the monitors.

Each round has 1,000 operations: it starts and stops 100 new template instances, moves an address, an OCF
resource and a checked service, and changes attributes and queries the state meanwhile. The log, the caches
and the histories of jobs and events fill in the first quarter, and their tables are rebuilt once in the
second. So the peak of the last quarter is compared with the peak of the second.
That needs at least 66,000 operations; a shorter run may fail without a leak.

The exit status is 1 if a process has grown or was replaced.
"""

import argparse
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from harness import command, usage
from harness.cluster import NODES, Cluster, boot, join_all
from harness.results import last_line, table
from synod.base.errors import SynodError

_ROUND: Final = 1000
_INSTANCES: Final = 100
"""The history of jobs is full after 2,300 instances, and that of events after 1,700."""
_QUERY_EVERY: Final = 8
_GROWTH_MAX: Final = 1.03
"""For 50 MB and 50,000 operations, that is 30 bytes each."""
_DESCRIPTORS_SLACK: Final = 4
"""A sample may find a unit or a client at its end."""
_LIMIT_SEC: Final = 300.0
"""For a command. A start waits for the first check of each instance, beside the checks of all the others."""
_HOMES: Final = NODES[:2]
_PIN: Final = f"[X-Synod]\nNodes={' '.join(_HOMES)}\n"
_ONESHOT: Final = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
_CHECK: Final = "HealthCheck=/bin/true\nHealthCheckIntervalSec=200ms\n"
_AGENT_PATH: Final = "/usr/lib/ocf/resource.d/test/File"
_AGENT: Final = """#!/bin/sh
file=/run/$OCF_RESOURCE_INSTANCE
case $1 in
meta-data) echo '<resource-agent name="File"><version>1.0</version><actions>
    <action name="start"/><action name="stop"/><action name="monitor"/></actions></resource-agent>';;
start) : >$file;;
stop) rm -f $file;;
monitor) [ -e $file ] || exit 7;;
esac
"""
_MOVED: Final = ("synod-address@10.77.0.100-24.service", "synod-ocf@file.service", "checked.service")
_FILES: Final = {
    f"{_MOVED[0]}.d/test.conf": _PIN,
    f"{_MOVED[1]}.d/test.conf": f"[X-OCF]\nAgent=ocf:test:File\nMonitorIntervalSec=1\n{_PIN}",
    _MOVED[2]: f"{_ONESHOT}{_PIN}{_CHECK}",
    "job@.service": f"{_ONESHOT}{_PIN}{_CHECK}",
}
_DAEMONS: Final = {"synod.service": "agent", "synod-monitor.service": "monitor"}


@dataclass(frozen=True, slots=True)
class Sample:
    """A daemon at the end of a round, as the kernel shows it."""

    pid: int
    megabytes: float
    """Its anonymous memory."""
    descriptors: int


def main() -> int:
    """Run the operations."""
    parser = command.make_parser(
        "faults-endurance", "Looks for leaks.", "faults-endurance", release="trixie"
    )
    parser.add_argument("--operations", type=command.positive, default=100_000, help="(default: 100000)")
    return command.run(parser, _run)


def _run(options: argparse.Namespace) -> int:
    begin, rounds = time.monotonic(), max(options.operations // _ROUND, 5)
    series: dict[tuple[str, str], list[Sample]] = {}
    with boot("end", release=options.release, deb=options.deb) as cluster, ThreadPoolExecutor(1) as pool:
        _install(cluster)
        for number in range(rounds):
            jobs = pool.submit(_run_jobs, cluster, number)
            _change_and_query(cluster, number)
            jobs.result()
            if number:  # each node has had each unit, and so has a monitor
                for key, sample in _sample(cluster).items():
                    series.setdefault(key, []).append(sample)
            if (number + 1) % 5 == 0:
                sizes = "  ".join(f"{one[-1].megabytes:5.1f} MB" for one in series.values())
                print(f"{(number + 1) * _ROUND:7} {time.monotonic() - begin:5.0f} s  {sizes}", flush=True)
    return _report(series, rounds * _ROUND)


def _install(cluster: Cluster) -> None:
    join_all(cluster, is_fast=False)
    cluster.command_sec = cluster.ask_sec = _LIMIT_SEC
    cluster.everywhere("install", "-D", "--mode=755", "/dev/stdin", _AGENT_PATH, stdin=_AGENT)
    cluster.write_units(_FILES)
    cluster.ok(NODES[0], "systemctl", "start", *_MOVED)


def _do(cluster: Cluster, node: str, method: str, /, **params: object) -> None:
    status, _ = cluster.ask(node, method, None, **params)
    if status:
        raise SynodError(f"{node}: '{method}' with {params} has ended with status {status}")


def _run_jobs(cluster: Cluster, number: int) -> None:
    node, instances = _HOMES[number % 2], [f"job@{number}-{one}.service" for one in range(_INSTANCES)]
    cluster.ok(node, "systemctl", "start", *instances)
    for unit in instances:
        _do(cluster, node, "stop", unit=unit, wait=True)
    for unit in _MOVED:
        _do(cluster, node, "move", unit=unit, wait=True)


def _change_and_query(cluster: Cluster, number: int) -> None:
    queries: tuple[tuple[str, dict[str, object]], ...] = (
        ("status", {}),
        ("list-nodes", {}),
        ("show", {"unit": _MOVED[0]}),
        ("why", {"unit": _MOVED[1]}),
    )
    for step in range(_ROUND - 2 * _INSTANCES - len(_MOVED)):
        node = NODES[step % len(NODES)]
        if step % _QUERY_EVERY:
            _do(cluster, node, "set-attribute", node=node, name="load", value=str(number * _ROUND + step))
        else:
            method, params = queries[step // _QUERY_EVERY % len(queries)]
            _do(cluster, node, method, **params)


def _sample(cluster: Cluster) -> dict[tuple[str, str], Sample]:
    found = {}
    for node in NODES:
        processes = usage.Usage(cluster, node)
        for unit in _DAEMONS if node in _HOMES else ("synod.service",):
            pid = processes.oldest(unit)
            status = Path(f"/proc/{pid}/status").read_text(encoding="utf-8")
            kilobytes = int(re.findall(r"RssAnon:\s*(\d+)", status)[0])
            descriptors = len(list(Path(f"/proc/{pid}/fd").iterdir()))
            found[node, _DAEMONS[unit]] = Sample(pid, kilobytes / 1024, descriptors)
    return found


def _report(series: dict[tuple[str, str], list[Sample]], operations: int) -> int:
    rows, growths, added = [], [], []
    for (node, daemon), samples in series.items():
        quarter = max(len(samples) // 4, 1)
        parts = samples[quarter : 2 * quarter], samples[-quarter:]
        early, late = (max(one.megabytes for one in part) for part in parts)
        few, many = (max(one.descriptors for one in part) for part in parts)
        rows.append((node, daemon, early, late, few, many, len({one.pid for one in samples}) - 1))
        growths.append(late / early)
        added.append(many - few)
    columns = ("node", "daemon", "MB at half:.1f", "at end:.1f", "files at half:d", "at end:d", "restarts:d")
    restarts = sum(row[-1] for row in rows)
    figures = {
        "operations": operations,
        "memory_growth": round(max(growths), 3),
        "added_descriptors": max(added),
        "restarts": restarts,
    }
    print("", *table(columns, rows), "", last_line("faults-endurance", figures), sep="\n")
    return int(max(growths) > _GROWTH_MAX or max(added) > _DESCRIPTORS_SLACK or restarts > 0)


if __name__ == "__main__":
    sys.exit(main())
