# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tests the selection of tiers on a small sample project, tools/can-boot, and tools/run-tiers."""

import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.paths import ROOT, TESTS
from tests.tiers import CANNOT_BOOT, HALVES, PROBE, SCENARIOS, SHARDS

pytestmark = pytest.mark.slow

PYTEST = (sys.executable, "-B", "-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "tiers")
UNITS = """
@pytest.mark.parametrize("size", range(4))
def test_table(size): pass
@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("seed", range(30))
def test_seeds(seed): assert "BROKEN" not in os.environ
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.root
def test_mount(): pass
"""
SCENARIO = """
@pytest.mark.parametrize("msec", range(20))
@pytest.mark.parametrize("key", ["Requires", "BindsTo"])
@pytest.mark.parametrize("status", [0, 1])
def test_race(msec, key, status): pass
@pytest.mark.sweep
@pytest.mark.parametrize("msec", [1, 2])
def test_long(msec): pass
"""
PROPERTY = """
from hypothesis import given, settings, strategies
@settings(max_examples=20)
@given(strategies.integers())
def test_property(number): print("example", number)
"""
NODES = """
pytestmark = pytest.mark.system
@pytest.fixture(scope="session", params=["bookworm", "trixie"])
def shared(): assert "BROKEN" not in os.environ
@pytest.fixture
def cluster(shared): pass
@pytest.fixture(scope="module", params=["bookworm", "trixie"])
def own(): pass
@pytest.mark.smoke
def test_start(cluster): pass
@pytest.mark.parametrize("shared", ["trixie"], indirect=True)
def test_one_release(cluster): pass
@pytest.mark.smoke(release="bookworm")
def test_package(own): pass
@pytest.mark.smoke
def test_failover(): pass
"""


@dataclass
class Project:
    """A directory with tests of every kind, and with a probe whose answer the test sets."""

    root: Path

    def write(self, name: str, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def set_probe(self, status: int) -> None:
        self.write(PROBE, f"#!/bin/sh\necho the reason >&2\nexit {status}\n")
        (self.root / PROBE).chmod(0o755)

    def run(self, *argv: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {
            "PATH": os.environ["PATH"],
            "PYTHONPATH": str(TESTS),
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
            timeout=120,
        )

    def collect(self, *options: str, **variables: str) -> list[str]:
        result = self.run(*PYTEST, "--collect-only", *options, **variables)
        assert result.returncode == 0, result.stdout
        return sorted(re.findall(r"::test_(.*)", result.stdout))


@pytest.fixture
def project(tmp_path: Path) -> Project:
    made = Project(tmp_path)
    made.write("pytest.ini", "[pytest]\naddopts = --strict-markers\nmarkers = system\n")
    for name, text in (
        ("test_units.py", UNITS),
        (f"{SCENARIOS}/jobs/test_races.py", SCENARIO),
        ("test_nodes.py", NODES),
    ):
        made.write(name, f"import os, pytest\n{text}")
    made.set_probe(0)
    return made


def functions(cases: list[str]) -> Counter[str]:
    return Counter(case.partition("[")[0] for case in cases)


def test_the_shards_together_are_exactly_the_whole_suite(project: Project) -> None:
    shards = {shard: project.collect("--tier", shard) for shard in SHARDS}
    assert sorted(case for cases in shards.values() for case in cases) == project.collect()
    assert shards["trixie"] == ["one_release[trixie]", "start[trixie]"]
    assert shards["bookworm"] == ["start[bookworm]"]
    assert shards["own-labs"] == ["failover", "package[bookworm]", "package[trixie]"]


def test_check_full_runs_every_shard_and_each_shard_has_a_target() -> None:
    def last_command(target: str) -> list[str]:
        argv = ("make", "--dry-run", "--no-print-directory", target)
        return subprocess.check_output(argv, cwd=ROOT, text=True, timeout=60).splitlines()[-1].split()

    assert last_command("check-full")[-len(SHARDS) :] == list(SHARDS)
    for shard in SHARDS:
        assert last_command(f"check-{shard}")[-2:] == ["--tier", shard]


def test_check_repeats_its_property_examples_and_a_shard_draws_new_ones(project: Project) -> None:
    project.write("test_property.py", PROPERTY)

    def examples(tier: str) -> list[str]:
        result = project.run(*PYTEST, "-s", "--tier", tier, "test_property.py")
        assert result.returncode == 0, result.stdout
        return re.findall(r"example (\S+)", result.stdout)

    assert examples("thinned") == examples("thinned")
    assert examples("no-nodes") != examples("no-nodes")


def test_the_scenario_folder_has_tests() -> None:
    assert list((ROOT / SCENARIOS).rglob("test_*.py"))


def test_thinning_keeps_every_function_and_every_combination_of_other_parameters(project: Project) -> None:
    cases = project.collect("--tier", "thinned")
    assert functions(cases) == {"table": 4, "seeds": 3, "slow": 1, "mount": 1, "race": 4, "long": 1}
    assert len({case.rpartition("-")[0] for case in cases if case.startswith("race")}) == 4


def test_a_sweep_over_all_parameters_keeps_so_many_cases(project: Project) -> None:
    project.write(
        "test_matrix.py",
        """import pytest
@pytest.mark.sweep(keep=2, over_all=True)
@pytest.mark.parametrize("key", ["Requires", "BindsTo", "Wants"])
@pytest.mark.parametrize("kind", ["oneshot", "target"])
def test_cell(key, kind): pass
""",
    )
    assert functions(project.collect("--tier", "thinned"))["cell"] == 2
    assert functions(project.collect("--tier", "no-nodes"))["cell"] == 6


def test_the_halves_together_are_exactly_the_thinned_tier(project: Project) -> None:
    scenarios, rest = (project.collect("--tier", half, SYNOD_COMMIT="abc") for half in HALVES)
    assert set(functions(scenarios)) == {"race", "long"}
    assert sorted(scenarios + rest) == project.collect("--tier", "thinned", SYNOD_COMMIT="abc")


def test_the_fast_tier_has_no_scenario_no_slow_test_and_one_value_of_a_sweep(project: Project) -> None:
    project.write("test_property.py", "import hypothesis\n@hypothesis.given(...)\ndef test_n(n: int): pass")
    assert functions(project.collect("--tier", "fast")) == {"table": 4, "seeds": 1, "mount": 1}


def test_a_smoke_test_runs_on_one_release(project: Project) -> None:
    assert project.collect("--tier", "smoke") == ["failover", "package[bookworm]", "start[trixie]"]


def test_the_commit_picks_the_values(project: Project) -> None:
    def commit(message: str) -> list[str]:
        git = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.org")
        assert project.run(*git, "commit", "--allow-empty", "-m", message).returncode == 0
        return project.collect("--tier", "thinned")

    project.run("git", "init")
    first = commit("first")
    head = project.run("git", "rev-parse", "HEAD").stdout[:12]
    assert commit("second") != first
    assert project.collect("--tier", "thinned", SYNOD_COMMIT=head) == first


def test_a_failure_prints_commands_that_repeat_it(project: Project) -> None:
    def failed(*options: str, **variables: str) -> tuple[list[str], str]:
        output = project.run(*PYTEST, *options, BROKEN="1", **variables).stdout
        return re.findall(r"^FAILED (\S+)", output, re.MULTILINE), output

    cases, output = failed("--tier", "thinned", SYNOD_COMMIT="abc")
    assert len(cases) == 3
    single, whole = (shlex.split(line) for line in re.findall(r"^Repeat .*?: (.*)", output, re.MULTILINE))
    assert failed(*single[1:])[0] == cases[:1]
    assert failed(*whole[2:], **dict([whole[0].split("=")]))[0] == cases


def test_without_containers_the_rest_runs_and_one_line_says_what_is_left_out(project: Project) -> None:
    project.set_probe(CANNOT_BOOT)
    result = project.run(*PYTEST, "--tier", "thinned,smoke")
    assert result.returncode == 0
    _, line, summary = result.stdout.splitlines()
    assert line == "Left out 3 tests on real nodes and 1 that need root: the reason"
    assert summary.startswith("13 passed")


@pytest.mark.parametrize(
    ("tier", "probe", "error"),
    [
        ("trixie", CANNOT_BOOT, "--tier trixie cannot run: the reason"),
        ("no-nodes", CANNOT_BOOT, "--tier no-nodes cannot run: the reason"),
        ("thinned,smoke", 1, f"{PROBE} failed with status 1: the reason"),
        ("quick", 0, "--tier quick: the tiers are fast, thinned,"),
    ],
)
def test_an_incomplete_shard_a_broken_probe_and_an_unknown_tier_are_errors(
    project: Project, tier: str, probe: int, error: str
) -> None:
    project.set_probe(probe)
    result = project.run(*PYTEST, "--tier", tier)
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert error in result.stdout


@pytest.mark.parametrize(
    ("broken", "results"),
    [
        ("", ["passed", "passed", "passed"]),
        ("test_units.py", ["failed", "passed", "passed"]),
        ("test_nodes.py", ["passed", "error", "passed"]),
    ],
)
def test_a_failed_test_or_a_lab_that_does_not_boot_fails_the_run_and_later_tiers_still_run(
    project: Project, broken: str, results: list[str]
) -> None:
    if broken:
        project.write(broken, (project.root / broken).read_text().replace(" not in ", " in "))
    result = project.run(ROOT / "tools/run-tiers", project.root, "thinned", "bookworm", "own-labs")
    assert result.returncode == (1 if broken else 0)
    summary = re.findall(r"^[a-z-]+ +.*?\d (passed|failed|error).* in [\d.]+s", result.stdout, re.MULTILINE)
    assert summary == results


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
