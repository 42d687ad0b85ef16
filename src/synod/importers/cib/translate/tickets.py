# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates ticket constraints to Ticket= and LossPolicy=, and the state of tickets to commands."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from synod.base.ids import is_ticket_name
from synod.importers.cib.parse.constraints import Constraints
from synod.importers.cib.parse.document import Element
from synod.model.commands import TicketVerb


@dataclass(frozen=True, slots=True, kw_only=True)
class Needed:
    """A ticket, the units that need it, and the loss policy that applies when it is revoked."""

    ticket: str
    units: tuple[str, ...]
    policy: str


def read(constraints: Constraints, element: Element, units: Mapping[str, list[str]]) -> Needed | None:
    """Read a ticket constraint; return None if it cannot be translated, as when it names a role."""
    ticket, users = element.get("ticket") or "", constraints.users(element)
    found = dict.fromkeys(unit for name, _ in users for unit in units.get(name, ()))
    is_of_a_role = any((role or "started").casefold() != "started" for _, role in users)
    if not found or is_of_a_role or not is_ticket_name(ticket):
        return None
    policy = (element.get("loss-policy") or "stop").casefold()
    # For a resource without roles, "demote" means stop.
    return Needed(ticket=ticket, units=tuple(found), policy="stop" if policy == "demote" else policy)


def require(keys: dict[str, list[str]], needed: Needed) -> str:
    """Add a ticket to a unit's keys; return the loss-policy that could not be kept, or "".

    A unit has a single policy for all its tickets. If the policies differ, the strictest applies.
    """
    had_ticket, policy = "Ticket" in keys, keys.get("LossPolicy", ["stop"])[0]
    keys.setdefault("Ticket", []).append(needed.ticket)
    asked = [policy, needed.policy] if had_ticket else [needed.policy]
    kept = "fence" if "fence" in asked else "freeze" if set(asked) == {"freeze"} else "stop"
    keys["LossPolicy"] = [kept]
    if kept == "stop":
        del keys["LossPolicy"]
    # Pacemaker also fences after a revocation by hand, so "fence" is kept only in part.
    lost = [one for one in asked if one != kept or one == "fence"]
    return f"loss-policy={lost[-1]}" if lost else ""


def commands(constraints: Constraints) -> Iterator[str]:
    """Yield the commands that recreate the tickets' states. Standby comes first, so that no unit starts."""
    for name, (is_granted, is_standby) in constraints.granted.items():
        for verb, is_so in (TicketVerb.STANDBY, is_standby), (TicketVerb.GRANT, is_granted):
            if is_so and is_ticket_name(name):
                yield f"synodctl ticket {verb} {name}"
