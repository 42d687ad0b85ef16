# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tickets of a Pacemaker configuration as Ticket= and LossPolicy=, and their state as commands."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from synod.base.ids import is_ticket_name
from synod.importers.cib.parse.constraints import Constraints
from synod.importers.cib.parse.document import Element
from synod.model.commands import TicketVerb


@dataclass(frozen=True, slots=True, kw_only=True)
class Needed:
    """A ticket, the units that need it, and what is done when it is revoked."""

    ticket: str
    units: tuple[str, ...]
    policy: str


def read(constraints: Constraints, element: Element, units: Mapping[str, list[str]]) -> Needed | None:
    """Read a constraint; None when it has no counterpart, as where only a role needs the ticket."""
    ticket, users = element.get("ticket") or "", constraints.users(element)
    found = dict.fromkeys(unit for name, _ in users for unit in units.get(name, ()))
    is_of_a_role = any((role or "started").casefold() != "started" for _, role in users)
    if not found or is_of_a_role or not is_ticket_name(ticket):
        return None
    policy = (element.get("loss-policy") or "stop").casefold()
    # What has no role is stopped by "demote" as well.
    return Needed(ticket=ticket, units=tuple(found), policy="stop" if policy == "demote" else policy)


def require(keys: dict[str, list[str]], needed: Needed) -> str:
    """Add a ticket to the keys of a unit; return what policy is lost.

    A unit has one policy for all its tickets: the one that stops it, if they differ.
    """
    had_ticket, policy = "Ticket" in keys, keys.get("LossPolicy", ["stop"])[0]
    keys.setdefault("Ticket", []).append(needed.ticket)
    if needed.policy == "freeze" and not had_ticket:
        keys["LossPolicy"] = ["freeze"]
        return ""
    if policy == "freeze" and needed.policy != "freeze":
        del keys["LossPolicy"]
        return "loss-policy=freeze"
    return "" if needed.policy == policy else f"loss-policy={needed.policy}"


def commands(constraints: Constraints) -> Iterator[str]:
    """Yield what gives the tickets the state that they have; on standby first, so that nothing starts."""
    for name, (is_granted, is_standby) in constraints.granted.items():
        for verb, is_so in (TicketVerb.STANDBY, is_standby), (TicketVerb.GRANT, is_granted):
            if is_so and is_ticket_name(name):
                yield f"synodctl ticket {verb} {name}"
