# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands about a shared ticket in a cluster's own log. model/tickets.py applies them."""

from dataclasses import dataclass

from synod.base.ids import NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class MirrorTicket:
    """Copies a ticket from the ticket registry. ``Ticket`` describes the fields."""

    ticket: str
    holder: str = ""
    tenure: int = 0
    expiry_usec: int = 0
    is_granted: bool = False
    is_standby: bool = False
    at_usec: int = 0
    is_deleted: bool = False
    """Whether the ticket is no longer shared. It becomes a local ticket that is not granted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UseTicket:
    """Records that a node may run units of a shared ticket, or the proof that it runs none."""

    ticket: str
    node: NodeName
    is_used: bool
    since: int
    """The node's ``NodeRow.since``. The command of an earlier agent must not take effect late."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeclineTicket:
    """Records that a node cannot hold leases of an expiring ticket, or that it can again."""

    ticket: str
    node: NodeName
    is_declined: bool
