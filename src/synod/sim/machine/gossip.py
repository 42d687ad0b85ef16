# SPDX-License-Identifier: LGPL-2.1-or-later
"""One agent's gossip: drives the core as synod.agent.member.gossip does, over the world's datagrams."""

from collections.abc import Callable
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.cluster.suspicion import event_of
from synod.engine.protocol import events as node_events
from synod.gossip import effects, events
from synod.gossip.codec import decode_gossip, encode_gossip
from synod.gossip.machine import Gossip
from synod.gossip.timing import Timing
from synod.sim.clock import Alarm, Later, Rng, Timekeeper
from synod.sim.machine.network import Network

SET_BACK_CHANCE: Final = 0.05
"""The probability that the wall clock was set back, so that an agent starts with too low an incarnation."""
GOSSIP_PREFIX: Final = b"\xc1"
"""Marks a gossip packet on a stream, like the agent's frame kind. No MessagePack value begins with it."""


class GossipService:
    """The gossip of a single run of the agent."""

    def __init__(
        self,
        name: NodeName,
        clock: Timekeeper,
        rng: Rng,
        network: Network,
        feed: Callable[[node_events.Event], None],
        later: Later,
        timing: Timing | None = None,
    ) -> None:
        incarnation = 1 if rng.chance(SET_BACK_CHANCE) else int(clock.now)
        self.core = Gossip(name=name, entropy=rng, incarnation=incarnation, timing=timing)
        self._name = name
        self._clock = clock
        self._network = network
        self._feed = feed
        self._alarm = Alarm(f"gossip of {name}", clock, later, lambda: self.core.deadline, self._tick)

    def step(self, event: events.Event) -> None:
        """Pass an event to the gossip state machine and execute the effects."""
        for effect in self.core.step(event, self._clock.now):
            word = event_of(effect)
            if word is not None:
                self._feed(word)
            if isinstance(effect, effects.SendPacket) and effect.is_on_stream:
                self._network.send(self._name, effect.peer, GOSSIP_PREFIX + encode_gossip(effect.messages))
            elif isinstance(effect, effects.SendPacket):
                self._network.send_datagram(self._name, effect.peer, encode_gossip(effect.messages))
        self._alarm.set()
        # Unlike the agent, the simulated network accepts a stream before the peer is a member here.
        if isinstance(event, events.MemberAdded) and self._network.is_heard(self._name, event.name):
            self.step(events.StreamHeard(peer=event.name))

    def rewire(self, network: Network) -> None:
        """Use another network from now on."""
        self._network = network

    def receive(self, peer: NodeName, data: bytes) -> None:
        """Decode and handle a received packet."""
        self.step(events.PacketReceived(peer=peer, messages=decode_gossip(data)))

    def _tick(self) -> None:
        for peer in self.core.awaited:
            if self._network.is_heard(self._name, peer):
                self.step(events.StreamHeard(peer=peer, at=Usec(self._clock.now)))
        self.step(events.Tick())
