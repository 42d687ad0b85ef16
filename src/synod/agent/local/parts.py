# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds and watches the parts of this node's exclusive units (docs/safety.md, 2.6).

The generator lists the parts by name or by template. The instances of a template are known only to PID 1,
which may load a new instance at any time. So an instance is watched from its first job, and every fresh read
of a unit also lists the loaded instances.
"""

from collections.abc import Collection, Mapping

from synod.base.ids import UnitName
from synod.early.unit_names import split_name
from synod.host.systemd.manager import Manager


class Parts:
    """The relation between exclusive units and their parts. A part's *owners* are those units."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._table: Mapping[UnitName, tuple[str, ...]] = {}
        self._listed: dict[str, list[UnitName]] = {}
        """The inverse of ``_table``."""
        self._watched: dict[UnitName, dict[UnitName, None]] = {}
        """For each owner, the parts that are watched."""
        self.umbrellas: Collection[UnitName] = ()
        """The units that run nothing but their parts."""

    def load(self, table: Mapping[UnitName, tuple[str, ...]], umbrellas: Collection[UnitName]) -> None:
        """Replace the table, which has the form of Generated.parts()."""
        known = [part for parts in self._watched.values() for part in parts]
        self._table, self.umbrellas, self._listed, self._watched = table, umbrellas, {}, {}
        for part, owners in table.items():
            for owner in owners:
                self._listed.setdefault(owner, []).append(part)
        for part in known:
            if not self.add(part):
                self._manager.unwatch(part)

    def owners(self, unit: UnitName) -> list[UnitName]:
        """List the exclusive units that a unit is a part of."""
        if not self._table:
            return []
        name = split_name(unit)
        template = UnitName(f"{name.prefix}@.{name.suffix}") if name.instance else unit
        owners = self._table.get(unit, self._table.get(template, ()))
        return [UnitName(owner.replace("%i", name.instance or "")) for owner in owners]

    def add(self, unit: UnitName) -> bool:
        """Watch a unit if it is a part, and return whether it is."""
        owners = self.owners(unit)
        for owner in owners:
            self._watched.setdefault(owner, {})[unit] = None
            self._manager.watch(unit)
        return bool(owners)

    def of(self, owner: UnitName) -> list[UnitName]:
        """List the watched parts of a unit."""
        return sorted(self._watched.get(owner, ()))

    def may_have(self, owner: UnitName) -> bool:
        """Whether the table has a part for this unit."""
        return bool(self._names(owner))

    async def find(self, owner: UnitName) -> list[UnitName]:
        """Watch and list all parts of a unit. Raises the errors of Bus.call()."""
        names = self._names(owner)
        patterns = [name.replace("@.", "@*.") for name in names if "@." in name]
        loaded = [row.unit for row in await self._manager.list_units(patterns)] if patterns else []
        for name in (*(name for name in names if "@." not in name), *loaded):
            self.add(name)
        return self.of(owner)

    def _names(self, owner: UnitName) -> list[UnitName]:
        """List the parts of a unit. A template stands for all of its instances."""
        if not self._table:
            return []
        name = split_name(owner)
        paired = self._listed.get(f"{name.prefix}@%i.{name.suffix}", ()) if name.instance else ()
        instances = (UnitName(part.replace("@.", f"@{name.instance}.")) for part in paired)
        return [*self._listed.get(owner, ()), *instances]
