# SPDX-License-Identifier: LGPL-2.1-or-later
"""Workloads that keep PID 1 and the agent busy for seconds. ``make faults-crowd`` has more of them.

These tests use a lab of their own.
"""

import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import NODES, Cluster, join_all
from synod.host.systemd.jobs import JOBS_OUTSTANDING_MAX
from synod.lab.cluster import Lab
from tests.nodes.conftest import LABS, deb

pytestmark = pytest.mark.system

WIDTH = 120
UNIT = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n[X-Synod]\nNodes={node}\n"
LATE = {"synod-gate@whole.service.service.d/late.conf": "[Service]\nExecStartPre=/bin/sleep 0.2\n"}
"""Awaits ask before their gate, as they now and then do on a busy machine."""
SLOW = "/run/synod/generated/slow.service"
"""As a FIFO it keeps an agent at its reading for as long as a thousand annotations would."""
WATCHDOG_SEC = 6.0


@pytest.fixture(scope="module", name="cluster")
def own_cluster() -> Iterator[Cluster]:
    with Lab(f"{LABS}c{os.getpid()}") as lab:
        lab.up(nodes=len(NODES), release="bookworm", deb=deb())
        cluster = Cluster(lab)
        join_all(cluster)
        yield cluster


def test_a_new_agent_pings_the_watchdog_before_it_has_read_its_annotations(cluster: Cluster) -> None:
    cluster.place({"kept.service": UNIT.format(node="node2")})
    cluster.ok("node2", "systemctl", "start", "kept.service")
    before = cluster.invocation("node2", "kept.service")
    cluster.ok("node2", "sh", "-c", f"mkfifo {SLOW} && systemctl kill --signal=KILL synod.service")
    time.sleep(WATCHDOG_SEC)
    assert cluster.lab.is_on("node2")
    cluster.ok("node2", "sh", "-c", f"rm {SLOW} 3>{SLOW}")  # which would hang if nobody were reading
    assert cluster.invocation("node2", "kept.service") == before


def test_a_unit_that_needs_many_is_one_decision_and_costs_its_node_nothing(cluster: Cluster) -> None:
    parts = {f"part{number}.service": UNIT.format(node=NODES[number % 3]) for number in range(WIDTH)}
    here, names = UNIT.format(node="node1"), " ".join(parts)
    for node in NODES:
        for name, text in parts.items():
            Path(f"/proc/{cluster.lab.pid(node)}/root/etc/systemd/system/{name}").write_text(text)
    cluster.place(LATE, ("node1",))
    cluster.place({"whole.service": f"{here}Wants={names}\nAfter={names}\n", "other.service": here})
    cluster.ok("node1", "systemctl", "start", "other.service")
    before = cluster.invocation("node1", "other.service")
    cluster.ok("node1", "systemctl", "start", "whole.service")
    assert cluster.active("whole.service") == ["node1"]
    assert cluster.invocation("node1", "other.service") == before
    assert len({grant["epoch"] for name in parts for grant in cluster.show(name)["grants"]}) == 1
    assert cluster.states() == dict.fromkeys(NODES, "online")


def test_hundreds_of_starts_that_take_long_hold_up_no_other(cluster: Cluster) -> None:
    here = UNIT.format(node="node3")
    names = [f"long{number}.service" for number in range(JOBS_OUTSTANDING_MAX + 10)]
    units = {name: here.replace("/bin/true", "/bin/sleep infinity") for name in names}
    for name, text in units.items():
        Path(f"/proc/{cluster.lab.pid('node3')}/root/etc/systemd/system/{name}").write_text(text)
    cluster.place({"all.service": f"{here}Wants={' '.join(names)}\n", "short.service": here}, ("node3",))
    assert cluster.ask("node3", "start", unit="all.service")[0] == 0

    def are_starting() -> bool:
        listed = cluster.ok("node3", "systemctl", "list-units", "--no-legend", "--state=activating", "long*")
        return len(listed.splitlines()) == len(names)

    cluster.wait(are_starting, "all have begun", timeout=60)
    cluster.ok("node3", "synodctl", "start", "--wait", "short.service")
    assert cluster.active("short.service") == ["node3"]
