# SPDX-License-Identifier: LGPL-2.1-or-later
"""etcd from Debian's package, with its defaults. All connections use TLS with client certificates."""

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar, Final

from bench.log import etcd_proposer
from bench.log.figures import PEER
from bench.log.hosts import Hosts
from bench.log.system import System
from harness import peers
from harness.cluster import NODES

PACKAGE: Final = "etcd-server"
_PEER_PORT: Final = 2380


def program(release: str) -> Path:
    """Return etcd's program in an image of a Debian release. It needs only this machine's C library.

    Raises SynodError if the image cannot be built.
    """
    return peers.announce(release, (PACKAGE,), PACKAGE) / "usr/bin/etcd"


class Etcd(System):
    """Three servers, and a client beside each."""

    name: ClassVar[str] = PEER
    driven: ClassVar[str] = "by a client on the same machine: one HTTP/2 connection, pipelined, in Python"

    def __init__(self, hosts: Hosts, server: Path) -> None:
        """Prepare; ``server`` is etcd's program."""
        super().__init__(hosts)
        self._server = server

    def start_node(self, node: str) -> None:
        """Start the server, and the proposer once it can be asked."""
        start_server(self.hosts, node, self._server, self.hosts.disk(node) / "data")
        self.start_proposer(node, "bench.log.etcd_proposer", self.hosts.address(node))

    def leader(self) -> str:
        """Return the one that leads, if all know a leader."""
        return leader_of([str(self.request(node, "role")) for node in NODES])


def start_server(hosts: Hosts, node: str, server: Path, data: Path) -> subprocess.Popen[bytes]:
    """Start etcd's program on a machine, with its log in the file ``log`` there."""
    disk, address = hosts.disk(node), hosts.address(node)
    client, peer = f"https://{address}:{etcd_proposer.PORT}", f"https://{address}:{_PEER_PORT}"
    identity = {
        "cert-file": disk / "tls/node.pem",
        "key-file": disk / "tls/node.pem",
        "trusted-ca-file": disk / "tls/authority.pem",
        "client-cert-auth": "true",
    }
    servers = (f"{one}=https://{hosts.address(one)}:{_PEER_PORT}" for one in NODES)
    options = {
        "name": node,
        "data-dir": data,
        "logger": "zap",
        "log-level": "error",
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": ",".join(servers),
        **identity,
        **{f"peer-{key}": value for key, value in identity.items()},
    }
    with (disk / "log").open("ab") as log:
        return hosts.run(
            node,
            (str(server), *(f"--{key}={value}" for key, value in options.items())),
            stdout=log,
            stderr=subprocess.STDOUT,
        )


def leader_of(roles: Sequence[str]) -> str:
    """Return the one that leads, by the roles of all in order; nothing if not all know a leader."""
    return NODES[roles.index("leader")] if sorted(roles) == ["follower", "follower", "leader"] else ""
