# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rows of the table on real nodes, with the default settings.

The unit writes timestamps to its node's disk, and the host knows which machines run. So what a trial sees
depends on neither Synod nor systemd. Only the waits for a complete cluster ask the agents.
"""

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from faults.pair.trial import Process
from faults.pair.verdict import NODES, WITNESS, other
from harness import packages, shared_disk
from harness.cluster import Cluster, boot
from harness.witness import stamps
from synod.engine.status import pairs
from synod.lab import fence, network
from synod.lab.process import LabError, wait_until

UNIT: Final = "db.service"
_UNIT_FILE: Final = f"""[X-Synod]
[Service]
Type=notify
ExecStart=/usr/local/bin/copy {UNIT} 0
Restart=always
"""
_FRESH_SEC: Final = 1.0
"""A process that has written a timestamp this recently is running."""
_POLL_SEC: Final = 0.25
_WAIT_SEC: Final = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """How the lab provides a row of the table."""

    name: str
    setup: pairs.Setup
    machines: tuple[str, ...] = NODES
    equip: Callable[[Cluster], None] = lambda _: None
    """Runs before the cluster is formed."""
    method: str = ""
    """A key of ``shared_disk.METHODS``. The nodes then have kernels, and a third one exports the disks."""


ROWS: Final = (
    Row(name="plain", setup=pairs.PLAIN),
    Row(name="devices", setup=pairs.DEVICES, equip=lambda cluster: fence.install(cluster.lab)),
    *(Row(name=method, setup=pairs.DISK, method=method) for method in shared_disk.METHODS),
    Row(name="witness", setup=pairs.WITNESS, machines=(*NODES, WITNESS)),
)


class Testbed:
    """A ``trial.Pair`` of real nodes."""

    def __init__(self, cluster: Cluster, row: Row) -> None:
        """Form the cluster and start the unit. Raises LabError."""
        self.cluster, self.setup, self.machines = cluster, row.setup, row.machines
        self._lab = lab = cluster.lab
        first = NODES[0]
        if row.method:
            self.cluster = cluster = shared_disk.form_pair(cluster, row.method)
        else:
            self._form(row)
        for node in NODES:
            stamps.install(lab, node)
        cluster.write_units({UNIT: _UNIT_FILE}, NODES)
        cluster.wait(lambda: len(cluster.show(UNIT, first).get("reports", ())) == len(NODES), "both report")
        cluster.ok(first, "synodctl", "start", "--wait", UNIT)
        self.settle()

    def _form(self, row: Row) -> None:
        """Raises LabError unless ``join`` prints this row."""
        cluster, lab, first, printed = self.cluster, self._lab, NODES[0], ""
        row.equip(cluster)
        cluster.ok(first, "synodctl", "init", "--name", "pair", "--address", lab.state.address(first))
        for node in row.machines[1:]:
            role = "witness" if node == WITNESS else "automatic"
            token = cluster.request(first, "token")["token"]
            printed = lab.exec(node, ("synodctl", "join", first, "--token", token, "--role", role)).stderr
        if f"'{row.setup.title}'" not in printed:
            raise LabError(f"join has not printed the row '{row.setup.title}', but: {printed!r}")

    def process(self) -> Process | None:
        """Return the newest process that still writes timestamps."""
        since = time.time() - _FRESH_SEC  # nodes with their own kernels share only the time of day
        running = [copy for copy in stamps.copies(self._lab, UNIT) if copy.until > since]
        return Process(running[-1].node, running[-1].run) if running else None

    def boot_of(self, machine: str) -> int | None:
        """Return the host's process id of the machine's PID 1."""
        return self._lab.pid(machine) if self._lab.is_on(machine) else None

    def count_overlaps(self) -> int:
        """Compare the timestamps of all processes."""
        return len(stamps.overlaps(stamps.copies(self._lab, UNIT)))

    def wait(self, seconds: float, until: Callable[[], object] = lambda: False) -> None:
        """Sleep, and poll the condition."""
        wait_until(lambda: bool(until()), timeout=seconds, poll=_POLL_SEC)

    def place(self, node: str) -> None:
        """Forget the old timestamps, and move the unit."""
        for one in NODES:
            self.cluster.ok(one, "truncate", "--no-create", "--size=0", f"{stamps.STAMPS}/{UNIT}")
        self.cluster.wait(self.process, "the unit runs")
        if not self._runs_on(node):
            self.cluster.ok(node, "synodctl", "move", "--wait", UNIT, node)
        self.cluster.wait(lambda: self._runs_on(node), f"the unit runs on {node}")

    def _runs_on(self, node: str) -> bool:
        return (process := self.process()) is not None and process.node == node

    def settle(self) -> None:
        """Wait until all machines are online and vote."""

        def is_complete() -> bool:
            votes = (len(self.cluster.status(node).get("voters", ())) for node in self.machines)
            return self.cluster.is_settled() and set(votes) == {len(self.machines)}

        def is_complete_with_disk() -> bool:
            # A message on the disk may reset a node after the fault. Unlike a machine, it then stays off.
            for node in NODES:
                self._lab.boot(node, wait=False)
            return shared_disk.is_ready(self.cluster)

        if self.setup is pairs.DISK:
            self.cluster.wait(is_complete_with_disk, "both nodes watch the disk", 3 * _WAIT_SEC, poll=1)
        else:
            self.cluster.wait(is_complete, "all nodes are online and vote", _WAIT_SEC, poll=_POLL_SEC)

    def cut_power(self, machine: str) -> None:
        """Kill the machine."""
        self._lab.kill(machine)

    def shut_down(self, node: str) -> None:
        """Run ``systemctl reboot``. The lab boots the node only on request."""
        self.cluster.run(node, "systemctl", "reboot")
        self.cluster.wait(lambda: not self._lab.is_on(node), f"{node} is off", _WAIT_SEC)

    def power_on(self, machine: str) -> None:
        """Boot the machine."""
        self._lab.boot(machine)

    def cut(self, links: Sequence[tuple[str, str]]) -> None:
        """Change all links at the same moment."""
        network.apply_cuts(replace(self._lab.state, cuts=(*links, *((far, near) for near, far in links))))

    def crash(self, node: str) -> None:
        """Send SIGKILL."""
        self.cluster.ok(node, "systemctl", "kill", "--signal=KILL", UNIT)

    def confirm_off(self, node: str) -> None:
        """Run the command on the other node."""
        self.cluster.ok(other(node), "synodctl", "confirm-off", node, "--yes")


@contextlib.contextmanager
def installed(row: Row, release: str, deb: Path) -> Iterator[Testbed]:
    """Boot the lab of a row for the time of a block."""
    kernels = {"kernel": True, "packages": packages.STORAGE, "setup": packages.only_daemons()}
    count, options = (len(NODES) + 1, kernels) if row.method else (len(row.machines), {})
    with boot(f"pair{row.name}", count, release=release, deb=deb, **options) as cluster:
        yield Testbed(cluster, row)
