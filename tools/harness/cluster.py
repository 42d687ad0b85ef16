# SPDX-License-Identifier: LGPL-2.1-or-later
"""The nodes of a lab and the Synod cluster on them: run programs, query agents, read journals, cut power.

Every tool and every test on real nodes drives its nodes through ``Cluster``. All waits are bounded.
Timeouts are in seconds. A failed command or wait is a SynodError of one line; its note holds the state of
all nodes, which pytest prints. Queries go to node3 unless a node is given, so a cluster of two must give
one.
"""

import contextlib
import io
import re
import subprocess
import tarfile
import time
from base64 import b64decode
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from itertools import permutations
from pathlib import Path
from typing import Any, Final, NoReturn, TypeVar

from harness.witness import journal
from harness.witness.copies import Event, Interval, Loss, intervals
from synod.api import client
from synod.api.client import AgentError, Question
from synod.api.methods import METHODS, Method
from synod.base.errors import NoAgentError, SynodError, TimedOutError
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC, Usec
from synod.host.unit_messages import stamp
from synod.lab import cgroup, network, process, remains
from synod.lab.cluster import Lab
from synod.lab.process import LabError
from synod.model.snapshot import decode_state
from synod.model.state import ClusterState

DETECT_VIRT: Final = "/usr/local/bin/systemd-detect-virt"
NODES: Final = ("node1", "node2", "node3")
UNIT_DIRECTORY: Final = "/etc/systemd/system"
FAST_LEASE_SEC: Final = 5
"""The LeaseSec= with the fastest takeover, which keeps tests and fault runs short."""
LEASE_FILE: Final = "/usr/local/lib/synod/synod.conf"
"""Every drop-in overrides this file, and so does a synod.conf in /etc or /run."""

_DIAGNOSIS_SEC: Final = 10.0
_SETTLE_SEC: Final = 40.0
_ELECTIONS_MAX: Final = 20
_REMOVE: Final = """set -e
for name; do
    case $name in *@.*) ;; *) systemctl stop -- "$name" || true;; esac
    rm -rf "/etc/systemd/system/$name" "/etc/systemd/system/$name.d" /etc/systemd/system/*.wants/"$name"
done
systemctl daemon-reload
systemctl reset-failed || true
"""

T = TypeVar("T")


def clock() -> int:
    """Return CLOCK_REALTIME in microseconds: the clock of the journals, shared by all nodes."""
    return time.time_ns() // 1000


def at_once(action: Callable[[str], T], nodes: Iterable[str] = NODES) -> list[T]:
    """Call ``action`` for all nodes in parallel; return the results in the order of the nodes."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(action, nodes))


def archive(texts: Mapping[str, str]) -> str:
    """Return the input for ``tar -xmP`` that writes texts to their absolute paths."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as tar:
        for path, text in texts.items():
            member, data = tarfile.TarInfo(path), text.encode()
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
    return output.getvalue().decode()


def require_unused(name: str) -> None:
    """Raise SynodError if a live process owns the lab of this name."""
    if name in remains.labs() and name not in remains.orphans():
        raise SynodError(
            f"another run is using lab '{name}'; otherwise try: synodctl lab down --name {name}"
        )


@dataclass
class Cluster:
    """A lab that is up. The methods that do not mention Synod also work on nodes without it."""

    lab: Lab
    members: tuple[str, ...] = NODES
    command_sec: float = 60.0
    """Default timeout of a program."""
    ask_sec: float = 10.0
    """Default timeout of a request to an agent."""
    wait_sec: float = 20.0
    """Default timeout of ``wait``."""
    dirty: list[tuple[str, str]] = field(default_factory=list)
    """(node, path) of the files that ``remove_test_files`` removes."""
    losses: list[Loss] = field(default_factory=list)
    """Every ``cut_power`` so far."""

    # Programs

    def run(
        self, node: str, *argv: str, timeout: float | None = None, stdin: str = ""
    ) -> subprocess.CompletedProcess[str]:
        """Run a program on a node, whatever its exit status."""
        try:
            return self.lab.exec(node, argv, check=False, timeout=timeout or self.command_sec, stdin=stdin)
        except TimedOutError as error:
            self._fail(error, " ".join(argv))

    def ok(self, node: str, *argv: str, timeout: float | None = None, stdin: str = "") -> str:
        """Run a program that must succeed; return its standard output, stripped."""
        done = self.run(node, *argv, timeout=timeout, stdin=stdin)
        if done.returncode != 0:
            last = (done.stderr.strip() or done.stdout.strip() or "no output").splitlines()[-1]
            error = LabError(f"{node}: {argv[0]} exited with {done.returncode}: {last}")
            self._fail(error, f"{' '.join(argv)}\n{done.stdout}{done.stderr}")
        return done.stdout.strip()

    def everywhere(self, *argv: str, stdin: str = "") -> None:
        """Run a program that must succeed on all members in parallel."""
        at_once(lambda node: self.ok(node, *argv, stdin=stdin), self.members)

    def systemctl(self, node: str, *argv: str, timeout: float | None = None) -> int:
        """Return the exit status of systemctl."""
        return self.run(node, "systemctl", *argv, timeout=timeout).returncode

    def begin(self, node: str, *argv: str) -> subprocess.Popen[str]:
        """Start a program in the background; ``finish`` waits for it."""
        return self.lab.popen(node, argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def finish(self, child: subprocess.Popen[str], timeout: float = 30) -> tuple[int, str]:
        """Return exit status and output of a program from ``begin``; kill it on TimeoutExpired."""
        try:
            output, _ = child.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            child.kill()
            child.communicate()
            raise
        return child.returncode, output

    def wait(
        self, condition: Callable[[], object], what: str, timeout: float | None = None, *, poll: float = 0.05
    ) -> float:
        """Wait until a condition holds; return the seconds that took. ``what`` names it in the error."""
        begin, timeout = time.monotonic(), timeout or self.wait_sec
        if not process.wait_until(lambda: bool(condition()), timeout=timeout, poll=poll):
            self._fail(TimedOutError(f"not within {timeout:g} s: {what}"))
        return time.monotonic() - begin

    def stays(self, condition: Callable[[], object], what: str, seconds: float) -> None:
        """Require that a condition holds for some time. ``what`` names it in the error."""
        if process.wait_until(lambda: not condition(), timeout=seconds, poll=0.05):
            self._fail(SynodError(f"not for {seconds:g} s: {what}"))

    def diagnostics(self) -> str:
        """Return the jobs, the cluster status and the end of the journal of every member that is on."""
        commands = (
            ("systemctl", "list-jobs", "--no-pager"),
            ("synodctl", "status"),
            ("synodctl", "list-units"),
            ("sh", "-c", "ls -l /run/synod /run/synod/grant"),
            ("journalctl", "-n", "150", "-o", "short-precise", "--no-pager"),
        )
        sections = []
        for node in self.on():
            for argv in commands:
                with contextlib.suppress(SynodError):
                    done = self.lab.exec(node, argv, check=False, timeout=_DIAGNOSIS_SEC)
                    sections.append(f"--- {node}: {' '.join(argv)}\n{done.stdout}{done.stderr}")
        return "\n".join(sections)

    def _fail(self, error: SynodError, details: str = "") -> NoReturn:
        error.add_note(f"{details}\n{self.diagnostics()}")
        raise error

    # Machines

    def on(self) -> list[str]:
        """Return the members that are switched on."""
        return [node for node in self.members if self.lab.is_on(node)]

    def path(self, node: str, path: str) -> Path:
        """Return where an absolute path of a running container is on this machine; it costs no process."""
        return Path(f"{self.lab.machine(node).root(self.lab.pid(node))}{path}")

    def cut_power(self, node: str) -> None:
        """Cut a node's power, and record the time for ``copies``."""
        self.lab.kill(node)
        self.losses.append(Loss(usec=clock(), node=node))

    def power_on(self, nodes: Sequence[str] = NODES) -> None:
        """Switch on those of these nodes that are off, and wait until all of them have booted."""
        for node in nodes:
            self.lab.boot(node, wait=False)
        for node in nodes:
            self.lab.wait_booted(node)

    @contextlib.contextmanager
    def isolated(self, nodes: Sequence[str]) -> Iterator[None]:
        """Cut these members off from all others for the time of a block, in one change of the bridge."""
        state = self.lab.state
        cuts = tuple(pair for pair in permutations(self.members, 2) if set(pair) & set(nodes))
        network.apply_cuts(replace(state, cuts=cuts))
        try:
            yield
        finally:
            network.apply_cuts(state)

    def pause(self, nodes: Sequence[str], seconds: float) -> None:
        """Freeze machines. Their traffic is dropped too, because the kernel of a container keeps running."""
        with self.isolated(nodes), self.paused(nodes):
            time.sleep(seconds)

    @contextlib.contextmanager
    def paused(self, nodes: Sequence[str]) -> Iterator[None]:
        """Freeze the processes of machines for the time of a block. That includes a kernel of their own."""
        with contextlib.ExitStack() as stack:
            for node in nodes:
                group = self.lab.machine(node).group
                cgroup.freeze(group, is_frozen=True)
                stack.callback(cgroup.freeze, group, is_frozen=False)
            yield

    def pretend_physical(self) -> None:
        """Make the lease a proof for data, for the next agents on nodes with their own kernels.

        The nodes pose as containers: real hardware would need a watchdog device, which delays takeovers.
        """
        program = '#!/bin/sh\n[ "$1" = --vm ] && echo none || echo container-other'
        script = 'echo "$2" >"$1"; chmod +x "$1"; sync -f "$1"'
        self.everywhere("sh", "-ec", script, "sh", DETECT_VIRT, program)

    def bus(self, node: str) -> str:
        """Return the process id of the message bus, whichever implementation runs."""
        (pid,) = self.ok(node, "pidof", "dbus-daemon", "dbus-broker").split()
        return pid

    # Units

    def active(self, unit: str) -> list[str]:
        """Return the members on which a unit is active."""
        nodes = self.on()
        statuses = at_once(lambda node: self.systemctl(node, "is-active", "-q", unit), nodes)
        return [node for node, status in zip(nodes, statuses, strict=True) if status == 0]

    def armed(self) -> list[str]:
        """Return the members whose watchdog is armed."""
        argv = ("grep", "-qs", "[1-9]", "/run/synod/watchdog-deadline")
        return [node for node in self.on() if self.run(node, *argv).returncode == 0]

    def have_devices(self) -> bool:
        """Return whether the log shows that each member can fence all others."""
        rows = self.state(self.members[0]).nodes
        return all({node, *rows[node].fences} >= set(self.members) for node in self.members)

    def wait_devices(self) -> None:
        """Wait until ``have_devices``."""
        self.wait(self.have_devices, "all fence devices have passed their checks", _SETTLE_SEC, poll=0.2)

    def demand_devices(self) -> None:
        """Set FenceProof=device, and wait until the fence devices have replaced all watchdogs."""
        self.ok(self.members[0], "synodctl", "set-property", "FenceProof=device")
        self.wait_devices()
        self.wait(lambda: not self.armed(), "no watchdog is armed")

    def property(self, node: str, unit: str, name: str) -> str:
        """Return a property of a unit, as ``systemctl show`` prints it."""
        return self.ok(node, "systemctl", "show", "-p", name, "--value", unit)

    def invocation(self, node: str, unit: str) -> str:
        """Return the invocation id of a unit."""
        return self.property(node, unit, "InvocationID")

    def install(self, nodes: Sequence[str] = NODES, **units: str) -> None:
        """Call ``place`` with keywords for names: ``my_db_service`` stands for my-db.service."""
        named = {}
        for name, text in units.items():
            stem, _, suffix = name.rpartition("_")
            named[f"{stem.replace('_', '-')}.{suffix}"] = text
        self.place(named, nodes)

    def place(self, units: Mapping[str, str], nodes: Sequence[str] = NODES) -> None:
        """Write unit files, reload, and wait until these nodes have reported the annotated units."""
        self.write_units(units, nodes)
        annotated = [name for name, text in units.items() if "[X-Synod]" in text and "@." not in name]
        self.wait_reported(annotated, nodes)

    def write_units(self, units: Mapping[str, str], nodes: Sequence[str] = NODES) -> None:
        """Write files, named relative to the unit directory, and reload systemd."""
        files = archive({f"{UNIT_DIRECTORY}/{name}": text for name, text in units.items()})

        def write(node: str) -> None:
            script = f"tar -xmP; {self.lab.machine(node).SYNC}; systemctl daemon-reload"
            self.ok(node, "sh", "-ec", script, stdin=files)

        at_once(write, nodes)

    def is_reported(self, unit: str, nodes: Sequence[str] = NODES) -> bool:
        """Return whether the log has a report of the unit from each of these nodes."""
        return set(nodes) <= set(self.show(unit).get("reports", {}))

    def wait_reported(self, units: Iterable[str], nodes: Sequence[str] = NODES) -> None:
        """Wait until ``is_reported`` holds for all units."""
        for unit in units:
            self.wait(lambda unit=unit: self.is_reported(unit, nodes), f"all nodes report {unit}")

    @contextlib.contextmanager
    def units(self, units: Mapping[str, str], nodes: Sequence[str] = NODES) -> Iterator[None]:
        """Install units for the time of a block; afterwards repair the cluster, stop and remove them."""
        self.place(units, nodes)
        try:
            yield
        finally:
            self.repair()
            rows = self.rows()
            for name in [name for name in units if name in rows]:
                self.stop(name)
            at_once(lambda node: self.ok(node, "sh", "-c", _REMOVE, "sh", *units), nodes)

    def stop(self, unit: str) -> None:
        """Do what ``synodctl stop --wait`` does, without starting Python."""
        status, _ = self.ask("node3", "stop", timeout=60, unit=unit, wait=True)
        if status != 0:
            self._fail(LabError(f"the stop of {unit} ended with status {status}"))

    @contextlib.contextmanager
    def drop_in(self, node: str, unit: str, text: str) -> Iterator[None]:
        """Install a drop-in of a unit on one node for the time of a block."""
        name = f"{unit}.d/test.conf"
        self.dirty.append((node, f"{UNIT_DIRECTORY}/{name}"))
        self.write_units({name: text}, [node])
        try:
            yield
        finally:
            self.remove_test_files()

    def remove_test_files(self) -> None:
        """Remove the ``dirty`` files, and reload."""
        for node, path in self.dirty:
            if not self.lab.is_on(node):
                self.lab.boot(node)
            self.ok(node, "rm", "-f", path)
            self.ok(node, "systemctl", "daemon-reload")
        self.dirty.clear()

    # Agents: queried over their socket, because starting synodctl for every poll would load the nodes

    def ask(
        self, node: str, method: str, /, timeout: float | None = None, **params: object
    ) -> tuple[int, Any]:
        """Call a method of api/methods.py; return exit status and data, or NO_AGENT and None.

        Raises UsageError for an invalid parameter. The data is not checked, because bench.scale also asks
        the agents of an old commit. A request that waits for units gets ``wait_sec`` in addition.
        """
        declared = Method(method, METHODS[method].params, object)
        seconds = timeout or self.ask_sec + (self.wait_sec if params.get("wait") else 0)
        usec = Usec(int(seconds * USEC_PER_SEC))
        question = Question(
            method=declared, params=declared.validate(params), timeout_usec=usec, is_query=True
        )
        try:
            with self.lab.connect(node, "/run/synod/agent.sock", timeout=seconds) as connection:
                status, _, data = client.ask(connection, question)
        except AgentError as error:
            return error.status, None
        except (NoAgentError, TimedOutError, LabError, OSError):
            return ExitStatus.NO_AGENT, None
        return status, data

    def request(self, node: str, method: str, /, **params: object) -> Any:
        """Return the data of ``ask``; raise LabError if no agent answers."""
        status, data = self.ask(node, method, **params)
        if status == ExitStatus.NO_AGENT:
            self._fail(LabError(f"{node}: the agent does not answer '{method}'"))
        return data

    def show(self, unit: str, node: str = "node3") -> dict[str, Any]:
        """Return the data of ``synodctl show``; empty without an answer."""
        return self.ask(node, "show", unit=unit)[1] or {}

    def status(self, node: str = "node3") -> dict[str, Any]:
        """Return the data of ``synodctl status``; empty without an answer."""
        return self.ask(node, "status")[1] or {}

    def states(self, node: str = "node3") -> dict[str, str]:
        """Return the state of every member as one node sees it; empty without an answer."""
        return {row["name"]: row["state"] for row in self.ask(node, "list-nodes")[1] or []}

    def rows(self, node: str = "node3") -> dict[str, dict[str, Any]]:
        """Return the rows of ``synodctl list-units`` by unit; empty without an answer."""
        return {row["unit"]: row for row in self.ask(node, "list-units")[1] or []}

    def state(self, node: str = "node3") -> ClusterState:
        """Return a node's copy of the replicated state; raise LabError if it has none to show."""
        status, data = self.ask(node, "state")
        if status != 0:
            raise LabError(f"{node}: the request for the state ended with status {status}")
        return decode_state(b64decode(data["image"]))

    def wait_observed(self, unit: str, *, is_up: bool = True) -> None:
        """Wait until the log of every member shows a unit as active on some node, or on none."""
        self.wait(
            lambda: all(self.state(node).rows[unit].is_seen_up == is_up for node in self.members),
            f"the log shows {unit} as {'up' if is_up else 'down'}",
        )

    def is_quorate(self, node: str) -> bool:
        """Return whether a node's agent answers and has a quorum."""
        return self.ask(node, "status")[0] == 0

    def leader(self) -> str:
        """Wait until all members that are on name the same leader, and return it."""
        found: set[str] = set()

        def is_agreed() -> bool:
            found.clear()
            found.update(self.status(node).get("leader") or "" for node in self.on())
            return len(found) == 1 and "" not in found

        self.wait(is_agreed, "all nodes name one leader")
        return found.pop()

    def elect(self, *nodes: str) -> None:
        """Kill the leader's agent again and again, until one of these nodes wins the election."""
        for _ in range(_ELECTIONS_MAX):
            leader = self.leader()
            if leader in nodes:
                return
            self.kill_agent(leader)
            self.settle()
        self._fail(LabError(f"{' or '.join(nodes)} won none of {_ELECTIONS_MAX} elections"))

    def agent(self, node: str) -> int:
        """Return the process id of the agent, as the node numbers it."""
        return int(self.property(node, "synod.service", "MainPID"))

    def kill_agent(self, node: str, signal: str = "-9") -> None:
        """Send a signal to the agent; ``signal`` is an option of kill(1)."""
        self.ok(node, "kill", signal, str(self.agent(node)))

    def is_settled(self) -> bool:
        """Return whether every member has a quorum and sees all members online."""
        online = dict.fromkeys(self.members, "online").items()
        return all(self.is_quorate(node) and online <= self.states(node).items() for node in self.members)

    def settle(self) -> None:
        """Wait until ``is_settled``."""
        self.wait(self.is_settled, "all nodes are online", max(_SETTLE_SEC, self.wait_sec))

    def repair(self) -> None:
        """Undo cut links, power losses, stopped agents and ``dirty`` files, and settle."""
        if self.lab.state.cuts:
            self.lab.heal()
        self.power_on([node for node in self.members if not self.lab.is_on(node)])
        self.remove_test_files()
        for node in self.members:
            if self.ask(node, "list-nodes")[0] != 0:
                self.ok(node, "systemctl", "start", "synod.service")
        self.settle()

    # Journals, read inside a running node

    def message_times(self, node: str, unit: str, message: str) -> list[float]:
        """Return when systemd sent the messages with an id for a unit, in seconds of CLOCK_REALTIME.

        Each node's journald receives them with a delay of its own, which can reverse the order of two nodes.
        """
        match = (f"MESSAGE_ID={message}", f"UNIT={unit}")
        fields = "--output-fields=_SOURCE_REALTIME_TIMESTAMP"
        self.ok(node, "journalctl", "--sync")
        text = self.ok(node, "journalctl", "-o", "json", fields, "--no-pager", *match)
        return [stamp(entry) / 1e6 for entry in journal.entries(text)]

    def last(self, node: str, unit: str, message: str) -> float:
        """Return the last of ``message_times``."""
        return self.message_times(node, unit, message)[-1]

    def journal(self, node: str, *match: str) -> str:
        """Return the matching messages of the current boot."""
        return self.ok(node, "journalctl", "-b", "-o", "cat", "--no-pager", *match)

    def heartbeat_msec(self, node: str) -> str:
        """Return the milliseconds between a node's heartbeats; an agent starts with the short interval."""
        agent = f"_SYSTEMD_INVOCATION_ID={self.invocation(node, 'synod.service')}"
        return ["125", *re.findall(r"Sending heartbeats every (\d+) ms", self.journal(node, agent))][-1]

    def cursor(self, node: str) -> str:
        """Return a position in the journal for ``since``.

        It is a line of the agent: journalctl 252 skips the first line that matches, whichever that is.
        """
        shown = self.ok(node, "journalctl", "-u", "synod.service", "-n1", "--show-cursor", "--no-pager")
        return shown.rpartition("cursor: ")[2]

    def since(self, node: str, cursor: str) -> str:
        """Return the agent's messages after a cursor."""
        argv = ("journalctl", "-u", "synod.service", "-o", "cat", "--no-pager", f"--after-cursor={cursor}")
        return self.ok(node, *argv)

    # Journals, read from the disk of a node that may be off

    def read_journal(self, node: str, command: Callable[..., Sequence[str]], *arguments: object) -> str:
        """Return the output of ``command(journal directory, *arguments)``; see harness.witness.journal."""
        with contextlib.suppress(SynodError):  # the node is off or hangs: read what has reached its disk
            self.lab.exec(node, ("journalctl", "--sync"), timeout=self.command_sec)
        argv = command(journal.directory(self.lab.state, node), *arguments)
        return process.run(argv, timeout=self.command_sec, what=f"read the journal of {node}")

    def events(self, units: Sequence[str], since: int) -> list[Event]:
        """Return the starts and ends of units on all members from ``since`` (microseconds) on, in order."""
        found = [
            event
            for node in self.members
            for event in journal.events(node, self.read_journal(node, journal.command, units, since))
        ]
        return sorted((event for event in found if event.usec >= since), key=lambda event: event.usec)

    def copies(self, units: Sequence[str], since: int) -> list[Interval]:
        """Return when and where these units ran from ``since`` (microseconds) on."""
        return intervals(self.events(units, since), self.losses, clock())


@contextlib.contextmanager
def boot(name: str, nodes: int = len(NODES), **options: Any) -> Iterator[Cluster]:
    """Boot a lab for the time of a block; ``options`` are those of ``Lab.up``. No cluster is formed yet."""
    with Lab(name) as lab:
        require_unused(name)
        lab.up(nodes=nodes, **options)
        yield Cluster(lab, NODES[:nodes])


def set_lease(cluster: Cluster, seconds: int | None = FAST_LEASE_SEC) -> None:
    """Set LeaseSec= on all nodes of the lab, or with None restore its default, and restart their agents.

    For a member, a shorter lease takes full effect only after its next boot (synod.conf(5)).
    """

    def configure(node: str) -> None:
        cluster.lab.write(node, LEASE_FILE, f"[Cluster]\nLeaseSec={seconds or ''}\n")
        cluster.ok(node, "systemctl", "try-restart", "synod.service")

    at_once(configure, filter(cluster.lab.is_on, cluster.lab.state.nodes))


def join_pair(cluster: Cluster) -> None:
    """Form a cluster of two members with the default settings."""
    first, second = cluster.members
    cluster.ok(first, "synodctl", "init", "--name", "test", "--address", cluster.lab.state.address(first))
    cluster.ok(second, "synodctl", "join", first, "--token", cluster.request(first, "token")["token"])
    cluster.settle()


def join_all(cluster: Cluster, *, is_fast: bool = True) -> None:
    """Form a cluster of the members, and wait until all of them vote.

    With ``is_fast`` the nodes get the shortest lease; otherwise their settings stay as they are.
    """
    if is_fast:
        set_lease(cluster)
    first, *others = cluster.members
    cluster.ok(first, "synodctl", "init", "--name", "test", "--address", cluster.lab.state.address(first))
    tokens = {node: cluster.request(first, "token")["token"] for node in others}
    at_once(lambda node: cluster.ok(node, "synodctl", "join", first, "--token", tokens[node]), others)
    cluster.wait(
        lambda: len(cluster.status(first).get("voters", ())) == len(cluster.members), "all nodes vote"
    )
