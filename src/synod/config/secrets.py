# SPDX-License-Identifier: LGPL-2.1-or-later
"""Recognizes passwords, and the files that other users must not get to read; see synod-security(7).

Simple parameters stay out of credentials, so that drop-ins are readable and ``verify`` can check them.
"""

import re
import stat
from pathlib import Path
from typing import Final

from synod.base.errors import RefusedError
from synod.early.unit_syntax import IniFile, parse, physical_lines

SAFE_WAY: Final = (
    "keep a secret in /etc/credstore on each node, and pass it with LoadCredential= or EnvironmentFile="
)

_SECRET_NAME: Final = re.compile(r"pass|pw|secret|token|key|credential|community|auth|cookie", re.IGNORECASE)
_PUBLIC_VALUE: Final = re.compile(
    r"|\w[\w.+-]*|-\d+|([\w.-]+:(?!//))?/[\w./:+-]*|([\d.]+|[\da-f]*:[\da-f]*:[\da-f:.]*)(/[\d.]+)?"
    r"|\d+( \d+)+|\d+(\.\d+){3}:\d+|iqn\.\d{4}-\d\d\.[\w.:-]+",
    re.ASCII | re.IGNORECASE,
)
"""Nothing, a word, numbers, an absolute path, HOST:/PATH, an IP address, perhaps with a port, or an iSCSI
name. None needs quoting."""
_TELLING_NAME: Final = (
    r"(?:(?<!by)(?<!com)pass(?:word|wd|phrase)?|pwd?|secret|(?<!cluster[-_])token|community|cookie"
    r"|(?:api|access|secret|private|auth|encryption)[-_]?key|(?:master|cli_)auth)"
)
"""How a telling name ends. The cluster token of etcd is only an identifier."""
_PASSWORD_OPTIONS: Final = {
    r"(?:mysql|mariadb)[\w-]*": "-p",
    r"(?:redis|valkey)-cli": r"-a\s+",
    r"sshpass|mongo\w*": r"-p\s*",
    r"ipmitool": r"-P\s*",
    r"ldap[a-z]+": r"-w\s*",
    r"snmp[a-z]+": r"-[cAX]\s*",
    r"curl": r"""(?:-u\s*|--user[\s=]+)["']?[^\s:]{1,99}:""",
}
"""Common programs, each with the option that precedes a password although its name does not say so."""
_BEFORE_PASSWORD: Final = (
    rf"""(?i:{_TELLING_NAME}(?:=|["']\s*:\s*))""",
    rf"(?<!\S)--(?!no-|ask-|secret\s)(?i:[\w-]{{0,40}}{_TELLING_NAME})\s+(?!-)",
    r"://[^/\s@:]*:(?=[^/\s@]+@)",
    r"(?i:(?:authorization:\s*\w+\s|(?:api-?key|-token):)\s*)",
    r"\bSetCredential\s*=[^:]{1,255}:",
    *(rf"\b(?:{name})\s(?:[^;|&]{{0,400}}?\s)?{option}" for name, option in _PASSWORD_OPTIONS.items()),
)
_HARMLESS: Final = (
    r"""/|\\$|\w+://|(?:file|env):|`|\$+[{(]|\$+[A-Z_][A-Z0-9_]*\b|%[a-zA-Z]\b"""
    rf"|\$\$\w|\$\w*{_TELLING_NAME}\b"
    r"""|(?i:yes|no|true|false|on|off|none|0|1)(?![^\s"',])"""
)
"""A path, a continuation, a URL, a variable, a specifier or a boolean."""
_PASSWORD: Final = re.compile(rf"""({"|".join(_BEFORE_PASSWORD)})(?:\\?["'])?+(?!{_HARMLESS})[^\s"'].*""")
_REFERENCE: Final = re.compile(r"[#;\s]*(?:(?!SetCredential\b)\w*Credential\w*|Secret|Where|Prefer)\s*=")
"""The keys that only name a secret or an attribute, as in Credential=password=NAME."""
HIDDEN: Final = "(hidden)"
"""What other users and the log get in place of a text with a password."""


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
    if "podman" in text or "docker" in text:
        text = text.replace("--secret=", "")  # it takes the name of a secret
    return _PASSWORD.search(text) is not None


def line_has_password(line: str) -> bool:
    """Like has_password(), for a whole line of a unit file."""
    return not _REFERENCE.match(line) and has_password(line)


def without_password(text: str) -> str:
    """Cut a message off at its first password."""
    return _PASSWORD.sub(rf"\1{HIDDEN}", text)


def password_line(file: IniFile) -> int:
    """Return the number of the first line for which has_password() holds, or 0. A comment counts too."""
    lines = [(line, part.decode(errors="replace")) for line, part, _ in physical_lines(file.data)]
    lines += [(one.line, f"{one.key}={one.value}") for one in file.assignments]  # with their continuations
    return min((line for line, text in lines if line_has_password(text)), default=0)


def require_no_password(data: bytes, path: str) -> None:
    """Raise RefusedError for a file with a password. All users can read it once it is installed."""
    if line := password_line(parse(data, path)):
        problem = "all users could read the password in this line"
        raise RefusedError(f"{path}:{line}: {problem}; nothing was installed; {SAFE_WAY}")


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
