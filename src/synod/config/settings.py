# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads synod.conf and synod.conf.d/ into Settings, and records the origin of each value.

The precedence is the same as for systemd's own configuration. The main file is the first synod.conf in
/etc/synod, /run/synod, /usr/local/lib/synod and /usr/lib/synod. The drop-ins of all four directories follow,
sorted by file name. A drop-in hides those of the same name in later directories.

An unknown section or key gives a warning, because a later release may define it. An invalid value is an
error, because ignoring it would run the agent with settings that the administrator did not intend.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from synod.base.errors import ConfigError
from synod.base.spelling import nearest
from synod.base.usec import format_span
from synod.config.dropins import root_prefix
from synod.config.load import host_below
from synod.config.schema import ETCD, SETTINGS, Setting, Settings, Value
from synod.config.specifiers import Host
from synod.early.unit_search import entries, follow, is_dev_null
from synod.early.unit_syntax import FILE_BYTES_MAX, Assignment, IniFile, parse

DIRECTORIES: Final = ("etc/synod", "run/synod", "usr/local/lib/synod", "usr/lib/synod")
FILE_NAME: Final = "synod.conf"

_ROWS: Final[Mapping[tuple[str, str], Setting]] = {(row.section, row.key): row for row in SETTINGS}
_SECTIONS: Final = tuple(dict.fromkeys(row.section for row in SETTINGS))


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedSettings:
    """The settings, their origins, and warnings about ignored lines."""

    settings: Settings
    origins: Mapping[str, str]
    """Field -> ``FILE:LINE``; fields at their default are missing."""
    files: tuple[str, ...]
    """The files that were read, lowest precedence first."""
    warnings: tuple[str, ...]


def is_settings_file(path: Path) -> bool:
    """Return whether a path is that of a synod.conf or of one of its drop-ins, in any directory."""
    is_dropin = path.absolute().parent.name == f"{FILE_NAME}.d"
    return is_dropin or (path.name == FILE_NAME and path.absolute().parent.suffix != ".d")


def load_settings(root: Path = Path("/"), given: Sequence[Path] = ()) -> LoadedSettings:
    """Read the settings below a root, as if the files in ``given`` were installed in /etc/synod.

    Raises ConfigError if a file cannot be read or a value is invalid. The message begins with the position.
    """
    files = settings_files(root, given)
    values: dict[str, Value] = {row.field: row.default for row in SETTINGS}
    origins: dict[str, str] = {}
    warnings: list[str] = []
    for path in files:
        file = _read(Path("/") if path in map(str, given) else root, path)
        for problem in file.problems:
            place = f"{path}:{problem.line}: {problem.message}"
            if problem.is_fatal:
                raise ConfigError(place)
            warnings.append(f"{place}, ignoring")
        for assignment in file.assignments:
            row = _ROWS.get((assignment.section, assignment.key))
            if row is None:
                warnings.append(f"{path}:{assignment.line}: {_unknown(assignment)}, ignoring")
                continue
            if assignment.value:
                values[row.field] = _value(row, assignment, path)
                origins[row.field] = f"{path}:{assignment.line}"
            else:
                values[row.field] = row.default
                origins.pop(row.field, None)
    # Every parser returns the type of its field, and every field has a row (tested).
    fields: Any = values
    settings = Settings(**fields)
    _check(settings, origins)
    return LoadedSettings(settings=settings, origins=origins, files=files, warnings=tuple(warnings))


def load_host(root: Path) -> Host:
    """Return this node's input to annotations: its host name, its machine id and [Defaults].

    Raises ConfigError as load_settings() does.
    """
    return replace(host_below(root), defaults=load_settings(root).settings.of_units)


def settings_files(root: Path, given: Sequence[Path] = ()) -> tuple[str, ...]:
    """Return the files to read, lowest precedence first. A symlink to /dev/null masks its name.

    The agent reads them for each status, so their paths are strings; host/paths.py says why.
    """
    prefix, extra = root_prefix(root.absolute()), list(map(str, given))
    places = [f"{prefix}/{name}/{FILE_NAME}" for name in DIRECTORIES]
    dropins = {path.name: str(path) for path in given if path.absolute().parent.suffix == ".d"}
    main = [str(path) for path in given if path.absolute().parent.suffix != ".d"]
    main += filter(os.path.lexists, places)
    for place in places:
        for name, entry in entries(f"{place}.d"):
            if name.endswith(".conf") and not name.startswith("."):
                dropins.setdefault(name, entry.path)
    candidates = [*main[:1], *(dropins[name] for name in sorted(dropins))]
    return tuple(one for one in candidates if one in extra or not is_dev_null(prefix, one))


def _read(root: Path, path: str) -> IniFile:
    try:
        absolute = path if os.path.isabs(path) else os.path.join(os.getcwd(), path)
        with open(follow(root_prefix(root.absolute()), absolute), "rb") as file:
            return parse(file.read(FILE_BYTES_MAX + 1), path)
    except OSError as error:
        raise ConfigError(f"{path}: cannot be read: {error.strerror}") from error


def _value(row: Setting, assignment: Assignment, path: str) -> Value:
    try:
        return row.parse(assignment.value)
    except ValueError as error:
        raise ConfigError(f"{path}:{assignment.line}: [{row.section}] {row.key}=: {error}") from error


def _check(settings: Settings, origins: Mapping[str, str]) -> None:
    if settings.log == ETCD and not settings.endpoints:
        raise ConfigError(f"{origins['log']}: [Log] Log=etcd needs [Etcd] Endpoints=, which is not set")
    try:
        settings.timing()
    except ValueError as error:
        place = origins.get("election_timeout_usec") or origins["heartbeat_usec"]
        times = f"{format_span(settings.election_timeout_usec)} and {format_span(settings.heartbeat_usec)}"
        reason = "ElectionTimeoutSec= must be at least twice HeartbeatSec= and at least 150ms"
        raise ConfigError(f"{place}: [Log] {reason}; they are {times}") from error


def _unknown(assignment: Assignment) -> str:
    if assignment.section not in _SECTIONS:
        return f"unknown section [{assignment.section[:80]}]"
    meant = nearest(assignment.key, (key for section, key in _ROWS if section == assignment.section))
    hint = f" (did you mean {meant}=?)" if meant else ""
    return f"[{assignment.section}] has no setting '{assignment.key[:80]}='{hint}"
