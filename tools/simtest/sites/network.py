# SPDX-License-Identifier: LGPL-2.1-or-later
"""The wide-area links between the leaders of sites.

A message goes to every agent of a site that believes that it leads, so a deposed leader gets it too. That is
more than real links deliver, and must be safe. Messages may overtake each other. TLS is not simulated.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from simtest.world import CheckedWorld
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.protocol.effects import SendToSite
from synod.engine.protocol.events import SiteLinkLost, SiteReceived
from synod.sim.clock import Clock, Rng
from synod.sim.machine.agent import Agent
from synod.sim.machine.machine import Machine

DELAY_USEC: Final = 25 * USEC_PER_MSEC
"""The usual time of a message: a round trip takes 50 ms."""
DIAL_DELAYS: Final = 6
"""The time to open a link, in one-way delays: a round trip each for TCP, TLS and the greeting."""
TIMEOUT_USEC: Final = 3 * USEC_PER_SEC
"""The silence after which a link counts as lost."""


@dataclass(slots=True)
class _Link:
    opens_at: int
    worked_at: int


class WideArea:
    """All links between sites, and their faults."""

    def __init__(self, clock: Clock, rng: Rng, sites: Mapping[str, CheckedWorld]) -> None:
        self._clock = clock
        self._rng = rng
        self._sites = sites
        self._links: dict[tuple[Agent, str], dict[Agent, _Link]] = {}
        """By sender and target site, the link to each receiver."""
        self._cut: dict[tuple[str, str], None] = {}
        self.delay_usec = DELAY_USEC
        """The shortest time of a message; the longest is a fifth more."""
        self.loss_chance = 0.0
        self.repeat_chance = 0.0
        """The probability that a message arrives again, up to TIMEOUT_USEC later."""

    def cut_one_way(self, source: str, target: str) -> None:
        """Drop the messages from one site to another."""
        self._cut[source, target] = None

    def cut(self, one: str, other: str) -> None:
        """Drop the messages between two sites."""
        self.cut_one_way(one, other)
        self.cut_one_way(other, one)

    def isolate(self, site: str) -> None:
        """Cut a site off from all others."""
        for other in self._sites:
            self.cut(site, other)

    def heal_all(self) -> None:
        """End all cuts."""
        self._cut.clear()

    def send(self, source: str, machine: Machine, effect: SendToSite) -> None:
        """Send a message from a machine of the site ``source``, and report the links that have ended."""
        sender, target, now = machine.agent, effect.site, self._clock.now
        if sender is None or target not in self._sites:
            return
        links = self._links.setdefault((sender, target), {})
        for receiver in [] if (source, target) in self._cut else self._leaders(target):
            link = links.setdefault(receiver, _Link(now + DIAL_DELAYS * self.delay_usec, now))
            link.worked_at = link.worked_at if receiver.is_frozen else now
            if link.opens_at <= now and not self._rng.chance(self.loss_chance):
                self._deliver(receiver, SiteReceived(site=source, data=effect.data))
        for receiver, link in list(links.items()):
            is_closed = not receiver.is_alive and self._sites[target][receiver.machine.name].is_on
            if is_closed or link.worked_at + TIMEOUT_USEC <= now:
                del links[receiver]
                self._clock.after(self.delay_usec, partial(sender.step, SiteLinkLost(site=target)))

    def _leaders(self, site: str) -> list[Agent]:
        agents = [machine.agent for machine in self._sites[site].machines.values()]
        return [agent for agent in agents if agent is not None and agent.node.view.is_leading]

    def _deliver(self, receiver: Agent, event: SiteReceived) -> None:
        delay = self._rng.between(self.delay_usec, self.delay_usec * 6 // 5)
        self._clock.after(delay, partial(receiver.step, event))
        if self._rng.chance(self.repeat_chance):
            self._clock.after(delay + self._rng.below(TIMEOUT_USEC), partial(receiver.step, event))
