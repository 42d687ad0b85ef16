# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs synod-disks.service while this node has annotated mounts, and translates its reports."""

import logging
from collections.abc import Iterable, Mapping
from typing import Final

from synod.api.parameters import SeenDisk
from synod.api.replies import WatchedMount
from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.config.mounts import MountSettings
from synod.engine.protocol.events import DiskSeen, DisksSeen
from synod.host.systemd.manager import Manager
from synod.loop.tasks import spawn
from synod.model.disks import TEXT_LENGTH_MAX, Disk
from synod.model.spec import UnitSpec

SERVICE: Final = UnitName("synod-disks.service")

_logger = logging.getLogger(__name__)


class DiskService:
    """The agent's side of synod-disks.service."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._mounts: Mapping[UnitName, MountSettings] = {}
        self.watched: list[WatchedMount] = []
        """The reply to each report."""

    def load(self, specs: Iterable[UnitSpec], mounts: Mapping[UnitName, MountSettings]) -> None:
        """Replace this node's annotations, and the settings of the mounts among them."""
        had_mounts, self._mounts = bool(self.watched), mounts
        self.watched = [_watched(spec, mounts[spec.unit]) for spec in specs if spec.unit in mounts]
        if self.watched or had_mounts:
            spawn(self._inform())

    async def _inform(self) -> None:
        try:
            if not self.watched:
                await self._manager.stop_unit(SERVICE)
            elif (await self._manager.start_unit(SERVICE, "fail")).result == "done":
                await self._manager.reload_unit(SERVICE, "fail")
        except SynodError as error:
            _logger.warning("Cannot pass the mounts to %s: %s", SERVICE, error)

    def event(self, disks: Iterable[SeenDisk]) -> DisksSeen:
        """Return the engine's event for a report. It leaves out what the service saw with older settings."""
        found = []
        for one in disks:
            unit = UnitName(one["unit"])
            if unit not in self._mounts or one["path"] not in ("", self._mounts[unit].device):
                continue
            disk = Disk(
                unit=unit,
                path=_text(one["path"]),
                size_bytes=one["size_bytes"],
                name=_text(one["name"]),
                identity=_text(one["identity"]),
                user=_text(one["user"]),
                fault=_text(one["fault"]),
                is_on_demand=self._mounts[unit].is_on_demand,
            )
            found.append(DiskSeen(disk=disk, is_hung=one["is_hung"], has_just_failed=one["has_just_failed"]))
        return DisksSeen(disks=tuple(found))


def _watched(spec: UnitSpec, mount: MountSettings) -> WatchedMount:
    return {
        "unit": spec.unit,
        "where": mount.where,
        "device": mount.device,
        "is_read_only": mount.is_read_only,
        "interval_usec": spec.health_interval_usec if spec.has_checks_on else 0,
        "timeout_usec": spec.health_timeout_usec,
        "threshold": spec.health_threshold,
    }


def _text(text: str) -> str:
    """Make a text fit for the log and for terminals. Any user can choose the name of a process."""
    return "".join(one if one.isprintable() else "?" for one in text[:TEXT_LENGTH_MAX])
