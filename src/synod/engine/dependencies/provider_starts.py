# SPDX-License-Identifier: LGPL-2.1-or-later
"""Proposes StartProviders for the units that wait for a provider which nobody is starting.

model/providers.py has the rule. The leader watches the units that the log shows as waiting. Each node
watches its own pending instances of per-node units without a desired state, of which the log knows nothing.
The pauses are those of any retry. They begin again with the shortest when the providers have succeeded, or
when a node has booted.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, Usec, sooner
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.model.commands import StartProviders
from synod.model.failures import is_batch
from synod.model.rows import Row
from synod.model.unit_recovery import pause_usec
from synod.model.unit_state import UP_STATES

SCAN_USEC: Final = Usec(250 * USEC_PER_MSEC)
"""The delay from a change to the next look at the waiting units, so that many entries share one."""


@dataclass(frozen=True, slots=True)
class _Retries:
    """How often the providers of a unit were started for it, and which of them the last time."""

    count: int = 0
    providers: tuple[UnitName, ...] = ()


class ProviderStarts:
    """Times the pauses before StartProviders."""

    def __init__(
        self, view: NodeView, proposals: Proposals, pending: Callable[[], Iterable[UnitName]]
    ) -> None:
        """``pending`` lists the local instances that this node starts as soon as their providers are up."""
        self._view = view
        self._proposals = proposals
        self._pending = pending
        self._waiting = view.add_index(
            lambda row: bool(row.spec and row.spec.pulled_in) and view.state.providers.is_waiting(row)
        )
        self._scanned: tuple[int, bool, list[UnitName]] = 0, False, []
        """What the last scan depended on: the log index, the leadership and the pending instances."""
        self._scan_at: Usec | None = None
        self._due: dict[StartProviders, Usec | None] = {}
        """When each command is proposed; None while its proposal is pending."""
        self._retries: dict[UnitName, _Retries] = {}
        self._boots: list[str] = []

    def _next_time(self) -> Usec | None:
        """The time of the next scan or proposal."""
        first = self._scan_at
        for at in self._due.values():
            first = sooner(first, at)
        return first

    def reconcile(self) -> None:
        """Look at the units again if anything has changed, and propose the commands that are due."""
        view = self._view
        if self._scan_at is None:
            inputs = view.state.applied, view.is_leading, list(self._pending())
            if inputs != self._scanned and (view.is_leading or inputs[2] or self._due):
                self._scanned, self._scan_at = inputs, Usec(view.now + SCAN_USEC)
        if (first := self._next_time()) is not None and first <= view.now:
            self._scan()
            for command, at in list(self._due.items()):
                if at is not None and at <= view.now:
                    self._propose(command)
        view.timers.set(self, self._next_time())

    def _scan(self) -> None:
        view, providers = self._view, self._view.state.providers
        self._scanned, self._scan_at = (view.state.applied, view.is_leading, list(self._pending())), None
        before, self._due = self._due, {}
        boots = [node.boot for node in view.state.nodes.values()]
        if boots != self._boots:
            self._boots, self._retries, before = boots, {}, {}
        self._retries = {unit: one for unit, one in self._retries.items() if self._still_count(unit, one)}
        for row in self._watched():
            with view.defects.confine(row.unit):
                if (lacking := providers.lacking(row)) and self._is_waiting(row):
                    revision = max(one.revision for one in lacking)
                    command = StartProviders(unit=row.unit, node=view.me, revision=revision)
                    is_new = any(providers.untried_nodes(row, one) for one in lacking)
                    pause = pause_usec(0 if is_new else self._retries.get(row.unit, _Retries()).count)
                    self._due[command] = before.get(command, Usec(view.now + pause))

    def _watched(self) -> Iterator[Row]:
        view = self._view
        if view.is_current:
            logged = self._waiting.read() if view.is_leading else {}
            yield from map(view.row, dict.fromkeys((*logged, *self._scanned[2])))

    def _is_waiting(self, row: Row) -> bool:
        if row.desired is None:
            return row.is_per_node and row.unit in self._scanned[2]
        return self._view.is_leading and self._view.state.providers.is_waiting(row)

    def _still_count(self, unit: UnitName, retries: _Retries) -> bool:
        """The end of the wait proves nothing: a colocated unit gets a node while its provider starts."""
        view, row = self._view, self._view.row(unit)
        is_open = view.is_leading and row.is_due and not all(map(self._has_succeeded, retries.providers))
        return is_open or self._is_waiting(row)

    def _has_succeeded(self, provider: UnitName) -> bool:
        row = self._view.row(provider)
        is_up = any(state in row.observed.groups for state in UP_STATES)
        return row.is_done or (is_up and not is_batch(self._view.state.rows, row))

    def _propose(self, command: StartProviders) -> None:
        def settled(_: object) -> None:
            self._due.pop(command, None)
            self._scan_at = sooner(self._scan_at, Usec(self._view.now + SCAN_USEC))

        self._due[command] = None
        count = self._retries.get(command.unit, _Retries()).count + 1
        lacking = self._view.state.providers.lacking(self._view.row(command.unit))
        self._retries[command.unit] = _Retries(count, tuple(one.unit for one in lacking))
        self._proposals.put(command, settled)
