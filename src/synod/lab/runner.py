# SPDX-License-Identifier: LGPL-2.1-or-later
"""The supervisor of a node (``python3 -m synod.lab.runner``), which boots it and reboots it after a reset.

A reset is any end other than an orderly poweroff: reboot(2), an expired watchdog, or a crash of PID 1. The
node boots again only if the lab's ``on_reset`` is ``boot``. The runner is in the node's control group, so it
cannot outlive the node or the lab.

The reset of a container differs from a power loss: the host's kernel closes the sockets of the dying
processes, and peers notice that.
"""

import subprocess
import sys
import time
from typing import Final

from synod.base.errors import SynodError
from synod.lab import cgroup, state
from synod.lab.kinds import machine_of

RESETS_MAX: Final = 10
RESETS_SEC: Final = 60.0
"""A node that resets RESETS_MAX times within this time is in a boot loop, and stays off."""


def main(arguments: list[str]) -> int:
    """Run a node until it stays off. ``arguments`` are the names of the lab and the node."""
    name, node = arguments
    resets: list[float] = []
    while True:
        lab = state.load(name)
        machine = machine_of(lab, node)
        with (machine.disk / "console.log").open("ab") as log:
            status = subprocess.run(
                machine.boot_command(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                check=False,
            ).returncode
            log.write(f"[lab] {node} ended with status {status}\n".encode())
        cgroup.destroy(machine.group)
        resets = [then for then in resets if then > time.monotonic() - RESETS_SEC]
        if status == 0 or lab.on_reset != "boot" or len(resets) >= RESETS_MAX:
            return 0
        resets.append(time.monotonic())
        _plug(lab, node)


def _plug(lab: state.LabState, node: str) -> None:
    # Imported late, because the import takes longer than the rest of a boot.
    from synod.lab import network

    network.plug(lab, node)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except SynodError as error:
        sys.exit(f"lab: {error}")
