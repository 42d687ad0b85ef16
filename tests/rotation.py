# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which modules on nodes ``make check-full`` runs beyond its fixed set, and for how long.

Modules differ a hundredfold in their duration, so the rotating set is limited by time and not by a count.
"""

import hashlib
from collections import defaultdict
from collections.abc import Generator, Sequence
from itertools import chain, zip_longest
from pathlib import Path, PurePosixPath
from typing import Final

import pytest

from tests.inputs import git
from tests.results import SAVED, module_of

RECENT_COMMITS: Final = 20
"""A subject counts as changed if one of the last so many commits, or the working tree, has changed it."""


def _changed_subjects(root: Path) -> set[str]:
    """A subject has the same name in every layer: src/synod/engine/locks, tests/nodes/.../test_locks.py."""
    names = git(root, "log", f"-{RECENT_COMMITS}", "--name-only", "--format=", "--", "src", "tests/nodes")
    names += git(root, "diff", "--name-only", "HEAD", "--", "src", "tests/nodes")
    paths = [PurePosixPath(name).with_suffix("") for name in names.split()]
    return {part for path in paths for part in (path.parts if path.parts[0] == "src" else (path.name,))}


class Rotation:
    """A plugin that orders the modules, and begins none after the time is used up."""

    def __init__(self, config: pytest.Config, pick: str, seconds: float) -> None:
        self._root, self._saved, self._pick = config.rootpath, config.stash[SAVED], pick
        self._seconds_left = seconds
        self._left_out: set[Path] = set()

    def _order(self, items: Sequence[pytest.Item]) -> list[str]:
        """Take turns between the modules of changed subjects and all modules, the longest unrun first."""
        finished: dict[str, float] = defaultdict(float)
        for item in items:
            module, last = module_of(item.nodeid), self._saved.last.get(item.nodeid)
            finished[module] = max(finished[module], last.finished if last else 0.0)
        modules = sorted(finished, key=lambda name: (finished[name], shuffled(self._pick, name)))
        subjects = _changed_subjects(self._root)
        changed = [name for name in modules if subjects & _subjects_of(PurePosixPath(name))]
        return [name for name in dict.fromkeys(chain(*zip_longest(changed, modules))) if name]

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> Generator[None, None, None]:
        yield  # within a module, the tests stay sorted by their labs
        rank = {module: index for index, module in enumerate(self._order(items))}
        items.sort(key=lambda item: rank[module_of(item.nodeid)])
        results = filter(None, (self._saved.valid(item.nodeid) for item in items))
        self._seconds_left -= sum(result.seconds for result in results)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._stop_if_used_up(session, 0)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds_left -= report.duration

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(
        self, item: pytest.Item, nextitem: pytest.Item | None
    ) -> Generator[None, object, object]:
        result = yield
        if nextitem and nextitem.path != item.path:
            self._stop_if_used_up(item.session, item.session.items.index(nextitem))
        return result

    def _stop_if_used_up(self, session: pytest.Session, index: int) -> None:
        if self._seconds_left <= 0:
            self._left_out = {item.path for item in session.items[index:]}
            del session.items[index:]

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.write_line(f"Modules that wait for a later turn: {len(self._left_out)}")


def _subjects_of(module: PurePosixPath) -> set[str]:
    return {module.parent.name, module.stem, module.stem.removeprefix("test_")}


def shuffled(pick: str, name: str) -> bytes:
    """Return a key that sorts names in an order which only ``pick`` decides."""
    return hashlib.sha256(f"{pick} {name}".encode()).digest()
