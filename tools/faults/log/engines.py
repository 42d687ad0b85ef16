# SPDX-License-Identifier: LGPL-2.1-or-later
"""The two backends under test, the embedded log and etcd: their processes, and their leader."""

import subprocess
from pathlib import Path
from typing import Any, ClassVar, Final

from bench.log import etcd
from bench.log.hosts import Hosts
from bench.log.system import agreed
from faults.log.members import Members
from harness.cluster import NODES

_SERVER: Final = Path("/usr/bin/etcd")
_FAILED: Final = b"Failed to write the log"
"""What a member of the embedded log says when its disk has failed."""


class Embedded(Members):
    """Each member is one process, with its clients inside."""

    name: ClassVar[str] = "embedded"

    def __init__(self, hosts: Hosts, module: str = "faults.log.member") -> None:
        """Prepare; ``module`` is the program."""
        super().__init__(hosts)
        self._module = module
        self._offsets: dict[str, int] = {}  # bytes of the journal from earlier lives

    def start_node(self, node: str) -> None:
        """Start the member."""
        self._offsets[node] = self.stderr_file(node).stat().st_size if self.stderr_file(node).exists() else 0
        self.start_clients(node, self._module)

    def voter(self, node: str) -> subprocess.Popen[Any]:
        """Return the member."""
        return self._proposers[node]

    def has_noticed(self, node: str) -> bool:
        """Whether the member has said so in this life."""
        return _FAILED in self.stderr_file(node).read_bytes()[self._offsets[node] :]

    def leader(self) -> str:
        """Return the leader that all members name."""
        return agreed([str(self.request(node, "leader")) for node in NODES])


class Etcd(Members):
    """Each machine has Debian's etcd-server and, in a process of their own, clients that ask it first."""

    name: ClassVar[str] = "etcd"

    def __init__(self, hosts: Hosts) -> None:
        """Prepare."""
        super().__init__(hosts)
        self._servers: dict[str, subprocess.Popen[bytes]] = {}

    def start_node(self, node: str) -> None:
        """Start the server, and the clients unless they have outlived it."""
        data = self.hosts.disk(node) / "disk/etcd"
        self._servers[node] = etcd.start_server(self.hosts, node, _SERVER, data)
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
        return etcd.leader_of([str(self.request(node, "leader")) for node in NODES])
