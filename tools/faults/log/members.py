# SPDX-License-Identifier: LGPL-2.1-or-later
"""Three members of the log, each with its own disk, link and power switch, and the faults that hit them.

They run on the hosts of bench-log. Nothing boots, so a node is back a second after a power loss. A power
loss drops unsynced data, which it cannot do in a container, whose page cache is the host's.
"""

import os
import signal
import subprocess
from abc import abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from pathlib import Path
from typing import Any, ClassVar, Final

from bench.log.hosts import Hosts, make_hosts
from bench.log.system import System
from faults.log import disk
from faults.log.disk import Disk
from faults.log.histories import Sum, collect
from harness.cluster import NODES
from simtest.core.history import Operation
from synod.base.errors import TimedOutError
from synod.lab import remains
from synod.lab.process import wait_until

_LABS: Final = "fl"
_NOTICED_SEC: Final = 10.0
_LAST_LINES: Final = 40


class Members(System):
    """The members that things happen to, whichever engine they belong to."""

    driven: ClassVar[str] = "by clients on each machine"

    def __init__(self, hosts: Hosts) -> None:
        """Give each machine a disk."""
        super().__init__(hosts)
        self._disks = {node: Disk(hosts.disk(node)) for node in NODES}
        self._off: set[str] = set()
        self._frozen: set[str] = set()
        self._run = ""
        self._lives = 0

    @abstractmethod
    def voter(self, node: str) -> subprocess.Popen[Any]:
        """Return the process on a machine that votes and writes the log: things happen to it."""

    @abstractmethod
    def has_noticed(self, node: str) -> bool:
        """Whether that process has found out that its disk is full."""

    def start_clients(self, node: str, module: str) -> None:
        """Start the program with a machine's clients, and let them work if there is a run."""
        with self.stderr_file(node).open("ab") as log:
            self.start_proposer(
                node, module, *(f"{one}={self.hosts.address(one)}" for one in NODES), stderr=log
            )
        if self._run:
            self._work(node)

    def stderr_file(self, node: str) -> Path:
        """Return the file with what that program wrote to its journal."""
        return self.hosts.disk(node) / "said"

    def log_tail(self, node: str) -> str:
        """Quote the end of that file, and of a server's log: they go with the members."""
        files = [path for path in (self.stderr_file(node), self.hosts.disk(node) / "log") if path.exists()]
        ends = (path.read_text(errors="replace").splitlines()[-_LAST_LINES:] for path in files)
        return "\n".join([":", *chain.from_iterable(ends)])

    def wait_whole(self) -> None:
        """Wait until the machines agree on a leader, or say what each has said last."""
        try:
            super().wait_whole()
        except TimedOutError as error:
            words = (f"{node} (status {self.voter(node).poll()}){self.log_tail(node)}" for node in NODES)
            raise TimedOutError("\n".join((str(error), *words))) from error

    # Runs

    def begin(self, run: str) -> None:
        """Let clients work on all nodes."""
        self._run = run
        for node in NODES:
            self._work(node)

    def end(self) -> tuple[list[Operation], dict[str, Sum]]:
        """Let all clients rest; return what they were told, and what the log comes to on each node."""
        for node in NODES:
            self.request(node, "rest")
        sums = {node: Sum(**self.request(node, f"sum {self._run}")) for node in NODES}
        files = [path for node in NODES for path in self.hosts.disk(node).glob(f"{self._run}.*.jsonl")]
        self._run = ""
        lines = []
        for path in files:
            with path.open(encoding="utf-8") as file:
                lines += list(file)
            path.unlink()
        return collect(lines), sums

    def _work(self, node: str) -> None:
        self._lives += 1
        self.request(node, f"work {self._run} {self.hosts.disk(node)}/{self._run}.{self._lives}.jsonl")

    # Faults

    def kill(self, node: str) -> None:
        """Kill a member with SIGKILL; its machine stays."""
        self.voter(node).kill()
        self.voter(node).wait()
        self._off.add(node)

    def freeze(self, node: str) -> None:
        """Stop a member with SIGSTOP."""
        self.voter(node).send_signal(signal.SIGSTOP)
        self._frozen.add(node)

    def cut_power(self, nodes: Sequence[str]) -> None:
        """Cut the power of machines, and take what their disks were not asked to keep."""
        for node in nodes:
            self.hosts.unplug(node)
        # Killed before the disk fails, so that no program sees that; and not waited for, or it could sync.
        for node in nodes:
            self.voter(node).kill()
            self._disks[node].cut_power()
        for node in nodes:
            self.hosts.cut_power(node)
            self.voter(node).wait()
            self._proposers.pop(node).wait()
            self._disks[node].unmount()
            self._disks[node].mount()
            self.hosts.plug(node)
            self._off.add(node)

    def fill(self, node: str) -> None:
        """Fill a member's disk, wait until the member has noticed, and kill it."""
        self._disks[node].fill()
        if not wait_until(lambda: self.has_noticed(node), timeout=_NOTICED_SEC, poll=0.1):
            raise TimedOutError(f"{node} has not noticed within {_NOTICED_SEC:g} s that its disk is full")
        self.kill(node)

    def repair(self) -> None:
        """Undo everything, and wait until all follow one leader."""
        self.hosts.heal()
        for node in self._frozen:
            self.voter(node).send_signal(signal.SIGCONT)
        self._frozen.clear()
        for node in NODES:
            self._disks[node].free()
        for node in sorted(self._off):
            self.start_node(node)
        self._off.clear()
        self.wait_whole()


@contextmanager
def start_members(make: Callable[[Hosts], Members]) -> Iterator[Members]:
    """Start three members, and remove them with all they left afterwards."""
    for left in remains.orphans():
        if left.startswith(_LABS):
            disk.release(left)
            remains.remove(left, Path("/var/tmp"))
    name = f"{_LABS}{os.getpid()}"
    with make_hosts(name) as made:
        try:
            members = make(made)
            members.start()
            yield members
        finally:
            for node in NODES:
                made.cut_power(node)
            disk.release(name)
