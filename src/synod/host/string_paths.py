# SPDX-License-Identifier: LGPL-2.1-or-later
"""Three methods of pathlib, for the paths that a daemon builds as strings; paths.py says why it does."""

import os
from contextlib import suppress
from errno import ELOOP, ENOENT, ENOTDIR


def exists(path: str) -> bool:
    """Return whether a file exists. Unlike os.path.exists(), raise OSError if that is unknown."""
    try:
        os.stat(path)
    except OSError as error:
        if error.errno in (ENOENT, ENOTDIR, ELOOP):
            return False
        raise
    return True


def read_bytes(path: str) -> bytes:
    """Return the contents of a file. Raises OSError."""
    with open(path, "rb") as file:
        return file.read()


def remove(path: os.PathLike[str] | str) -> None:
    """Remove a file, unless it is missing. Raises OSError."""
    with suppress(FileNotFoundError):
        os.unlink(path)
