# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent reads only what has changed, and the cluster forgets the instances that nothing names."""

import pytest

from harness.cluster import NODES, Cluster

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\n"
DIRECTORY = "/etc/systemd/system"


def test_a_reload_finds_an_edit_that_keeps_the_size_and_the_time(cluster: Cluster) -> None:
    file = f"{DIRECTORY}/same.service"
    script = "cp -p $0 /run/old; sed s/=node1/=node2/ /run/old >$0; touch -r /run/old $0; rm /run/old"
    with cluster.units({"same.service": f"{SERVICE}Nodes=node1\n"}):
        cluster.everywhere("sh", "-c", f"{script}; systemctl daemon-reload", file)
        cluster.wait(lambda: cluster.state().rows["same.service"].spec.nodes == ("node2",), "it is adopted")
        cluster.ok("node1", "systemctl", "start", "same.service")
        assert cluster.active("same.service") == ["node2"]


def test_only_the_stopped_instances_that_nothing_names_are_forgotten(cluster: Cluster) -> None:
    files = {
        "shift@.service": f"{SERVICE}[Install]\nWantedBy=multi-user.target\n",
        "errand@.service": "[Service]\nType=oneshot\nExecStart=/bin/true\n[X-Synod]\n",
        "local@.service": f"{SERVICE}Instances=all\n",
        "boss.service": f"{SERVICE}Wants=shift@named.service\n",
    }
    stopped = ["shift@over.service", "shift@enabled.service", "shift@named.service", "local@over.service"]
    gone = {"shift@over.service", "local@over.service", "errand@done.service"}
    with cluster.units(files):
        cluster.ok("node2", "systemctl", "enable", "--no-reload", "shift@enabled.service")
        cluster.ok("node1", "systemctl", "start", *stopped, "shift@on.service", "errand@done.service")
        cluster.everywhere("systemctl", "daemon-reload")
        for unit in stopped:
            cluster.stop(unit)
        for unit in sorted(gone, reverse=True):
            cluster.wait(
                lambda unit=unit: unit not in cluster.state().rows, f"{unit} is forgotten", 70, poll=1
            )

        def files_left() -> str:
            found = (
                cluster.ok(
                    node, "find", DIRECTORY, "/run/synod", "-name", "*@over*", "-o", "-name", "*@done*"
                )
                for node in NODES
            )
            return "".join(one for lines in found for one in lines.splitlines() if "/generated/" not in one)

        cluster.wait(lambda: not files_left(), "their files are removed")
        cluster.everywhere("systemctl", "daemon-reload")
        cluster.kill_agent("node1")
        cluster.settle()
        cluster.stays(lambda: gone.isdisjoint(cluster.state().rows), "they stay forgotten", 12)
        desired = {unit: row.desired for unit, row in cluster.state().rows.items() if "shift@" in unit}
        assert desired == {
            "shift@enabled.service": "stopped",
            "shift@named.service": "stopped",
            "shift@on.service": "started",
        }
        assert len(cluster.active("shift@on.service")) == 1
        cluster.ok("node3", "systemctl", "start", "shift@over.service")
        assert len(cluster.active("shift@over.service")) == 1
        cluster.ok("node2", "systemctl", "disable", "shift@enabled.service")
        for unit in "shift@over.service", "shift@on.service":
            cluster.stop(unit)
