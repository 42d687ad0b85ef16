# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tickets: named rights that a cluster has or lacks, such as the right to be the active site.

Invariant 1: a unit that needs a ticket which is not granted, or is on standby, stays wanted but does not
    start.
Invariant 2: only an operation on a ticket stops a running unit. Adding a ticket to an annotation does not
    (docs/safety.md, 7.1).

Synod does not decide which cluster gets a ticket. An administrator or a tool such as booth does.
"""

from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass, replace

from synod.base.ids import UnitName
from synod.model.commands import Desired, SetTicket, TicketVerb
from synod.model.rows import Row


@dataclass(frozen=True, slots=True, kw_only=True)
class Ticket:
    """The state of a ticket. A ticket that the log has never mentioned is not granted."""

    is_granted: bool = False
    is_standby: bool = False
    since_usec: int = 0
    """The time of the last change, in microseconds since 1970."""

    @property
    def state(self) -> str:
        """The word that users see: granted, standby or revoked."""
        return ("standby" if self.is_standby else "granted") if self.is_granted else "revoked"

    @property
    def wanting(self) -> tuple[TicketVerb, ...]:
        """The operations that are still required before units that need the ticket may run."""
        return (
            *((TicketVerb.GRANT,) if not self.is_granted else ()),
            *((TicketVerb.ACTIVATE,) if self.is_standby else ()),
        )


Tickets = MutableMapping[str, Ticket]


def apply_set_ticket(
    tickets: Tickets, rows: Mapping[UnitName, Row], command: SetTicket, index: int
) -> tuple[UnitName, ...]:
    """Apply an operation on a ticket, and return the units that need the ticket."""
    name, known = command.ticket, tickets.get(command.ticket, Ticket())
    match command.verb:
        case TicketVerb.GRANT | TicketVerb.REVOKE:
            new = replace(known, is_granted=command.verb is TicketVerb.GRANT)
        case TicketVerb.STANDBY | TicketVerb.ACTIVATE:
            new = replace(known, is_standby=command.verb is TicketVerb.STANDBY)
    if new != known or name not in tickets:
        tickets[name] = replace(new, since_usec=command.at_usec)
    found = [row for row in rows.values() if row.spec is not None and name in row.spec.tickets]
    for row in found:
        note_lacks(row, tickets)
        if name in row.lacks and row.spec is not None:
            # Standby always requests a clean stop, whatever LossPolicy= is.
            row.lacks[name] = row.spec.stops_without_ticket or new.is_granted
        if row.is_per_node:
            _tell_all(row, index, is_lost=name in row.lacks)
    return tuple(row.unit for row in found)


def note_lacks(row: Row, tickets: Tickets) -> None:
    """Update ``row.lacks`` after a change of the unit's spec or of a ticket."""
    needed = row.spec.tickets if row.spec is not None else ()
    row.lacks = {name: row.lacks.get(name, False) for name in needed if tickets.get(name, Ticket()).wanting}


def _tell_all(row: Row, index: int, *, is_lost: bool) -> None:
    """Make each node reconcile its instance of a per-node unit, which has no grant to revoke.

    A running unit without a desired state becomes wanted, so that it starts again when the ticket returns. A
    unit whose desired state is stopped does not, even if it was started on a single node after that stop.
    """
    if row.desired is None and is_lost and row.is_seen_up:
        row.desired = Desired.STARTED
    if row.desired is Desired.STARTED or is_lost:
        row.revision = index
        row.forget_ends()


def lack(row: Row, tickets: Tickets) -> str:
    """Describe a ticket that a unit lacks, with the command that provides it; "" if it lacks none."""
    if not row.lacks:
        return ""
    name = next(iter(row.lacks))
    is_granted = tickets.get(name, Ticket()).is_granted
    state, cure = ("on standby", "activate it") if is_granted else ("not granted", "grant it")
    verb = TicketVerb.ACTIVATE if is_granted else TicketVerb.GRANT
    return f"the ticket '{name}', which is {state}; {cure} with: synodctl ticket {verb} {name}"
