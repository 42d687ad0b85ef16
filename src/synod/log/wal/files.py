# SPDX-License-Identifier: LGPL-2.1-or-later
"""How a file becomes durable, and what to say when it does not."""

import errno
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from synod.base.errors import StorageError

_MODE: Final = 0o600  # payloads may name what an outsider should not read


def beside(path: Path) -> Path:
    """Name the file that is to take the place of ``path`` once it is complete."""
    return path.with_name(path.name + ".new")


def create(path: Path, parts: Iterable[bytes]) -> int:
    """Write a new file and make its content durable; return its descriptor, open for appending.

    What is there by this name was left by somebody who was interrupted.
    """
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, _MODE)
    try:
        os.fchmod(descriptor, _MODE)
        for part in parts:
            write_all(descriptor, part)
        os.fsync(descriptor)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def put_in_place(path: Path) -> None:
    """Let the file beside ``path``, which is durable, take its name for good."""
    beside(path).replace(path)
    sync_directory(path.parent)


def write_all(descriptor: int, data: bytes) -> None:
    """Write everything."""
    view = memoryview(data)
    while view:
        view = view[os.write(descriptor, view):]


def sync_directory(path: Path) -> None:
    """Make the names in a directory durable."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def advice(error: OSError) -> str:
    """Say what to do about a disk that does not take what it gets."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
        return "free some space, then restart synod.service"
    return "check the disk, then restart synod.service"


@contextmanager
def reporting(what: str) -> Iterator[None]:
    """Turn what the system says into one line."""
    try:
        yield
    except OSError as error:
        raise StorageError(f"{what} failed: {error.strerror}") from error
