# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the files that go with a CIB: corosync.conf(5), and booth.conf as described in boothd(8).

Both become elements, like the CIB. A setting is an element whose tag is its key, with the attribute
``value``. A section of corosync.conf, and a ticket of booth.conf, has its settings as children.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from synod.base.errors import ConfigError
from synod.importers.cib.parse.document import DEPTH_MAX, Element
from synod.importers.result import Remark

SIZE_MAX: Final = 1 << 20
"""In bytes. The files of the largest clusters have a hundredth of this."""
DEFAULTS: Final = "__defaults__"
"""The ticket of booth.conf whose settings apply to the later ones."""
_KEY: Final = r"([\w.-]{1,255})"
_OF_BOOTH: Final = re.compile(
    r"transport|port|name|authfile|enable-authfile|maxtimeskew|debug|ticket"
    r"|(site|arbitrator)(-user|-group)?"
)
_OF_TICKETS: Final = (
    "expire",
    "acquire-after",
    "renewal-freq",
    "timeout",
    "retries",
    "weights",
    "before-acquire-handler",
    "attr-prereq",
    "mode",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Companion:
    """A parsed file."""

    file: str
    top: Element

    def find(self, *tags: str) -> list[Element]:
        """Return the settings or sections at a path such as ("totem", "token")."""
        found = [self.top]
        for tag in tags:
            found = [child for one in found for child in one.all(tag)]
        return found

    def number(self, setting: Element) -> int:
        """Return the value of a setting. Raises ConfigError unless it is a whole number."""
        if not re.fullmatch(r"[0-9]{1,10}", value_of(setting)):
            raise self.error(setting, f"{setting.tag} is not a whole number; correct it")
        return int(value_of(setting))

    def error(self, element: Element, text: str) -> ConfigError:
        """Return an error at the line of an element."""
        return ConfigError(f"{self.file}:{element.line}: {text}")

    def remark(self, element: Element, what: str, hint: str = "") -> Remark:
        """Return a remark at the line of an element."""
        return Remark(file=self.file, line=element.line, what=what, hint=hint)


def value_of(setting: Element | None) -> str:
    """Return the value of a setting; "" for a section or None."""
    return (setting.get("value") if setting is not None else None) or ""


def read_corosync(path: Path) -> Companion:
    """Read corosync.conf. Raises ConfigError with the line, or OSError."""
    found = Companion(file=str(path), top=Element("", {}, line=1))
    stack = [found.top]
    for number, line in _lines(path):
        if line == "}" and len(stack) > 1:
            stack.pop()
        elif (section := re.fullmatch(_KEY + r"\s*\{", line)) and len(stack) <= DEPTH_MAX:
            stack[-1].children.append(Element(section[1], {}, line=number))
            stack.append(stack[-1].children[-1])
        elif setting := re.fullmatch(_KEY + r"\s*:\s*(.*)", line):
            stack[-1].children.append(Element(setting[1], {"value": setting[2]}, line=number))
        else:
            raise ConfigError(
                f"{path}:{number}: write 'KEY: VALUE', 'SECTION {{' or '}}'; see corosync.conf(5)"
            )
    if len(stack) > 1:
        raise found.error(stack[-1], f"the section {stack[-1].tag} is not closed; add '}}'")
    if not any(one.children for one in found.find("totem")):
        raise found.error(found.top, "there is no section totem; specify corosync.conf")
    return found


def read_booth(path: Path) -> Companion:
    """Read booth.conf. Raises ConfigError with the line, or OSError."""
    found = Companion(file=str(path), top=Element("", {}, line=1))
    ticket: Element | None = None
    for number, line in _lines(path):
        setting = re.fullmatch(
            _KEY + r"""\s*=\s*(?:"([^"]+)"\s*|'([^']+)'\s*|([^\s#"'][^#]*))(?:#.*)?""", line
        )
        if setting is None:
            raise ConfigError(f"{path}:{number}: write KEY = VALUE; see boothd(8)")
        value = (setting[2] or setting[3] or setting[4]).strip()
        element = Element(setting[1], {"value": value}, line=number)
        if _OF_BOOTH.fullmatch(element.tag):
            found.top.children.append(element)
            ticket = element if element.tag == "ticket" else ticket
        elif element.tag not in _OF_TICKETS:
            raise found.error(element, f"{element.tag} is no setting of boothd(8); correct or remove it")
        elif ticket is not None:
            ticket.children.append(element)
        else:
            raise found.error(element, f"{element.tag} precedes the first ticket; move it below one")
    if not found.find("site"):
        raise found.error(found.top, "there is no site; specify booth.conf")
    _require_distinct(found, [*found.find("site"), *found.find("arbitrator")])
    _require_distinct(found, [one for one in found.find("ticket") if value_of(one) != DEFAULTS])
    return found


def _require_distinct(booth: Companion, settings: list[Element]) -> None:
    firsts: dict[str, Element] = {}
    for one in sorted(settings, key=lambda one: one.line):
        if (first := firsts.setdefault(value_of(one), one)) is not one:
            raise booth.error(one, f"this {one.tag} repeats line {first.line}; remove either")


def _lines(path: Path) -> Iterator[tuple[int, str]]:
    """Yield the lines that are neither empty nor comments, stripped, with their numbers."""
    with path.open("rb") as file:
        data = file.read(SIZE_MAX + 1)
    if len(data) > SIZE_MAX:
        raise ConfigError(f"{path}: larger than {SIZE_MAX >> 20} MiB")
    for number, line in enumerate(data.decode(errors="replace").split("\n"), 1):
        if line.strip() and not line.strip().startswith("#"):
            yield number, line.strip()
