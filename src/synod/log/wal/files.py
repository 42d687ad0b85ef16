# SPDX-License-Identifier: LGPL-2.1-or-later
"""Helpers that write files durably and report I/O errors."""

import errno
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from synod.base.errors import StorageError
from synod.log.wal import reserve

_MODE: Final = 0o600  # payloads may contain information that other users should not read


def beside(path: Path) -> Path:
    """Return the path of the temporary file that replaces ``path`` when it is complete."""
    return path.with_name(path.name + ".new")


def create(path: Path, parts: Iterable[bytes]) -> int:
    """Write a new file, sync it, and return its descriptor, open for appending.

    An existing file of that name is left over from an interrupted write, and is replaced.
    """
    path.unlink(missing_ok=True)
    flags = os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
    descriptor = reserve.write_with(path.parent, partial(os.open, path, flags, _MODE))
    try:
        os.fchmod(descriptor, _MODE)
        for part in parts:
            write_all(descriptor, part, path.parent)
        os.fsync(descriptor)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def put_in_place(path: Path) -> None:
    """Durably rename the temporary file of ``path``, which is already synced, to ``path``."""
    beside(path).replace(path)
    sync_directory(path.parent)


def write_all(descriptor: int, data: bytes, directory: Path) -> None:
    """Write all of ``data``, continuing after short writes. A full disk uses the directory's reserve."""
    view = memoryview(data)
    while view:
        view = view[reserve.write_with(directory, partial(os.write, descriptor, view)) :]


def sync_directory(path: Path) -> None:
    """Make the names in a directory durable."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def advice(error: OSError) -> str:
    """Return the hint for the administrator after a failed write."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
        return "free some space"
    return "check the disk"


@contextmanager
def reporting(what: str) -> Iterator[None]:
    """Convert an OSError to a StorageError with a one-line message."""
    try:
        yield
    except OSError as error:
        raise StorageError(f"{what} failed: {error.strerror}") from error
