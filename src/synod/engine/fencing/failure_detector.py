# SPDX-License-Identifier: LGPL-2.1-or-later
"""The vigil: who is silent, who is lost, and what proves that a lost node runs nothing (safety rule 2).

Losing a node is an opinion; it only ends its leases. Its grants move on proof alone: a fence device that
confirms, or the end of a lease with a fuse. A stream that was *reset* shows a machine that lives, whose
agent is probably being restarted; a stream that fell *silent* shows nothing, and counts at once when nobody
else hears the node. A node whose lease has run out is lost whoever hears it: its units have stopped. Before
that, a leader that does not hear a node gives way to a voter that does.

Two things contradict a silence: a peer that hears the node on its stream, for as long as it does; and an
answer of the node to a datagram, by whichever way, for as long as a lease, unless gossip misses it again. A
leader that stood still lately, or whose own link is down, concludes nothing from any silence. One that
hears less than half of the others would lead no more if the nodes voted; where they do not, it offers the
office to those that it does not hear before it calls them lost. Where they do, it concludes nothing from a
silence until a majority has confirmed its office since. One that has heard nobody for a while gives the
others as long to come back as after a reset stream.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, sooner
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.lease import Lease
from synod.engine.protocol.messages import Reachability
from synod.model.commands import NodeState, Proof, SetNode
from synod.model.rows import NodeRow

RESET_USEC: Final = Usec(3 * USEC_PER_SEC)
"""After a reset stream: longer than an agent's restart."""
SILENT_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""After a stream that fell silent: until the others have said whether they hear the node."""
MISSED_USEC: Final = Usec(300 * USEC_PER_MSEC)
"""After a stream that fell silent: until all have missed a node that is dead, whenever it last spoke."""
ANSWER_USEC: Final = Usec(50 * USEC_PER_MSEC)
"""After a stream that fell silent: until a node that lives has answered a datagram, by whichever way."""
GIVE_WAY_USEC: Final = Usec(1 * USEC_PER_SEC)
"""Between two attempts to give way."""


@dataclass(frozen=True, slots=True)
class _Loss:
    """Since when this node does not hear another one, and how that began."""

    since: Usec
    is_silent: bool

    @property
    def news_at(self) -> Usec:
        """When the others have certainly said whether they hear it."""
        return Usec(self.since + SILENT_USEC)

    @property
    def missed_at(self) -> Usec:
        """When nobody hears it any more, if it is dead."""
        return Usec(self.since + MISSED_USEC)

    @property
    def timeout_usec(self) -> Usec:
        """Until when nothing is concluded although nobody hears it."""
        return Usec(self.since + (ANSWER_USEC if self.is_silent else RESET_USEC))


class FailureDetector:
    """Every node listens; the leader draws the conclusions."""

    def __init__(
        self,
        view: NodeView,
        lease: Lease,
        suspicions: Suspicions,
        proposals: Proposals,
        fencing: Fencing,
        hand_over_to: Callable[[NodeName], bool],
        offer_to: Callable[[NodeName], bool],
        has_voters: Callable[[], bool],
    ) -> None:
        self._view = view
        self._lease = lease
        self._suspicions = suspicions
        self._proposals = proposals
        self._fencing = fencing
        self._hand_over_to = hand_over_to
        self._offer_to = offer_to
        self._has_voters = has_voters
        self._offered: dict[NodeName, Usec] = {}
        """Who could have led since this node ceased to hear it, and from when on."""
        self._gave_way_at = Usec(-GIVE_WAY_USEC)
        self._losses: dict[NodeName, _Loss] = {}
        self._heard_by: dict[NodeName, dict[NodeName, None]] = {}
        """Whom each peer has said that it hears; one that is missing has not said anything on its stream."""
        self._telling: dict[NodeName, int] = {}
        """Nodes whose loss is on its way into the log, and by which proposal."""
        self._alone_until = Usec(-RESET_USEC)
        """When this node last got a stream while it had none."""

    @property
    def deadline(self) -> Usec | None:
        """When to look again at a silent node."""
        if not self._view.is_leading:
            return None
        marks = [self._lease.ends_at(name) for name in self._view.state.nodes]
        marks.extend(self._fencing.deadline)
        marks.append(Usec(self._alone_until + RESET_USEC))
        for name in self._losses:
            marks.extend(self.marks(name))
        marks += [Usec(since + GIVE_WAY_USEC) for since in self._offered.values()]
        first: Usec | None = None
        for mark in marks:
            if mark is not None and mark > self._view.now:
                first = sooner(first, mark)
        return first

    def marks(self, name: NodeName) -> list[Usec]:
        """Say when silence() may come to another conclusion about a node that is not heard."""
        loss = self._loss(name)
        marks = [loss.news_at, loss.missed_at, loss.timeout_usec, self._timeout_usec(name, loss)]
        return marks if self._suspicions.deadline is None else [*marks, self._suspicions.deadline]

    def lost_at(self, name: NodeName) -> Usec:
        """Say since when a node is not heard."""
        return self._loss(name).since

    def _loss(self, name: NodeName) -> _Loss:
        """Return how a node was lost; one that was never heard counts as reset when first asked for."""
        return self._losses.setdefault(name, _Loss(self._view.now, is_silent=False))

    # Hearing

    def lost(self, peer: NodeName, *, is_silent: bool) -> None:
        """Note that the stream to a peer is gone, and tell the others."""
        self._losses[peer] = _Loss(self._view.now, is_silent)
        self._heard_by.pop(peer, None)
        self._say(peer, is_heard=False)
        if self._view.is_leading and is_silent:
            self._lease.hurry()  # which asks whether a majority is left

    def heard(self, peer: NodeName) -> None:
        """Note a stream to a peer; tell it whom this node hears, and the others that the peer is heard."""
        if len(self._view.connected) == 1:
            self._alone_until = self._view.now
        self._losses.pop(peer, None)
        self._offered.pop(peer, None)
        self._fencing.forget(peer)
        self._heard_by.pop(peer, None)
        for node in self._view.connected:
            if node != peer:
                self._view.outbox.send(peer, Reachability(node=node, is_heard=True))
        self._say(peer, is_heard=True)

    def _say(self, node: NodeName, *, is_heard: bool) -> None:
        for peer in self._view.connected:
            if peer != node:
                self._view.outbox.send(peer, Reachability(node=node, is_heard=is_heard))

    def hear(self, peer: NodeName, message: Reachability) -> None:
        """Take what a peer says of another."""
        heard = self._heard_by.setdefault(peer, {})
        if message.is_heard:
            heard[message.node] = None
        else:
            heard.pop(message.node, None)

    def connected_peers(self, node: NodeName) -> list[NodeName]:
        """List the peers that say that they hear a node."""
        return [
            peer for peer in self._view.connected if peer != node and node in self._heard_by.get(peer, {})
        ]

    def _is_heard_by_others(self, node: NodeName) -> bool:
        return bool(self.connected_peers(node))

    def _is_unsure(self, node: NodeName) -> bool:
        """Whether somebody may hear it who has not said so yet."""
        return any(peer not in self._heard_by for peer in self._view.connected if peer != node)

    # Conclusions

    def step_down(self) -> None:
        """Withdraw the proposals that declare nodes lost: this node may have been the isolated node."""
        for number in list(self._telling.values()):
            self._proposals.withdraw(number)

    def reconcile(self) -> None:
        """Draw the conclusions that are due, while this node leads."""
        if not self._view.is_leading:
            return
        for name, row in self._view.state.nodes.items():
            if name == self._view.me:
                continue
            if row.state is NodeState.ONLINE:
                self._start_check(name, row)
            elif row.state in (NodeState.LOST, NodeState.LEAVING) and self._may_run_something(name, row):
                self._prove(name, row)

    def _start_check(self, name: NodeName, row: NodeRow) -> None:
        reason = self._reason(name, row)
        if not reason or name in self._telling or (self._hears_few and self._offer(name)):
            return
        self._view.outbox.report(MessageId.NODE_LOST, PRIORITY_WARNING, f"'{name}' is lost: {reason}.")
        # One that was withdrawn may be in the log: a second would void the proofs that name the first.
        command = SetNode(node=name, state=NodeState.LOST, since=row.since)
        self._telling[name] = self._proposals.put(command, lambda _: self._telling.pop(name, None))

    @property
    def _hears_few(self) -> bool:
        """Whether this node may be the one that is cut off; of two nodes nobody can tell."""
        nodes = self._view.state.nodes.items()
        others = [name for name, row in nodes if row.state is NodeState.ONLINE and name != self._view.me]
        heard = sum(name in self._view.connected for name in others)
        return len(others) > 1 and 2 * heard < len(others)

    def _offer(self, name: NodeName) -> bool:
        """Let a node lead that is not heard; return whether one may still take the office."""
        if any(since + GIVE_WAY_USEC > self._view.now for since in self._offered.values()):
            return True
        if name in self._view.connected or name in self._offered or not self._offer_to(name):
            return False
        self._offered[name] = self._view.now
        return True

    def _reason(self, name: NodeName, row: NodeRow) -> str:
        """Say why a node counts as lost; empty when it does not."""
        if row.has_watchdog and self._lease.is_over(name):
            return "its lease has run out"
        if name in self._view.connected:
            return ""
        if self._is_heard_by_others(name) and self._is_only_out_of_reach(name):
            self._give_way(name)
        if self._has_voters() and self._lease.led_at < self._loss(name).since:
            return ""  # it may be cut off itself: its entry would be committed when all are back
        if self._loss(name).since < self._alone_until and self._view.now < self._alone_until + RESET_USEC:
            return ""  # the whole network may have been down, and streams come back one after the other
        return self.silence(name)

    def _is_only_out_of_reach(self, name: NodeName) -> bool:
        """Whether who hears a node has not just failed to notice yet: a new leader counts leases anew."""
        loss = self._loss(name)
        is_alive = self._suspicions.has_answered_probe(name, loss.since)
        return (loss.news_at if is_alive else loss.missed_at) <= self._view.now

    def silence(self, name: NodeName) -> str:
        """Say why a node that is not heard counts as gone; empty when it may still be there."""
        loss = self._loss(name)
        if self._is_heard_by_others(name):
            return ""
        if self._suspicions.is_blind or self._timeout_usec(name, loss) > self._view.now:
            return ""
        if self._is_unsure(name) and loss.news_at > self._view.now:
            return ""
        return "its stream fell silent" if loss.is_silent else "its stream was reset, and it is not back"

    def _timeout_usec(self, name: NodeName, loss: _Loss) -> Usec:
        """Say until when a loss means nothing; who answers datagrams has a lease's time to come back.

        Not more: of one that can be told nothing, nothing can be had.
        """
        if self._suspicions.has_answered_probe(name, loss.since):
            timing = self._lease.usual.of(self._view.state.nodes.get(name))
            return max(loss.timeout_usec, Usec(loss.since + timing.lease))
        return loss.timeout_usec

    def _give_way(self, name: NodeName) -> None:
        """Let a voter lead that hears this node's peers and the missing one as well."""
        if self._gave_way_at + GIVE_WAY_USEC > self._view.now:
            return
        for peer in self._view.connected:
            heard = self._heard_by.get(peer, {})
            others = (*(other for other in self._view.connected if other != peer), name)
            if all(other in heard for other in others) and self._hand_over_to(peer):
                self._gave_way_at = self._view.now
                return

    def _may_run_something(self, name: NodeName, node: NodeRow) -> bool:
        """Whether others wait for the proof that a node runs nothing."""
        rows = self._view.state.rows.values()
        if any(row.grant_on(name) is not None or name in row.found for row in rows):
            return True
        return not node.has_watchdog and self._is_in_the_way(name)

    def _is_in_the_way(self, name: NodeName) -> bool:
        """Whether a unit is to start that conflicts with one that may run there without a lease.

        A device ends that as well.
        """
        for unit, others in self._view.state.edges.conflicts.items():
            row = self._view.row(unit)
            is_left = name in row.observed and not row.is_wanted and not row.has_ended_on(name)
            if is_left and any(self._view.row(other).is_wanted for other in others):
                return True
        return False

    def _prove(self, name: NodeName, row: NodeRow) -> None:
        if row.has_watchdog and row.state is NodeState.LOST and self._lease.is_over(name):
            self._fencing.proved(name, row, Proof.LEASE, "its lease and its fuse ran out")
        elif name not in self._view.connected:
            self._fencing.order(name, row)
