# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the bytes of a unit or settings file into sections and assignments with line numbers.

Where systemd.syntax(7) is not specific, this module follows systemd's own parser, as observed with
systemd-analyze verify on version 252. That covers which bytes end a line, and when a backslash continues a
line. A blank line ends a continuation, but a comment does not. A bad section header, a line that is not
UTF-8 or an oversized file ends the parsing of that file.

Sections and keys are not interpreted. Any input gives a result; the parser never raises an exception.
"""

FILE_BYTES_MAX = 1 << 20
"""The same number as systemd's limit for a single line. No handwritten file comes near it."""

BLANKS = " \t\n\r"
"""The characters that systemd strips from lines, keys and values. Python's strip() removes more."""

COMMENTS = "#;"
"""The characters that begin a comment line."""

_COMMENT_BYTES = tuple(sign.encode() for sign in COMMENTS)
_TRUE = ("1", "yes", "y", "true", "t", "on")
_FALSE = ("0", "no", "n", "false", "f", "off")
_EOL_BYTES = b"\n\r\0"
_BOM = b"\xef\xbb\xbf"
_UNSAFE = frozenset("\"'\\\x7f") | frozenset(map(chr, range(0x20)))
"""Characters that systemd refuses in a section header."""


class Assignment:
    """``key=value`` in a section. ``line`` counts from 1, and is the first line if it is continued."""

    __slots__ = ("key", "line", "section", "value")

    def __init__(self, section: str, key: str, value: str, line: int) -> None:
        self.section, self.key = section, key
        self.value, self.line = value, line


class Header:
    """A ``[name]`` line."""

    __slots__ = ("line", "name")

    def __init__(self, name: str, line: int) -> None:
        self.name, self.line = name, line


class Problem:
    """A line that systemd would not accept. After a fatal problem, the rest of the file is not parsed."""

    def __init__(
        self,
        line: int,
        section: str,
        message: str,
        *,
        summary: str = "",
        is_fatal: bool = False,
    ) -> None:
        self.line, self.section, self.message, self.is_fatal = line, section, message, is_fatal
        self.summary = summary or message
        """A message that quotes nothing from the file."""


class IniFile:
    """The parsed contents of a file, in the order of its lines. Only parse() modifies it."""

    __slots__ = ("assignments", "data", "headers", "path", "problems")

    def __init__(self, path: str, data: bytes = b"") -> None:
        self.path, self.data = path, data
        self.headers: list[Header] = []
        self.assignments: list[Assignment] = []
        self.problems: list[Problem] = []

    @property
    def is_broken(self) -> bool:
        """Whether parsing ended early. systemd rejects such a fragment, and uses a drop-in up to there."""
        return any(problem.is_fatal for problem in self.problems)


def parse(data: bytes, path: str) -> IniFile:
    """Parse the contents of a file. ``path`` is only copied into the result."""
    file = IniFile(path, data)
    if fatal := _parse_into(file, data):
        file.problems.append(fatal)
    return file


def words(value: str) -> list[str]:
    """Split a list at spaces and tabs, as systemd does. Other Unicode white space stays in the word."""
    return [word for word in value.replace("\t", " ").split(" ") if word]


def parse_boolean(text: str) -> bool | None:
    """Return the boolean of systemd.syntax(7), or None for any other word."""
    folded = text.lower()
    return True if folded in _TRUE else False if folded in _FALSE else None


def boolean_setting(assignments: list[Assignment], section: str, key: str, *, default: bool) -> bool:
    """Return the last boolean that is assigned to a key. systemd ignores an empty or invalid value."""
    for one in reversed(assignments):
        if one.key == key and one.section == section and (value := parse_boolean(one.value)) is not None:
            return value
    return default


def physical_lines(data: bytes) -> list[tuple[int, bytes, bool | None]]:
    """List (number, bytes, whether a backslash joins it to an earlier line), with None for a comment."""
    lines: list[tuple[int, bytes, bool | None]] = []
    is_joined = is_bom_seen = False
    for line, part in enumerate([*_split(data), b""], 1):  # the last line may end in a backslash too
        if _is_comment(part):
            lines.append((line, part, None))
            continue
        if not is_bom_seen and part.startswith(_BOM):
            part, is_bom_seen = part[len(_BOM) :], True
        lines.append((line, part, is_joined))
        is_joined = _is_continued(part)
    return lines


def continuations(file: IniFile) -> list[tuple[Assignment, str]]:
    """List each assignment that ends in a backslash, once with each line that is joined to it, stripped."""
    if b"\\" not in file.data or not file.assignments:
        return []
    by_line, found, last = {one.line: one for one in file.assignments}, [], None
    for line, part, is_joined in physical_lines(file.data):
        if is_joined is False:
            last = by_line.get(line)
        elif is_joined and last:
            found.append((last, part.decode(errors="replace").strip(BLANKS)))
    return found


def _parse_into(file: IniFile, data: bytes) -> Problem | None:
    """Add the lines to ``file`` up to the first fatal problem, and return that."""
    if len(data) > FILE_BYTES_MAX:
        message = f"the file is larger than {FILE_BYTES_MAX} bytes"
        return Problem(1, "", message, summary="the file is too large", is_fatal=True)
    section = ""
    for line, raw in _logical_lines(data):
        try:
            text = raw.decode().strip(BLANKS)
        except UnicodeDecodeError:
            return Problem(line, section, "the line is not valid UTF-8", is_fatal=True)
        if not text or text[0] in COMMENTS:
            continue
        if text[0] == "[":
            name = text[1:-1]
            if len(text) < 2 or text[-1] != "]" or not _UNSAFE.isdisjoint(name):
                message = f"'{text[:80]}' is not a section header"
                summary = "this is not a section header"
                return Problem(line, section, message, summary=summary, is_fatal=True)
            section = name
            file.headers.append(Header(name, line))
            continue
        key, equals, value = text.partition("=")
        key = key.strip(BLANKS)
        if not equals:
            message = f"'{text[:80]}' has no '='"
            file.problems.append(Problem(line, section, message, summary="the line has no '='"))
        elif not file.headers:
            file.problems.append(Problem(line, section, f"'{key[:80]}=' is outside of any section"))
        else:
            file.assignments.append(Assignment(section, key, value.strip(BLANKS), line))
    return None


def _logical_lines(data: bytes) -> list[tuple[int, bytes]]:
    """List (number of the first line, bytes), continued lines joined by a space, comments left out."""
    if b"\\" not in data and _BOM not in data:
        return [one for one in enumerate(_split(data), 1) if not _is_comment(one[1])]
    lines: list[tuple[int, list[bytes]]] = []
    for line, part, is_joined in physical_lines(data):
        piece = part[:-1] + b" " if _is_continued(part) else part
        if is_joined:
            lines[-1][1].append(piece)
        elif is_joined is not None:
            lines.append((line, [piece]))
    return [(line, b"".join(pieces)) for line, pieces in lines]


def _is_comment(part: bytes) -> bool:
    return part.lstrip(b" \t")[:1] in _COMMENT_BYTES


def _is_continued(part: bytes) -> bool:
    return (len(part) - len(part.rstrip(b"\\"))) % 2 == 1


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
