# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures the cost of idle nodes. It reads the kernel's counters, and runs nothing on a node meanwhile."""

import time
from collections.abc import Sequence
from typing import Final, NamedTuple

from bench.scale.figures import Cost, Kind
from bench.scale.testbed import Testbed
from harness.cluster import Cluster
from synod.base.errors import SynodError

_ATTEMPTS_MAX: Final = 3
_ESTABLISHED: Final = "01"
"""The state of a connection in /proc/net/tcp."""


class _Counters(NamedTuple):
    at_sec: float
    cpu_usec: int
    agent_cpu_usec: int
    packets: int


class _Meter:
    """The counters of a node."""

    def __init__(self, cluster: Cluster, node: str) -> None:
        self._agent = cluster.path(node, f"/proc/{cluster.agent(node)}")
        self._services = cluster.path(node, "/sys/fs/cgroup/system.slice")

    def read(self) -> _Counters:
        """Read cpu.stat, which counts microseconds. The ticks of /proc/PID/stat are too coarse."""
        usec = {
            file.parent.name: int(file.read_text(encoding="ascii").split("usage_usec")[1].split()[0])
            for file in self._services.glob("synod*/cpu.stat")
        }
        device = self._text("net/dev").partition("eth0:")[2].split()
        packets = int(device[1]) + int(device[9])
        return _Counters(time.monotonic(), sum(usec.values()), usec["synod.service"], packets)

    def cost_since(self, before: _Counters) -> Cost:
        """Return the rates since an earlier read(), and the present memory and streams."""
        seconds, cpu, agent_cpu, packets = (new - old for new, old in zip(self.read(), before, strict=True))
        sockets = [
            line.split()
            for file in self._agent.glob("net/tcp*")
            for line in file.read_text(encoding="ascii").splitlines()
        ]
        return Cost(
            cpu_percent=cpu / seconds / 1e4,
            agent_cpu_percent=agent_cpu / seconds / 1e4,
            packets_per_s=packets / seconds,
            rss_mb=int(self._text("status").partition("VmRSS:")[2].split()[0]) / 1024,
            streams=sum(fields[3] == _ESTABLISHED for fields in sockets),
        )

    def _text(self, name: str) -> str:
        return (self._agent / name).read_text(encoding="ascii")


def measure(cluster: Cluster, nodes: Sequence[str], seconds: float) -> dict[str, Cost]:
    """Return the costs over ``seconds``. Raises SynodError if an agent ends meanwhile.

    Three times as long passes first: new members exchange their facts and change parents for about a minute.
    """
    meters = {node: _Meter(cluster, node) for node in nodes}
    time.sleep(3 * seconds)
    try:
        before = {node: meter.read() for node, meter in meters.items()}
        time.sleep(seconds)
        return {node: meter.cost_since(before[node]) for node, meter in meters.items()}
    except OSError as error:
        raise SynodError(f"cannot read '{error.filename}'; an idle agent may have ended") from error


def measure_kinds(testbed: Testbed, seconds: float) -> dict[Kind, list[Cost]]:
    """Return the costs of all members by kind. After an election, the measurement is repeated."""
    cluster = testbed.cluster
    for _ in range(_ATTEMPTS_MAX):
        term = cluster.status().get("term")
        kinds = {kind: testbed.nodes(kind) for kind in (Kind.LEADER, Kind.PARENT, Kind.CHILD)}
        costs = measure(cluster, cluster.members, seconds)
        if cluster.status().get("term") == term:
            return {kind: [costs[node] for node in nodes] for kind, nodes in kinds.items()}
        print("there was an election; measuring again", flush=True)
        testbed.settle()
    raise SynodError("the idle cluster keeps electing leaders; use a quiet machine, or fewer nodes")
