# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses untrusted XML into elements with line numbers.

Rejects document types, entities, and input of more than 256 MiB, 10 million elements or 100 levels.
"""

import codecs
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from xml.parsers import expat

from synod.base.errors import ConfigError

SIZE_MAX: Final = 256 << 20
ELEMENTS_MAX: Final = 10_000_000
DEPTH_MAX: Final = 100
_HEAD_BYTES: Final = 4096
"""How much of a file is searched for the signs of another format."""
_TEXT_FORMATS: Final = (
    (rb"^(Cluster Name|Resources|Corosync Nodes):|^ *Resource: |^pcs ", "pcs config", "pcs cluster cib"),
    (rb"^(node|primitive|property|group|clone|ms) ", "crm configure show", "cibadmin --query"),
)
"""A pattern for a configuration in text, the command that prints it, and the command that prints XML."""


class ExcessError(ValueError):
    """The input exceeds a size limit. The message begins with the line number."""


class Element:
    """An XML element. Text between elements is dropped, because it has no meaning in a CIB."""

    __slots__ = ("attributes", "children", "line", "tag")

    def __init__(
        self, tag: str, attributes: dict[str, str], children: "list[Element] | None" = None, line: int = 0
    ) -> None:
        """Create an element. ``line`` is 0 for an element that is not in the file."""
        self.tag = tag
        self.attributes = attributes
        self.children: list[Element] = children if children is not None else []
        self.line = line

    def get(self, name: str) -> str | None:
        """Return an attribute."""
        return self.attributes.get(name)

    @property
    def id(self) -> str:
        """The ``id`` attribute, or "" if there is none."""
        return self.attributes.get("id", "")

    def all(self, *tags: str) -> "Iterator[Element]":
        """Yield the children that have any of these tags."""
        return (child for child in self.children if child.tag in tags)

    def first(self, *tags: str) -> "Element | None":
        """Return the first child that has any of these tags."""
        return next(self.all(*tags), None)

    def walk(self) -> "Iterator[Element]":
        """Yield this element and all its descendants, in document order."""
        yield self
        for child in self.children:
            yield from child.walk()


def read(path: Path) -> Element:
    """Read a CIB file and return its root element.

    Raises:
        ConfigError: the file is not a valid CIB. The message begins with the file and, if known, the line.
        OSError: the file cannot be read.
    """
    with path.open("rb") as file:
        data = file.read(SIZE_MAX + 1)
    if len(data) > SIZE_MAX:
        raise ConfigError(f"{path}: larger than {SIZE_MAX >> 20} MiB")
    try:
        root = parse(data)
    except expat.ExpatError as error:
        head = data[:_HEAD_BYTES].strip()
        if head and not head.removeprefix(codecs.BOM_UTF8).startswith(b"<"):
            raise ConfigError(f"{path}:{error.lineno}: {_other_format(head)}") from None
        reason = expat.errors.messages.get(error.code, str(error))
        raise ConfigError(f"{path}:{error.lineno}: invalid XML: {reason}") from None
    except LookupError as error:
        raise ConfigError(f"{path}:1: invalid XML: {error}") from None
    except ValueError as error:
        raise ConfigError(f"{path}:{error}") from None
    if root.tag != "cib":
        raise ConfigError(f"{path}:{root.line}: <{root.tag}> is not a CIB; run: cibadmin --query")
    return root


def _other_format(head: bytes) -> str:
    for pattern, source, command in _TEXT_FORMATS:
        if re.search(pattern, head, re.MULTILINE):
            return f"this looks like the output of '{source}', not XML; run: {command} >cib.xml"
    return "this is not the XML of a CIB; run: cibadmin --query >cib.xml"


def parse(data: bytes) -> Element:
    """Parse a document and return its root element.

    Raises ExpatError for invalid XML, and ValueError, starting with the line number, for rejected input.
    """
    parser = expat.ParserCreate()
    root = Element("", {})
    stack, count = [root], 0

    def start(tag: str, attributes: dict[str, str]) -> None:
        nonlocal count
        count += 1
        line = parser.CurrentLineNumber
        if count > ELEMENTS_MAX or len(stack) > DEPTH_MAX:
            raise ExcessError(f"{line}: more than {ELEMENTS_MAX} elements or {DEPTH_MAX} levels")
        element = Element(tag, attributes, None, line)
        stack[-1].children.append(element)
        stack.append(element)

    def end(_: str) -> None:
        stack.pop()

    def refuse(*_: object) -> None:
        raise ValueError(f"{parser.CurrentLineNumber}: a document type or entity is not allowed")

    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.StartDoctypeDeclHandler = refuse
    parser.EntityDeclHandler = refuse
    parser.Parse(data, True)
    return root.children[0]
