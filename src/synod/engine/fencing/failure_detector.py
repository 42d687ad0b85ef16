# SPDX-License-Identifier: LGPL-2.1-or-later
"""The failure detector: the leader declares nodes lost, and obtains proof that they run nothing.

Declaring a node lost proves nothing, and only ends the renewal of its lease. Its grants move only after
proof (docs/safety.md, sections 1 and 2): a fence device has confirmed that the node is off, or the node has
a watchdog and its lease has expired. A node is also lost when a new incarnation has to wait for that proof
(docs/safety.md, 2.3). That node may be the leader itself. switch_off.py decides when a device is used.

A *stream* is the TLS connection between two agents. In this module, a *reset* is any end of a stream other
than a heartbeat timeout; it is not a reset of the machine. The leader declares a node lost in three cases:

1. The leader's stream to the node had a heartbeat timeout.
2. That stream was reset and is not back after RESET_USEC. A reset shows that the machine is alive, and its
   agent is probably restarting.
3. The node has a watchdog and its lease has expired. Its exclusive units have then stopped, even if peers
   are still connected to it. To avoid this case, a leader that cannot reach a node transfers the leadership
   to a voter that can. Only this case applies to a node that shuts down and still has exclusive units.
   After an outage of the whole network, a node with a reserved disk first gets the time to reconnect.

In the first two cases, the leader waits:

- for the node's *grace*, which grows with its lease (``LeaseTiming.grace``). Time for which the leader's
  own process was stalled does not count;
- until PID 1 has restarted a hung agent, if the node's kernel still acknowledged data at the heartbeat
  timeout, and the node's lease is long enough for such a restart;
- while a peer is connected to the node;
- for the length of a lease after the end of the stream, if the node has answered a gossip probe since then
  and gossip has not suspected it afterwards;
- while the leader's own network link is down, and for a short time after the link came up or the leader's
  process was stalled;
- until a majority of the voters has confirmed the leader since the end of the stream, because the leader
  itself may be isolated;
- as after a reset from the moment at which the leader got back its first stream, or its streams to a
  majority of the voters: until then, the silence of a node may have been an outage of the network.

A child has no stream to the leader. The first two cases then apply to the stream to its parent, and gossip
must suspect the child too. Otherwise, and if the parent itself was lost, the child has the length of its
lease to find another parent. The third case applies only to a child that needs a lease (lease_need.py).

If etcd keeps the log, no node votes, so a majority cannot show that the leader is not isolated. A leader
that reaches less than half of the other nodes therefore first *offers* the leadership, through etcd, to the
nodes that it cannot reach. Such a node becomes the leader only if it is alive.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_INFO, PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, sooner
from synod.engine.cluster.suspicion import Event as GossipEvent
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.context.proposals import Proposals
from synod.engine.context.timers import first_after
from synod.engine.context.view import NodeView
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.fence_need import blocks_a_start
from synod.engine.fencing.lease import Lease
from synod.engine.protocol.events import NodeStalled
from synod.engine.protocol.messages import Reachability, RouteLost
from synod.log.protocol.quorum import majority
from synod.model.commands import NodeState, Proof, SetNode
from synod.model.disk_rules import is_reserved
from synod.model.rows import NodeRow

RESET_USEC: Final = Usec(3 * USEC_PER_SEC)
"""The wait after a stream was reset; longer than a restart of the agent."""
SILENT_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""After a heartbeat timeout: the time for the peers to report whether they are connected to the node."""
MISSED_USEC: Final = Usec(300 * USEC_PER_MSEC)
"""After a heartbeat timeout: the time until every peer has noticed that a node is dead."""
PROBE_USEC: Final = Usec(50 * USEC_PER_MSEC)
"""After a heartbeat timeout: the time for a live node to answer a direct or indirect probe."""
TRANSFER_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The interval between two attempts to transfer the leadership."""


@dataclass(frozen=True, slots=True)
class _Loss:
    """When this node lost its stream to a peer, and whether by a heartbeat timeout or by a reset."""

    since: Usec
    is_silent: bool
    is_hung: bool = False
    """Whether the peer's kernel still acknowledged data at the heartbeat timeout."""
    stalled: int = 0
    """For how many microseconds this node's own process has been stalled since."""
    is_reported: bool = False
    """Whether the node is a child, and its parent has reported the end of the stream."""

    @property
    def reported_at(self) -> Usec:
        """The time by which all peers have reported whether they are connected to the node."""
        return Usec(self.since + SILENT_USEC)

    @property
    def missed_at(self) -> Usec:
        """The time by which every peer has lost its stream to the node, if the node is dead."""
        return Usec(self.since + MISSED_USEC)


@dataclass(frozen=True, slots=True)
class _Scan:
    """The result of checking all nodes. Until an entry or ``until``, only a lost stream can add to it."""

    index: int
    until: Usec | None
    """The first end of a lease, or of the wait for a hardware watchdog. A renewal can only postpone it."""
    nodes: list[NodeName]
    """The nodes that are not online, are not in contact, or have an expired lease."""


class FailureDetector:
    """Every node reports its connections to its peers. Only the leader declares nodes lost."""

    def __init__(
        self,
        view: NodeView,
        lease: Lease,
        suspicions: Suspicions,
        proposals: Proposals,
        fencing: Fencing,
        hand_over_to: Callable[[NodeName], bool],
        offer_to: Callable[[NodeName], bool],
        voters: Callable[[], tuple[NodeName, ...]],
    ) -> None:
        self._view = view
        self._lease = lease
        self._suspicions = suspicions
        self._proposals = proposals
        self._fencing = fencing
        self._hand_over_to = hand_over_to
        self._offer_to = offer_to
        self._voters = voters
        self._offered: dict[NodeName, Usec] = {}
        """The unreachable nodes to which the leadership was offered, and when."""
        self._transferred_at = Usec(-TRANSFER_USEC)
        self._losses: dict[NodeName, _Loss] = {}
        self._peers_of: dict[NodeName, dict[NodeName, None]] = {}
        """The nodes to which each peer is connected. A peer that has not reported yet has no entry."""
        self._declared: dict[NodeName, None] = {}
        """The nodes that this node has declared lost, and has not reached since."""
        self._reached: dict[NodeName, None] = {}
        """The nodes with which this agent has been in contact."""
        self._with_device: tuple[int, frozenset[NodeName]] = 0, frozenset()
        """The nodes for which another node has a fence device, as of a log index."""
        self._scan: _Scan | None = None
        self._isolated_until = Usec(-RESET_USEC)
        """When this node last got a stream while it had none, or had none to a majority of the voters."""

    @property
    def missing(self) -> list[NodeName]:
        """The nodes that may have to be declared lost or fenced; empty unless this node is the leader."""
        return [*self._current_scan().nodes, *self._losses] if self._view.is_leading else []

    def _current_scan(self) -> _Scan:
        view, scan = self._view, self._scan
        if scan and scan.index == view.state.applied and (scan.until is None or view.now < scan.until):
            return scan
        until: Usec | None = None
        names = []
        for name, row in view.state.nodes.items():
            end = self._lease.expires_at(name) if view.needs_lease(name) else None
            has_expired = end is not None and end <= view.now
            due = self._lease.proved_at(row) if has_expired else end
            until = sooner(until, due) if due is not None and due > view.now else until
            if has_expired or row.state is not NodeState.ONLINE or not view.is_in_contact(name):
                names.append(name)
        self._scan = _Scan(view.state.applied, until, names)
        return self._scan

    def deadlines(self, name: NodeName) -> list[Usec]:
        """Return the times at which loss_reason() or is_gone() may change for a disconnected node."""
        loss = self._loss(name)
        waits = self._waited_at(name, loss), self.lost_not_before(name), self._reconnected_by(name)
        return [loss.reported_at, loss.missed_at, *waits]

    def was_reached(self, name: NodeName) -> bool:
        """Return whether this agent has ever been in contact with a node."""
        return name in self._reached or name == self._view.me

    def grace(self, name: NodeName) -> Usec:
        """Return by how much a node's lease lengthens the wait for its stream."""
        state = self._view.state
        if self._with_device[0] != state.applied:
            self._with_device = state.applied, state.nodes_with_device()
        row = state.nodes.get(name)
        needs_lease = row is not None and row.has_watchdog and self._view.needs_lease(name)
        return self._lease.usual.of(row).grace(awaits_lease=needs_lease and name not in self._with_device[1])

    def _loss(self, name: NodeName) -> _Loss:
        """Return how a node's stream ended. A node that was never connected is treated as reset now."""
        return self._losses.setdefault(name, _Loss(self._view.now, is_silent=False))

    # Connections

    def disconnected(self, peer: NodeName, *, is_silent: bool, is_hung: bool) -> None:
        """Record that the stream to a peer has ended, and report that to the other peers."""
        self._losses[peer] = _Loss(self._view.now, is_silent, is_hung)
        self._peers_of.pop(peer, None)
        self._report(peer, is_heard=False)
        if self._view.is_leading and is_silent:
            self._lease.renew_now()  # the confirmation round shows whether a majority is left

    def note_contact(self, name: NodeName) -> None:
        """Record that a node has connected, or that a child has a parent that this node reaches."""
        self._reached[name] = None
        for table in (self._losses, self._offered, self._declared):
            table.pop(name, None)
        self._fencing.forget(name)

    def child_detached(self, name: NodeName, report: RouteLost | None) -> None:
        """Record that a child has no parent any more. There is no report if the parent was lost."""
        if report is None:
            self._losses[name] = _Loss(self._view.now, is_silent=False)
        else:
            self._losses[name] = _Loss(self._view.now, report.is_silent, report.is_hung, is_reported=True)

    def observe(self, event: GossipEvent) -> None:
        """Record an event from gossip or from the link monitor."""
        self._suspicions.take(event)
        if isinstance(event, NodeStalled):  # no peer could reconnect in that time
            for name, loss in list(self._losses.items()):
                unseen = min(event.span, self._view.now - loss.since)
                self._losses[name] = replace(loss, stalled=loss.stalled + unseen)

    def restores_majority(self, peer: NodeName) -> bool:
        """Whether the new stream to a peer, whose stream had ended, completes a majority of the voters."""
        voters, view = self._voters(), self._view
        reached = sum(name == view.me or name in view.connected for name in voters)
        return peer in self._losses and peer in voters and reached == majority(len(voters))

    def connected(self, peer: NodeName) -> None:
        """Record a new stream. Report this node's connections to the peer, and the peer to the others."""
        if len(self._view.connected) == 1 or self.restores_majority(peer):
            self._isolated_until = self._view.now
        self.note_contact(peer)
        self._peers_of.pop(peer, None)
        for node in self._view.connected:
            if node != peer:
                self._view.outbox.send(peer, Reachability(node=node, is_heard=True))
        self._report(peer, is_heard=True)

    def _report(self, node: NodeName, *, is_heard: bool) -> None:
        for peer in self._view.connected:
            if peer != node:
                self._view.outbox.send(peer, Reachability(node=node, is_heard=is_heard))

    def receive(self, peer: NodeName, message: Reachability) -> None:
        """Record a peer's report about its connection to another node."""
        reached = self._peers_of.setdefault(peer, {})
        if message.is_heard:
            reached[message.node] = None
        else:
            reached.pop(message.node, None)

    def connected_peers(self, node: NodeName) -> list[NodeName]:
        """List the peers that report a connection to a node."""
        return [
            peer for peer in self._view.connected if peer != node and node in self._peers_of.get(peer, {})
        ]

    def _is_connected_to_others(self, node: NodeName) -> bool:
        return bool(self.connected_peers(node))

    def _lacks_reports(self, node: NodeName) -> bool:
        """Whether a peer has not reported yet, and so may be connected to the node."""
        return any(peer not in self._peers_of for peer in self._view.connected if peer != node)

    # Conclusions

    def applied(self, command: SetNode) -> None:
        """Write a committed loss to this node's journal, except during the replay of the log."""
        if command.state is NodeState.ONLINE and self._view.state.nodes[command.node].is_hung:
            self._fencing.forget(command.node)  # it has recovered, and never lost its stream
        if command.state is NodeState.LOST and self._view.is_registered:
            text = f"The leader has declared '{command.node}' lost."
            self._view.outbox.report(MessageId.NODE_LOSS_COMMITTED, PRIORITY_INFO, text)

    def step_down(self) -> None:
        """Withdraw the proposals that declare nodes lost: this former leader may have been isolated."""
        self._scan = None
        self._declared.clear()
        self._proposals.withdraw_keyed(self)
        self._view.timers.set(self, None)

    def reconcile(self) -> None:
        """On the leader: declare nodes lost, and propose the proofs that need no switching."""
        if not self._view.is_leading:
            return
        for name in dict.fromkeys(self.missing):
            row = self._view.state.nodes.get(name)
            if row is None or (name == self._view.me and row.newcomer is None):
                continue
            # At level 1 the log refuses to declare a leaving node lost, and every refusal would be repeated.
            is_leased = row.is_leaving_with_lease and not self._view.awaits_upgrade
            if row.state is NodeState.ONLINE or (is_leased and self._may_run_something(name, row)):
                self._check_alive(name, row)
            elif row.state is NodeState.LOST and self._may_run_something(name, row):
                self._prove(name, row)
            elif row.state is NodeState.UNATTENDED and row.boot:
                self._fencing.poll_power(row)
        self._schedule()

    def _schedule(self) -> None:
        """Set the timer to the next time at which a node may become lost or fenced."""
        view, scan = self._view, self._current_scan()
        moments = [self._reconnected_by(name) for name in scan.nodes]
        moments += [Usec(since + TRANSFER_USEC) for since in self._offered.values()]
        for name in self._losses:
            if name in view.state.nodes and view.state.nodes[name].state is NodeState.ONLINE:
                moments += self.deadlines(name)
        view.timers.set(self, first_after(view.now, [scan.until, *moments]))

    def _check_alive(self, name: NodeName, row: NodeRow) -> None:
        reason = self._reason(name, row)
        if (
            not reason
            or self._proposals.is_pending((self, name))
            or (self._reaches_few and self._offer(name))
        ):
            return
        self._view.outbox.report(MessageId.NODE_LOST, PRIORITY_WARNING, f"'{name}' is lost: {reason}.")
        # An earlier proposal that was withdrawn may still be committed. `since` makes the log refuse this
        # entry in that case. A second entry would change NodeRow.since, and the log would then refuse a
        # Fenced entry that refers to the first.
        command = SetNode(node=name, state=NodeState.LOST, since=row.since)
        if not self._view.is_in_contact(name):
            self._declared[name] = None
        self._proposals.ensure((self, name), command)

    @property
    def _reaches_few(self) -> bool:
        """Whether this node reaches less than half of the other online nodes, and so may be isolated.

        With only two nodes that cannot be decided, and the result is False.
        """
        nodes = self._view.state.nodes.items()
        others = [name for name, row in nodes if row.state is NodeState.ONLINE and name != self._view.me]
        reached = sum(self._view.is_in_contact(name) for name in others)
        return len(others) > 1 and 2 * reached < len(others)

    def _offer(self, name: NodeName) -> bool:
        """Offer the leadership to an unreachable node; return whether any offer is still open."""
        if any(since + TRANSFER_USEC > self._view.now for since in self._offered.values()):
            return True
        if self._view.is_in_contact(name) or name in self._offered or not self._offer_to(name):
            return False
        self._offered[name] = self._view.now
        return True

    def _reason(self, name: NodeName, row: NodeRow) -> str:
        """Return why a node is considered lost, or an empty string."""
        if row.has_watchdog and self._view.needs_lease(name) and self._lease.has_expired(name):
            return "" if self._may_have_frozen_units(name) else "its lease has expired"
        return self._silence_reason(name) if row.state is NodeState.ONLINE else ""

    def _may_have_frozen_units(self, name: NodeName) -> bool:
        """Whether a node may keep unsaved data for the end of an outage that this leader has shared."""
        is_older = (self._lease.renewed_at(name) or 0) < self._isolated_until
        is_due = is_older and self._view.now < self._reconnected_by(name)
        return is_due and any(is_reserved(row, name) for row in self._view.state.rows.values())

    def _silence_reason(self, name: NodeName) -> str:
        """Return why the leader takes a node's lack of contact for its loss, or an empty string."""
        if self._view.is_in_contact(name):
            return ""
        if self._is_connected_to_others(name) and self._is_only_out_of_reach(name):
            self._transfer_leadership(name)
        if self._voters() and self._lease.last_round_at < self._loss(name).since:
            # This leader may be isolated. Its proposal would be committed only after the partition has
            # healed, when the node is reachable again.
            return ""
        if self._loss(name).since < self._isolated_until and self._view.now < self._reconnected_by(name):
            return ""  # the whole network may have been down, and streams come back one after the other
        return self.loss_reason(name)

    def _reconnected_by(self, name: NodeName) -> Usec:
        """Return the time by which a live node has reconnected after this node's isolation."""
        return Usec(self._isolated_until + RESET_USEC + self.grace(name))

    def _is_only_out_of_reach(self, name: NodeName) -> bool:
        """Whether the peers that report a connection to a node would have noticed by now if it were dead.

        If so, the node is alive and only this node cannot reach it. A needless transfer of the leadership
        would delay the takeover, because a new leader counts the leases again.
        """
        loss = self._loss(name)
        is_alive = self._suspicions.has_answered_probe(name, loss.since)
        return (loss.reported_at if is_alive else loss.missed_at) <= self._view.now

    def loss_reason(self, name: NodeName) -> str:
        """Return why a disconnected node is considered lost, or an empty string if it may still be alive."""
        loss = self._loss(name)
        if self._is_connected_to_others(name):
            return ""
        if self._suspicions.is_unreliable or self.lost_not_before(name) > self._view.now:
            return ""
        if self._lacks_reports(name) and loss.reported_at > self._view.now:
            return ""
        if self._may_seek_parent(name, loss):
            return "it has had no parent for the length of its lease"
        return "its heartbeats timed out" if loss.is_silent else "its stream was reset and not reconnected"

    def _may_seek_parent(self, name: NodeName, loss: _Loss) -> bool:
        """Whether a node is a child that its parent and gossip have not both found to be unreachable."""
        return self._view.state.is_child(name) and not (loss.is_reported and self._suspicions.accusers(name))

    def lost_not_before(self, name: NodeName) -> Usec:
        """Return the earliest time at which a disconnected node may be declared lost.

        A node that answers probes gets the length of its lease to reconnect. It gets no more, because a node
        without a stream is of no use to the cluster.
        """
        loss = self._loss(name)
        if self._suspicions.has_answered_probe(name, loss.since) or self._may_seek_parent(name, loss):
            timing = self._lease.usual.of(self._view.state.nodes.get(name))
            return max(self._waited_at(name, loss), Usec(loss.since + timing.lease))
        return self._waited_at(name, loss)

    def _waited_at(self, name: NodeName, loss: _Loss) -> Usec:
        """Return the end of the wait for a disconnected node that answers no probe."""
        timing, grace = self._lease.usual.of(self._view.state.nodes.get(name)), self.grace(name)
        wait = PROBE_USEC if loss.is_silent else RESET_USEC
        if loss.is_hung and timing.restarts_hung_agent:
            wait = Usec(timing.hang + RESET_USEC)
        # The limit keeps a leader that stalls again and again from postponing a takeover for ever.
        stalled = min(loss.stalled, grace)
        return Usec(loss.since + wait + grace + stalled)

    def _transfer_leadership(self, name: NodeName) -> None:
        """Transfer the leadership to a voter that is connected to all peers and to the missing node."""
        if self._transferred_at + TRANSFER_USEC > self._view.now:
            return
        for peer in self._view.connected:
            reached = self._peers_of.get(peer, {})
            others = (*(other for other in self._view.connected if other != peer), name)
            if all(other in reached for other in others) and self._hand_over_to(peer):
                self._transferred_at = self._view.now
                return

    def _may_run_something(self, name: NodeName, node: NodeRow) -> bool:
        """Whether any unit or lock waits for proof that a node runs nothing."""
        if name in self._view.grant_holders and self._view.state.may_run_exclusive(name):
            return True
        return not node.has_watchdog and blocks_a_start(self._view, name)

    def _prove(self, name: NodeName, row: NodeRow) -> None:
        end = self._lease.proved_at(row)
        has_expired = row.ends_with_lease and end is not None and end <= self._view.now
        if has_expired and not self._view.state.reach(row, Proof.LEASE).is_futile:
            reason = "its lease has expired, so it has stopped its exclusive units or was reset"
            if row.newcomer is not None:
                reason = "it has booted again, and the lease of its previous boot has expired"
            self._fencing.proved(name, row, Proof.LEASE, reason)

    def is_gone(self, name: NodeName) -> bool:
        """Whether a node is out of contact, and has had the waits that precede a loss from this leader.

        The waits include a confirmation round, without which a new leader may not have applied the last
        release of a node that has shut down.
        """
        return name in self._declared or bool(self._silence_reason(name))
