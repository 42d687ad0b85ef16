# SPDX-License-Identifier: LGPL-2.1-or-later
"""Three nodes without fence devices, and groups of exclusive units that may run on any of them."""

import contextlib
from collections.abc import Sequence
from typing import Final

from faults.scale.checks import Invocations
from harness.cluster import NODES, Cluster, at_once

GROUP: Final = 50
"""Units of which one needs all others."""
LIMIT_SEC: Final = 120.0

_UNIT: Final = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n[X-Synod]\n"


class Testbed:
    """The nodes of a lab that are a cluster."""

    def __init__(self, cluster: Cluster, count: int, load: int = 0) -> None:
        self.cluster = cluster
        cluster.command_sec = cluster.ask_sec = cluster.wait_sec = LIMIT_SEC
        self.timeout_sec = LIMIT_SEC * (1 + load / len(NODES))
        """Until an event counts as stuck: each busy loop takes as much of the processors as a PID 1."""
        self.units = [f"crowd{number}.service" for number in range(count)]
        self.heads = self.units[::GROUP]

    def install(self) -> None:
        """Write the unit files, and wait until the cluster knows them."""
        files = dict.fromkeys(self.units, _UNIT)
        for first in range(0, len(self.units), GROUP):
            names = " ".join(self.units[first + 1 : first + GROUP])
            files[self.units[first]] += f"Requires={names}\nAfter={names}\n"
        files |= {f"probe-{node}.service": f"{_UNIT}Nodes={node}\n" for node in NODES}
        self.cluster.place(files)

    def request(self, verb: str, units: Sequence[str]) -> None:
        """Start or stop units for the cluster, without waiting for them."""
        for unit in units:
            self.cluster.request(NODES[0], verb, unit=unit)

    def run(self, nodes: Sequence[str], line: str) -> None:
        """Type a line on some nodes at once; raise SynodError when it fails."""
        at_once(lambda node: self.cluster.ok(node, "sh", "-c", line), nodes)

    def probe(self, nodes: Sequence[str]) -> None:
        """Wait until these nodes serve: a unit of their own starts, and stops again."""
        self.run(nodes, "set -e; for how in start is-active stop; do systemctl $how probe-$(uname -n); done")

    def invocations(self) -> Invocations:
        """Say what runs, by the links that PID 1 keeps for the journal: to ask it would keep it busy."""
        found = {}
        for node in self.cluster.on():
            for link in self.cluster.path(node, "/run/systemd/units").glob("invocation:crowd*"):
                with contextlib.suppress(FileNotFoundError):  # it has just ended
                    found[node, link.name.partition(":")[2]] = str(link.readlink())
        return found
