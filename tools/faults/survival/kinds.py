# SPDX-License-Identifier: LGPL-2.1-or-later
"""The faults of ``make faults-survival``. Each function returns when its fault has ended. Times are seconds.

A function raises SynodError if the cluster fails to do something that the fault includes.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import permutations
from pathlib import Path
from typing import Final

from faults.survival.testbed import NEWCOMER, SPARE, STATE_DIRECTORY, Setup, Testbed
from harness import builds, clocks
from harness.cluster import NODES, at_once
from harness.slow_links import slow_links
from synod.base.errors import SynodError
from synod.lab import cgroup, machine, process

_MEMORY: Final = Path("/sys/fs/cgroup/memory")
_MEMORY_BYTES: Final = 150 << 20
_KILL: Final = "systemctl kill --kill-whom=main --signal={} synod.service"
_FILL: Final = 'fallocate -l "$(df -B1 --output=avail {0} | tail -n 1)" {0}/fill; cat /dev/zero >>{0}/fill'
_TAKE_PORT: Final = """
import socket, time
end = time.monotonic() + 5
while time.monotonic() < end:
    try:
        held = socket.create_server(("", 8470))
    except OSError:
        time.sleep(0.005)
    else:
        time.sleep(5)
        break
"""


class CannotInjectError(SynodError):
    """This machine lacks something that a fault needs. The cluster is unchanged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """A fault."""

    name: str
    text: str
    inject: Callable[[Testbed], None]
    setup: Setup = Setup.DEFAULT
    may_stop: bool = False
    """Whether no lease is renewed until the stop age, on nodes without a fence device. Units must stop."""
    may_reset: bool = False
    """Whether no agent can act for as long as the lease lasts, so that only a reset ends the units."""
    changes_nodes: bool = False
    """Whether the next fault needs new nodes."""


def _shell(bed: Testbed, script: str, nodes: Sequence[str] = NODES) -> None:
    """Run a script on those of the nodes that are on."""
    on = [node for node in nodes if bed.cluster.lab.is_on(node)]
    at_once(lambda node: bed.cluster.run(node, "sh", "-c", script), on)


def _write_entries(bed: Testbed, node: str, count: int = 1) -> None:
    """Propose entries, so that the agents have to use their disks. Stops at the first that fails."""
    for number in range(count):
        if bed.cluster.ask(node, "set-attribute", timeout=1, node=node, name="n", value=f"{number:0120}")[0]:
            return


def outage(bed: Testbed, seconds: float) -> None:
    """Drop all traffic."""
    with bed.cluster.isolated(NODES):
        time.sleep(seconds)


def flap(bed: Testbed) -> None:
    """Cut node1 off 20 times, for 1.25 s each."""
    for _ in range(20):
        with bed.cluster.isolated(["node1"]):
            time.sleep(1.25)
        time.sleep(2)


def impair(bed: Testbed, seconds: float, delay: float = 0.0, loss: float = 0.0) -> None:
    """Delay every frame, and drop a share of them."""
    with slow_links(bed.cluster.lab, permutations(NODES, 2), delay, loss):
        time.sleep(seconds)


def pause(bed: Testbed, seconds: float, nodes: Sequence[str] = NODES) -> None:
    """Pause machines."""
    bed.cluster.pause(nodes, seconds)


def stop_agents(bed: Testbed, nodes: Sequence[str] = NODES, seconds: float = 10) -> None:
    """Stop agents with SIGSTOP."""
    _shell(bed, _KILL.format("STOP"), nodes)
    time.sleep(seconds)
    _shell(bed, _KILL.format("CONT"), nodes)


def stop_unwatched_agent(bed: Testbed) -> None:
    """Stop node2's agent for longer than a lease, while PID 1 ignores WatchdogSec= and cannot restart it."""
    bed.cluster.ok("node2", "systemctl", "service-watchdogs", "no")
    stop_agents(bed, ["node2"], 20)


def exhaust_memory(bed: Testbed) -> None:
    """Limit node2's memory, and let the kernel kill four processes that want more."""
    lab = bed.cluster.lab
    if not (_MEMORY / "memory.limit_in_bytes").exists():
        raise CannotInjectError("needs the memory controller of cgroup v1")
    group = _MEMORY / f"synod-lab-{lab.name}"
    group.mkdir(exist_ok=True)
    try:
        _move(cgroup.members(f"{machine.group(lab.name, 'node2')}/machine"), group)
        # Memory stays charged to the group in which it was allocated.
        bed.cluster.ok("node2", "systemctl", "restart", "synod.service")
        bed.cluster.settle()
        (group / "memory.swappiness").write_text("0")
        (group / "memory.limit_in_bytes").write_text(str(_MEMORY_BYTES))
        for _ in range(4):
            greedy = ("systemd-run", "--wait", "--collect", "python3", "-c", f"b'x' * {2 * _MEMORY_BYTES}")
            if bed.cluster.run("node2", *greedy).returncode == 0:
                raise CannotInjectError("the memory limit has no effect")
    finally:
        process.wait_until(lambda: _remove(group), timeout=10)


def _move(pids: Sequence[object], group: Path) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            (group / "cgroup.procs").write_text(str(pid))


def _remove(group: Path) -> bool:
    _move((group / "cgroup.procs").read_text().split(), _MEMORY)
    with suppress(OSError):
        group.rmdir()
    return not group.exists()


def freeze_disks(bed: Testbed, which: str, *, kills_leader: bool = False) -> None:
    """Block the writes of ``all`` nodes, of the ``leader`` or of a ``follower``, for 20 s."""
    leader = bed.cluster.leader()
    follower = next(node for node in NODES if node != leader)
    with bed.frozen_disks({"all": NODES, "leader": [leader], "follower": [follower]}[which]):
        if kills_leader:
            _shell(bed, _KILL.format("KILL"), [leader])
        else:
            _write_entries(bed, follower)
        time.sleep(20)


def fill_disks(bed: Testbed) -> None:
    """Leave no room on the agents' disks for 6 s, while entries are written."""
    _shell(bed, _FILL.format(STATE_DIRECTORY))
    _write_entries(bed, "node1", 100)
    time.sleep(6)
    _shell(bed, f"rm {STATE_DIRECTORY}/fill")


def fill_run(bed: Testbed) -> None:
    """Leave no room in node2's /run for 6 s, while a unit is granted there. The unit must start later."""
    _shell(bed, "mount -o remount,size=64m /run; " + _FILL.format("/run"), ["node2"])
    bed.cluster.ok("node1", "synodctl", "start", SPARE)
    time.sleep(6)
    _shell(bed, "rm /run/fill", ["node2"])
    bed.cluster.wait(lambda: bed.cluster.active(SPARE) == ["node2"], f"{SPARE} runs", 40)


def take_port(bed: Testbed) -> None:
    """Kill node2's agent, and hold its port for 5 s if the port becomes free."""
    taker = bed.cluster.begin("node2", "python3", "-c", _TAKE_PORT)
    time.sleep(1)
    _shell(bed, _KILL.format("KILL"), ["node2"])
    bed.cluster.finish(taker)


def delay_restart(bed: Testbed) -> None:
    """Kill node2's agent while firewalld.service, which has to stop after it, takes 15 s to start."""
    slow = "[Service]\nType=oneshot\nExecStart=sleep 15\n"
    bed.cluster.write_units({"firewalld.service": slow}, ["node2"])
    bed.cluster.ok("node2", "systemctl", "start", "--no-block", "firewalld.service")
    _shell(bed, _KILL.format("KILL"), ["node2"])
    time.sleep(15)


def add_huge_annotation(bed: Testbed) -> None:
    """Install a target whose implied After= exceeds the limit of a list."""
    lines = [f"{key}={key}{number}.service" for key in ("Wants", "Requires") for number in range(600)]
    bed.cluster.write_units({"huge.target": "\n".join(("[X-Synod]", *lines, ""))})


def advance_clocks(bed: Testbed) -> None:
    """Restart the agents with their clocks four years ahead, and let the fourth machine join."""
    cluster = bed.cluster
    if clocks.LIBRARY is None:
        raise CannotInjectError("needs the package libfaketime")
    for node in (*NODES, NEWCOMER):
        clocks.shift_agent_clock(cluster, node, "+4y")
        cluster.settle()
    then = (time.time() + 4 * 365 * 86400) * 1e6
    cluster.wait(
        lambda: all(cluster.status(node).get("certificate_expires", 0) > then for node in NODES),
        "all certificates are renewed",
    )
    cluster.ok(NEWCOMER, "synodctl", "join", "node1", "--token", cluster.ok("node1", "synodctl", "token"))


def mix_versions(bed: Testbed) -> None:
    """Upgrade node by node from a version that lacks a command, and use the command after each step."""
    for node in NODES:
        builds.use(bed.cluster, node, builds.OLDER)
        bed.cluster.settle()
    for node in reversed(NODES):
        builds.use(bed.cluster, node, builds.NEWER)
        bed.cluster.settle()
        bed.cluster.run(node, "synodctl", "set-property", "Strategy=balanced")
    bed.cluster.ok("node1", "synodctl", "set-property", "Strategy=balanced")


def _run_on_all(script: str) -> Callable[[Testbed], None]:
    return lambda bed: bed.cluster.everywhere("sh", "-c", script)


def _outages(seconds: Sequence[float], setup: Setup = Setup.DEFAULT) -> Iterator[Kind]:
    for length in seconds:
        yield Kind(
            name=f"outage-{length:g}",
            text=f"total outage of {length:g} s",
            setup=setup,
            inject=partial(outage, seconds=length),
            may_stop=setup is Setup.DEFAULT and length > 3,
        )


def _named(kind: Kind) -> Kind:
    prefix = {Setup.DEFAULT: "", Setup.LONG_LEASE: "long-", Setup.DEVICES: "devices-"}[kind.setup]
    return replace(kind, name=prefix + kind.name)


_PAUSE_ALL: Final = Kind(
    name="pause-all", text="all machines paused for 10 s", inject=partial(pause, seconds=10)
)
_LOSS: Final = Kind(name="loss-10", text="10 % loss for 45 s", inject=partial(impair, seconds=45, loss=0.1))

KINDS: Final = tuple(map(_named, (
    *_outages((0.5, 1, 1.5, 3, 10, 60)),
    Kind(name="flap", text="a node cut off for 1.25 s, 20 times", inject=flap),
    Kind(name="loss-5", text="5 % loss for 45 s", inject=partial(impair, seconds=45, loss=0.05)),
    _LOSS,
    Kind(name="delay", text="50 ms delay for 30 s", inject=partial(impair, seconds=30, delay=0.05)),
    Kind(name="delay-loss", text="50 ms delay and 5 % loss for 30 s",
         inject=partial(impair, seconds=30, delay=0.05, loss=0.05)),
    Kind(name="dbus", text="restart of the bus on all nodes", inject=_run_on_all("systemctl restart dbus")),
    Kind(name="reexec", text="daemon-reexec and restart of journald on all nodes",
         inject=_run_on_all("systemctl daemon-reexec && systemctl restart systemd-journald")),
    Kind(name="kill-all", text="all agents killed", inject=_run_on_all(_KILL.format("KILL"))),
    Kind(name="memory", text="a node limited to 150 MB, four OOM kills", inject=exhaust_memory),
    Kind(name="disk-leader", text="the leader's disk frozen", inject=partial(freeze_disks, which="leader")),
    Kind(name="disk-all", text="all disks frozen", inject=partial(freeze_disks, which="all")),
    Kind(name="disk-one-kill", text="the leader's agent killed, a follower's disk frozen",
         inject=partial(freeze_disks, which="follower", kills_leader=True)),
    Kind(name="disk-all-kill", text="the leader's agent killed, all disks frozen", may_stop=True,
         inject=partial(freeze_disks, which="all", kills_leader=True)),
    Kind(name="stop-all", text="all agents stopped for 10 s", inject=stop_agents),
    replace(_PAUSE_ALL, may_reset=True),
    Kind(name="disks-full", text="all disks full", inject=fill_disks),
    Kind(name="run-full", text="/run full while a unit is granted", inject=fill_run),
    Kind(name="port", text="the port taken while the agent restarts", inject=take_port),
    Kind(name="neighbour", text="a slow firewalld while the agent restarts", inject=delay_restart),
    Kind(name="annotation", text="an annotation beyond the limits", inject=add_huge_annotation,
         changes_nodes=True),
    Kind(name="years", text="four years later, a node joins", inject=advance_clocks, changes_nodes=True),
    Kind(name="versions", text="mixed versions", inject=mix_versions, changes_nodes=True),
    Kind(name="no-watchdogs", text="service watchdogs off, an agent stopped for 20 s", may_reset=True,
         inject=stop_unwatched_agent, changes_nodes=True),
    *_outages((3,), Setup.LONG_LEASE),
    replace(_PAUSE_ALL, setup=Setup.LONG_LEASE),
    *_outages((1, 3, 10), Setup.DEVICES),
    replace(_PAUSE_ALL, setup=Setup.DEVICES),
    replace(_LOSS, setup=Setup.DEVICES),
    Kind(name="pause-one", text="a machine paused for 1.5 s", setup=Setup.DEVICES,
         inject=partial(pause, seconds=1.5, nodes=["node2"])),
)))  # fmt: skip
