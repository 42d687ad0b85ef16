# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads keepalived.conf(5) into a tree of statements, with includes, conditions and parameters resolved."""

import glob
import re
import stat
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from synod.base.errors import ConfigError
from synod.base.ids import node_name
from synod.importers.result import Remark, Result

DIRECTORY: Final = Path("/etc/keepalived")
"""Where a machine keeps its files. The directory of the imported file is taken for a copy of it."""
SIZE_MAX: Final = 4 << 20
"""Characters of all files and substitutions of a machine; enough for thousands of instances."""
DEPTH_MAX: Final = 32
"""Levels of includes and parameters. A deeper nesting is taken for a cycle."""

_QUOTED: Final = r""""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'"""
_CODE: Final = re.compile(rf"(?:{_QUOTED}|[^#!])*")
_TOKEN: Final = re.compile(rf"""(?:{_QUOTED}|\\.|\$\{{[^{{}}]*\}}|[^\s{{}}"])+|\S""")
_ARGUMENT: Final = re.compile(rf"(?:{_QUOTED}|\\.|\S)+")
_ESCAPE: Final = r"\\(x[0-9a-fA-F]{1,2}|[0-7]{1,3}|c.|.)"
_LETTERS: Final = dict(zip("abEfnrtv", "\a\b\x1b\f\n\r\t\v", strict=True))
_PARAMETER: Final = re.compile(r"\$\{(\w+)\}|\$(\w+)(?=\s|$)")


@dataclass(slots=True, kw_only=True, eq=False)
class Statement:
    """A keyword with its arguments, and the block that follows it."""

    file: str
    line: int
    order: int = 0
    """Grows from statement to statement, across included files."""
    words: list[str] = field(default_factory=list)
    block: list["Statement"] = field(default_factory=list)

    def take(self, *keywords: str) -> list["Statement"]:
        """Remove these statements from the block, and return them. What remains has to be reported."""
        found = [one for one in self.block if one.words[0] in keywords]
        self.block = [one for one in self.block if one.words[0] not in keywords]
        return found

    def take_last(self, *keywords: str) -> "Statement | None":
        """Like ``take``, for a setting of which the last occurrence applies."""
        return next(reversed(self.take(*keywords)), None)

    def take_entries(self, *keywords: str) -> list["Statement"]:
        """Like ``take``, but return the contents of the statements' blocks."""
        return [entry for one in self.take(*keywords) for entry in one.block]

    def value(self, index: int = 1) -> str:
        """Return a word. Raises ConfigError if it is missing."""
        if index >= len(self.words) or not self.words[index].strip():
            raise self.error(f"{self.words[index - 1]} needs a value")
        return self.words[index]

    def number(self, low: int, high: int, index: int = 1) -> int:
        """Return a word as a number. Raises ConfigError unless it is from ``low`` to ``high``."""
        text = self.value(index)
        if not re.fullmatch(r"[-+]?[0-9]{1,10}", text) or not low <= int(text) <= high:
            raise self.error(f"{self.words[index - 1]} {text}: write a whole number from {low} to {high}")
        return int(text)

    def error(self, text: str) -> ConfigError:
        """Return an error at this statement's position."""
        return ConfigError(f"{self.file}:{self.line}: {text}")

    def remark(self, what: str, hint: str = "") -> Remark:
        """Return a remark at this statement's position."""
        return Remark(file=self.file, line=self.line, what=what, hint=hint)


def read(path: Path, node: str, nodes: Collection[str], result: Result) -> Statement:
    """Return a statement whose block is the configuration of ``node``, and add remarks to ``result``.

    ``nodes`` are all imported machines. The name of a machine is "" if it is unknown.
    Raises ConfigError with the file and line, or OSError if ``path`` cannot be read.
    """
    reader = _Reader(path, node, nodes, result)
    reader.read_file(path, 0)
    if reader.conditions and reader.nodes.isdisjoint(map(node_name, reader.conditions)):
        name, at = next(iter(reader.conditions.items()))
        raise at.error(f"@{name}: no condition names an imported node; write the nodes' names after '@'")
    top, *unclosed = reader.open
    if unclosed:
        raise unclosed[-1].error(f"the block of {unclosed[-1].words[0]} is not closed; add '}}'")
    return top


def split_script(statement: Statement) -> list[str]:
    """Split a statement's first argument into a program and its arguments. Raises ConfigError."""
    return [_unquote(word, statement) for word in _ARGUMENT.findall(statement.value())]


class _Reader:
    def __init__(self, path: Path, node: str, nodes: Collection[str], result: Result) -> None:
        self.directory, self.node, self.result = path.parent, node, result
        self.nodes = set(map(node_name, nodes))
        self.open = [Statement(file=str(path), line=1)]
        self.parameters = {"_HASH": "#", "_BANG": "!"}
        self.conditions: dict[str, Statement] = {}
        self.size = self.order = 0

    def read_file(self, path: Path, depth: int) -> None:
        at = Statement(file=str(path), line=1)
        if not stat.S_ISREG(path.stat().st_mode):
            raise ConfigError(f"{path}: not a regular file; specify keepalived.conf")
        with path.open(encoding="utf-8-sig", errors="surrogateescape") as file:
            text = self._count(file.read(SIZE_MAX + 1), at)
        if "\0" in text:
            raise at.error("a binary file; specify keepalived.conf")
        lines = enumerate((_CODE.findall(line)[0].strip() for line in text.split("\n")), 1)
        for number, line in lines:
            parts = [line]
            while parts[-1].endswith("\\"):
                parts[-1:] = parts[-1][:-1], next(lines, (0, ""))[1]
            self._read_line("\n".join(parts), Statement(file=str(path), line=number), depth)

    def _count(self, text: str, at: Statement) -> str:
        self.size += len(text)
        if self.size > SIZE_MAX:
            raise at.error(f"the configuration is larger than {SIZE_MAX >> 20} MiB; import it in parts")
        return text

    def _read_line(self, line: str, at: Statement, depth: int) -> None:
        if depth > DEPTH_MAX:
            raise at.error("includes or parameters are nested too deeply; look for a cycle")
        if found := re.match(r"@(\^?)(\S+)\s*", line):
            self.conditions.setdefault(found[2], at)
            if (node_name(found[2]) == node_name(self._name(at))) != bool(found[1]):
                self._read_line(line[found.end() :], at, depth + 1)
            elif node_name(found[2]) not in self.nodes:
                what = f"@{found[2]}: no imported node has this name"
                self.result.dropped.append(at.remark(what, "write the node's name, or import that node too"))
        elif found := re.match(r"\$(\w+)=", line):
            self.parameters[found[1]] = line[found.end() :].strip()
        elif found := re.search(r"^~(SEQ|LST)|\$\{_RANDOM", line):
            raise at.error(f"{found[0].lstrip('${')} is not supported; write out its result")
        elif (expanded := self._substitute(line, at)) != line:
            for part in expanded.split("\n"):
                self._read_line(part.strip(), at, depth + 1)
        elif found := re.match(r"include[rmwba]?\s+", line):
            self._include(_unquote(line[found.end() :], at), at, depth + 1)
        else:
            self._parse(line, at)

    def _name(self, at: Statement) -> str:
        if not self.node:
            raise at.error(f"this line depends on the machine; specify NODE={self.open[0].file} for each")
        return self.node

    def _substitute(self, line: str, at: Statement) -> str:
        def value(found: re.Match[str]) -> str:
            name, place = found[1] or found[2], Path(at.file).parent
            if name == "_INSTANCE":
                return self._name(at)
            if name != "_PWD":
                return self._count(self.parameters.get(name, found[0]), at)
            if place.is_relative_to(self.directory):
                place = DIRECTORY / place.relative_to(self.directory)
            self.result.changed.append(at.remark(f"_PWD: taken to be {place}"))
            return str(place)

        return _PARAMETER.sub(value, line)

    def _include(self, pattern: str, at: Statement, depth: int) -> None:
        if "{" in pattern:
            raise at.error(f"include {pattern}: braces are not supported; write a line for each file")
        base, wanted = Path(at.file).parent, Path(pattern)
        if wanted.is_relative_to(DIRECTORY):
            base, wanted = self.directory, wanted.relative_to(DIRECTORY)
        names = glob.glob(str(wanted), root_dir=base)  # noqa: PTH207 - Path.glob() matches hidden files
        paths = [base / name for name in sorted(names) if not (base / name).is_dir()]
        if not paths:
            what = f"include: no file matches {base / wanted}"
            self.result.dropped.append(at.remark(what, "if the machine has such files, copy them there"))
        for path in paths:
            try:
                self.read_file(path, depth)
            except OSError as error:
                raise at.error(f"include {path}: {error.strerror}") from None

    def _parse(self, line: str, at: Statement) -> None:
        is_first = True
        for word in _TOKEN.findall(line):
            block = self.open[-1].block
            if word == '"':
                raise at.error("a quotation mark is not closed")
            if word == "{":
                if not block or block[-1].block:
                    raise at.error("'{' follows no keyword; is this a keepalived configuration?")
                self.open.append(block[-1])
            elif word == "}":
                if len(self.open) == 1:
                    raise at.error("'}' closes no block; remove it")
                self.open.pop()
            elif is_first:
                self.order += 1
                block.append(replace(at, order=self.order, words=[_unquote(word, at)], block=[]))
            else:
                block[-1].words.append(_unquote(word, at))
            is_first = word in ("{", "}")


def _unquote(word: str, at: Statement) -> str:
    """Remove one level of quoting. Unlike in a shell, escapes also work between single quotes."""

    def plain(found: re.Match[str]) -> str:
        return _unescape(found) if found[1] else re.sub(_ESCAPE, _unescape, found[0][1:-1])

    text = re.sub(f"{_QUOTED}|{_ESCAPE}", plain, word)
    if not text.replace("\t", " ").isprintable():
        raise at.error("a control character or invalid UTF-8; remove it, or move the command to a script")
    return text


def _unescape(found: re.Match[str]) -> str:
    kind, rest = found[1][0], found[1][1:]
    if kind in "01234567":
        return chr(int(found[1], 8))
    if rest:
        return chr(int(rest, 16) if kind == "x" else ord(rest) & 0x1F)
    return _LETTERS.get(kind, kind)
