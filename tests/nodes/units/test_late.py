# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node that is off while units get their first annotation."""

import pytest

from harness.cluster import NODES, UNIT_DIRECTORY, Cluster, join_all

pytestmark = pytest.mark.system

INSTALL = "[Install]\nWantedBy=multi-user.target\n"
SERVICE = f"[Service]\nExecStart=/bin/sleep infinity\n{INSTALL}"
MOUNT = f"[Mount]\nWhat=tmpfs\nWhere=/srv/data\nType=tmpfs\n{INSTALL}"
APPLY = ("synodctl", "apply", "--all-nodes", "/root/srv-data.mount.d/cluster.conf")


def test_a_node_that_missed_an_annotation_keeps_no_second_instance(new_lab: Cluster) -> None:
    cluster, present = new_lab, NODES[:2]
    join_all(cluster)
    enabled = {"srv-data.mount": MOUNT, "copied.service": SERVICE, "only.service": SERVICE}
    cluster.write_units(enabled | {"manual.service": SERVICE})
    cluster.ok("node3", "systemctl", "enable", *enabled)
    cluster.run("node3", "systemctl", "poweroff", "--no-block")
    cluster.wait(lambda: not cluster.lab.is_on("node3"), "node3 is off")

    cluster.lab.write("node1", APPLY[-1], "[X-Synod]\n")
    refused = cluster.run("node1", *APPLY)
    assert (refused.returncode, "node3" in refused.stderr) == (12, True), refused.stderr
    assert not cluster.path("node1", f"{UNIT_DIRECTORY}/srv-data.mount.d").exists()
    cluster.ok("node1", *APPLY, "--force")
    by_hand = {f"{name}.service.d/cluster.conf": "[X-Synod]\n" for name in ("copied", "only")}
    cluster.write_units(by_hand, present)
    cluster.wait(lambda: len(cluster.show("copied.service", "node1").get("reports", ())) == 2, "reports")
    cluster.ok("node1", "synodctl", "start", "--wait", "srv-data.mount", "copied.service")

    cluster.power_on()
    cluster.settle()
    first = cluster.invocation("node3", "only.service")
    for unit in ("srv-data.mount", "copied.service"):
        cluster.wait(lambda unit=unit: cluster.active(unit) in (["node1"], ["node2"]), f"{unit} runs once")
        assert f"'{unit}' ran on node3 without a grant" in cluster.journal("node3", "-u", "synod.service")
    assert "/srv/data" not in cluster.ok("node3", "cat", "/proc/1/mounts")
    cluster.write_units(by_hand, ["node3"])
    cluster.wait_reported(["only.service"], ["node3"])
    cluster.ok("node1", "synodctl", "start", "--wait", "only.service")
    assert (cluster.active("only.service"), cluster.invocation("node3", "only.service")) == (
        ["node3"],
        first,
    )

    # A node that is online, but starts a unit before it gets the file.
    dropin = {"manual.service.d/cluster.conf": "[X-Synod]\n"}
    cluster.write_units(dropin, ["node1"])
    cluster.wait_reported(["manual.service"], ["node1"])
    cluster.ok("node1", "synodctl", "start", "--wait", "manual.service")
    cluster.ok("node2", "systemctl", "start", "manual.service")
    cluster.write_units(dropin, ["node2"])
    cluster.wait(lambda: cluster.active("manual.service") == ["node1"], "node2 has stopped its instance")
