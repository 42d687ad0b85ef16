# SPDX-License-Identifier: LGPL-2.1-or-later
"""Each module that a document, a man page, a docstring or a comment names exists.

A path may omit leading directories, as jobs/start.py does for src/synod/engine/jobs/start.py.
"""

import ast
import re
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath

from tests.paths import ROOT
from tests.test_house import tracked_files

PATH = re.compile(r"(?<![\w/.*$@}>-])((?:[\w-]+/)*(?:[\w-]+(?:\.[a-z0-9]+)*)?)(?![\w/*{@-])")
"""A word or a relative path. Patterns with * or {} do not match."""
NOT_OURS = "fencing.py", "synod/1"
"""The library of the fence agents, and the name of a protocol."""


class Tree:
    """The names by which a text may refer to the files and folders of the repository."""

    def __init__(self, files: Iterable[str]) -> None:
        self._names = set(NOT_OURS)
        self._folders = {"libexec", "generators", "docs", "findings"}
        for file in map(PurePosixPath, files):
            for path in file, PurePosixPath(re.sub(r"\.(py|md)$", "", str(file))), *file.parents:
                self._names.update("/".join(path.parts[at:]) for at in range(len(path.parts)))
            if file.suffix == ".py":
                self._folders.update(file.parent.parts)

    def missing(self, text: str) -> Iterator[str]:
        """Yield the paths that name nothing. A path ends in .py, or begins with one of our folders."""
        for path in PATH.findall(text):
            first, slash, _ = path.partition("/")
            is_ours = slash and first in self._folders
            if (is_ours or path.endswith(".py")) and path.rstrip("/") not in self._names:
                yield path


def prose(name: str) -> str:
    """Return a whole document, or the docstrings and comments of a module."""
    if name.endswith((".md", ".rst")):
        return (ROOT / name).read_text()
    if not name.endswith(".py"):
        return ""
    text = (ROOT / name).read_text()
    bare = (node.value for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Expr))
    docstrings = [str(one.value) for one in bare if isinstance(one, ast.Constant)]
    return "\n".join(docstrings + re.findall(r"(?m)(?:^|  )# (.*)", text))


def test_every_named_module_exists() -> None:
    files = tracked_files()
    tree = Tree(files)
    missing = [f"{name}: {path}" for name in files for path in tree.missing(prose(name))]
    assert not missing, "\n".join(["these paths name no file or folder:", *missing])


def test_each_form_of_a_path_is_checked() -> None:
    tree = Tree(["src/synod/net/links/hello.py", "tests/net/test_tls.py"])
    text = "See {0}.py, `net/links/{0}`, (net/{1}/) and tests/net/test_{2}.py. Not start/stop or /etc/x.py."
    assert list(tree.missing(text.format("hello", "links", "tls"))) == []
    stale = ["a.py", "net/links/a", "net/b/", "tests/net/test_c.py"]
    assert list(tree.missing(text.format("a", "b", "c"))) == stale
