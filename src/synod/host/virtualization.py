# SPDX-License-Identifier: LGPL-2.1-or-later
"""Detects a virtual machine, whose clocks miss the time of a pause. Source: systemd-detect-virt(1)."""

import subprocess
from typing import Final

_PROGRAM: Final = "systemd-detect-virt"
_TIMEOUT_SEC: Final = 5
_UNKNOWN: Final = "unknown"


def virtualization() -> str:
    """Return the name of the hypervisor; empty on hardware or in a container, and "unknown" in doubt.

    A container is not paused separately from its host, and the host has to be checked on its own.
    """
    nearest, machine = _ask(), _ask("--vm")
    return machine if machine != "none" and (machine == nearest or _UNKNOWN in (machine, nearest)) else ""


def _ask(*options: str) -> str:
    try:
        done = subprocess.run(
            (_PROGRAM, *options), capture_output=True, text=True, check=False, timeout=_TIMEOUT_SEC
        )
    except (OSError, subprocess.TimeoutExpired):
        return _UNKNOWN
    return done.stdout.strip() or _UNKNOWN
