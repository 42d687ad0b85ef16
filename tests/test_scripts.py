# SPDX-License-Identifier: LGPL-2.1-or-later
"""A console script that lacks a library says in one line how to install it."""

import os
import subprocess
import sys
import tomllib

import pytest

from tests.paths import ROOT, SRC

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
REQUIREMENTS = {".": PROJECT["dependencies"]} | {
    f"'.[{extra}]'": libraries for extra, libraries in PROJECT["optional-dependencies"].items()
}
LIBRARIES = {
    one.partition(">")[0].removeprefix("python-").replace("-", "_"): target
    for target, libraries in REQUIREMENTS.items()
    for one in libraries
}
"""The argument of ``pip install`` for each library's module."""

# The finder comes first, so a module is missing exactly as if it were not installed.
PROGRAM = """
import pkgutil, sys
missing, entry = sys.argv[1:3]
del sys.argv[:3]

class Finder:
    def find_spec(name, *_):
        if name == missing:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)

sys.meta_path.insert(0, Finder)
sys.exit(pkgutil.resolve_name(entry)())
"""


def run(root, missing, script, *words):
    return subprocess.run(
        (sys.executable, "-c", PROGRAM, missing, PROJECT["scripts"][script], script, *words),
        env={
            "PATH": os.environ["PATH"],
            "PYTHONPATH": str(SRC),
            "SYNOD_ROOT": str(root),
            "DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={root}/no-bus",
        },
        cwd=ROOT,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


def advice(script, library):
    package, target = f"python3-{library.replace('_', '-')}", LIBRARIES[library]
    return f"{script}: cannot import {library}; try: apt install {package}, or pip install {target}\n"


def imported_by(script):
    """Return the libraries that a script imports before it begins its work."""
    code = (
        "import sys, importlib, synod.scripts as s;"
        f"importlib.import_module({MAINS.get(script)!r} or s.MAINS[{script!r}].partition(':')[0]);"
        "print(*sys.modules)"
    )
    loaded = subprocess.check_output((sys.executable, "-c", code), env={"PYTHONPATH": str(SRC)}, text=True)
    return sorted(LIBRARIES.keys() & loaded.split())


MAINS = {"synodctl": "synod.cli.main", "synodd": "synod.agent.main"}
"""The modules that the main functions of these two import."""


@pytest.mark.slow
@pytest.mark.parametrize("script", PROJECT["scripts"])
def test_each_library_of_each_script(script, tmp_path):
    for library in imported_by(script):
        done = run(tmp_path, library, script)
        assert (done.returncode, done.stdout, done.stderr) == (1, "", advice(script, library))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("library", "words"),
    [
        ("pyroute2", "lab status"),
        ("prometheus_client", "metrics"),
        ("dbus_fast", "lock name true"),
        ("msgpack", "simulate --kill node1 examples/mariadb"),
        ("tabulate", "simulate --kill node1 examples/mariadb"),
        ("dateutil", "import cib --help"),
    ],
)
def test_a_library_that_a_verb_imports_late(library, words, tmp_path):
    done = run(tmp_path, library, "synodctl", *words.split())
    assert (done.returncode, done.stderr) == (1, advice("synodctl", library))


@pytest.mark.slow
def test_the_library_that_the_agent_imports_for_etcd(tmp_path):
    for directory in ("etc/synod", "run/synod"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "etc/synod/synod.conf").write_text("[Etcd]\nEndpoints=http://127.0.0.1:2379\n")
    done = run(tmp_path, "h11", "synodd")
    assert (done.returncode, done.stderr) == (1, advice("synodd", "h11"))


def test_a_library_that_lacks_one_of_its_own(tmp_path):
    assert run(tmp_path, "lxml", "synod-groups").stderr == advice("synod-groups", "pystemd").replace(
        ";", " (No module named 'lxml');"
    )


def test_the_lab_is_a_package_of_its_own(tmp_path):
    done = run(tmp_path, "synod.lab", "synodctl", "lab", "status")
    assert done.stderr == "synodctl: cannot import synod.lab; try: apt install synod-lab\n"


def test_a_missing_module_of_ours_is_a_defect(tmp_path):
    assert run(tmp_path, "synod.base.exits", "synod-ocf").stderr.startswith("Traceback")
