# SPDX-License-Identifier: LGPL-2.1-or-later
"""examples/gfs2 works as written, and keeps its locks through restarts and failures."""

import contextlib
from collections.abc import Iterator

import pytest

from harness import gfs2
from harness.cluster import DETECT_VIRT, NODES, Cluster
from synod.lab.kernel import SHARED_DISKS
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(image="gfs2", kernel=True, package="synod-dlm", in_order=True)]

FILE = f"{gfs2.DIRECTORY}/file"
LOCK = """import fcntl, sys, time
with open(sys.argv[1], "a") as file:
    getattr(fcntl, sys.argv[2])(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    time.sleep(float(sys.argv[3]))
"""
KINDS = ("flock", "lockf")
LOCKSPACES = "/sys/kernel/dlm"
SPARE = {"mnt.mount": f"[Mount]\nWhat={SHARED_DISKS[1]}\nWhere=/mnt\nType=gfs2\n[X-Synod]\nInstances=all\n"}


@pytest.fixture(scope="module")
def shared(module_lab: Cluster) -> Cluster:
    gfs2.install(module_lab)
    return module_lab


def free(cluster: Cluster, node: str) -> list[str]:
    """List the kinds of lock that a process on a node can take."""
    tries = {kind: cluster.run(node, "python3", "-ISc", LOCK, FILE, kind, "0") for kind in KINDS}
    assert all("BlockingIOError" in done.stderr for done in tries.values() if done.returncode), tries
    return [kind for kind, done in tries.items() if not done.returncode]


def hold(cluster: Cluster, node: str) -> None:
    for kind in KINDS:
        cluster.ok(
            node,
            "systemd-run",
            "--collect",
            f"--unit=hold-{kind}",
            "python3",
            "-ISc",
            LOCK,
            FILE,
            kind,
            "9e3",
        )
    cluster.wait(lambda: cluster.ok(node, "grep", "-c", "WRITE", "/proc/locks") >= "2", "it has both locks")
    cluster.wait(lambda: not free(cluster, node), "they are in force")


def recoveries(cluster: Cluster, node: str) -> int:
    return cluster.ok(node, "dmesg").count("dlm_recover_members")


def end_lvmlockd(cluster: Cluster, node: str) -> None:
    def has_ended() -> bool:
        cluster.run(node, "lvmlockctl", "--quit")  # ignored while a lockspace is still stopping
        return node not in cluster.active("lvmlockd.service")

    cluster.wait(has_ended, "lvmlockd has ended", poll=1)


@pytest.mark.core
def test_restarts_keep_the_locks_and_start_no_recovery(shared: Cluster) -> None:
    hold(shared, "node1")
    assert free(shared, "node2") == []
    before = recoveries(shared, "node3")
    assert before
    for command in (
        "restart synod-dlm.service",
        "kill --signal=KILL synod-dlm.service",
        "restart synod.service",
        "restart synod-groups.service synod-bus.service",
    ):
        for node in "node1", "node2":
            shared.ok(node, "systemctl", *command.split())
        assert free(shared, "node2") == [], command
    assert recoveries(shared, "node3") == before
    shared.ok("node1", "systemctl", "stop", "synod-dlm.service")
    assert free(shared, "node2") == []
    assert shared.run("node1", "synodctl", "leave", "--yes").returncode == 12


def test_a_stop_of_one_agent_does_not_let_an_unmount_elsewhere_block_the_others(shared: Cluster) -> None:
    shared.run("node2", "systemctl", "stop", "synod.service")
    shared.ok("node3", "systemctl", "stop", "srv-shared.mount")
    for node in "node1", "node2":
        # Not in the foreground, because no signal ends a process that waits for the lock manager.
        script = f"echo {node} >{FILE}.{node} && sync {FILE}.{node} && touch /run/written"
        shared.ok(node, "systemd-run", "--collect", "sh", "-c", script)
        shared.wait(lambda node=node: not shared.run(node, "rm", "/run/written").returncode, "it can write")
    shared.ok("node3", "systemctl", "start", "srv-shared.mount")
    gfs2.wait_mounted(shared)


def test_an_upgrade_of_lvmlockd_leaves_the_volume_group_usable(shared: Cluster) -> None:
    """The package lvm2-lockd 2.03.31 restarts the daemon, which ignores SIGTERM while it has a lockspace."""
    shared.ok("node3", "/var/lib/dpkg/info/lvm2-lockd.postinst", "configure", "2.03", timeout=600)
    assert gfs2.is_mounted(shared, "node3")
    shared.ok("node3", "systemctl", "stop", "srv-shared.mount")
    shared.wait(lambda: not shared.ok("node3", "ls", LOCKSPACES), "node3 has left all lockspaces")
    shared.ok("node3", "systemctl", "start", "srv-shared.mount")
    gfs2.wait_mounted(shared)


@pytest.mark.parametrize("fault", ["power", "partition"])
def test_the_locks_and_the_data_of_a_lost_node_pass_on_when_it_is_off(shared: Cluster, fault: str) -> None:
    if free(shared, "node2"):
        hold(shared, "node1")
    shared.ok("node1", "sh", "-c", f"echo {fault} >{FILE}.data && sync {FILE}.data")
    with shared.isolated(["node1"]):
        if fault == "power":
            shared.cut_power("node1")
        shared.wait(lambda: free(shared, "node2"), "a lock is free", poll=0.2)
        assert not shared.lab.is_on("node1")
    shared.wait(lambda: free(shared, "node3") == list(KINDS), "both are")
    assert shared.ok("node2", "cat", f"{FILE}.data") == fault
    shared.power_on()
    gfs2.wait_mounted(shared)


def test_the_locks_of_a_paused_virtual_machine_wait_for_a_real_proof(shared: Cluster) -> None:
    shared.ok("node1", "sh", "-ec", f"rm {DETECT_VIRT}; systemctl restart synod.service")
    shared.wait(lambda: "virtual machine node1" in str(shared.status()["warnings"]), "status warns")
    if free(shared, "node2"):
        hold(shared, "node1")
    with shared.paused(["node1"]):
        shared.wait(lambda: shared.states()["node1"] == "lost", "node1 is lost")
        waiter = shared.begin("node2", "flock", FILE, "true")
        shared.stays(lambda: waiter.poll() is None, "the lock is not free", 20)
    shared.cut_power("node1")
    shared.run("node2", "synodctl", "confirm-off", "node1", "--yes")
    assert shared.finish(waiter)[0] == 0
    shared.power_on()
    gfs2.wait_mounted(shared)
    shared.pretend_physical()
    shared.ok("node1", "systemctl", "restart", "synod.service")


def test_a_shutdown_leaves_in_order(shared: Cluster) -> None:
    shared.run("node2", "systemctl", "--no-block", "poweroff")
    shared.wait(lambda: not shared.lab.is_on("node2"), "node2 is off", poll=1)
    assert shared.states("node1")["node2"] == "off"
    assert free(shared, "node1") == list(KINDS)
    shared.power_on()
    gfs2.wait_mounted(shared)
    assert "timed out" not in shared.ok("node2", "journalctl", "-b-1", "-u", "lvmlockd.service")
    assert "Left the lockspace 'data'" in shared.ok("node2", "journalctl", "-b-1", "-u", "synod-dlm.service")


def test_an_agent_in_degraded_mode_suspends_no_mount(shared: Cluster) -> None:
    typo = "/run/synod/synod.conf.d/typo.conf"
    shared.lab.write("node2", typo, "[Cluster]\nLeaseSec=soon\n")
    shared.run("node2", "systemctl", "restart", "synod.service")
    shared.wait(lambda: shared.run("node2", "synodctl", "status").returncode == 6, "degraded mode")
    shared.stays(lambda: "node2" in shared.active("synod-dlm.service"), "the daemon runs", 5)
    for node in NODES:
        shared.ok(node, "sh", "-c", f"echo {node} >>{FILE}.degraded && sync {FILE}.degraded", timeout=30)
    shared.ok("node2", "sh", "-c", f"rm {typo} && systemctl restart synod.service")
    shared.settle()


def test_a_plain_disk_is_left_in_order_for_rescue_mode_and_for_a_shutdown(shared: Cluster) -> None:
    disk, mount = SHARED_DISKS[1], "mnt.mount"
    shared.ok("node1", "mkfs.gfs2", "-O", "-t", "shop:plain", "-j", "3", disk)
    shared.everywhere("blockdev", "--flushbufs", disk)
    with shared.units(SPARE):
        shared.ok("node1", "synodctl", "start", "--wait", mount)
        shared.wait(lambda: shared.active(mount) == list(NODES), "all nodes have mounted")
        shared.ok("node2", "systemctl", "--no-block", "rescue")
        shared.wait(lambda: not shared.ok("node2", "ls", LOCKSPACES), "node2 has no lockspace")
        shared.wait(lambda: "node2" not in shared.armed(), "its watchdog is disarmed")
        shared.ok("node2", "systemctl", "--no-block", "default")
        shared.wait(lambda: shared.active(mount) == list(NODES), "node2 is back")
        shared.ok("node1", "synodctl", "stop", "--wait", mount)
    gfs2.wait_mounted(shared)
    # With no other user of the daemon, only its own unit file orders its stop.
    gfs2.follow(shared, "Stop")
    end_lvmlockd(shared, "node2")
    shared.ok("node2", "sh", "-c", f"systemctl start synod-dlm; mount {disk} /mnt")
    shared.run("node2", "systemctl", "--no-block", "poweroff")
    shared.wait(lambda: not shared.lab.is_on("node2"), "node2 is off", poll=1)
    shared.power_on()
    assert "Left the lockspace 'plain'" in shared.ok(
        "node2", "journalctl", "-b-1", "-u", "synod-dlm.service"
    )
    gfs2.follow(shared, "Start")


def checksum(cluster: Cluster) -> str:
    return cluster.ok("node3", "sh", "-c", f"dd if={SHARED_DISKS[1]} iflag=direct bs=1M status=none | cksum")


@contextlib.contextmanager
def refused(cluster: Cluster, reason: str) -> Iterator[None]:
    """Mount the spare disk on all nodes, and wait until one command tells why that has failed."""
    cluster.everywhere("blockdev", "--flushbufs", SHARED_DISKS[1])
    with cluster.units(SPARE):
        cluster.run("node1", "synodctl", "start", *SPARE)
        cluster.wait(
            lambda: reason in cluster.run("node3", "synodctl", "status", *SPARE).stdout, "it says why"
        )
        yield
    cluster.wait(
        lambda: not any("spare" in cluster.ok(one, "ls", LOCKSPACES) for one in NODES), "all have left"
    )


def test_the_file_system_of_another_cluster_is_refused_and_not_written(shared: Cluster) -> None:
    shared.ok("node1", "mkfs.gfs2", "-O", "-t", "other:spare", "-j", "3", SHARED_DISKS[1])
    before = checksum(shared)
    with refused(shared, "does not match"):
        assert not shared.active(*SPARE)
    assert checksum(shared) == before


def test_a_node_without_a_journal_is_refused_and_blocks_no_other(shared: Cluster) -> None:
    shared.ok("node1", "mkfs.gfs2", "-O", "-t", "shop:spare", "-j", "1", SHARED_DISKS[1])
    with refused(shared, "there are only 1 journals"):
        shared.wait(lambda: shared.active(*SPARE), "a node has mounted")
        (node,) = shared.active(*SPARE)
        shared.ok(node, "sh", "-c", "touch /mnt/unblocked && sync /mnt/unblocked", timeout=60)


def test_the_file_system_is_intact_and_no_node_stays_under_its_lease(shared: Cluster) -> None:
    gfs2.follow(shared, "Stop")
    shared.wait(lambda: not any(shared.ok(node, "ls", LOCKSPACES) for node in NODES), "no lockspace")
    shared.wait(lambda: not shared.armed(), "the watchdogs are disarmed")
    gfs2.activate(shared, "node1")
    shared.ok("node1", "fsck.gfs2", "-n", "/dev/shared/data")


def test_a_mount_without_a_quorum_fails_and_writes_nothing(shared: Cluster) -> None:
    shared.ok("node1", "sh", "-c", "vgchange --activate n shared && vgchange --lockstop shared")
    for node in NODES:
        end_lvmlockd(shared, node)
    shared.wait(lambda: not shared.armed(), "the watchdogs are disarmed")
    shared.ok("node1", "mkfs.gfs2", "-O", "-t", "shop:spare", "-j", "3", SHARED_DISKS[1])
    before = checksum(shared)
    with shared.isolated(["node1"]):
        assert shared.run("node1", "mount", SHARED_DISKS[1], "/mnt", timeout=60).returncode
    assert "waiting for a quorum" in shared.ok("node1", "journalctl", "-b", "-u", "synod-dlm.service")
    assert checksum(shared) == before
    shared.settle()


def refusal(cluster: Cluster, reason: str) -> None:
    assert cluster.run("node2", "systemctl", "start", "synod-dlm.service").returncode
    cluster.wait(lambda: reason in cluster.ok("node2", "journalctl", "-b", "-u", "synod-dlm"), "it says why")


def test_the_daemon_does_not_start_beside_dlm_controld(shared: Cluster) -> None:
    shared.ok("node2", "systemctl", "stop", "synod-dlm.service")
    shared.ok("node2", "cp", "/bin/sleep", "/root/dlm_controld")
    shared.ok("node2", "systemd-run", "--service-type=exec", "/root/dlm_controld", "600")
    refusal(shared, "dlm_controld is running")


def test_the_daemon_does_not_start_without_the_module(shared: Cluster) -> None:
    shared.ok("node2", "sh", "-c", "echo install dlm /bin/false >/etc/modprobe.d/no-dlm.conf && sync")
    shared.cut_power("node2")
    shared.power_on()
    refusal(shared, "the kernel has no lock manager")
