# SPDX-License-Identifier: LGPL-2.1-or-later
"""The compared systems, each on three nodes with its default timeouts, and the measurements."""

import contextlib
import os
import shutil
import statistics
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import ClassVar, Final

from harness.cluster import NODES, Cluster, clock, join_all
from harness.results import OURS
from synod.lab import process

PEER: Final = "corosync"
_HERE: Final = Path(__file__).parent
_PROGRAM: Final = "/usr/local/bin/group-client"
_OUTPUT: Final = "/run/group-client.out"
_UNIT: Final = "group-client.service"
_WAIT_SEC: Final = 60.0
_POLL_SEC: Final = 0.25
_COROSYNC: Final = """totem {
    version: 2
    cluster_name: bench
    crypto_cipher: aes256
    crypto_hash: sha256
}
quorum {
    provider: corosync_votequorum
}
logging {
    to_syslog: yes
}
"""


class System(ABC):
    """A lab whose nodes run a client with the interface of client.py."""

    name: ClassVar[str]
    command: ClassVar[tuple[str, ...]]

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    @abstractmethod
    def is_whole(self) -> bool:
        """Return whether all nodes are members of the cluster."""

    def rate(self, modes: Sequence[str], size: int, seconds: int) -> float:
        """Return the messages in a second at the slowest member, after a second of warming up."""
        with self._clients(modes, size):
            for node in NODES:
                self.cluster.wait(
                    lambda node=node: len(self._lines(node, "rate")) > seconds,
                    f"{self.name}: rates",
                    _WAIT_SEC + seconds,
                    poll=_POLL_SEC,
                )
            rates = [self._lines(node, "rate")[1 : seconds + 1] for node in NODES]
        return min(statistics.mean(line[0] for line in lines) for lines in rates)

    def view_change(self, victim: str) -> float:
        """Return the seconds from a node's power loss until both other members have the change."""
        others = [node for node in NODES if node != victim]

        def last_changes() -> list[list[int]]:
            return [self._lines(node, "members")[-1] for node in others]

        with self._clients(["listen"] * len(NODES), 1):
            self.cluster.wait(lambda: all(self._lines(node, "rate") for node in NODES), "joins", _WAIT_SEC)
            begin = clock()
            self.cluster.cut_power(victim)
            self.cluster.wait(lambda: all(n == len(others) for n, _ in last_changes()), "change", _WAIT_SEC)
            end = max(usec for _, usec in last_changes())
        self.cluster.power_on()
        self._wait_until_whole()  # the returning node would take CPU time from the other system's next run
        return (end - begin) / 1e6

    def _wait_until_whole(self) -> None:
        self.cluster.wait(self.is_whole, f"{self.name}: all nodes take part", _WAIT_SEC, poll=_POLL_SEC)

    @contextlib.contextmanager
    def _clients(self, modes: Sequence[str], size: int) -> Iterator[None]:
        self._wait_until_whole()
        run = ("systemd-run", "--collect", f"--unit={_UNIT}", "--service-type=exec")
        output = (f"--property=StandardOutput=truncate:{_OUTPUT}", "--property=StandardError=journal")
        for node, mode in zip(NODES, modes, strict=True):
            self.cluster.ok(node, *run, *output, *self.command, mode, str(size))
        yield
        for node in self.cluster.on():
            self.cluster.ok(node, "systemctl", "stop", _UNIT)

    def _lines(self, node: str, word: str) -> list[list[int]]:
        lines = map(str.split, self.cluster.path(node, _OUTPUT).read_text().split("\n")[:-1])
        return [list(map(int, numbers)) for first, *numbers in lines if first == word]


class Ours(System):
    """Synod, through its Python library."""

    name = OURS
    command = ("python3", _PROGRAM)

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        join_all(cluster, is_fast=False)
        for node in NODES:
            shutil.copy(_HERE / "client.py", cluster.path(node, _PROGRAM))

    def is_whole(self) -> bool:
        """Ask the agents."""
        return self.cluster.is_settled()


class Corosync(System):
    """Debian's corosync with the encryption that ``secauth`` selects, through libcpg."""

    name = PEER
    command = (_PROGRAM,)

    def __init__(self, cluster: Cluster, output: Path) -> None:
        super().__init__(cluster)
        program, key = output / "cpg_client", os.urandom(256)
        compiler = ("cc", "-O2", "-Wall", "-o", str(program), str(_HERE / "cpg_client.c"), "-lcpg")
        process.run(compiler, what="compile corosync's client", timeout=_WAIT_SEC)
        nodes = "".join(
            f"node {{\nname: {node}\nnodeid: {number}\nring0_addr: {cluster.lab.state.address(node)}\n}}\n"
            for number, node in enumerate(NODES, 1)
        )
        for node in NODES:
            shutil.copy(program, cluster.path(node, _PROGRAM))
            cluster.path(node, "/etc/corosync/authkey").write_bytes(key)
            cluster.lab.write(node, "/etc/corosync/corosync.conf", f"{_COROSYNC}nodelist {{\n{nodes}}}\n")
        cluster.everywhere("systemctl", "restart", "corosync")

    def is_whole(self) -> bool:
        """Ask corosync-quorumtool(8)."""
        lists = [self.cluster.run(node, "corosync-quorumtool", "-l").stdout for node in NODES]
        return all(node in text for text in lists for node in NODES)
