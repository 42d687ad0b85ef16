# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster with the units of a shape, as this machine sees it. Looking at it costs the nodes no process."""

import contextlib
import resource
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from bench.width import inputs
from bench.width.figures import Cost
from harness import turns, usage
from harness.cluster import NODES, UNIT_DIRECTORY, Cluster, archive, join_all
from simtest.shapes import Unit
from synod.agent.local.data import LAST_SEC
from synod.agent.local.linter import LINT_SEC
from synod.lab import fence
from synod.lab.process import LabError

SPARE: Final = "node4"
"""The node that joins last."""
DIRECTORY: Final = "/srv/width"
"""The working directory of the rows, with the ``inputs``."""
LIMIT_SEC: Final = 300
"""For a command, for its effect, and for the nodes to come to rest."""
FILES_SEC: Final = LINT_SEC + 1
"""The agents check changed files after a pause."""

_GROUPS: Final = {"all": "", "agents": usage.AGENT, "pid1": usage.MANAGER}
_PROBE_SEC: Final = 0.01
_WINDOW_SEC: Final = 0.4
_BUSY_SHARE: Final = 0.1
"""Of a processor, for all nodes together, beyond their idle rate."""
_IDLE_SEC: Final = LAST_SEC
"""The longest period of the work of idle nodes."""
_IDLE_SHARE_MAX: Final = 0.5
"""Of a processor, for all nodes together, until their idle rate is known."""
_NETWORK: Final = """[Unit]
Description=Network with Room for the Addresses of the Shapes
Before=synod-pre.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip address replace 10.77.200.{}/16 dev eth0
[Install]
WantedBy=multi-user.target
"""


class Testbed:
    """Three members with the default settings and a fence device, and a fourth node."""

    def __init__(self, cluster: Cluster, units: Sequence[Unit]) -> None:
        self.cluster = cluster
        self._units = units
        self._probes = [turns.Probe(cluster, node, _PROBE_SEC) for node in (*NODES, SPARE)]
        self._idle: Counter[str] = Counter()
        """The processor time in a second, by the keys of _GROUPS."""

    @contextlib.contextmanager
    def formed(self) -> Iterator[None]:
        """Form the cluster, without units, and probe its agents for the time of a block."""
        cluster = self.cluster
        cluster.command_sec = cluster.ask_sec = cluster.wait_sec = LIMIT_SEC
        for number, node in enumerate((*NODES, SPARE), 1):
            cluster.write_units({"wide.service": _NETWORK.format(number)}, [node])
            cluster.ok(node, "systemctl", "enable", "--now", "wide.service")
            cluster.path(node, DIRECTORY).mkdir()
        texts = {f"{DIRECTORY}/{path}": text for path, text in inputs.files(self._units).items()}
        cluster.ok(NODES[0], "tar", "-xmP", stdin=archive(texts))
        fence.install(cluster.lab, "Action=off")
        join_all(cluster, is_fast=False)
        cluster.wait_devices()
        with contextlib.ExitStack() as stack:
            for probe in self._probes:
                stack.enter_context(probe.running())
            yield

    def is_up(self) -> bool:
        """Return whether every unit that is no job runs on some node."""
        running = {unit for _, unit, _ in self._services()}
        return running >= {"top.service", *(unit.name for unit in self._units if unit.kind != "job")}

    def is_down(self) -> bool:
        """Return whether no unit runs, except on the fourth node, which keeps some after it has left."""
        return all(node == SPARE for node, _, _ in self._services())

    def is_whole(self) -> bool:
        """Return whether all members are online, and all units run."""
        return self.is_up() and self.cluster.is_settled()

    def has_joined(self) -> bool:
        """Return whether the fourth node has got the files, and runs the unit that every node runs."""
        has_files = self.cluster.path(SPARE, f"{UNIT_DIRECTORY}/top.service").exists()
        return has_files and any(one[:2] == (SPARE, "all.service") for one in self._services())

    def calibrate(self) -> float:
        """Measure what the idle nodes use, which later costs leave out. Return the agents' share."""
        self._idle = Counter(all=_IDLE_SHARE_MAX)
        self.rest(FILES_SEC)
        before = self._counters()
        time.sleep(_IDLE_SEC)
        self._idle = Counter({group: used / _IDLE_SEC for group, used in self._since(before).items()})
        return self._idle["agents"]

    def measure(self, action: Callable[[], str], quiet_sec: float, *, is_harmless: bool) -> Cost:
        """Run an action, which returns what went wrong, and wait until the nodes are quiet for some time."""
        services, agents = self._services(), self._agents()
        for probe in self._probes:
            probe.take()
        before, client, begin = self._counters(), _children_sec(), time.monotonic()
        problem = action()
        wall, client = time.monotonic() - begin, _children_sec() - client
        if not self.rest(quiet_sec):
            problem = problem or f"the nodes were still busy after {LIMIT_SEC} s"
        seconds, used = time.monotonic() - begin, self._since(before)
        extra = {group: max(used[group] - self._idle[group] * seconds, 0.0) for group in _GROUPS}
        if is_harmless and (lost := (services - self._services()) | (agents - self._agents())):
            problem = (
                problem or f"{len(lost)} processes have ended, such as {min(lost)[1]} on {min(lost)[0]}"
            )
        seen = [turns.Turn(), *(turn for probe in self._probes for turn in probe.take())]
        return Cost(
            wall=wall,
            cpu=client + extra["all"],
            client=client,
            agents=extra["agents"],
            pid1=extra["pid1"],
            turn=max(turn.cpu_sec for turn in seen),
            turn_wall=max(turn.wall_sec for turn in seen),
            problem=problem,
        )

    def rest(self, quiet_sec: float) -> bool:
        """Wait until the nodes have been idle for some time; return False after LIMIT_SEC."""
        samples = [(time.monotonic(), self._counters())]

        def is_idle_since(at: float, counters: dict[tuple[str, str], float]) -> bool:
            return self._since(counters)["all"] <= (time.monotonic() - at) * (
                self._idle["all"] + _BUSY_SHARE
            )

        while time.monotonic() < samples[0][0] + LIMIT_SEC:
            time.sleep(_WINDOW_SEC)
            # On average, because idle nodes have periodic work.
            early = [one for one in samples if one[0] <= time.monotonic() - quiet_sec]
            if early and is_idle_since(*early[-1]) and is_idle_since(*samples[-1]):
                return True
            samples.append((time.monotonic(), self._counters()))
        return False

    def _counters(self) -> dict[tuple[str, str], float]:
        found = {}
        for node in (*NODES, SPARE):
            with contextlib.suppress(LabError, OSError):  # the node is off
                meter = usage.Usage(self.cluster, node)
                found |= {(node, name): meter.cpu_sec(group) for name, group in _GROUPS.items()}
        return found

    def _since(self, before: dict[tuple[str, str], float]) -> Counter[str]:
        """Sum up the nodes that are on. A group that was created anew counts from 0."""
        used: Counter[str] = Counter()
        for key, now in self._counters().items():
            used[key[1]] += now - before[key] if now >= before.get(key, float("inf")) else now
        return used

    def _services(self) -> set[tuple[str, str, str]]:
        return {*self._processes("p[0-9]*"), *self._processes("top"), *self._processes("all")}

    def _agents(self) -> set[tuple[str, str, str]]:
        return set(self._processes("synod"))

    def _processes(self, pattern: str) -> Iterator[tuple[str, str, str]]:
        """Yield the node, the name and the first process of the running services with such a name."""
        for node in (*NODES, SPARE):
            with contextlib.suppress(LabError, OSError):  # the node is off
                for group in self.cluster.path(node, "/sys/fs/cgroup/system.slice").glob(
                    f"{pattern}.service"
                ):
                    yield from ((node, group.name, pid) for pid in _pids(group)[:1])


def _pids(group: Path) -> list[str]:
    try:
        return (group / "cgroup.procs").read_text(encoding="ascii").split()
    except OSError:  # the unit has stopped
        return []


def _children_sec() -> float:
    """Return the time of the ended commands. They run in a node's namespaces, but not in its groups."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
