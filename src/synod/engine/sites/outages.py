# SPDX-License-Identifier: LGPL-2.1-or-later
"""The units of shared tickets that are not known to be up, so that the health of every site shows them.

The holder's leader reports its overdue units (units/outages.py) in its heartbeats. Each other leader saves
that in its cluster's log, where all nodes read it. No decision about a ticket depends on it.
"""

from collections.abc import Iterator
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.start_check import Outlook, StartCheck
from synod.engine.sites.links import HEARTBEAT_USEC, Links
from synod.engine.units.outages import START_USEC, Outages
from synod.model.commands import Desired, TicketOutage
from synod.model.sites.registry import Stage

MOVE_USEC: Final = 3 * START_USEC
"""The time in which a ticket's units stop for a move: twice systemd's default timeout of a stop."""
OUTAGES_MAX: Final = 20
TEXT_LENGTH_MAX: Final = 400
"""These limit a heartbeat and an entry to a few kilobytes. The holder's own status is complete."""


class SiteOutages:
    """Computes ``overdue`` and ``unrequested`` for this site's report, and ``found`` for its log."""

    def __init__(self, view: NodeView, outages: Outages, start_check: StartCheck) -> None:
        self._view = view
        self._outages = outages
        self._start_check = start_check
        self._due = Usec(0)
        self._since: dict[tuple[str, str], Usec] = {}
        """Since when each ticket's holder has been silent, or releasing it, by ticket and description."""
        self.overdue: tuple[TicketOutage, ...] = ()
        self.unrequested: tuple[str, ...] = ()
        self.found: tuple[TicketOutage, ...] = ()

    def reconcile(self, links: Links) -> None:
        """Update the results, at most once for each heartbeat."""
        view, table = self._view, self._view.state.sites
        if links.is_new:  # neither the other sites nor this node's peers may have been heard yet
            self._since, self.found = {}, table.outages
        if view.now < self._due:
            return
        self._due = Usec(view.now + HEARTBEAT_USEC)
        self.overdue = tuple(self._list_overdue())[:OUTAGES_MAX]
        idle = (row for row in view.state.rows.values() if row.desired is None and not row.is_seen_alive)
        self.unrequested = tuple(row.unit for row in idle if self._held(row.unit))[:OUTAGES_MAX]
        if not links.is_new:
            self.found = tuple(self._list_found(links))[:OUTAGES_MAX]

    def _held(self, unit: UnitName) -> list[str]:
        table = self._view.state.sites
        return [name for name in self._view.shared_tickets_of(unit) if table.holder(name) == table.name]

    def _list_overdue(self) -> Iterator[TicketOutage]:
        for unit in sorted(self._outages.units):
            for ticket in self._held(unit)[:1]:
                result = self._start_check.evaluate(unit)
                if self._outages.is_overdue(self._view.row(unit), result):
                    text = "its node reports nothing" if result.outlook is Outlook.UP else result.text
                    yield TicketOutage(ticket=ticket, unit=unit, text=text[:TEXT_LENGTH_MAX])

    def _list_found(self, links: Links) -> Iterator[TicketOutage]:
        view, table = self._view, self._view.state.sites
        earlier, self._since = self._since, {}
        for name in (ticket.name for ticket in table.registry.tickets):
            tenure = table.tenure(name)
            report, site = links.report(tenure.holder), f"the site '{tenure.holder}'"
            if tenure.is_revoked:
                continue
            if report is None or tenure.stage is Stage.RELEASING:
                state = "is unreachable" if report is None else "has not finished stopping them"
                text = f"the units of the ticket '{name}' are not known to be up: {site} {state}"
                since = self._since[name, text] = earlier.get((name, text), view.now)
                outage = TicketOutage(ticket=name, unit="", text=text)
                if outage in table.outages or view.now >= since + (MOVE_USEC if report else START_USEC):
                    yield outage
            elif tenure.holder != table.name:
                rows = (view.row(UnitName(unit)) for unit in report.unrequested)
                wanted = [row.unit for row in rows if row.desired is Desired.STARTED and name in row.lacks]
                causes = {one.unit: one.text for one in report.overdue if one.ticket == name}
                causes |= dict.fromkeys(wanted, "nobody has started it there")
                for unit, cause in causes.items():
                    text = f"{unit} is not up at {site}, which holds the ticket '{name}': {cause}"
                    yield TicketOutage(ticket=name, unit=unit, text=text[: 2 * TEXT_LENGTH_MAX])
