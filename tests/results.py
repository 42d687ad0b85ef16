# SPDX-License-Identifier: LGPL-2.1-or-later
"""A pytest plugin that records a run while it goes on, so that an interrupted run can continue.

With ``--results=FILE``, each failure is printed and appended to FILE at once. Other results are appended
when the run leaves their module, because the tests of a module may build on each other. A test that FILE
already has does not run again, and its result counts as part of this run. tools/run-tier decides whether a
run may use the file of an earlier one.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Generator
from pathlib import Path
from typing import Final

import pytest

_ENDS_MODULE: Final = pytest.StashKey[bool]()
_FINISHED: Final = pytest.StashKey[set[str]]()


def _read(config: pytest.Config, path: Path) -> list[pytest.TestReport]:
    """Return the recorded reports. Each line of the file is a JSON list of them."""
    lines = path.read_bytes().splitlines()
    restore = config.hook.pytest_report_from_serializable
    reports = [restore(config=config, data=data) for line in lines for data in json.loads(line)]
    for report in reports:
        if isinstance(report.longrepr, list):  # the reason of a skip; JSON has no tuples
            report.longrepr = tuple(report.longrepr)
    return reports


class Recorder:
    """Writes the file. With pytest-xdist, only the controlling process has a recorder."""

    def __init__(self, config: pytest.Config, path: Path) -> None:
        self._config, self._path = config, path
        with path.open("ab") as file:  # an interruption may have left half a line
            file.truncate(path.read_bytes().rfind(b"\n") + 1)
        self._earlier = _read(config, path)
        self.finished = sorted({report.nodeid for report in self._earlier})
        self._pending: dict[tuple[str, str], list[pytest.TestReport]] = defaultdict(list)
        """By worker and module: when one worker leaves a module, another may be in the middle of a test."""
        self._seconds: Counter[str] = Counter()

    @property
    def _terminal(self) -> pytest.TerminalReporter:
        return self._config.pluginmanager.get_plugin("terminalreporter")

    def _append(self, reports: list[pytest.TestReport]) -> None:
        rows = [
            self._config.hook.pytest_report_to_serializable(config=self._config, report=one)
            for one in reports
        ]
        for row in rows:
            row.pop("node", None)  # the worker of pytest-xdist
            if row["outcome"] != "failed":
                row["sections"] = []  # the captured output
        with self._path.open("a") as file:
            file.write(json.dumps(rows, default=str) + "\n")

    def _show(self, report: pytest.TestReport) -> None:
        self._terminal.write(
            f"\nFailure in {report.when} of {report.nodeid}:\n{report.longreprtext}\n", flush=True
        )

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node) -> None:
        node.workerinput["finished"] = self.finished

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, object, object]:
        if self.finished:
            self._terminal.write_line(
                f"Continuing an interrupted run, which has finished {len(self.finished)} tests."
            )
        for report in self._earlier:
            if report.failed:
                self._show(report)
        try:
            return (yield)
        finally:
            # Only now: pytest takes a failure before the first test for an error of the collection.
            session.testscollected += len(self.finished)
            for report in self._earlier:
                category, *_ = self._config.hook.pytest_report_teststatus(report=report, config=self._config)
                self._terminal.stats.setdefault(category, []).append(report)
                self._seconds[report.nodeid] += report.duration
                session.testsfailed += report.failed

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid] += report.duration
        key = getattr(report, "worker_id", ""), report.fspath
        if report.failed:
            self._append([report])
            self._show(report)
        else:
            self._pending[key].append(report)
        if getattr(report, "ends_module", False):
            self._append(self._pending.pop(key, []))

    def pytest_sessionfinish(self) -> None:
        lines = [f"{seconds:.3f}\t{test}\n" for test, seconds in self._seconds.most_common()]
        self._path.with_suffix(".durations").write_text("".join(lines))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--results",
        metavar="FILE",
        type=lambda name: Path(name).absolute(),
        help="record results in FILE and durations beside it; run no test that FILE already has",
    )


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):
        config.stash[_FINISHED] = set(config.workerinput.get("finished", ()))
    elif path := config.getoption("results"):
        config.pluginmanager.register(recorder := Recorder(config, path))
        config.stash[_FINISHED] = set(recorder.finished)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None, None, None]:
    yield  # the selection and the order must not depend on what has finished
    items[:] = [item for item in items if item.nodeid not in config.stash.get(_FINISHED, ())]


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    item.stash[_ENDS_MODULE] = nextitem is None or nextitem.path != item.path


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    report.ends_module = item.stash.get(_ENDS_MODULE, False)
    return report
