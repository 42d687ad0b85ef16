# SPDX-License-Identifier: LGPL-2.1-or-later
"""S4: when the faults have ended, one site holds each ticket and runs its units.

The administrator repairs machines and links, and undoes pauses, standbys and revocations. The administrator
starts no unit, and moves no ticket.
"""

from collections.abc import Iterator
from typing import Final

from simtest.convergence import bring_up_nodes, divergence, repair_all
from simtest.core.violation import StuckError
from simtest.sites.network import DELAY_USEC
from simtest.sites.world import SiteWorld
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.protocol.requests import RegistryRequest, TicketRequest
from synod.model.commands import TicketVerb
from synod.model.sites.operations import GrantTicket
from synod.model.sites.registry import Stage

CONVERGENCE_USEC: Final = 150 * USEC_PER_SEC
"""Long enough for a frozen site to continue, and for an expiry, a takeover and slow stops after that."""
REST_USEC: Final = 8 * USEC_PER_SEC
"""With the shortest expiry, units stop within this time unless their ticket is renewed."""
POLL_USEC: Final = 370 * USEC_PER_MSEC
"""No divisor of the interval of renewals, during which a cluster is busy."""


def converge(world: SiteWorld, *, rest_usec: int = REST_USEC) -> None:
    """Repair everything, and require that S4 then holds for ``rest_usec``; else raise StuckError."""
    repair(world)
    until, since = world.clock.now + CONVERGENCE_USEC, world.clock.now
    while True:
        administer(world)
        world.run(POLL_USEC)
        if reasons := [reason for site in world.sites for reason in _problems(world, site)]:
            since = world.clock.now
        elif since + rest_usec <= world.clock.now:
            reasons = [reason for cluster in world.sites.values() for reason in divergence(cluster)]
            if not reasons:
                return
        if reasons and world.clock.now >= until:
            raise StuckError(f"S4 convergence: {'; '.join(reasons)}")


def repair(world: SiteWorld) -> None:
    """Repair the links and the devices."""
    world.network.heal_all()
    world.network.loss_chance, world.network.repeat_chance, world.network.delay_usec = 0.0, 0.0, DELAY_USEC
    for cluster in world.sites.values():
        repair_all(cluster)


def administer(world: SiteWorld) -> None:
    """Start machines and agents, and ask each working site to undo what keeps units from running."""
    for site, cluster in world.sites.items():
        bring_up_nodes(cluster)
        for name, ticket in list(world.state(site).tickets.items()) if cluster.leader() else []:
            if ticket.is_standby:
                world.submit(site, TicketRequest(ticket=name, verb=TicketVerb.ACTIVATE))
            elif not ticket.holder and site == world.last_holder(name):
                world.submit(site, RegistryRequest(operation=GrantTicket(ticket=name), is_waiting=False))


def _problems(world: SiteWorld, site: str) -> Iterator[str]:
    state, cluster = world.state(site), world[site]
    for name, holders in world.tickets.holders.items():
        tenure = state.sites.tenure(name)
        if (tenure.number, tenure.stage) != (max(holders), Stage.HELD):
            yield f"{site} knows {name} as {tenure}"
    for unit, spec in cluster.specs.items():
        is_due = all(world.last_holder(name) == site for name in spec.tickets)
        is_due = is_due and all(world.last_holder(name) != site for name in spec.absent_tickets)
        if bool(cluster.active(unit)) != is_due:
            yield f"{unit} is {'down' if is_due else 'up'} at {site}"
