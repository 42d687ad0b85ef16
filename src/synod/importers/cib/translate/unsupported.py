# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the features of a CIB that were not translated, by looking for unused elements."""

from collections.abc import Iterator
from typing import Final

from synod.importers.cib.parse.document import Element
from synod.importers.cib.translate.translation import Translation

_COUNTED: Final = (
    "nvpair",
    "op",
    "rsc_location",
    "rsc_colocation",
    "rsc_order",
    "rsc_ticket",
    "fencing-level",
    "alert",
    "acl_role",
)
"""The elements that configure a feature, as opposed to containers of other elements."""
_SHOWN: Final = {
    "op": "operation",
    "rsc_location": "location",
    "rsc_colocation": "colocation",
    "rsc_order": "order",
    "rsc_ticket": "ticket",
    "fencing-level": "fencing level",
    "acl_role": "access rule",
}
_OWNERS: Final = {
    "primitive": "",
    "group": "",
    "clone": "",
    "master": "",
    "bundle": "",
    "template": "",
    "node": "",
    "crm_config": "cluster",
    "rsc_defaults": "defaults of resources",
    "op_defaults": "defaults of operations",
}
_HARMLESS: Final = ("cluster", "defaults of resources", "defaults of operations")
"""The sections whose values may be printed. Parameters of agents may be passwords."""
_INFORMATIVE: Final = (
    "dc-version",
    "cluster-infrastructure",
    "cluster-name",
    "have-watchdog",
    "last-lrm-refresh",
)
"""Cluster properties that are only informational."""


def drop_leftovers(configuration: Element, result: Translation) -> None:
    """Report the features whose elements were not used as dropped."""
    for element, owner in _owned(configuration, ""):
        if element.tag in _COUNTED and id(element) not in result.used:
            name = element.get("name") or element.id
            is_monitor = (element.tag, name) == ("op", "monitor")
            if element.tag != "nvpair":
                name = f"{_SHOWN.get(element.tag, element.tag)} {name}"
            elif owner in _HARMLESS:
                if name in _INFORMATIVE:
                    continue
                name = f"{name}={element.get('value')}"
            hint = "see HealthCheck= in synod-unit(5)" if is_monitor else ""
            result.drop(element, f"{owner}: {name}" if owner else name, hint)


def _owned(element: Element, owner: str) -> Iterator[tuple[Element, str]]:
    """Yield all descendants, each with the name of the resource, node or section that owns it."""
    if element.tag in _OWNERS:
        owner = _OWNERS[element.tag] or element.get("uname") or element.id
    for child in element.children:
        yield child, owner
        yield from _owned(child, owner)
