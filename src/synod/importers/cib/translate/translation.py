# SPDX-License-Identifier: LGPL-2.1-or-later
"""The result of translating a CIB: units with their keys, commands, and dropped features."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from synod.importers.cib.parse.document import Element
from synod.importers.cib.translate.unsupported import Dropped
from synod.planner.core.facts import Role


@dataclass(slots=True, kw_only=True)
class Translation:
    """The result of a translation, and its bookkeeping of resources and elements."""

    units: dict[str, dict[str, list[str]]] = field(default_factory=dict)
    """Unit -> key of [X-Synod] -> values."""
    commands: list[str] = field(default_factory=list)
    dropped: list[Dropped] = field(default_factory=list)
    names: dict[str, list[str]] = field(default_factory=dict)
    """Resource -> its units. A group or clone maps to the units of its members."""
    primaries: dict[str, str] = field(default_factory=dict)
    """Promotable resource -> the unit that represents its promoted role."""
    used: set[int] = field(default_factory=set)
    """The id() of each element that was translated or already reported."""
    influence: dict[str, dict[bool, Element]] = field(default_factory=dict)
    """Unit -> each influence value of its colocations -> an element that sets this value."""

    def say(self, unit: str, key: str, value: str) -> None:
        """Add a value to a key of a unit, unless the key already has that value."""
        values = self.units.setdefault(unit, {}).setdefault(key, [])
        if value not in values:
            values.append(value)

    def of(self, resource: str, role: Role = Role.UNKNOWN) -> list[str]:
        """Return the units of a resource, or the unit that represents its promoted role."""
        if role is Role.PROMOTED:
            return [self.primaries[resource]] if resource in self.primaries else []
        return self.names.get(resource, [])

    def tick(self, *elements: Element) -> None:
        """Mark elements as used, so that they are not reported as dropped."""
        self.used.update(map(id, elements))

    def drop(self, element: Element, what: str, hint: str = "") -> None:
        """Report a feature that cannot be translated."""
        self.tick(element)
        self.dropped.append(Dropped(line=element.line, what=what, hint=hint))

    def drop_all(self, element: Element, what: str, hint: str) -> None:
        """Report an element and all its descendants as a single dropped feature."""
        self.tick(*element.walk())
        self.dropped.append(Dropped(line=element.line, what=what, hint=hint))

    def files(self) -> dict[str, str]:
        """Return the drop-ins: path -> text."""
        return {
            f"etc/systemd/system/{unit}.d/50-cib.conf": "".join(_lines(keys.items()))
            for unit, keys in sorted(self.units.items())
        }


def _lines(keys: Iterable[tuple[str, list[str]]]) -> Iterable[str]:
    yield "# Made by synodctl import cib.\n[X-Synod]\n"
    yield from (f"{key}={' '.join(values)}\n" for key, values in sorted(keys))
