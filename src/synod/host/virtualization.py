# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells a virtual machine from a physical one and from a container. Source: systemd-detect-virt(1)."""

import subprocess
from typing import Final

from synod.model.commands import PHYSICAL, VIRTUAL

_PROGRAM: Final = "systemd-detect-virt"
_TIMEOUT_SEC: Final = 5
_UNKNOWN: Final = "unknown"


def kind_of_machine() -> str:
    """Return the value of ``NodeRow.machine``. In doubt, that is VIRTUAL.

    A container does not stand still separately from its host, and the host has to be checked on its own.
    """
    nearest, hypervisor = _ask(), _ask("--vm")
    if nearest == hypervisor == "none":
        return PHYSICAL
    return VIRTUAL if nearest == hypervisor or _UNKNOWN in (nearest, hypervisor) else ""


def _ask(*options: str) -> str:
    try:
        done = subprocess.run(
            (_PROGRAM, *options), capture_output=True, text=True, check=False, timeout=_TIMEOUT_SEC
        )
    except (OSError, subprocess.TimeoutExpired):
        return _UNKNOWN
    return done.stdout.strip() or _UNKNOWN
