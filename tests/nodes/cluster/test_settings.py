# SPDX-License-Identifier: LGPL-2.1-or-later
"""Settings count although the package has started the agent before they were written."""

import pytest

from harness.cluster import Cluster
from synod.base.exits import ExitStatus
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=2)]

FILE = "/etc/synod/synod.conf"
PORT = 8471


def test_init_and_join_use_the_files_as_they_are(new_lab: Cluster) -> None:
    cluster = new_lab
    for node in ("node1", "node2"):
        cluster.ok(node, "systemctl", "start", "synod.service")
        cluster.lab.write(node, FILE, "[Cluster]\nPort=soon\n")
    refused = cluster.run("node1", "synodctl", "init", "--name", "test")
    assert (refused.returncode, f"{FILE}:2: " in refused.stderr) == (ExitStatus.NOT_CONFIGURED, True)
    for node in ("node1", "node2"):
        cluster.lab.write(node, FILE, f"[Cluster]\nPort={PORT}\n")
    cluster.ok("node2", "sh", "-c", cluster.ok("node1", "synodctl", "init", "--name", "test"))
    for node in ("node1", "node2"):
        assert f":{PORT:04X} " in cluster.ok(node, "cat", "/proc/net/udp", "/proc/net/udp6")
        assert "not in effect" not in cluster.run(node, "synodctl", "status").stdout
    cluster.lab.write("node2", FILE, f"[Cluster]\nPort={PORT}\nLeaseSec=30s\n")
    assert "LeaseSec= in synod.conf is not in effect" in cluster.run("node2", "synodctl", "status").stdout


@pytest.mark.parametrize("program", ["systemctl", "synodctl"])
def test_a_new_unit_starts_while_a_new_agent_reads_its_annotations(new_lab: Cluster, program: str) -> None:
    """As after an init that has restarted the agent. The other units make that read last."""
    cluster, unit = new_lab, "[X-Synod]\n[Service]\nExecStart=/bin/sleep infinity\n"
    cluster.ok("node1", "systemctl", "start", "synod.service")
    cluster.ok("node1", "synodctl", "init", "--name", "test")
    cluster.ok("node1", "systemctl", "stop", "synod.service")
    for number in range(300):
        cluster.lab.write("node1", f"/etc/systemd/system/new{number}.service", unit)
    cluster.ok("node1", "systemctl", "daemon-reload")
    cluster.ok("node1", "sh", "-c", f"systemctl start synod.service && {program} start new7.service")
    cluster.wait(lambda: cluster.active("new7.service") == ["node1"], "it runs")
