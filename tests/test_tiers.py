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

from tests.paths import ROOT, TESTS
from tests.tiers import CANNOT_BOOT, PROBE, SCENARIOS, SEEDS_MODULE, SIMULATIONS, Phase, Tier

pytestmark = pytest.mark.slow

PLUGINS = "no:cacheprovider", "xdist.plugin", "pytest_timeout", "tiers", "results"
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
@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("msec", [1, 2, 3])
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
def release(): assert "BROKEN" not in os.environ
@pytest.fixture
def cluster(release): pass
@pytest.mark.smoke
def test_start(cluster): pass
@pytest.mark.parametrize("release", ["trixie"], indirect=True)
def test_one_release(cluster): pass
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
        self.write_script(PROBE, f"echo the reason >&2; exit {status}")

    def write_script(self, name: str, text: str) -> None:
        self.write(name, f"#!/bin/sh\n{text}\n")
        (self.root / name).chmod(0o755)

    def run_tier(self, tier: str, **variables: str) -> subprocess.CompletedProcess[str]:
        return self.run(ROOT / "tools/run-tier", "build", tier, **{"JOBS": "1"} | variables)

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
            timeout=300,
            start_new_session=True,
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
    made.write_script("packaging/build-deb", "")
    return made


def functions(cases: list[str]) -> Counter[str]:
    return Counter(case.partition("[")[0] for case in cases)


def test_the_phases_of_the_full_tier_are_exactly_the_whole_suite(project: Project) -> None:
    project.write(f"{SCENARIOS}/test_property.py", PROPERTY)
    project.write(f"{SCENARIOS}/test_child.py", "import subprocess\ndef test_child(): pass")
    no_nodes, nodes, simulations = (project.collect("--tier", "full", "--phase", phase) for phase in Phase)
    assert sorted(no_nodes + nodes + simulations) == project.collect()
    assert set(functions(simulations)) == {"race", "long"}
    assert set(functions(nodes)) == {"start", "one_release", "failover"}


def test_a_test_on_nodes_that_its_phase_would_not_import_fails(project: Project) -> None:
    project.write("test_hidden.py", "from pytest import mark as m\n@m.system\ndef test_boot(): pass")
    result = project.run(*PYTEST, "--phase", "no-nodes", "test_hidden.py")
    assert (result.returncode, "move this test to tests/nodes" in result.stdout) == (1, True)


def make(*arguments: str) -> str:
    return subprocess.check_output(
        ("make", "--no-print-directory", *arguments), cwd=ROOT, text=True, timeout=60
    )


def test_each_tier_has_a_target() -> None:
    for target, tier in zip(("check-fast", "check", "check-full"), Tier, strict=True):
        assert make("--dry-run", target).endswith(f"tools/run-tier build {tier}\n")


def test_help_lists_ten_targets_first_and_every_target_once() -> None:
    groups = [re.findall(r"^  (\S+)", group, re.MULTILINE) for group in make("help").split("\n\n")]
    described = re.findall(r"^([\w-]+):.*## ", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert len(groups[0]) == 10
    assert sorted(name for group in groups for name in group) == sorted(described)


def test_check_repeats_its_property_examples_and_the_full_tier_draws_new_ones(project: Project) -> None:
    project.write("test_property.py", PROPERTY)

    def examples(tier: str) -> list[str]:
        result = project.run(*PYTEST, "-s", "--tier", tier, "test_property.py")
        assert result.returncode == 0, result.stdout
        return re.findall(r"example (\S+)", result.stdout)

    check, full = examples("check"), examples("full")
    assert (len(check), len(full)) == (4, 20)
    assert examples("check") == check
    assert examples("full") != full


def test_the_named_folders_and_modules_exist() -> None:
    assert [name for name in SIMULATIONS if not (ROOT / name).exists()] == []
    assert list((ROOT / SCENARIOS).rglob("test_*.py"))


def test_check_keeps_a_case_of_every_scenario_and_whole_tables_elsewhere(project: Project) -> None:
    cases = project.collect("--tier", "check", "--phase", "no-nodes")
    assert functions(cases) == {"table": 4, "seeds": 3, "slow": 1, "mount": 1, "race": 1, "long": 2}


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
    assert functions(project.collect("--tier", "check"))["cell"] == 2
    assert functions(project.collect("--tier", "full"))["cell"] == 6


def test_the_fast_tier_has_no_scenario_no_slow_test_and_one_value_of_a_sweep(project: Project) -> None:
    project.write("test_property.py", "import hypothesis\n@hypothesis.given(...)\ndef test_n(n: int): pass")
    assert functions(project.collect("--tier", "fast")) == {"table": 4, "seeds": 1, "mount": 1}


def test_a_smoke_test_runs_on_one_release(project: Project) -> None:
    assert project.collect("--tier", "check", "--phase", "nodes") == [
        "failover",
        "start[trixie]",
    ]


def test_the_commit_picks_the_values(project: Project) -> None:
    def commit(message: str) -> list[str]:
        git = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.org")
        assert project.run(*git, "commit", "--allow-empty", "-m", message).returncode == 0
        return project.collect("--tier", "check")

    project.run("git", "init")
    first = commit("first")
    head = project.run("git", "rev-parse", "HEAD").stdout[:12]
    assert commit("second") != first
    assert project.collect("--tier", "check", SYNOD_COMMIT=head) == first


def test_a_failure_prints_commands_that_repeat_it(project: Project) -> None:
    def failed(*options: str, **variables: str) -> tuple[list[str], str]:
        output = project.run(*PYTEST, *options, "--phase=no-nodes", BROKEN="1", **variables).stdout
        return re.findall(r"^FAILED (\S+)", output, re.MULTILINE), output

    cases, output = failed("--tier", "check", SYNOD_COMMIT="abc")
    assert len(cases) == 3
    single, whole = (shlex.split(line) for line in re.findall(r"^Repeat .*?: (.*)", output, re.MULTILINE))
    assert failed(*single[1:])[0] == cases[:1]
    assert failed(*whole[2:], **dict([whole[0].split("=")]))[0] == cases


def test_without_containers_the_rest_runs_and_one_line_says_what_is_left_out(project: Project) -> None:
    project.set_probe(CANNOT_BOOT)
    result = project.run_tier("check", JOBS="2")
    assert result.returncode == 0, result.stdout
    assert re.findall("Left out.*", result.stdout) == [
        "Left out 2 tests on real nodes and 1 that need root: the reason"
    ]
    assert summary(result) == ["11 passed"]


@pytest.mark.parametrize(
    ("tier", "probe", "error"),
    [
        ("full", CANNOT_BOOT, "--tier full cannot run: the reason"),
        ("check", 1, f"{PROBE} failed with status 1: the reason"),
        ("quick", 0, "DIRECTORY fast|check|full"),
    ],
)
def test_an_incomplete_full_tier_a_broken_probe_and_an_unknown_tier_are_errors(
    project: Project, tier: str, probe: int, error: str
) -> None:
    project.set_probe(probe)
    result = project.run_tier(tier)
    assert result.returncode != 0
    assert result.stdout.splitlines()[0].endswith(error)


def summary(result: subprocess.CompletedProcess[str]) -> list[str]:
    """Return the counts of each phase, from the last lines of tools/run-tier."""
    return re.findall(
        r"^(?:no-)?nodes +(.*) in [\d.]+s", re.sub(r", \d+ deselected", "", result.stdout), re.MULTILINE
    )


STEPS = """
import os, signal, pytest
@pytest.fixture
def lab():
    yield
    open("build/removed", "w").close()
@pytest.mark.parametrize("number", "12")
def test_step(number, lab):
    name = __name__[-1] + number
    with open("build/ran", "a") as file:
        print(name, file=file)
    action = os.environ.get(name, "")
    assert action != "fail", "the details"
    if action == "skip":
        pytest.skip("the reason")
    if action == "crash":
        os._exit(1)
    if action.startswith("SIG"):
        while "the details" not in open("build/tests/full/no-nodes.log").read() and "b1" in os.environ:
            os.sched_yield()
        os.killpg(0, signal.Signals[action])
    if action:
        signal.pause()
"""
ALL_STEPS = "a1 a2 b1 b2 c1 c2 d1 d2"


@pytest.fixture
def steps(tmp_path: Path) -> Project:
    """The modules a to d, of which c and d boot nodes. A variable such as b1=fail says what a test does."""
    made = Project(tmp_path)
    made.write("pytest.ini", "[pytest]\nmarkers = system\ntimeout = 120\naddopts = -ra\n")
    made.write(".gitignore", "build\n__pycache__\n.hypothesis\n")
    # A shell's background job inherits an ignored SIGINT.
    made.write("conftest.py", "import signal\nsignal.signal(signal.SIGINT, signal.default_int_handler)")
    for name in "abcd":
        made.write(f"test_{name}.py", STEPS + ("pytestmark = pytest.mark.system" if name in "cd" else ""))
    made.write(f"{SCENARIOS}/test_scenario.py", "def test_scenario(): pass")
    made.set_probe(0)
    made.write_script("packaging/build-deb", "")
    made.run("git", "init")
    return made


def ran(project: Project) -> str:
    """Return the tests that have begun since the last call."""
    names = (project.root / "build/ran").read_text().split()
    project.write("build/ran", "")
    return " ".join(names)


def test_a_failure_is_shown_at_once_survives_an_interruption_and_does_not_stop_the_run(
    steps: Project,
) -> None:
    assert "the details" in steps.run_tier("full", a1="skip", b1="fail", b2="SIGKILL").stdout
    assert ran(steps) == "a1 a2 b1 b2"
    with (steps.root / "build/tests/full/no-nodes.jsonl").open("a") as file:
        file.write('[{"half a line')
    result = steps.run_tier("full")
    assert ran(steps) == "b2 c1 c2 d1 d2"
    assert (result.returncode, summary(result)) == (1, ["1 failed, 2 passed, 1 skipped", "4 passed"])
    assert "the details" in result.stdout
    durations = (steps.root / "build/tests/full/no-nodes.durations").read_text()
    assert len(re.findall(r"^[\d.]+\ttest_[ab].py::", durations, re.MULTILINE)) == 4


@pytest.mark.sweep(keep=0)
def test_an_interrupted_module_starts_again_and_a_completed_run_is_not_reused(steps: Project) -> None:
    assert steps.run_tier("full", a2="SIGINT").returncode != 0
    assert ran(steps) == "a1 a2"
    assert steps.run_tier("full", d2="SIGINT").returncode != 0
    assert ran(steps) == ALL_STEPS
    result = steps.run_tier("full")
    assert (result.returncode, summary(result), ran(steps)) == (0, ["4 passed"] * 2, "d1 d2")
    assert (steps.run_tier("full", d2="fail").returncode, ran(steps)) == (1, ALL_STEPS)


MEETING = """
import os, pathlib, time, pytest
def meet(me, other):
    pathlib.Path("build", me).write_text(pathlib.Path("/proc/self/cgroup").read_text())
    while not os.path.exists(f"build/{other}"):
        time.sleep(0.01)
"""


@pytest.mark.root
@pytest.mark.sweep(keep=0)
def test_simulations_run_beside_the_nodes_in_an_idle_group_and_can_fail_the_run(steps: Project) -> None:
    if not list(Path("/sys/fs/cgroup").glob("*/cpu.idle")):
        pytest.skip("this machine has no cpu.idle, so the simulations follow the nodes")
    simulation = """def test_simulation():
    meet("simulation", "node")
    (group,) = pathlib.Path("/sys/fs/cgroup").glob("**/synod-idle/cpu.idle")
    pytest.fail("cpu.idle is " + group.read_text())"""
    steps.write(f"{SCENARIOS}/test_scenario.py", MEETING + simulation)
    steps.write("test_e.py", MEETING + "@pytest.mark.system\ndef test_node(): meet('node', 'simulation')")
    result = steps.run_tier("full")
    assert (result.returncode, summary(result)) == (1, ["4 passed", "5 passed"])
    assert "cpu.idle is 1" in result.stdout
    assert "/synod-idle" in (steps.root / "build/simulation").read_text()
    assert "/synod-idle" not in (steps.root / "build/node").read_text()


TWO_SEEDS = """
import os, pathlib, signal, time
def test_first():
    while not os.path.exists("begun"):
        time.sleep(0.01)
def test_second():
    assert not os.path.exists("begun"), "it runs again"
    open("begun", "w").close()
    while not pathlib.Path("results").read_text().endswith("\\n"):
        time.sleep(0.01)
    os.killpg(0, signal.SIGKILL)
"""


@pytest.mark.sweep(keep=0)
def test_workers_share_the_seeds_and_an_interrupted_seed_runs_again(steps: Project) -> None:
    steps.write(SEEDS_MODULE, TWO_SEEDS)
    command = *PYTEST, "--results=results", SEEDS_MODULE
    steps.run(*command, "--numprocesses=2", "--dist=loadfile")
    output = steps.run(*command).stdout
    assert "it runs again" in output
    assert "1 failed, 1 passed" in output


@pytest.mark.sweep(keep=0)
def test_results_of_another_tree_are_not_used(steps: Project) -> None:
    steps.write("source", "old")
    steps.run_tier("full", c1="SIGKILL")
    assert ran(steps) == "a1 a2 b1 b2 c1"
    steps.write("source", "new")
    assert (steps.run_tier("full").returncode, ran(steps)) == (0, ALL_STEPS)


@pytest.mark.sweep(keep=0)
def test_a_test_that_ends_its_worker_fails_and_is_not_repeated(steps: Project) -> None:
    assert (steps.run_tier("full", b1="crash").returncode, ran(steps)) == (1, "a1 a2 b1 c1 c2 d1 d2")


@pytest.mark.sweep(keep=0)
def test_a_module_that_cannot_be_imported_fails_the_run_and_the_others_still_run(steps: Project) -> None:
    steps.write("test_e.py", "pytest.mark.system")
    assert (steps.run_tier("full").returncode, ran(steps)) == (1, ALL_STEPS)


@pytest.mark.sweep(keep=0)
def test_nodes_do_not_run_an_old_package(steps: Project) -> None:
    steps.write_script("packaging/build-deb", "exit 1")
    assert (steps.run_tier("full").returncode, ran(steps)) == (1, "a1 a2 b1 b2")


@pytest.mark.sweep(keep=0)
def test_a_test_that_hangs_fails_and_its_fixtures_clean_up(
    steps: Project, pytestconfig: pytest.Config
) -> None:
    steps.write("build/ran", "")
    options = "--timeout=3", f"--timeout-method={pytestconfig.getini('timeout_method')}"
    assert "Timeout" in steps.run(*PYTEST, *options, "test_a.py::test_step[1]", a1="hang").stdout
    assert (steps.root / "build/removed").exists()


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
