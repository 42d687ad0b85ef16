# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a mount or swap unit says about its device. Source: systemd.mount(5), systemd.swap(5)."""

import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.config.dropins import UnitIndex
from synod.config.load import LoadedUnit
from synod.config.specifiers import Host, expand
from synod.early.unit_names import unescape

_TAGGED: Final = re.compile(r"(LABEL|UUID|PARTLABEL|PARTUUID)=\"?([\w#+.:=@-]+)\"?")
"""The tags of mount(8), with the characters that udev does not escape in its links."""
_NO_STORAGE: Final = ("tmpfs", "ramfs", "overlay")
_CREATE_NOTHING: Final = (
    "synod",
    "systemd-fsck",
    "systemd-makefs",
    "systemd-mkswap",
    "systemd-growfs",
    "quota",
    "systemd-quota",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class MountSettings:
    """The settings of a mount or swap unit."""

    where: str
    """Empty for a swap."""
    device: str
    """A path below /dev; empty for a network file system, a bind mount and the like."""
    is_read_only: bool
    is_on_demand: bool
    """Whether the start pulls in a service that may create the device, or has its own timeout for it."""
    writes_to: str
    """The device or the server; empty if the mount is read-only, or has no storage of its own."""


def mount_settings(unit: LoadedUnit, index: UnitIndex, host: Host) -> MountSettings | None:
    """Return the settings of a mount or swap; None if its name is no path in UTF-8."""
    section = "Swap" if unit.name.endswith(".swap") else "Mount"
    path, options, what = _path_of(unit.name), unit.value(section, "Options").split(","), ""
    with suppress(ValueError):  # a specifier that only systemd knows
        what = expand(unit.value(section, "What"), unit.name, host)
    if tagged := _TAGGED.fullmatch(what):
        what = f"/dev/disk/by-{tagged[1].lower()}/{tagged[2]}"
    is_device = what.startswith("/dev/") and what.split("/")[2] != "shm"
    pulled_in = [
        name for key in ("Requires", "Wants", "BindsTo") for name, *_ in unit.names("Unit", key, host)
    ]
    for name, links in index.pulled_in.items():  # systemd-cryptsetup-generator(8) extends the device's unit
        if name == unit.name or (name.endswith(".device") and _path_of(name) == what):
            pulled_in += [other for _, other in links]
    has_maker = any(name.endswith(".service") and not name.startswith(_CREATE_NOTHING) for name in pulled_in)
    is_view = not {"ro", "bind", "rbind"}.isdisjoint(options) or unit.value(section, "Type") in _NO_STORAGE
    settings = MountSettings(
        writes_to="" if is_view else what or "its file system",
        where=path if section == "Mount" else "",
        device=what if is_device and {"bind", "rbind"}.isdisjoint(options) else "",
        is_read_only="ro" in options,
        is_on_demand=has_maker or any(one.startswith("x-systemd.device-timeout=") for one in options),
    )
    return settings if path else None


def _path_of(unit: str) -> str:
    try:
        return "/" + unescape(unit.rpartition(".")[0]).lstrip("/")
    except ValueError:
        return ""
