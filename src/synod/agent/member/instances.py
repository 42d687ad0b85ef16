# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports the stopped template instances that nothing on this node names; see model/instances.py."""

import asyncio
import contextlib
from collections.abc import Mapping
from typing import Final

from synod.agent.local.annotations import Annotations
from synod.agent.local.installer import Ask
from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.protocol.requests import Commit
from synod.model.commands import NodeState, ReportUnnamed
from synod.model.instances import REPORTED_INSTANCES_MAX, has_reported, is_idle_instance, named_by_rows

CHECK_SEC: Final = 10.0
"""The interval between two checks."""
CHECKS_MIN: Final = 3
"""How many checks in a row must find an instance unnamed before that is reported.

A single check withdraws a report. So if an administrator enables an instance on one node and then disables
it on another, the first node withdraws its report before the second makes one.
"""


class InstanceReporter:
    """Proposes ReportUnnamed."""

    def __init__(self, view: NodeView, annotations: Annotations, ask: Ask) -> None:
        self._view = view
        self._annotations = annotations
        self._ask = ask
        self._inputs: tuple[object, ...] = ()
        self._idle: Mapping[UnitName, int] = {}
        """The idle instances that neither the log nor an annotation of this node names, with revisions."""
        self._reported: list[UnitName] = []
        self._checks: dict[tuple[UnitName, int], int] = {}
        """How many checks in a row have found each item of ``_idle`` unnamed."""

    async def run(self) -> None:
        """Work until cancelled."""
        while True:
            await asyncio.sleep(CHECK_SEC)
            with contextlib.suppress(SynodError):  # the next check repeats it
                await self.check()

    async def check(self) -> None:
        """Report the differences between this node and the log. Raises the errors of Bus.call()."""
        view, checks, self._checks = self._view, self._checks, {}
        is_working = (
            view.is_current and view.are_units_read and not (view.is_shutting_down or view.is_leaving)
        )
        if not is_working:
            return
        self._review_log()
        unnamed = await self._annotations.unnamed(self._idle)
        self._checks = {key: checks.get(key, 0) + 1 for key in self._idle.items() if key[0] in unnamed}
        reported = set(self._reported)
        due = [
            unit for (unit, _), count in self._checks.items() if count >= CHECKS_MIN and unit not in reported
        ]
        # While a member is absent, no row can be removed.
        if due and all(one.state in (NodeState.ONLINE, NodeState.LEFT) for one in view.state.nodes.values()):
            due = sorted(await self._annotations.unnamed(due, is_thorough=True))
        else:
            due = []
        if (named := [unit for unit in self._reported if unit not in unnamed]) or due:
            command = ReportUnnamed(
                node=view.me,
                unnamed=() if named else tuple(due[:REPORTED_INSTANCES_MAX]),
                named=tuple(named[:REPORTED_INSTANCES_MAX]),
            )
            await self._ask(Commit(command=command))

    def _review_log(self) -> None:
        view, state = self._view, self._view.state
        before, self._inputs = self._inputs, (state.applied, view.specs)
        if before == self._inputs:
            return  # an idle node must not visit every unit
        idle = list(filter(is_idle_instance, state.rows.values()))
        named = named_by_rows(state.rows).union(alarm.unit for _, alarm in state.alarms) if idle else set()
        named.update(name for spec in (view.specs.values() if idle else ()) for name in spec.named)
        self._idle = {row.unit: row.revision for row in idle if row.unit not in named}
        self._reported = [row.unit for row in idle if has_reported(row, state.nodes[view.me])]
