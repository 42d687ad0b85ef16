# SPDX-License-Identifier: LGPL-2.1-or-later
"""The demo's units and files, and its view of the cluster: commands and journal lines with their times.

The scenarios decide what is expected.
"""

import json
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from demo import journal
from demo.monitor import Monitor
from demo.record import OUTSIDE, Change, Command, Mark, Moment, Request
from harness.cluster import NODES, Cluster, at_once, clock
from harness.witness import outside

DB: Final = "postgresql@15-main.service"
WEB: Final = "web.service"
ADDRESS: Final = "10.77.0.10"
VIP: Final = f"synod-address@{ADDRESS}-24.service"
UNITS: Final = (DB, VIP, WEB)
URL: Final = f"http://{ADDRESS}:8080/"
"""Where web answers, on whatever node it is."""
PACKAGES: Final = ("postgresql-15", "python3-psycopg2")

_HERE: Final = Path(__file__).parent
_TREE: Final = _HERE / "nodes"
_PROGRAM: Final = "/usr/local/lib/web.py"


class Testbed:
    """A lab that is up."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._marks: list[Mark] = []

    def run(self, node: str, argv: Sequence[str], *, timeout: float = 60.0) -> Command:
        """Run a program on a node, or ``outside``, to its end."""
        begin = clock()
        done = self.cluster.run(node, *argv, timeout=timeout)
        return Command(
            node=node,
            text=shlex.join(argv),
            begin=begin,
            end=clock(),
            status=done.returncode,
            stdout=done.stdout,
            stderr=done.stderr,
        )

    def run_everywhere(self, argv: Sequence[str], *, timeout: float = 60.0) -> list[Command]:
        """Run a program on all nodes at once."""
        return at_once(lambda node: self.run(node, argv, timeout=timeout))

    def install_files(self) -> list[Path]:
        """Put the demo's files on every node; return them."""
        files = [path.relative_to(_TREE) for path in sorted(_TREE.rglob("*")) if path.is_file()]
        for file in files:
            for node in NODES:
                self.cluster.lab.write(node, f"/{file}", (_TREE / file).read_text(encoding="utf-8"))
        return files

    def cut_power(self, node: str) -> Mark:
        """Let a node lose its power: not a packet leaves it any more, and all of its processes are dead."""
        mark = self.note(node, Change.POWER_LOST)
        self.cluster.cut_power(node)
        return mark

    def restore_power(self, node: str) -> Mark:
        """Switch a node on; it boots."""
        mark = self.note(node, Change.POWER_BACK)
        self.cluster.lab.boot(node, wait=False)
        return mark

    def note(self, node: str, change: Change) -> Mark:
        """Record that the state of a node changes now."""
        self._marks.append(Mark(usec=clock(), node=node, change=change))
        return self._marks[-1]

    def states(self, unit: str) -> dict[str, str]:
        """Return what ``systemctl is-active`` says on each node that is on."""
        return {
            node: self.run(node, ("systemctl", "is-active", unit)).stdout.strip()
            for node in self.cluster.on()
        }

    def moments(self, since: int) -> list[Moment]:
        """Return what systemd did to the demo's units on any node from ``since`` on, in order."""
        found = [
            moment
            for node in NODES
            for moment in journal.moments(
                node, self.cluster.read_journal(node, journal.moments_command, UNITS, since)
            )
        ]
        return sorted((moment for moment in found if moment.usec >= since), key=lambda moment: moment.usec)

    def marks(self, since: int) -> list[Mark]:
        """Return the state changes of the nodes from ``since`` on, in order."""
        said = [
            mark
            for node in NODES
            for mark in journal.marks(self.cluster.read_journal(node, journal.marks_command, since))
        ]
        # A leader may say the same again until the log has it.
        told = {(mark.node, mark.change, mark.reason): mark for mark in reversed(said) if mark.usec >= since}
        done = [mark for mark in self._marks if mark.usec >= since]
        return sorted((*done, *told.values()), key=lambda mark: mark.usec)

    def monitor(self) -> Monitor:
        """Return a monitor of where web's program runs and who has its address."""
        return Monitor(self.cluster.lab.name, NODES, _PROGRAM, ADDRESS)

    def messages(self, node: str, unit: str, since: int) -> list[str]:
        """Return what was written by and about a unit on a node from ``since`` on."""
        return journal.messages(
            self.cluster.read_journal(node, journal.messages_command, unit, since), since
        )

    def start_client(self, output: Path) -> outside.Client:
        """Let the client outside ask for the page again and again; it writes to ``output``."""
        return outside.Client(self.cluster.lab, _HERE / "http_client.py", URL, output=output)

    def curl(self) -> Command:
        """Ask for the page once."""
        return self.run(OUTSIDE, ("curl", "-fsS", "-m", "5", "--noproxy", "*", URL))


def read_requests(output: Path) -> list[Request]:
    """Read what the client outside wrote, in the order in which it asked."""
    rows = [json.loads(line) for line in outside.lines(output)]
    found = [
        Request(usec=int(row["usec"]), end=int(row["end"]), is_answered=bool(row["ok"])) for row in rows
    ]
    return sorted(found, key=lambda request: request.usec)
