# SPDX-License-Identifier: LGPL-2.1-or-later
"""Makes the aliases and the annotated templates of any node usable on this node.

The engine knows a unit only by its own name. The parsers of annotations and synodctl replace aliases, and
find those of other nodes in a file that this module keeps. It is in /etc because the generator needs it at
boot.

A node reports an instance of its templates as soon as the log has a row for it. A node without the template
creates that row by reporting that it has no annotation of the instance.
"""

import asyncio
import contextlib
import logging
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from synod.agent.local.installer import POLL_SEC, Ask
from synod.agent.local.unit_monitor import UnitMonitor
from synod.base.errors import SynodError
from synod.base.ids import NodeName, UnitName
from synod.config.dropins import root_prefix, scan
from synod.early.paths import CLUSTER_ALIASES
from synod.early.unit_names import template_of
from synod.early.unit_search import read_cluster_aliases
from synod.engine.context.view import NodeView
from synod.engine.protocol.requests import Commit
from synod.model.commands import NodeState, ReportSpecs, SpecReport
from synod.model.files.aliases import REPORTED_NAMES_MAX, Alias, ReportNames, agreed_aliases
from synod.net.files import write_file

RETRY_SEC: Final = 2.0
"""The interval between attempts without a quorum, or while the file cannot be written."""
INTRODUCE_SEC: Final = 5.0
"""How long a verb waits for the reports of a new instance: half of the timeout of a query."""
_ROOT: Final = Path("/")
_HEADER: Final = "# Kept by synod.service: the aliases of annotated units on all nodes. Do not edit.\n"

_logger = logging.getLogger(__name__)


class UnitNames:
    """Reports this node's aliases and templates, and acts on those of the other nodes."""

    def __init__(self, view: NodeView, unit_monitor: UnitMonitor, ask: Ask) -> None:
        self._view = view
        self._unit_monitor = unit_monitor
        self._ask = ask
        self._changed = asyncio.Event()
        self._inputs: tuple[object, ...] = ()
        self._needs_reload = False

    def notice(self) -> None:
        """Wake run() if one of its inputs has changed. Call after each event."""
        view, state, local = self._view, self._view.state, self._unit_monitor.annotations
        own = (view.is_current, view.are_units_read, view.specs, local.aliases, local.templates)
        # This is cheap after most events, because tuple comparison checks the items' identity first.
        before, self._inputs = self._inputs, (*own, state.files.names, view.row_changes, len(state.nodes))
        if before != self._inputs:
            self._changed.set()

    async def run(self) -> None:
        """Work until cancelled."""
        view, trouble = self._view, ""
        while await self._changed.wait():
            self._changed.clear()
            if not view.is_current or not view.are_units_read or view.is_shutting_down or view.is_leaving:
                continue
            named = [name for spec in view.specs.values() for name in spec.named]
            is_done = await self._report() and await self._add_rows(named)
            try:
                await self._save_aliases(named)
            except SynodError as error:
                if str(error) != trouble:
                    _logger.warning("Cannot update the aliases of other nodes, retrying: %s", error)
                trouble, is_done = str(error), False
            if not is_done:
                await asyncio.sleep(RETRY_SEC)
                self._changed.set()

    async def introduce(self, units: Sequence[UnitName]) -> None:
        """Wait up to INTRODUCE_SEC until the nodes have reported the new template instances in a list."""
        view = self._view
        new = [unit for unit in units if not view.row(unit).reports and self._nodes_with(unit)]
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(INTRODUCE_SEC):
                if not new or not await self._propose_rows(new):
                    return
                for unit in new:
                    while self._nodes_with(unit) - view.row(unit).reports.keys():  # noqa: ASYNC110
                        await asyncio.sleep(POLL_SEC)

    async def await_own_reports(self, units: Sequence[UnitName]) -> None:
        """Wait up to INTRODUCE_SEC until the log has this node's annotations of these units."""
        view = self._view
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(INTRODUCE_SEC):
                while any(one in view.specs and not view.row(one).reports for one in units):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_SEC)

    def _reports(self) -> list[ReportNames]:
        nodes, reports = self._view.state.nodes, self._view.state.files.names
        return [report for name, report in reports.items() if name in nodes and nodes[name].is_worker]

    def _nodes_with(self, unit: UnitName) -> set[NodeName]:
        """Return the online nodes that have the annotated template of an instance."""
        nodes, template = self._view.state.nodes, template_of(unit)
        found = (report.node for report in self._reports() if template in report.templates)
        return {name for name in found if nodes[name].state is NodeState.ONLINE}

    async def _report(self) -> bool:
        view, templates = self._view, self._unit_monitor.annotations.templates[:REPORTED_NAMES_MAX]
        aliases = [
            Alias(name=name, unit=unit)
            for name, unit in self._unit_monitor.annotations.aliases.items()
            if unit in view.specs or unit in templates
        ][:REPORTED_NAMES_MAX]
        report = ReportNames(node=view.me, aliases=tuple(aliases), templates=tuple(templates))
        if view.is_witness or report == view.state.files.names.get(view.me):
            return True
        return not (await self._ask(Commit(command=report)))[0]

    async def _add_rows(self, named: Iterable[UnitName]) -> bool:
        """Add rows for the instances that this node's annotations name, but only other nodes have."""
        remote = {name for report in self._reports() for name in report.templates}
        remote.difference_update(self._unit_monitor.annotations.templates)
        return await self._propose_rows([unit for unit in named if template_of(unit) in remote])

    async def _propose_rows(self, units: Sequence[UnitName]) -> bool:
        view = self._view
        new = [one for one in dict.fromkeys(units) if one not in view.state.rows and one not in view.specs]
        reports = tuple(SpecReport(unit=unit, spec=None) for unit in new[:REPORTED_NAMES_MAX])
        request = Commit(command=ReportSpecs(node=view.me, reports=reports))
        return not new or not (await self._ask(request))[0]

    async def _save_aliases(self, named: Sequence[UnitName]) -> None:
        """Update the file. Reload PID 1 only if the change may affect an annotation of this node."""
        units = {unit for unit, row in self._view.state.rows.items() if row.reports}
        affected = await asyncio.to_thread(_write_aliases, agreed_aliases(self._reports(), units))
        if any(name in affected or template_of(name) in affected for name in named):
            self._needs_reload = True
        if self._needs_reload:
            await self._unit_monitor.manager.daemon_reload()
            self._needs_reload = False


def _write_aliases(aliases: dict[str, str]) -> set[str]:
    """Write the file if it differs. Return the old targets of the names that now resolve differently."""
    if aliases == read_cluster_aliases(root_prefix(_ROOT)):
        return set()
    old = scan(_ROOT)
    text = "".join(f"{name} {unit}\n" for name, unit in aliases.items())
    write_file(_ROOT / CLUSTER_ALIASES, (_HEADER + text).encode(), 0o644)
    new, names = scan(_ROOT), (*aliases, *old.cluster_aliases)
    return {old.cluster_name(name) for name in names if old.cluster_name(name) != new.cluster_name(name)}
