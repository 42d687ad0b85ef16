# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells programs, Synod's services and administrators apart, by the process that has connected."""

import re

from synod.host.string_paths import read_bytes


def is_of_own_service(pid: int) -> bool:
    """Return whether a process belongs to one of Synod's services. Some of them run synodctl."""
    try:
        return re.search(rb"(?m)/synod-[^/\n]+\.service$", read_bytes(f"/proc/{pid}/cgroup")) is not None
    except OSError:
        return False


def is_program(pid: int) -> bool:
    """Return whether a process has no terminal, and belongs to a system unit or was started by the kernel.

    A login session is below user.slice. A process that has ended counts as a program (model/facts.py).
    """
    try:
        terminal = read_bytes(f"/proc/{pid}/stat").rpartition(b")")[2].split()[4]
        lines = read_bytes(f"/proc/{pid}/cgroup").splitlines()
    except (OSError, IndexError):
        return True
    groups = dict(line.split(b":", 2)[1:] for line in lines)
    top = groups.get(b"name=systemd", groups.get(b"", b"/")).split(b"/")[1]
    return terminal == b"0" and (not top or (top.endswith(b".slice") and top != b"user.slice"))
