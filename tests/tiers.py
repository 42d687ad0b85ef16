# SPDX-License-Identifier: LGPL-2.1-or-later
"""A pytest plugin that selects tests by ``--tier`` and ``--phase``; see "Test tiers" in HACKING.md.

Markers decide the tier of a test, except that the tests in SCENARIOS need none. No tier has a test or a seed
that a run without ``--tier`` lacks.
"""

import math
import re
import shlex
import subprocess
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Final

import pytest
from hypothesis import settings
from xdist.scheduler import LoadFileScheduling

from tests.inputs import git
from tests.results import SAVED, is_in_order
from tests.rotation import Rotation, shuffled

SCENARIOS: Final = "tests/scenarios"
"""The folder of the scenario tests, relative to pytest's root directory."""
NODES: Final = "tests/nodes"
SIMULATIONS: Final = (
    SCENARIOS,
    "tests/gossip",
    "tests/groups/test_simulation.py",
    "tests/log/etcd/test_clusters.py",
    "tests/log/raft",
    "tests/sim",
    "tests/tools/simtest",
)
"""The folders and modules whose tests compute for long in simulated time, so that load cannot fail them."""
SEEDS_MODULE: Final = "test_seeds.py"
"""The name of the modules whose tests are independent, and together too long for a single worker."""
PROBE: Final = "tools/can-boot"
CANNOT_BOOT: Final = 77
"""Exit status of the probe on a machine that cannot boot containers."""
SMOKE_RELEASE: Final = "trixie"
EXAMPLES_DIVISOR: Final = 5
"""In the tier CHECK, a property test draws one in so many of its examples."""
FULL_CASES_MIN: Final = 2
"""The tier FULL runs at least so many cases of each sweep."""
FULL_SEEDS_FACTOR: Final = 5
"""Outside the scenarios, the tier FULL runs so many times the cases that CHECK runs of a sweep."""
ROTATION_SEC: Final = 12 * 60
"""What the other phases of the tier FULL leave of an hour, on two processors."""
NODES_TIMEOUT_SEC: Final = 1800
"""Replaces the timeout of pyproject.toml for a test on nodes, which may build an image of its own."""


class Tier(StrEnum):
    """A selection of tests. Each contains the one before it."""

    FAST = "fast"
    CHECK = "check"
    FULL = "full"
    RELEASE = "release"


class Phase(StrEnum):
    """A part of a tier. Every test is in exactly one; tools/run-tier says when each runs."""

    NO_NODES = "no-nodes"
    NODES = "nodes"
    ROTATION = "rotation"
    """Only in the tier FULL: the tests on nodes of which it runs as many as its time allows."""
    SIMULATIONS = "simulations"


class _Scheduler(LoadFileScheduling):
    """Gives each module to one worker, but shares the tests of a SEEDS_MODULE among all workers."""

    def _split_scope(self, nodeid: str) -> str:
        module = super()._split_scope(nodeid)
        return nodeid if Path(module).name == SEEDS_MODULE else module


_PICK: Final = pytest.StashKey[str]()
_LEFT_OUT: Final = pytest.StashKey[str]()


def _tier(config: pytest.Config) -> Tier:
    return Tier(config.getoption("tier") or Tier.RELEASE)


def _select(config: pytest.Config, items: Sequence[pytest.Item]) -> set[pytest.Item]:
    """Return the tests of the tier."""
    if (tier := _tier(config)) is Tier.RELEASE:
        return set(items)

    def first(count: int, cases: Sequence[pytest.Item]) -> list[pytest.Item]:
        return sorted(cases, key=lambda item: shuffled(config.stash[_PICK], item.nodeid))[:count]

    on_nodes = [item for item in items if item.get_closest_marker("system")]
    tests = [item for item in items if not item.get_closest_marker("system")]
    if tier is Tier.FAST:
        tests = [item for item in tests if not _is_scenario(item) and not _is_slow(item)]
    selected = {item for sweep in _sweeps(tests) for item in first(_count(tier, sweep[0]), sweep)}
    # Otherwise a repair that does not work would pass, by picking other cases.
    selected.update(item for item in tests if config.stash[SAVED].has_failed(item.nodeid))
    if tier is Tier.CHECK:
        selected.update(filter(_is_smoke, on_nodes))
    if tier is Tier.FULL:
        selected.update(fixed := _fixed_set(config, on_nodes))
        for cases in _functions(_rotating_set(on_nodes, fixed)):
            selected.update(cases if is_in_order(cases[0]) else first(1, cases))
    return selected


def _count(tier: Tier, case: pytest.Item) -> int:
    """Return how many cases a tier runs of the sweep that has this one."""
    marker = case.get_closest_marker("sweep")
    keep = marker.kwargs.get("keep", 1) if marker else 1
    if tier is Tier.FULL:
        return max(FULL_CASES_MIN, keep if _is_scenario(case) else keep * FULL_SEEDS_FACTOR)
    return keep if tier is Tier.CHECK else min(keep, 1)


def _fixed_set(config: pytest.Config, items: Sequence[pytest.Item]) -> set[pytest.Item]:
    """Return the tests on nodes that the tier FULL runs whatever their duration."""
    marked = {item for item in items if _is_smoke(item) or item.get_closest_marker("core")}
    failed = {item for item in items if config.stash[SAVED].has_failed(item.nodeid)} - marked
    whole = {item.path for item in failed if is_in_order(item)}
    return marked | failed | {item for item in items if item.path in whole}


def _rotating_set(items: Sequence[pytest.Item], fixed: set[pytest.Item]) -> list[pytest.Item]:
    """Tests that build on each other cannot run without those of them that are in the fixed set."""
    begun = {item.path for item in fixed if is_in_order(item)}
    return [
        item
        for item in items
        if item not in fixed and item.path not in begun and not item.get_closest_marker("long")
    ]


def _may_boot_nodes(config: pytest.Config, module: Path) -> bool:
    """Whether the phase NODES imports a module. Importing all modules would take as long as a few tests."""
    return module.is_relative_to(config.rootpath / NODES) or "mark.system" in module.read_text()


@cache
def _simulates(root: Path, module: Path) -> bool:
    """Whether load cannot fail the tests of a module. A child process would have a real timeout."""
    is_listed = f"{module}/".startswith(tuple(f"{root}/{name}/" for name in SIMULATIONS))
    return is_listed and not re.search(r"import subprocess|mark\.system", module.read_text())


def _phase(item: pytest.Item, fixed: set[pytest.Item]) -> Phase:
    if _simulates(item.config.rootpath, item.path):
        return Phase.SIMULATIONS
    if not (item.get_closest_marker("system") and _may_boot_nodes(item.config, item.path)):
        return Phase.NO_NODES
    return Phase.ROTATION if _tier(item.config) is Tier.FULL and item not in fixed else Phase.NODES


def _put_long_modules_first(items: list[pytest.Item]) -> None:
    """Let the workers end together: modules with few tests come last.

    This order also mixes the packages, so that the workers seldom all wait for daemons at the same time.
    """
    long = {item.path for item in items if _is_slow(item) or item.get_closest_marker("sweep")}
    sizes = Counter(item.path for item in items)
    items.sort(key=lambda item: (item.path not in long, -sizes[item.path]))


def _draw_fewer_examples(items: Sequence[pytest.Item]) -> None:
    # A profile does not override the @settings of a test, and Hypothesis has no public way to change those.
    for test in {item.function for item in items if _is_property_test(item)}:
        own = test._hypothesis_internal_use_settings
        count = math.ceil(own.max_examples / EXAMPLES_DIVISOR)
        test._hypothesis_internal_use_settings = settings(own, max_examples=count)


def _is_property_test(item: pytest.Item) -> bool:
    return hasattr(getattr(item, "function", None), "hypothesis")


def _parameters(item: pytest.Item) -> dict[str, object]:
    return item.callspec.params if hasattr(item, "callspec") else {}


def _is_smoke(item: pytest.Item) -> bool:
    release = _parameters(item).get("release", SMOKE_RELEASE)
    return bool(item.get_closest_marker("smoke")) and release == SMOKE_RELEASE


def _is_slow(item: pytest.Item) -> bool:
    """Property tests count as slow: they are few, and take most of the time of the unit tests."""
    return _is_property_test(item) or bool(item.get_closest_marker("slow"))


def _is_scenario(item: pytest.Item) -> bool:
    return item.nodeid.startswith(f"{SCENARIOS}/")


def _functions(items: Iterable[pytest.Item]) -> list[list[pytest.Item]]:
    """Group the cases by their test function."""
    functions = defaultdict(list)
    for item in items:
        functions[item.nodeid.partition("[")[0]].append(item)
    return list(functions.values())


def _sweeps(items: Sequence[pytest.Item]) -> Iterator[list[pytest.Item]]:
    """Group the cases of a test function that differ only in swept parameters; any other case is alone."""
    for cases in _functions(items):
        swept = _swept_parameters(cases)
        groups = defaultdict(list)
        for case in cases:
            others = [value for name, value in _parameters(case).items() if name not in swept]
            groups[repr(others) if swept else case.nodeid].append(case)
        yield from groups.values()


def _swept_parameters(cases: Sequence[pytest.Item]) -> set[str]:
    marker = cases[0].get_closest_marker("sweep")
    names = set(_parameters(cases[0]))
    if _is_scenario(cases[0]) or (marker and marker.kwargs.get("over_all")):
        return names
    if not marker:
        return set()
    return {
        name for name in names if all(type(_parameters(case).get(name)) in (int, float) for case in cases)
    }


def _pick(config: pytest.Config) -> str:
    """Return the text that picks the cases of sweeps.

    In the tier FULL it stays the same for as long as results stay valid. An unpacked archive has no commit.
    """
    if given := config.getoption("pick"):
        return given
    if _tier(config) is Tier.FULL:
        return config.stash[SAVED].inputs.common
    return git(config.rootpath, "rev-parse", "HEAD")[:12] or "0"


def _why_no_containers(root: Path) -> str:
    """Return why this machine cannot boot containers, or "" if it can. A broken probe ends the run."""
    probe = subprocess.run((root / PROBE,), capture_output=True, text=True, check=False)
    if probe.returncode not in (0, CANNOT_BOOT):
        raise pytest.UsageError(f"{PROBE} failed with status {probe.returncode}: {probe.stderr.strip()}")
    return probe.stderr.strip() if probe.returncode else ""


def _runnable(config: pytest.Config, items: set[pytest.Item]) -> set[pytest.Item]:
    """Return the tests that this machine can run."""
    on_nodes = {item for item in items if item.get_closest_marker("system")}
    as_root = {item for item in items if item.get_closest_marker("root")} - on_nodes
    reason = _why_no_containers(config.rootpath) if on_nodes or as_root else ""
    if not reason:
        return items
    config.stash[_LEFT_OUT] = (
        f"Left out {len(on_nodes)} tests on real nodes and {len(as_root)} that need root: {reason}"
    )
    if hasattr(config, "workeroutput"):
        config.workeroutput["left_out"] = config.stash[_LEFT_OUT]
    return items - on_nodes - as_root


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=[tier.value for tier in Tier], help="run only this tier")
    parser.addoption("--phase", choices=[phase.value for phase in Phase], help="run only this phase")
    parser.addoption(
        "--pick", metavar="TEXT", help="pick the cases of sweeps as in the run that printed TEXT"
    )
    parser.addoption(
        "--rotation", metavar="SECONDS", type=float, default=ROTATION_SEC, help="the time for that phase"
    )


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    for marker in (
        "core: every `make check-full` runs this test on real nodes",
        "long: this test on real nodes takes minutes, and is left to `make check-release`",
        "root: needs root, with the right to create namespaces and to mount, but boots no node",
        "slow: `make check-fast` leaves it out",
        "smoke: `make check` runs this test on real nodes, but only on Debian 13",
        "sweep(keep=1, over_all=False): `make check` keeps so many values of the numeric or all parameters",
    ):
        config.addinivalue_line("markers", marker)
    tier = config.getoption("tier")
    if tier and not hasattr(config, "workerinput"):  # an error in a worker would be a traceback
        reason = _why_no_containers(config.rootpath)
        if reason and tier in (Tier.FULL, Tier.RELEASE):
            raise pytest.UsageError(f"--tier {tier} cannot run: {reason}")
    if _tier(config) is not Tier.RELEASE:
        config.stash[_PICK] = _pick(config)
        # A tree that passed must pass again. `make check-release` draws new examples.
        settings.register_profile("repeatable", settings(), derandomize=True)
        settings.load_profile("repeatable")
    if tier == Tier.FULL and config.getoption("phase") == Phase.ROTATION:
        config.pluginmanager.register(Rotation(config, config.stash[_PICK], config.getoption("rotation")))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if not (phase := config.getoption("phase")) or not collection_path.match("test_*.py"):
        return None
    if phase in (Phase.NODES, Phase.ROTATION):
        is_needed = _may_boot_nodes(config, collection_path)
    else:
        is_needed = _simulates(config.rootpath, collection_path) == (phase == Phase.SIMULATIONS)
    return None if is_needed else True


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    phase = config.getoption("phase")
    fixed = _fixed_set(config, [item for item in items if item.get_closest_marker("system")])
    in_phase = {item for item in _select(config, items) if phase in (None, _phase(item, fixed))}
    selected = _runnable(config, in_phase)
    config.hook.pytest_deselected(items=[item for item in items if item not in selected])
    items[:] = [item for item in items if item in selected]
    for item in items:
        if item.get_closest_marker("system") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(NODES_TIMEOUT_SEC))
    if config.getoption("tier") == Tier.CHECK:
        _draw_fewer_examples(items)
    if hasattr(config, "workerinput"):
        _put_long_modules_first(items)


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("system") and not _may_boot_nodes(item.config, item.path):
        pytest.fail(f"move this test to {NODES}, or write pytest.mark.system in its module", pytrace=False)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log) -> LoadFileScheduling | None:
    return _Scheduler(config, log) if config.getoption("dist") == "loadfile" else None


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node) -> None:
    """With pytest-xdist the workers select the tests, but the controlling process writes the summary."""
    node.config.stash[_LEFT_OUT] = getattr(node, "workeroutput", {}).get("left_out", "")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.stash.get(_LEFT_OUT, None):
        terminalreporter.write_line(config.stash[_LEFT_OUT])
    failures = [*terminalreporter.getreports("failed"), *terminalreporter.getreports("error")]
    if failures and _PICK in config.stash:
        tier = config.getoption("tier")
        terminalreporter.write_line(
            f"Repeat the first failure: build/venv/bin/pytest {shlex.quote(failures[0].nodeid)}\n"
            f"Repeat all sweep values and seeds of this run: "
            f"build/venv/bin/pytest --tier {tier} --pick {config.stash[_PICK]}"
        )
