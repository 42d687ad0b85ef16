# SPDX-License-Identifier: LGPL-2.1-or-later
"""Interprets the golden scripts of gossip, in a simulated network with negligible delay.

A script is a sequence of blocks that are separated by blank lines. A block has a ``# comment``, commands, a
line ``----``, and the expected output.

    cluster A B C           start these nodes as members of one cluster, and let them converge
    run 5s                  advance the time, without printing packets
    watch 1s                advance the time, and print packets
    asks A 5s               advance the time, and print how many pings A sent
    streams                 from now on, all nodes receive heartbeats on their streams, except on cut links
    cut A B / heal          drop all traffic between A and B; repair all links
    mute A B                drop only the datagrams from A to B
    kill A / start A [N]    cut A's power; boot A again, with incarnation N
    stop A / resume A       SIGSTOP, SIGCONT
    hear A B RUMOUR         A receives an update from B: alive C 3, suspect C 3 by D, faulty C 3 by D
    heard A B               A receives a heartbeat on its stream to B
    lost A B                the heartbeats on A's stream to B time out
    unplug A / plug A       A's own link goes down or comes up, and A is notified
    set A NAME [VALUE]      A sets an attribute, or removes it
    add A B / remove A B    A adds or removes the member B
    leave A                 A leaves the cluster
    expendable A B          from now on, the checker allows these nodes to be declared faulty while they run
    state [A B]             print the member lists of all nodes, or of A and B
"""

from synod.base.ids import NodeName
from synod.base.usec import format_span, parse_span
from synod.gossip.effects import (
    AttributeRejected,
    AttributesChanged,
    DatagramsBlocked,
    Effect,
    NodeStalled,
    ProbeAnswered,
    Refuted,
    SendPacket,
    StatusChanged,
)
from synod.gossip.events import (
    Event,
    Leave,
    LinkMonitor,
    MemberAdded,
    MemberRemoved,
    SetAttribute,
    StreamHeard,
    StreamLost,
)
from synod.gossip.messages import (
    Alive,
    Attributes,
    Faulty,
    Message,
    Ping,
    PingRequest,
    Profile,
    Rumour,
    Suspect,
    Versions,
)
from tests.gossip.world import SEC, Host, World


class Stage(World):
    """Nodes are named by the first command. Without streams, until one is heard."""

    def __init__(self) -> None:
        super().__init__([], has_streams=False)
        self.delay = 4
        self._lines: list[str] = []
        self._is_watching = False
        self._askers: list[NodeName] = []
        self._muted: set[tuple[NodeName, NodeName]] = set()

    def perform(self, command: str) -> list[str]:
        """Carry out one line and return what happened."""
        self._lines = []
        verb, *words = command.split()
        self._is_watching = verb == "watch"
        getattr(self, f"do_{verb}")(*words)
        return self._lines

    def step(self, host: Host, event: Event) -> tuple[Effect, ...]:
        effects = super().step(host, event)
        for effect in effects:
            if self._is_watching or not isinstance(effect, SendPacket):
                self._lines.append(f"{host.name}: {describe(effect)}")
        return effects

    def post(self, source: Host, target: Host, messages: tuple[Message, ...]) -> None:
        self._askers += [source.name for message in messages if isinstance(message, Ping)]
        if (source.name, target.name) not in self._muted:
            super().post(source, target, messages)

    # Commands

    def do_cluster(self, *names: str) -> None:
        for name in names:
            self.hosts[NodeName(name)] = Host(NodeName(name))
        for host in self.hosts.values():
            self.boot(host, incarnation=1)
        self.run(4 * SEC)
        self._lines.clear()

    def do_run(self, span: str) -> None:
        self.run(parse_span(span))

    do_watch = do_run

    def do_asks(self, name: str, span: str) -> None:
        self._askers.clear()
        self.do_run(span)
        self._lines.append(f"{name}: questions in {span}: {self._askers.count(NodeName(name))}")

    def do_streams(self) -> None:
        self.has_streams = True
        for host in self.hosts.values():
            self._beat(host, host.life)

    def do_cut(self, one: str, other: str) -> None:
        self.sever([one], [other])

    def do_mute(self, one: str, other: str) -> None:
        self._muted.add((NodeName(one), NodeName(other)))

    def do_heal(self) -> None:
        self.cut.clear()
        self._muted.clear()

    def do_kill(self, name: str) -> None:
        self.kill(self._host(name))

    def do_start(self, name: str, incarnation: str = "") -> None:
        self.boot(self._host(name), incarnation=int(incarnation) if incarnation else None)
        self._host(name).trouble = 1 << 62

    def do_stop(self, name: str) -> None:
        self.stop(self._host(name))

    def do_resume(self, name: str) -> None:
        self.resume(self._host(name))

    def do_hear(self, name: str, source: str, *words: str) -> None:
        self._is_watching = True
        self.receive(self._host(name), NodeName(source), (parse_rumour(words),))

    def do_heard(self, name: str, peer: str) -> None:
        self.step(self._host(name), StreamHeard(peer=NodeName(peer)))

    def do_lost(self, name: str, peer: str) -> None:
        self.step(self._host(name), StreamLost(peer=NodeName(peer)))

    def do_unplug(self, name: str) -> None:
        self.sever([name], [other for other in self.hosts if other != name])
        self.step(self._host(name), LinkMonitor(is_up=False))

    def do_plug(self, name: str) -> None:
        self.cut = {pair for pair in self.cut if name not in pair}
        self.step(self._host(name), LinkMonitor(is_up=True))

    def do_set(self, name: str, attribute: str, value: str | None = None) -> None:
        self.step(self._host(name), SetAttribute(name=attribute, value=value))

    def do_add(self, name: str, peer: str) -> None:
        if NodeName(peer) not in self.hosts:
            self.hosts[NodeName(peer)] = Host(NodeName(peer))
        self.step(self._host(name), MemberAdded(name=NodeName(peer)))

    def do_remove(self, name: str, peer: str) -> None:
        self.checker.forget(self._host(name), NodeName(peer))
        self.step(self._host(name), MemberRemoved(name=NodeName(peer)))

    def do_leave(self, name: str) -> None:
        self.step(self._host(name), Leave())

    def do_expendable(self, *names: str) -> None:
        for name in names:
            self._host(name).trouble = 1 << 62

    def do_state(self, *names: str) -> None:
        for host in self.hosts.values():
            if names and host.name not in names:
                continue
            if not host.is_up:
                self._lines.append(f"{host.name}: down")
                continue
            gossip = host.gossip
            parts = [f"{host.name}: incarnation {gossip.incarnation}, health {gossip.health_score}"]
            parts += [
                f"{view.name} {view.status.value} {view.incarnation}"
                f"{' by ' + ' '.join(view.accusers) if view.accusers else ''}"
                f"{''.join(f' {key}={value}' for key, value in view.attributes)}"
                for view in gossip.members
            ]
            self._lines.append("; ".join(parts))

    def _host(self, name: str) -> Host:
        return self.hosts[NodeName(name)]


def parse_rumour(words: tuple[str, ...]) -> Rumour:
    kind, node, incarnation = words[0], NodeName(words[1]), int(words[2])
    if kind == "alive":
        return Alive(node=node, incarnation=incarnation)
    rumour = {"suspect": Suspect, "faulty": Faulty}[kind]
    return rumour(node=node, incarnation=incarnation, accuser=NodeName(words[4]))


def describe(effect: Effect) -> str:
    match effect:
        case SendPacket(peer=peer, messages=messages):
            return f"-> {peer} {', '.join(describe_message(message) for message in messages)}"
        case StatusChanged(peer=peer, status=status, incarnation=incarnation, accusers=accusers):
            return f"{peer} {status.value} {incarnation}{' by ' + ' '.join(accusers) if accusers else ''}"
        case ProbeAnswered(peer=peer):
            return f"{peer} answered without a stream"
        case AttributesChanged(peer=peer, attributes=attributes):
            return f"{peer} has {listed(attributes) or 'no attributes'}"
        case AttributeRejected(name=name, reason=reason):
            return f"{name} rejected: {reason}"
        case Refuted(accuser=accuser, incarnation=incarnation):
            return f"refutes {accuser} as {incarnation}"
        case DatagramsBlocked(peer=peer, is_blocked=is_blocked):
            return f"datagrams of {peer} {'are blocked' if is_blocked else 'pass'}"
        case NodeStalled(span=span):
            return f"stood still for {format_span(span)}"


def describe_message(message: Message) -> str:
    match message:
        case PingRequest(target=target):
            return f"ping {target} for me"
        case Alive(node=node, incarnation=incarnation):
            return f"alive {node} {incarnation}"
        case Suspect(node=node, incarnation=incarnation, accuser=accuser):
            return f"suspect {node} {incarnation} by {accuser}"
        case Faulty(node=node, incarnation=incarnation, accuser=accuser):
            return f"faulty {node} {incarnation} by {accuser}"
        case Profile(node=node, attributes=attributes):
            return f"profile {node} {listed(attributes)}".rstrip()
        case Versions(rows=rows):
            return f"versions of {' '.join(row.node for row in rows)}"
        case _:
            return type(message).__name__.lower()


def listed(attributes: Attributes) -> str:
    return " ".join(f"{name}={value}" for name, value in attributes)
