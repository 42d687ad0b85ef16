# SPDX-License-Identifier: LGPL-2.1-or-later
"""A world whose network, disks, clocks and clients are driven by a seed; faults.py injects the faults.

This world does not simulate jumps of the wall clock, because the log never reads it. The agent passes only
CLOCK_BOOTTIME to the log (agent/local/clock.py), and the import contracts in pyproject.toml keep the log's
core from importing a clock.
"""

import heapq
from collections.abc import Callable, Sequence
from typing import Final

from simtest.core.history import Call, Recorder
from simtest.core.violation import ViolationError
from simtest.log.clients import Clients, Registers
from simtest.log.host import Host
from simtest.log.world import World
from synod.base.errors import StorageError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.log.protocol.effects import (
    Committed,
    Effect,
    Install,
    Persist,
    ProposalRejected,
    ReadFailed,
    ReadReady,
)
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import (
    Compact,
    Event,
    PeerLost,
    Persisted,
    PersistFailed,
    Propose,
    ReadIndexRequest,
    Receive,
    Several,
    SnapshotPersisted,
    Tick,
)
from synod.log.protocol.membership import Configuration
from synod.log.protocol.messages import Forward, ForwardRefused, Message
from synod.log.protocol.timing import Timing
from synod.sim.clock import PPM, Rng

TIMING: Final = Timing(
    heartbeat=Usec(30 * USEC_PER_MSEC),
    election_min=Usec(150 * USEC_PER_MSEC),
    election_max=Usec(300 * USEC_PER_MSEC),
    stream_loss_min=Usec(10 * USEC_PER_MSEC),
    stream_loss_max=Usec(40 * USEC_PER_MSEC),
)
"""Faster than the real timing, so that a run contains many elections."""

DRIFT_PPM_MAX: Final = 4900
"""Two clocks differ by less than 1 % in speed."""

_TRIES: Final = 5
"""How often a client proposes the same request."""


class NodeEnvironment:
    """One node's environment: its clock, its disk's behaviour, and its clients."""

    def __init__(self, ppm: int) -> None:
        self.ppm = ppm
        """Parts per million by which its clock is fast."""

        self.began = 0
        """The world time at which its clock began, moved forward by the time for which the clock was paused.
        """

        self.frozen_until = 0
        self.timer = 0
        """The number of times that the timer was set. Only the latest setting fires."""

        self.syncing = 0
        """How many writes are being made durable."""

        self.busy_until = 0
        """The time until which the disk is stalled."""

        self.is_broken = False
        """Whether a write has failed since the node's start. Nothing is written after that."""

        self.is_crash_due = False
        """Whether the next write is cut short by a power failure."""

        self.news: list[Event] = []
        """The events that have arrived in the current iteration of the node's event loop."""

        self.clients: Clients


class SeededWorld(World):
    """A world in which run() advances the time, and the seed determines all delays and losses."""

    def __init__(self, founders: Sequence[str], joiners: Sequence[str], seed: int) -> None:
        super().__init__(founders, joiners, seed, TIMING)
        self.founders = Configuration.of(voters=map(NodeName, founders))
        self.rng = Rng("log world", seed)
        is_drifting = self.rng.chance(0.5)
        self.places = {
            name: NodeEnvironment(self.rng.between(-DRIFT_PPM_MAX, DRIFT_PPM_MAX) if is_drifting else 0)
            for name in self.hosts
        }
        self.compaction = self.rng.pick((0.0, 0.3, 1.0, 1.0))
        """Probability that a node makes a snapshot after an entry."""

        for host in self.hosts.values():
            host.make_replica, host.tail_bytes = Registers, self.rng.pick((0, 0, 0, 1000))
        self.installed = 0
        """The number of snapshots that replaced the state of a running node."""

        self.loss = self.repetition = 0.0
        self.delay_usec = self.disk_usec = 3 * USEC_PER_MSEC
        self.payload_bytes = 0
        self.turn_usec = Rng("turns of the loop", seed).pick((0, 0, USEC_PER_MSEC, 10 * USEC_PER_MSEC))
        """How long a node collects events to handle them in a single step; 0 for one event at a time."""

        self.cut: dict[tuple[NodeName, NodeName], None] = {}
        self.recorder = Recorder()
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._count = 0
        self._streams: dict[tuple[NodeName, NodeName], int] = {}

    # Time

    def after(self, delay: int, action: Callable[[], None]) -> None:
        """Schedule an action ``delay`` microseconds from now."""
        self._count += 1
        heapq.heappush(self._heap, (self.now + delay, self._count, action))

    def run(self, duration: int) -> None:
        """Advance the time by ``duration`` microseconds."""
        end = self.now + duration
        while self._heap and self._heap[0][0] <= end:
            time, _, action = heapq.heappop(self._heap)
            self.now = Usec(time)
            action()
        self.now = Usec(end)

    def local_time(self, host: Host) -> Usec:
        """Return the time on a node's own clock, which begins at each boot and may run fast or slow."""
        place = self.places[host.name]
        return Usec((self.now - place.began) * (PPM + place.ppm) // PPM)

    def stepped(self, host: Host) -> None:
        """Set the node's timer, which sometimes fires late."""
        deadline, place = host.raft.deadline, self.places[host.name]
        place.timer += 1
        if deadline is None:
            return
        number, late = place.timer, self.rng.pick((0, 0, 0, 1, 5, 200)) * USEC_PER_MSEC // 10
        delay = max(0, deadline - self.local_time(host)) * PPM // (PPM + place.ppm) + 1

        def ring() -> None:
            if place.timer == number:
                self.step(host, Tick())

        self.after(delay + late, lambda boot=host.boot: self.when_awake(host, boot, ring))  # type: ignore[misc]

    def when_awake(self, host: Host, boot: int, action: Callable[[], None]) -> None:
        """Run an action as soon as a node is not frozen. Drop the action if that boot has ended."""
        if not host.is_up or host.boot != boot:
            return
        wait = self.places[host.name].frozen_until - self.now
        if wait > 0:
            self.after(wait, lambda: self.when_awake(host, boot, action))
        else:
            action()

    def feed(self, host: Host, event: Event) -> None:
        """Deliver an event as soon as a node is not frozen, unless the node crashes first."""
        self.when_awake(host, host.boot, lambda: self._gather(host, event))

    def _gather(self, host: Host, event: Event) -> None:
        place = self.places[host.name]

        def digest() -> None:
            news, place.news = place.news, []
            self.step(host, Several(events=tuple(news)))

        if not self.turn_usec:
            self.step(host, event)
            return
        place.news.append(event)
        if len(place.news) == 1:
            boot = host.boot
            self.after(self.turn_usec, lambda: self.when_awake(host, boot, digest))

    # Starting and stopping nodes

    def leaders(self) -> list[Host]:
        """List the running nodes that consider themselves leader and are not frozen."""
        return [
            host
            for host in self.hosts.values()
            if host.is_up
            and host.raft.leader == host.name
            and self.places[host.name].frozen_until <= self.now
        ]

    def start(self, host: Host) -> None:
        """Power a node on. With a damaged disk it remains down."""
        place = self.places[host.name] = NodeEnvironment(self.places[host.name].ppm)
        place.began = self.now - self.rng.below(USEC_PER_MSEC)
        place.clients = Clients(host, host.boot + 1, self.recorder)
        try:
            self.boot(host)
        except StorageError as error:
            if not host.disk.is_damaged:
                raise ViolationError(f"torn write: a power cut was reported as damage: {error}") from error
            self.remark(f"{host.name} does not start: {error}")

    def lose_power(self, host: Host) -> None:
        """Power a node off, even in the middle of a write."""
        if host.is_up:
            place = self.places[host.name]
            if not place.is_broken:
                host.disk.crash(list(host.writing)[: place.syncing], self.rng)
            host.crash()

    def reset(self, one: Host, other: Host) -> None:
        """Reset the stream between two nodes. Messages in flight are lost, and both nodes are notified."""
        for source, target in ((one, other), (other, one)):
            self._streams[source.name, target.name] = self._streams.get((source.name, target.name), 0) + 1
            if target.is_up and source is not target:
                self.feed(target, PeerLost(peer=source.name))

    # Network

    def post(self, source: Host, target: Host, message: Message) -> None:
        """Lose, delay or repeat a message."""
        link, boot = (source.name, target.name), target.boot
        if link in self.cut or self.rng.chance(self.loss):
            return
        # Streams never duplicate messages, but the core relies on that only for these two types.
        is_once = isinstance(message, Forward | ForwardRefused)
        copies = 2 if not is_once and self.rng.chance(self.repetition) else 1
        stream = self._streams.get(link, 0)

        def arrive() -> None:
            if link not in self.cut and stream == self._streams.get(link, 0):
                self.when_awake(target, boot, read)

        def read() -> None:
            self._gather(target, Receive(peer=source.name, message=message))

        for _ in range(copies):
            self.after(self.rng.between(USEC_PER_MSEC // 2, self.delay_usec), arrive)

    # Disk

    def written_later(self, host: Host, persist: Persist) -> None:
        """Begin a sync unless one is in progress. The next sync then covers all waiting writes."""
        place = self.places[host.name]
        if place.is_broken:
            host.writing.clear()
        elif not place.syncing:
            self._sync(host, place)

    def _sync(self, host: Host, place: NodeEnvironment) -> None:
        place.syncing, boot = len(host.writing), host.boot
        delay = max(0, place.busy_until - self.now) + self.rng.below(self.disk_usec)
        if place.is_crash_due:
            self.after(delay // 2, lambda: self.lose_power(host) if host.boot == boot else None)

        def done() -> None:
            if host.is_up and host.boot == boot and not place.is_broken:
                seq, place.syncing = host.write(place.syncing), 0
                self._save_later(host, boot)
                if host.writing:
                    self._sync(host, place)
                self.feed(host, Persisted(seq=seq))

        self.after(delay, done)

    def _save_later(self, host: Host, boot: int) -> None:
        if host.saving:
            self.after(self.rng.below(5 * self.disk_usec), lambda: self._save(host, boot))

    def _save(self, host: Host, boot: int) -> None:
        if host.is_up and host.boot == boot and host.saving and not self.places[host.name].is_broken:
            event = SnapshotPersisted(index=host.save())
            self._save_later(host, boot)  # a sync may have completed the writes of several

            def saved() -> None:
                self.installed += any(isinstance(effect, Install) for effect in self.step(host, event))

            self.when_awake(host, boot, saved)

    def _compact_later(self, host: Host) -> None:
        """Schedule a compaction of a node's log, with a snapshot of its current state."""
        event, boot = Compact(index=host.replica.index, state=host.replica.state), host.boot
        self.after(
            self.rng.below(self.disk_usec),
            lambda: self.when_awake(host, boot, lambda: (self.step(host, event), None)[1]),
        )

    def break_disk(self, host: Host) -> None:
        """Fail the write in progress, and leave an unknown part of it on the disk."""
        place = self.places[host.name]
        if place.syncing and not place.is_broken:
            place.is_broken = True
            host.disk.crash(list(host.writing)[: place.syncing], self.rng)
            self.feed(host, PersistFailed(seq=host.writing[place.syncing - 1].seq))
            host.writing.clear()

    # Clients

    def write(self, host: Host, key: str, call: Call) -> ReqId:
        """Let a client write."""
        req, payload = self.places[host.name].clients.write(key, call, self.payload_bytes)
        self.feed(host, Propose(req=req, payload=payload))
        return req

    def read(self, host: Host, key: str) -> None:
        """Let a client read."""
        self.feed(host, ReadIndexRequest(token=self.places[host.name].clients.read(key)))

    def tell(self, host: Host, effect: Effect) -> None:
        """Pass an effect to the node's clients, and sometimes schedule a compaction."""
        clients = self.places[host.name].clients
        match effect:
            case Committed():
                clients.committed(effect)
                if self.rng.chance(self.compaction):
                    self._compact_later(host)
            case ReadReady(token=token):
                clients.ready(token)
            case ReadFailed(token=token):
                clients.failed(token)
            case ProposalRejected(req=req, definite=definite):
                if clients.rejected(req, definite=definite, tries=_TRIES):
                    boot, delay = host.boot, self.rng.pick((1, 20 * USEC_PER_MSEC, TIMING.election_max))
                    self.after(
                        self.rng.below(delay),
                        lambda: self.when_awake(host, boot, lambda: self._propose_again(host, req)),
                    )

    def _propose_again(self, host: Host, req: ReqId) -> None:
        payload = self.places[host.name].clients.again(req)
        if payload is not None:
            self.step(host, Propose(req=req, payload=payload))
