# SPDX-License-Identifier: LGPL-2.1-or-later
"""Every installed program works without standard streams. strace shows the use of descriptors 0 to 2."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.paths import ROOT, SRC

SCRIPTS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
FILES = {
    path.name: path
    for folder in ("generators", "libexec", "packaging/tree", "src")
    for path in sorted((ROOT / folder).rglob("*"))
    if path.is_file() and path.stat().st_mode & 0o100
}
SUBSETS = range(1, 8)
"""Bit N is set if descriptor N is closed."""


def command(program: str) -> list[str | Path]:
    if program in FILES:
        return [FILES[program]]
    module, _, function = SCRIPTS[program].partition(":")
    return [sys.executable, "-c", f"import sys; from {module} import {function}; sys.exit({function}())"]


def numbers(subset: int) -> list[int]:
    return [number for number in range(3) if subset >> number & 1]


def without(subset: int) -> list[str]:
    """Return the words that run the rest of a command line without some descriptors."""
    return ["sh", "-c", 'exec "$@" ' + " ".join(f"{number}>&-" for number in numbers(subset)), "sh"]


def run(root: Path, *argv: str | Path) -> int:
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(root),  # or the interpreter opens a socket to look it up
        "PYTHONPATH": str(SRC),
        "SYNOD_ROOT": str(root),
        "DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={root}/no-bus",
    }
    return subprocess.run(
        argv, cwd=root, env=environment, stdin=subprocess.DEVNULL, check=False, timeout=120
    ).returncode


def trace(root: Path, program: str, subset: int) -> tuple[int, list[str]]:
    """Return the exit status and the system calls. A daemon is killed when it first sleeps."""
    status = run(
        root,
        *("strace", "-y", "-o", root / "trace", "-e", "inject=clock_nanosleep:signal=KILL"),
        *("-e", "trace=/^(open|dup|socket|accept|clock_nanosleep|execve)"),
        *(*without(subset), *command(program), "--version"),
    )
    return status, (root / "trace").read_text().splitlines()


@pytest.mark.slow
@pytest.mark.sweep(keep=1)
@pytest.mark.parametrize("subset", SUBSETS)
@pytest.mark.parametrize("program", [*SCRIPTS, *FILES])
def test_a_closed_descriptor_becomes_dev_null(program: str, subset: int, tmp_path: Path) -> None:
    usual_status, _ = trace(tmp_path, program, 0)  # first, because Python may write bytecode
    status, calls = trace(tmp_path, program, subset)
    for number in numbers(subset):
        # The dynamic linker and the interpreter use the number first, for files that they only read.
        uses = [call for call in calls if f"= {number}<" in call]
        assert re.search(rf"= {number}</dev/null\b", uses[-1]), uses[-3:]
        assert not [
            call for call in uses if re.search("socket:|O_WRONLY|O_RDWR", call) and "null" not in call
        ]
    assert status == usual_status


@pytest.mark.parametrize(("section", "status"), [("", 0), ("Instances=some\n", 1)])
def test_synodctl_does_its_work(section: str, status: int, tmp_path: Path) -> None:
    (tmp_path / "a.service").write_text(f"[Service]\nExecStart=/bin/true\n[X-Synod]\n{section}")
    assert run(tmp_path, *without(7), *command("synodctl"), "verify", tmp_path / "a.service") == status


def test_a_child_inherits_the_replacements(tmp_path: Path) -> None:
    code = (
        "from synod.early.standard_streams import ensure_standard_streams; ensure_standard_streams();"
        "import os; os.execlp('sh', 'sh', '-ec', 'cat; echo; echo >&2')"
    )
    assert run(tmp_path, *without(7), sys.executable, "-c", code) == 0
