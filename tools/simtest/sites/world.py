# SPDX-License-Identifier: LGPL-2.1-or-later
"""Several clusters on one virtual clock, with the commands that tests run on them.

Each site is a CheckedWorld with its own checkers. The clocks of all machines differ by hours.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from hashlib import sha256
from typing import Final

from simtest.core.violation import StuckError
from simtest.sites.checks import TicketChecker, VoteChecker
from simtest.sites.network import WideArea
from simtest.world import Call, CheckedWorld
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC
from synod.engine.node import Node
from synod.engine.protocol.requests import InitSites, JoinSites, RegistryRequest, Request
from synod.model.sites.encoding import encode_registry
from synod.model.sites.operations import AddSite, Requested
from synod.model.sites.registry import Site, SiteState
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.sim.clock import DRIFT_PPM_MAX, Clock, Rng
from synod.sim.machine.machine import Machine, MakeNode

ARBITRATOR: Final = "arbitrator"
"""The site of this name joins as an arbitrator, and has no units."""
LAYOUT: Final[Mapping[str, str]] = {"north": "abc", "south": "def", ARBITRATOR: "z"}
"""The nodes of each site, a letter each. No two sites have a node of the same name."""
OFFSET_USEC_MAX: Final = 12 * 3600 * USEC_PER_SEC


class SiteWorld:
    """Simulated sites, the links between them, and the checkers that span them."""

    def __init__(
        self,
        seed: object = 0,
        layout: Mapping[str, str] = LAYOUT,
        specs: Iterable[UnitSpec] = (),
        *,
        make_node: MakeNode = Node,
    ) -> None:
        self.seed = seed
        self.clock = Clock()
        self.sites: dict[str, CheckedWorld] = {}
        rng, specs = Rng("sites", seed), tuple(specs)
        self.network = WideArea(self.clock, rng.fork("network"), self.sites)
        self.tickets = TicketChecker({NodeName(node): name for name in layout for node in layout[name]})
        self.votes = VoteChecker()
        ppm = rng.pick((-DRIFT_PPM_MAX, DRIFT_PPM_MAX))
        for name, nodes in layout.items():
            world = self.sites[name] = CheckedWorld(
                f"{seed}-{name}",
                nodes,
                () if name == ARBITRATOR else specs,
                make_node=make_node,
                clock=self.clock,
                checkers=(self.tickets, self.votes),
            )
            ppm = -ppm  # the worst case is a slow holder and a fast successor
            for machine in world.machines.values():
                machine.drift(self.clock, ppm if rng.chance(0.8) else -ppm, rng.below(OFFSET_USEC_MAX))
                machine.send_to_site = partial(self.network.send, name, machine)
        self._first = next(iter(self.sites.values()))

    def __getitem__(self, site: str) -> CheckedWorld:
        return self.sites[site]

    # Time

    def run(self, usec: int) -> None:
        """Advance the time of all sites by ``usec`` microseconds."""
        self._first.run(usec)

    def run_until(self, condition: Callable[[], bool], what: str, usec: int = 60 * USEC_PER_SEC) -> None:
        """Advance the time until a condition holds; raise StuckError, naming ``what``, after ``usec``."""
        self._first.run_until(condition, what, usec)

    # Commands

    def form(self, joiners: Iterable[str] | None = None) -> None:
        """Form every cluster, found the registry at the first, and let ``joiners`` or all others join."""
        for world in self.sites.values():
            world.form()
        first, *others = self.sites
        require(self.synodctl(first, InitSites(site=_described(first))))
        for name in others if joiners is None else joiners:
            require(self.join(name, first))

    def join(self, name: str, by: str) -> Call:
        """Let a cluster join through the site ``by``, and return the last request that was made."""
        call = self.ask(by, AddSite(site=_described(name)))
        if call.status == 0:
            registry = encode_registry(self.state(by).sites.registry)
            call = self.synodctl(name, JoinSites(name=name, registry=registry))
        if call.status == 0:
            self.run_until(lambda: self._knows_voter(by, name), f"{by} knows that {name} votes")
        return call

    def _knows_voter(self, site: str, other: str) -> bool:
        known = self.state(site).sites.registry.site(other)
        return known is not None and known.state is SiteState.VOTING

    def submit(self, site: str, request: Request) -> Call:
        """Send a request to a node of a site, without waiting for the reply."""
        return self[site].synodctl(self.contact(site).name, request)

    def synodctl(self, site: str, request: Request) -> Call:
        """Send a request to a node of a site, and wait for the reply."""
        return self[site].wait(self.submit(site, request))

    def ask(self, site: str, operation: Requested) -> Call:
        """Request an operation of the registry at a site, and wait for the reply."""
        return self.synodctl(site, RegistryRequest(operation=operation))

    def power_cut(self, site: str) -> None:
        """Let all machines of a site lose power."""
        for machine in self[site].machines.values():
            machine.power_cut()

    def power_on(self, site: str) -> None:
        """Boot the machines of a site that are off."""
        for machine in self[site].machines.values():
            if not machine.is_on:
                machine.power_on()

    # Queries

    def contact(self, site: str) -> Machine:
        """Return a site's leader, or else a machine with an agent, or else any machine."""
        machines = list(self[site].machines.values())
        return self[site].leader() or next((one for one in machines if one.agent is not None), machines[0])

    def state(self, site: str) -> ClusterState:
        """Return the replicated state on contact(); it is empty if no agent of the site runs."""
        agent = self.contact(site).agent
        return agent.node.state if agent is not None else ClusterState()

    def last_holder(self, ticket: str) -> str:
        """Return the site of the highest tenure that any node has seen; "" if there was none."""
        holders = self.tickets.holders.get(ticket)
        return holders[max(holders)] if holders else ""

    def active(self, unit: str) -> list[str]:
        """List the sites at which a unit is active."""
        return [name for name, world in self.sites.items() if world.active(unit)]

    # Tracing

    @property
    def say(self) -> Callable[[str], None] | None:
        """If set, called with a line of text for each event at any site."""
        return self._first.say

    @say.setter
    def say(self, say: Callable[[str], None] | None) -> None:
        for world in self.sites.values():
            world.say = say

    @property
    def steps(self) -> int:
        """The number of steps that all nodes have made."""
        return sum(world.steps for world in self.sites.values())

    @property
    def trace(self) -> str:
        """A digest of everything that happened so far."""
        return sha256("".join(world.trace for world in self.sites.values()).encode()).hexdigest()


def require(call: Call) -> None:
    """Raise StuckError unless a command has succeeded."""
    if call.status != 0:
        raise StuckError(f"command: {call.text[:200]} on {call.node}: {call.status} {call.answer}")


def _described(name: str) -> Site:
    return Site(name=name, is_arbitrator=name == ARBITRATOR, ca=f"ca-{name}".encode())
