# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tests the selection of tiers on a small sample project, tools/can-boot, and tools/run-tier."""

import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.paths import ROOT
from tests.tiers import CANNOT_BOOT, PROBE, SCENARIOS, SIMULATIONS, Tier

pytestmark = pytest.mark.slow

PLUGINS = "no:cacheprovider", "xdist.plugin", "pytest_timeout", "_hypothesis_pytestplugin"
PLUGINS += "tests.results", "tests.tiers"
PYTEST = (sys.executable, "-B", "-m", "pytest", "-q", *(f"-p{name}" for name in PLUGINS))
UNITS = """
@pytest.mark.parametrize("size", range(4))
def test_table(size): pass
@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("seed", range(30))
def test_seeds(seed): assert "BROKEN" not in os.environ
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.sweep(keep=0)
def test_only_in_full(): pass
@pytest.mark.root
def test_mount(): pass
"""
SCENARIO = """
@pytest.mark.parametrize("msec", range(20))
@pytest.mark.parametrize("key", ["Requires", "BindsTo"])
@pytest.mark.parametrize("status", [0, 1])
def test_race(msec, key, status): pass
@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("msec", range(4))
def test_long(msec): pass
"""
PROPERTY = """
from hypothesis import given, settings, strategies
@settings(max_examples=20)
@given(strategies.integers())
def test_property(number): print("example", number)
"""
NODES = """
pytestmark = [pytest.mark.system, pytest.mark.parametrize("release", ["bookworm", "trixie"])]
@pytest.mark.smoke
def test_smoke(release): pass
@pytest.mark.core
def test_core(release): pass
@pytest.mark.long
def test_demo(release): pass
def test_other(release): pass
"""


@dataclass
class Project:
    """A directory with tests of every kind, and with a probe whose answer the test sets."""

    root: Path

    def write(self, name: str, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def set_probe(self, status: int) -> None:
        self.write_script(PROBE, f"echo the reason >&2; exit {status}")

    def write_script(self, name: str, text: str) -> None:
        self.write(name, f"#!/bin/sh\n{text}\n")
        (self.root / name).chmod(0o755)

    def run_tier(self, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        return self.run(ROOT / "tools/run-tier", "build", *words, **{"JOBS": "1"} | variables)

    def run(self, *argv: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {
            "PATH": os.environ["PATH"],
            "PYTHONPATH": str(ROOT),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            "PYTEST": " ".join(PYTEST),
            **variables,
        }
        return subprocess.run(
            argv,
            cwd=self.root,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=300,
            start_new_session=True,
        )

    def collect(self, *options: str, **variables: str) -> list[str]:
        result = self.run(*PYTEST, "--collect-only", *options, **variables)
        assert result.returncode == 0, result.stdout
        return sorted(re.findall(r"::test_(.*)", result.stdout))


@pytest.fixture
def empty(tmp_path: Path) -> Project:
    made = Project(tmp_path)
    made.write("pytest.ini", "[pytest]\naddopts = --strict-markers\nmarkers =\n system\n needs\n")
    made.write(".gitignore", "build\n__pycache__\n.hypothesis\n")
    made.set_probe(0)
    made.write_script("packaging/build-deb", "")
    made.run("git", "init")
    return made


@pytest.fixture
def project(empty: Project) -> Project:
    for name, text in (
        ("test_units.py", UNITS),
        (f"{SCENARIOS}/jobs/test_races.py", SCENARIO),
        ("test_nodes.py", NODES),
    ):
        empty.write(name, f"import os, pytest\n{text}")
    return empty


def functions(cases: list[str]) -> Counter[str]:
    return Counter(case.partition("[")[0] for case in cases)


@pytest.mark.parametrize(
    ("tier", "phase", "cases"),
    [
        ("fast", "no-nodes", {"table": 4, "seeds": 1, "mount": 1}),
        ("check", "no-nodes", {"table": 4, "seeds": 3, "slow": 1, "mount": 1}),
        ("check", "simulations", {"race": 1, "long": 3}),
        ("check", "nodes", {"smoke": 1}),
        ("full", "no-nodes", {"table": 4, "seeds": 15, "slow": 1, "mount": 1, "only_in_full": 1}),
        ("full", "simulations", {"race": 2, "long": 3}),
        ("full", "nodes", {"smoke": 1, "core": 2}),
        ("full", "rotation", {"smoke": 1, "other": 1}),
    ],
)
def test_the_cases_of_a_phase(project: Project, tier: str, phase: str, cases: dict[str, int]) -> None:
    assert functions(project.collect("--tier", tier, "--phase", phase)) == cases


def test_the_phases_of_a_release_are_exactly_the_whole_suite(project: Project) -> None:
    phases = "no-nodes", "nodes", "simulations"
    cases = [case for phase in phases for case in project.collect("--tier", "release", "--phase", phase)]
    assert sorted(cases) == project.collect()


def test_a_test_on_nodes_that_its_phase_would_not_import_fails(project: Project) -> None:
    project.write("test_hidden.py", "from pytest import mark as m\n@m.system\ndef test_boot(): pass")
    result = project.run(*PYTEST, "--phase", "no-nodes", "test_hidden.py")
    assert (result.returncode, "move this test to tests/nodes" in result.stdout) == (1, True)


def make(*arguments: str) -> str:
    return subprocess.check_output(
        ("make", "--no-print-directory", *arguments), cwd=ROOT, text=True, timeout=60
    )


def test_each_tier_has_a_target() -> None:
    for target, tier in zip(("check-fast", "check", "check-full", "check-release"), Tier, strict=True):
        assert make("--dry-run", target).rstrip().endswith(f"tools/run-tier build {tier}")


def test_only_a_release_draws_new_examples(empty: Project) -> None:
    empty.write("test_property.py", PROPERTY)

    def examples(tier: str) -> list[str]:
        return re.findall(r"example (\S+)", empty.run(*PYTEST, "-s", "--tier", tier).stdout)

    assert len(examples("check")) == 4
    assert examples("full") == examples("full") != examples("release")


def test_the_named_folders_and_modules_exist() -> None:
    assert [name for name in SIMULATIONS if not (ROOT / name).exists()] == []


def test_a_failure_prints_commands_that_repeat_it(project: Project) -> None:
    def failed(*options: str) -> tuple[list[str], str]:
        output = project.run(*PYTEST, *options, "--phase=no-nodes", BROKEN="1").stdout
        return re.findall(r"^FAILED (\S+)", output, re.MULTILINE), output

    cases, output = failed("--tier", "check", "--pick", "abc")
    assert len(cases) == 3
    single, whole = (shlex.split(line) for line in re.findall(r"^Repeat .*?: (.*)", output, re.MULTILINE))
    assert failed(*single[1:])[0] == cases[:1]
    assert failed(*whole[1:])[0] == cases != failed("--tier", "check")[0]


def test_without_containers_the_rest_runs_and_one_line_says_what_is_left_out(project: Project) -> None:
    project.set_probe(CANNOT_BOOT)
    result = project.run_tier("check", JOBS="2")
    assert result.returncode == 0, result.stdout
    assert re.findall("Left out.*", result.stdout) == [
        "Left out 1 tests on real nodes and 1 that need root: the reason"
    ]


@pytest.mark.parametrize(
    ("words", "probe", "error"),
    [
        ("full", CANNOT_BOOT, "--tier full cannot run: the reason"),
        ("check", 1, f"{PROBE} failed with status 1: the reason"),
        ("quick", 0, "DIRECTORY fast|check|full|release"),
        ("release nodes/typo", 0, "try: no-nodes debian nodes simulations, or nodes/FOLDER"),
    ],
)
def test_a_run_that_would_be_incomplete_is_an_error(
    empty: Project, words: str, probe: int, error: str
) -> None:
    empty.set_probe(probe)
    result = empty.run_tier(*words.split())
    assert result.returncode != 0
    assert result.stdout.splitlines()[0].endswith(error)


STEPS = """
import os, signal, pytest
@pytest.mark.parametrize("number", "12")
def test_step(number):
    name = __name__[-1] + number
    with open("build/ran", "a") as file:
        print(name, file=file)
    assert os.environ.get(name) != "fail", "the details"
    if os.environ.get(name) == "kill":
        os.killpg(0, signal.SIGKILL)
"""
ON_NODES = "pytestmark = [pytest.mark.system, pytest.mark.needs(in_order=True)]\n"


@pytest.fixture
def steps(empty: Project) -> Project:
    """The modules a to d, of which c and d boot nodes. A variable such as b1=fail says what a test does."""
    for name in "abcd":
        empty.write(f"tests/x/test_{name}.py", STEPS + (ON_NODES if name in "cd" else ""))
    empty.write("build/ran", "")
    return empty


def play(project: Project, *options: str, **variables: str) -> tuple[int, str]:
    """Return the exit status of a run with saved results, and the tests that it has begun."""
    project.write("build/ran", "")
    done = project.run(*PYTEST, "--results=build/results.db", *options, **variables)
    assert "Traceback" not in done.stdout
    return done.returncode, " ".join((project.root / "build/ran").read_text().split())


def test_a_run_resumes_and_a_failure_is_not_retried(steps: Project) -> None:
    assert play(steps, a1="fail", b2="kill")[1] == "a1 a2 b1 b2"
    assert play(steps, d2="kill")[1] == "b2 c1 c2 d1 d2"
    assert play(steps) == (1, "d1 d2")
    assert play(steps, "--numprocesses=1") == (1, "")


@pytest.mark.sweep(keep=0)
@pytest.mark.parametrize(
    ("changed", "repeated"),
    [
        ("README.md", ""),
        ("man/other.7.rst", ""),
        ("man/page.7.rst", "b1 b2 c1 c2"),
        ("tests/x/test_a.py", "a1 a2"),
        ("tests/x/test_b.py", "b1 b2 c1 c2"),
        ("tests/helpers.py", "a1 a2 b1 b2 c1 c2 d1 d2"),
        ("tools/harness/new.py", "a1 a2 b1 b2 c1 c2 d1 d2"),
        ("src/new.py", "a1 a2 b1 b2 c1 c2 d1 d2"),
    ],
)
def test_a_change_repeats_only_the_tests_that_depend_on_it(
    steps: Project, changed: str, repeated: str
) -> None:
    steps.write("tests/x/test_b.py", f'{STEPS}PAGE = "man/page.7.rst"')
    steps.write("tests/x/test_c.py", f"{STEPS}from test_b import PAGE")
    play(steps)
    path = steps.root / changed
    steps.write(changed, (path.read_text() if path.exists() else "") + "\n# a change")
    assert play(steps) == (0, repeated)


def test_a_case_that_has_failed_stays_selected(steps: Project) -> None:
    options = "--tier=full", "--phase=nodes"
    assert play(steps, "--tier=release", "--phase=nodes", d2="fail") == (1, "c1 c2 d1 d2")
    steps.write("src/repair.py", "")
    assert play(steps, *options) == (0, "d1 d2")


@pytest.mark.sweep(keep=0)
def test_the_rotation_ends_with_its_time_and_the_next_run_takes_another_module(steps: Project) -> None:
    options = "--tier=full", "--phase=rotation", "--rotation=1e-9"
    first = play(steps, *options)
    assert play(steps, *options) == (0, "")
    steps.write("src/change.py", "")
    assert sorted([first, play(steps, *options)]) == [(0, "c1 c2"), (0, "d1 d2")]


@pytest.mark.sweep(keep=0)
@pytest.mark.parametrize("subject", "cd")
def test_the_rotation_begins_with_a_changed_subject(steps: Project, subject: str) -> None:
    steps.write(f"src/engine/{subject}.py", "")
    steps.run("git", "add", "src")
    steps.run("git", "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "-m", "change")
    assert play(steps, "--tier=full", "--phase=rotation", "--rotation=1e-9") == (0, f"{subject}1 {subject}2")


@pytest.mark.sweep(keep=0)
@pytest.mark.parametrize("broken", ["", "packaging/build-deb", f"{SCENARIOS}/test_scenario.py"])
def test_any_part_can_fail_the_run(steps: Project, broken: str) -> None:
    steps.write(f"{SCENARIOS}/test_scenario.py", "def test_scenario(): pass")
    if broken:
        steps.write_script(broken, "exit 1")
    assert steps.run_tier("release").returncode == bool(broken)
    assert ("c1" in (steps.root / "build/ran").read_text()) == (broken != "packaging/build-deb")


@pytest.mark.root
@pytest.mark.parametrize(
    ("limit", "reason"),
    [
        ("--reuid=65534", "this user is not root"),
        ("--bounding-set=-sys_admin", "root cannot create namespaces"),
        ("--bounding-set=-net_admin", "root cannot create a bridge"),
    ],
)
def test_the_probe_names_the_missing_privilege_in_one_line(limit: str, reason: str) -> None:
    # On standard input: another user may not be allowed to read the working tree.
    result = subprocess.run(
        ("setpriv", limit, "sh"),
        input=(ROOT / PROBE).read_text(),
        cwd="/",
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert result.returncode == CANNOT_BOOT
    (line,) = result.stderr.splitlines()
    assert reason in line
