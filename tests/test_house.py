# SPDX-License-Identifier: LGPL-2.1-or-later
"""The project's coding rules, as tests: format, linters, types, import contracts."""

import ast
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.paths import ROOT

BIN = Path(sys.executable).parent
ESLINT = ROOT / "build/eslint"


def run(*argv: str | Path, **environment: str) -> None:
    result = subprocess.run(
        [os.fspath(part) for part in argv],
        cwd=ROOT,
        env=os.environ | environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=600,
    )
    assert result.returncode == 0, f"{result.stdout}\n{result.stderr}"


def test_ruff() -> None:
    run(BIN / "ruff", "check", "--no-cache", "--output-format=concise")


def test_eslint() -> None:
    config = ESLINT / "eslint.config.js"
    run(
        ESLINT / "node_modules/.bin/eslint",
        "--config",
        config,
        "--max-warnings=0",
        "cockpit",
        "tools/eslint",
    )


def test_format() -> None:
    run(BIN / "ruff", "format", "--no-cache", "--diff")


def test_only_tables_are_exempt_from_the_formatter() -> None:
    """A table is a constant of a module, with a row on each line."""
    others = []
    for name in tracked_files():
        text = (ROOT / name).read_text() if name.endswith(".py") else ""
        marks = {text.count("\n", 0, mark.start()) + 1 for mark in re.finditer(r"# fmt: (skip|off)", text)}
        for statement in ast.parse(text).body if marks else ():
            if isinstance(statement, ast.Assign | ast.AnnAssign) and statement.end_lineno > statement.lineno:
                marks.discard(statement.end_lineno)
        others += [f"{name}:{line}" for line in sorted(marks)]
    assert others == []


def test_mypy() -> None:
    run(BIN / "mypy")


def test_mypy_on_the_code_outside_the_package(tmp_path: Path) -> None:
    """These programs must work during any upgrade."""
    run(
        BIN / "mypy",
        "--cache-dir",
        tmp_path,
        "--scripts-are-modules",
        "libexec/synod-watchdog",
        "libexec/synod-ocf-program",
        "generators/synod-generator",
    )


def test_import_contracts() -> None:
    run(BIN / "lint-imports", "--no-cache", PYTHONPATH="src:tools")


def test_spelling() -> None:
    run(
        BIN / "codespell",
        "src",
        "tools/simtest",
        "tools/logdriver",
        "man",
        "docs",
        "units",
        "cockpit",
        "generators",
        "libexec",
        "README.md",
        "HACKING.md",
        "ARCHITECTURE.md",
        "NEWS.md",
    )


@pytest.mark.parametrize(
    "program", [ROOT / ".ci/run", ROOT / "tools/host-setup", *sorted(ROOT.glob("packaging/build-*"))]
)
def test_shell_syntax(program: Path) -> None:
    run(shutil.which("bash") or "bash", "-n", program)


def tracked_files() -> list[str]:
    listed = subprocess.run(
        ["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True, check=True
    ).stdout
    return [name for name in listed.split("\0") if name]


def test_every_file_names_its_licence() -> None:
    exempt = re.compile(
        r"(^|/)(LICENSE|py\.typed|\.gitignore|\.editorconfig|\.python-version|README\.md)$"
        r"|(^|/)(format|changelog|copyright|empty)$"
        r"|^tests/(golden|generator|config|tools/simtest/core/histories|cli)/"
        r"|^tests/stored/.*\.tar\.xz$"
        r"|^packaging/debian/synod\.templates$"  # debconf's format has no comments
    )
    names = [name for name in tracked_files() if not exempt.search(name)]
    missing = [name for name in names if "SPDX-License-Identifier" not in head(ROOT / name)]
    assert missing == []


def head(path: Path) -> str:
    return path.read_text(errors="replace")[:400] if path.is_file() else "SPDX-License-Identifier"


def test_background_tasks_are_started_with_spawn() -> None:
    """The error of a task from loop.create_task() or asyncio.create_task() is lost; see loop/tasks.py."""
    bare = re.compile(r"(loop(\(\))?|asyncio)\.create_task\(")
    paths = *ROOT.glob("src/**/*.py"), *ROOT.glob("tools/logdriver/*.py")
    found = [path.name for path in paths if bare.search(path.read_text())]
    assert found == ["tasks.py"]


def test_readme_commands_exist() -> None:
    targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    used = re.findall(r"\bmake ([a-z-]+)", (ROOT / "README.md").read_text())
    assert used
    assert [name for name in used if name not in targets] == []
