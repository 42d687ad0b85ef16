# SPDX-License-Identifier: LGPL-2.1-or-later
"""The copy that mypyc compiles: its dataclasses behave like Python's, and building it needs a compiler."""

import os
import pkgutil
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from soak.compiled import IMPLEMENTATIONS, REMEMBERED, compile_modules

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0)]

MODULES = ("synod", "synod.names", "synod.records")
RECORDS = """
from dataclasses import dataclass, field, fields, replace
from typing import get_type_hints

@dataclass(frozen=True, slots=True, kw_only=True)
class Frozen:
    TAG = 7

    name: str
    places: tuple[int, ...] = ()
    size: int | None = None

    def __post_init__(self) -> None:
        if not self.name:
            raise ValueError("no name")

@dataclass(slots=True)
class Open:
    first: Frozen
    note: str = field(default="none", compare=False)
    items: dict[str, "Frozen"] = field(default_factory=dict)
    late: int = field(init=False, compare=False)

def tell() -> None:
    one = Frozen(name="a", places=(1, 2))
    print(one, hash(one) == hash(replace(one)), one == Frozen(name="a"), one in {replace(one): 1})
    print(get_type_hints(Frozen), [part.name for part in fields(Open)], getattr(Frozen, "TAG"))
    both = Open(one), Open(one, "other")
    both[0].items["b"] = one
    print(both[1].items, both[0] == both[1], both[0].note)
    wrong = lambda: Frozen(name=""), lambda: setattr(one, "name", "b"), lambda: getattr(both[0], "late")
    for action in wrong:
        try:
            action()
        except (ValueError, AttributeError) as error:
            print(type(error).__name__)
"""


@pytest.fixture(scope="module")
def trees(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a small package, ``source``, and its compiled ``copy``."""
    folder = tmp_path_factory.mktemp("trees")
    package = folder / "source/synod"
    package.mkdir(parents=True)
    for name, text in ("__init__", ""), ("names", "FIRST = 1\n"), ("records", RECORDS):
        (package / f"{name}.py").write_text(text)
    assert compile_modules(MODULES, [package], folder / "copy"), (folder / "copy/log").read_text()
    return folder


def tell(folder: Path) -> list[str]:
    """Return which file was imported, and what its records tell."""
    program = "from synod import records; print(records.__file__); records.tell()"
    result = subprocess.run(
        [sys.executable, "-B", "-c", program],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": os.fspath(folder)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    return result.stdout.splitlines()


def test_dataclasses_are_the_same_when_compiled(trees: Path) -> None:
    (plain, *said), (compiled, *repeated) = tell(trees / "source"), tell(trees / "copy")
    assert plain.endswith(".py")
    assert compiled.endswith(".so")
    assert repeated == said
    assert len(said) == 6


def test_only_changes_are_compiled_and_need_a_compiler(
    trees: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copytree(trees, tmp_path, dirs_exist_ok=True)
    source, copy = tmp_path / "source", tmp_path / "copy"
    monkeypatch.setenv("CC", "false")
    assert compile_modules(MODULES, [source / "synod"], copy)
    (source / "synod/names.py").write_text("FIRST = 2\n")
    for _ in range(2):  # what failed is not taken for done
        assert not compile_modules(MODULES, [source / "synod"], copy)


def test_the_classes_and_functions_that_the_rewriting_names_exist() -> None:
    """A stale name would only make the compiled copy slower, or make the soak run fall back to Python."""
    classes = [name for names in IMPLEMENTATIONS.values() for name in names]
    for name in (*IMPLEMENTATIONS, *classes, *REMEMBERED):
        assert pkgutil.resolve_name(name)
