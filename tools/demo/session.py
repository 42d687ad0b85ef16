# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state that all scenarios share, and the checks that several of them make."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from demo import journal
from demo.console import Console
from demo.monitor import Monitor
from demo.record import Command, Gap, Moment, Request, Step
from demo.testbed import DB, VIP, WEB, Testbed, read_requests
from harness.cluster import NODES, Cluster

START_SEC = 60.0
STOP_SEC = 90.0


@dataclass(slots=True, kw_only=True)
class Session:
    """The state of a running demo."""

    testbed: Testbed
    console: Console
    output: Path
    """What the client outside writes."""
    monitor: Monitor
    begin: int = 0
    """When the first scenario began."""
    home: str = "node2"
    """Where web and its address are."""
    figures: list[tuple[str, str]] = field(default_factory=list)

    @property
    def cluster(self) -> Cluster:
        """The nodes."""
        return self.testbed.cluster

    def type(self, node: str, *words: str, timeout: float = START_SEC) -> Command:
        """Run a command and tell of it, and of what systemd did meanwhile on any node."""
        done = self.testbed.run(node, words, timeout=timeout)
        self.console.command(done)
        self.console.happened(self.testbed.moments(done.begin), done.begin)
        return done

    def ask_why(self, node: str, unit: str) -> str:
        """Ask on a node why a unit runs where it does, or not; show and return the answer."""
        said = self.console.command(self.testbed.run(node, ("synodctl", "why", unit)))
        lines = said.stdout.splitlines()
        self.console.quote(line for line in lines if line and not line.endswith("nodes listed."))
        return said.stdout

    def requests(self, since: int) -> list[Request]:
        """Return the requests of the client outside from ``since`` on."""
        return [request for request in read_requests(self.output) if request.usec >= since]

    def promise_status(self, done: Command) -> None:
        """Hold a command to its success."""
        if done.status != 0:
            self.console.quote((done.stderr or done.stdout).strip().splitlines())
        self.console.promise(done.status == 0, f"{done.text} succeeds")

    def promise_order(
        self, found: Iterable[Moment], first: tuple[str, Step], then: tuple[str, Step], text: str
    ) -> Gap | None:
        """Hold two moments to their order."""
        gap = journal.gap(found, first, then, text)
        self.console.order(gap, text)
        return gap

    def promise_places(self) -> None:
        """Hold every unit to its place, on all nodes that are on."""
        wanted = {DB: "node1", VIP: self.home, WEB: self.home}
        states = {unit: self.testbed.states(unit) for unit in wanted}
        right = all(
            (state == "active") == (node == wanted[unit])
            for unit, found in states.items()
            for node, state in found.items()
        )
        text = "; ".join(
            f"{unit}: {', '.join(f'{node} {state}' for node, state in found.items())}"
            for unit, found in states.items()
        )
        kept = f"db is active on node1 only, web and its IP address on {self.home} only"
        self.console.promise(right, kept if right else text)

    def promise_answers(self, since: int) -> None:
        """Hold web to having answered every request of the client outside from ``since`` on."""
        requests = self.requests(since)
        missed = sum(not request.is_answered for request in requests)
        self.console.promise(
            bool(requests) and not missed,
            f"{len(requests) - missed} of {len(requests)} HTTP requests were answered",
        )

    def promise_web_stopped_first(self, since: int) -> Gap | None:
        """Hold web to its stop, and the database to what it owes web until then."""
        gap = self.promise_order(
            self.testbed.moments(since),
            (WEB, Step.STOPPED),
            (DB, Step.STOPPING),
            f"web has stopped on {self.home} before db stops on node1",
        )
        lines = self.testbed.messages(self.home, WEB, since)
        last_query = [line for line in lines if "last query" in line]
        self.console.quote(f"{self.home}, {WEB}: {line}" for line in last_query)
        self.console.promise(bool(last_query), "db still answered the query that web sent while stopping")
        return gap

    def leader(self) -> str:
        """Return the leader as a node that is never lost knows it, or nothing."""
        return str(self.cluster.status().get("leader") or "")

    def is_quorate(self, nodes: Iterable[str] = NODES) -> bool:
        """Return whether all of these nodes say so."""
        return all(map(self.cluster.is_quorate, nodes))


def seconds(done: Command) -> str:
    """Write how long a command took."""
    return f"{done.seconds:.2f} s"


def milliseconds(gap: Gap | None) -> str:
    """Write how far apart two things were."""
    return f"{gap.usec / 1000:.1f} ms" if gap is not None else "-"
