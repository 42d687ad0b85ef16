# SPDX-License-Identifier: LGPL-2.1-or-later
"""Resolves ``id-ref`` attributes, with which an element refers to another element."""

from synod.importers.cib.parse.document import Element


def resolve(configuration: Element) -> None:
    """Replace each element that has an ``id-ref`` by the element to which it refers."""
    if not any("id-ref" in element.attributes for element in configuration.walk()):
        return
    by_id = {
        element.id: element
        for element in configuration.walk()
        if element.id and element.tag != "resource_ref"
    }
    for element in list(configuration.walk()):
        element.children = [_target(child, by_id) for child in element.children]


def _target(element: Element, by_id: dict[str, Element]) -> Element:
    target = by_id.get(element.get("id-ref") or "")
    if target is None or target.tag != element.tag:
        return element
    name = element.get("name")
    if name is None:
        return target
    return Element(target.tag, {**target.attributes, "name": name}, target.children, element.line)
