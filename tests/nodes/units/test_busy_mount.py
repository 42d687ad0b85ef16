# SPDX-License-Identifier: LGPL-2.1-or-later
"""A busy mount: its stop job fails, and it stays active. The simulator calls this a stuck unit."""

import contextlib
from collections.abc import Iterator

import pytest

from harness.cluster import NODES, Cluster
from synod.host.unit_messages import STARTED, STOPPED, STOPPING
from tests.nodes.labs import FAST_LEASE

pytestmark = pytest.mark.system

MOUNT = "mnt-busy.mount"
TMPFS = "[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/mnt/busy\nOptions=nofail\n"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"


def mount(*lines: str) -> str:
    """Return a mount that stays busy, unless the lines say otherwise."""
    return "\n".join(("[X-Synod]", "KillMountUsers=no", *lines, TMPFS))


@contextlib.contextmanager
def in_use(cluster: Cluster, node: str) -> Iterator[None]:
    """Have a process in the mount of which PID 1 does not know that, as it would by WorkingDirectory=."""
    cluster.ok(
        node,
        "systemd-run",
        "--quiet",
        "--unit=user",
        "--collect",
        "--service-type=forking",
        "sh",
        "-c",
        "cd /mnt/busy && (sleep infinity &)",
    )
    try:
        yield
    finally:
        if cluster.lab.is_on(node):
            cluster.run(node, "systemctl", "stop", "user.service")


def refusals(cluster: Cluster, node: str) -> int:
    return cluster.journal(node, "-t", "umount").count("target is busy")


def test_its_users_are_ended_for_a_move(cluster: Cluster) -> None:
    keys = ("Nodes=node1 node2", "Prefer=node1:100", "OnStopFailure=fence", "KillMountUsers=")
    with cluster.units({MOUNT: mount(*keys)}):
        cluster.ok("node3", "systemctl", "start", MOUNT)
        cursor = cluster.cursor("node1")
        with in_use(cluster, "node1"):
            cluster.ask("node3", "move", unit=MOUNT, node="node2")
            cluster.wait(lambda: cluster.active(MOUNT) == ["node2"], "it has moved")
        assert "cannot be stopped" not in cluster.since("node1", cursor)


def test_it_is_mounted_nowhere_else_before_it_is_free(cluster: Cluster) -> None:
    with cluster.units({MOUNT: mount("Nodes=node1 node2", "Prefer=node1:100")}):
        cluster.ok("node3", "systemctl", "start", MOUNT)
        cursor, before = cluster.cursor("node1"), refusals(cluster, "node1")
        with in_use(cluster, "node1"):
            cluster.ask("node3", "move", unit=MOUNT, node="node2")
            cluster.wait(lambda: "cannot be stopped" in cluster.since("node1", cursor), "the alarm")
            assert (cluster.active(MOUNT), refusals(cluster, "node1")) == (["node1"], before + 2)
            assert "in use by sleep (PID " in cluster.since("node1", cursor)
        cluster.wait(lambda: cluster.active(MOUNT) == ["node2"], "it has moved")
        assert cluster.last("node1", MOUNT, STOPPED) <= cluster.last("node2", MOUNT, STARTED)


@FAST_LEASE
def test_its_node_is_reset_for_it(cluster: Cluster) -> None:
    with cluster.units({MOUNT: mount("Nodes=node1 node2", "Prefer=node1:100", "OnStopFailure=fence")}):
        cluster.ok("node3", "systemctl", "start", MOUNT)
        with in_use(cluster, "node1"):
            cluster.ask("node3", "move", unit=MOUNT, node="node2")
            is_mounted = ("is-active", "-q", MOUNT)
            cluster.wait(lambda: cluster.systemctl("node2", *is_mounted) == 0, "it has moved", timeout=30)
            assert not cluster.lab.is_on("node1")


def test_its_provider_waits_until_it_is_free(cluster: Cluster) -> None:
    with cluster.units({MOUNT: mount("Nodes=node2", "Requires=db.service", "After=db.service")}):
        cluster.ok("node2", "systemctl", "start", MOUNT)
        before = refusals(cluster, "node2")
        with in_use(cluster, "node2"):
            stop = cluster.begin("node1", "systemctl", "stop", "db.service")
            cluster.wait(lambda: refusals(cluster, "node2") > before, "its stop has failed")
            assert cluster.active("db.service") == ["node1"]
        assert cluster.finish(stop)[0] == 0
        assert cluster.last("node2", MOUNT, STOPPED) <= cluster.last("node1", "db.service", STOPPING)


@pytest.mark.parametrize("node", ["node1", "node2"])
def test_its_restart_does_not_hold_up_what_goes_down_after_it(cluster: Cluster, node: str) -> None:
    """Otherwise each waits for the other: one for its stop, and the other for its start."""
    units = {
        MOUNT: mount(f"Nodes={node}", "After=db.service", "PropagatesStopTo=db.service"),
        "user-of-it.service": f"[X-Synod]\nNodes=node3\nRequires={MOUNT}\nAfter={MOUNT}\n{SERVICE}",
    }
    with cluster.units(units):
        for unit in ("db.service", MOUNT):
            cluster.ok(node, "systemctl", "start", unit)
        with in_use(cluster, node):
            assert cluster.systemctl(node, "restart", MOUNT) != 0
            cluster.wait(
                lambda: not any(cluster.ok(one, "systemctl", "list-jobs", "--no-legend") for one in NODES),
                "no job is left",
            )
            cluster.ok("node3", "systemctl", "start", "user-of-it.service")
            assert (cluster.active("db.service"), cluster.active(MOUNT)) == (["node1"], [node])
