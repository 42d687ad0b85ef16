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
"""

from dataclasses import dataclass, field

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.effects import DatagramsBlocked, ProbeAnswered
from synod.gossip.members import Member, Status
from synod.gossip.messages import Ack, Nack, Ping, PingRequest
from synod.gossip.opinions import Opinions
from synod.gossip.state import State
from synod.gossip.timing import BLOCKED_PROBES, FAULTY_PINGS_MAX, RELAYS_MAX


@dataclass(slots=True, kw_only=True)
class _Probe:
    """The probe of the current protocol period."""

    member: Member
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
    target: NodeName
    nack_due: Usec


class Detector:
    """Probes the members in turn."""

    def __init__(self, state: State, opinions: Opinions) -> None:
        self._state = state
        self._opinions = opinions
        self._order: list[Member] = []
        self._cursor = 0
        self._seq = state.entropy.below(1 << 32)
        self._probe: _Probe | None = None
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
        probe = self._probe
        if probe is not None:
            times.append(probe.end if probe.ask_others is None else probe.ask_others)
        elif self._order:
            times.append(self._next)
        return min(times, default=None)

    @property
    def asked_member(self) -> Member | None:
        """The member that is being probed, or None."""
        return None if self._probe is None else self._probe.member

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
        if self._probe is not None and self._probe.member is member:
            self._probe = None
        self._relays = {seq: relay for seq, relay in self._relays.items()
                        if member.name not in (relay.asker, relay.target)}

    def hasten(self, member: Member) -> None:
        """Probe a member next, and immediately if no probe is in progress."""
        place = self._order.index(member)
        if place >= self._cursor:
            self._order.insert(self._cursor, self._order.pop(place))
        else:
            self._order.insert(self._cursor - 1, self._order.pop(place))
            self._cursor -= 1
        if self._probe is None:
            self._next = self._state.now

    # Time

    def tick(self) -> None:
        """Send overdue nacks, advance or end the current probe, and begin the next probe."""
        now, probe = self._state.now, self._probe
        for seq, relay in list(self._relays.items()):
            if now >= relay.nack_due:
                del self._relays[seq]
                self._state.send(relay.asker, Nack(seq=relay.seq))
        if probe is not None and now >= probe.end:
            self._probe = None
            self._failed(probe)
        elif probe is not None and probe.ask_others is not None and now >= probe.ask_others:
            self._ask_others(probe)
        if self._probe is None and now >= self._next:
            self._begin()

    def abandon(self) -> None:
        """Discard the current probe without a result, and begin another immediately."""
        self._probe = None
        self._next = self._state.now

    def _begin(self) -> None:
        state, faulty = self._state, 0
        self._next = Usec(state.now + state.health.scaled(state.timing.probe_interval))
        if state.now < self._calm_until and self._is_calm:
            return
        self._calm_until = state.now
        for _ in range(len(self._order)):
            member = self._advance()
            if member.is_reachable:
                self._ask(member)
                return
            if member.status is Status.FAULTY and faulty < FAULTY_PINGS_MAX:
                faulty += 1
                self._ping(member, self._new_seq())

    def _advance(self) -> Member:
        if self._cursor >= len(self._order):
            self._order, self._cursor = self._state.some(self._order, len(self._order)), 0
        self._cursor += 1
        return self._order[self._cursor - 1]

    def _ask(self, member: Member) -> None:
        state = self._state
        self._probe = _Probe(member=member, seq=self._new_seq(), began=state.now, end=self._next,
                             ask_others=Usec(state.now + state.health.scaled(state.timing.probe_timeout)))
        self._ping(member, self._probe.seq)
        if member.stream_lost is not None:
            self._ask_helpers(self._probe)

    def _ping(self, member: Member, seq: int) -> None:
        """Ping a member. Include any suspicion of it, so that it can refute that (Lifeguard, IV.C)."""
        accusation = () if member.status is Status.ALIVE else (member.rumour,)
        self._state.send(member.name, Ping(seq=seq), *accusation)

    def _ask_others(self, probe: _Probe) -> None:
        probe.ask_others = None
        self._ping(probe.member, probe.seq)
        self._ask_helpers(probe)

    def _ask_helpers(self, probe: _Probe) -> None:
        state, member = self._state, probe.member
        others = [other for other in state.members.reachable() if other is not member]
        helpers = [helper.name for helper in state.some(others, state.timing.helpers)]
        probe.helpers = tuple(dict.fromkeys((*probe.helpers, *helpers)))
        for helper in helpers:
            state.send(helper, PingRequest(seq=probe.seq, target=member.name))

    def _failed(self, probe: _Probe) -> None:
        state, member = self._state, probe.member
        if state.deaf_since is not None:
            return
        state.health.worsen(len(probe.helpers) - len(probe.nacks) if probe.helpers else 1)
        if not member.has_stream(state.now, probe.began):
            self._opinions.accuse(member)
            return
        member.deaf_probes += 1
        if member.deaf_probes >= BLOCKED_PROBES and not member.is_blocked:
            member.is_blocked = True
            state.effects.append(DatagramsBlocked(peer=member.name, is_blocked=True))

    def _answered(self, probe: _Probe) -> None:
        self._probe, member = None, probe.member
        if member.stream_lost is not None and member.stream_lost <= probe.began:
            self._state.effects.append(ProbeAnswered(peer=member.name))
        self._state.health.improve()
        member.deaf_probes = 0
        if member.is_blocked:
            member.is_blocked = False
            self._state.effects.append(DatagramsBlocked(peer=member.name, is_blocked=False))
        if not probe.helpers and probe.ask_others is not None and self._is_calm:
            self._calm_until = Usec(probe.began + self._state.timing.calm_interval)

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
        self._relays[seq] = _Relay(asker=peer, seq=request.seq, target=target.name,
                                   nack_due=Usec(state.now + state.timing.nack_timeout))
        self._ping(target, seq)

    def acknowledged(self, peer: NodeName, ack: Ack) -> None:
        """Complete the current probe, or forward the ack to the member that requested the ping."""
        probe, relay = self._probe, self._relays.get(ack.seq)
        if (
            probe is not None
            and probe.seq == ack.seq
            and (peer == probe.member.name or peer in probe.helpers)
        ):
            self._answered(probe)
        elif relay is not None and relay.target == peer:
            del self._relays[ack.seq]
            self._state.send(relay.asker, Ack(seq=relay.seq))

    def refused(self, peer: NodeName, nack: Nack) -> None:
        """Record a nack: the helper is reachable, but got no ack from the member either."""
        probe = self._probe
        if probe is not None and probe.seq == nack.seq and peer in probe.helpers:
            probe.nacks[peer] = None

    def _new_seq(self) -> int:
        self._seq += 1
        return self._seq
