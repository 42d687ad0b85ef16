# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stop of the cluster's that PID 1 propagates through dependencies in [Unit] is no stop request."""

import pytest

from harness.cluster import Cluster
from tests.nodes.labs import BOTH_RELEASES

pytestmark = [pytest.mark.system, BOTH_RELEASES]

MOUNT = "mnt-store.mount"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
NEEDS_MOUNT = f"{SERVICE}[Unit]\nRequiresMountsFor=/mnt/store\n"
SERVICES = ("direct.service", "indirect.service")


@pytest.mark.parametrize("placement", [f"ColocateWith={MOUNT}", "Nodes=node1"], ids=["colocated", "pinned"])
def test_services_return_with_their_mount(cluster: Cluster, placement: str) -> None:
    annotation = f"[X-Synod]\n{placement}\n"
    units = {
        "direct.service": NEEDS_MOUNT + annotation,
        "indirect.service": f"{SERVICE}[Unit]\nRequires=between.service\n{annotation}",
        "between.service": NEEDS_MOUNT,
        MOUNT: "[X-Synod]\nPrefer=node1:100\n[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/mnt/store\n",
    }

    def wait_for(*nodes: str) -> None:
        names = (*SERVICES, MOUNT)
        cluster.wait(lambda: all(tuple(cluster.active(name)) == nodes for name in names), f"all on {nodes}")
        assert [cluster.show(name)["desired"] for name in SERVICES] == ["started", "started"]

    with cluster.units(units):
        for name in (MOUNT, *SERVICES):
            cluster.ask("node3", "start", unit=name, wait=True)
        wait_for("node1")
        cluster.stop(MOUNT)
        wait_for()
        cluster.ask("node3", "start", unit=MOUNT)
        wait_for("node1")
        cluster.ok("node3", "synodctl", "move", "--wait", MOUNT, "node2")
        if "ColocateWith" in placement:
            wait_for("node2")
        else:
            assert f"was stopped with {MOUNT}" in cluster.run("node1", "synodctl", "why", SERVICES[0]).stdout
            assert list(map(cluster.active, SERVICES)) == [[], []]
            cluster.ok("node3", "synodctl", "move", MOUNT, "node1")
            wait_for("node1")
        (node,) = cluster.active(MOUNT)
        cluster.ok(node, "systemctl", "stop", "direct.service")
        assert cluster.show("direct.service", node)["desired"] == "stopped"


def bound_units(dependency: str, settings: str = "") -> dict[str, str]:
    """Return app.service, and two units without an annotation. between.service is bound to helper."""
    order = f"After={dependency.partition('=')[2]}"
    return {
        "app.service": f"{SERVICE}{settings}\n[Unit]\n{dependency}\n{order}\n[X-Synod]\nPrefer=node1:100\n",
        "between.service": f"{SERVICE}[Unit]\nBindsTo=helper.service\nAfter=helper.service\n",
        "helper.service": SERVICE,
    }


@pytest.mark.parametrize("dependency", ["BindsTo=helper.service", "Requires=between.service"])
def test_the_end_of_a_bound_unit_is_a_failure(cluster: Cluster, dependency: str) -> None:
    def pid() -> int:
        return int(cluster.ok("node1", "systemctl", "show", "--value", "-p", "MainPID", "app.service"))

    def kill_helper(signal: str) -> None:
        old = pid()
        cluster.ok("node1", "systemctl", "kill", "--signal", signal, "helper.service")
        cluster.wait(lambda: pid() not in (0, old), "app runs again")

    with cluster.units(bound_units(dependency)):
        cluster.ask("node3", "start", unit="app.service", wait=True)
        kill_helper("KILL")
        kill_helper("TERM")  # a clean exit
        cluster.ok("node1", "systemctl", "kill", "helper.service")
        cluster.wait(lambda: cluster.active("app.service") in (["node2"], ["node3"]), "app has moved")
        (node,) = cluster.active("app.service")
        cluster.ok(node, "systemctl", "stop", "helper.service")
        assert cluster.show("app.service", node)["desired"] == "stopped"


def test_a_bound_unit_that_fails_during_the_start_fails_that_start(cluster: Cluster) -> None:
    on_node1 = "systemctl kill --signal KILL helper.service; exec sleep 30"
    settings = f"ExecStartPre=/bin/sh -c 'if [ %H = node1 ]; then {on_node1}; fi'"
    with cluster.units(bound_units("BindsTo=helper.service", settings)):
        cluster.ask("node3", "start", unit="app.service")
        cluster.wait(lambda: cluster.active("app.service") in (["node2"], ["node3"]), "app runs elsewhere")
