# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes to the journal of a unit that is inactive here where it runs, for ``systemctl status``.

PID 1 can only show such a unit as inactive. No decision depends on these lines.
"""

import asyncio
from collections.abc import Iterator, Mapping
from typing import Final

from synod.api.reasons import first_names
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.engine.context.view import NodeView
from synod.engine.status.event_history import EventHistory
from synod.host.journal import Journal
from synod.model.events.records import AGENT, Cursor, EventKind
from synod.model.spec import UnitSpec
from synod.model.unit_state import UP_STATES

LINE_SEC: Final = 0.005
"""The pause after a line. By default, journald drops a service's messages beyond 10,000 in 30 s."""


class PlacementLines:
    """Follows the starts and stops of the whole cluster."""

    def __init__(self, view: NodeView, events: EventHistory, journal: Journal) -> None:
        self._view, self._events, self._journal = view, events, journal
        self._changed = asyncio.Event()
        self._cursor, self._applied = Cursor(AGENT), 0
        self._specs: Mapping[UnitName, UnitSpec] = {}
        self._written: dict[UnitName, str] = {}
        """The nodes in the last line of each unit, if it has named any."""

    def notice(self) -> None:
        """Wake run() if there is something new. Call it after each step of the engine."""
        view = self._view
        is_new = view.state.applied != self._applied or view.specs is not self._specs
        if is_new and view.are_units_read and view.is_current:
            self._changed.set()

    async def run(self) -> None:
        """Write lines until cancelled."""
        while await self._changed.wait():
            self._changed.clear()
            for unit in self._changed_units():
                await asyncio.sleep(LINE_SEC if self._update(unit) else 0)

    def job_done(self, unit: UnitName) -> None:
        """Name the commands that act on a unit, if a job here has ended while it runs only elsewhere.

        PID 1 does not tell the type of an ended job, so the line is also written after a start.
        """
        view = self._view
        if (nodes := self._other_nodes(unit)) and view.is_current and view.me not in view.row(unit).hosts():
            text = f"A stop or restart here has no effect on {nodes}; use: "
            text += f"synodctl stop {unit}, or: synodctl restart {unit}"
            self._journal.send(text, message_id=MessageId.UNIT_RUNS_ELSEWHERE, unit=unit)

    def _changed_units(self) -> Iterator[UnitName]:
        before, self._specs, self._applied = self._specs, self._view.specs, self._view.state.applied
        if before is not self._specs:
            yield from sorted(before.keys() ^ self._specs.keys())
        while True:
            events, self._cursor = self._events.read(self._cursor)
            if not events:
                return
            for event in events:
                if event.kind == EventKind.GAP:
                    yield from self._specs
                elif event.kind in (EventKind.UNIT_STARTED, EventKind.UNIT_STOPPED):
                    yield UnitName(event.unit)

    def _update(self, unit: UnitName) -> bool:
        """Write a line if the last one is out of date, and return whether it was."""
        nodes, written = self._other_nodes(unit), self._written.pop(unit, "")
        if nodes:
            self._written[unit] = nodes
        if nodes is None or nodes == written:
            return False
        text = f"{unit} runs on {nodes or 'no node'}."
        self._journal.send(text, message_id=MessageId.UNIT_PLACEMENT, unit=unit)
        return True

    def _other_nodes(self, unit: UnitName) -> str | None:
        """Name the other nodes on which a unit is up; None if PID 1 already shows all that matters here."""
        view, spec = self._view, self._view.specs.get(unit)
        if spec is None or not spec.is_placed or not view.observed(unit).is_down:
            return None
        up = (node for node, state in view.row(unit).observed.items() if state in UP_STATES)
        return first_names(sorted(node for node in up if node != view.me), ", ")
