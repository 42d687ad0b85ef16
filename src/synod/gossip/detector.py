# SPDX-License-Identifier: LGPL-2.1-or-later
"""The failure detector, which probes members in turn (SWIM, sections 3.1 and 4.3; Lifeguard, IV.A).

In each protocol period the detector pings one member. After a timeout it pings again, and asks other
members, the helpers, to probe indirectly. If there is no ack by the end of the period, it suspects the
member, unless data has arrived on the member's stream meanwhile. A member whose stream was lost is probed
next, directly and indirectly at the same time, because the result shows whether the member or only the
stream has failed.

Members are probed round-robin in shuffled order, which bounds the time until a failed member is probed. A
helper that gets no ack sends a nack, which shows that at least the helper and this node can communicate.

While every member has a stream, a probe cannot lead to a suspicion, and only shows that datagrams get
through. So after a prompt ack the detector skips some periods. It still wakes up for each period, because a
late period is how a node detects its own stall.

With two tiers, some mesh node has a stream to each live member, and these rules apply instead:

- Each lost stream gets one probe, immediately, even if other probes are in progress. Local health does not
  lengthen it, because the leader waits for the result.
- Members are probed in turn only once per calm interval. That finds a child that failed with its parent. A
  child sleeps in between, because it draws no conclusion from its streams.
- These probes go only to the successors in a ring of all members. Probing a random member usually needs
  an ARP broadcast, so every node would receive a packet for each probe in the cluster (arp(7)).
- Only a mesh node that has lost the stream suspects a member on its own. Every other prober needs a nack
  from each live mesh node, and a helper that has a stream to the member sends none. So neither blocked
  datagrams nor a busy processor cause a suspicion of a member that has a stream.
- Each node pings the mesh nodes at growing intervals, to measure round trips and detect blocked datagrams.
"""

from dataclasses import dataclass, field
from enum import Enum
from heapq import nsmallest
from zlib import crc32

from synod.base.ids import NodeName
from synod.base.usec import Usec, sooner
from synod.gossip.effects import DatagramsBlocked, ProbeAnswered, RoundTripMeasured
from synod.gossip.members import Member, Status, Tier
from synod.gossip.messages import Ack, Nack, Ping, PingRequest
from synod.gossip.opinions import Opinions
from synod.gossip.state import State
from synod.gossip.timing import (
    BACKOFF,
    BLOCKED_PROBES,
    FAULTY_PINGS_MAX,
    RELAYS_MAX,
    ROUND_TRIPS_KEPT,
    SUCCESSORS,
)


class _Cause(Enum):
    """Why a member is probed. With a single tier it is always TURN."""

    TURN = "turn"
    LOST_STREAM = "lost stream"
    MEASUREMENT = "measurement"
    """Such a probe has no helpers, and causes no suspicion."""


@dataclass(slots=True, kw_only=True)
class _Probe:
    """A probe in progress."""

    member: Member
    cause: _Cause
    incarnation: int
    """The member's incarnation when the probe began."""
    seq: int
    began: Usec
    ask_others: Usec | None
    """When to begin the indirect probe, or None if it has begun."""
    end: Usec
    helpers: tuple[NodeName, ...] = ()
    nacks: dict[NodeName, None] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Relay:
    """A ping that this node has sent on behalf of another member."""

    asker: NodeName
    seq: int
    """The sequence number of the requester's PingRequest."""
    target: Member
    nack_due: Usec


class Detector:
    """Probes the members in turn."""

    def __init__(self, state: State, opinions: Opinions) -> None:
        self._state = state
        self._opinions = opinions
        self._order: list[Member] = []
        self._cursor = 0
        self._seq = state.entropy.below(1 << 32)
        self._probes: dict[int, _Probe] = {}
        """By sequence number. There is at most one for each member."""
        self._lost: dict[NodeName, Member] = {}
        """With two tiers: the members whose lost stream has not led to the result of a probe yet."""
        self._round_trips: dict[NodeName, list[Usec]] = {}
        self._measure_due: Usec | None = None
        self._measure_pause = state.timing.probe_interval
        self._next = Usec(0)
        self._calm_until = Usec(0)
        self._relays: dict[int, _Relay] = {}

    def start(self) -> None:
        """Schedule the first probe at a random time within a period, so that nodes do not align."""
        self._next = Usec(self._state.now + self._state.entropy.below(self._state.timing.probe_interval))

    @property
    def deadline(self) -> Usec | None:
        """The time at which tick() must be called."""
        times = [relay.nack_due for relay in self._relays.values()]
        times += [one.end if one.ask_others is None else one.ask_others for one in self._probes.values()]
        if self._order and not self._probes:
            times.append(self._next)
        if self._measure_due is not None:
            times.append(self._measure_due)
        return min(times, default=None)

    @property
    def asked_members(self) -> list[Member]:
        """The members that are being probed."""
        return [probe.member for probe in self._probes.values()]

    # Members

    def add(self, member: Member) -> None:
        """Insert a new member at a random position in the probe order."""
        place = self._state.entropy.below(len(self._order) + 1)
        self._order.insert(place, member)
        if place < self._cursor:
            self._cursor += 1

    def remove(self, member: Member) -> None:
        """Stop probing a member, and drop the relayed pings that involve it."""
        place = self._order.index(member)
        del self._order[place]
        if place < self._cursor:
            self._cursor -= 1
        self._cancel(member)
        self._lost.pop(member.name, None)
        self._round_trips.pop(member.name, None)
        self._relays = {
            seq: relay
            for seq, relay in self._relays.items()
            if member.name not in (relay.asker, relay.target.name)
        }

    def hasten(self, member: Member) -> None:
        """Probe a member whose stream was lost. With a single tier, a probe in progress ends first."""
        if self._state.has_tiers:
            self._lost[member.name] = member
            self._ask(member, _Cause.LOST_STREAM)
            return
        place = self._order.index(member)
        if place >= self._cursor:
            self._order.insert(self._cursor, self._order.pop(place))
        else:
            self._order.insert(self._cursor - 1, self._order.pop(place))
            self._cursor -= 1
        if not self._probes:
            self._next = self._state.now

    def tier_changed(self) -> None:
        """Discard the probes that began under the rules of the previous tier."""
        if not self._state.has_tiers:
            self._lost.clear()
            self._measure_due = None
        self.abandon()

    def measure_soon(self, name: NodeName) -> None:
        """Measure the mesh within a period, if ``name`` is a mesh node whose round trip is unknown."""
        state = self._state
        if name in state.mesh_names and name not in self._round_trips:
            self._measure_pause = state.timing.probe_interval
            soon = Usec(state.now + state.entropy.below(self._measure_pause))
            self._measure_due = sooner(self._measure_due, soon)

    # Time

    def tick(self) -> None:
        """Send overdue nacks, advance or end the probes, and begin the next probe."""
        state, now = self._state, self._state.now
        for seq, relay in list(self._relays.items()):
            if now >= relay.nack_due:
                del self._relays[seq]
                if not (state.has_tiers and relay.target.is_connected):
                    state.send(relay.asker, Nack(seq=relay.seq))
        for probe in list(self._probes.values()):
            if now >= probe.end:
                del self._probes[probe.seq]
                self._failed(probe)
            elif probe.ask_others is not None and now >= probe.ask_others:
                self._ask_others(probe)
        if not self._probes and now >= self._next:
            self._begin()
        if self._measure_due is not None and now >= self._measure_due:
            pause = Usec(min(self._measure_pause * BACKOFF, state.timing.measure_interval))
            self._measure_pause = pause
            self._measure_due = Usec(now + pause - state.entropy.below(pause // BACKOFF))
            self._measure(state.some(state.mesh, len(state.mesh_names)))

    def abandon(self) -> None:
        """Discard the probes without a result, and begin again immediately."""
        self._probes.clear()
        self._next = self._state.now
        for member in self._lost.values():
            self._ask(member, _Cause.LOST_STREAM)

    def _cancel(self, member: Member) -> None:
        for seq in [seq for seq, probe in self._probes.items() if probe.member is member]:
            del self._probes[seq]

    def _begin(self) -> None:
        state = self._state
        self._next = Usec(state.now + state.health.scaled(state.timing.probe_interval))
        if state.has_tiers:
            if state.now >= self._calm_until:
                self._calm_until = Usec(state.now + state.timing.calm_interval)
                self._ask_next()
            is_child = state.tier is Tier.CHILD
            self._next = self._calm_until if is_child else Usec(state.now + state.timing.probe_interval)
        elif state.now >= self._calm_until or not self._is_calm:
            self._calm_until = state.now
            self._ask_next()

    def _ask_next(self) -> None:
        state, faulty = self._state, 0
        for _ in range(len(self._order)):
            member = self._next_successor() if state.has_tiers else self._advance()
            if member.is_reachable:
                self._ask(member, _Cause.TURN)
                return
            if member.status is Status.FAULTY and faulty < FAULTY_PINGS_MAX:
                faulty += 1
                self._ping(member, self._new_seq())
            if state.has_tiers:
                return

    def _measure(self, members: list[Member]) -> None:
        asked = self.asked_members
        for member in members:
            if member not in asked:
                self._ask(member, _Cause.MEASUREMENT)

    def _advance(self) -> Member:
        if self._cursor >= len(self._order):
            self._order, self._cursor = self._state.some(self._order, len(self._order)), 0
        self._cursor += 1
        return self._order[self._cursor - 1]

    def _next_successor(self) -> Member:
        """Return the member to probe. A hash orders the ring, because nodes in a rack have similar names."""
        own = crc32(self._state.name.encode())
        ring = nsmallest(SUCCESSORS, self._order, key=lambda one: (crc32(one.name.encode()) - own) % 2**32)
        self._cursor = (self._cursor + 1) % len(ring)
        return ring[self._cursor]

    def _ask(self, member: Member, cause: _Cause) -> None:
        state = self._state
        timeout, period = state.timing.probe_timeout, state.timing.probe_interval
        if cause is _Cause.TURN:
            timeout, period = state.health.scaled(timeout), state.health.scaled(period)
        probe = _Probe(
            member=member,
            cause=cause,
            incarnation=member.incarnation,
            seq=self._new_seq(),
            began=state.now,
            ask_others=Usec(state.now + timeout),
            end=Usec(state.now + period),
        )
        self._cancel(member)
        self._probes[probe.seq] = probe
        self._ping(member, probe.seq)
        # Most streams between a child and a mesh node are closed on purpose, so their helpers can wait.
        is_equal = not state.has_tiers or member.name in state.mesh_names
        if member.stream_lost is not None and is_equal and self._decides_alone(probe):
            self._ask_helpers(probe)

    def _decides_alone(self, probe: _Probe) -> bool:
        """Whether a failure of the probe causes a suspicion even without nacks from the mesh."""
        tier = self._state.tier
        return tier is Tier.SINGLE or (tier is Tier.MESH and probe.cause is _Cause.LOST_STREAM)

    def _ping(self, member: Member, seq: int) -> None:
        """Ping a member. Include any suspicion of it, so that it can refute that (Lifeguard, IV.C)."""
        accusation = () if member.status is Status.ALIVE else (member.rumour,)
        self._state.send(member.name, Ping(seq=seq), *accusation)

    def _ask_others(self, probe: _Probe) -> None:
        probe.ask_others = None
        self._ping(probe.member, probe.seq)
        if probe.cause is not _Cause.MEASUREMENT:
            self._ask_helpers(probe)

    def _ask_helpers(self, probe: _Probe) -> None:
        state, member = self._state, probe.member
        if not state.has_tiers:
            others = [other for other in state.members.reachable() if other is not member]
            chosen = state.some(others, state.timing.helpers)
        elif self._decides_alone(probe):
            chosen = state.some(state.members.reachable(), state.timing.helpers + 1)  # may draw the member
        else:
            chosen = [other for other in state.mesh if other.status is Status.ALIVE]
        helpers = [helper.name for helper in chosen if helper is not member]
        probe.helpers = tuple(dict.fromkeys((*probe.helpers, *helpers)))
        for helper in helpers:
            state.send(helper, PingRequest(seq=probe.seq, target=member.name))

    def _failed(self, probe: _Probe) -> None:
        state, member = self._state, probe.member
        if state.deaf_since is not None:
            return
        is_heard = member.has_stream(state.now, probe.began)
        if is_heard:
            member.deaf_probes += 1
            if member.deaf_probes >= BLOCKED_PROBES:
                self._set_blocked(member, is_blocked=True)
        if state.has_tiers:
            self._failed_with_tiers(probe)
            return
        state.health.worsen(len(probe.helpers) - len(probe.nacks) if probe.helpers else 1)
        if not is_heard:
            self._opinions.accuse(member)

    def _failed_with_tiers(self, probe: _Probe) -> None:
        state, member = self._state, probe.member
        if member.incarnation != probe.incarnation:
            self._ask(member, probe.cause)  # the member may have started after the last ping
            return
        self._lost.pop(member.name, None)
        if member.is_connected:
            self._measure([] if member.is_blocked else [member])
        elif self._decides_alone(probe) or 0 < len(probe.helpers) == len(probe.nacks):
            self._opinions.accuse(member)
        elif probe.helpers and not probe.nacks:
            state.health.worsen(1)
            self._measure([one for one in state.mesh if one.is_connected and not one.is_blocked])

    def _answered(self, probe: _Probe, *, is_direct: bool) -> None:
        state, member = self._state, probe.member
        del self._probes[probe.seq]
        self._lost.pop(member.name, None)
        is_after_loss = member.stream_lost is not None and member.stream_lost <= probe.began
        if is_after_loss and (probe.cause is _Cause.LOST_STREAM or not state.has_tiers):
            state.effects.append(ProbeAnswered(peer=member.name))
        state.health.improve()
        if is_direct or not state.has_tiers:  # or the next measurement would report the member again
            member.deaf_probes = 0
            self._set_blocked(member, is_blocked=False)
        is_prompt = not probe.helpers and probe.ask_others is not None
        if is_prompt and member.name in state.mesh_names:
            self._note_round_trip(member.name, Usec(state.now - probe.began))
        if is_prompt and not state.has_tiers and self._is_calm:
            self._calm_until = Usec(probe.began + state.timing.calm_interval)
        if probe.cause is _Cause.TURN:
            self._measure([one for one in state.mesh if one.is_connected and one.is_blocked])

    def _set_blocked(self, member: Member, *, is_blocked: bool) -> None:
        if member.is_blocked != is_blocked:
            member.is_blocked = is_blocked
            self._state.effects.append(DatagramsBlocked(peer=member.name, is_blocked=is_blocked))

    def _note_round_trip(self, name: NodeName, span: Usec) -> None:
        spans = self._round_trips[name] = [*self._round_trips.get(name, ()), span][-ROUND_TRIPS_KEPT:]
        if self._state.tier is Tier.CHILD:
            self._state.effects.append(RoundTripMeasured(peer=name, span=min(spans)))

    @property
    def _is_calm(self) -> bool:
        """Whether probes may be skipped: local health is good, and no member is in doubt."""
        return not self._state.health.score and all(member.is_undoubted for member in self._state.members)

    # Peers

    def pinged(self, peer: NodeName, ping: Ping) -> None:
        """Reply to a ping with an ack."""
        self._state.send(peer, Ack(seq=ping.seq))

    def asked(self, peer: NodeName, request: PingRequest) -> None:
        """Ping a member on behalf of a peer."""
        state, target = self._state, self._state.members.get(request.target)
        if target is None or len(self._relays) >= RELAYS_MAX:
            return
        seq = self._new_seq()
        self._relays[seq] = _Relay(
            asker=peer, seq=request.seq, target=target, nack_due=Usec(state.now + state.timing.nack_timeout)
        )
        self._ping(target, seq)

    def acknowledged(self, peer: NodeName, ack: Ack) -> None:
        """Complete a probe, or forward the ack to the member that requested the ping."""
        probe, relay = self._probes.get(ack.seq), self._relays.get(ack.seq)
        if probe is not None and (peer == probe.member.name or peer in probe.helpers):
            self._answered(probe, is_direct=peer == probe.member.name)
        elif relay is not None and relay.target.name == peer:
            del self._relays[ack.seq]
            self._state.send(relay.asker, Ack(seq=relay.seq))

    def refused(self, peer: NodeName, nack: Nack) -> None:
        """Record a nack: the helper is reachable, but got no ack from the member either."""
        probe = self._probes.get(nack.seq)
        if probe is not None and peer in probe.helpers:
            probe.nacks[peer] = None

    def _new_seq(self) -> int:
        self._seq += 1
        return self._seq
