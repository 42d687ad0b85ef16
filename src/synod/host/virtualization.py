# SPDX-License-Identifier: LGPL-2.1-or-later
"""Detects a virtual machine, whose clocks miss the time of a pause. Source: systemd-detect-virt(1)."""

import subprocess
from typing import Final

_PROGRAM: Final = "systemd-detect-virt"
_TIMEOUT_SEC: Final = 5


def virtualization() -> str:
    """Return the name of the hypervisor; empty on hardware, in a container, or if it is unknown.

    A container is not paused separately from its host, and the host has to be checked on its own.
    """
    nearest, machine = _ask(), _ask("--vm")
    return machine if machine == nearest != "none" else ""


def _ask(*options: str) -> str:
    try:
        done = subprocess.run(
            (_PROGRAM, *options), capture_output=True, text=True, check=False, timeout=_TIMEOUT_SEC
        )
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout.strip()
