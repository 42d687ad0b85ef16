# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of the ticket registry: its sites, and its tickets with their settings and tenures.

The registry is small and immutable. rules.py derives the next registry from an operation.
"""

from dataclasses import dataclass, replace
from enum import IntEnum, StrEnum
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC
from synod.model.attributes import Condition

EXPIRY_USEC: Final = 60 * USEC_PER_SEC
"""The default expiry: units outlast an outage of the wide-area links of about half a minute."""


class SiteState(StrEnum):
    """A site's membership. It only ever changes to a later state."""

    JOINING = "joining"
    VOTING = "voting"
    LEAVING = "leaving"


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """A cluster that is a member of the registry."""

    name: str
    is_arbitrator: bool = False
    ca: bytes = b""
    """The certificate of the cluster's CA, which the other sites pin."""
    addresses: tuple[str, ...] = ()
    state: SiteState = SiteState.JOINING
    joined: int = 0
    """The index of the entry that added the site; 0 for the founder."""
    hardware_wait_usec: int = 0
    """The wait for hardware watchdogs that its last renewal has stated (docs/safety.md, 3.12)."""

    @property
    def member(self) -> NodeName:
        """The site's name in Raft. A site that joins again has lost its votes, and is a new member."""
        return NodeName(f"{self.name}/{self.joined}")


def site_of(member: NodeName) -> str:
    """Return the name of the site that has, or had, this name in Raft."""
    return member.partition("/")[0]


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The settings of a ticket. They exist in the registry only, so they cannot differ between sites."""

    expiry_usec: int = EXPIRY_USEC
    acquire_after_usec: int = 0
    """The additional wait before another site acquires an expired ticket."""
    preferred: tuple[str, ...] = ()
    """The sites that get the ticket first, in this order. The others follow by name."""
    is_manual: bool = False
    """Whether the ticket never expires, so that only an administrator moves it."""
    conditions: tuple[Condition, ...] = ()
    """A site gets the ticket only while one of its online nodes meets all of these."""


class Stage(IntEnum):
    """The progress of a tenure. It only ever increases."""

    HELD = 0
    RELEASING = 1
    """The holder stops the ticket's units, and keeps renewing until they are down."""
    ENDED = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Tenure:
    """The time from a grant of a ticket to a site until its release or its expiry."""

    number: int = 0
    """The fencing token. It is above the number of every earlier tenure of a ticket of this name."""
    site: str = ""
    stage: Stage = Stage.ENDED
    expiry_usec: int = 0
    """The ticket's expiry when the tenure began; 0 for a manual ticket."""
    target: str = ""
    """While RELEASING: the site that is to get the ticket; empty after a revocation."""

    @property
    def holder(self) -> str:
        """The site at which the ticket's units may be running, or ""."""
        return "" if self.stage is Stage.ENDED else self.site

    @property
    def is_revoked(self) -> bool:
        """Whether no tenure is to follow this one."""
        return self.stage is not Stage.HELD and not self.target

    def supersedes(self, other: "Tenure") -> bool:
        """Whether this is a later tenure than ``other``, or a later stage of it."""
        return (self.number, self.stage) > (other.number, other.stage)


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedTicket:
    """A ticket that at most one site holds."""

    name: str
    settings: Settings
    tenure: Tenure = Tenure()
    renewal: int = 0
    """The index of the entry that last renewed or began the tenure."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Registry:
    """The result of applying the registry's entries up to ``index``. Sites and tickets are sorted."""

    id: str = ""
    index: int = 0
    revision: int = 0
    """The index of the last entry that was neither refused nor a renewal."""
    last_tenure: int = 0
    sites: tuple[Site, ...] = ()
    tickets: tuple[SharedTicket, ...] = ()

    def site(self, name: str) -> Site | None:
        """Return the site of this name, or None."""
        return next((site for site in self.sites if site.name == name), None)

    def ticket(self, name: str) -> SharedTicket | None:
        """Return the ticket of this name, or None."""
        return next((ticket for ticket in self.tickets if ticket.name == name), None)

    def candidates(self, ticket: SharedTicket) -> list[str]:
        """List the sites that may hold tickets, in the order in which this ticket prefers them."""
        names = [site.name for site in self.sites if not self.unfitness(site.name)]
        return [name for name in dict.fromkeys([*ticket.settings.preferred, *names]) if name in names]

    def unfitness(self, name: str) -> str:
        """Return why a site may hold no ticket, or ""."""
        site = self.site(name)
        if site is None:
            return no_such_site(name)
        if site.is_arbitrator:
            return f"'{name}' is an arbitrator, which holds no tickets; name another site"
        return f"the site '{name}' is leaving; name another site" if site.state is SiteState.LEAVING else ""

    def with_site(self, site: Site) -> "Registry":
        """Return the registry with a site added or replaced."""
        sites = {one.name: one for one in self.sites} | {site.name: site}
        return replace(self, sites=tuple(sites[name] for name in sorted(sites)))

    def with_ticket(self, ticket: SharedTicket) -> "Registry":
        """Return the registry with a ticket added or replaced."""
        tickets = {one.name: one for one in self.tickets} | {ticket.name: ticket}
        last = max(self.last_tenure, ticket.tenure.number)
        return replace(self, tickets=tuple(tickets[name] for name in sorted(tickets)), last_tenure=last)


def no_such_site(name: str) -> str:
    """Return the refusal for an unknown site."""
    return f"there is no site '{name}'; see: synodctl list-sites"


def no_such_ticket(name: str) -> str:
    """Return the refusal for a ticket that the registry lacks."""
    return f"the sites share no ticket '{name}'; create it with: synodctl ticket create {name}"
