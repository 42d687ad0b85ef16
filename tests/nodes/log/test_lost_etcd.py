# SPDX-License-Identifier: LGPL-2.1-or-later
"""The procedure of synodctl(1) for a cluster whose etcd is lost."""

import pytest

from harness.cluster import Cluster
from tests.nodes.labs import needs
from tests.nodes.log.etcd_nodes import CONF, settings, start_etcd

pytestmark = pytest.mark.system

NODE = "node1"


@needs(image="services", nodes=1)
def test_the_local_copy_is_restored_and_returns_to_etcd(new_lab: Cluster) -> None:
    cluster = new_lab

    def configure(log: str) -> None:
        cluster.lab.write(NODE, CONF, settings(cluster.lab, (NODE,), log=log))
        cluster.ok(NODE, "systemctl", "restart", "synod.service")

    start_etcd(cluster.lab, (NODE,))
    configure("etcd")
    cluster.ok(NODE, "synodctl", "init", "--name", "test")
    cluster.ok(NODE, "synodctl", "set-attribute", NODE, "rack", "7")
    cluster.ok(NODE, "systemctl", "stop", "etcd")
    cluster.wait(lambda: not cluster.is_quorate(NODE), "the quorum is lost")
    assert "repair etcd" in cluster.run(NODE, "synodctl", "recover", "--force", "--yes").stderr
    cluster.ok(NODE, "synodctl", "backup", "/root/backup")
    cluster.ok(NODE, "synodctl", "leave", "--force")
    assert "set Log=embedded" in cluster.run(NODE, "synodctl", "restore", "--yes", "/root/backup").stderr
    configure("embedded")
    cluster.ok(NODE, "synodctl", "restore", "--yes", "/root/backup")
    cluster.ok(NODE, "systemctl", "start", "etcd")
    for log in ("etcd", "embedded"):
        configure(log)
        cluster.wait(lambda: cluster.is_quorate(NODE), "the node has a quorum")
        cluster.ok(NODE, "synodctl", "cluster-log", "migrate", timeout=90)
        cluster.ok(NODE, "synodctl", "undrain", NODE)
        status = cluster.status(NODE)
        assert status["applied_index"] > status["generation"] > 0
        assert cluster.ok(NODE, "synodctl", "get-attribute", NODE) == "rack=7"
