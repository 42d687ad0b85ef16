# SPDX-License-Identifier: LGPL-2.1-or-later
"""memfd_create(2) and pidfd_open(2), also for a Python that was built for an old C library.

Such builds, as conda's, are common on workstations, where synodctl runs fence agents for their
metadata. The daemons use the distribution's Python; see agent/__main__.py.
"""

import os
from typing import Final

_MFD_CLOEXEC: Final = 1
_SYS_PIDFD_OPEN: Final = 434
"""The same on all architectures but Alpha and MIPS. glibc has a wrapper only since 2.36."""


def memfd_create(name: str) -> int:
    """Return the descriptor of a new, empty file in memory, closed on exec. Raises OSError."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name, _MFD_CLOEXEC)
    return _call_libc("memfd_create", name.encode(), _MFD_CLOEXEC)


def pidfd_open(pid: int) -> int:
    """Return a descriptor that becomes readable when a process exits, closed on exec. Raises OSError."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _call_libc("syscall", _SYS_PIDFD_OPEN, pid, 0)


def _call_libc(function: str, *arguments: int | bytes) -> int:
    import ctypes  # only here, because the daemons do not need it

    result: int = getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
