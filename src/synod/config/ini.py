# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the bytes of a unit or settings file into sections and assignments with line numbers.

Where systemd.syntax(7) is not specific, this module follows systemd's own parser, as observed with
systemd-analyze verify on version 252. That covers which bytes end a line, and when a backslash continues a
line. A blank line ends a continuation, but a comment does not. A bad section header, a line that is not
UTF-8 or an oversized file ends the parsing of that file.

Sections and keys are not interpreted. Any input gives a result; the parser never raises an exception.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

FILE_BYTES_MAX: Final = 1 << 20
"""The same number as systemd's limit for a single line. No handwritten file comes near it."""

BLANKS: Final = " \t\n\r"
"""The characters that systemd strips from lines, keys and values. Python's strip() removes more."""

COMMENTS: Final = "#;"
"""The characters that begin a comment line."""

_COMMENT_BYTES: Final = tuple(sign.encode() for sign in COMMENTS)
_EOL_BYTES: Final = b"\n\r\0"
_BOM: Final = b"\xef\xbb\xbf"
_UNSAFE: Final = frozenset("\"'\\\x7f") | frozenset(map(chr, range(0x20)))
"""Characters that systemd refuses in a section header."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Assignment:
    """``key=value`` in a section. ``line`` counts from 1, and is the first line if it is continued."""

    section: str
    key: str
    value: str
    line: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Header:
    """A ``[name]`` line."""

    name: str
    line: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """A line that systemd would not accept. After a fatal problem, the rest of the file is not parsed."""

    line: int
    section: str
    message: str
    is_fatal: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class IniFile:
    """The parsed contents of a file, in the order of its lines."""

    path: str
    headers: tuple[Header, ...] = ()
    assignments: tuple[Assignment, ...] = ()
    problems: tuple[Problem, ...] = ()
    unread: str = ""
    """The whole text of the file if parsing ended early; otherwise empty."""

    @property
    def is_broken(self) -> bool:
        """Whether parsing ended early. systemd rejects such a fragment, and uses a drop-in up to there."""
        return any(problem.is_fatal for problem in self.problems)


def parse(data: bytes, path: str) -> IniFile:
    """Parse the contents of a file. ``path`` is only copied into the result."""
    if len(data) > FILE_BYTES_MAX:
        problem = Problem(
            line=1, section="", message=f"the file is larger than {FILE_BYTES_MAX} bytes", is_fatal=True
        )
        return IniFile(path=path, problems=(problem,), unread=data.decode(errors="replace"))
    section = ""
    headers: list[Header] = []
    assignments: list[Assignment] = []
    problems: list[Problem] = []

    def complain(line: int, message: str, *, is_fatal: bool = False) -> None:
        problems.append(Problem(line=line, section=section, message=message, is_fatal=is_fatal))

    for line, raw in logical_lines(data):
        try:
            text = raw.decode().strip(BLANKS)
        except UnicodeDecodeError:
            complain(line, "the line is not valid UTF-8", is_fatal=True)
            break
        if not text or text[0] in COMMENTS:
            continue
        if text[0] == "[":
            name = text[1:-1]
            if len(text) < 2 or text[-1] != "]" or not _UNSAFE.isdisjoint(name):
                complain(line, f"'{text[:80]}' is not a section header", is_fatal=True)
                break
            section = name
            headers.append(Header(name=name, line=line))
            continue
        key, equals, value = text.partition("=")
        if not equals:
            complain(line, f"'{text[:80]}' has no '='")
        elif not headers:
            complain(line, f"'{key.strip(BLANKS)[:80]}=' is outside of any section")
        else:
            assignments.append(
                Assignment(section=section, key=key.strip(BLANKS), value=value.strip(BLANKS), line=line)
            )
    return IniFile(
        path=path,
        headers=tuple(headers),
        assignments=tuple(assignments),
        problems=tuple(problems),
        unread=data.decode(errors="replace") if problems and problems[-1].is_fatal else "",
    )


def logical_lines(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (number of the first line, bytes), continued lines joined by a space, comments left out."""
    pending, pending_line, is_bom_seen = b"", 0, False
    for line, physical in enumerate(_split(data), 1):
        if physical.lstrip(b" \t\n\r")[:1] in _COMMENT_BYTES:
            continue
        part = physical
        if not is_bom_seen and part.startswith(_BOM):
            part, is_bom_seen = part[len(_BOM) :], True
        start = pending_line or line
        part = pending + part
        backslashes = len(part) - len(part.rstrip(b"\\"))
        if backslashes % 2:
            pending, pending_line = part[:-1] + b" ", start
            continue
        pending, pending_line = b"", 0
        yield start, part
    if pending_line:
        yield pending_line, pending


def _split(data: bytes) -> list[bytes]:
    r"""Split into lines. A line ending is a run of distinct bytes from ``\n \r \0``; ``\0`` ends the run."""
    if b"\r" not in data and b"\0" not in data:
        return data.removesuffix(b"\n").split(b"\n")
    lines, start, position = [], 0, 0
    while position < len(data):
        if data[position] not in _EOL_BYTES:
            position += 1
            continue
        lines.append(data[start:position])
        seen = b""
        while position < len(data) and data[position] in _EOL_BYTES and b"\0" not in seen:
            byte = data[position : position + 1]
            if byte in seen:
                break
            seen += byte
            position += 1
        start = position
    lines.append(data[start:])
    return lines
