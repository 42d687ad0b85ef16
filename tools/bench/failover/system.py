# SPDX-License-Identifier: LGPL-2.1-or-later
"""The base class of the compared systems: three nodes that keep two units and an address running.

The two units, db and app, are called the pair. Planned moves use the group: a mount, a service and a second
address, in this order. Both systems use the same unit files, because systemd ignores ``[X-Synod]``.
"""

from abc import ABC, abstractmethod
from pathlib import Path
from typing import ClassVar, Final

from harness.cluster import NODES, Cluster, clock
from harness.witness import journal
from harness.witness.outside import Client
from synod.base.errors import SynodError

DB: Final = "db.service"
APP: Final = "app.service"
ADDRESS: Final = "10.77.0.150"
PREFIX_LENGTH: Final = 24
MOUNT: Final = "srv-store.mount"
SERVICE: Final = "store.service"
GROUP_ADDRESS: Final = "10.77.0.151"

_TEXT: Final = """# SPDX-License-Identifier: LGPL-2.1-or-later
[Unit]
Description={name} of the benchmark
# It is killed more often than an honest service fails.
StartLimitIntervalSec=0
{section}
[Service]
Type=notify
NotifyAccess=all
ExecStart=/bin/sh -c 'systemd-notify --ready; exec sleep infinity'
Restart=always
"""
# Says when it kills, since that is when the clock starts.
_KILL: Final = """import os, sys, time
time.sleep((float(sys.argv[2]) - time.monotonic()) % float(sys.argv[3]))
print(time.time_ns() // 1000)
os.kill(int(sys.argv[1]), 9)"""
TIMER_SEC: Final = 0.25
"""PID 1 runs its timers on a grid of this width (sd_event_add_time(3)), so RestartSec=100ms takes 100 to
350 ms. Kills are comparable only at the same phase of the grid."""
_INVOCATIONS: Final = "/run/systemd/units"
"""systemd keeps a link invocation:UNIT there while the unit is not inactive: to look costs no process."""

_SETTLE_POLL_SEC: Final = 0.5
_SETTLE_SEC: Final = 90.0
"""Pacemaker takes up to half a minute until a node that has come back takes part."""


def unit_file(name: str, section: str) -> str:
    """Return the text of a service that does nothing, and says at once that it is ready to."""
    return _TEXT.format(name=name, section=section)


def follows(unit: str) -> str:
    """Return the annotation of a unit that needs another unit on its own node."""
    return f"\n[X-Synod]\nRequires={unit}\nAfter={unit}\nColocateWith={unit}\n"


UNITS: Final = {DB: unit_file("db", "\n[X-Synod]\nInstances=1\n"), APP: unit_file("app", follows(DB))}
GROUP_UNITS: Final = {
    MOUNT: "[X-Synod]\n[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/srv/store\nOptions=nofail\n",
    SERVICE: unit_file("store", follows(MOUNT)),
}


class System(ABC):
    """A lab and the system on it that keeps the pair up."""

    name: ClassVar[str]
    """As in the table."""
    lab_name: ClassVar[str]
    daemons: ClassVar[tuple[str, ...]]
    """The system's own units, whose journal is shown after a failure."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.begin = clock()

    @abstractmethod
    def set_up(self) -> None:
        """Make a cluster of the nodes, which are on, and start the pair and the address."""

    @abstractmethod
    def start_group(self) -> None:
        """Configure the group, and request its start."""

    @abstractmethod
    def move_command(self, node: str) -> tuple[str, ...]:
        """Return the command that moves the group to a node and waits until it runs there."""

    @abstractmethod
    def stop_group(self) -> None:
        """Stop the group, so that it has no part in the other measurements."""

    @abstractmethod
    def enable_fencing(self) -> None:
        """Let the nodes switch each other off by the lab's power switch from now on."""

    @abstractmethod
    def is_whole(self) -> bool:
        """Return whether all nodes take part and nothing is left to be done."""

    @abstractmethod
    def leader(self) -> str:
        """Return the node that decides for the others, empty if they do not say."""

    def settle(self) -> None:
        """Switch on what is off, and wait until all is as it was before anything happened."""
        self.cluster.power_on()
        what = f"{self.name}: all nodes take part, the pair is active"
        self.cluster.wait(
            lambda: self.is_whole() and self.holder(), what, _SETTLE_SEC, poll=_SETTLE_POLL_SEC
        )

    def holder(self) -> str:
        """Return the node on which the pair is active, empty if there is none."""
        for node in NODES:
            if all(self.invocation(node, unit) for unit in (DB, APP)) and self.are_active(node, DB, APP):
                return node
        return ""

    def are_active(self, node: str, *units: str) -> bool:
        """Return whether systemd on a node calls all of these units active."""
        return all(self.cluster.systemctl(node, "is-active", "--quiet", unit) == 0 for unit in units)

    def invocation(self, node: str, unit: str) -> str:
        """Return which start of a unit on a node it is that has not ended yet; empty if there is none."""
        try:
            return self.cluster.path(node, f"{_INVOCATIONS}/invocation:{unit}").readlink().name
        except (SynodError, OSError):
            return ""

    def kill_main_process(self, node: str, unit: str, phase: float) -> int:
        """Send SIGKILL to a unit's main process, ``phase`` seconds into a TIMER_SEC; return when."""
        pid = self.cluster.property(node, unit, "MainPID")
        return int(self.cluster.ok(node, "/usr/bin/python3", "-ISc", _KILL, pid, str(phase), str(TIMER_SEC)))

    def journal_tail(self) -> list[str]:
        """Return the last journal lines of the system's daemons and of the pair on each node, on or off."""
        lines = []
        for node in NODES:
            text = self.cluster.read_journal(node, journal.last_command, (*self.daemons, DB, APP))
            lines += [node, *(f"    {line}" for line in text.splitlines())]
        return lines

    def start_client(self, output: Path, address: str = ADDRESS) -> Client:
        """Start the client that pings an address from outside; it writes to ``output``."""
        return Client(self.cluster.lab, Path(__file__).with_name("client.py"), address, output=output)
