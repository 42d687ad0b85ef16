# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tickets: rights that a cluster has or has not, such as that of one site among several; and who needs them.

Law 1: what needs a ticket that is not granted, or on standby, is wanted and not started.
Law 2: only a word about a ticket stops what runs, and no annotation that asks for one (safety rule 7.1).

Who deals in tickets is not decided here: an administrator, or a tool such as booth.
"""

from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass, replace

from synod.base.ids import UnitName
from synod.model.commands import Desired, SetTicket, TicketVerb
from synod.model.rows import Row


@dataclass(frozen=True, slots=True, kw_only=True)
class Ticket:
    """What was said of one ticket; nobody has granted one of which nothing was said."""

    is_granted: bool = False
    is_standby: bool = False
    since_usec: int = 0
    """When that changed last, since 1970."""

    @property
    def wanting(self) -> tuple[TicketVerb, ...]:
        """What has to be said before units that need it may run."""
        return (
            *((TicketVerb.GRANT,) if not self.is_granted else ()),
            *((TicketVerb.ACTIVATE,) if self.is_standby else ()),
        )


Tickets = MutableMapping[str, Ticket]


def apply_set_ticket(
    tickets: Tickets, rows: Mapping[UnitName, Row], command: SetTicket, index: int
) -> tuple[UnitName, ...]:
    """Take a word about a ticket; return the units that need it."""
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
            # On standby it is a clean stop that is asked for, whatever a loss would mean.
            row.lacks[name] = row.spec.stops_without_ticket or new.is_granted
        if row.is_per_node:
            _tell_all(row, index, is_lost=name in row.lacks)
    return tuple(row.unit for row in found)


def note_lacks(row: Row, tickets: Tickets) -> None:
    """Note which tickets a unit lacks, after a change of either."""
    needed = row.spec.tickets if row.spec is not None else ()
    row.lacks = {name: row.lacks.get(name, False) for name in needed if tickets.get(name, Ticket()).wanting}


def _tell_all(row: Row, index: int, *, is_lost: bool) -> None:
    """Have each node look at its own instance, which has no grant to take back.

    What runs is wanted, since somebody has started it, and comes back with the ticket; unless the last word
    was to stop it, and it was started on one node alone after that.
    """
    if row.desired is None and is_lost and row.is_seen_up:
        row.desired = Desired.STARTED
    if row.desired is Desired.STARTED or is_lost:
        row.revision = index
        row.forget_ends()


def lack(row: Row, tickets: Tickets) -> str:
    """Say which ticket a unit lacks, and what to do about it; empty when it has all."""
    if not row.lacks:
        return ""
    name = next(iter(row.lacks))
    is_granted = tickets.get(name, Ticket()).is_granted
    state, cure = ("on standby", "activate it") if is_granted else ("not granted", "grant it")
    verb = TicketVerb.ACTIVATE if is_granted else TicketVerb.GRANT
    return f"the ticket '{name}', which is {state}; {cure} with: synodctl ticket {verb} {name}"
