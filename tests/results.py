# SPDX-License-Identifier: LGPL-2.1-or-later
"""A pytest plugin that saves results, so that no test runs twice on the same inputs.

With ``--results=FILE``, a test does not run if FILE has a valid result for it, and that result counts as
part of this run. That holds for a failure too: a second attempt would only hide its cause. A result is valid
while the files of tests/inputs.py, the libraries and the ``SYNOD_`` variables are the same.
"""

import hashlib
import os
import sqlite3
import sys
import time
from collections import defaultdict
from collections.abc import Generator, Sequence
from contextlib import closing
from functools import cached_property
from importlib.metadata import distributions
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from tests.inputs import Inputs

_PYTHON: Final = f"{sys.version_info.major}.{sys.version_info.minor}"
_TABLE: Final = """CREATE TABLE IF NOT EXISTS results
    (python, test, key, outcome, seconds, finished, details, PRIMARY KEY (python, test))"""
_LOCK_SEC: Final = 60
"""How long to wait for another phase that is writing to the file."""


class Result(NamedTuple):
    """The last run of a test."""

    test: str
    key: str
    outcome: str
    """``passed``, ``skipped`` or ``failed``."""
    seconds: float
    finished: float
    details: str


def module_of(test: str) -> str:
    """Return the file in the id of a test."""
    return test.partition("::")[0]


def is_in_order(item: pytest.Item) -> bool:
    """Whether the tests of this module build on each other, so that they can only run together."""
    return any(marker.kwargs.get("in_order") for marker in item.iter_markers("needs"))


class Saved:
    """The results of earlier runs with this version of Python."""

    def __init__(self, root: Path, path: Path | None) -> None:
        self._root, self._path = root, path or ":memory:"
        with closing(self._connect()) as database:
            rows = database.execute("SELECT * FROM results WHERE python = ?", (_PYTHON,))
            self.last = {row[1]: Result(*row[1:]) for row in rows}

    def _connect(self) -> sqlite3.Connection:
        database = sqlite3.connect(self._path, timeout=_LOCK_SEC)
        database.execute(_TABLE)
        return database

    @cached_property
    def inputs(self) -> Inputs:
        return Inputs(self._root)

    @cached_property
    def _environment(self) -> str:
        libraries = sorted(f"{one.name} {one.version}" for one in distributions())
        variables = sorted(item for item in os.environ.items() if item[0].startswith("SYNOD_"))
        return hashlib.sha256(repr((sys.version, libraries, variables)).encode()).hexdigest()[:16]

    def key(self, test: str) -> str:
        return f"{self._environment} {self.inputs.of(module_of(test))}"

    def valid(self, test: str) -> Result | None:
        result = self.last.get(test)
        return result if result and result.key == self.key(test) else None

    def has_failed(self, test: str) -> bool:
        """Whether the last run has failed, on any inputs."""
        return test in self.last and self.last[test].outcome == "failed"

    def write(self, results: Sequence[Result]) -> None:
        with closing(self._connect()) as database, database:
            rows = [(_PYTHON, *result) for result in results]
            database.executemany("INSERT OR REPLACE INTO results VALUES (?, ?, ?, ?, ?, ?, ?)", rows)


SAVED: Final = pytest.StashKey[Saved]()
_KEY: Final = pytest.StashKey[str]()
_MAY_RESUME: Final = pytest.StashKey[bool]()


class Recorder:
    """Writes the file, and shows each failure at once. With pytest-xdist, only the controller has one."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self.earlier: list[Result] = []
        """The valid results of the selected tests."""
        self._pending: dict[str, dict[str, Result]] = defaultdict(dict)
        """By worker, the results after which a run could not resume yet."""

    def _show(self, test: str, details: str) -> None:
        terminal = self._config.pluginmanager.get_plugin("terminalreporter")
        terminal.write(f"\nFailure of {test}:\n{details}\n", flush=True)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        saved, test = self._config.stash[SAVED], report.nodeid
        pending = self._pending[getattr(report, "worker_id", "")]
        # The report of a crashed worker has no key.
        key = getattr(report, "key", None) or saved.key(test)
        result = pending.get(test, Result(test, key, "passed", 0.0, 0.0, ""))
        if not report.passed and result.outcome != "failed":
            result = result._replace(outcome=report.outcome, details=report.longreprtext)
        pending[test] = result._replace(seconds=result.seconds + report.duration, finished=time.time())
        if report.failed:
            saved.write([pending[test]])
            self._show(test, report.longreprtext)
        if getattr(report, "may_resume", False):
            saved.write(list(pending.values()))
            pending.clear()

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node) -> None:
        if tests := getattr(node, "workeroutput", {}).get("earlier"):
            self.earlier = [Result(*row) for row in tests]

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        terminal = self._config.pluginmanager.get_plugin("terminalreporter")
        failures = [result for result in self.earlier if result.outcome == "failed"]
        for result in self.earlier:
            report = pytest.TestReport(result.test, ("", None, ""), {}, result.outcome, None, "call")
            terminal.stats.setdefault(f"{result.outcome} earlier", []).append(report)
        terminal._known_types = None  # the kinds of results in the last line, which pytest has cached
        for result in failures:
            self._show(f"{result.test}, in an earlier run on the same inputs", result.details)
        if self.earlier and session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
            session.exitstatus = pytest.ExitCode.TESTS_FAILED if failures else pytest.ExitCode.OK


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--results",
        metavar="FILE",
        type=lambda name: Path(name).absolute(),
        help="save results in the SQLite database FILE, and run no test that has a valid result there",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.stash[SAVED] = saved = Saved(config.rootpath, path := config.getoption("results"))
    if path and not saved.inputs.files:
        raise pytest.UsageError("--results needs a git repository, to tell which files have changed")
    if path and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(config), "recorder")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None, None, None]:
    yield  # the selection and the order come first
    if not config.getoption("results"):
        return
    saved = config.stash[SAVED]
    valid = {item: saved.valid(item.nodeid) for item in items}
    begun = {item.path for item in items if is_in_order(item) and not valid[item]}
    earlier = {
        item: result
        for item, result in valid.items()
        if result and (item.path not in begun or result.outcome == "failed")
    }
    items[:] = [item for item in items if item not in earlier]
    for item in items:
        item.stash[_KEY] = saved.key(item.nodeid)  # now, because a file may be edited during the run
    if hasattr(config, "workeroutput"):
        config.workeroutput["earlier"] = [tuple(result) for result in earlier.values()]
    else:
        config.pluginmanager.get_plugin("recorder").earlier = list(earlier.values())


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    item.stash[_MAY_RESUME] = not is_in_order(item) or nextitem is None or nextitem.path != item.path


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    report.key, report.may_resume = item.stash.get(_KEY, ""), item.stash.get(_MAY_RESUME, False)
    return report
