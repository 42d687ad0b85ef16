# SPDX-License-Identifier: LGPL-2.1-or-later
"""Installs the distributed files that are pending on this node, reloads PID 1, and reports the result.

The log records what is pending (model/files/store.py), so a restarted agent repeats any installation that
was not reported. The report is committed after the new annotations, so a client that sees the report can
start the units.
"""

import asyncio
import contextlib
import logging
import os
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from synod.agent.local.unit_monitor import UnitMonitor
from synod.base.errors import StorageError, SynodError
from synod.engine.context.view import NodeView
from synod.engine.protocol.requests import Commit, Request
from synod.host import unit_files
from synod.host.paths import Paths
from synod.model.files import enablement
from synod.model.files.names import is_quadlet
from synod.model.files.store import ERROR_LENGTH_MAX, FILES_MAX, Files, ReportFiles
from synod.model.state import ClusterState

INSTALL_RETRY_SEC: Final = 30.0
"""The interval between attempts after an error. An administrator usually has to remove its cause."""
REPORT_RETRY_SEC: Final = 0.5
"""The interval between attempts to commit a report: shorter than an election."""
ANNOTATIONS_SEC: Final = 10.0
"""How long a report waits for the commit of the annotations.

The wait needs a limit: an annotation that needs a higher feature level is committed only after an upgrade.
"""
POLL_SEC: Final = 0.02
"""The interval between checks during that wait: about the time of a commit."""

Ask = Callable[[Request], Awaitable[tuple[int, str]]]

_logger = logging.getLogger(__name__)


class Installer:
    """Installs the distributed files and reports their state. With ``is_refusing`` it only reports."""

    def __init__(self, paths: Paths, unit_monitor: UnitMonitor, *, is_refusing: bool) -> None:
        self._paths = paths
        self._unit_monitor = unit_monitor
        self._is_refusing = is_refusing
        self._changed = asyncio.Event()
        self._revision = 0
        self._specs: object = None

    async def roll_back(self) -> None:
        """Undo an interrupted installation. Call this before the engine can start a unit."""
        try:
            if names := await asyncio.to_thread(unit_files.roll_back, self._paths):
                _logger.warning("Rolled back the interrupted installation of %s.", ", ".join(names))
                await self._unit_monitor.manager.daemon_reload()
        except SynodError as error:
            _logger.error("Cannot roll back an interrupted installation of unit files: %s", error)

    async def foreign(self, digests: Mapping[str, str]) -> list[str]:
        """Return unit_files.foreign(). A node that refuses files replaces none, and reveals none."""
        return [] if self._is_refusing else await asyncio.to_thread(unit_files.foreign, self._paths, digests)

    def notice(self, view: NodeView) -> None:
        """Wake run() if the store has changed or the annotations were read again. Call after each event."""
        revision = _revision(view)
        if revision != self._revision or view.specs is not self._specs:
            self._revision, self._specs = revision, view.specs
            self._changed.set()

    async def run(self, view: NodeView, ask: Ask) -> None:
        """Work until cancelled. ``ask`` sends a request to the engine, and returns its status and text."""
        failed: ReportFiles | None = None
        while True:
            await self._wait(view, failed)
            if not _revision(view):
                continue
            report = await self._reconcile(view)
            failed = report if report.error else None
            while _revision(view) == report.revision and view.state.files.on(view.me).report != report:
                status, _ = await ask(Commit(command=report))
                if status:
                    await asyncio.sleep(REPORT_RETRY_SEC)

    async def _wait(self, view: NodeView, failed: ReportFiles | None) -> None:
        """Wait for a change; after an error, only for new files or for the retry interval.

        A failed attempt may make the agent reread the annotations, which must not trigger the next attempt.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(INSTALL_RETRY_SEC if failed else None):
                while await self._changed.wait():
                    self._changed.clear()
                    if failed is None or view.state.files.is_due(view.me):
                        return

    async def _reconcile(self, view: NodeView) -> ReportFiles:
        store, error = view.state.files, ""
        revision, known = store.revision, store.on(view.me)
        pending = {name: store.contents.get(name) for name in known.pending}
        wanted = {**pending, **store.contents}
        unmasked = await asyncio.to_thread(unit_files.without_masked, self._paths, pending)
        if unmasked and not self._is_refusing:
            try:
                await asyncio.to_thread(self._install, unmasked)
                await self._unit_monitor.annotations.reload()
                await self._change_links(view, unmasked)
                await _wait_for_annotations(view)
            except SynodError as failure:
                error = str(failure)[:ERROR_LENGTH_MAX]
                if error != known.report.error:
                    _logger.error("Cannot install the cluster's unit files, retrying: %s", error)
        differing = await asyncio.to_thread(unit_files.differing, self._paths, wanted)
        return ReportFiles(
            node=view.me,
            revision=revision,
            differing=tuple(sorted(differing)[:FILES_MAX]),
            error=error,
            is_refusing=self._is_refusing,
        )

    async def _change_links(self, view: NodeView, files: Files) -> None:
        """Carry out ``synodctl enable`` and ``disable``. Raises SynodError."""
        has_changed = False
        for unit, is_enabled in enablement.requests_in(files):
            if is_enabled and unit not in view.specs:
                continue  # it has no gate here, so the next boot would start a second instance
            if await self._unit_monitor.manager.set_enabled(unit, is_enabled=is_enabled):
                _logger.info("%s %s for the cluster.", "Enabled" if is_enabled else "Disabled", unit)
                has_changed = True
        if has_changed:
            await self._unit_monitor.annotations.reload()

    def _install(self, files: Files) -> None:
        containers, names = self._paths.quadlets.parent, unit_files.differing(self._paths, files)
        if any(map(is_quadlet, names)) and not os.access(containers, os.W_OK):
            # ReadWritePaths= covers only the directories that exist when the service starts.
            raise StorageError(f"cannot write '{containers}'; install Podman, then restart synod.service")
        for name in unit_files.replace(self._paths, files):
            action = "Removed" if files[name] is None else "Installed"
            _logger.info("%s %s for the cluster.", action, unit_files.path_of(self._paths, name))


def failures(state: ClusterState) -> list[str]:
    """Return a warning of ``synodctl status`` for each node that cannot install its files."""
    nodes = {name: state.files.on(name) for name, row in state.nodes.items() if row.is_worker}
    return [
        f"{name} cannot install unit files: {known.report.error or 'it masks ' + ', '.join(known.masked)}"
        for name, known in nodes.items()
        if known.report.error or known.masked
    ]


def _revision(view: NodeView) -> int:
    """Return the revision of the files that this node should have; 0 if it must not act now."""
    if not view.state.files.revision or not view.is_current or view.is_witness:
        return 0
    return 0 if view.is_shutting_down or view.is_leaving else view.state.files.revision


async def _wait_for_annotations(view: NodeView) -> None:
    def is_reported() -> bool:
        rows = view.state.rows.items()
        errors = {unit: row.errors.get(view.me) for unit, row in rows if view.me in row.reports}
        own = {unit: view.errors.get(unit) for unit in view.specs}
        return errors == own and all(map(view.is_spec_committed, own))

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(ANNOTATIONS_SEC):
            while not is_reported():  # noqa: ASYNC110 (no signal)
                await asyncio.sleep(POLL_SEC)
