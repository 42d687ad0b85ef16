# SPDX-License-Identifier: LGPL-2.1-or-later
"""Computes digests of the files on which the result of a test depends.

Every test depends on the shipped programs and on the harness. It also depends on its module, on the modules
that this imports, and on the documents that any of them names in a string.
"""

import hashlib
import re
import stat
import subprocess
from collections.abc import Iterable
from functools import cache, cached_property
from pathlib import Path, PurePosixPath
from typing import Final

PROGRAMS: Final = ("src", "generators", "libexec", "units", "packaging", "cockpit", "examples")
HARNESS: Final = ("tools", "tests", "pyproject.toml")
_DOCUMENTS: Final = (".md", ".rst")
_IMPORT: Final = re.compile(r"^ *(?:from ([\w.]+) )?import (\([^)]*\)|.*)", re.MULTILINE)
_DOCUMENT_NAME: Final = re.compile(r"([\w.@*{}-]+\.(?:md|rst))\"")


def git(root: Path, *arguments: str) -> str:
    """Return the output of git, or "" outside a repository."""
    return subprocess.run(("git", *arguments), cwd=root, capture_output=True, text=True, check=False).stdout


class Inputs:
    """The files that git does not ignore, committed or not."""

    def __init__(self, root: Path) -> None:
        self._root = root
        listed = git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
        self.files = frozenset(name for name in listed if (root / name).is_file())
        self._imports: dict[str, set[str]] = {}
        self._digests: dict[str, str] = {}

    @cached_property
    def common(self) -> str:
        """The digest of the shipped programs and the harness."""
        return self._digest(name for name in self.files if _is_common(PurePosixPath(name)))

    def of(self, module: str) -> str:
        """Return the digest for a module of tests. One at the top of tests/ examines the whole tree."""
        if module not in self._digests:
            names = self.files if module.count("/") < 2 else self._own(module)
            self._digests[module] = self._digest(names, self.common)
        return self._digests[module]

    def _own(self, module: str) -> set[str]:
        names, unread = set(), [module]
        while unread:
            if (name := unread.pop()) not in names:
                names.add(name)
                unread += self._used_by(name) if name.endswith(".py") else ()
        return names

    def _used_by(self, module: str) -> set[str]:
        if module not in self._imports:
            text = (self._root / module).read_text()
            paths = set()
            for package, members in _IMPORT.findall(text):
                for dotted in (package, *(f"{package}.{one}" for one in re.findall(r"[\w.]+", members))):
                    stem = dotted.strip(".").replace(".", "/")
                    paths |= {f"{stem}.py", f"tools/{stem}.py", str(Path(module).parent / f"{stem}.py")}
            for name in set(_DOCUMENT_NAME.findall(text)):
                pattern = re.sub(r"\{.*\}", "*", name)
                paths |= {one for one in self._documents if PurePosixPath(one).match(pattern)}
            self._imports[module] = paths & self.files
        return self._imports[module]

    @cached_property
    def _documents(self) -> list[str]:
        return [name for name in self.files if name.endswith(_DOCUMENTS)]

    def _digest(self, names: Iterable[str], prefix: str = "") -> str:
        digest = hashlib.sha256(prefix.encode())
        for name in sorted(names):
            digest.update(name.encode() + _digest_file(self._root / name))
        return digest.hexdigest()[:16]


@cache
def _digest_file(path: Path) -> bytes:
    return hashlib.sha256(path.read_bytes()).digest() + bytes([path.stat().st_mode & stat.S_IXUSR])


def _is_common(path: PurePosixPath) -> bool:
    if path.suffix in _DOCUMENTS or path.match("test_*.py"):
        return False
    return path.parts[0] in PROGRAMS + HARNESS
