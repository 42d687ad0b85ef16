# SPDX-License-Identifier: LGPL-2.1-or-later
"""Has the services of this node watched for data, and reports it to the log (docs/safety.md, 2.9).

model/data.py draws the conclusions for all nodes. A service whose files point to data starts only after a
look, and after the log has its result. So it is bound before it can acknowledge a write.

A new agent has each granted service looked at again, so nothing is saved.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from synod.base.ids import Epoch, UnitName
from synod.base.messages import PRIORITY_NOTICE, MessageId
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.view import NodeView
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.protocol.effects import WatchData
from synod.engine.protocol.events import DataSeen
from synod.engine.units.life_cycle import LifeCycle
from synod.model import data
from synod.model.data_reports import DATA_LEVEL, Data, ReportData

REPORTS_MAX: Final = 100
"""The number of units in one entry, which keeps it below the size limit of a command."""


@dataclass(slots=True, kw_only=True)
class _Watch:
    """The looks at a unit under one grant."""

    epoch: Epoch
    look: int
    """The number of the last request."""
    has_been_up: bool
    answer: DataSeen | None = None
    """The latest result under this grant."""


class LocalData:
    """The data of this node's exclusive services."""

    def __init__(
        self, view: NodeView, proposals: Proposals, start_check: StartCheck, life: LifeCycle
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._start_check = start_check
        self._life = life
        self._services: Mapping[UnitName, bool] = {}
        self._watches: dict[UnitName, _Watch] = {}
        self._looks = 0
        self._unreported: dict[UnitName, list[Data]] = {}
        """The results that the log may lack, oldest first. A later look need not repeat the evidence."""
        self._delayed: Final[dict[UnitName, None]] = {}
        start_check.share_awaiting_data(self._delayed)

    def load(self, services: Mapping[UnitName, bool]) -> None:
        """Take ``SpecsLoaded.services``. The caller queues the units whose files have changed."""
        self._services = services

    def handle(self, event: DataSeen) -> None:
        """Take the result of a look."""
        unit = event.data.unit
        if (watch := self._watches.get(unit)) is not None and watch.look == event.look:
            watch.answer = event
        earlier = (one for one in self._unreported.get(unit, ()) if one != event.data)
        self._unreported[unit] = [*earlier, event.data][-REPORTS_MAX:]
        self._view.outbox.enqueue([unit])

    def reconcile(self, units: Iterable[UnitName]) -> None:
        """Follow the services among some units, before their permit does. The log must be current."""
        if self._unreported and self._view.state.level >= DATA_LEVEL:
            self._report()
        for unit in units:
            if unit in self._services or unit in self._watches or unit in self._delayed:
                self._follow(unit)

    def _follow(self, unit: UnitName) -> None:
        view, watch = self._view, self._watches.get(unit)
        grant, seen = view.grant(unit), view.observed(unit)
        self._delayed.pop(unit, None)
        if watch is not None and (grant is None or grant.epoch != watch.epoch or unit not in self._services):
            del self._watches[unit]
            view.outbox.put(WatchData(unit=unit, look=0))
        if grant is None or unit not in self._services:
            return
        watch = self._watches.get(unit)
        must_wait = self._services[unit] and seen.is_down and view.state.level >= DATA_LEVEL
        # Before the providers are up, a directory may lack its mount.
        is_first = watch is None and (not seen.is_down or self._start_check.may_start(unit, is_running=True))
        if is_first or (watch is not None and seen.is_up and not watch.has_been_up):
            self._looks += 1
            watch = self._watches[unit] = _Watch(epoch=grant.epoch, look=self._looks, has_been_up=seen.is_up)
            view.outbox.put(WatchData(unit=unit, look=watch.look, is_urgent=must_wait))
        if not must_wait or (watch is not None and watch.has_been_up):
            return
        if watch is None or watch.answer is None or (unit in self._unreported and not view.is_alone):
            self._delayed[unit] = None
        elif watch.answer.is_unreadable:
            self._delayed[unit] = None
            self._life.fail_start(unit, watch.answer.data.fault)

    def _is_news(self, found: Data) -> bool:
        """Whether a result would change the log. If it comes too late for that, raise an alarm."""
        me, row = self._view.me, self._view.row(found.unit)
        if data.may_report(row, me):
            return data.merged(row, me, found) != row.data.get(me, Data(unit=row.unit))
        was_known = me in row.data and row.data[me].local
        if found.is_certain and not was_known and row.spec is not None and data.may_bind(row.spec):
            text = (
                f"'{row.unit}' was placed on another node before the cluster knew of its data in "
                f"{found.local} on {me}; check which copy it should use."
            )
            alarm(self._view, self._proposals, MessageId.UNIT_HAS_DATA, text, row.unit)
        return False

    def _report(self) -> None:
        if self._proposals.is_pending(self):
            return
        view = self._view
        for unit, results in list(self._unreported.items()):
            while results and not self._is_news(results[0]):
                del results[0]
            if not results:
                del self._unreported[unit]
        news = view.defects.each(self, lambda unit: self._unreported[unit][0], self._unreported)[
            :REPORTS_MAX
        ]
        free = [one.unit for one in news if view.me not in data.bindings(view.row(one.unit))]

        def settled(_: object) -> None:
            view.outbox.enqueue(self._unreported)
            for row in map(view.row, free):
                if view.me in data.bindings(row):
                    text = f"'{row.unit}' stays with its data in {data.whereabouts(row)}."
                    view.outbox.report(MessageId.UNIT_HAS_DATA, PRIORITY_NOTICE, text, row.unit)

        if news:
            self._proposals.ensure(self, ReportData(node=view.me, found=tuple(news)), settled)
