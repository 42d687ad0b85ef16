# SPDX-License-Identifier: LGPL-2.1-or-later
"""Workloads that keep PID 1 and the agent busy for seconds. ``make faults-crowd`` has more of them.

These tests use a lab of their own.
"""

import time
from pathlib import Path

import pytest

from harness.cluster import NODES, Cluster, join_all
from synod.host.systemd.jobs import JOBS_OUTSTANDING_MAX
from tests.nodes.labs import OLD_RELEASE

pytestmark = [pytest.mark.system, OLD_RELEASE]

WIDTH = 120
UNIT = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n[X-Synod]\nNodes={node}\n"
LATE = {"synod-gate@whole.service.service.d/late.conf": "[Service]\nExecStartPre=/bin/sleep 0.2\n"}
"""Awaits ask before their gate, as they now and then do on a busy machine."""
SLOW = "/run/synod/generated/slow.service"
"""As a FIFO it keeps an agent at its reading for as long as a thousand annotations would."""
WATCHDOG_SEC = 6.0


@pytest.fixture(scope="module")
def trio(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    join_all(cluster)
    return cluster


def test_a_new_agent_pings_the_watchdog_before_it_has_read_its_annotations(trio: Cluster) -> None:
    trio.place({"kept.service": UNIT.format(node="node2")})
    trio.ok("node2", "systemctl", "start", "kept.service")
    before = trio.invocation("node2", "kept.service")
    trio.ok("node2", "sh", "-c", f"mkfifo {SLOW} && systemctl kill --signal=KILL synod.service")
    time.sleep(WATCHDOG_SEC)
    assert trio.lab.is_on("node2")
    trio.ok("node2", "sh", "-c", f"rm {SLOW} 3>{SLOW}")  # which would hang if nobody were reading
    assert trio.invocation("node2", "kept.service") == before


def test_a_unit_that_needs_many_is_one_decision_and_costs_its_node_nothing(trio: Cluster) -> None:
    parts = {f"part{number}.service": UNIT.format(node=NODES[number % 3]) for number in range(WIDTH)}
    here, names = UNIT.format(node="node1"), " ".join(parts)
    for node in NODES:
        for name, text in parts.items():
            Path(f"/proc/{trio.lab.pid(node)}/root/etc/systemd/system/{name}").write_text(text)
    trio.place(LATE, ("node1",))
    trio.place({"whole.service": f"{here}Wants={names}\nAfter={names}\n", "other.service": here})
    trio.ok("node1", "systemctl", "start", "other.service")
    before = trio.invocation("node1", "other.service")
    trio.ok("node1", "systemctl", "start", "whole.service")
    assert trio.active("whole.service") == ["node1"]
    assert trio.invocation("node1", "other.service") == before
    assert len({grant["epoch"] for name in parts for grant in trio.show(name)["grants"]}) == 1
    assert trio.states() == dict.fromkeys(NODES, "online")


def test_hundreds_of_starts_that_take_long_hold_up_no_other(trio: Cluster) -> None:
    here = UNIT.format(node="node3")
    names = [f"long{number}.service" for number in range(JOBS_OUTSTANDING_MAX + 10)]
    units = {name: here.replace("/bin/true", "/bin/sleep infinity") for name in names}
    for name, text in units.items():
        Path(f"/proc/{trio.lab.pid('node3')}/root/etc/systemd/system/{name}").write_text(text)
    trio.place({"all.service": f"{here}Wants={' '.join(names)}\n", "short.service": here}, ("node3",))
    assert trio.ask("node3", "start", unit="all.service")[0] == 0

    def are_starting() -> bool:
        listed = trio.ok("node3", "systemctl", "list-units", "--no-legend", "--state=activating", "long*")
        return len(listed.splitlines()) == len(names)

    trio.wait(are_starting, "all have begun", timeout=60)
    trio.ok("node3", "synodctl", "start", "--wait", "short.service")
    assert trio.active("short.service") == ["node3"]
