# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands for pushes of unit files between sites (synod-sites(7)).

Invariant 1: a push is recorded only while its publisher holds each of its tickets, in the stated tenure.
Invariant 2: the push of another site also needs a subscription, and must be later than the last one.
Invariant 3: a push changes all of its files or none, and never a site's own file.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName
from synod.model.files.names import is_site_file
from synod.model.files.store import FILES_MAX, FileChange, FileStore, SetFiles

ALL_TICKETS: Final = "*"
VERSIONS_MAX: Final = FILES_MAX + 500
"""How many file versions a site remembers for a ticket: the current ones, and at least 500 older ones."""

Holders = Mapping[str, tuple[str, int]]
"""Ticket -> the site that holds it, and the number of the tenure."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Subscribe:
    """Sets the tickets for which this site takes the pushes of another site."""

    TAG = 131
    LEVEL = 1

    site: str
    authority: str
    """The fingerprint of that site's CA. Another cluster that takes the name inherits no subscription."""
    tickets: tuple[str, ...]
    """Names, or ALL_TICKETS. An empty tuple ends the subscription."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PushedTicket:
    """A ticket of a push."""

    name: str
    tenure: int
    versions: tuple[bytes, ...]
    """Hashes of the ticket's files that the publisher has sent or received so far, the newest first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordPush:
    """Records a push: at the publisher before it is sent, and at the receiver together with its changes."""

    TAG = 132
    LEVEL = 1

    publisher: str
    serial: int
    """The index of the publisher's log at which it read the files."""
    tickets: tuple[PushedTicket, ...]
    revision: int
    """The revision of this site's files against which the push was checked."""
    changes: tuple[FileChange, ...] = ()


PushCommand = Subscribe | RecordPush


def apply_push(
    store: FileStore, command: PushCommand, me: str, holders: Holders, nodes: Iterable[NodeName], index: int
) -> str:
    """Apply a command at the site ``me``, whose ``nodes`` get files. Return why it is refused, or ""."""
    if isinstance(command, Subscribe):
        store.subscriptions.pop(command.site, None)
        if command.tickets:
            store.subscriptions[command.site] = (command.authority, command.tickets)
        return ""
    if refusal := push_refusal(store, command, me, holders):
        return refusal
    if command.changes and (refusal := store.apply(SetFiles(changes=command.changes), nodes, index)):
        return refusal
    for ticket in command.tickets:
        store.last_pushes[ticket.name] = (command.publisher, ticket.tenure, command.serial)
        store.versions[ticket.name] = ticket.versions[:VERSIONS_MAX]
    return ""


def push_refusal(store: FileStore, push: RecordPush, me: str, holders: Holders) -> str:
    """Return why the site ``me`` cannot record a push, or ""."""
    site = push.publisher
    for ticket in push.tickets:
        holder, tenure = holders.get(ticket.name, ("", 0))
        if holder != site:
            return f"only the holder of '{ticket.name}' may push, which is {holder or 'no site'}, not {site}"
        if tenure != ticket.tenure:
            return f"the push is from tenure {ticket.tenure} of '{ticket.name}', not {tenure}; push again"
        if site == me:
            continue
        if {ticket.name, ALL_TICKETS}.isdisjoint(store.subscriptions.get(site, ("", ()))[1]):
            return f"{me} has no subscription to '{ticket.name}' of {site}; see: synodctl site subscribe"
        last = store.last_pushes.get(ticket.name, ("", 0, 0))
        if last[:2] == (site, tenure) and last[2] >= push.serial:
            return f"{me} has already taken this push of '{ticket.name}', or a later one"
    if not push.tickets:
        return "the push names no ticket"
    if own := [change.name for change in push.changes if is_site_file(change.name)]:
        return f"'{own[0]}' is for a site's own values, and cannot be pushed"
    return "" if push.revision == store.revision else f"the files of {me} have just changed; push again"
