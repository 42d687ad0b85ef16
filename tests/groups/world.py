# SPDX-License-Identifier: LGPL-2.1-or-later
"""A seeded simulation of the group daemons: the real Machine and the real view, under faults.

The log commits late and sometimes twice, and each node reads the view late and skips states. A stream loses
its last messages at a cut. Members use a replicated register, so that the run has a history of calls.
"""

from collections.abc import Callable
from functools import partial
from itertools import combinations, count

from simtest.core.violation import ViolationError
from synod.base.ids import NodeName
from synod.groups.core.detector import HEARTBEAT_USEC
from synod.groups.core.machine import Connected, Event, Machine, Observed, Phase, Received, Send, Tick
from synod.groups.core.messages import Data, Join, Leave
from synod.groups.core.table import DeliverData, Delivery
from synod.model.groups import GroupCommand, GroupView, apply_group_command, remove_daemons
from synod.net.group_frames import Reason
from synod.sim.clock import Clock, Rng
from tests.groups.histories import History, check_histories

MSEC, SEC = 1000, 1_000_000


class Daemon:
    def __init__(self, world: "World", node: NodeName) -> None:
        self.world, self.node = world, node
        self.machine = Machine(node, str(next(world.numbers)).encode(), world.clock.now)
        self.members: dict[int, History] = {}
        self.senders: list[int] = []
        """The members that have not asked to leave."""
        self.stalled_until = 0
        self.is_quorate = self.is_proposing = False
        self._inbox: list[Event] = []
        world.clock.after(world.rng.below(HEARTBEAT_USEC), self._tick)

    @property
    def is_running(self) -> bool:
        return self.world.daemons.get(self.node) is self and self.machine.phase is not Phase.REMOVED

    def knows(self, other: "Daemon") -> bool:
        return other.machine.me in self.machine.view.daemons

    def _tick(self) -> None:
        if self.is_running:
            self.feed(Tick())
            self.observe()
            self.world.clock.after(HEARTBEAT_USEC, self._tick)

    def observe(self) -> None:
        self.feed(Observed(None if self.node in self.world.without_quorum else self.world.view))

    def feed(self, event: Event) -> None:
        self._inbox.append(event)
        while self._inbox and self.is_running and self.world.clock.now >= self.stalled_until:
            event = self._inbox.pop(0)
            if isinstance(event, Observed):
                self.is_quorate = event.view is not None
            for effect in self.machine.step(event, self.world.clock.now):
                if isinstance(effect, Send):
                    self.world.transmit(self, effect)
                else:
                    self._deliver(effect)
            if not self.is_proposing and (command := self.machine.proposal()) is not None:
                self.world.propose(self, command)

    def _deliver(self, delivery: Delivery) -> None:
        if not self.is_quorate:
            raise ViolationError(f"quorum: {self.node} delivers without a quorum")
        for history in (self.members[client] for client in delivery.clients):
            if isinstance(delivery, DeliverData):
                history.message(delivery.block.decode(), self.world.clock.now)
            else:
                change = delivery.change
                history.change(str(change.member.pid), change.reason, [str(m.pid) for m in change.members])

    def join(self, group: str = "g") -> History:
        client = next(self.world.numbers)
        history = self.members[client] = History(str(client), group)
        self.world.histories.append(history)
        self.senders.append(client)
        self.feed(Join(client, group, client, 0))
        return history

    def send(self, client: int) -> None:
        self.feed(Data(client, self.members[client].send(self.world.clock.now).encode()))

    def leave(self, client: int) -> None:
        self.senders.remove(client)
        self.feed(Leave(client, Reason.LEFT))


class World:
    def __init__(self, seed: int = 0, *, delay_usec: int = 5 * MSEC) -> None:
        self.clock, self.rng, self.numbers = Clock(), Rng("groups", seed), count(1)
        self.view, self.entries = GroupView(), 0
        self.daemons: dict[NodeName, Daemon] = {}
        self.histories: list[History] = []
        self.without_quorum: list[str] = []
        self.cuts: list[set[str]] = []
        self._delay_usec = delay_usec
        self._streams: dict[frozenset[Daemon], dict[Daemon, int]] = {}
        """For each stream, when the last message to each end arrives."""
        self._connect()

    def __getitem__(self, node: str) -> Daemon:
        return self.daemons[NodeName(node)]

    def start(self, node: str) -> Daemon:
        """Start a node's daemon, in the place of any earlier one."""
        self.daemons[NodeName(node)] = Daemon(self, NodeName(node))
        return self[node]

    def run(self, usec: int) -> None:
        until = self.clock.now + usec
        while self.clock.advance(until):
            pass

    def nodes(self) -> str:
        return "".join(one.node for one in self.view.daemons if one.id in self.view.members)

    def _delay(self) -> int:
        return self.rng.between(1, self._delay_usec * (10 if self.rng.chance(0.05) else 1))

    def _connect(self) -> None:
        for a, b in combinations(self.daemons.values(), 2):
            pair = frozenset((a, b))
            if pair not in self._streams and {a.node, b.node} not in self.cuts and a.knows(b) and b.knows(a):
                self._streams[pair] = {a: 0, b: 0}
                a.feed(Connected(b.machine.me.id))
                b.feed(Connected(a.machine.me.id))
        self.clock.after(100 * MSEC, self._connect)

    def cut(self, a: str, b: str, usec: int) -> None:
        self.cuts.append({a, b})
        self._streams = {key: one for key, one in self._streams.items() if {d.node for d in key} != {a, b}}
        self.clock.after(usec, partial(self.cuts.remove, {a, b}))

    def lose_quorum(self, node: str, usec: int) -> None:
        self.without_quorum.append(node)
        self.clock.after(usec, partial(self.without_quorum.remove, node))

    def declare_lost(self, node: str) -> None:
        self._set_view(remove_daemons(self.view, [one.id for one in self.view.daemons if one.node == node]))

    def transmit(self, sender: Daemon, send: Send) -> None:
        def arrive(peer: Daemon, stream: object) -> None:
            if self._streams.get(frozenset((sender, peer))) is stream:
                peer.feed(Received(sender.machine.me.id, (send.message,)))

        for peer in self.daemons.values():
            if peer.machine.me.id in send.peers and (stream := self._streams.get(frozenset((sender, peer)))):
                stream[peer] = max(stream[peer], self.clock.now + self._delay())
                self.clock.after(stream[peer] - self.clock.now, partial(arrive, peer, stream))

    def propose(self, daemon: Daemon, command: GroupCommand) -> None:
        def commit() -> None:
            self.entries += 1
            if isinstance(view := apply_group_command(self.view, command), GroupView):
                self._set_view(view)

        def settle() -> None:
            if daemon.node not in self.without_quorum:
                commit()
            daemon.is_proposing = False
            daemon.observe()

        daemon.is_proposing = True
        self.clock.after(2 * self._delay(), settle)
        if self.rng.chance(0.1):
            self.clock.after(10 * self._delay(), commit)

    def _set_view(self, view: GroupView) -> None:
        self.view = view
        for daemon in self.daemons.values():
            self.clock.after(2 * self._delay(), daemon.observe)

    def check(self) -> None:
        """Check a world that has come to rest."""
        running = [daemon for daemon in self.daemons.values() if daemon.is_running]
        check_histories(self.histories, [one.members[client] for one in running for client in one.senders])


def inject_fault(world: World, nodes: str) -> None:
    rng = world.rng
    node, usec = rng.pick(nodes), rng.pick([50 * MSEC, 500 * MSEC, 2 * SEC, 5 * SEC, 12 * SEC])
    faults: list[Callable[[], object]] = [
        lambda: world.cut(node, rng.pick(nodes), usec),
        lambda: world.cut(node, rng.pick(nodes), MSEC),
        lambda: [world.cut(node, other, usec) for other in nodes],
        lambda: world.lose_quorum(node, usec),
        lambda: world.declare_lost(node),
        lambda: world.daemons.pop(NodeName(node), None),
        lambda: world.start(node).join(),
        lambda: node in world.daemons and setattr(world[node], "stalled_until", world.clock.now + usec),
    ]
    rng.pick(faults)()


def act(world: World, node: str) -> None:
    rng, daemon = world.rng, world.daemons.get(NodeName(node))
    if daemon is None or not daemon.is_running:
        if rng.chance(0.1):
            world.start(node).join()
    elif not daemon.senders or rng.chance(0.05):
        daemon.join(rng.pick("gh"))
    elif rng.chance(0.03):
        daemon.leave(rng.pick(daemon.senders))
    else:
        daemon.send(rng.pick(daemon.senders))


def run_seed(seed: int) -> World:
    """Run bursts of calls with faults among them, end the faults, and check. Raises ViolationError."""
    world = World(seed, delay_usec=20 * MSEC)
    nodes = "abcde"[: 2 + seed % 4]
    for node in nodes:
        world.start(node).join()
    for _ in range(8):
        world.run(world.rng.between(0, 4 * SEC))
        for _ in range(40):
            act(world, world.rng.pick(nodes))
            world.run(world.rng.below(10 * MSEC))
            if world.rng.chance(0.04):
                inject_fault(world, nodes)
    world.run(24 * SEC)
    world.check()
    return world
