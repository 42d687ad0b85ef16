# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mounts on real block devices that vanish, fail, hang, are in use or differ in size.

node1 and node2 may run the units. Each has its own mapping /dev/mapper/data of a shared disk, so that a test
can break the device on one node. The tests read the result from the kernel's table of mounts.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from harness import iscsi
from harness.cluster import Cluster, join_all
from synod.lab.kernel import SHARED_DISKS
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(kernel=True, image="storage", in_order=True)]

PAIR = ("node1", "node2")
DEVICE, SECTORS = "/dev/mapper/data", 800 << 10
MOUNT, WRITER = "srv-data.mount", "writer.service"
CHECK = "HealthCheckIntervalSec=1\nHealthCheckTimeoutSec=2\nHealthCheckThreshold=3"
"""A hang fails the check after 8 to 9 s."""
NO_START_LIMIT = "[Unit]\nStartLimitIntervalSec=0\n"
"""The tests start the units more often than five times in ten seconds."""
WRITES = "exec 3>>/srv/data/log; while :; do echo x >&3; sync /srv/data/log; sleep 1; done"
"""It ignores errors, so that only the cluster can notice them."""


def group(device: str, needs_mount: str) -> dict[str, str]:
    return {
        MOUNT: f"[Mount]\nWhat={device}\nWhere=/srv/data\n[X-Synod]\nNodes=node1 node2\nPrefer=node1:100\n"
        f"OnStopFailure=fence\n{CHECK}\n{NO_START_LIMIT}",
        WRITER: f"[Service]\nExecStart=/bin/sh -c '{WRITES}'\n{NO_START_LIMIT}{needs_mount}\n"
        f"[X-Synod]\nColocateWith={MOUNT}\n",
    }


def sh(cluster: Cluster, node: str, script: str) -> str:
    return cluster.ok(node, "sh", "-ec", script, timeout=120)


def remap(cluster: Cluster, node: str, sectors: int = SECTORS, target: str = "") -> None:
    table = f"0 {sectors} {target or f'linear {SHARED_DISKS[0]} 0'}"
    sh(cluster, node, f"dmsetup load data --table '{table}'; dmsetup resume --nolockfs --noflush data")


def mounted(cluster: Cluster) -> list[str]:
    nodes = (node for node in PAIR if cluster.lab.is_on(node))
    return [node for node in nodes if " /srv/data " in cluster.run(node, "cat", "/proc/mounts").stdout]


def wait_for(cluster: Cluster, node: str) -> None:
    cluster.wait(lambda: mounted(cluster) == [node] == cluster.active(WRITER), f"all on {node}", 90, poll=1)


def wait_until_shown(cluster: Cluster, text: str) -> None:
    cluster.wait(lambda: text in cluster.show(MOUNT)["reason"], f"status has: {text}", 30, poll=0.3)


def start(cluster: Cluster) -> None:
    for unit in (MOUNT, WRITER):
        assert cluster.ask("node3", "start", unit=unit, wait=True)[0] == 0, cluster.diagnostics()


def refusal(cluster: Cluster) -> str:
    done = cluster.run("node3", "synodctl", "start", "--wait", MOUNT, timeout=60)
    assert (bool(done.returncode), mounted(cluster)) == (True, [])
    return done.stderr


@pytest.fixture(scope="module")
def formed(module_lab: Cluster) -> Cluster:
    join_all(module_lab, is_fast=False)
    for node in PAIR:
        sh(module_lab, node, f"dmsetup create data --table '0 {SECTORS} linear {SHARED_DISKS[0]} 0'")
    sh(module_lab, "node1", f"mkfs.ext4 -q -e remount-ro {DEVICE} 300M")
    module_lab.place(group(DEVICE, f"[X-Synod]\nRequires={MOUNT}\nAfter={MOUNT}"), PAIR)
    return module_lab


@pytest.fixture
def lab(formed: Cluster) -> Iterator[Cluster]:
    """The cluster, in which the units are stopped."""
    yield formed
    formed.stop(WRITER)
    formed.stop(MOUNT)


@contextmanager
def held(cluster: Cluster, node: str, take: str, release: str) -> Iterator[None]:
    sh(cluster, node, take)
    try:
        yield
    finally:
        sh(cluster, node, release)


def test_a_device_in_use_on_any_node_is_mounted_nowhere(lab: Cluster) -> None:
    run, stop = "systemd-run -q -u holder -p Type=exec", "systemctl stop holder"
    claim = f"import os, time; os.open('{DEVICE}', os.O_EXCL); time.sleep(600)"
    stack = f"dmsetup create top --table '0 8 linear {DEVICE} 0'"
    for node, take, release, user in (
        ("node2", f"mount {DEVICE} /mnt", "umount /mnt", "mounted on /mnt"),
        ("node1", f"mount {DEVICE} /mnt", "umount /mnt", "mounted on /mnt"),
        ("node2", f"{run} unshare -m sh -c 'mount {DEVICE} /mnt; sleep 600'", stop, "mounted in another"),
        ("node2", f'{run} python3 -c "{claim}"', stop, "opened by python3"),
        ("node2", stack, "dmsetup remove --retry top", "held by top"),
    ):
        with held(lab, node, take, release):
            lab.wait(
                lambda u=user: u in str(lab.request("node3", "why", unit=MOUNT)["nodes"]), user, poll=0.3
            )
            assert f"its device {DEVICE} is in use on {node} ({user}" in refusal(lab)
        lab.wait(lambda: mounted(lab) == ["node1"], "the freed device is mounted", 30, poll=0.5)
        lab.stop(MOUNT)


def test_a_smaller_device_is_refused_and_a_grown_one_is_not(lab: Cluster) -> None:
    remap(lab, "node1", SECTORS - 2048)
    lab.wait(lambda: "399 MiB" in str(lab.request("node3", "why", unit=MOUNT)["nodes"]), "the size is known")
    start(lab)
    assert mounted(lab) == ["node2"]
    refused = lab.run("node3", "synodctl", "move", MOUNT, "node1").stderr
    assert f"its device {DEVICE} has 399 MiB on node1, but had 400 MiB" in refused
    remap(lab, "node1")
    remap(lab, "node2", SECTORS + 2048)
    wait_until_shown(lab, "400 MiB on node1 but 401 MiB on node2")
    lab.ok("node3", "synodctl", "move", "--wait", MOUNT, "node1")
    wait_for(lab, "node1")
    remap(lab, "node2")


def test_a_lazy_unmount_is_recovered_with_the_service(lab: Cluster) -> None:
    start(lab)
    before = lab.invocation("node1", WRITER)
    lab.ok("node1", "umount", "-l", "/srv/data")
    lab.wait(lambda: lab.invocation("node1", WRITER) not in ("", before), "a new writer", 60, poll=0.5)
    wait_for(lab, "node1")
    assert "it was unmounted without a stop request" in lab.run("node3", "synodctl", "is-healthy").stdout


def test_a_freeze_and_a_short_pause_are_no_failure(lab: Cluster) -> None:
    start(lab)
    before = lab.invocation("node1", WRITER)

    def journal() -> str:
        return lab.ok("node1", "journalctl", "-u", "synod-disks")

    sh(lab, "node1", "fsfreeze -f /srv/data; sleep 12; fsfreeze -u /srv/data")
    assert "I/O check" not in journal()
    first_failure = "until journalctl -q -n1 -u synod-disks | grep -q '(1 of 3)'; do sleep 0.2; done"
    sh(lab, "node1", f"dmsetup suspend --nolockfs --noflush data; {first_failure}; dmsetup resume data")
    lab.wait(lambda: "succeeds again" in journal(), "the check succeeds again", poll=0.5)
    assert (lab.invocation("node1", WRITER), lab.show(MOUNT)["health"]) == (before, "ok")


SHUT_DOWN = "xfs_io -x -c shutdown /srv/data"
ERRORS = f"dmsetup load data --table '0 {SECTORS} error'; dmsetup resume --nolockfs --noflush data"
FS_ERROR = f"echo test >/sys/fs/ext4/$(basename $(readlink -f {DEVICE}))/trigger_fs_error"


@pytest.mark.parametrize(
    ("kind", "fault", "text"),
    [
        ("ext4", FS_ERROR, f"the file system on {DEVICE} has become read-only"),
        ("ext4", SHUT_DOWN, f"the file system on {DEVICE}: Input/output error"),
        ("xfs", SHUT_DOWN, f"the file system on {DEVICE}: Input/output error"),
        ("xfs", ERRORS, f"cannot read {DEVICE}: Input/output error"),
    ],
    ids=["read-only", "ext4-shutdown", "xfs-shutdown", "errors"],
)
def test_a_failed_check_moves_the_group(lab: Cluster, kind: str, fault: str, text: str) -> None:
    if kind == "xfs":
        sh(lab, "node1", f"mkfs.xfs -qf {DEVICE}")
    start(lab)
    sh(lab, "node1", fault)
    wait_for(lab, "node2")
    remap(lab, "node1")
    assert f"its I/O check failed ({text}" in lab.show(MOUNT)["reason"]


def test_a_vanished_device_moves_the_group_and_is_named(lab: Cluster) -> None:
    iscsi.export(lab, "node3")
    (device,) = {iscsi.login(lab, node, "node3") for node in PAIR}
    sh(lab, "node1", f"mkfs.ext4 -q {device}")
    lab.write_units(group(device, "[Unit]\nRequiresMountsFor=/srv/data"), PAIR)
    delete = "echo 1 >/sys/block/sda/device/delete"
    lab.wait(lambda: not lab.show(WRITER)["spec"]["requires"], "the new annotation is adopted")
    start(lab)
    wait_for(lab, "node1")
    sh(lab, "node1", delete)
    wait_for(lab, "node2")
    assert f"its device {device} is missing on node1" in lab.run("node3", "synodctl", "status").stdout
    sh(lab, "node2", delete)
    wait_until_shown(lab, f"its device {device} is missing on node2")
    assert f"its device {device} is missing on node" in refusal(lab)
    iscsi.login(lab, "node1", "node3")
    wait_for(lab, "node1")
    iscsi.login(lab, "node2", "node3")


def test_a_hung_disk_resets_the_node_before_iscsi_gives_up(lab: Cluster) -> None:
    start(lab)
    wait_for(lab, "node1")
    lab.lab.cut("node1", "node3", only=iscsi.STORAGE_NETWORK)
    lab.wait(lambda: not lab.lab.is_on("node1"), "node1 is reset", 100, poll=1)
    wait_for(lab, "node2")
