# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates ticket constraints to Ticket= and LossPolicy=, and the state of tickets to commands."""

from typing import Final

from synod.base.ids import is_ticket_name
from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import ROLES
from synod.importers.cib.parse.rules import is_true
from synod.importers.cib.translate.translation import Translation
from synod.model.commands import TicketVerb
from synod.planner.core.facts import Role

_OF_BOOTH: Final = ("booth-cfg-name", "owner", "expires")
"""The attributes that booth adds to the state of its tickets."""


def translate_tickets(loaded: Loaded, of_booth: list[str], result: Translation) -> None:
    """Translate all ticket constraints, and add the commands that recreate the states of the tickets.

    ``of_booth`` has the tickets in booth.conf.
    """
    result.shared_tickets = list(of_booth)
    for element in loaded.constraint_elements("rsc_ticket"):
        for name, word in loaded.constraints.users(element):
            is_role = ROLES.get((word or "").casefold()) is Role.PROMOTED and name in result.primaries
            units = result.of(name, Role.PROMOTED if is_role else Role.UNKNOWN)
            policy = (element.get("loss-policy") or "").casefold()
            stops_all = is_role and (
                policy == "stop" or (policy == "fence" and not loaded.options.tunables.fences)
            )
            for unit in (*units, *(result.of(name) if stops_all else ())):
                _require(element, unit, result)
    for state in (one for section in loaded.status.all("tickets") for one in section.all("ticket_state")):
        if state.id in of_booth:
            continue
        if any(map(state.get, _OF_BOOTH)):
            # A local grant never expires, so this site would keep its units when booth moves the ticket.
            hint = "booth manages it, so it is not granted here; share it as in synod-sites(7)"
            result.shared_tickets.append(state.id)
            result.leave(state, f"ticket {state.id}", hint)
            continue
        # Standby comes first, so that no unit starts.
        for verb, attribute in (TicketVerb.STANDBY, "standby"), (TicketVerb.GRANT, "granted"):
            if is_true(state.get(attribute)) and is_ticket_name(state.id):
                result.commands.append(f"synodctl ticket {verb} {state.id}")


def _require(element: Element, unit: str, result: Translation) -> None:
    """Add a ticket to a unit. A unit has a single policy for all its tickets, so the strictest applies."""
    ticket, keys, what = element.get("ticket") or "", result.units[unit], f"ticket {element.id}"
    if not is_ticket_name(ticket):
        result.leave(element, what, "the ticket's name is invalid, so add Ticket= with another name", [unit])
        return
    # To demote a resource is to stop the unit of its role.
    policy = (element.get("loss-policy") or "stop").casefold().replace("demote", "stop")
    asked = [*keys.pop("LossPolicy", ["stop"]), policy] if "Ticket" in keys else [policy]
    kept = "fence" if "fence" in asked else "freeze" if set(asked) == {"freeze"} else "stop"
    result.tick(element)
    result.say(unit, "Ticket", ticket)
    if kept != "stop":
        result.say(unit, "LossPolicy", kept)
    hint = "the units are stopped"
    if policy == "fence":
        hint += "; their nodes are reset only if the ticket expires or a stop fails"
        result.say(unit, "OnStopFailure", "fence")
    # Pacemaker also fences after a revocation by hand, so "fence" is kept only in part.
    if lost := [one for one in asked if one != kept or one == "fence"]:
        result.drop(element, f"{what}: loss-policy={lost[-1]}", hint)
