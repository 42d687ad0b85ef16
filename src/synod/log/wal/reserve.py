# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reserves space in a directory, so that the agent can still write there when the file system is full.

The reserve is a file without content. A write that fails for lack of space shortens that file and is
repeated. Another process may take the freed space first, and a copy-on-write file system may not free it, so
callers must still handle the failure. Source: fallocate(2); statvfs(3).
"""

import errno
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar

from synod.base.errors import StorageError

FILE: Final = "reserve"
STEP_BYTES: Final = 64 << 10
"""How much is freed at a time. Whatever a write leaves over is lost to the process that fills the disk."""
SHARE_MAX: Final = 4
"""The reserve takes at most one part in this many of the available space."""

_ResultT = TypeVar("_ResultT")


def write_with(directory: Path, write: Callable[[], _ResultT]) -> _ResultT:
    """Call ``write``, and repeat it while it lacks space and the directory's reserve lasts.

    Raises the last OSError. Never pass a sync: after a failed sync a second one would succeed without data.
    """
    while True:
        try:
            return write()
        except OSError as error:
            size = _size(directory)
            if error.errno not in (errno.ENOSPC, errno.EDQUOT) or not size:
                raise
            os.truncate(directory / FILE, max(size - STEP_BYTES, 0))


def refill(directory: Path, size_bytes: int) -> None:
    """Enlarge the reserve towards ``size_bytes``, as far as there is space. Errors are ignored."""
    with suppress(OSError):
        size = _size(directory)
        wanted = min(size_bytes, (size + _available(directory)) // SHARE_MAX) // STEP_BYTES * STEP_BYTES
        if wanted > size:
            descriptor = os.open(directory / FILE, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
            try:
                os.posix_fallocate(descriptor, 0, wanted)
            finally:
                os.close(descriptor)


def shortage(directory: Path, size_bytes: int) -> str:
    """Return a warning if the file system has less available space than twice ``size_bytes``, else ""."""
    try:
        available = _available(directory)
    except OSError:
        return ""
    if available >= 2 * size_bytes:
        return ""
    return (
        f"the file system of '{directory}' has only {available >> 10} KiB left, besides the agent's reserve "
        f"of {_size(directory) >> 10} KiB; free some space, or exclusive units may stop or not start"
    )


def require_room(directory: Path) -> None:
    """Raise StorageError unless a new file can be written and synced, if need be with the reserve."""
    probe = directory / f"{FILE}.new"

    def write() -> None:
        with probe.open("wb") as file:
            file.write(os.urandom(STEP_BYTES // 2))  # not zeros, which a file system may compress
            file.flush()
            os.fsync(file.fileno())

    try:
        write_with(directory, write)
    except OSError as error:
        raise StorageError(f"cannot write in '{directory}': {error.strerror}") from error
    finally:
        with suppress(OSError):
            probe.unlink()


def _size(directory: Path) -> int:
    try:
        return (directory / FILE).stat().st_size
    except OSError:
        return 0


def _available(directory: Path) -> int:
    found = os.statvfs(directory)
    return found.f_bavail * found.f_frsize
