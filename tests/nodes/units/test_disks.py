# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mounts on real block devices that vanish, fail, hang, are in use or differ in size.

node1 and node2 may run the units. Each has its own mapping /dev/mapper/data of a shared disk, so that a test
can break the device on one node. The tests read the result from the kernel's table of mounts.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from harness import iscsi
from harness.cluster import NODES, Cluster, join_all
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
    # A fault before that would end the writer, and the group would move for the writer's failures.
    is_open = f"test -e /proc/$(systemctl show -P MainPID {WRITER})/fd/3"
    (node,) = mounted(cluster)
    cluster.wait(lambda: not cluster.run(node, "sh", "-c", is_open).returncode, "the writer has its file")


def refusal(cluster: Cluster) -> str:
    done = cluster.run("node3", "synodctl", "start", "--wait", MOUNT, timeout=60)
    assert (bool(done.returncode), mounted(cluster)) == (True, [])
    return done.stderr


@pytest.fixture(scope="module")
def formed(module_lab: Cluster) -> Cluster:
    module_lab.pretend_physical()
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


@pytest.mark.core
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
        lab.ok("node3", "synodctl", "reset-failed", MOUNT)
    start(lab)
    sh(lab, "node1", fault)
    wait_for(lab, "node2")
    remap(lab, "node1")
    assert f"its I/O check failed ({text}" in lab.show(MOUNT)["reason"]


def test_a_watcher_that_is_masked_or_hangs_is_a_warning(lab: Cluster) -> None:
    def warned() -> list[str]:
        text = lab.run("node3", "synodctl", "is-healthy").stdout
        return [node for node in NODES if f"synod-disks.service does not report on {node}" in text]

    start(lab)
    for node in ("node1", "node3"):  # node3 has no mount
        sh(lab, node, "systemctl mask --now synod-disks")
    sh(lab, "node2", "systemctl kill --signal=STOP synod-disks")
    lab.wait(lambda: warned() == list(PAIR), "both nodes are named", 40, poll=1)
    for node in NODES:
        sh(lab, node, "systemctl unmask synod-disks; systemctl restart synod-disks")
    lab.wait(lambda: not warned(), "the warnings have ended", poll=1)


def test_a_node_without_the_device_does_not_wait_for_it(lab: Cluster) -> None:
    fstab = (
        "/dev/mapper/far /srv/far ext4 noauto,x-systemd.makefs 0 2\n/dev/mapper/swap none swap noauto 0 0\n"
    )
    lab.everywhere("tee", "--append", "/etc/fstab", stdin=fstab)
    for name, offset in (("far", 0), ("swap", 65536)):
        sh(lab, "node2", f"dmsetup create {name} --table '0 65536 linear {SHARED_DISKS[1]} {offset}'")
    sh(lab, "node2", "mkswap /dev/mapper/swap")
    units = mount, swap, service = "srv-far.mount", "dev-mapper-swap.swap", "far.service"
    needs_mount = "[Unit]\nRequiresMountsFor=/srv/far\n[Install]\nWantedBy=multi-user.target\n"
    lab.write_units(
        {
            f"{mount}.d/cluster.conf": "[X-Synod]\n",
            f"{swap}.d/cluster.conf": "[X-Synod]\nPrefer=node3:100\n",
            service: f"{needs_mount}[X-Synod]\nColocateWith={mount}\n[Service]\nExecStart=sleep infinity\n",
        }
    )
    lab.wait_reported(units)
    for unit in units:  # systemd would give up after 90 s
        lab.ok("node3", "systemctl", "start", unit, timeout=40)
        assert lab.active(unit) == ["node2"]
        lab.wait(lambda: not lab.ok("node3", "systemctl", "list-jobs", "--no-legend"), "no job is left")
        lab.stop(mount if unit == mount else swap)
    lab.ok("node3", "systemctl", "start", "systemd-fsck@dev-mapper-far.service", timeout=40)
    sh(lab, "node3", f"systemctl enable {service}; sync")
    lab.cut_power("node3")
    lab.power_on()
    lab.run("node3", "systemctl", "is-system-running", "--wait")
    lab.settle()
    assert "Timed out waiting for device" not in lab.journal("node3")
    for unit in (service, mount):
        lab.stop(unit)


DELETE = "echo 1 >$(echo /sys/block/sd*/device/delete)"


@pytest.fixture(scope="module")
def device(formed: Cluster) -> str:
    """A disk of node3 with ext4, which the others have through iSCSI."""
    iscsi.export(formed, "node3")
    (path,) = {iscsi.login(formed, node, "node3") for node in PAIR}
    sh(formed, "node1", f"mkfs.ext4 -q {path}")
    return path


def test_a_mount_that_is_a_part_is_watched(lab: Cluster, device: str) -> None:
    owner = "owner.service"
    lab.place(
        {
            owner: f"{NO_START_LIMIT}RequiresMountsFor=/srv/part\nWants=srv-spare.mount\n[Service]\n"
            f"ExecStart=sleep infinity\n[X-Synod]\nNodes=node1 node2\nPrefer=node1:100\n{CHECK}\n",
            "srv-part.mount": f"[Unit]\nPartOf={owner}\n[Mount]\nWhat={device}\nWhere=/srv/part\n",
            "srv-spare.mount": f"[Unit]\nPartOf={owner}\n[Mount]\nWhat=x\nType=tmpfs\nWhere=/srv/spare\n",
        },
        PAIR,
    )
    lab.ok("node3", "synodctl", "start", "--wait", owner)
    for node, fault, successor, reason in (
        ("node1", "systemctl stop srv-spare.mount; sleep 2; umount /srv/part", "node1", "without a stop"),
        ("node1", "xfs_io -x -c shutdown /srv/part", "node2", "Input/output error"),
        ("node2", DELETE, "node1", "has disappeared"),
    ):
        before = lab.invocation(successor, owner)
        sh(lab, node, fault)
        lab.wait(
            lambda n=successor, old=before: lab.invocation(n, owner) != old and lab.active(owner) == [n],
            f"it runs on {successor} after: {fault}",
            40,
            poll=0.5,
        )
        lab.ok(successor, "touch", "/srv/part/lost+found/file")
        assert reason in lab.journal(node, "-u", "synod.service")
    assert "srv-spare.mount" not in lab.journal("node1", "-u", "synod.service")
    lab.stop(owner)
    iscsi.login(lab, "node2", "node3")


def test_a_vanished_device_moves_the_group_and_is_named(lab: Cluster, device: str) -> None:
    lab.write_units(group(device, "[Unit]\nRequiresMountsFor=/srv/data"), PAIR)
    lab.wait(lambda: not lab.show(WRITER)["spec"]["requires"], "the new annotation is adopted")
    start(lab)
    wait_for(lab, "node1")
    sh(lab, "node1", DELETE)
    wait_for(lab, "node2")
    assert f"its device {device} is missing on node1" in lab.run("node3", "synodctl", "status").stdout
    sh(lab, "node2", DELETE)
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
