# SPDX-License-Identifier: LGPL-2.1-or-later
"""Synod as two of the compared systems: with its defaults, and with the shortest lease."""

from typing import Any, ClassVar, Final

from bench.failover.figures import FAST
from bench.failover.system import (
    ADDRESS,
    APP,
    GROUP_ADDRESS,
    GROUP_UNITS,
    MOUNT,
    PREFIX_LENGTH,
    SERVICE,
    UNITS,
    System,
    follows,
    unit_file,
)
from harness.cluster import NODES, join_all
from harness.results import OURS
from synod.lab import fence

PLAIN_UNIT: Final = "plain.service"
"""The same service without annotations: what systemd does by itself."""
PLAIN_APP: Final = "plain-app.service"
"""Requires that service as app requires db. systemd stops such a dependent before an automatic restart."""
_AFTER_PLAIN: Final = f"Requires={PLAIN_UNIT}\nAfter={PLAIN_UNIT}\n"
ADDRESS_UNIT: Final = f"synod-address@{ADDRESS}-{PREFIX_LENGTH}.service"
GROUP: Final = (MOUNT, SERVICE, f"synod-address@{GROUP_ADDRESS}-{PREFIX_LENGTH}.service")
_BESIDE_APP: Final = f"# SPDX-License-Identifier: LGPL-2.1-or-later\n[X-Synod]\nColocateWith={APP}\n"


class Ours(System):
    """A cluster of Synod."""

    name: ClassVar[str] = OURS
    lab_name: ClassVar[str] = "bfo"
    daemons: ClassVar[tuple[str, ...]] = ("synod.service",)
    is_fast: ClassVar[bool] = False

    def set_up(self) -> None:
        """Form the cluster, install the units, and start them."""
        join_all(self.cluster, is_fast=self.is_fast)
        files = {PLAIN_UNIT: unit_file("plain", ""), PLAIN_APP: unit_file("plain app", _AFTER_PLAIN)}
        files[f"{ADDRESS_UNIT}.d/bench.conf"] = _BESIDE_APP
        self.cluster.write_units(self.unit_files() | files)
        self.cluster.wait_reported((*UNITS, ADDRESS_UNIT))
        for unit in (APP, ADDRESS_UNIT):
            self.cluster.ok(NODES[0], "systemctl", "start", unit)

    def unit_files(self) -> dict[str, str]:
        """Return the unit files of the pair."""
        return UNITS

    def start_group(self) -> None:
        """Install the group's units, and start them."""
        self.cluster.write_units(GROUP_UNITS | {f"{GROUP[-1]}.d/bench.conf": follows(SERVICE)})
        self.cluster.wait_reported(GROUP)
        self.cluster.ok(NODES[0], "synodctl", "start", "--wait", GROUP[-1])

    def move_command(self, node: str) -> tuple[str, ...]:
        """Return the command that moves the service, and with it the group."""
        return "synodctl", "move", "--wait", SERVICE, node

    def stop_group(self) -> None:
        """Stop the group's units."""
        for unit in reversed(GROUP):
            self.cluster.stop(unit)

    def enable_fencing(self) -> None:
        """Install the fence device, and wait until every node can use it. The benchmark boots the victim."""
        fence.install(self.cluster.lab, "Action=off")
        self.cluster.wait_devices()

    def is_whole(self) -> bool:
        """Return whether every node sees all nodes online and voting, and all instances active."""
        return self.cluster.is_settled() and all(_is_steady(self.cluster.status(node)) for node in NODES)

    def leader(self) -> str:
        """Return the leader of the log."""
        return self.cluster.leader()


class OursFast(Ours):
    """A cluster of Synod with LeaseSec=5s."""

    name: ClassVar[str] = FAST
    lab_name: ClassVar[str] = "bff"
    is_fast: ClassVar[bool] = True


def _is_steady(status: dict[str, Any]) -> bool:
    if len(status.get("voters", ())) != len(NODES):
        return False
    # A unit that was killed at the end of a lease stays failed on its former node.
    return all(
        copy["state"] == ("active" if copy["node"] in row["placed_on"] else "failed")
        for row in status["units"]
        for copy in row["instances"]
    )
