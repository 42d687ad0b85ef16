# SPDX-License-Identifier: LGPL-2.1-or-later
"""With FenceProof=device, no node is powered off for a problem that passes (docs/safety.md, 4.11).

tests/nodes/cluster/test_agent_errors.py has the same problems on nodes with watchdogs.
"""

from collections.abc import Iterator

import pytest

from harness.cluster import NODES, Cluster, join_all
from synod.lab import fence
from tests.nodes.cluster.test_agent_errors import (
    NODE,
    SETTINGS,
    TAKE_PORT,
    crash,
    fail_log_write,
    fill,
    small_file_system,
    trouble,
)

pytestmark = pytest.mark.system

UNIT = f"[X-Synod]\nPrefer={NODE}:100\n[Service]\nExecStart=/bin/sleep infinity\n"
DB, LATE = "db.service", "late.service"
FENCED_SEC = 8.0
"""A node whose agent is missing for this long has been powered off."""


@pytest.fixture(scope="module")
def machines(module_lab: Cluster) -> Cluster:
    """Three nodes with the default lease, whose fence devices replace their watchdogs."""
    cluster = module_lab
    fence.install(cluster.lab, "Action=off")
    join_all(cluster, is_fast=False)
    cluster.demand_devices()
    cluster.install(db_service=UNIT, late_service=UNIT)
    cluster.ok("node1", "systemctl", "start", DB)
    return cluster


@pytest.fixture
def holder(machines: Cluster) -> Iterator[Cluster]:
    """The cluster with db on node2. That node must recover, and db must keep running."""
    machines.wait(lambda: machines.armed() == [], "fence devices replace all watchdogs", timeout=40)
    before = machines.invocation(NODE, DB)
    yield machines
    machines.settle()
    assert (machines.active(DB), machines.invocation(NODE, DB)) == ([NODE], before)


def stays_on(cluster: Cluster) -> None:
    cluster.stays(lambda: cluster.on() == list(NODES), "no node is fenced", FENCED_SEC)


def test_a_full_run_twice_in_a_row(holder: Cluster) -> None:
    with small_file_system(holder, "/run/synod"):
        for _ in range(2):  # two other errors in such a short time would be a crash loop
            fill(holder, "/run/synod")
            holder.ok("node1", "synodctl", "start", LATE)
            holder.wait(lambda: "No space left on device" in trouble(holder), "degraded mode")
            stays_on(holder)
            assert holder.states()[NODE] == "unmanaged"
            holder.ok(NODE, "rm", "/run/synod/fill")
            holder.wait(lambda: holder.active(LATE) == [NODE], "the unit starts")
            holder.stop(LATE)


def test_a_full_disk_and_a_crash_of_the_agent(holder: Cluster) -> None:
    with small_file_system(holder, "/var/lib/synod"):
        fail_log_write(holder)
        stays_on(holder)
        holder.kill_agent(NODE)
        stays_on(holder)
        holder.ok(NODE, "rm", "/var/lib/synod/log/fill")
        holder.settle()


def test_an_invalid_synod_conf(holder: Cluster) -> None:
    holder.lab.write(NODE, SETTINGS, "[Cluster]\nLeaseSec=soon\n")
    crash(holder)
    assert holder.systemctl(NODE, "restart", "synod.service") != 0
    holder.wait(lambda: SETTINGS in trouble(holder), "degraded mode")
    stays_on(holder)
    holder.ok(NODE, "rm", SETTINGS)


def test_a_busy_port(holder: Cluster) -> None:
    holder.ok(NODE, "systemctl", "stop", "synod.service")
    holder.ok(NODE, "systemd-run", "--collect", "--unit=taker", "python3", "-c", TAKE_PORT)
    holder.wait(lambda: "taken" in holder.journal(NODE, "-u", "taker.service").splitlines(), "a busy port")
    holder.ok(NODE, "systemctl", "start", "synod.service")
    holder.wait(lambda: "Address already in use" in trouble(holder), "degraded mode")
    stays_on(holder)
    holder.ok(NODE, "systemctl", "stop", "taker.service")
