# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads a directory of unit files, as they were given to fleetctl(1).

Every entry with a valid unit name is read as a unit. A symlink to a template declares an instance of it.
"""

import stat
from dataclasses import dataclass
from pathlib import Path

from synod.base.errors import ConfigError
from synod.base.ids import UnitName, is_unit_name
from synod.config.secrets import password_line, private_part
from synod.early.unit_names import split_name
from synod.early.unit_syntax import FILE_BYTES_MAX, IniFile, parse


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitFile:
    """A unit file. An instance that is a symlink to its template has the template's text."""

    name: UnitName
    ini: IniFile
    text: str
    is_link: bool = False
    is_private: bool = False
    """Whether other users cannot read it, so that they must not read its translation either."""


def read_directory(directory: Path) -> dict[UnitName, UnitFile]:
    """Read all units of a directory, sorted by name.

    Raises:
        ConfigError: there is no unit, or a file is not a valid unit file. The message begins with the path.
        OSError: the directory or a file cannot be read.
    """
    names = sorted(path.name for path in directory.iterdir() if is_unit_name(path.name))
    if not names:
        raise ConfigError(f"{directory}: no unit files; specify the directory that was used with fleetctl")
    return {UnitName(name): _read(directory / name) for name in names}


def _read(path: Path) -> UnitFile:
    if not stat.S_ISREG(path.stat().st_mode):
        raise ConfigError(f"{path}: not a regular file")
    with path.open("rb") as file:
        data = file.read(FILE_BYTES_MAX + 1)
    is_link = path.is_symlink() and path.readlink().name == template_of(path.name)
    ini = parse(data, str(path.with_name(template_of(path.name)) if is_link else path))
    if len(data) <= FILE_BYTES_MAX and b"\0" in data:
        raise ConfigError(f"{path}: a binary file, not a unit")
    for problem in ini.problems:
        if problem.is_fatal:
            raise ConfigError(f"{path}:{problem.line}: {problem.message}")
    # Only a comment can still have invalid UTF-8.
    text = data.decode(errors="replace").removeprefix("\ufeff").replace("\r\n", "\n")
    is_private = private_part(path) is not None or password_line(ini) > 0
    return UnitFile(name=UnitName(path.name), ini=ini, text=text, is_link=is_link, is_private=is_private)


def template_of(name: str) -> str:
    """Return the template of an instance, and any other name as it is."""
    parts = split_name(name)
    return f"{parts.prefix}@.{parts.suffix}" if parts.instance else name
