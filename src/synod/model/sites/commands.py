# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands of a cluster's own log that concern the ticket registry; see local_site/table.py.

Registries and operations are carried as bytes (encoding.py), in the form in which sites exchange them.
"""

from dataclasses import dataclass
from typing import TypeAlias

from synod.base.exits import ExitStatus


@dataclass(frozen=True, slots=True, kw_only=True)
class SetSite:
    """Makes the cluster the site ``name`` of a registry that lists it. An empty name ends that."""

    name: str
    registry: bytes = b""
    at_usec: int = 0
    """The time in microseconds since 1970. For display only."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AskRegistry:
    """Passes an administrator's operation to the leader. It changes no state."""

    operation: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimMember:
    """Takes over the site's Raft member. Refused unless ``owner`` is the current owner's number plus 1."""

    owner: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The result of the AskRegistry at the index ``request``."""

    request: int
    status: ExitStatus
    text: str = ""
    site: str = ""
    """The site that is to get the ticket, after a grant or a move."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveMember:
    """Stores the output of the site's member, if this is the next command of the current owner."""

    owner: int
    sequence: int
    writes: tuple[bytes, ...] = ()
    """Raft's writes, which only engine/sites/storage.py reads."""
    is_compacted: bool = False
    """Whether ``writes`` replace all earlier writes."""
    registry: bytes = b""
    """The registry as the member has applied it; empty if there were only renewals."""
    forced: tuple[bytes, ...] = ()
    """ForceTenure operations that take effect at this site at once."""
    reachable: tuple[str, ...] = ()
    answers: tuple[Answer, ...] = ()
    at_usec: int = 0
    """The time in microseconds since 1970. For display only."""
    is_informed: bool = False
    """Whether the owner has caught up with the other sites, or has given up waiting for them."""


SiteCommand: TypeAlias = SetSite | AskRegistry | ClaimMember | SaveMember
