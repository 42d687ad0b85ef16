# SPDX-License-Identifier: LGPL-2.1-or-later
"""DRBD with two volumes, Debian's module and resource agent, and the lines of synod-drbd(8).

A write is acknowledged when dd has returned. The kernel says who is the primary.
"""

import re

import pytest

from harness.cluster import Cluster, join_all
from synod.lab.kernel import PRIVATE_DISKS
from tests.nodes.labs import needs
from tests.paths import ROOT

pytestmark = [pytest.mark.system, needs(kernel=True, image="storage", in_order=True)]

PAIR = ("node1", "node2")
RESOURCE, ROLE = "synod-ocf@disk.service", "synod-ocf-promoted@disk.service"
WAIT_SEC = 90
FILE = "/etc/drbd.d/r0.res"
LINES = re.findall(r"(?s)    disk \{ fencing.*?\n    \}\n", (ROOT / "man/synod-drbd.8.rst").read_text())[0]
CONFIGURATION = """resource r0 {
    volume 0 { device /dev/drbd0; disk /dev/vg0/a; meta-disk internal; }
    volume 1 { device /dev/drbd1; disk /dev/vg0/b; meta-disk internal; }
    net { ping-int 2; connect-int 2; }
    on node1 { address 10.77.1.1:7789; }
    on node2 { address 10.77.1.2:7789; }
%s}
"""
DROP_IN = """[X-OCF]
Agent=ocf:linbit:drbd
Parameter=drbd_resource=r0
Promotable=yes
Notify=yes
MonitorIntervalSec=3
MonitorTimeoutSec=60
[X-Synod]
Instances=all
Nodes=node1 node2
"""
WRITE = "sh", "-ec", 'for n in 0 1; do echo "$0" | dd of=/dev/drbd$n conv=sync,fsync oflag=direct; done'


def sh(cluster: Cluster, node: str, script: str) -> str:
    return cluster.ok(node, "sh", "-ec", script, timeout=WAIT_SEC)


def primaries(cluster: Cluster) -> list[str]:
    nodes = [node for node in PAIR if node in cluster.on()]
    return [node for node in nodes if "ro:Primary" in cluster.run(node, "cat", "/proc/drbd").stdout]


def wait_primary(cluster: Cluster, node: str) -> None:
    cluster.wait(lambda: cluster.active(ROLE) == [node], f"{node} is promoted", WAIT_SEC, poll=1)
    assert primaries(cluster) == [node]


def wait_warning(cluster: Cluster, text: str) -> None:
    cluster.wait(
        lambda: text in "\n".join(cluster.status()["warnings"]), f"a warning: {text}", WAIT_SEC, poll=1
    )


def wait_mirrored(cluster: Cluster) -> None:
    def is_mirrored() -> bool:
        marks = {row["name"]: row["attributes"].get("copy-disk") for row in cluster.status()["nodes"]}
        return [marks[node] for node in PAIR] == ["current"] * 2

    cluster.wait(is_mirrored, "both copies are current", WAIT_SEC, poll=1)
    assert sh(cluster, "node1", "drbdadm dstate r0").split() == ["UpToDate/UpToDate"] * 2


def wait_no_node(cluster: Cluster, reason: str) -> str:
    """Wait until the cluster has decided to promote no node, and return its explanation."""

    def why() -> str:
        return cluster.ok("node3", "synodctl", "why", ROLE)

    cluster.wait(lambda: re.match(f"no node may run.*{reason}", why()), "the role waits", WAIT_SEC, poll=1)
    assert primaries(cluster) == []
    return why()


def records(cluster: Cluster, node: str) -> list[str]:
    return sh(cluster, node, "for n in 0 1; do head -c 512 /dev/drbd$n | tr -d '\\0'; done").split()


def promoted_records(cluster: Cluster) -> list[str]:
    """Wait for a promotion. A short resynchronization may end first, and then either node may get it."""
    cluster.wait(lambda: cluster.active(ROLE), "a node is promoted", WAIT_SEC, poll=1)
    (primary,) = primaries(cluster)
    return records(cluster, primary)


def end_split_brain(cluster: Cluster, *, victim: str) -> None:
    for node in PAIR:
        sh(cluster, node, "drbdadm disconnect r0 || true")
    for node in PAIR:
        sh(cluster, node, f"drbdadm connect {'--discard-my-data' if node == victim else ''} r0")
    wait_mirrored(cluster)


@pytest.mark.core
def test_verify_names_the_missing_lines(module_lab: Cluster) -> None:
    cluster = module_lab
    for node in cluster.members:
        cluster.lab.write(node, f"/etc/systemd/system/{RESOURCE}.d/resource.conf", DROP_IN)
    join_all(cluster)
    for node, size in zip(PAIR, ("16M", "12M"), strict=True):
        cluster.lab.write(node, FILE, CONFIGURATION % "")
        sh(
            cluster,
            node,
            f"vgcreate vg0 {PRIVATE_DISKS[0]}; lvcreate -n a -L 16M vg0; lvcreate -n b -L {size} vg0",
        )
    assert " ".join(LINES.split()) in cluster.run("node1", "synodctl", "verify").stdout
    for node in PAIR:
        cluster.lab.write(node, FILE, CONFIGURATION % LINES)
        sh(cluster, node, "modprobe drbd; drbdadm create-md r0; drbdadm up r0; systemctl daemon-reload")
    assert "drbd-handlers" not in cluster.run("node1", "synodctl", "verify").stdout
    for volume in "01":
        script = f"drbdsetup wait-connect {volume} --wfc-timeout=60"
        sh(cluster, "node1", f"{script}; drbdadm new-current-uuid --clear-bitmap r0/{volume}")
    for node in PAIR:
        sh(cluster, node, "drbdadm down r0; sync")


@pytest.mark.core
def test_a_bad_backing_device_is_named(module_lab: Cluster) -> None:
    cluster = module_lab
    sh(cluster, "node1", "lvchange -an vg0/a")
    sh(cluster, "node2", "dmsetup create holder --table '0 8 linear /dev/vg0/b 0'")
    cluster.ok("node3", "synodctl", "start", ROLE)
    wait_warning(cluster, "/dev/vg0/a of /dev/drbd0 on 'node1' is missing")
    wait_warning(cluster, "/dev/vg0/b of /dev/drbd1 on 'node2' is in use")
    assert primaries(cluster) == []

    # The first start may join the job of a retry that began before the repair.
    start = f"systemctl start {RESOURCE} || systemctl start {RESOURCE}"
    sh(cluster, "node1", f"lvchange -ay vg0/a; {start}")
    sh(cluster, "node2", f"dmsetup remove holder; {start}")
    wait_warning(
        cluster, "/dev/vg0/b on 'node1' has 16777216 bytes, /dev/vg0/b on 'node2' has 12582912 bytes"
    )
    wait_no_node(cluster, "")
    cluster.ok("node3", "synodctl", "set-attribute", "node1", "copy-disk", "current")
    wait_primary(cluster, "node1")
    wait_mirrored(cluster)


def test_a_node_without_the_handlers_is_not_promoted_and_a_primary_stays(module_lab: Cluster) -> None:
    cluster = module_lab
    invocation = cluster.invocation("node1", ROLE)
    for node in PAIR:
        cluster.lab.write(node, FILE, CONFIGURATION % "")
        sh(cluster, node, "drbdadm adjust r0")
    for node in PAIR:
        wait_warning(cluster, f"'r0' on '{node}' lacks the settings")
    assert cluster.run("node3", "synodctl", "move", "--wait", ROLE).returncode != 0
    assert (primaries(cluster), cluster.invocation("node1", ROLE)) == (["node1"], invocation)

    cluster.ok("node3", "synodctl", "stop", "--wait", ROLE)
    ready = ("synodctl", "get-attribute", "node1", "ready-disk")
    cluster.wait(lambda: cluster.ok("node3", *ready) != "yes", "the next monitor has run", WAIT_SEC, poll=1)
    cluster.ok("node3", "synodctl", "start", ROLE)
    wait_no_node(cluster, "node1: [^;]*the handlers")

    # The promotion checks again, because the report may be old. The file alone does not change the kernel.
    cluster.lab.write("node1", FILE, CONFIGURATION % LINES)
    promote = ("env", "OCF_RESKEY_drbd_resource=r0", "/usr/lib/synod/synod-drbd", "promote", "true")
    assert "is not promoted" in cluster.run("node1", *promote).stderr
    sh(cluster, "node1", "drbdadm adjust r0")
    wait_primary(cluster, "node1")
    cluster.lab.write("node2", FILE, CONFIGURATION % LINES)
    sh(cluster, "node2", "drbdadm adjust r0")
    cluster.wait(lambda: "lacks the settings" not in str(cluster.status()["warnings"]), "no warning", poll=1)


def test_writes_wait_for_the_quorum(module_lab: Cluster) -> None:
    """In a pause the node outlasts its lease, so the test need not race with that."""
    cluster = module_lab
    cluster.ok("node3", "synodctl", "pause")
    cluster.lab.cut("node1", "node2")
    cluster.lab.cut("node1", "node3")
    writer = cluster.begin("node1", *WRITE, "alone")
    cluster.wait(lambda: "are waiting" in cluster.journal("node1", "-t", "synod-drbd"), "it waits", WAIT_SEC)
    assert writer.poll() is None
    cluster.lab.heal()
    cluster.lab.cut("node1", "node2", only=1)
    assert cluster.finish(writer, WAIT_SEC)[0] == 0
    cluster.lab.heal()
    cluster.settle()
    cluster.ok("node3", "synodctl", "resume")
    wait_mirrored(cluster)


def test_a_failed_disk_of_one_volume_makes_the_copy_stale(module_lab: Cluster) -> None:
    cluster = module_lab
    sh(cluster, "node2", "drbdadm detach r0/1")
    wait_warning(cluster, "/dev/drbd1 on 'node2' has lost its backing device /dev/vg0/b")
    wait_warning(cluster, "on 'node2' is stale")
    sh(cluster, "node2", "drbdadm attach r0/1")
    wait_mirrored(cluster)


def test_the_stale_copy_is_not_promoted_after_a_failed_handler_and_a_restore(module_lab: Cluster) -> None:
    cluster = module_lab
    cluster.ok("node3", "synodctl", "backup", "/root/backup")
    cluster.lab.write("node1", FILE, CONFIGURATION % re.sub(r'"\S+ fence-peer"', '"false"', LINES))
    cluster.lab.cut("node1", "node2", only=1)
    cluster.ok("node1", *WRITE, "latest", timeout=WAIT_SEC)
    cluster.lab.write("node1", FILE, CONFIGURATION % LINES)
    cluster.ok("node3", "synodctl", "restore", "--yes", "/root/backup")
    cluster.cut_power("node1")
    cluster.lab.heal()
    assert "were removed" not in wait_no_node(cluster, "node1: the node is fenced.*copy-disk=stale")
    cluster.lab.boot("node1")
    assert promoted_records(cluster) == ["latest"] * 2
    wait_mirrored(cluster)


def lose_disk_then_power(cluster: Cluster, node: str, record: str) -> None:
    """Acknowledge a record without a node's disk, and switch both nodes off before the log knows of it."""
    (primary,) = primaries(cluster)
    for one in PAIR:  # no further monitor
        cluster.ok(one, "systemctl", "kill", "--signal=STOP", RESOURCE)
    sh(cluster, node, "for one in a b; do dmsetup wipe_table --noflush --nolockfs vg0-$one; done")
    cluster.ok(primary, *WRITE, record)
    (other,) = set(PAIR) - {node}
    cluster.wait(
        lambda: sh(cluster, other, "drbdadm dstate r0").count("/Diskless") == 2, "DRBD has detached"
    )
    for one in sorted(PAIR, key=lambda one: one != primary):  # a primary would mark a peer that goes first
        cluster.cut_power(one)


def test_a_disk_that_failed_just_before_a_power_loss_does_not_serve_alone(module_lab: Cluster) -> None:
    cluster = module_lab
    lose_disk_then_power(cluster, "node2", "unmarked")
    cluster.lab.boot("node2")

    def has_decided() -> bool:
        why = cluster.run("node3", "synodctl", "why", ROLE).stdout
        return bool(primaries(cluster) or re.search("node1: the node is (fenced|lost).*waits for", why))

    cluster.wait(has_decided, "node2 is promoted, or waits", WAIT_SEC, poll=1)
    cluster.run("node2", "drbdadm", "primary", "r0")  # as if the cluster had asked before the node's report
    assert [records(cluster, node) for node in primaries(cluster)] in ([], [["unmarked"] * 2])
    assert sh(cluster, "node2", "head -c 512 /dev/vg0/a | tr -d '\\0'") == "latest"
    wait_warning(cluster, "on 'node2' is not promoted before DRBD has reached its peer")
    cluster.lab.boot("node1")
    assert promoted_records(cluster) == ["unmarked"] * 2
    sh(cluster, "node2", "while drbdadm dstate r0 | grep -qv UpToDate/UpToDate; do sleep 1; done")
    wait_mirrored(cluster)


def test_the_disk_that_outlived_the_primarys_serves_alone_after_a_power_loss(module_lab: Cluster) -> None:
    cluster = module_lab
    (failed,) = primaries(cluster)
    (other,) = set(PAIR) - {failed}
    lose_disk_then_power(cluster, failed, "remote")
    cluster.lab.boot(other)
    wait_primary(cluster, other)
    assert records(cluster, other) == ["remote"] * 2
    wait_warning(cluster, f"on '{failed}' is stale")
    cluster.lab.boot(failed)
    wait_mirrored(cluster)


def test_an_administrator_can_accept_a_copy_without_its_peer(module_lab: Cluster) -> None:
    cluster = module_lab
    cluster.ok("node3", "synodctl", "stop", "--wait", RESOURCE, timeout=WAIT_SEC)
    cluster.lab.cut("node1", "node2", only=1)
    cluster.ok("node3", "synodctl", "start", ROLE)
    wait_no_node(cluster, "node2: [^;]*waits for its peer")
    cluster.ok("node3", "synodctl", "set-attribute", "node1", "copy-disk", "stale")
    cluster.ok("node3", "synodctl", "set-attribute", "node2", "copy-disk", "current")
    sh(cluster, "node2", "drbdadm primary --force r0; udevadm settle; drbdadm secondary r0")
    wait_primary(cluster, "node2")
    assert records(cluster, "node2") == ["remote"] * 2
    cluster.lab.heal()
    wait_warning(cluster, "is in split brain, and is not promoted on 'node1';")  # see tools/findings/
    end_split_brain(cluster, victim="node1")


def test_a_split_brain_is_named_and_not_promoted(module_lab: Cluster) -> None:
    cluster = module_lab
    cluster.ok("node3", "synodctl", "stop", "--wait", RESOURCE, timeout=WAIT_SEC)
    cluster.lab.cut("node1", "node2", only=1)
    for node in PAIR:
        sh(cluster, node, "drbdadm up r0; drbdadm primary --force r0")
        cluster.ok(node, *WRITE, node)
        sh(cluster, node, "udevadm settle; drbdadm secondary r0; drbdadm down r0")
    cluster.lab.heal()
    cluster.ok("node3", "synodctl", "start", ROLE)
    wait_warning(
        cluster, "/dev/drbd0, /dev/drbd1 is in split brain, and is not promoted on 'node1' or 'node2'"
    )
    wait_no_node(cluster, "split-brain")
    end_split_brain(cluster, victim="node2")
    assert promoted_records(cluster) == ["node1"] * 2
