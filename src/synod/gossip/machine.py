# SPDX-License-Identifier: LGPL-2.1-or-later
"""SWIM with the Lifeguard extensions, as a state machine without I/O.

Invariants:

1. Gossip decides nothing. The log determines which nodes are members, and which are lost. A status from
   gossip may be wrong at any time.
2. Gossip neither accepts packets from nor sends packets to a node that is not a member.
3. Of two updates about a node, the update with the greater (incarnation, rank) wins, in whatever order they
   arrive. Of two profiles, the greater version wins.
4. Only a node itself increments its incarnation, and it does so whenever it is suspected. A node that
   receives an outdated suspicion replies with the refutation.
5. A probe causes no suspicion if data has arrived on the member's stream since it began, if this node
   stalled meanwhile, or if this node's link is down. So a node that always runs late suspects no member; the
   others suspect it.
6. A failed probe causes only a suspicion. A member becomes faulty if the suspicion is not refuted in time.
   An exchange reports a faulty member as suspect.
7. Messages may be delayed, duplicated, lost or invalid. Stale and invalid messages are ignored, and never
   raise an exception.
8. No packet exceeds COMPOUND_BYTES_MAX, and no table grows beyond a constant size for each member.

``step`` passes each event to the responsible component:

- Detector probes one member in each period, less often while streams watch all members, and suspects
  members that do not respond.
- Opinions keeps the status of each member, and declares a member faulty when its suspicion times out.
- Myself refutes wrong updates about this node.
- Queue holds new updates. They are piggybacked on every packet, and are also sent to a few random members in
  rounds until the queue is empty.
- Exchange periodically compares the whole state with one member.

With two tiers, a node also sends its suspicions and its updates about itself directly to each mesh node, and
a parent does that for its children. These packets use streams where possible, so that the leader gets them
at once, and even if datagrams are blocked.

The deadline is the earliest deadline of these components. An event that comes long after it shows that this
node has stalled, and the lost time does not count towards any timeout.
"""

from typing import assert_never

from synod.base.ids import NodeName
from synod.base.machine import Entropy
from synod.base.usec import Usec
from synod.gossip.detector import Detector
from synod.gossip.effects import Effect, NodeStalled
from synod.gossip.events import (
    Event,
    Leave,
    LinkMonitor,
    MemberAdded,
    MemberRemoved,
    PacketReceived,
    SetAttribute,
    SetTier,
    StreamHeard,
    StreamLost,
    Tick,
)
from synod.gossip.exchange import REPLY_MARK, Exchange
from synod.gossip.members import Member, MemberView, Status, Tier
from synod.gossip.messages import (
    Ack,
    Alive,
    Attributes,
    Digest,
    Faulty,
    Message,
    Nack,
    Ping,
    PingRequest,
    Profile,
    Rumour,
    Suspect,
    Versions,
    is_sensible,
)
from synod.gossip.myself import Myself
from synod.gossip.opinions import Opinions
from synod.gossip.state import State
from synod.gossip.timing import MESSAGES_MAX, MINOR_QUEUED_MAX, MINOR_RETRANSMITS, REFUTATIONS_MAX, Timing


class Gossip:
    """A node's gossip. The host passes every event in order, and executes the effects in order."""

    def __init__(
        self, *, name: NodeName, entropy: Entropy, incarnation: int = 1, timing: Timing | None = None
    ) -> None:
        """Start the node ``name``, without any members.

        ``incarnation`` should exceed the incarnations of all earlier runs; the start time is a suitable
        value. If it does not, updates from the other members correct it within seconds.
        """
        assert incarnation >= 1
        self._state = State(name=name, timing=timing if timing is not None else Timing(), entropy=entropy)
        self._myself = Myself(self._state, incarnation)
        self._opinions = Opinions(self._state, self._myself)
        self._detector = Detector(self._state, self._opinions)
        self._exchange = Exchange(self._state, self._myself)
        self._round_due = Usec(0)
        self._is_started = False
        self._had_stream = False

    # Read-only properties

    @property
    def incarnation(self) -> int:
        """The current incarnation of this node."""
        return self._myself.incarnation

    @property
    def attributes(self) -> Attributes:
        """The current attributes of this node."""
        return self._myself.profile.attributes

    @property
    def health_score(self) -> int:
        """The local health score, from 0 (healthy) to 7."""
        return self._state.health.score

    @property
    def members(self) -> tuple[MemberView, ...]:
        """The state of all other members, in the order in which they were added."""
        return tuple(member.view for member in self._state.members)

    @property
    def awaited(self) -> tuple[NodeName, ...]:
        """The peers whose streams matter now: those being probed, and suspect or faulty members."""
        state = self._state
        accused = state.mesh if state.tier is Tier.CHILD else state.members.accused
        names = [member.name for member in self._detector.asked_members]
        names += [one.name for one in accused if one.is_connected and one.status is not Status.ALIVE]
        return tuple(dict.fromkeys(names))

    def view(self, peer: NodeName) -> MemberView | None:
        """Return the state of a peer, or None if it is not a member."""
        member = self._state.members.get(peer)
        return None if member is None else member.view

    @property
    def deadline(self) -> Usec | None:
        """The earliest time at which step() needs a Tick, or None if it needs none."""
        if not self._is_started:
            return Usec(0)
        times: list[Usec | None] = []
        if not self._state.queue.is_empty and len(self._state.members):
            times.append(self._round_due)
        if not self._myself.is_leaving:
            times += [self._detector.deadline, self._opinions.deadline, self._exchange.deadline]
        return min((time for time in times if time is not None), default=None)

    # Events

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        """Handle an event at time ``now``, which must never decrease, and return the effects."""
        state = self._state
        self._advance_to(now)
        match event:
            case Tick():
                self._tick()
            case PacketReceived(peer=peer, messages=messages):
                if state.members.get(peer) is not None:
                    self._receive(peer, messages)
            case StreamHeard() | StreamLost() | MemberAdded() | MemberRemoved():
                self._take(event)
            case LinkMonitor(is_up=is_up):
                self._own_link(is_up=is_up)
            case SetAttribute(name=name, value=value):
                self._myself.set_attribute(name, value)
            case SetTier():
                self._set_tier(event)
            case Leave():
                self._myself.leave()
                self._round_due = state.now  # a leaving node cannot wait for the next round
            case _:
                assert_never(event)
        return state.flush()

    def _advance_to(self, now: Usec) -> None:
        state = self._state
        due, before = self.deadline, state.now
        state.now = max(state.now, now)
        if not self._is_started:
            self._is_started = True
            self._detector.start()
            self._myself.announce()
        elif due is not None and state.now - max(due, before) > state.timing.stall:
            self._stood_still(Usec(state.now - max(due, before)))

    def _set_tier(self, event: SetTier) -> None:
        state = self._state
        tier, mesh = state.tier, state.mesh_names
        state.tier, state.mesh_names = event.tier, event.mesh
        if tier is not event.tier:
            self._detector.tier_changed()
            for member in state.mesh:
                if member.is_connected:
                    self._stream_began(member)
        for name in event.mesh:
            if name not in mesh:
                self._detector.measure_soon(name)

    def _stream_began(self, member: Member) -> None:
        state = self._state
        if not state.has_tiers:
            self._exchange.hasten(member.name)
            return
        self._exchange.compare_ends(member.name)
        self._detector.measure_soon(member.name)
        if member.name in state.mesh_names:
            self._exchange.hasten(member.name if state.tier is Tier.MESH else None)
        if not self._had_stream:  # the host may have dropped all packets so far
            self._had_stream = True
            self._myself.announce()

    def _stood_still(self, span: Usec) -> None:
        """Extend the timeouts by the stall, and by a period in which to read the queued packets."""
        self._state.health.worsen(1)
        self._excuse(span)
        self._state.effects.append(NodeStalled(span=span))

    def _own_link(self, *, is_up: bool) -> None:
        """Suspend suspicions while this node's own link is down."""
        state, since = self._state, self._state.deaf_since
        if not is_up and since is None:
            state.deaf_since = state.now
        elif is_up and since is not None:
            state.deaf_since = None
            self._excuse(Usec(state.now - since))

    def _excuse(self, span: Usec) -> None:
        self._detector.abandon()
        self._opinions.postpone(Usec(span + self._state.timing.probe_interval))

    def _tick(self) -> None:
        if not self._myself.is_leaving:
            self._opinions.tick()
            self._detector.tick()
            self._exchange.tick()
        self._spread()

    def _spread(self) -> None:
        """Send the queued updates to a few random members, if a round is due."""
        state = self._state
        if state.queue.is_empty or state.now < self._round_due:
            return
        self._round_due = Usec(state.now + state.timing.gossip_interval)
        for member in state.some(state.members.reachable(), state.timing.gossip_nodes):
            state.send(member.name)

    def _take(self, event: StreamHeard | StreamLost | MemberAdded | MemberRemoved) -> None:
        """Handle an event from the log or from the streams."""
        state = self._state
        if isinstance(event, MemberAdded):
            if event.name != state.name and state.members.get(event.name) is None:
                self._detector.add(state.members.add(event.name))
                # name no partner: the new member may be down until its stream begins
                self._exchange.hasten()
            return
        name = event.name if isinstance(event, MemberRemoved) else event.peer
        member = state.members.get(name)
        if member is None:
            return
        match event:
            case StreamHeard(at=at):
                self._heard_stream(member, state.now if at is None else min(at, state.now))
            case StreamLost():
                member.stream_heard, member.stream_lost = None, state.now
                self._detector.hasten(member)
            case MemberRemoved():
                self._detector.remove(member)
                state.members.remove(name)
                state.queue.forget(name)

    def _heard_stream(self, member: Member, at: Usec) -> None:
        """Record that a member is alive. If it is not listed as alive, send it that status to refute."""
        state = self._state
        if at < max(member.stream_heard or 0, member.stream_lost or 0):
            return
        is_new = not member.is_connected
        member.stream_heard, member.stream_lost = at, None
        if is_new:
            self._stream_began(member)
        if member.status is Status.ALIVE or self._myself.is_leaving:
            return
        if member.told is None or state.now - member.told >= state.timing.probe_interval:
            member.told = state.now
            state.tell(member.name, member.rumour)

    # Peers

    def _receive(self, peer: NodeName, messages: tuple[Message, ...]) -> None:
        """Handle a packet: refutations first, then suspicions, so that the replies reflect both."""
        refutations: dict[NodeName, Rumour] = {}
        for message in sorted(messages[:MESSAGES_MAX], key=_turn):
            if not is_sensible(message):
                continue
            self._digest(peer, message)
            if isinstance(message, Suspect | Faulty) and len(refutations) < REFUTATIONS_MAX:
                refutation = self._opinions.refutation(message)
                if refutation is not None:
                    refutations[message.node] = refutation
        if refutations:
            self._state.tell(peer, *refutations.values())
        minor = self._opinions.take_minor()
        if minor and messages[0] != REPLY_MARK:
            self._queue_minor(minor)

    def _queue_minor(self, rumours: list[Rumour]) -> None:
        state = self._state
        free = max(0, MINOR_QUEUED_MAX - len(state.queue))
        told = max(0, state.timing.retransmits(state.members.nodes) - MINOR_RETRANSMITS)
        for rumour in rumours[:free]:
            state.queue.add(rumour, told)
        if len(rumours) > free:
            self._exchange.hasten()  # the other nodes drop updates too

    def _digest(self, peer: NodeName, message: Message) -> None:
        match message:
            case Alive() | Suspect() | Faulty() | Profile():
                self._opinions.hear(message)
            case Ping():
                self._detector.pinged(peer, message)
            case PingRequest():
                self._detector.asked(peer, message)
            case Ack():
                self._detector.acknowledged(peer, message)
            case Nack():
                self._detector.refused(peer, message)
            case Digest():
                self._exchange.compare(peer, message)
            case Versions():
                self._exchange.settle(peer, message)
            case _:
                assert_never(message)


def _turn(message: Message) -> int:
    match message:
        case Alive():
            return 0
        case Suspect() | Faulty() | Profile():
            return 1
        case _:
            return 2
