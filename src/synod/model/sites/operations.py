# SPDX-License-Identifier: LGPL-2.1-or-later
"""Operations: the entries of the ticket registry's log. rules.py applies them.

A site that cannot read an operation falls silent, so the first new operation needs feature levels for the
registry.
"""

from dataclasses import dataclass
from typing import TypeAlias

from synod.model.attributes import Condition
from synod.model.sites.registry import Settings, Site, Tenure


@dataclass(frozen=True, slots=True, kw_only=True)
class AddSite:
    """Admits a site. It gets its vote when it has caught up."""

    site: Site


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribeSite:
    """Replaces the proposing site's CA and addresses."""

    site: str
    ca: bytes
    addresses: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveSite:
    """Begins the removal of a site that holds no ticket."""

    site: str


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateTicket:
    """Creates a ticket. No site gets it before an administrator grants it."""

    ticket: str
    settings: Settings = Settings()  # noqa: RUF009 (immutable)


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeTicket:
    """Changes the settings that are not None. A new expiry applies from the next tenure on."""

    ticket: str
    expiry_usec: int | None = None
    acquire_after_usec: int | None = None
    preferred: tuple[str, ...] | None = None
    conditions: tuple[Condition, ...] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteTicket:
    """Deletes a ticket that no site holds."""

    ticket: str


@dataclass(frozen=True, slots=True, kw_only=True)
class GrantTicket:
    """Grants a ticket that no site holds. In a request, an empty ``site`` is the requesting site."""

    ticket: str
    site: str = ""
    is_forced: bool = False
    """In a request: the administrator confirms that no other site runs the units of this manual ticket."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveTicket:
    """Asks the holder to release a ticket to a site. In a request, an empty ``site`` is the best other."""

    ticket: str
    site: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevokeTicket:
    """Asks the holder to release a ticket to no site."""

    ticket: str
    is_forced: bool = False
    """As for GrantTicket."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Renew:
    """Renews all tickets of the proposing site."""

    hardware_wait_usec: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseTicket:
    """The holder reports that the units of a releasing tenure are down.

    Unless the ticket was revoked, the next tenure begins: at the move's target if ``ready`` names it, and
    otherwise at the holder again.
    """

    ticket: str
    tenure: int
    ready: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpireTicket:
    """Ends a tenure whose last renewal is still the entry ``renewal``.

    The proposing site acquires the ticket, unless ``is_revoked``.
    """

    ticket: str
    renewal: int
    is_revoked: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ForceTenure:
    """Records what an administrator has forced at one site, unless the manual ticket has a later tenure."""

    ticket: str
    tenure: Tenure


SiteOperation: TypeAlias = AddSite | DescribeSite | RemoveSite
TenureOperation: TypeAlias = GrantTicket | MoveTicket | RevokeTicket
Requested: TypeAlias = SiteOperation | CreateTicket | ChangeTicket | DeleteTicket | TenureOperation
"""The operations that a client may request. A site's leader proposes the others by itself."""
Operation: TypeAlias = Requested | Renew | ReleaseTicket | ExpireTicket | ForceTenure
