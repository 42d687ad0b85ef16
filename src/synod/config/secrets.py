# SPDX-License-Identifier: LGPL-2.1-or-later
"""Recognizes passwords, and the files that other users must not get to read; see synod-security(7)."""

import re
import stat
from pathlib import Path
from typing import Final

from synod.early.unit_syntax import IniFile

SAFE_WAY: Final = "keep a secret in /etc/credstore on each node, and pass it with LoadCredential="

_SECRET_NAME: Final = re.compile(r"pass|pw|secret|token|key|credential|community|auth|cookie", re.IGNORECASE)
_PUBLIC_VALUE: Final = re.compile(
    r"|\w[\w.+-]*|-\d+|([\w.-]+:(?!//))?/[\w./:+-]*|([\d.]+|[\da-f]*:[\da-f]*:[\da-f:.]*)(/[\d.]+)?"
    r"|\d+( \d+)+|\d+(\.\d+){3}:\d+|iqn\.\d{4}-\d\d\.[\w.:-]+",
    re.ASCII | re.IGNORECASE,
)
"""Nothing, a word, numbers, an absolute path, HOST:/PATH, an IP address, perhaps with a port, or an iSCSI
name. None needs quoting."""
_PASSWORD: Final = re.compile(
    r"://[^/\s@:]*:[^/\s@]+@"
    r"|((pass(word|wd|phrase)?|secret|token|community|cookie)=|--password\s+)"
    r"(?![\"']?([/$%]|(yes|no|true|false|on|off|0|1)\b))\S",
    re.IGNORECASE,
)
"""A URL with a password, or a value for a telling name. A path, a variable or a boolean is no password."""


def is_secret(name: str, value: str) -> bool:
    """Return whether a parameter may contain a password. Neither a CIB nor metadata marks passwords.

    A password can be embedded in many ways, so only values of a few simple forms count as public, and lists
    of such values and of NAME=VALUE.
    """
    items = (item.rpartition("=") for item in re.split(r",|\b \b" if name.endswith("list") else ",", value))
    return bool(value) and any(
        _SECRET_NAME.search(f"{name} {key}") or not all(map(_PUBLIC_VALUE.fullmatch, (key, text)))
        for key, _, text in items
    )


def has_password(text: str) -> bool:
    """Return whether a command line or NAME=VALUE very likely has a password. is_secret() suspects more."""
    return _PASSWORD.search(text) is not None


def password_line(file: IniFile) -> int:
    """Return the number of the first line of a unit file for which has_password() holds, or 0."""
    # Credential=password=NAME of [X-OCF] only names a credential.
    lines = (one.line for one in file.assignments if one.key != "Credential" and has_password(one.value))
    return next(lines, 0)


def private_part(path: Path) -> Path | None:
    """Return the file or its drop-in directory if that keeps other users out; else None. Raises nothing.

    The directories above say nothing about the file: most files are written in a private home directory.
    """
    try:
        if path.exists() and not path.stat().st_mode & stat.S_IROTH:
            return path
        folders = (one.parent for one in (path.absolute(), path.resolve()) if one.parent.suffix == ".d")
        return next((one for one in folders if not one.stat().st_mode & stat.S_IXOTH), None)
    except OSError:
        return None


def is_out_of_reach(path: Path) -> bool:
    """Return whether any directory above an existing file keeps other users out. Raises OSError."""
    return any(not one.stat().st_mode & stat.S_IXOTH for one in path.resolve().parents)
