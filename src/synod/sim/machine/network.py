# SPDX-License-Identifier: LGPL-2.1-or-later
"""The simulated network: streams and datagrams between nodes, with the guarantees of synod.net.

A stream delivers in order until it is reset, and a message is lost only together with its stream. A cut link
reports no error: sent data waits, and still arrives if the link heals before the heartbeat timeout. The
streams of a killed agent are reset immediately, those of a machine without power are not. A frozen agent
accepts connections and sends nothing.

A datagram may be lost, duplicated or reordered, and a cut link drops it. Sealing is not simulated: packets
name their sender. Nor is the replay window, so duplicates arrive, and the core must tolerate them.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from synod.base.ids import NodeName
from synod.base.streams import StreamKind
from synod.base.usec import USEC_PER_MSEC
from synod.model.commands import RequestedRole
from synod.sim.clock import Clock, Rng

SLOWEST: Final = 4
"""The longest delay of a datagram, as a multiple of the longest delay on a stream."""

Receive = Callable[[NodeName, bytes], None]
HEARTBEAT_TIMEOUT_USEC: Final = 600 * USEC_PER_MSEC
"""The time without heartbeats after which either end closes a stream."""
IDLE_TIMEOUT_USEC: Final = 1500 * USEC_PER_MSEC
"""That time for the stream of a child that holds no lease."""

Pair = tuple[NodeName, NodeName]


class Datagrams:
    """The UDP traffic between all nodes."""

    def __init__(self, clock: Clock, rng: Rng, is_cut: Callable[[NodeName, NodeName], bool]) -> None:
        self._clock = clock
        self._rng = rng
        self._is_cut = is_cut
        self._ends: dict[NodeName, Receive] = {}
        self.loss_chance = 0.01
        """The probability that a datagram is lost."""
        self.repeat_chance = 0.01
        """The probability that a datagram arrives twice."""

    def attach(self, name: NodeName, receive: Receive) -> None:
        """Begin to listen."""
        self._ends[name] = receive

    def detach(self, name: NodeName) -> None:
        """Stop listening."""
        self._ends.pop(name, None)

    def send(self, source: NodeName, target: NodeName, data: bytes, delay_usec: int) -> None:
        """Send a datagram; ``delay_usec`` is the longest delay of a message on a stream."""
        if source not in self._ends or self._is_cut(source, target) or self._rng.chance(self.loss_chance):
            return
        for _ in range(2 if self._rng.chance(self.repeat_chance) else 1):
            delay = self._rng.between(delay_usec // 10, SLOWEST * delay_usec)
            self._clock.after(delay, lambda: self._arrive(source, target, data))

    def _arrive(self, source: NodeName, target: NodeName, data: bytes) -> None:
        if target in self._ends and not self._is_cut(source, target):
            self._ends[target](source, data)


class Endpoint(Protocol):
    """An agent, as the network sees it."""

    def connected(self, peer: NodeName) -> None:
        """Note a new stream."""

    def lost(self, peer: NodeName, *, is_silent: bool) -> None:
        """Note that the stream is gone."""

    def received(self, peer: NodeName, data: bytes) -> None:
        """Handle a received message."""

    def received_datagram(self, peer: NodeName, data: bytes) -> None:
        """Handle a received datagram."""

    def link_changed(self, *, is_up: bool) -> None:
        """Handle the kernel's report that this machine's own link went down or came up."""


@dataclass(slots=True)
class _Stream:
    """A stream between two nodes. ``queue`` holds the messages in flight, by receiver."""

    queue: dict[NodeName, deque[tuple[int, bytes]]]
    child: NodeName | None = None
    """The end that has opened the stream to use the other as its parent; None in the mesh."""
    is_pumping: dict[NodeName, None] = field(default_factory=dict)
    told: dict[NodeName, None] = field(default_factory=dict)
    """The ends that have been notified of the stream."""


class Network:
    """All streams, and the faults of the links."""

    def __init__(self, clock: Clock, rng: Rng) -> None:
        self._clock = clock
        self._rng = rng
        self._ends: dict[NodeName, Endpoint] = {}
        self._wanted: dict[NodeName, dict[NodeName, StreamKind]] = {}
        self._is_idle: dict[NodeName, bool] = {}
        self._streams: dict[Pair, _Stream] = {}
        self._cut: dict[Pair, int] = {}
        """Directions in which nothing arrives, by source and target."""
        self._cuts = 0
        self._mute: dict[NodeName, None] = {}
        self._unplugged: dict[NodeName, None] = {}
        """Machines whose kernel knows that there is no carrier."""
        self.roles: dict[NodeName, RequestedRole] = {}
        """The role that belongs to each node's certificate."""
        self.datagrams = Datagrams(clock, rng.fork("datagrams"), self.is_cut)
        self.delay_usec = 1 * USEC_PER_MSEC
        """Longest time of one message; the shortest is a tenth of it."""
        self.dial_usec = 20 * USEC_PER_MSEC
        """Longest time to open a stream once that is possible, in addition to the time of a message."""
        self.reset_chance = 0.0
        """Probability that sending one message resets its stream."""

    # Endpoints

    def attach(self, name: NodeName, end: Endpoint) -> None:
        """Register an agent that has begun to listen, and drop any streams of its predecessor."""
        for pair in [pair for pair in self._streams if name in pair]:
            self._drop(pair, self._streams[pair])
        self._ends[name] = end
        self.datagrams.attach(name, end.received_datagram)
        self._mute.pop(name, None)
        if name in self._unplugged:
            end.link_changed(is_up=False)
        self._dial_again(name)

    def detach(self, name: NodeName, *, is_silent: bool) -> None:
        """Unregister an agent. Its kernel resets the streams, unless the machine is off (``is_silent``)."""
        self._ends.pop(name, None)
        self.datagrams.detach(name)
        reset_usec = 0 if is_silent else self._delay()
        for pair in [pair for pair in self._streams if name in pair]:
            stream = self._streams[pair]
            silent = pair if is_silent else ()
            delay = self._timeout(stream) if is_silent else reset_usec
            self._clock.after(delay, partial(self._drop, pair, stream, silent))
        self._wanted.pop(name, None)

    def mute(self, name: NodeName) -> None:
        """Mark an agent as frozen. It sends no heartbeats, so its peers close its streams."""
        self._mute[name] = None
        for pair in [pair for pair in self._streams if name in pair]:
            self._notice_later(pair, lambda: name in self._mute, partial(_others, pair, name))

    def unmute(self, name: NodeName) -> None:
        """Mark an agent as running again."""
        self._mute.pop(name, None)
        self._dial_again(name)

    def set_wanted(self, name: NodeName, wanted: dict[NodeName, StreamKind], *, is_idle: bool) -> None:
        """Replace the streams that a node keeps, by the rules of the effect SetStreams."""
        old = self._wanted.get(name, {})
        self._wanted[name], self._is_idle[name] = wanted, is_idle
        for peer in [peer for peer in old | wanted if old.get(peer) is not wanted.get(peer)]:
            if not self.has_stream(name, peer):
                self._dial((name, peer))
            elif self.kind(name, peer) not in (wanted.get(peer), StreamKind.CHILD):
                self.close(name, peer)

    def close(self, name: NodeName, peer: NodeName) -> None:
        """Close the stream to a peer, if there is one."""
        pair = _pair(name, peer)
        if pair in self._streams:
            self._drop_soon(pair)

    # Streams

    def send(self, source: NodeName, target: NodeName, data: bytes) -> None:
        """Send a message, or drop it when there is no stream."""
        pair = _pair(source, target)
        stream = self._streams.get(pair)
        if stream is None or source not in self._ends:
            return
        if self.reset_chance and self._rng.chance(self.reset_chance):
            self._drop_soon(pair)
            return
        queue = stream.queue[target]
        due = max(self._clock.now + self._delay(), queue[-1][0] if queue else 0)
        queue.append((due, data))
        self._pump(pair, stream, target)

    def send_datagram(self, source: NodeName, target: NodeName, data: bytes) -> None:
        """Send a datagram."""
        self.datagrams.send(source, target, data, self.delay_usec)

    @property
    def cut_ends(self) -> list[NodeName]:
        """The nodes at either end of a link that is cut, with repetitions."""
        return [name for way in self._cut for name in way]

    def is_cut(self, source: NodeName, target: NodeName) -> bool:
        """Whether the link from ``source`` to ``target`` is cut."""
        return (source, target) in self._cut

    def is_heard(self, name: NodeName, peer: NodeName) -> bool:
        """Whether the heartbeats of a peer arrive at a node now."""
        has_ears = self.has_stream(name, peer) and peer in self._ends
        return has_ears and peer not in self._mute and (peer, name) not in self._cut

    def is_hung(self, name: NodeName, peer: NodeName) -> bool:
        """Whether a peer's agent is frozen, while its kernel acknowledges the data of a node."""
        is_cut = (name, peer) in self._cut or (peer, name) in self._cut
        return peer in self._mute and peer in self._ends and not is_cut

    def reset(self, name: NodeName, peer: NodeName) -> None:
        """Reset the stream between two nodes, and notify both ends immediately."""
        pair = _pair(name, peer)
        if pair in self._streams:
            self._drop(pair, self._streams[pair])

    def has_stream(self, name: NodeName, peer: NodeName) -> bool:
        """Whether two nodes have a stream."""
        return _pair(name, peer) in self._streams

    def kind(self, name: NodeName, peer: NodeName) -> StreamKind:
        """Return what a connected peer is to a node."""
        child = self._streams[_pair(name, peer)].child
        if child is None:
            return StreamKind.MESH
        return StreamKind.PARENT if child == name else StreamKind.CHILD

    def _timeout(self, stream: _Stream | None) -> int:
        is_idle = stream is not None and stream.child is not None and self._is_idle[stream.child]
        return IDLE_TIMEOUT_USEC if is_idle else HEARTBEAT_TIMEOUT_USEC

    def _dial(self, wanted: Pair) -> None:
        pair = _pair(*wanted)

        def established() -> None:
            kinds = {self._wanted.get(name, {}).get(_other(pair, name)): name for name in pair}
            is_wanted = StreamKind.MESH in kinds or StreamKind.PARENT in kinds
            is_there = pair[0] in self._ends and pair[1] in self._ends
            if not is_wanted or not is_there or pair in self._streams:
                return
            if any(name in self._mute for name in pair) or pair in self._cut or pair[::-1] in self._cut:
                return
            stream = _Stream({name: deque() for name in pair}, kinds.get(StreamKind.PARENT))
            self._streams[pair] = stream
            for name, peer in (pair, (pair[1], pair[0])):
                if self._streams.get(pair) is stream and name in self._ends:
                    stream.told[name] = None
                    self._ends[name].connected(peer)

        if pair not in self._streams:
            self._clock.after(self._delay() + self._rng.below(self.dial_usec), established)

    def _dial_again(self, name: NodeName) -> None:
        for peer in self._wanted.get(name, {}):
            self._dial((name, peer))
        for peer, wanted in self._wanted.items():
            if name in wanted:
                self._dial((peer, name))

    def _drop(self, pair: Pair, stream: _Stream, silent: tuple[NodeName, ...] = ()) -> None:
        """End a stream; ``silent`` lists the ends that see a heartbeat timeout instead of a reset."""
        if self._streams.get(pair) is not stream:
            return
        del self._streams[pair]
        for name in pair:
            if name in self._ends and name in stream.told:
                self._ends[name].lost(_other(pair, name), is_silent=name in silent)
        self._dial(pair)

    def _drop_soon(self, pair: Pair) -> None:
        """End a stream after the current step. Further messages of that step are lost too."""
        self._clock.after(0, partial(self._drop, pair, self._streams[pair]))

    def _notice_later(
        self, pair: Pair, is_still_so: Callable[[], bool], silent: Callable[[], tuple[NodeName, ...]]
    ) -> None:
        """Close a stream after the heartbeat timeout, if ``is_still_so()`` holds by then."""
        stream = self._streams.get(pair)

        def noticed() -> None:
            if stream is not None and is_still_so():
                self._drop(pair, stream, silent())

        self._clock.after(self._timeout(stream) + self._rng.below(200 * USEC_PER_MSEC), noticed)

    def _pump(self, pair: Pair, stream: _Stream, target: NodeName) -> None:
        queue = stream.queue[target]
        way = (_other(pair, target), target)
        if target in stream.is_pumping or not queue or way in self._cut:
            return
        stream.is_pumping[target] = None

        def arrive() -> None:
            del stream.is_pumping[target]
            if self._streams.get(pair) is not stream or way in self._cut:
                return
            _, data = queue.popleft()
            self._pump(pair, stream, target)
            if target in self._ends:
                self._ends[target].received(way[0], data)

        self._clock.after(queue[0][0] - self._clock.now, arrive)

    def _delay(self) -> int:
        return self._rng.between(self.delay_usec // 10, self.delay_usec)

    # Links

    def cut(self, name: NodeName, peer: NodeName) -> None:
        """Cut the link between two nodes silently, in both directions."""
        self.cut_one_way(name, peer)
        self.cut_one_way(peer, name)

    def cut_one_way(self, source: NodeName, target: NodeName) -> None:
        """Cut the link from ``source`` to ``target`` silently, and leave the other direction unchanged."""
        way = (source, target)
        if way in self._cut:
            return
        self._cuts += 1
        number = self._cut[way] = self._cuts

        def silent() -> tuple[NodeName, ...]:
            # The end that times out resets the stream. The other end sees that unless its link is cut too.
            return (target, source) if (target, source) in self._cut else (target,)

        self._notice_later(_pair(*way), lambda: self._cut.get(way) == number, silent)

    def heal(self, name: NodeName, peer: NodeName) -> None:
        """Repair the link of two nodes."""
        pair = _pair(name, peer)
        ways = (pair, (pair[1], pair[0]))
        were_cut = [self._cut.pop(way, None) for way in ways]
        if not any(were_cut):
            return
        stream = self._streams.get(pair)
        if stream is None:
            self._dial(pair)
        else:
            for target in pair:
                self._pump(pair, stream, target)

    def isolate(self, side: Callable[[NodeName], bool], names: tuple[NodeName, ...]) -> None:
        """Cut all links between the nodes for which ``side`` is true and the other nodes."""
        for name in names:
            for peer in names:
                if side(name) and not side(peer):
                    self.cut(name, peer)

    def unplug(self, name: NodeName, names: tuple[NodeName, ...]) -> None:
        """Unplug a machine's cable: cut it off from all others, and let its kernel report that."""
        self.isolate(lambda one: one == name, names)
        if name not in self._unplugged:
            self._unplugged[name] = None
            if name in self._ends:
                self._ends[name].link_changed(is_up=False)

    def heal_all(self) -> None:
        """Repair every link."""
        unplugged, self._unplugged = self._unplugged, {}
        for name in unplugged:
            if name in self._ends:
                self._ends[name].link_changed(is_up=True)
        for pair in list(self._cut):
            self.heal(*pair)


def _other(pair: Pair, name: NodeName) -> NodeName:
    return pair[0] if name == pair[1] else pair[1]


def _others(pair: Pair, name: NodeName) -> tuple[NodeName, ...]:
    return (_other(pair, name),)


def _pair(name: NodeName, peer: NodeName) -> Pair:
    return (name, peer) if name < peer else (peer, name)
