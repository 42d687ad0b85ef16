# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of the translation of a CIB: the units with their keys, and the elements that were used."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from synod.base.errors import ConfigError
from synod.early.address.owner import KEY
from synod.importers.cib.parse.document import Element
from synod.importers.result import Remark, Result
from synod.planner.core.facts import Role

_HEADER: Final = "# Made by synodctl import cib."
_KEYS_OF_ROLE: Final = frozenset(("Requires", "After", "ColocateWith"))
"""How the template of a promoted role depends on the unit of its resource. BindsTo= includes Requires=."""


@dataclass(slots=True, kw_only=True)
class Translation(Result):
    """The result of a translation, and its bookkeeping of resources and elements."""

    file: str
    """The name of the CIB's file."""
    nodes: dict[str, str] = field(default_factory=dict)
    """The name of a node in Pacemaker -> its name in Synod."""
    fenced_nodes: list[str] = field(default_factory=list)
    """The nodes that get a fence device, by their names in Synod."""
    has_witness: bool = False
    """Whether the report asks for a witness."""
    shared_tickets: list[str] = field(default_factory=list)
    """The tickets of booth, which no command grants."""
    units: dict[str, dict[str, list[str]]] = field(default_factory=dict)
    """Unit -> key of [X-Synod] -> values."""
    sections: dict[str, list[str]] = field(default_factory=dict)
    """Unit -> the lines of its other sections, with their headers."""
    incomplete_units: set[str] = field(default_factory=set)
    stopped: set[str] = field(default_factory=set)
    """The units whose resources Pacemaker would not start."""
    origins: dict[str, Element] = field(default_factory=dict)
    """Unit -> the element of its resource."""
    names: dict[str, list[str]] = field(default_factory=dict)
    """Resource -> its units. A group or clone maps to the units of its members."""
    primaries: dict[str, list[str]] = field(default_factory=dict)
    """Promotable resource -> the units that represent its promoted role, one for each member."""
    bases: dict[str, str] = field(default_factory=dict)
    """The unit of a promoted role -> the unit of its resource."""
    owners: dict[str, str] = field(default_factory=dict)
    """The unit of an address -> the unit that has it in Address=, and starts it."""
    copies: dict[str, list[list[str]]] = field(default_factory=dict)
    """Globally unique clone, or a resource in it -> the units of each instance."""
    used: set[int] = field(default_factory=set)
    """The id() of each element that was translated or already reported."""
    influence: dict[str, dict[bool, Element]] = field(default_factory=dict)
    """Unit -> each influence value of its colocations -> an element that sets this value."""

    def say(self, unit: str, key: str, *values: str) -> None:
        """Add values to a key of a unit, except for those that the key already has."""
        for value in values:
            known = self.units.setdefault(unit, {}).setdefault(key, [])
            if value not in known:
                known.append(value)

    def of(self, resource: str, role: Role = Role.UNKNOWN) -> list[str]:
        """Return the units of a resource, or those that represent its promoted role."""
        if role is Role.PROMOTED:
            return self.primaries.get(resource, [])
        return self.names.get(resource, [])

    def listed(self, unit: str, *keys: str) -> list[str]:
        """Return the units that these keys of a unit name, without their numbers of instances."""
        names = [name.partition("+")[0] for key in keys for name in self.units[unit].get(key, ())]
        if KEY in self.units[unit] and not {"Requires", "After"}.isdisjoint(keys):
            names += [address for address, owner in self.owners.items() if owner == unit]
        is_implied = unit in self.bases and not _KEYS_OF_ROLE.isdisjoint(keys)
        return [self.bases[unit], *names] if is_implied else names

    def reach(self, unit: str, *keys: str) -> dict[str, None]:
        """Return a unit, and the units that it names in these keys, directly or through other units."""
        found, queue = {unit: None}, [unit]
        while queue:
            new = [name for name in self.listed(queue.pop(), *keys) if name not in found]
            found |= dict.fromkeys(new)
            queue += new
        return found

    def heads(self, units: list[str], key: str) -> list[str]:
        """Return those of a group's units that name no other of them in ``key``: usually the first."""
        return [unit for unit in units if set(units).isdisjoint(self.listed(unit, key))]

    def tails(self, units: list[str], key: str) -> list[str]:
        """Return those of a group's units that no other of them names in ``key``: usually the last."""
        named = {name for unit in units for name in self.listed(unit, key)}
        return [unit for unit in units if unit not in named]

    def tick(self, *elements: Element) -> None:
        """Mark elements as used, so that they are not reported as dropped."""
        self.used.update(map(id, elements))

    def change(self, element: Element, what: str, hint: str) -> None:
        """Report a feature that was translated to something with a different meaning."""
        self.tick(element)
        self.changed.append(Remark(file=self.file, line=element.line, what=what, hint=hint))

    def drop(self, element: Element, what: str, hint: str = "") -> None:
        """Report a feature that cannot be translated."""
        self.tick(element)
        self.dropped.append(Remark(file=self.file, line=element.line, what=what, hint=hint))

    def drop_all(self, element: Element, what: str, hint: str) -> None:
        """Report an element and all its descendants as a single dropped feature."""
        self.tick(*element.walk())
        self.drop(element, what, hint)

    def leave(self, element: Element, what: str, hint: str, units: Iterable[str] = ()) -> None:
        """Report an element as left to the administrator. No command will start ``units``."""
        self.tick(*element.walk())
        self.incomplete.append(Remark(file=self.file, line=element.line, what=what, hint=hint))
        self.incomplete_units.update(units)

    def error(self, element: Element, text: str) -> ConfigError:
        """Return an error at the line of an element."""
        return ConfigError(f"{self.file}:{element.line}: {text}")

    def add_private(self, path: str, text: str) -> None:
        """Add a file that only root may read."""
        self.files[path] = text
        self.private.add(path)

    def finish(self) -> None:
        """Add the files of the units, and sort the report."""
        files = {}
        for unit, keys in sorted(self.units.items()):
            if unit in self.owners and not keys:
                continue
            lines = self.sections.get(unit, [])
            # A mount and its annotation share a file, so that no node has the mount without its gate.
            is_whole = "[Mount]" in lines or (unit.endswith(".target") and "[Unit]" in lines)
            name = unit if is_whole else f"{unit}.d/50-cib.conf"
            annotation = [f"{key}={' '.join(values)}" for key, values in sorted(keys.items())]
            files[f"etc/systemd/system/{name}"] = file_text([*lines, "[X-Synod]", *annotation])
        self.files = files | self.files
        self.normalize()


def file_text(lines: Iterable[str]) -> str:
    """Join the lines of a file, below the header."""
    return "".join(f"{line}\n" for line in (_HEADER, *lines))
