# SPDX-License-Identifier: LGPL-2.1-or-later
"""XML from somewhere else -> elements with line numbers, or one clear error.

Decides what is refused: document types and entities, more than 256 MiB, 10 million elements or 100 levels.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Final
from xml.parsers import expat

from synod.base.errors import ConfigError

SIZE_MAX: Final = 256 << 20
ELEMENTS_MAX: Final = 10_000_000
DEPTH_MAX: Final = 100


class ExcessError(ValueError):
    """A file asks for more than anybody has; the text begins with the line."""


class Element:
    """One element; text between elements means nothing in a CIB."""

    __slots__ = ("attributes", "children", "line", "tag")

    def __init__(
        self, tag: str, attributes: dict[str, str], children: "list[Element] | None" = None, line: int = 0
    ) -> None:
        """Make an element, with its children if they are known."""
        self.tag = tag
        self.attributes = attributes
        self.children: list[Element] = children if children is not None else []
        self.line = line

    def get(self, name: str) -> str | None:
        """Return an attribute."""
        return self.attributes.get(name)

    @property
    def id(self) -> str:
        """The attribute that nearly all elements have."""
        return self.attributes.get("id", "")

    def all(self, *tags: str) -> "Iterator[Element]":
        """Yield the children of some kinds."""
        return (child for child in self.children if child.tag in tags)

    def first(self, *tags: str) -> "Element | None":
        """Return the first child of some kinds."""
        return next(self.all(*tags), None)

    def walk(self) -> "Iterator[Element]":
        """Yield it and all below."""
        yield self
        for child in self.children:
            yield from child.walk()


def read(path: Path) -> Element:
    """Read a file.

    Raises:
        ConfigError: it is no CIB; the text begins with file and line.
        OSError: it cannot be read.
    """
    with path.open("rb") as file:
        data = file.read(SIZE_MAX + 1)
    if len(data) > SIZE_MAX:
        raise ConfigError(f"{path}: larger than {SIZE_MAX >> 20} MiB")
    try:
        root = parse(data)
    except expat.ExpatError as error:
        reason = expat.errors.messages.get(error.code, str(error))
        raise ConfigError(f"{path}:{error.lineno}: invalid XML: {reason}") from None
    except ValueError as error:
        raise ConfigError(f"{path}:{error}") from None
    if root.tag != "cib":
        raise ConfigError(f"{path}:{root.line}: <{root.tag}> is not a CIB; run: cibadmin --query")
    return root


def parse(data: bytes) -> Element:
    """Parse a document; a ValueError begins with the line of what is refused."""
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
