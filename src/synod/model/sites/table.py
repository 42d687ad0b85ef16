# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a cluster stores as a site: the registry, and the disk of its Raft member.

Invariant 1: the member has one owner, whose commands take effect in order and without gaps. So the site
    votes once in a term, whichever of its nodes leads (docs/safety.md, 10.1).
Invariant 2: the cluster's shared tickets change in the same entry as its copy of the registry.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from synod.base.codec import MalformedError
from synod.base.ids import NodeName, UnitName
from synod.model.commands import (
    Change,
    ClaimMember,
    MirrorTicket,
    SaveMember,
    SetSite,
    SiteCommand,
    TicketOutage,
    UseTicket,
)
from synod.model.rows import NodeRow, Row
from synod.model.sites.encoding import decode_operation, decode_registry, encode_operation, encode_registry
from synod.model.sites.operations import ForceTenure
from synod.model.sites.registry import Registry, SiteState, Stage, Tenure, no_such_site
from synod.model.tickets import Ticket, Tickets, apply_shared_ticket, in_local_use, is_unused

NO_SITE: Final = "this cluster is not a site; run 'synodctl site init' or 'synodctl site join' first"
CONFIRMATION_LEVEL: Final = 2
"""The feature level from which the log records unconfirmed tickets."""
_OTHER_OWNER: Final = "another leader speaks for this site"

Rows = Mapping[UnitName, Row]


@dataclass(slots=True, kw_only=True)
class SiteTable:
    """The part of ``ClusterState`` that concerns sites."""

    name: str = ""
    """The name of this site; empty if the cluster is no site."""
    registry: Registry = field(default_factory=Registry)
    """The registry as of its last change. Later renewals are missing."""
    forced: dict[str, Tenure] = field(default_factory=dict)
    """The tenures of manual tickets that were forced here, and supersede those in the registry."""
    reachable: tuple[str, ...] = ()
    """The sites from which the leader gets heartbeats."""
    last_tenure: int = 0
    """The highest tenure number that this cluster has seen, in any registry."""
    informed: int = 0
    """The index of the last SaveMember with ``is_informed``."""
    owner: int = 0
    sequence: int = 0
    writes: tuple[bytes, ...] = ()
    last_use: int = 0
    """The index at which a node last became a user of a manual ticket; 0 below CONFIRMATION_LEVEL."""
    unconfirmed: tuple[str, ...] = ()
    boots: tuple[tuple[NodeName, str], ...] = ()
    """This and ``unconfirmed`` are from the entry ``informed``."""
    outages: tuple[TicketOutage, ...] = ()
    """The outages that this cluster cannot see in its own units (engine/sites/outages.py)."""

    @property
    def member(self) -> NodeName:
        """This site's name in Raft; empty if the registry does not list the site."""
        site = self.registry.site(self.name)
        return site.member if site is not None else NodeName("")

    @property
    def reaches_majority(self) -> bool:
        """Whether this site and the ``reachable`` ones are a majority of the sites that vote."""
        voters = [site.name for site in self.registry.sites if site.state is not SiteState.JOINING]
        return 2 * sum(name == self.name or name in self.reachable for name in voters) > len(voters)

    def tenure(self, name: str) -> Tenure:
        """Return the tenure of a ticket that this site obeys."""
        ticket = self.registry.ticket(name)
        return self.forced.get(name, ticket.tenure if ticket is not None else Tenure())

    def holder(self, name: str) -> str:
        """Return the site that holds a ticket, or ""."""
        return self.tenure(name).holder

    def is_informed_for(self, node: NodeRow) -> bool:
        """Whether ``unconfirmed`` is recent enough for a node that may have been off or without a lease."""
        return not self.name or self.informed > max(node.since, self.last_use)

    def note_use(self, command: UseTicket, level: int, index: int) -> None:
        """Follow a UseTicket that has taken effect. The leader then checks the manual tickets again."""
        ticket = self.registry.ticket(command.ticket)
        if level >= CONFIRMATION_LEVEL and command.is_used and ticket and ticket.settings.is_manual:
            self.last_use = index

    def wait_for_sites(self, tickets: Iterable[str]) -> str:
        """Describe what one of these tickets waits for, if it is held here but unconfirmed; else ""."""
        name = next(
            (one for one in tickets if one in self.unconfirmed and self.holder(one) == self.name), ""
        )
        if not name:
            return ""
        others = [one.name for one in self.registry.sites if not one.is_arbitrator and one.name != self.name]
        awaited = ", ".join(
            f"'{one}'" for one in [one for one in others if one not in self.reachable] or others
        )
        return (
            f"the site {awaited}, which may have taken the ticket '{name}' while this site was down; "
            f"if no other site runs its units, run: synodctl ticket grant {name} --force"
        )

    def apply(self, command: SiteCommand, tickets: Tickets, rows: Rows, index: int) -> Change:
        """Apply the entry at ``index``, also to the cluster's tickets and their units."""
        name = self.name
        try:
            refusal = self._change(command, tickets, rows)
        except MalformedError as error:
            refusal = f"the ticket registry cannot be read ({error}); use the same version at all sites"
        if refusal or not isinstance(command, SetSite | SaveMember):
            return Change(refusal=refusal)
        if isinstance(command, SaveMember) and command.is_informed:
            self.informed = index
            if self.name:
                self.unconfirmed, self.boots = command.unconfirmed, command.boots
        if isinstance(command, SaveMember) and not (command.registry or command.forced):
            return Change()
        units = self.mirror(tickets, rows, index, command.at_usec)
        return Change(units=units if name == self.name else tuple(rows))

    def _change(self, command: SiteCommand, tickets: Tickets, rows: Rows) -> str:
        if isinstance(command, SetSite) and command.name:
            return self._join(command.name, decode_registry(command.registry), in_local_use(tickets, rows))
        if not self.name:
            return NO_SITE
        if isinstance(command, SaveMember):
            return self._save(command)
        if isinstance(command, ClaimMember):
            if command.owner != self.owner + 1:
                return _OTHER_OWNER
            self.owner, self.sequence = command.owner, 0
        elif isinstance(command, SetSite):
            for name in [ticket.name for ticket in self.registry.tickets]:
                if not is_unused(name, tickets, rows):
                    return f"units of the ticket '{name}' may run here; run: synodctl ticket standby {name}"
            self.leave()
        return ""

    def _join(self, name: str, registry: Registry, in_use: list[str]) -> str:
        if self.name:
            return f"this cluster is already the site '{self.name}'; see: synodctl list-sites"
        if registry.site(name) is None:
            return no_such_site(name)
        for ticket in registry.tickets:
            if ticket.name in in_use:
                advice = "revoke it first, and stop its units"
                return f"the sites share the ticket '{ticket.name}', which is in use here; {advice}"
        self.name, self.registry = name, registry
        return ""

    def leave(self) -> None:
        """Forget the registry and the member. The caller then calls mirror()."""
        self.name, self.registry, self.forced, self.reachable, self.writes = "", Registry(), {}, (), ()
        self.unconfirmed, self.boots, self.outages = (), (), ()
        self.owner += 1

    def _save(self, command: SaveMember) -> str:
        if (command.owner, command.sequence) != (self.owner, self.sequence + 1):
            return _OTHER_OWNER
        member, forced = self.member, self.forced | _decode_forced(command.forced)
        self.registry = decode_registry(command.registry) if command.registry else self.registry
        self.sequence, self.reachable, self.outages = command.sequence, command.reachable, command.outages
        self.writes = command.writes if command.is_compacted else self.writes + command.writes
        self.forced = {
            one.name: forced[one.name]
            for one in self.registry.tickets
            if one.settings.is_manual and one.name in forced and forced[one.name].supersedes(one.tenure)
        }
        if self.member != member:
            self.leave()
        return ""

    def mirror(self, tickets: Tickets, rows: Rows, index: int, at_usec: int) -> tuple[UnitName, ...]:
        """Make the cluster's shared tickets equal to the registry's, and return the affected units."""
        tenures = {ticket.name: self.tenure(ticket.name) for ticket in self.registry.tickets}
        numbers = [tenure.number for tenure in tenures.values()]
        self.last_tenure = max(self.last_tenure, self.registry.last_tenure, *numbers)
        # A lower number means that the ticket was deleted and created again.
        commands = [
            MirrorTicket(ticket=name, is_deleted=True, at_usec=at_usec)
            for name, known in tickets.items()
            if known.is_shared and (name not in tenures or tenures[name].number < known.tenure)
        ]
        for ticket in self.registry.tickets:
            tenure, settings = tenures[ticket.name], ticket.settings
            commands.append(
                MirrorTicket(
                    ticket=ticket.name,
                    holder=tenure.holder,
                    tenure=tenure.number,
                    at_usec=at_usec,
                    expiry_usec=0 if settings.is_manual else tenure.expiry_usec or settings.expiry_usec,
                    is_granted=(tenure.site, tenure.stage) == (self.name, Stage.HELD),
                    is_standby=tickets.get(ticket.name, Ticket()).is_standby,
                )
            )
        changes = [apply_shared_ticket(tickets, rows, {}, command, index) for command in commands]
        if not self.name:
            tickets.update({one.ticket: replace(tickets[one.ticket], was_shared=True) for one in commands})
        return tuple(dict.fromkeys(unit for change in changes for unit in change.units))

    def encode(self) -> tuple[object, ...]:
        """Return the table as values that MessagePack can encode, for a snapshot."""
        registry = encode_registry(self.registry) if self.name else b""
        forced = [encode_operation(ForceTenure(ticket=key, tenure=one)) for key, one in self.forced.items()]
        counters = self.last_tenure, self.informed, self.owner, self.sequence
        values = self.name, registry, forced, self.reachable, counters, self.writes
        outages = [(one.ticket, one.unit, one.text) for one in self.outages]
        since_level_2 = self.last_use, self.unconfirmed, self.boots, outages
        return (*values, *since_level_2) if any(since_level_2) else values


def decode_site_table(values: Any) -> SiteTable:
    """Decode the result of ``SiteTable.encode()``. Raises ValueError or TypeError."""
    name, registry, forced, reachable, (last_tenure, informed, owner, sequence), writes, *rest = values
    last_use, unconfirmed, boots, outages = rest or (0, (), (), ())
    return SiteTable(
        name=name,
        registry=decode_registry(registry) if name else Registry(),
        forced=_decode_forced(forced),
        reachable=reachable,
        last_tenure=last_tenure,
        owner=owner,
        sequence=sequence,
        writes=writes,
        informed=informed,
        last_use=last_use,
        unconfirmed=unconfirmed,
        boots=boots,
        outages=tuple(TicketOutage(ticket=ticket, unit=unit, text=text) for ticket, unit, text in outages),
    )


def _decode_forced(items: tuple[bytes, ...]) -> dict[str, Tenure]:
    return {one.ticket: one.tenure for one in map(decode_operation, items) if isinstance(one, ForceTenure)}
