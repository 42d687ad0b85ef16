# SPDX-License-Identifier: LGPL-2.1-or-later
"""Three nodes with a small disk and an exclusive unit each, and the check of what a fault did to them."""

import fcntl
import os
import stat
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from enum import Enum
from pathlib import Path
from typing import Final

from harness.cluster import NODES, Cluster, join_all, set_lease
from harness.witness import stamps
from synod.base.errors import SynodError
from synod.lab import fence, machine, process

STATE_DIRECTORY: Final = "/var/lib/synod"
SINGLETONS: Final = {"node1": "one.service", "node2": "two.service", "node3": "slow.service"}
"""The unit that prefers each node."""
SPARE: Final = "spare.service"
"""An exclusive unit of node2 that is stopped between the faults."""
NEWCOMER: Final = "node4"
"""A machine that is not a member."""

_SLOW_STOP_SEC: Final = 5
_DISK_BYTES: Final = 128 << 20
_COMMAND_SEC: Final = 30.0
_RECOVERY_SEC: Final = 60.0
_FRESH_SEC: Final = 0.5
"""A copy whose last timestamp is younger than this is running."""
_FIFREEZE: Final = 0xC0045877
_FITHAW: Final = 0xC0045878
"""Both from linux/fs.h."""
_UNIT: Final = """[X-Synod]
{placement}
[Service]
Type=notify
ExecStart=/usr/local/bin/copy {unit} {stop_sec}
"""


class Setup(Enum):
    """How the cluster differs from the default."""

    DEFAULT = ""
    LONG_LEASE = "LeaseSec=30s"
    DEVICES = "fence devices"


class Outcome(Enum):
    """What a fault did, from best to worst."""

    SURVIVED = "survived"
    STOPPED = "stopped"
    """A unit was stopped, and runs again."""
    RESET = "reset"
    """A machine was reset or fenced."""
    BROKEN = "broken"
    """The cluster did not recover by itself."""
    TWO_COPIES = "two copies"


class Testbed:
    """The cluster. A node that resets itself or is fenced stays off, so that the check sees it."""

    def __init__(self, cluster: Cluster, setup: Setup) -> None:
        """Form the cluster on nodes that have booted, and start the units."""
        self.cluster, self.setup = cluster, setup
        for node in NODES:
            stamps.install(cluster.lab, node)
            self._add_disk(node)
        if setup is Setup.DEVICES:
            fence.install(cluster.lab, "Action=off")
        set_lease(cluster, 30 if setup is Setup.LONG_LEASE else None)
        join_all(cluster, is_fast=False)
        if setup is Setup.DEVICES:
            cluster.demand_devices()
        units = {SPARE: _UNIT.format(placement="Nodes=node2", unit=SPARE, stop_sec=0)}
        for node, unit in SINGLETONS.items():
            stop_sec = _SLOW_STOP_SEC if node == "node3" else 0
            units[unit] = _UNIT.format(placement=f"Prefer={node}:100", unit=unit, stop_sec=stop_sec)
        cluster.place(units)
        for node, unit in SINGLETONS.items():
            cluster.ok(node, "systemctl", "start", unit)
        armed = [] if setup is Setup.DEVICES else list(NODES)
        cluster.wait(lambda: cluster.armed() == armed, "the watchdogs are armed as needed")

    def _add_disk(self, node: str) -> None:
        """Put the agent's state on an ext4 file system of its own, which can be filled and frozen."""
        image = machine.disk(self.cluster.lab.state, node) / "state.img"
        with image.open("wb") as file:
            file.truncate(_DISK_BYTES)
        _run("mkfs.ext4", "-q", "-m", "0", str(image))
        device = _run("losetup", "--find", "--show", str(image)).strip()
        try:
            os.mknod(self.cluster.path(node, "/dev/state"), stat.S_IFBLK, Path(device).stat().st_rdev)
            script = f"systemctl stop synod && mount /dev/state {STATE_DIRECTORY} && systemctl start synod"
            self.cluster.ok(node, "sh", "-c", script)
        finally:
            _run("losetup", "--detach", device)  # takes effect when the node's mount is gone

    @contextmanager
    def frozen_disks(self, nodes: Sequence[str]) -> Iterator[None]:
        """Block all writes to the agents' disks for the time of a block."""
        with ExitStack() as stack:
            for node in nodes:
                # The descriptor stays usable if the node is reset meanwhile.
                directory = os.open(self.cluster.path(node, STATE_DIRECTORY), os.O_RDONLY | os.O_DIRECTORY)
                stack.callback(os.close, directory)
                fcntl.ioctl(directory, _FIFREEZE, 0)
                stack.callback(fcntl.ioctl, directory, _FITHAW, 0)
            yield

    def check(self) -> tuple[Outcome, str]:
        """Wait until the cluster has recovered, and return the worst effect of the faults so far."""
        lab = self.cluster.lab
        process.wait_until(lambda: self._off() or not self._defect(), timeout=_RECOVERY_SEC, poll=0.2)
        runs = {unit: stamps.copies(lab, unit) for unit in SINGLETONS.values()}
        if twice := [unit for unit, copies in runs.items() if stamps.overlaps(copies)]:
            return Outcome.TWO_COPIES, " ".join(twice)
        if off := self._off():
            return Outcome.RESET, " ".join(off)
        if defect := self._defect():
            return Outcome.BROKEN, defect
        if stopped := [unit for unit, copies in runs.items() if len(copies) > 1]:
            return Outcome.STOPPED, " ".join(stopped)
        return self._probe()

    def _off(self) -> list[str]:
        return [node for node in NODES if not self.cluster.lab.is_on(node)]

    def _defect(self) -> str:
        if not self.cluster.is_settled():
            return "not all nodes are online"
        for unit in SINGLETONS.values():
            copies = stamps.copies(self.cluster.lab, unit)
            if all(time.time() - copy.until > _FRESH_SEC for copy in copies):
                return f"{unit} runs nowhere"
        return ""

    def _probe(self) -> tuple[Outcome, str]:
        """Check that the cluster still starts and stops a unit."""
        try:
            for verb in ("start", "stop"):
                self.cluster.ok("node1", "synodctl", verb, "--wait", SPARE, timeout=_COMMAND_SEC)
        except SynodError as error:
            return Outcome.BROKEN, str(error)
        return Outcome.SURVIVED, ""


def _run(*argv: str) -> str:
    return process.run(argv, timeout=_COMMAND_SEC, what=f"prepare the disk '{argv[-1]}'")
