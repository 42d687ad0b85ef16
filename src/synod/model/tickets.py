# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tickets: named rights that a cluster has or lacks, such as the right to be the active site.

Invariant 1: a unit that needs a ticket which is not granted, or is on standby, stays wanted but does not
    start. With Ticket=!NAME, that holds while the ticket is granted and not on standby.
Invariant 2: only an operation on a ticket stops a running unit. Adding a ticket to an annotation does not
    (docs/safety.md, 7.1).
Invariant 3: a node opens the gate of a unit with a shared ticket only while it is among the ticket's
    *users*, and it becomes a user only while the ticket is granted (docs/safety.md, 3.14).

An administrator sets a *local* ticket. A *shared* ticket is a copy from the ticket registry of the sites.
"""

from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass, replace

from synod.base.ids import NodeName, UnitName, state_word
from synod.model.commands import (
    Change,
    DeclineTicket,
    Desired,
    MirrorTicket,
    NodeState,
    SetTicket,
    TicketVerb,
    UseTicket,
)
from synod.model.rows import NodeRow, Row
from synod.model.spec import NEGATION


@dataclass(frozen=True, slots=True, kw_only=True)
class Ticket:
    """The state of a ticket. A ticket that the log has never mentioned is not granted."""

    is_granted: bool = False
    is_standby: bool = False
    since_usec: int = 0
    """The time of the last change, in microseconds since 1970."""
    is_shared: bool = False
    """Whether the ticket registry decides. It is then granted while this site holds it and keeps it."""
    holder: str = ""
    """The site that holds the ticket, or ""."""
    tenure: int = 0
    """The number of the latest tenure at any site."""
    expiry_usec: int = 0
    """For how long a renewal is valid; 0 for a local or a manual ticket."""
    users: tuple[NodeName, ...] = ()
    """The nodes that may run units of this shared ticket."""
    declined_by: tuple[NodeName, ...] = ()
    """The nodes that get no unit of this expiring ticket: their watchdog or their agent is stopped."""
    was_shared: bool = False
    """Whether this cluster has left the sites that share the ticket, and has not granted it since."""

    def mirrors(self, command: MirrorTicket) -> bool:
        """Whether the command would change nothing."""
        return self == _mirrored(self, command)

    @property
    def state(self) -> str:
        """The word that users see: granted, standby or revoked."""
        return ("standby" if self.is_standby else "granted") if self.is_granted else "revoked"

    @property
    def missing_verbs(self) -> tuple[TicketVerb, ...]:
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
            new = replace(new, was_shared=known.was_shared and not new.is_granted)
        case TicketVerb.STANDBY | TicketVerb.ACTIVATE:
            new = replace(known, is_standby=command.verb is TicketVerb.STANDBY)
    if new != known or name not in tickets:
        tickets[name] = replace(new, since_usec=command.at_usec)
    return _update_units(name, tickets, rows, index)


def holders(tickets: Tickets) -> dict[str, tuple[str, int]]:
    """Return the site and the tenure of each shared ticket that has a holder."""
    return {name: (one.holder, one.tenure) for name, one in tickets.items() if one.is_shared and one.holder}


def apply_shared_ticket(
    tickets: Tickets,
    rows: Mapping[UnitName, Row],
    nodes: Mapping[NodeName, NodeRow],
    command: MirrorTicket | UseTicket | DeclineTicket,
    index: int,
) -> Change:
    """Apply a command about a shared ticket."""
    name, known = command.ticket, tickets.get(command.ticket, Ticket())
    if isinstance(command, UseTicket):
        return Change(refusal=_use(tickets, nodes.get(command.node), command))
    if isinstance(command, DeclineTicket):
        if not known.expiry_usec:
            return Change(refusal=f"the ticket '{name}' does not expire")
        rest = tuple(node for node in known.declined_by if node != command.node)
        tickets[name] = replace(known, declined_by=(*rest, command.node) if command.is_declined else rest)
        return Change(units=tuple(row.unit for row in rows_of(name, rows)))
    if command.tenure < known.tenure and not command.is_deleted:
        return Change(refusal=f"the ticket '{name}' already has tenure {known.tenure}")
    if known.mirrors(command):
        return Change()
    new = tickets[name] = replace(_mirrored(known, command), since_usec=command.at_usec)
    # The creation of a ticket stops no unit that already runs, but its grant to another site does.
    if new.state != known.state or (new.missing_verbs and new.tenure > known.tenure):
        return Change(units=_update_units(name, tickets, rows, index))
    return Change(units=tuple(row.unit for row in rows_of(name, rows)))


def _mirrored(known: Ticket, command: MirrorTicket) -> Ticket:
    if command.is_deleted:
        return Ticket(since_usec=known.since_usec)
    return replace(
        known,
        is_shared=True,
        holder=command.holder,
        tenure=command.tenure,
        expiry_usec=command.expiry_usec,
        is_granted=command.is_granted,
        is_standby=command.is_standby,
        was_shared=False,
    )


def _use(tickets: Tickets, node: NodeRow | None, command: UseTicket) -> str:
    """Add or remove a user. Return the reason for a refusal, or ""."""
    known = tickets.get(command.ticket, Ticket())
    if not known.is_shared or (command.is_used and (known.missing_verbs or node is None)):
        return f"'{command.node}' may not use the ticket '{command.ticket}'"
    if node is not None and node.since != command.since:
        return f"'{command.node}' became {state_word(node.state)} by a later log entry"
    others = tuple(name for name in known.users if name != command.node)
    tickets[command.ticket] = replace(known, users=(*others, command.node) if command.is_used else others)
    return ""


def rows_of(name: str, rows: Mapping[UnitName, Row]) -> list[Row]:
    """List the units whose adopted annotation needs a ticket."""
    return [row for row in rows.values() if row.spec is not None and name in row.spec.tickets]


def blockers(name: str, tickets: Tickets, rows: Mapping[UnitName, Row]) -> list[NodeName]:
    """List the nodes that may run a unit of a shared ticket, except for units that LossPolicy= freezes."""
    nodes = set(tickets.get(name, Ticket()).users)
    for row in rows_of(name, rows):
        if row.lacks.get(name, True):
            nodes.update(row.found, [grant.node for grant in row.grants.values()])
    return sorted(nodes)


def is_unused(name: str, tickets: Tickets, rows: Mapping[UnitName, Row]) -> bool:
    """Whether the log proves that the units of a shared ticket are down, and cannot start."""
    return bool(tickets.get(name, Ticket()).missing_verbs) and not blockers(name, tickets, rows)


def declining(row: Row, tickets: Tickets) -> list[NodeName]:
    """List the nodes that decline one of a unit's tickets."""
    names = row.spec.tickets if row.spec is not None else ()
    return [node for name in names if name in tickets for node in tickets[name].declined_by]


def is_ending_use(node: NodeRow, tickets: Tickets, rows: Mapping[UnitName, Row]) -> bool:
    """Whether a node is stopping its units of an expiring ticket, or has yet to release their grants."""
    return any(
        node.name in ticket.users
        or any(row.grant_on(node.name) and not row.is_left_alone for row in rows_of(name, rows))
        for name, ticket in tickets.items()
        if ticket.expiry_usec and (node.state is NodeState.LEAVING or node.name in ticket.declined_by)
    )


def in_local_use(tickets: Tickets, rows: Mapping[UnitName, Row]) -> list[str]:
    """List the local tickets that are granted, or whose units may run although they are not."""
    names = {name for name, ticket in tickets.items() if ticket.is_granted}
    for row in rows.values():
        if row.lacks and row.spec and (row.grants or row.found or not row.is_seen_gone):
            names.update(row.spec.tickets)
    return sorted(name for name in names if not tickets.get(name, Ticket()).is_shared)


def _update_units(
    name: str, tickets: Tickets, rows: Mapping[UnitName, Row], index: int
) -> tuple[UnitName, ...]:
    ticket, found = tickets[name], rows_of(name, rows)
    # Standby always requests a clean stop, whatever LossPolicy= is.
    may_freeze = not (ticket.is_granted or ticket.expiry_usec)
    for row in found:
        if row.spec is not None:
            row.lacks[name] = row.spec.stops_without_ticket or not may_freeze
        note_lacks(row, tickets)
        if row.is_per_node:
            _tell_all(row, index, is_lost=name in row.lacks)
    for row in rows.values():
        word = NEGATION + name
        if row.spec and name in row.spec.absent_tickets and (word in row.lacks or not ticket.missing_verbs):
            found.append(row)
            row.lacks[word] = True
            note_lacks(row, tickets)
            if row.is_per_node:
                _tell_all(row, index, is_lost=word in row.lacks)
    return tuple(row.unit for row in found)


def note_lacks(row: Row, tickets: Tickets) -> None:
    """Update ``row.lacks`` after a change of the unit's spec or of a ticket."""
    needed = row.spec.tickets if row.spec is not None else ()
    absent, before = row.spec.absent_tickets if row.spec is not None else (), row.lacks
    lacking = [name for name in needed if tickets.get(name, Ticket()).missing_verbs]
    row.lacks = {name: before.get(name, False) for name in lacking}
    row.must_stop_for_ticket = any(
        stops and tickets.get(name, Ticket()).is_shared for name, stops in row.lacks.items()
    )
    for name in absent:
        if not tickets.get(name, Ticket()).missing_verbs:
            row.lacks[NEGATION + name] = before.get(NEGATION + name, False)


def is_replaced_by(row: Row, other: Row) -> bool:
    """Whether Ticket=NAME stops one unit while the other has Ticket=!NAME, or the reverse."""
    if not row.lacks or row.is_left_alone or other.spec is None:
        return False
    opposites = [*other.spec.absent_tickets, *(NEGATION + name for name in other.spec.tickets)]
    return any(row.lacks.get(word) for word in opposites)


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
    if name.startswith(NEGATION):
        return f"a site without the ticket '{name[1:]}', which is granted here; see: synodctl list-tickets"
    ticket = tickets.get(name, Ticket())
    is_granted = ticket.is_granted
    if ticket.holder and not is_granted:
        return f"the ticket '{name}', which the site '{ticket.holder}' holds; see: synodctl list-tickets"
    if ticket.was_shared:
        return f"the ticket '{name}', which {former_sites_hint(name)}"
    state, cure = ("on standby", "activate it") if is_granted else ("not granted", "grant it")
    verb = TicketVerb.ACTIVATE if is_granted else TicketVerb.GRANT
    return f"the ticket '{name}', which is {state}; {cure} with: synodctl ticket {verb} {name}"


def former_sites_hint(name: str) -> str:
    """Return the advice for a ticket with ``was_shared``, to follow the ticket's name."""
    return f"was shared with other sites; if none holds it, run: synodctl ticket grant {name} --force"
