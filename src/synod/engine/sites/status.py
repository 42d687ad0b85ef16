# SPDX-License-Identifier: LGPL-2.1-or-later
"""Describes the sites and the shared tickets, as this cluster's leader has last saved them."""

from synod.api.replies import LocalTicket, SharedTicket, SiteInfo, TicketBounds, TicketInfo
from synod.engine.sites.ticket_timing import kill_age, reset_age, stop_age, takeover_usec
from synod.model.sites.registry import Stage
from synod.model.state import ClusterState
from synod.model.tickets import Ticket


def list_sites(state: ClusterState, *, is_quorate: bool = True) -> list[SiteInfo]:
    """Describe every site, sorted by name. The list is empty if the cluster is no site."""
    table = state.sites
    sites: list[SiteInfo] = [
        {
            "site": site.name,
            "role": "arbitrator" if site.is_arbitrator else "site",
            "state": site.state.value,
            "local": site.name == table.name,
            "reachable": site.name == table.name or (site.name in table.reachable if is_quorate else None),
            "tickets": [one.name for one in table.registry.tickets if table.holder(one.name) == site.name],
        }
        for site in table.registry.sites
    ]
    for site in sites if is_quorate else ():
        if outages := [one.text for one in table.outages if one.ticket in site["tickets"]]:
            site["outages"] = outages
    return sites


def site_warnings(state: ClusterState) -> list[str]:
    """Describe the unreachable sites. The result is outdated while this cluster has no quorum."""
    table, sites = state.sites, state.sites.registry.sites
    absent = [site for site in sites if site.name != table.name and site.name not in table.reachable]
    found = [f"the site '{site.name}' is unreachable" for site in absent]
    if absent and not table.reaches_majority:
        found.append("this site reaches no majority of the sites, and cannot renew or acquire tickets")
    return found


def describe_ticket(state: ClusterState, name: str, units: list[str], *, is_quorate: bool) -> TicketInfo:
    """Describe a ticket that ``units`` need; a shared one with its tenure and its settings."""
    own = state.tickets.get(name, Ticket())
    local: LocalTicket = {
        "ticket": name,
        "state": own.state,
        "since": own.since_usec or None,
        "units": units,
    }
    ticket, tenure = state.sites.registry.ticket(name), state.sites.tenure(name)
    if ticket is None:
        return local
    settings = ticket.settings
    shared: SharedTicket = {
        **local,
        "holder": tenure.holder or None,
        "tenure": tenure.number or None,
        "releasing": tenure.stage is Stage.RELEASING,
        "target": tenure.target or None,
        "current": is_quorate and state.sites.reaches_majority,
        "standby": state.tickets[name].is_standby,
        "manual": settings.is_manual,
        "expiry": None if settings.is_manual else settings.expiry_usec,
        "acquire_after": settings.acquire_after_usec,
        "preferred": list(settings.preferred),
        "conditions": [str(condition) for condition in settings.conditions],
        "bounds": _bounds(state, name, settings.acquire_after_usec),
    }
    return shared


def _bounds(state: ClusterState, name: str, acquire_after_usec: int) -> TicketBounds | None:
    """Return the times from the holder's last renewal, in microseconds; None for a manual ticket."""
    ticket = state.tickets.get(name)
    if ticket is None or not ticket.expiry_usec:
        return None
    expiry, holder = ticket.expiry_usec, state.sites.registry.site(ticket.holder)
    hardware_wait = holder.hardware_wait_usec if holder else 0
    return {
        "stop_usec": stop_age(expiry),
        "kill_usec": kill_age(expiry),
        "reset_usec": reset_age(expiry),
        "takeover_usec": takeover_usec(expiry, hardware_wait) + acquire_after_usec,
    }
