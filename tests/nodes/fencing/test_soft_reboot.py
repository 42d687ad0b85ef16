# SPDX-License-Identifier: LGPL-2.1-or-later
"""A mount survives a soft-reboot (systemd 257), which therefore needs a clean stop (docs/safety.md, 2.3)."""

import pytest

from harness.cluster import Cluster, join_all
from tests.nodes.labs import needs
from tests.nodes.units.test_busy_mount import MOUNT, mount

pytestmark = [pytest.mark.system, needs(on_reset="boot")]


@pytest.fixture(scope="module")
def machines(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    join_all(cluster, is_fast=False)
    cluster.write_units({MOUNT: mount("Nodes=node1 node2")})
    cluster.wait_reported([MOUNT])
    cluster.ok("node3", "systemctl", "start", MOUNT)
    return cluster


@pytest.mark.parametrize("is_busy", [False, True])
def test_the_kernel_is_rebooted_only_if_a_unit_has_not_stopped(machines: Cluster, is_busy: bool) -> None:
    (holder,) = machines.active(MOUNT)
    before = machines.lab.pid(holder)
    if is_busy:
        keep = ("DefaultDependencies=no", "SurviveFinalKillSignal=yes", "IgnoreOnIsolate=yes")
        user = ("--service-type=forking", "sh", "-c", "cd /mnt/busy && (sleep 300 &)")
        machines.ok(holder, "systemd-run", *(f"--property={one}" for one in keep), *user)
    machines.run(holder, "systemctl", "soft-reboot")
    if is_busy:
        machines.wait(lambda: machines.lab.machine(holder).leader() not in (None, before), "a reboot")
    else:
        count = ("systemctl", "show", "--value", "--property=SoftRebootsCount")
        machines.wait(lambda: machines.run(holder, *count).stdout.strip() == "1", "a soft-reboot")
        machines.wait(lambda: machines.active(MOUNT) not in ([], [holder]), "the mount moves")
    machines.wait(lambda: machines.states()[holder] == "online", "the node is back", timeout=60)
    machines.wait(lambda: len(machines.active(MOUNT)) == 1, "it is mounted once")
    assert (machines.lab.pid(holder) != before) is is_busy
