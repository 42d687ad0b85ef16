# SPDX-License-Identifier: LGPL-2.1-or-later
"""The faults and operations that a fuzz run of sites injects, in addition to those of simtest.faults."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from simtest import faults
from simtest.sites.convergence import administer, converge, repair
from simtest.sites.world import ARBITRATOR, SiteWorld, require
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.protocol.requests import PauseAll, RegistryRequest, TicketRequest
from synod.model.commands import TicketVerb
from synod.model.sites.operations import GrantTicket, MoveTicket, Requested, RevokeTicket
from synod.model.sites.registry import site_of
from synod.sim.clock import Rng


class Target(Enum):
    """How a fault chooses its site when it is injected."""

    HOLDER = auto()
    REGISTRY_LEADER = auto()
    ANY = auto()


@dataclass(frozen=True, slots=True)
class SiteFault:
    """A fault or operation in a schedule. ``amount``, from 0 to 999, decides all further choices."""

    after_usec: int
    name: str
    target: Target
    ticket: str
    unit: UnitName
    amount: int


_Injector = Callable[[SiteWorld, str, SiteFault], object]
OUTAGE_USEC: Final = 30 * USEC_PER_SEC
"""Long enough for a node without a quorum to stop its units, and for a site to boot and start them."""
EVERYWHERE: Final = "all "
"""Before the name of a cluster's fault: it affects every node of the site at once."""


def do(world: SiteWorld, fault: SiteFault) -> None:
    """Inject one fault."""
    site = Rng("site", fault.amount).pick(list(world.sites))
    if fault.target is Target.HOLDER:
        site = world.last_holder(fault.ticket)
    elif fault.target is Target.REGISTRY_LEADER:
        site = site_of(world.votes.leader)
    if world.say is not None:
        world.say(f"at {site}: {fault}")
    _INJECTORS.get(fault.name, _within_cluster)(world, site, fault)


def _within_cluster(world: SiteWorld, site: str, fault: SiteFault) -> None:
    rng, names = Rng("node", fault.amount), list(world[site].machines)
    kind = fault.name.removeprefix(EVERYWHERE)
    for node in [rng.pick(names)] if kind == fault.name else names:
        faults.do(world[site], faults.Fault(0, kind, node, fault.unit, rng.pick(names), fault.amount))


def _other(world: SiteWorld, site: str, fault: SiteFault) -> str:
    return Rng("other", fault.amount).pick([name for name in world.sites if name != site])


def _repair(world: SiteWorld, site: str, fault: SiteFault) -> None:
    repair(world)
    administer(world)


def _freeze_site(world: SiteWorld, site: str, fault: SiteFault) -> None:
    """Freeze every agent for up to 20 s, as if PID 1 did not restart a hung agent."""
    for machine in world[site].machines.values():
        if machine.agent is not None and not machine.agent.is_frozen:
            machine.agent.freeze()
            world.clock.after(20 * fault.amount * USEC_PER_MSEC, machine.agent.thaw)


def _force_takeover(world: SiteWorld, site: str, fault: SiteFault) -> None:
    """Let the holder of a manual ticket lose power, force the ticket elsewhere, and boot the holder.

    Its links stay cut. The administrator is careful: the force waits until the successor knows the last
    tenure, and nothing else happens meanwhile. Some nodes of the holder may keep their power, if they run no
    unit of the ticket once they have lost the quorum.
    """
    name, holder = fault.ticket, world.last_holder(fault.ticket)
    ticket = world.state(holder).sites.registry.ticket(name)
    if ticket is None or not ticket.settings.is_manual:
        return
    converge(world, rest_usec=0)
    holder = world.last_holder(name)
    successor = next(one for one in world.sites if one not in (holder, ARBITRATOR))
    machines = list(world[holder].machines.values())
    spared = machines[fault.amount % len(machines)] if len(machines) > 2 and fault.amount % 2 else None
    world.network.isolate(holder)
    for machine in machines:
        if machine is not spared:
            machine.power_cut()
    world.run(OUTAGE_USEC)
    if spared is not None and world.tickets.runs_on(spared.name, name):
        spared.power_cut()
    require(world.ask(successor, GrantTicket(ticket=name, is_forced=True)))
    world.power_on(holder)
    world.run(OUTAGE_USEC)


def _restart_agents(world: SiteWorld, site: str, fault: SiteFault) -> None:
    """Restart every agent, as an upgrade does. In half of the cases, no new agent starts."""
    for machine in world[site].machines.values():
        if not machine.is_going_down:
            machine.stop_agent(is_restart=True)
            machine.is_agent_wanted = fault.amount < 500


def _degrade_links(world: SiteWorld, site: str, fault: SiteFault) -> None:
    world.network.loss_chance = world.network.repeat_chance = (0.0, 0.05, 0.3)[fault.amount % 3]
    world.network.delay_usec = (1, 25, 200, 900)[fault.amount // 3 % 4] * USEC_PER_MSEC


def _ask(operation: Callable[[str], Requested]) -> _Injector:
    return lambda world, site, fault: world.submit(site, RegistryRequest(operation=operation(fault.ticket)))


def _set_ticket(verb: TicketVerb) -> _Injector:
    return lambda world, site, fault: world.submit(site, TicketRequest(ticket=fault.ticket, verb=verb))


_INJECTORS: Final[dict[str, _Injector]] = {
    "lose site": lambda world, site, fault: world.power_cut(site),
    "force takeover": _force_takeover,
    "lose arbitrator": lambda world, site, fault: world.power_cut(ARBITRATOR),
    "isolate site": lambda world, site, fault: world.network.isolate(site),
    "cut sites": lambda world, site, fault: world.network.cut(site, _other(world, site, fault)),
    "cut one way": lambda world, site, fault: world.network.cut_one_way(_other(world, site, fault), site),
    "degrade links": _degrade_links,
    "freeze site": _freeze_site,
    "restart agents": _restart_agents,
    "repair": _repair,
    "pause": lambda world, site, fault: world.submit(site, PauseAll(is_paused=True)),
    "resume": lambda world, site, fault: world.submit(site, PauseAll(is_paused=False)),
    "move ticket": _ask(lambda ticket: MoveTicket(ticket=ticket)),
    "revoke": _ask(lambda ticket: RevokeTicket(ticket=ticket)),
    "grant": _ask(lambda ticket: GrantTicket(ticket=ticket)),
    "standby": _set_ticket(TicketVerb.STANDBY),
    "activate": _set_ticket(TicketVerb.ACTIVATE),
}
