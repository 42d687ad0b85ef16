# SPDX-License-Identifier: LGPL-2.1-or-later
"""The deadman: stops, kills and finally resets what depends on an expiring ticket (docs/safety.md, 3.13).

Each unit of an expiring ticket that may run here has a *deadline*: the earliest times of its tickets'
leases. The deadline is in the saved state, so a new agent enforces it without the log. A unit *inherits* the
shared tickets of the units that it requires and is ordered after, directly or through others.

Invariants:

1. The gate of a unit with shared tickets opens only while this node is a user of each. If one of them
   expires, the leases must also be below the stop age, and the watchdog must run and have the deadline.
2. A deadline is cleared only when its unit is down and cannot start, or needs no expiring ticket.
   Neither the state of the node, a fence device nor a pause suspends it.
3. A unit that has begun to stop continues after a renewal. Its permit then starts it again.
"""

from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import Usec, sooner
from synod.engine.context.saved_state import NO_DEADLINE, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.fencing.forced_stop import REPEAT_USEC, ForcedStops
from synod.engine.protocol.effects import SetTicketWatchdog
from synod.engine.sites.ticket_leases import TicketLeases
from synod.model.rows import barred
from synod.model.saved_state import SavedDeadline


class Deadman:
    """Owns the watchdog's deadline for tickets, and the view's tables of the units with shared tickets."""

    def __init__(
        self, view: NodeView, leases: TicketLeases, forced_stops: ForcedStops, saved: SavedStates
    ) -> None:
        self._view = view
        self._leases = leases
        self._forced_stops = forced_stops
        self._saved = saved
        self._deadlines: Final = dict(saved.deadlines)
        self._units: Final = dict.fromkeys(self._deadlines)
        """The units that have had a ticket or a deadline."""
        self._present: Final = dict.fromkeys(self._deadlines)
        """Those of them that may run here, or are to run here."""
        self._unleased: Final[dict[UnitName, None]] = {}
        self._lapsed: Final[dict[UnitName, None]] = {}
        view.share_ticket_units(self._deadlines, self._unleased, self._lapsed)
        self._until = Usec(0) if self._deadlines else None
        """The deadline that the watchdog has; 0 if an earlier agent may or may not have written it."""
        self._repeat_at = Usec(0)

    @property
    def deadline(self) -> Usec | None:
        """When the next unit must stop or is killed."""
        first: Usec | None = None
        for unit, times in self._deadlines.items():
            if times.stop_at > self._view.now:
                first = sooner(first, times.stop_at)
            elif unit in self._view.live_units:
                first = sooner(first, max(times.kill_at, self._repeat_at))
        return first

    def tick(self) -> None:
        """Kill the units that are left at their kill age."""
        view = self._view
        self._repeat_at = Usec(view.now + REPEAT_USEC)
        for seen in [view.observed(unit) for unit, at in self._deadlines.items() if at.kill_at <= view.now]:
            self._forced_stops.kill([one.unit for one in (seen, *seen.parts) if one.unit in view.live_units])

    def note(self, units: dict[UnitName, None]) -> None:
        """Follow the changed units that have a ticket. Call this before acting on any of them."""
        view, needed_by = self._view, self._view.state.edges.needed_by
        for unit in units:
            if view.tickets_of(unit):
                self._units[unit] = None
        queue = [unit for unit in units if self._follows_a_ticket(unit)] if self._units else []
        seen = set(queue)
        for unit in queue:
            self._units[unit] = None
            heirs = [name for name in needed_by.get(unit, ()) if name not in seen]
            seen.update(heirs)
            queue += heirs
        self.reconcile()

    def _follows_a_ticket(self, unit: UnitName) -> bool:
        """Whether a unit, or one that it needs, is among those that may have a ticket."""
        spec = self._view.spec(unit)
        return unit in self._units or (spec is not None and any(name in self._units for name in spec.needed))

    def reconcile(self) -> None:
        """Update the deadlines, the watchdog, and this node's use of tickets."""
        view, tickets = self._view, self._view.state.tickets
        is_idle = not (self._present or self._unleased or self._lapsed or self._leases.deadline)
        if is_idle and not (tickets and any(ticket.is_shared for ticket in tickets.values())):
            return
        before, needed = dict(self._deadlines), dict[str, None]()
        for unit in self._units:
            needed |= dict.fromkeys(self._reconcile_unit(unit))
        until = min([times.reset_at for times in self._deadlines.values()], default=None)
        if until != self._until:
            self._until = until
            view.outbox.put(SetTicketWatchdog(until=until))
        for unit in before:
            if unit not in self._deadlines:
                self._saved.save(unit, NO_DEADLINE)  # only now: the next agent must know what to disarm
        self._leases.reconcile(needed)

    def _reconcile_unit(self, unit: UnitName) -> list[str]:
        """Update the tables for a unit, and return the tickets that this node needs for it."""
        view, may_run = self._view, self._may_run(unit)
        inherited = [(name, one) for one in self._providers(unit) for name in self._shared_tickets(one)]
        names = list(dict.fromkeys([*self._shared_tickets(unit), *(name for name, _ in inherited)]))
        # The log stops only the units that name a ticket, and those that require one of them that is up.
        lost = {name: view.row(one).lacks[name] for name, one in inherited if name in view.row(one).lacks}
        must_stop = any(stops and name not in view.tickets_of(unit) for name, stops in lost.items())
        expiring = [name for name in names if view.state.tickets[name].expiry_usec]
        is_departing = self._is_departing(unit, names)
        is_barred = bool(expiring) and self._leases.is_unable
        is_wanted = not (is_barred or lost) and self._is_to_run(unit)
        fresh = None
        is_needed = may_run or is_wanted or self._deadlines.get(unit, NO_DEADLINE).needs_reset
        # A replay may not have reached all tickets of the unit.
        if is_needed and view.is_registered and view.is_watchdog_running:
            fresh = self._leases.earliest([name for name in expiring if self._leases.is_user(name)])
        if not expiring and view.is_current and view.are_units_read and not view.row(unit).lacks:
            self._deadlines.pop(unit, None)
        times = self._update_deadline(unit, fresh, may_run=may_run)
        is_present = times is not None or (bool(names) and (may_run or is_wanted))
        is_leased = all(map(self._leases.is_user, names)) and (fresh is not None or not expiring)
        if is_wanted and names != expiring and unit not in view.open_gates:
            is_leased = is_leased and self._are_confirmed(names)
        is_stopping = is_departing or must_stop or (unit in self._lapsed and unit not in view.stop_failed)
        is_lapsed = (times is not None and times.stop_at <= view.now) or (may_run and is_stopping)
        self._put(self._present, unit, is_in=is_present)
        self._put(self._lapsed, unit, is_in=is_lapsed)
        self._put(self._unleased, unit, is_in=is_lapsed or is_barred or (is_present and not is_leased))
        if not is_present:
            return []
        # The site may be down. This node uses its manual tickets anew afterwards, and so waits for a check.
        return expiring if view.is_lease_expiring and not may_run else names

    def _are_confirmed(self, names: list[str]) -> bool:
        """Whether none of these tickets may have been forced to another site (docs/safety.md, 10.8)."""
        state = self._view.state
        is_checked = state.sites.is_informed_for(state.nodes[self._view.me])
        return is_checked and not any(name in state.sites.unconfirmed for name in names)

    def _put(self, table: dict[UnitName, None], unit: UnitName, *, is_in: bool) -> None:
        if is_in != (unit in table):
            self._view.outbox.enqueue([unit])
            if is_in:
                table[unit] = None
            else:
                del table[unit]

    def _update_deadline(
        self, unit: UnitName, fresh: SavedDeadline | None, *, may_run: bool
    ) -> SavedDeadline | None:
        view, times = self._view, fresh or self._deadlines.get(unit)
        if times is None:
            return None
        if times.stop_at <= view.now and unit in view.live_units and not times.was_running:
            times = replace(times, was_running=True)
            text = f"The ticket lease of '{unit}' could not be renewed: stopping the unit before it expires."
            view.outbox.report(MessageId.TICKET_LAPSED, PRIORITY_ERROR, text, unit)
        if times.was_running and not times.needs_reset and (cause := self._why_reset(unit)):
            times = replace(times, needs_reset=True)
            text = f"{cause}: the watchdog will reset this node unless the ticket is renewed."
            view.outbox.report(MessageId.TICKET_LAPSED, PRIORITY_ERROR, text, unit)
        # A watchdog that starts long after a deadline ignores it, and writes no heartbeat until it is gone.
        is_missed = view.is_watchdog_running is False and times.reset_at <= view.now
        awaits_reset = times.needs_reset and (not is_missed or self._failed_stops(unit))
        if fresh is None and not may_run and not awaits_reset:
            del self._deadlines[unit]
            return None
        self._deadlines[unit] = times
        self._saved.save(unit, times)
        return times

    def _why_reset(self, unit: UnitName) -> str:
        spec, failed = self._view.spec(unit), self._failed_stops(unit)
        if spec is not None and spec.fences_without_ticket:
            return f"'{unit}' has LossPolicy=fence"
        return f"A stop command of '{failed[0]}' has not succeeded" if failed else ""

    def _failed_stops(self, unit: UnitName) -> list[UnitName]:
        seen = self._view.observed(unit)
        return [one.unit for one in [seen, *seen.parts] if one.is_stop_incomplete]

    def _shared_tickets(self, unit: UnitName) -> list[str]:
        """List a unit's shared tickets, except for manual tickets without which it may keep running."""
        tickets, lacks = self._view.state.tickets, self._view.row(unit).lacks
        shared = self._view.shared_tickets_of(unit)
        return [name for name in shared if tickets[name].expiry_usec or lacks.get(name, True)]

    def _providers(self, unit: UnitName) -> list[UnitName]:
        """List the units whose tickets a unit inherits. A floating unit may run twice, and inherits none."""
        queue, seen = [] if self._view.is_floating(unit) else [unit], {unit}
        for one in queue:
            spec = self._view.spec(one)
            found = [name for name in spec.needed if name in spec.after and name not in seen] if spec else []
            seen.update(found)
            queue += found
        return queue[1:]

    def _may_run(self, unit: UnitName) -> bool:
        view = self._view
        if unit in view.live_units or unit in view.open_gates:
            return True
        if unit not in self._present:
            return False
        is_unread = not view.are_units_read or (unit not in view.specs and unit not in view.observed_units)
        return is_unread or view.jobs.is_stale(unit) or bool(view.observed(unit).unproved)

    def _is_to_run(self, unit: UnitName) -> bool:
        """Whether the unit's permit may want to open its gate."""
        view, spec = self._view, self._view.spec(unit)
        if spec is None or unit not in view.specs or not view.is_current or view.row(unit).lacks:
            return False
        if view.is_leaving or view.is_shutting_down:
            return False
        if spec.is_exclusive:
            return view.grant(unit) is not None
        return not barred(spec, view.state.nodes[view.me])

    def _is_departing(self, unit: UnitName, names: list[str]) -> bool:
        """Whether no agent will look after the unit's tickets, and nothing else closes its gate."""
        view = self._view
        if view.is_agent_ending or (view.is_shutting_down and not view.is_current):
            return unit in self._deadlines
        is_held = view.is_leaving and (unit in self._deadlines or any(map(self._leases.is_user, names)))
        return is_held and view.grant(unit) is None
