# SPDX-License-Identifier: LGPL-2.1-or-later
"""Nodes with their own kernels: their disks, their two networks, and every verb of the lab."""

import signal
import subprocess
from itertools import pairwise

import pytest

from harness import iscsi
from harness.cluster import Cluster, clock, join_all
from harness.witness import journal
from synod.lab import cgroup, fence, machine
from synod.lab.kernel import PRIVATE_DISKS, SHARED_DISKS, disk_file
from synod.lab.state import OUTSIDE
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(kernel=True, image="storage", on_reset="boot", in_order=True)]

SHARED, PRIVATE = SHARED_DISKS[0], PRIVATE_DISKS[1]
LINKS = 'for link in $(ls /sys/class/net); do ip link set "$link" "$0"; done'
FLOATING = "10.77.0.100"


def reaches(cluster: Cluster, node: str, address: str) -> bool:
    return cluster.run(node, "ping", "-c1", "-W2", address).returncode == 0


def boot_id(cluster: Cluster, node: str) -> str:
    return cluster.ok(node, "cat", "/proc/sys/kernel/random/boot_id")


@pytest.mark.core
def test_disks_are_shared_or_private_and_have_device_units(module_lab: Cluster) -> None:
    cluster = module_lab
    assert [cluster.lab.status(node) for node in cluster.members] == ["running"] * 3
    assert len({boot_id(cluster, node) for node in cluster.members}) == 3
    for device, label in ((SHARED, "ours"), (PRIVATE, "mine")):
        cluster.ok("node1", "mkfs.ext4", "-q", "-L", label, device)
    labels = "blkid", "--probe", "-o", "value", "-s", "LABEL"
    assert cluster.ok("node2", *labels, SHARED) == "ours"
    assert cluster.run("node2", *labels, PRIVATE).stdout == ""
    unit = r"dev-disk-by\x2dlabel-mine.device"
    cluster.wait(lambda: cluster.active(unit) == ["node1"], "udev announces the label")


def test_networks_are_cut_separately_and_exec_needs_neither(module_lab: Cluster) -> None:
    cluster, addresses = module_lab, ("10.77.0.2", "10.77.1.2")
    for only, expected in ((1, [True, False]), (0, [False, True]), (None, [False, False])):
        cluster.lab.cut("node1", "node2", only=only)
        assert [reaches(cluster, "node1", address) for address in addresses] == expected
        cluster.lab.heal()
    cluster.ok("node1", "sh", "-c", LINKS, "down")
    assert not reaches(cluster, "node1", OUTSIDE)
    cluster.ok("node1", "sh", "-c", LINKS, "up")
    cluster.ok("node2", "ip", "address", "add", f"{FLOATING}/24", "dev", "eth0")
    with cluster.lab.popen("node2", ("timeout", "60", "python3", "-m", "http.server", "80")) as server:
        ask = "bash", "-c", f"exec 3<>/dev/tcp/{FLOATING}/80"
        cluster.wait(lambda: cluster.run(OUTSIDE, *ask).returncode == 0, "a client connects", 60, poll=0.5)
        server.kill()


def test_a_power_loss_drops_the_page_cache(module_lab: Cluster) -> None:
    cluster, since = module_lab, clock()
    script = f"""mkdir /srv/disk; mount {SHARED} /srv/disk; logger last words; journalctl --sync
        for directory in /srv/disk /root; do
            echo kept >$directory/synced; touch $directory/cached; sync -f $directory
        done
        echo lost | tee /srv/disk/cached /root/cached"""
    cluster.lab.write("node1", "/root/note", "on\n")
    waiting = cluster.begin("node1", "sleep", "infinity")
    cluster.ok("node1", "sh", "-ec", script)
    cluster.cut_power("node1")
    assert cluster.finish(waiting)[0] == -signal.SIGKILL
    assert "last words" in cluster.read_journal("node1", journal.text_command, since)
    cluster.ok("node2", "mount", SHARED, "/mnt")
    assert cluster.ok("node2", "cat", "/mnt/synced", "/mnt/cached") == "kept"
    cluster.ok("node2", "umount", "/mnt")
    subprocess.run(("e2fsck", "-fn", disk_file(cluster.lab.state, "node1", SHARED)), check=True, timeout=60)
    cluster.lab.write("node1", "/root/note", "off\n")
    cluster.lab.boot("node1")
    assert cluster.ok("node1", "cat", "/root/synced", "/root/cached", "/root/note") == "kept\noff"


def test_an_iscsi_disk_returns_after_a_reset(module_lab: Cluster) -> None:
    cluster = module_lab
    iscsi.export(cluster, "node3")
    (device,) = {iscsi.login(cluster, node, "node3") for node in ("node1", "node2")}
    cluster.ok("node1", "dd", f"of={device}", "conv=fsync", stdin="record")
    before, kernel = boot_id(cluster, "node2"), cluster.lab.pid("node2")
    assert cluster.run("node2", "sh", "-c", "echo b >/proc/sysrq-trigger").returncode == -signal.SIGKILL
    cluster.wait(lambda: cluster.lab.machine("node2").leader() not in (None, kernel), "node2 boots again")
    cluster.lab.wait_booted("node2")
    assert boot_id(cluster, "node2") != before
    cluster.ok("node2", "udevadm", "wait", "--timeout=30", device)
    assert cluster.ok("node2", "head", "-c6", device) == "record"


def test_a_cluster_survives_a_pause_and_fences_a_node(module_lab: Cluster) -> None:
    cluster, since = module_lab, clock()
    join_all(cluster, is_fast=False)
    cluster.install(db_service="[X-Synod]\nNodes=node2\n[Service]\nExecStart=sleep infinity\n")
    cluster.ok("node1", "systemctl", "start", "db.service")
    assert [copy.node for copy in cluster.copies(["db.service"], since)] == ["node2"]
    ticks = cluster.begin("node1", "sh", "-c", "for _ in $(seq 30); do date +%s.%N; sleep 0.1; done")
    assert ticks.stdout is not None
    first = float(ticks.stdout.readline())
    cluster.pause(["node1"], 3)
    times = [first, *map(float, ticks.stdout)]
    cluster.finish(ticks)
    assert max(later - earlier for earlier, later in pairwise(times)) > 2.5
    switch = fence.start(cluster.lab.name)
    cluster.ok("node3", "fence_synod_lab", "--action=off", "--plug=node1", f"--password={switch.token}")
    assert not cluster.lab.is_on("node1")


def test_a_node_keeps_its_journal_through_a_soft_reboot_and_stays_off_after_a_poweroff(
    module_lab: Cluster,
) -> None:
    cluster, since = module_lab, clock()
    cluster.run("node3", "systemctl", "soft-reboot")
    count = "systemctl", "show", "--value", "-p", "SoftRebootsCount"
    cluster.wait(lambda: cluster.run("node3", *count).stdout == "1\n", "a soft reboot", 180, poll=1)
    cluster.lab.wait_booted("node3")
    cluster.ok("node3", "logger", "back again")
    assert "back again" in cluster.read_journal("node3", journal.text_command, since)
    cluster.run("node2", "systemctl", "poweroff", "--force")
    cluster.wait(lambda: not cluster.lab.is_on("node2"), "node2 is off", 120)
    cluster.wait(lambda: not cgroup.members(machine.group(cluster.lab.name, "node2")), "its runner ends")
