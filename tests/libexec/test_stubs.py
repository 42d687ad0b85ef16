# SPDX-License-Identifier: LGPL-2.1-or-later
"""The stubs that run the programs of synod.early."""

import re
import shutil
import subprocess

import pytest

from tests.paths import ROOT

STUBS = sorted(
    path.name for path in (ROOT / "libexec").glob("synod-*") if "from synod.early" in path.read_text()
)


def run(*argv):
    return subprocess.run(argv, cwd="/", env={}, capture_output=True, text=True, check=False, timeout=60)


@pytest.mark.parametrize("name", STUBS)
def test_a_stub_runs_its_program_or_fails(name, tmp_path):
    """After a success of synod-wait, a unit would start without its providers."""
    assert run(ROOT / "libexec" / name).stderr.startswith(f"usage: {name} ")
    assert run(shutil.copy(ROOT / "libexec" / name, tmp_path)).returncode == 1


@pytest.mark.parametrize(
    "stub",
    [
        "generators/synod-generator",
        "libexec/synod-wait",
        "libexec/synod-address",
        "libexec/synod-mount-users",
        "libexec/synod-ocf-program",
    ],
)
def test_pid_1_waits_for_no_library_that_is_written_in_python(stub):
    """The import contract sees neither the stubs nor whether json is imported on demand."""

    def imported(*argv):
        log = run("/usr/bin/python3", "-BISE", "-X", "importtime", *argv).stderr
        return set(re.findall(r"\| +(\w+)[\w.]*$", log, re.MULTILINE))

    assert imported(ROOT / stub) - imported("-c", "import _json, _socket, _struct, errno") == {"synod"}


@pytest.mark.parametrize("name", ["synod-ask", "synod-stub"])
def test_perl_finds_nothing_to_warn_of(name):
    assert run("perl", "-wc", ROOT / "libexec" / name).stderr == f"{ROOT}/libexec/{name} syntax OK\n"
