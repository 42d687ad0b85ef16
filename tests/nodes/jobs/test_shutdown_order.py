# SPDX-License-Identifier: LGPL-2.1-or-later
"""What is ordered before pacemaker.service outlasts the annotated units at a shutdown."""

import pytest

from harness.cluster import Cluster
from tests.nodes.labs import BOTH_RELEASES

pytestmark = [pytest.mark.system, BOTH_RELEASES]

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
BEFORE = "[Unit]\nBefore=pacemaker.service\n"
SEEN = "/var/lib/seen-at-stop"
STOP = f"ExecStop=-/bin/sh -c 'sleep 1; systemctl is-active box.scope store >{SEEN}'\n"
TARGETS = ["synod-outlast@box.scope.target", "synod-outlast@store.service.target"]
UNITS = {
    # Pacemaker adds that order to the units that it runs, and it is still there after a migration.
    "app.service": f"{SERVICE}{STOP}{BEFORE}[X-Synod]\nNodes=node1\n",
    "store.service": SERVICE + BEFORE,
    "late.service": f"{SERVICE}{BEFORE}After=app.service\n",
}
BOX = (
    "setsid systemd-run -q --collect --scope --unit=box -p Before=pacemaker.service sleep infinity"
    " </dev/null >/dev/null 2>&1 &"
)


@pytest.mark.parametrize("pacemaker", [{}, {"pacemaker.service": SERVICE}], ids=["absent", "installed"])
def test_a_container_and_a_service_outlast_the_resources(
    cluster: Cluster, pacemaker: dict[str, str]
) -> None:
    def are_ordered() -> bool:
        return all(cluster.active(target) == ["node1"] for target in TARGETS)

    with cluster.units(UNITS | pacemaker):
        cluster.ok("node1", "systemctl", "start", "app", "store", "late")
        cluster.ok("node1", "sh", "-c", BOX)
        cluster.wait(are_ordered, "both have their targets")
        cluster.ok("node1", "systemctl", "kill", "box.scope")
        cluster.wait(
            lambda: "box" not in cluster.ok("node1", "ls", "/run/systemd/transient"), "its name is free"
        )
        cluster.ok("node1", "sh", "-c", BOX)
        cluster.wait(are_ordered, "the new scope has its target")
        cluster.run("node1", "systemctl", "poweroff")
        cluster.wait(lambda: "node1" not in cluster.on(), "node1 is off")
        cluster.power_on(["node1"])
        assert cluster.ok("node1", "sh", "-c", f"cat {SEEN}; rm {SEEN}").split() == ["active", "active"]
        assert "ordering cycle" not in cluster.ok("node1", "journalctl", "--boot=-1", "_PID=1")
        cluster.settle()
        cluster.stop("app.service")
        cluster.ok("node1", "rm", "-f", SEEN)
