# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mounts reserve their iSCSI disks, without any configuration. The target and sg_persist(8) are the judges.

node1 and node2 are virtual machines without a fence device, and have two paths to each disk. node3 is the
target, and votes.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

import pytest

from harness import iscsi, shared_disk
from harness.cluster import NODES, Cluster, at_once, clock, join_all
from harness.shared_disk import ARRAY, PAIR
from synod.lab.kernel import PRIVATE_DISKS
from tests.nodes.fencing.disk_pair import MOUNT, REDIS, Bed, serving
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(kernel=True, image="storage", in_order=True)]

SPARE_LUN, DATA, VG = 1, "srv-data.mount", "vg.service"
LOGIN = """node() { iscsiadm --mode node --targetname $0 --portal $portal "$@"; }
portal=$1; node --op new; node --op update --name node.startup --value automatic; node --login; sync -f /"""
MULTIPATH = """#!/bin/sh -e
# Creates the map, or gives it the present paths, as multipathd would.
paths=$(for path in /dev/disk/by-path/*-lun-1; do printf '%s 1 ' "$(readlink -e "$path")"; done)
set -- $paths
table="0 $(blockdev --getsz $1) multipath 0 0 1 1 round-robin 0 $(($# / 2)) 1 $paths"
modprobe -a dm-multipath dm-round-robin
if [ -e /dev/mapper/mp ]; then dmsetup load mp --table "$table"; dmsetup resume mp
else dmsetup create mp --uuid mpath-test --table "$table"; fi
"""
LVM = "--devices /dev/mapper/mp"
ON_PAIR = "[X-Synod]\nNodes=node1 node2\n"


def sh(cluster: Cluster, node: str, script: str) -> str:
    return cluster.ok(node, "sh", "-ec", script, timeout=120)


def keys(cluster: Cluster, node: str, lun: int = 0) -> list[str]:
    """Return the keys on a disk. The first commands of a path may only report an event."""
    script = f"for _ in 1 2 3; do sg_persist -nk {shared_disk.disk(cluster, lun)} && exit; done"
    return re.findall(r"^\s+(0x\w+)$", sh(cluster, node, script), re.MULTILINE)


def writable_paths(cluster: Cluster, node: str, lun: int = 0) -> int:
    """Count the paths that accept a write to the first sector, which neither ext4 nor LVM uses."""
    write = "dd if=/dev/zero of=$path oflag=direct count=1"
    script = f"for path in /dev/disk/by-path/*-lun-{lun}; do if {write} || {write}; then echo yes; fi; done"
    return sh(cluster, node, script).count("yes")


def mounted(cluster: Cluster, point: str = "/srv/data") -> list[str]:
    nodes = filter(cluster.lab.is_on, PAIR)
    return [node for node in nodes if cluster.run(node, "mountpoint", point).returncode == 0]


def second_portal(cluster: Cluster) -> str:
    return f"{cluster.lab.state.address(ARRAY)}:3260"


@pytest.fixture(scope="module")
def cluster(module_lab: Cluster) -> Cluster:
    made = replace(shared_disk.connect(module_lab), members=NODES, wait_sec=45)
    sh(made, ARRAY, f"mkdir /sys/kernel/config/target/iscsi/{iscsi.TARGET}/tpgt_1/np/{second_portal(made)}")
    at_once(lambda node: made.ok(node, "sh", "-ec", LOGIN, iscsi.TARGET, second_portal(made)), PAIR)
    join_all(made, is_fast=False)
    return made


@pytest.fixture(scope="module")
def bed(cluster: Cluster) -> Iterator[Bed]:
    with serving(replace(cluster, members=PAIR), "reservation") as made:
        yield made


def roles(bed: Bed) -> tuple[str, str]:
    bed.writer.next_write()
    (active,) = mounted(bed.pair, "/var/lib/redis")
    return active, PAIR[active == PAIR[0]]


@pytest.mark.core
def test_a_paused_guest_loses_its_disk_and_no_write(cluster: Cluster, bed: Bed) -> None:
    active, idle = roles(bed)
    assert [writable_paths(cluster, node) for node in (active, idle)] == [2, 0]
    assert "confirm-off" not in cluster.show(MOUNT, idle)["reason"]
    (old,) = {*keys(cluster, idle)}
    with cluster.paused([active]):
        bed.wait_served(idle, clock())
        (new,) = {*keys(cluster, idle)}
        assert int(new, 16) > int(old, 16)
    cluster.wait(lambda: not cluster.lab.is_on(active) or cluster.is_settled(), f"{active} is reset or back")
    cluster.power_on()
    cluster.settle()
    cluster.ok(idle, "synodctl", "move", "--wait", REDIS, active)
    bed.wait_served(active, clock())
    assert [writable_paths(cluster, node) for node in (active, idle)] == [2, 0]


def test_a_lost_reservation_is_named_and_restored(cluster: Cluster, bed: Bed) -> None:
    (active, idle), disk = roles(bed), shared_disk.disk(cluster)
    before, invocation = keys(cluster, active), cluster.invocation(active, REDIS)
    cluster.ok(active, "sg_persist", "-n", "--out", "--clear", f"--param-rk={before[0]}", disk)
    cluster.wait(
        lambda: keys(cluster, idle) == before and not writable_paths(cluster, idle), "it is reserved"
    )
    assert re.search(r"/dev/sd\w+ \(naa\.\w+\) has lost", cluster.journal(active, "-u", "synod-disks"))
    assert cluster.invocation(active, REDIS) == invocation


def test_a_stop_frees_the_disk_and_a_newer_key_keeps_it_unmounted(cluster: Cluster, bed: Bed) -> None:
    disk, newer = shared_disk.disk(cluster), hex(int(keys(cluster, "node1")[0], 16) + 10**6)
    cluster.stop(MOUNT)
    cluster.wait(lambda: keys(cluster, "node1") == [], "the disk is free")
    cluster.ok("node1", "e2fsck", "-fn", disk)
    iscsi.login(cluster, ARRAY, ARRAY)
    keys(cluster, ARRAY)
    cluster.ok(ARRAY, "sg_persist", "-n", "--out", "--register", f"--param-sark={newer}", disk)
    done = cluster.run(ARRAY, "synodctl", "start", "--wait", MOUNT, timeout=60)
    assert re.search(rf"node\d, cannot reserve the disk /dev/sd.* the key {newer} of a later", done.stderr)
    assert (mounted(cluster, "/var/lib/redis"), keys(cluster, "node1")) == ([], [newer])
    cluster.stop(MOUNT)
    cluster.ok(ARRAY, "sg_persist", "-n", "--out", "--clear", f"--param-rk={newer}", disk)


def test_a_mount_starts_only_on_the_file_system_that_it_had(cluster: Cluster) -> None:
    """The two disks have the same size. The second mkfs is hidden from udev, as that of another node is."""
    unit, disk = "srv-own.mount", PRIVATE_DISKS[0]
    at_once(lambda node: sh(cluster, node, f"mkfs.ext4 -q {disk}; udevadm trigger --settle {disk}"), PAIR)
    cluster.place({unit: f"[Mount]\nWhat={disk}\nWhere=/srv/own\n{ON_PAIR}Prefer=node1:100\n"}, PAIR)
    cluster.ok(ARRAY, "synodctl", "start", "--wait", unit)
    cluster.wait(lambda: "has the file system" in cluster.show(unit)["reason"], "status names node2")
    assert cluster.run(ARRAY, "synodctl", "move", "--wait", unit, "node2", timeout=60).returncode != 0
    assert mounted(cluster, "/srv/own") == ["node1"]
    cluster.stop(unit)
    sh(cluster, "node1", f"udevadm control --stop-exec-queue; mkfs.ext4 -qF {disk}")
    done = cluster.run(ARRAY, "synodctl", "start", "--wait", unit, timeout=60)
    sh(cluster, "node1", "udevadm control --start-exec-queue")
    assert ("reset-failed" in done.stderr, mounted(cluster, "/srv/own")) == (True, [])
    cluster.stop(unit)
    cluster.ok(ARRAY, "synodctl", "reset-failed", unit)
    cluster.ok(ARRAY, "synodctl", "start", "--wait", unit)
    cluster.stop(unit)


def test_a_volume_group_on_multipath_is_taken_before_it_is_written_to(cluster: Cluster) -> None:
    """The file system is on an encrypted logical volume."""
    for node in PAIR:
        cluster.lab.write(node, "/usr/local/bin/map", MULTIPATH)
        sh(cluster, node, "chmod +x /usr/local/bin/map; map; sync -f /")
    crypt = (
        f"dmsetup create plain --table '0 65536 crypt aes-xts-plain64 {'01' * 16}{'02' * 16} 0 /dev/vg/a 0'"
    )
    lower = f"dmsetup remove --retry plain; vgchange {LVM} -an vg"
    create = f"lvcreate {LVM} -n a -L 32M vg; lvcreate {LVM} -n b -L 32M vg; mkfs.ext4 -q /dev/vg/b"
    sh(cluster, "node1", f"vgcreate {LVM} --setautoactivation n vg /dev/mapper/mp; {create}")
    sh(cluster, "node1", f"{crypt}; mkfs.ext4 -q /dev/mapper/plain; {lower}")
    start = f"map; vgchange {LVM} --addtag %H vg; vgchange {LVM} -ay vg; {crypt}"
    units = {
        VG: f'[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -ec "{start}"\n'
        f'ExecStop=/bin/sh -ec "{lower}"\n{ON_PAIR}Prefer=node1:100\n',
        DATA: f"[Mount]\nWhat=/dev/mapper/plain\nWhere=/srv/data\n{ON_PAIR}Requires={VG}\nAfter={VG}\n"
        f"ColocateWith={VG}\n",
    }
    cluster.place(units, PAIR)
    cluster.ok(ARRAY, "synodctl", "start", "--wait", DATA)
    assert [writable_paths(cluster, node, SPARE_LUN) for node in PAIR] == [2, 0]
    sh(cluster, "node1", "echo kept >/srv/data/file; sync /srv/data/file /srv/data")
    cluster.cut_power("node1")
    cluster.wait(lambda: mounted(cluster) == ["node2"], "node2 has taken over", poll=0.5)
    assert sh(cluster, "node2", "cat /srv/data/file").strip() == "kept"
    assert "Failed" not in cluster.journal("node2", "-u", VG)
    cluster.power_on()
    cluster.settle()


def test_a_path_that_returns_can_write(cluster: Cluster) -> None:
    session = f"iscsiadm --mode node --targetname {iscsi.TARGET} --portal {second_portal(cluster)}"
    sh(cluster, "node2", f"{session} --logout; udevadm settle; map; {session} --login; udevadm settle")
    cluster.wait(lambda: writable_paths(cluster, "node2", SPARE_LUN) == 2, "both paths can write")
    sh(cluster, "node2", "map; dd if=/dev/zero of=/srv/data/big bs=64k count=64 oflag=direct")


def test_a_disk_is_free_while_something_else_uses_it(cluster: Cluster) -> None:
    sh(cluster, "node1", f"map; lvchange {LVM} -ay vg/b; mount -o ro /dev/vg/b /mnt")
    cluster.wait(lambda: keys(cluster, "node1", SPARE_LUN) == [], "the disk is free")
    assert "another use on node1 (vg-b: mounted on /mnt)" in cluster.show(DATA)["reason"]
    sh(cluster, "node1", f"umount /mnt; lvchange {LVM} -an vg/b")
    cluster.wait(lambda: writable_paths(cluster, "node1", SPARE_LUN) == 0, "the disk is reserved")
    assert mounted(cluster) == ["node2"]


def test_leave_leaves_no_reservation(cluster: Cluster) -> None:
    """Without a quorum, no entry of the log leads to the release."""
    assert keys(cluster, "node1", SPARE_LUN)
    (holder,) = mounted(cluster)
    for node in {*NODES} - {holder}:
        cluster.ok(node, "systemctl", "stop", "synod.service")
    cluster.ok(holder, "synodctl", "leave", "--force", "--yes")
    cluster.wait(lambda: keys(cluster, "node1", SPARE_LUN) == [], "the disk is free")
