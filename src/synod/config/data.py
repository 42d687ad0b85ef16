# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the files of a service say about where it keeps data. Source: systemd.exec(5), systemd.unit(5)."""

import posixpath
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.config.load import LoadedUnit
from synod.config.ocf import SECTION, is_resource, parse_pair
from synod.config.specifiers import Host, expand
from synod.early.state_paths import is_in_state_tree, may_be_data

PATHS_MAX: Final = 32
"""How many paths of each kind are followed."""
_WORD: Final = re.compile(r"""(?:"[^"]*"|'[^']*'|\S)+""")
_PATH: Final = re.compile(r"(?<![\w./:%$}-])/[\w./@+-]+")
_STATE_ROOT: Final = re.compile("%[%S]")


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSettings:
    """The absolute paths that a service names, without those that cannot hold data."""

    state: tuple[str, ...]
    """StateDirectory=."""
    writable: tuple[str, ...]
    """The paths that it is allowed to write to, or that it needs and that are in a place for data."""
    named: tuple[str, ...]
    """The paths in ExecStart=, and its working directory."""
    user: str
    """Empty for root."""
    mounted: tuple[str, ...] = ()
    """The directory that it mounts as an OCF resource with the agent Filesystem."""

    @property
    def declares_data(self) -> bool:
        """Whether a look before the start can find anything."""
        return bool(self.state or self.writable or self.user)


def data_settings(unit: LoadedUnit, host: Host) -> DataSettings | None:
    """Return the settings of an exclusive service; None for another unit, or for a helper of Synod."""
    spec = unit.annotation.spec if unit.annotation is not None else None
    is_helper = unit.name.startswith(("synod-address@", "synod-ocf-promoted@"))
    if spec is None or not spec.is_exclusive or not unit.name.endswith(".service") or is_helper:
        return None

    def words(section: str, *keys: str) -> list[str]:
        return list(_words(unit, host, section, keys))

    working = [word.lstrip("-") for word in words("Service", "WorkingDirectory")[-1:]]
    needed = _paths(words("Unit", "RequiresMountsFor", "WantsMountsFor"))
    writable = words("Service", "ReadWritePaths", "ReadWriteDirectories") + words("Service", "BindPaths")
    writable = [word.lstrip("-+").partition(":")[0] for word in writable]
    writable += [path for path in needed if is_in_state_tree(path) or path.startswith("/srv/")]
    writable += filter(is_in_state_tree, working)
    # The format is DIRECTORY[:LINK[:FLAGS]].
    state = (word.split(":") for word in words("Service", "StateDirectory"))
    user = "".join(words("Service", "User")[-1:])
    return DataSettings(
        state=_paths(f"/var/lib/{parts[0]}" for parts in state if parts[2:] != ["ro"]),
        writable=_paths(writable),
        named=_paths([*working, *_PATH.findall(" ".join(words("Service", "ExecStart")[1:]))]),
        user="" if user in ("root", "0") else user,
        mounted=_mounted_by_agent(unit),
    )


def _mounted_by_agent(unit: LoadedUnit) -> tuple[str, ...]:
    if not is_resource(unit.name) or not unit.value(SECTION, "Agent").endswith(":Filesystem"):
        return ()
    parameters: dict[str, str] = {}
    for _, line in unit.assignments(SECTION, "Parameter"):
        with suppress(ValueError):
            parameters |= [parse_pair("Parameter", line.value)]
    path = parameters.get("directory", "")
    return (posixpath.normpath(f"/{path.lstrip('/')}"),) if path.startswith("/") and "\0" not in path else ()


def _words(unit: LoadedUnit, host: Host, section: str, keys: tuple[str, ...]) -> Iterator[str]:
    """Yield the words of a setting since its last reset, except those with a specifier of systemd's own."""
    found: list[str] = []
    for _, line in unit.assignments(section, *keys):
        found = found + _WORD.findall(line.value) if line.value or section == "Unit" else []
    for word in found:
        text = _STATE_ROOT.sub(lambda one: "/var/lib" if one[0] == "%S" else "%%", re.sub("[\"']", "", word))
        with suppress(ValueError):
            yield expand(text, unit.name, host)


def _paths(words: Iterable[str]) -> tuple[str, ...]:
    paths = (posixpath.normpath(f"/{word.lstrip('/')}") for word in words if word.startswith("/"))
    return tuple(dict.fromkeys(path for path in paths if may_be_data(path) and "\0" not in path))[:PATHS_MAX]
