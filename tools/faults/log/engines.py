# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engines that are put on the stage: what runs on a machine, and who leads."""

import subprocess
from pathlib import Path
from typing import Any, ClassVar, Final

from bench.log import etcd
from bench.log.hosts import NODES, Site
from bench.log.system import agreed
from faults.log.members import Stage

_SERVER: Final = Path("/usr/bin/etcd")
_FAILED: Final = b"The log cannot be written"
"""What a member of the embedded log says when its disk has failed."""


class Embedded(Stage):
    """Each member is one process, with its clients inside."""

    system: ClassVar[str] = "embedded"

    def __init__(self, site: Site, module: str = "faults.log.member") -> None:
        """Prepare; ``module`` is the program."""
        super().__init__(site)
        self._module = module
        self._heard: dict[str, int] = {}  # bytes of the journal from earlier lives

    def start_node(self, node: str) -> None:
        """Start the member."""
        self._heard[node] = self.said(node).stat().st_size if self.said(node).exists() else 0
        self.start_clients(node, self._module)

    def voter(self, node: str) -> subprocess.Popen[Any]:
        """Return the member."""
        return self._proposers[node]

    def has_noticed(self, node: str) -> bool:
        """Whether the member has said so in this life."""
        return _FAILED in self.said(node).read_bytes()[self._heard[node]:]

    def leader(self) -> str:
        """Return the leader that all members name."""
        return agreed([str(self.order(node, "leader")) for node in NODES])


class Etcd(Stage):
    """Each machine has Debian's etcd-server and, in a process of their own, clients that ask it first."""

    system: ClassVar[str] = "etcd"

    def __init__(self, site: Site) -> None:
        """Prepare."""
        super().__init__(site)
        self._servers: dict[str, subprocess.Popen[bytes]] = {}

    def start_node(self, node: str) -> None:
        """Start the server, and the clients unless they have outlived it."""
        data = self.site.disk(node) / "disk/etcd"
        self._servers[node] = etcd.start_server(self.site, node, _SERVER, data)
        if node not in self._proposers:
            self.start_clients(node, "faults.log.etcd_member")

    def voter(self, node: str) -> subprocess.Popen[Any]:
        """Return the server."""
        return self._servers[node]

    def has_noticed(self, node: str) -> bool:
        """Whether the server has ended: that is what it does."""
        return self._servers[node].poll() is not None

    def leader(self) -> str:
        """Return the server that leads, if all know a leader and all logs can be used."""
        return etcd.leader_of([str(self.order(node, "leader")) for node in NODES])
