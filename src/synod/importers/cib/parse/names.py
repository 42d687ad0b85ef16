# SPDX-License-Identifier: LGPL-2.1-or-later
"""Resolves the names in constraints: resources, templates, tags and resource sets."""

from collections.abc import Mapping
from dataclasses import dataclass

from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import Inventory
from synod.importers.cib.parse.rules import is_true


@dataclass(frozen=True, slots=True, kw_only=True)
class Set:
    """A resource set of a constraint, with its attributes."""

    id: str
    members: tuple[str, ...]
    attributes: Mapping[str, str]

    @property
    def is_sequential(self) -> bool:
        """Whether the order of the members matters; true by default."""
        return is_true(self.attributes.get("sequential"), default=True)

    @property
    def is_chained(self) -> bool:
        """Whether orders between sets use only the first or last member; needs explicit ``sequential``."""
        return is_true(self.attributes.get("sequential"))


class Names:
    """Resolves names, and records the unknown names for the import report."""

    def __init__(self, configuration: Element, inventory: Inventory) -> None:
        """Index the templates, the tags, and the names that operation histories use."""
        self.inventory = inventory
        self.unknown: dict[str, int] = {}
        """Name -> line of the constraint."""
        self._lists = dict(inventory.templates)
        section = configuration.first("tags")
        for tag in section.all("tag") if section is not None else ():
            self._lists.setdefault(tag.id, [ref.id for ref in tag.all("obj_ref")])
        self._histories = {
            one.facts.history_name: one for one in reversed(inventory.all.values()) if one.facts.history_name
        }

    def resource(self, name: str | None) -> str | None:
        """Return the id of the named resource, or None. An instance's history name yields its clone."""
        if name in self.inventory.all:
            return name
        one = self._histories.get(name or "")
        return one.top.facts.id if one is not None else None

    def resources(self, name: str | None, line: int) -> list[str]:
        """Return the named resource, or the members of a template or tag. Records an unknown name."""
        found = self.resource(name)
        if found is not None:
            return [found]
        listed = [self.resource(member) for member in self._lists.get(name or "", ())]
        if not listed:
            self.unknown.setdefault(name or "", line)
        return [member for member in listed if member is not None]

    def is_list(self, name: str | None) -> bool:
        """Return whether a name refers to a template or tag."""
        return self.resource(name) is None and name in self._lists

    def sets(self, element: Element) -> list[Set]:
        """Return the sets of a constraint, or an empty list if any set contains an unknown name."""
        found = []
        for one in element.all("resource_set"):
            members = [self.resources(ref.id, one.line) for ref in one.all("resource_ref")]
            if not all(members):
                return []
            found.append(
                Set(
                    id=one.id,
                    members=tuple(name for names in members for name in names),
                    attributes=one.attributes,
                )
            )
        return found

    def as_sets(self, element: Element, *sides: tuple[str, str, str]) -> list[Set]:
        """Convert a constraint that names a template or tag to resource sets; else return an empty list.

        Each side consists of three attribute names: the attribute that names the resource, the attribute
        with its role or action, and the name that the latter has in a set.
        """
        if not any(self.is_list(element.get(name)) for name, _, _ in sides):
            return []
        if (
            all(self.is_list(element.get(name)) for name, _, _ in sides)
            and len(sides) > 1
            and sides[0][0] == "rsc"
        ):
            return []  # two templates or tags cannot be colocated
        found = []
        for name, more, called in sides:
            text = element.get(more)
            attributes = {called: text} if text is not None else {}
            if self.is_list(element.get(name)):
                attributes["sequential"] = "false"
            members = self.resources(element.get(name), element.line)
            if not members:
                return []
            found.append(Set(id=element.get(name) or "", members=tuple(members), attributes=attributes))
        return found
