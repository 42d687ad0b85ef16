# SPDX-License-Identifier: LGPL-2.1-or-later
"""Makes a service inert at the end of a lease, in place of a kill (docs/safety.md, 3.23)."""

import asyncio
import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.config.ocf import is_resource
from synod.host.paths import Paths
from synod.host.systemd import cgroup
from synod.host.systemd.manager import Manager
from synod.host.systemd.stop_commands import command_programs, may_freeze
from synod.host.systemd.unitstate import UnitState
from synod.loop.tasks import spawn

_DEVICE_PROGRAMS: Final = frozenset((
    *("vgchange", "lvchange", "lvm", "cryptsetup", "systemd-cryptsetup", "iscsiadm", "kpartx"),
    *("dmsetup", "multipath", "pvscan", "vgscan", "udevadm", "sleep", "true"),
    *("LVM-activate", "LVM", "crypt", "iscsi"),
))  # fmt: skip
"""The programs and OCF agents that only make a block device appear on their own node, or wait for it."""


class Freezer:
    """Freezes and thaws services. The next agent finds the frozen ones in the kernel."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._inert: dict[UnitName, str] = {}
        """The control group of each inert unit; "" if it has no frozen process."""

    def is_inert(self, state: UnitState) -> bool:
        """Return ``LocalUnit.is_inert``. A state from a signal may lack the control group."""
        if state.control_group and cgroup.has_frozen_processes(state.control_group):
            self._inert[state.unit] = state.control_group
        return state.unit in self._inert

    async def freeze(self, unit: UnitName, properties: Mapping[str, Any]) -> bool:
        """Make a unit inert, if that is possible, and return whether it is."""
        if unit in self._inert:
            return True
        with suppress(OSError, ValueError):
            if (programs := self._programs(unit, properties)) and programs <= _DEVICE_PROGRAMS:
                self._inert[unit] = ""
            elif may_freeze(properties):
                await self.freeze_group(unit, properties["ControlGroup"])
        return unit in self._inert

    async def freeze_group(self, unit: UnitName, group: str) -> bool:
        """Like freeze(), for a service that is known to consist of nothing but processes."""
        with suppress(OSError):
            if unit not in self._inert:
                if group:
                    await asyncio.to_thread(cgroup.freeze_processes, group)
                self._inert[unit] = group
                spawn(self._sync())
        return unit in self._inert

    def _programs(self, unit: UnitName, properties: Mapping[str, Any]) -> set[str]:
        if not is_resource(unit):
            return command_programs(properties) - {"synod-teardown"}
        saved = json.loads(Paths.from_environment().resource_saved(unit).read_bytes())  # see ocf/saved.py
        return {saved["program"].rpartition("/")[2]}

    async def _sync(self) -> None:
        """Write back what a successor would otherwise lack. A hung disk must not block the agent's exit."""
        with suppress(SynodError):  # an earlier sync is still waiting
            await self._manager.run_transient(UnitName("synod-sync.service"), "/bin/sync")

    def thaw(self, unit: UnitName, *, kills: bool) -> None:
        """Execute ThawUnit."""
        with suppress(OSError):  # the engine repeats it
            if group := self._inert.get(unit):
                cgroup.thaw_processes(group, kills=kills)
            self._inert.pop(unit, None)
