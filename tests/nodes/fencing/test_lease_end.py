# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node that is cut off ends its services and addresses without PID 1 (docs/safety.md, 3.24)."""

import os
import re
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest

from harness.cluster import NODES, Cluster, join_all
from harness.load import busy
from harness.witness.stamps import copies, install, overlaps
from tests.nodes.labs import BOTH_RELEASES

pytestmark = pytest.mark.system

HOME = "node2"
LEASE_SEC = 11
FIRST_HOST = 40
ANNOTATION = f"[X-Synod]\nPrefer={HOME}:100\n"
SLEEP = "[Service]\nExecStart=/bin/sleep infinity\nUser=nobody\n"
COPY = "[Service]\nType=notify\nExecStart=/usr/local/bin/copy db 0\n"
RESTART = "Restart=always\n"
ROLE = (
    "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecStop=/bin/touch /run/demoted\n"
)


def left(cluster: Cluster) -> tuple[int, int]:
    """Count the services' processes and the addresses on HOME, without asking its PID 1."""
    processes = cluster.run(HOME, "ps", "-u", "nobody", "-o", "stat=,comm=").stdout
    hosts = re.findall(r"\.(\d+)/24", cluster.ok(HOME, "ip", "-4", "-o", "address"))
    return len(re.findall(r"(?m)^[^Z].* sleep$", processes)), sum(int(one) >= FIRST_HOST for one in hosts)


def run_crowd(cluster: Cluster, services: int, addresses: int, more: dict[str, str]) -> None:
    """Run the units on HOME with the default lease, and wait until its agent has read them."""
    join_all(cluster, is_fast=False)
    network = cluster.lab.state.address(HOME).rpartition(".")[0]
    units = {}
    for number in range(services):
        address = f"Address={network}.{FIRST_HOST + number}/24\n" if number < addresses else ""
        units[f"s{number}.service"] = ANNOTATION + address + SLEEP + RESTART * (number % 2)
    cluster.write_units(units | more)
    cluster.wait(lambda: cluster.is_reported(f"s{services - 1}.service"), "all are reported", 240, poll=2)
    cluster.ok("node1", "synodctl", "start", *more, *units, timeout=300)
    cluster.wait(lambda: left(cluster) == (services, addresses), "all run", 300, poll=2)
    stat, ticks = Path(f"/proc/{cluster.lab.pid(HOME)}/stat"), [-100]

    def is_idle() -> bool:
        ticks.append(sum(map(int, stat.read_text().split()[13:15])))
        return ticks[-1] - ticks[-2] <= 2

    cluster.wait(is_idle, "PID 1 is idle", 120, poll=3)
    assert HOME in cluster.armed()


@contextmanager
def stopped_pid_1(cluster: Cluster) -> Iterator[None]:
    pid = cluster.lab.pid(HOME)
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
        assert Path(f"/proc/{pid}/stat").read_text().split()[2] == "T"
    finally:
        if cluster.lab.is_on(HOME):
            os.kill(pid, signal.SIGCONT)


def outlast_lease(cluster: Cluster) -> None:
    cluster.stays(lambda: cluster.lab.is_on(HOME), "the node is not reset", LEASE_SEC + 1)
    assert left(cluster) == (0, 0)
    assert HOME not in cluster.armed()


@BOTH_RELEASES
def test_units_end_while_pid_1_is_stopped_and_do_not_come_back(new_lab: Cluster) -> None:
    cluster = new_lab
    for node in NODES:
        install(cluster.lab, node)
    run_crowd(cluster, 24, 4, {"db.service": ANNOTATION + COPY + RESTART})
    since = time.time()
    with cluster.isolated([HOME]):
        with stopped_pid_1(cluster):
            outlast_lease(cluster)
            cluster.wait(lambda: copies(cluster.lab, "db")[-1].since > since, "db is taken over")
        cluster.stays(lambda: left(cluster) == (0, 0), "Restart= starts nothing", 3)
    cluster.settle()
    cluster.ok("node1", "synodctl", "move", "db.service", HOME)
    cluster.wait(lambda: cluster.active("db.service") == [HOME], "db runs on its first node again")
    assert overlaps(copies(cluster.lab, "db")) == []


@pytest.mark.long
@pytest.mark.parametrize("pid_1", ["stopped", "busy"])
def test_a_thousand_services_end_in_time_beside_busy_loops(new_lab: Cluster, pid_1: str) -> None:
    """All nodes are cut off, so that none starts the units. Only a PID 1 that runs can stop the role."""
    cluster, is_stopped = new_lab, pid_1 == "stopped"
    run_crowd(cluster, 1000, 200, {} if is_stopped else {"role.service": ANNOTATION + ROLE})
    with busy(4), cluster.isolated(NODES), stopped_pid_1(cluster) if is_stopped else nullcontext():
        outlast_lease(cluster)
        assert is_stopped or cluster.path(HOME, "/run/demoted").exists()
