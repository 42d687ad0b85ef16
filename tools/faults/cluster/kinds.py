# SPDX-License-Identifier: LGPL-2.1-or-later
"""The faults of ``make faults``, one function each; it returns when the fault is complete.

``holder`` is the node that runs the pair when the fault begins. The recorder repairs the cluster afterwards.
"""

import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Final

from bench.failover.system import APP, DB
from harness.builds import DPKG_INSTALL
from harness.cluster import NODES, Cluster
from synod.base.errors import SynodError

SLOW_SEC: Final = 8
"""A stop that takes longer than a lease."""
_HOG_SEC: Final = 6
_HOGS: Final = 6
"""Busy processes per node: several times the machine's processors, over all nodes."""
_COMMAND_SEC: Final = 60.0
_MONITOR: Final = "synod-monitor.service"


class Then(Enum):
    """What has to become of the pair."""

    MOVES = "moves"
    STAYS = "stays"
    """Not even a restart."""
    RUNS = "runs"
    """Wherever."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """Something that happens."""

    name: str
    text: str
    inject: Callable[[Cluster, str], None]
    then: Then
    leads: bool | None = None
    """Whether the holder leads when it happens; None: as it comes."""
    is_planned: bool = False
    """Whether units are stopped in order: no node has to be proved dead."""
    boot_sec: float = 0.0
    """What comes on top of the bound where no node is left to take over: a lab node's boot at most, with all
    of them booting on one machine.
    """
    stop_sec: int = 0
    """How long db takes to stop."""
    absent_in: str = ""
    """A release that does not have it."""

    def fault(self, away_sec: float, bound_sec: float) -> str:
        """Say what ought not to be in how long app was away; empty if nothing."""
        if self.then is Then.STAYS and away_sec:
            return f"{APP} was restarted"
        if away_sec > bound_sec:
            return f"{APP} was away for {away_sec:.3f} s, the bound is {bound_sec:.3f} s"
        return ""


def others(node: str) -> list[str]:
    """Name the other nodes."""
    return [name for name in NODES if name != node]


def lose_holder(cluster: Cluster, holder: str) -> None:
    """Cut the power of the holder."""
    cluster.lab.kill(holder)


def lose_leader(cluster: Cluster, holder: str) -> None:
    """Cut the power of the leader, which is another node."""
    del holder
    cluster.lab.kill(cluster.leader())


def cut_one_link(cluster: Cluster, holder: str) -> None:
    """Cut the holder from one of the others, for longer than a lease."""
    cluster.lab.cut(holder, others(holder)[0])
    time.sleep(7)


def cut_leader_link(cluster: Cluster, holder: str) -> None:
    """Cut the holder from the leader, for longer than a lease."""
    cluster.lab.cut(holder, cluster.leader())
    time.sleep(7)


def cut_all_links(cluster: Cluster, holder: str) -> None:
    """Cut the holder from both others."""
    for other in others(holder):
        cluster.lab.cut(holder, other)


def cut_outgoing(cluster: Cluster, holder: str) -> None:
    """Let nobody hear the holder, which hears everybody."""
    for other in others(holder):
        cluster.lab.cut(holder, other, one_way=True)


def cut_incoming(cluster: Cluster, holder: str) -> None:
    """Let the holder hear nobody, while everybody hears it."""
    for other in others(holder):
        cluster.lab.cut(other, holder, one_way=True)


def freeze_agent(cluster: Cluster, holder: str) -> None:
    """Stop the holder's agent with SIGSTOP, until systemd, the watchdog or a fence device reacts."""
    cluster.kill_agent(holder, "-STOP")
    time.sleep(12)


def kill_agent(cluster: Cluster, holder: str) -> None:
    """Kill the holder's agent."""
    cluster.kill_agent(holder)
    time.sleep(4)


def kill_agents(cluster: Cluster, holder: str) -> None:
    """Kill all agents at once."""
    del holder
    cluster.everywhere("systemctl", "kill", "--kill-whom=main", "--signal=SIGKILL", "synod.service")
    time.sleep(7)


def kill_monitors(cluster: Cluster, holder: str) -> None:
    """Kill the holder's monitor, and the next ones."""
    for _ in range(4):
        cluster.systemctl(holder, "kill", "--signal=SIGKILL", _MONITOR)
        time.sleep(1)


def cut_without_monitor(cluster: Cluster, holder: str) -> None:
    """Freeze the holder's monitor, which systemd kills only after the lease, and cut the holder off."""
    cluster.ok(holder, "systemctl", "kill", "--signal=SIGSTOP", _MONITOR)
    cut_all_links(cluster, holder)


def hog(cluster: Cluster, holder: str) -> None:
    """Keep every processor busy on all nodes."""
    del holder
    loop = f"for i in $(seq {_HOGS}); do timeout {_HOG_SEC} sh -c 'while :; do :; done' & done; wait"
    hogs = [cluster.lab.popen(node, ["sh", "-c", loop]) for node in NODES]
    for process in hogs:
        process.wait(timeout=_COMMAND_SEC)


def start_three_times(cluster: Cluster, holder: str) -> None:
    """Stop the pair, then start it on three nodes at the same time."""
    cluster.ok(holder, "synodctl", "stop", "--wait", DB)
    starts = [cluster.lab.popen(node, ["systemctl", "start", APP]) for node in NODES]
    statuses = [start.wait(timeout=_COMMAND_SEC) for start in starts]
    if statuses != [0, 0, 0]:
        raise SynodError(f"systemctl start ended with {statuses}")


def power_off(cluster: Cluster, holder: str) -> None:
    """Switch the holder off in order."""
    _shut_down(cluster, holder, "poweroff")
    cluster.wait(lambda: not cluster.lab.is_on(holder), "the holder is off", timeout=_COMMAND_SEC)


def reboot(cluster: Cluster, holder: str) -> None:
    """Restart the holder in order."""
    before = cluster.lab.pid(holder)
    _shut_down(cluster, holder, "reboot")
    cluster.wait(
        lambda: cluster.lab.machine(holder).leader() not in (None, before),
        "the holder is on again",
        timeout=_COMMAND_SEC,
    )


def soft_reboot(cluster: Cluster, holder: str) -> None:
    """Restart the holder's user space."""
    _shut_down(cluster, holder, "soft-reboot")


def _shut_down(cluster: Cluster, node: str, verb: str) -> None:
    process = cluster.lab.popen(node, ["systemctl", verb], stderr=subprocess.DEVNULL)
    process.wait(timeout=_COMMAND_SEC)  # it may die with its node: the status says nothing


def lose_all(cluster: Cluster, holder: str) -> None:
    """Cut the power of all nodes, and give it back."""
    del holder
    for node in NODES:
        cluster.lab.kill(node)
    cluster.power_on()


def upgrade(cluster: Cluster, holder: str) -> None:
    """Install the packages again on the holder."""
    cluster.ok(holder, *DPKG_INSTALL, timeout=_COMMAND_SEC)
    time.sleep(3)


KINDS: Final = (
    Kind(name="power", text="power loss of the holder", inject=lose_holder, then=Then.MOVES, leads=False),
    Kind(
        name="power-both",
        text="power loss of the holder, which leads",
        inject=lose_holder,
        then=Then.MOVES,
        leads=True,
    ),
    Kind(
        name="power-leader",
        text="power loss of the leader",
        inject=lose_leader,
        then=Then.STAYS,
        leads=False,
    ),
    Kind(
        name="cut-one", text="one link of the holder cut", inject=cut_one_link, then=Then.STAYS, leads=True
    ),
    Kind(
        name="cut-leader",
        text="link of holder and leader cut",
        inject=cut_leader_link,
        then=Then.STAYS,
        leads=False,
    ),
    Kind(name="cut-all", text="all links of the holder cut", inject=cut_all_links, then=Then.MOVES),
    Kind(name="cut-out", text="nobody hears the holder", inject=cut_outgoing, then=Then.MOVES),
    Kind(name="cut-in", text="the holder hears nobody", inject=cut_incoming, then=Then.MOVES),
    Kind(name="stopped", text="SIGSTOP of the holder's agent", inject=freeze_agent, then=Then.RUNS),
    Kind(name="killed", text="kill -9 of the holder's agent", inject=kill_agent, then=Then.STAYS),
    Kind(name="killed-all", text="kill -9 of all agents", inject=kill_agents, then=Then.STAYS),
    Kind(name="monitor", text="kill -9 of the holder's monitor", inject=kill_monitors, then=Then.STAYS),
    Kind(name="cut-monitor", text="cut off, and no monitor", inject=cut_without_monitor, then=Then.MOVES),
    Kind(
        name="slow-stop",
        text=f"cut off, and a stop that takes {SLOW_SEC} s",
        inject=cut_all_links,
        then=Then.MOVES,
        stop_sec=SLOW_SEC,
    ),
    Kind(name="hog", text="all processors of all nodes busy", inject=hog, then=Then.STAYS),
    Kind(
        name="three-starts",
        text="start on three nodes at once",
        inject=start_three_times,
        then=Then.RUNS,
        is_planned=True,
    ),
    Kind(name="poweroff", text="poweroff of the holder", inject=power_off, then=Then.MOVES, is_planned=True),
    Kind(name="reboot", text="reboot of the holder", inject=reboot, then=Then.MOVES, is_planned=True),
    Kind(
        name="soft-reboot",
        text="soft-reboot of the holder",
        inject=soft_reboot,
        then=Then.MOVES,
        is_planned=True,
        absent_in="bookworm",
    ),
    Kind(
        name="cold-start",
        text="power loss of all nodes, and back",
        inject=lose_all,
        then=Then.RUNS,
        boot_sec=15.0,
    ),
    Kind(name="upgrade", text="upgrade of the holder's package", inject=upgrade, then=Then.STAYS),
)
