# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads small files, and replaces them atomically, even across a power failure.

A file is replaced by rename(2), with an fsync(2) of the new file before and of the directory after.
"""

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TypeVar

from synod.base.errors import NotConfiguredError, StorageError, UnknownVersionError

PRIVATE: Final = 0o600
PRIVATE_DIRECTORY: Final = 0o700

_T = TypeVar("_T")


def write_file(path: Path, data: bytes, mode: int = PRIVATE) -> None:
    """Replace a file durably. A missing directory is created with mode 0700.

    The file's mode is set before the first byte is written. Raises StorageError on failure; the file then
    has its old content, unless only the final sync failed.
    """
    partial = path.with_name(path.name + ".new")
    try:
        path.parent.mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)
        partial.unlink(missing_ok=True)
        descriptor = os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        with open(descriptor, "wb") as file:  # noqa: PTH123  a descriptor, not a path
            os.fchmod(descriptor, mode)  # override the umask
            file.write(data)
            file.flush()
            os.fsync(descriptor)
        partial.replace(path)
        sync_directory(path.parent)
    except OSError as error:
        raise StorageError(f"cannot write '{path}': {error.strerror}; is the disk full?") from error


def read_file(path: Path, bytes_max: int) -> bytes:
    """Return the content of a small file.

    Raises NotConfiguredError if it is missing, and StorageError if it cannot be read or is longer than
    ``bytes_max``.
    """
    try:
        with path.open("rb") as file:
            data = file.read(bytes_max + 1)
    except FileNotFoundError:
        raise NotConfiguredError(f"'{path}' is missing; run 'synodctl init' or 'synodctl join'") from None
    except OSError as error:
        raise StorageError(f"cannot read '{path}': {error.strerror}") from error
    if len(data) > bytes_max:
        raise StorageError(f"'{path}' is longer than {bytes_max} bytes; restore it from a backup")
    return data


def read_json(path: Path, bytes_max: int, build: Callable[[Any], _T]) -> _T:
    """Return what ``build`` makes of the value in a JSON file.

    Raises as read_file() does, ValueError if the file is damaged and thus not JSON, and UnknownVersionError
    if the value does not have the shape that ``build`` expects.
    """
    value = json.loads(read_file(path, bytes_max))
    try:
        return build(value)
    except (ValueError, TypeError, LookupError, AttributeError) as error:
        raise UnknownVersionError(path, "it has other fields or values than this one writes") from error


def map_of(kind: type[_T], value: Any) -> dict[str, _T]:
    """Return a JSON object whose values all have one type, for read_json()."""
    for name, item in value.items():
        if not isinstance(item, kind):
            raise TypeError(f"the value of {name!r} is not a {kind.__name__}")
    return dict(value)


def remove_file(path: Path) -> None:
    """Remove a file durably. A missing file is not an error."""
    try:
        path.unlink(missing_ok=True)
        if path.parent.is_dir():
            sync_directory(path.parent)
    except OSError as error:
        raise StorageError(f"cannot remove '{path}': {error.strerror}") from error


def sync_directory(directory: Path) -> None:
    """Make the entries of a directory durable. Raises OSError."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
