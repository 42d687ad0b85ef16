# SPDX-License-Identifier: LGPL-2.1-or-later
"""What ``pip install .`` gives without the extra "agent": the client, ``verify`` and ``simulate``."""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.paths import ROOT

pytestmark = pytest.mark.slow

EXTRAS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
ABSENT = [one.partition(">")[0].replace("-", "_") for extra in EXTRAS.values() for one in extra]
PROGRAM = f"""
import sys
sys.modules.update(dict.fromkeys({ABSENT}))
import synod.client, synod.cli.main
assert synod.__file__.startswith(sys.path[1]), synod.__file__
synod.cli.main.main()
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The modules and data of a wheel, far from the source tree."""
    source, target = tmp_path_factory.mktemp("source"), tmp_path_factory.mktemp("target")
    for name in ("src", "units"):
        shutil.copytree(ROOT / name, source / name, symlinks=True, ignore=shutil.ignore_patterns("*.pyc"))
    for name in ("pyproject.toml", "README.md"):
        shutil.copy(ROOT / name, source)
    build = (
        sys.executable,
        "-c",
        "import setuptools; setuptools.setup()",
        "build_py",
        "--build-lib",
        target,
    )
    subprocess.run(build, cwd=source, check=True, capture_output=True, timeout=300)
    shutil.rmtree(source)
    return target


@pytest.mark.parametrize(
    ("words", "status", "text"),
    [
        ("simulate --kill node1 examples/mariadb", 0, "Active units: 3 of 3"),
        ("verify examples/timer/cluster-report.service", 0, ""),
        ("status", 7, "the agent of this node is not running"),
    ],
)
def test_it_works_without_the_extras(
    installed: Path, tmp_path: Path, words: str, status: int, text: str
) -> None:
    assert "pystemd" in ABSENT
    done = subprocess.run(
        (sys.executable, "-c", PROGRAM, *words.split()),
        cwd=ROOT,
        env={"PATH": os.environ["PATH"], "PYTHONPATH": str(installed), "SYNOD_ROOT": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert (done.returncode, text in done.stdout + done.stderr) == (status, True), done
