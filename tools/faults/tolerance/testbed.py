# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster with the default settings, and the faults that it must tolerate (synod.conf(5), LeaseSec=)."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from harness.cluster import Cluster, join_all
from synod.base.errors import SynodError
from synod.lab import fence
from synod.log.protocol.two_node import PAIR

AGENT: Final = "synod.service"
PAUSE_SEC: Final = 2.0
_RESTART_SEC: Final = 10.0
_UNIT: Final = "[X-Synod]\nWhere=name={node}\n{keys}[Service]\nExecStart=/bin/sleep infinity\n"
"""With Nodes=, the unit would need no lease."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """A kind of cluster, and the longest outage of the whole network that it must tolerate."""

    name: str
    nodes: int
    has_devices: bool
    outage_sec: float


SETUPS: Final = (
    Setup(name="watchdogs", nodes=3, has_devices=False, outage_sec=3.0),
    Setup(name="devices", nodes=3, has_devices=True, outage_sec=3.0),
    Setup(name="pair", nodes=2, has_devices=True, outage_sec=2.0),
)


class Testbed:
    """Each node runs a unit, and a unit that is bound to the next node's: it stops if that is lost."""

    def __init__(self, cluster: Cluster, setup: Setup) -> None:
        """Form the cluster on nodes that have booted, and start the units."""
        self.cluster, self._setup = cluster, setup
        if setup.has_devices:
            fence.install(cluster.lab, "Action=off")
        join_all(cluster, is_fast=False)
        nodes, units = cluster.members, {}
        for node, provider in zip(nodes, (*nodes[1:], nodes[0]), strict=True):
            keys = f"BindsTo=db-{provider}.service\nAfter=db-{provider}.service\n"
            units[f"db-{node}.service"] = _UNIT.format(node=node, keys="")
            units[f"web-{node}.service"] = _UNIT.format(node=node, keys=keys)
        cluster.write_units(units, nodes)
        for node in nodes:
            cluster.ok(node, "systemctl", "start", f"web-{node}.service")
        if setup.has_devices:
            cluster.wait_devices()
        armed = [] if setup.has_devices and len(nodes) == PAIR else list(nodes)
        cluster.wait(lambda: cluster.armed() == armed, "the watchdogs are armed as needed")

    def invocations(self, *, with_agents: bool) -> dict[str, str]:
        """Return the invocation id of each unit that should run; empty if the unit or its node is down."""
        return {
            f"{unit} on {node}": self._invocation(node, unit)
            for node in self.cluster.members
            for unit in (f"db-{node}.service", f"web-{node}.service", *([AGENT] if with_agents else []))
        }

    def _invocation(self, node: str, unit: str) -> str:
        try:
            return self.cluster.path(node, f"/run/systemd/units/invocation:{unit}").readlink().name
        except (SynodError, OSError):
            return ""

    def follower(self) -> str:
        """Return a node that is not the leader."""
        leader = self.cluster.leader()
        return next(node for node in self.cluster.members if node != leader)

    def outage(self) -> None:
        """Drop all traffic between the nodes."""
        with self.cluster.isolated(self.cluster.members):
            time.sleep(self._setup.outage_sec)

    def hang(self, node: str) -> None:
        """Stop a node's agent with SIGSTOP, and wait until systemd has replaced it."""
        hung = self._invocation(node, AGENT)
        self.cluster.kill_agent(node, "-STOP")
        self.cluster.wait(
            lambda: self._invocation(node, AGENT) not in ("", hung), "the agent is restarted", _RESTART_SEC
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """A fault that has ended when ``inject`` returns. Its second argument is the number of the trial."""

    name: str
    inject: Callable[[Testbed, int], None]
    restarts_agent: bool = False


FAULTS: Final = (
    Fault(name="outage", inject=lambda bed, _: bed.outage()),
    Fault(name="pause-leader", inject=lambda bed, _: bed.cluster.pause([bed.cluster.leader()], PAUSE_SEC)),
    Fault(name="pause-follower", inject=lambda bed, _: bed.cluster.pause([bed.follower()], PAUSE_SEC)),
    Fault(name="pause-all", inject=lambda bed, _: bed.cluster.pause(bed.cluster.members, PAUSE_SEC)),
    Fault(
        name="hung-agent",
        inject=lambda bed, trial: bed.hang(bed.follower() if trial % 2 else bed.cluster.leader()),
        restarts_agent=True,
    ),
)
