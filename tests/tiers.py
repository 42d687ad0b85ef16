# SPDX-License-Identifier: LGPL-2.1-or-later
"""A pytest plugin that selects the tests of a tier: ``--tier NAME[,NAME...]``. HACKING.md lists the tiers.

Markers and fixtures decide the tier of a test, so moving or renaming a test file changes nothing; the one
exception is SCENARIOS. No tier has a test or a seed that a run without ``--tier`` lacks.
"""

import hashlib
import os
import shlex
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Sequence
from enum import StrEnum
from pathlib import Path
from typing import Final

import pytest
from hypothesis import settings

SCENARIOS: Final = "tests/scenarios"
"""The folder of the scenario tests, relative to pytest's root directory."""
PROBE: Final = "tools/can-boot"
CANNOT_BOOT: Final = 77
"""Exit status of the probe on a machine that cannot boot containers."""
SWEEP_VALUES_MIN: Final = 3
"""Without the marker ``sweep``, two numbers such as the exit statuses 0 and 1 are two different cases."""
SMOKE_RELEASE: Final = "trixie"


class Tier(StrEnum):
    """A selection of tests. The last four are the shards of the whole suite."""

    FAST = "fast"
    THINNED = "thinned"
    THINNED_SCENARIOS = "thinned-scenarios"
    THINNED_REST = "thinned-rest"
    SMOKE = "smoke"
    NO_NODES = "no-nodes"
    TRIXIE = "trixie"
    BOOKWORM = "bookworm"
    OWN_LABS = "own-labs"


RELEASES: Final = (Tier.TRIXIE, Tier.BOOKWORM)
HALVES: Final = (Tier.THINNED_SCENARIOS, Tier.THINNED_REST)
"""Together they are the tier THINNED; ``make check`` runs one on each processor."""
SHARDS: Final = (Tier.NO_NODES, *RELEASES, Tier.OWN_LABS)

_COMMIT: Final = pytest.StashKey[str]()
_LEFT_OUT: Final = pytest.StashKey[str]()


def shard(item: pytest.Item) -> Tier:
    """Return the shard of a test. Every test has exactly one, so the shards together are the whole suite."""
    if not item.get_closest_marker("system"):
        return Tier.NO_NODES
    for fixture, release in _releases(item).items():
        # pytest has no public way to ask for the scope of a test's fixture.
        definitions = item._fixtureinfo.name2fixturedefs[fixture]
        if definitions[-1].scope == "session":
            return Tier(release)
    return Tier.OWN_LABS


def select(tier: Tier, items: Sequence[pytest.Item], commit: str) -> list[pytest.Item]:
    """Return the tests of a tier, in any order; ``commit`` is any text, and picks the values of sweeps."""
    if tier in SHARDS:
        return [item for item in items if shard(item) is tier]
    if tier is Tier.SMOKE:
        return [item for item in items if _is_smoke(item)]
    if tier in HALVES:
        thinned = select(Tier.THINNED, items, commit)
        return [item for item in thinned if _is_scenario(item) == (tier is Tier.THINNED_SCENARIOS)]
    tests = [item for item in items if shard(item) is Tier.NO_NODES]
    if tier is Tier.FAST:
        tests = [item for item in tests if not _is_scenario(item) and not _is_slow(item)]
    selected = []
    for sweep in _sweeps(tests):
        marker = sweep[0].get_closest_marker("sweep")
        keep = marker.kwargs.get("keep", 1) if marker and tier is Tier.THINNED else 1
        sweep.sort(key=lambda item: hashlib.sha256(f"{commit} {item.nodeid}".encode()).digest())
        selected += sweep[:keep]
    return selected


def _parameters(item: pytest.Item) -> dict[str, object]:
    return item.callspec.params if hasattr(item, "callspec") else {}


def _releases(item: pytest.Item) -> dict[str, str]:
    """Return the parameters of a test that name a Debian release."""
    return {name: str(value) for name, value in _parameters(item).items() if value in RELEASES}


def _is_smoke(item: pytest.Item) -> bool:
    marker = item.get_closest_marker("smoke")
    return bool(marker) and set(_releases(item).values()) <= {marker.kwargs.get("release", SMOKE_RELEASE)}


def _is_slow(item: pytest.Item) -> bool:
    """Property tests count as slow: they are few, and take most of the time of the unit tests."""
    is_property_test = hasattr(getattr(item, "function", None), "hypothesis")
    return is_property_test or bool(item.get_closest_marker("slow"))


def _is_scenario(item: pytest.Item) -> bool:
    return item.path.is_relative_to(item.config.rootpath / SCENARIOS)


def _sweeps(items: Sequence[pytest.Item]) -> Iterator[list[pytest.Item]]:
    """Group the cases of a test function that differ only in swept parameters; any other case is alone."""
    functions = defaultdict(list)
    for item in items:
        functions[item.nodeid.partition("[")[0]].append(item)
    for cases in functions.values():
        swept = _swept_parameters(cases)
        groups = defaultdict(list)
        for case in cases:
            others = [value for name, value in _parameters(case).items() if name not in swept]
            groups[repr(others) if swept else case.nodeid].append(case)
        yield from groups.values()


def _swept_parameters(cases: Sequence[pytest.Item]) -> set[str]:
    marker = cases[0].get_closest_marker("sweep")
    if marker and marker.kwargs.get("over_all"):
        return set(_parameters(cases[0]))
    is_marked = bool(marker)
    if not is_marked and not _is_scenario(cases[0]):
        return set()
    columns = {name: [_parameters(case).get(name) for case in cases] for name in _parameters(cases[0])}
    return {
        name
        for name, values in columns.items()
        if all(type(value) in (int, float) for value in values)
        and (is_marked or len(set(values)) >= SWEEP_VALUES_MIN)
    }


def _commit(root: Path) -> str:
    """Return SYNOD_COMMIT, else the hash of HEAD, else "0" (an unpacked archive has no commit)."""
    if given := os.environ.get("SYNOD_COMMIT"):
        return given
    git = subprocess.run(("git", "rev-parse", "HEAD"), cwd=root, capture_output=True, text=True, check=False)
    return git.stdout[:12] if git.returncode == 0 else "0"


def _why_no_containers(root: Path) -> str:
    """Return why this machine cannot boot containers, or "" if it can. A broken probe ends the run."""
    probe = subprocess.run((root / PROBE,), capture_output=True, text=True, check=False)
    if probe.returncode not in (0, CANNOT_BOOT):
        raise pytest.UsageError(f"{PROBE} failed with status {probe.returncode}: {probe.stderr.strip()}")
    return probe.stderr.strip() if probe.returncode else ""


def _tiers(config: pytest.Config) -> list[Tier]:
    names = config.getoption("tier")
    try:
        return [Tier(name) for name in names.split(",")] if names else []
    except ValueError:
        raise pytest.UsageError(f"--tier {names}: the tiers are {', '.join(Tier)}") from None


def _runnable(config: pytest.Config, items: set[pytest.Item]) -> set[pytest.Item]:
    """Return the tests that this machine can run. A shard runs completely or fails."""
    on_nodes = {item for item in items if item.get_closest_marker("system")}
    as_root = {item for item in items if item.get_closest_marker("root")} - on_nodes
    reason = _why_no_containers(config.rootpath) if on_nodes or as_root else ""
    if not reason:
        return items
    if any(tier in SHARDS for tier in _tiers(config)):
        raise pytest.UsageError(f"--tier {config.getoption('tier')} cannot run: {reason}")
    config.stash[_LEFT_OUT] = (
        f"Left out {len(on_nodes)} tests on real nodes and {len(as_root)} that need root: {reason}"
    )
    return items - on_nodes - as_root


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", metavar="NAME[,NAME...]", help=f"run only these tiers: {', '.join(Tier)}")


def pytest_configure(config: pytest.Config) -> None:
    for marker in (
        "root: needs root, with the right to create namespaces and to mount, but boots no node",
        "slow: `make check-fast` leaves it out",
        "smoke(release='trixie'): `make check` runs this test on real nodes, on one release only",
        "sweep(keep=1, over_all=False): `make check` keeps so many values of the numeric or all parameters",
    ):
        config.addinivalue_line("markers", marker)
    if {Tier.FAST, Tier.THINNED, *HALVES} & set(_tiers(config)):
        config.stash[_COMMIT] = _commit(config.rootpath)
        # A commit that passed must pass again. The shards of `make check-full` draw new examples each time.
        settings.register_profile("repeatable", settings(), derandomize=True)
        settings.load_profile("repeatable")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    selected = set(items)
    if tiers := _tiers(config):
        commit = config.stash.get(_COMMIT, "")
        selected = {item for tier in tiers for item in select(tier, items, commit)}
    selected = _runnable(config, selected)
    config.hook.pytest_deselected(items=[item for item in items if item not in selected])
    items[:] = [item for item in items if item in selected]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if _LEFT_OUT in config.stash:
        terminalreporter.write_line(config.stash[_LEFT_OUT])
    failures = [*terminalreporter.getreports("failed"), *terminalreporter.getreports("error")]
    if failures and _COMMIT in config.stash:
        tier = config.getoption("tier")
        terminalreporter.write_line(
            f"Repeat the first failure: build/venv/bin/pytest {shlex.quote(failures[0].nodeid)}\n"
            f"Repeat all sweep values and seeds of this run: SYNOD_COMMIT={config.stash[_COMMIT]} "
            f"build/venv/bin/pytest --tier {tier}"
        )
