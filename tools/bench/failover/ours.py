# SPDX-License-Identifier: LGPL-2.1-or-later
"""Synod, with its defaults, as one of the compared systems."""

from typing import Any, ClassVar, Final

from bench.failover.system import ADDRESS, APP, PREFIX_LENGTH, UNITS, System, unit_file
from harness.cluster import NODES, join_all
from harness.results import OURS
from synod.lab import fence

PLAIN_UNIT: Final = "plain.service"
"""The same service without annotations: what systemd does by itself."""
ADDRESS_UNIT: Final = f"synod-address@{ADDRESS}-{PREFIX_LENGTH}.service"
_BESIDE_APP: Final = f"# SPDX-License-Identifier: LGPL-2.1-or-later\n[X-Synod]\nColocateWith={APP}\n"


class Ours(System):
    """A cluster of Synod."""

    name: ClassVar[str] = OURS
    lab_name: ClassVar[str] = "bfo"
    daemons: ClassVar[tuple[str, ...]] = ("synod.service",)

    def set_up(self) -> None:
        """Form the cluster, install the units, and start them."""
        join_all(self.cluster)
        files = {PLAIN_UNIT: unit_file("plain", ""), f"{ADDRESS_UNIT}.d/bench.conf": _BESIDE_APP}
        self.cluster.write_units(self.unit_files() | files)
        self.cluster.wait_reported((*UNITS, ADDRESS_UNIT))
        for unit in (APP, ADDRESS_UNIT):
            self.cluster.ok(NODES[0], "systemctl", "start", unit)

    def unit_files(self) -> dict[str, str]:
        """Return the unit files of the pair."""
        return UNITS

    def enable_fencing(self) -> None:
        """Install the fence device, and wait until every node has disarmed its watchdog.

        An agent reads the devices when it starts; its restart touches no unit.
        """
        fence.install(self.cluster.lab)
        for node in NODES:
            self.cluster.ok(node, "systemctl", "restart", "synod.service")
        self.cluster.wait(lambda: not self.cluster.armed(), "no watchdog is armed")

    def is_whole(self) -> bool:
        """Return whether every node sees all nodes online and voting, and all instances active."""
        return self.cluster.is_settled() and all(_is_steady(self.cluster.status(node)) for node in NODES)

    def leader(self) -> str:
        """Return the leader of the log."""
        return self.cluster.leader()


def _is_steady(status: dict[str, Any]) -> bool:
    if len(status.get("voters", ())) != len(NODES):
        return False
    return all(copy["state"] == "active" for row in status["units"] for copy in row["instances"])
