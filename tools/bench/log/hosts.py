# SPDX-License-Identifier: LGPL-2.1-or-later
"""Hosts for the log's members: a network namespace and a control group each, in which nothing boots.

They use the same bridge and power switch as the lab's nodes, and run programs of this machine. If a run is
killed, the next one removes its hosts.
"""

import os
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from harness.cluster import NODES, require_unused
from synod.lab import cgroup, machine, network, remains, state
from synod.lab.process import Identity, require_root

_DISKS: Final = Path("/var/tmp")


class Hosts:
    """The machines of one system."""

    def __init__(self, lab: state.LabState) -> None:
        """Take over what make_hosts() has made."""
        self._lab = lab

    def address(self, node: str) -> str:
        """Return the IPv4 address of a machine."""
        return self._lab.address(node)

    def disk(self, node: str) -> Path:
        """Return the directory of a machine."""
        return Path(self._lab.directory, self._lab.name, node)

    def run(self, node: str, argv: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
        """Start a program on a machine; it ends with the machine's power."""
        return subprocess.Popen(machine.host_command(self._lab, node, argv), **options)

    def cut_power(self, node: str) -> None:
        """End everything on a machine, so that nothing it might still say leaves it: no FIN, no RST."""
        network.cut_power_of(self._lab.name, node)
        cgroup.destroy(machine.group(self._lab.name, node))

    def unplug(self, node: str) -> None:
        """Let nothing that a machine still says leave it."""
        network.cut_power_of(self._lab.name, node)

    def plug(self, node: str) -> None:
        """Give a machine that is off its cable back."""
        network.plug(self._lab, node)

    def cut(self, *pairs: tuple[str, str]) -> None:
        """Drop all that goes from the first to the second of each pair, besides what was cut before."""
        self._lab = replace(self._lab, cuts=self._lab.cuts + pairs)
        network.apply_cuts(self._lab)

    def heal(self) -> None:
        """Undo every cut."""
        self._lab = replace(self._lab, cuts=())
        network.apply_cuts(self._lab)


@contextmanager
def make_hosts(name: str) -> Iterator[Hosts]:
    """Make the machines, and remove them with all they run afterwards."""
    require_root()
    require_unused(name)
    with tempfile.TemporaryDirectory(prefix="synod-bench-", dir=_DISKS) as directory:
        remains.remove(name, Path(directory))
        lab = state.LabState(
            name=name,
            directory=directory,
            layers=(),
            nodes=NODES,
            on_reset="stay",
            owner=Identity.of(os.getpid()),
        )
        try:
            state.create(lab)
            network.make_lan(name)
            for node in NODES:
                network.plug(lab, node)
                Path(directory, name, node).mkdir(parents=True)
            yield Hosts(lab)
        finally:
            remains.remove(name, Path(directory))
