# SPDX-License-Identifier: LGPL-2.1-or-later
"""What constraints name: resources, templates, tags, and sets of these."""

from collections.abc import Mapping
from dataclasses import dataclass

from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import Inventory
from synod.importers.cib.parse.rules import is_true


@dataclass(frozen=True, slots=True, kw_only=True)
class Set:
    """Some resources of a constraint, with what it says of them."""

    id: str
    members: tuple[str, ...]
    attributes: Mapping[str, str]

    @property
    def is_sequential(self) -> bool:
        """Whether the order of the members counts."""
        return is_true(self.attributes.get("sequential"), default=True)

    @property
    def is_chained(self) -> bool:
        """Whether other sets are ordered with one end only; that has to be said."""
        return is_true(self.attributes.get("sequential"))


class Names:
    """Resolves names; unknown ones are noted, for the report."""

    def __init__(self, configuration: Element, inventory: Inventory) -> None:
        """Index what histories and tags call things."""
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
        """Return the resource that a name stands for; for an instance known by its history, its clone."""
        if name in self.inventory.all:
            return name
        one = self._histories.get(name or "")
        return one.top.facts.id if one is not None else None

    def resources(self, name: str | None, line: int) -> list[str]:
        """Return the resources that a name stands for: one, or those of a template or tag."""
        found = self.resource(name)
        if found is not None:
            return [found]
        listed = [self.resource(member) for member in self._lists.get(name or "", ())]
        if not listed:
            self.unknown.setdefault(name or "", line)
        return [member for member in listed if member is not None]

    def is_list(self, name: str | None) -> bool:
        """Return whether a name is that of a template or tag."""
        return self.resource(name) is None and name in self._lists

    def sets(self, element: Element) -> list[Set]:
        """Return the sets of a constraint; none if one of them names something unknown."""
        found = []
        for one in element.all("resource_set"):
            members = [self.resources(ref.id, one.line) for ref in one.all("resource_ref")]
            if not all(members):
                return []
            found.append(Set(id=one.id, members=tuple(name for names in members for name in names),
                             attributes=one.attributes))  # fmt: skip
        return found

    def as_sets(self, element: Element, *sides: tuple[str, str, str]) -> list[Set]:
        """Turn a constraint that names a template or tag into one between sets.

        Each side is the attribute that names a resource, the one that says more of it, and what that is
        called in a set.
        """
        if not any(self.is_list(element.get(name)) for name, _, _ in sides):
            return []
        if (
            all(self.is_list(element.get(name)) for name, _, _ in sides)
            and len(sides) > 1
            and sides[0][0] == "rsc"
        ):
            return []  # two lists cannot be colocated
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
