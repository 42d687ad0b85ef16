# SPDX-License-Identifier: LGPL-2.1-or-later
"""What of a CIB has no counterpart here: found by looking for what was not used."""

from collections.abc import Container, Iterator
from dataclasses import dataclass
from typing import Final

from synod.importers.cib.parse.document import Element

_COUNTED: Final = (
    "nvpair", "op", "rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket", "fencing-level", "alert",
    "acl_role",
)  # fmt: skip
"""Elements that say something of their own."""
_SHOWN: Final = {
    "op": "operation", "rsc_location": "location", "rsc_colocation": "colocation", "rsc_order": "order",
    "rsc_ticket": "ticket", "fencing-level": "fencing level", "acl_role": "access rule",
}  # fmt: skip
_OWNERS: Final = {
    "primitive": "", "group": "", "clone": "", "master": "", "bundle": "", "template": "", "node": "",
    "crm_config": "cluster", "rsc_defaults": "defaults of resources",
    "op_defaults": "defaults of operations",
}  # fmt: skip
_HARMLESS: Final = ("cluster", "defaults of resources", "defaults of operations")
"""Whose values can be shown: parameters of agents may be passwords."""
_INFORMATIVE: Final = (
    "dc-version", "cluster-infrastructure", "cluster-name", "have-watchdog", "last-lrm-refresh",
)  # fmt: skip
"""Properties that configure nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dropped:
    """One feature without a counterpart."""

    line: int
    what: str
    hint: str = ""


def leftovers(configuration: Element, used: Container[int]) -> Iterator[Dropped]:
    """Yield what nothing was made of; elements that were used are known by identity."""
    for element, owner in _owned(configuration, ""):
        if element.tag in _COUNTED and id(element) not in used:
            name = element.get("name") or element.id
            if element.tag != "nvpair":
                name = f"{_SHOWN.get(element.tag, element.tag)} {name}"
            elif owner in _HARMLESS:
                if name in _INFORMATIVE:
                    continue
                name = f"{name}={element.get('value')}"
            yield Dropped(line=element.line, what=f"{owner}: {name}" if owner else name)


def _owned(element: Element, owner: str) -> Iterator[tuple[Element, str]]:
    """Yield all elements with the resource, node or section that they are about."""
    if element.tag in _OWNERS:
        owner = _OWNERS[element.tag] or element.get("uname") or element.id
    for child in element.children:
        yield child, owner
        yield from _owned(child, owner)
