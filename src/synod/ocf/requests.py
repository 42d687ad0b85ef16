# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands that ask a runner for an action. They have no timeout: the actions and the job have one.

The role's unit runs no action itself, because a daemon that a demotion restarts would end with that unit.
"""

import os
import socket
import time
from contextlib import suppress
from typing import Final

from synod.config.ocf import resource_of
from synod.host.paths import Paths
from synod.ocf.protocol import GENERIC_ERROR, SUCCESS
from synod.ocf.runner import PACKET_BYTES, short_address, show

POLL_SEC: Final = 0.2


def reload(unit: str, paths: Paths) -> int:
    """Reload a resource, and return the exit status."""
    return _status(_ask("reload", unit, paths) or "The resource was stopped during its reload.")


def promote(role: str, paths: Paths) -> int:
    """Promote the local instance, and return the exit status. Raises OSError."""
    marker, unit = paths.resource_saved(role), resource_of(role)
    marker.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    marker.touch()
    return _status(_ask("promote", unit, paths) or f"{unit} is not running on this node.")


def demote(role: str, paths: Paths) -> int:
    """Return 0 when the local instance is proved to be unpromoted or stopped. Raises OSError."""
    marker, unit = paths.resource_saved(role), resource_of(role)
    # Without a runner, the ExecStopPost= of the resource may still stop it.
    while _ask("demote", unit, paths) != "ok" and paths.resource_saved(unit).exists():
        if is_down(unit) and paths.resource_saved(unit).exists():
            return _status(f"The instance may still be promoted; see: systemctl status {unit}")
        time.sleep(POLL_SEC)
    with suppress(FileNotFoundError):
        marker.unlink()
        marker.parent.rmdir()
    return SUCCESS


def is_down(unit: str) -> bool:
    """Return whether PID 1 reports a unit as inactive or failed."""
    script = 'systemctl is-active "$0" | grep -q -x -e failed -e inactive'
    return not os.waitpid(os.posix_spawn("/bin/sh", ["sh", "-c", script, unit], os.environ), 0)[1]


def _ask(action: str, unit: str, paths: Paths) -> str:
    """Return "ok" or the problem; "" if there is no runner, or it has ended."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as runner, suppress(OSError):
        with short_address(paths.resource_socket(unit)) as address:
            runner.connect(address)
        runner.send(action.encode())
        return runner.recv(PACKET_BYTES).decode(errors="replace")
    return ""


def _status(reply: str) -> int:
    if reply == "ok":
        return SUCCESS
    show(reply, is_problem=True)
    return GENERIC_ERROR
