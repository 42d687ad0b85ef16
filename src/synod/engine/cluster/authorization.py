# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that a peer may send a message, before any component sees it (docs/safety.md, 7.6).

The stream authenticates the peer, and supplies the role with which that peer joined. Raft's messages are
judged by that role and not by the current list of voters: a node that lags behind the log must follow a
leader of whose promotion it has not heard yet (Raft dissertation, section 4.1).

A reply counts only if it comes from the node that was asked. The component that asked checks that.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final, assert_never

from synod.base.codec import MalformedError
from synod.base.ids import NodeName, UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.refusals import Refusals
from synod.base.streams import StreamKind
from synod.early.unit_names import UNIT_NAME_LENGTH_MAX
from synod.engine.cluster.peers import Peers
from synod.engine.context.rights import Right, denial, required
from synod.engine.context.view import NodeView
from synod.engine.protocol import messages
from synod.engine.protocol.effects import Send
from synod.log.protocol import messages as raft
from synod.log.protocol.interface import LogCore
from synod.log.protocol.timing import BOOT_LENGTH_MAX
from synod.model.commands import Desired, RequestedRole, SetDesired
from synod.model.encoding import decode_command, encode_command

AnyMessage = raft.Message | messages.PeerMessage | messages.Relay

REASON_LENGTH_MAX: Final = 200
"""The most characters of a decoder's error that are repeated, because it may quote the sender's input."""


def _excess(message: AnyMessage) -> str:
    """Return why a parent could not pass a message's exports on, or ""."""
    inner = message.message if isinstance(message, messages.Relay) else message
    if not isinstance(inner, messages.Announce | messages.Ready):
        return ""
    units = [inner.unit] if isinstance(inner, messages.Ready) else [export.unit for export in inner.exports]
    if len(units) > messages.EXPORTS_MAX:
        return f"it lists more than {messages.EXPORTS_MAX} units"
    has_long_unit = any(len(unit.encode()) > UNIT_NAME_LENGTH_MAX for unit in units)
    return "a name in it is too long" if has_long_unit or len(inner.boot.encode()) > BOOT_LENGTH_MAX else ""


class Authorization:
    """Passes or refuses each message of a peer."""

    def __init__(
        self, view: NodeView, log_core: LogCore, peers: Peers, plan_start: Callable[[UnitName], SetDesired]
    ) -> None:
        """``plan_start`` returns the command that starts a unit, with the grants that this node plans."""
        self._view = view
        self._log_core = log_core
        self._peers = peers
        self._plan_start = plan_start
        self.refusals: Final = Refusals()

    def check(self, peer: NodeName, message: AnyMessage) -> AnyMessage | None:
        """Return the message to handle, or None if it is dropped. A sender that waits gets a refusal."""
        if isinstance(message, raft.Forward):
            return self._check_proposal(peer, message)
        reason = self._denial(peer, message) or _excess(message)
        if not reason:
            return self._check_batch(peer, message) if isinstance(message, raft.ForwardBatch) else message
        if isinstance(message, messages.FenceOrder):
            done = messages.FenceDone(
                order=message.order,
                target=message.target,
                boot=message.boot,
                is_confirmed=False,
                text=f"'{self._view.me}' has refused the request, because {reason}",
            )
            self._view.outbox.send(peer, done)
        # A correct satellite sends StaleTerm to a deposed leader, which also hears that from the voters.
        if not isinstance(message, raft.StaleTerm):
            self.report(peer, type(message).__name__, reason)
        return None

    def _denial(self, peer: NodeName, message: AnyMessage) -> str:
        """Return why a peer may not send a message, or "". mypy checks that no message is missing."""
        match message:
            case raft.AppendAccepted() | raft.AppendRefused() | raft.SnapshotReceived():
                # A newer term would depose the leader.
                right = Right.MEMBER if message.term <= self._log_core.term else Right.VOTER
            case (
                raft.AppendEntries()
                | raft.InstallSnapshot()
                | raft.TimeoutNow()
                | raft.StaleTerm()
                | raft.PreVoteRequest()
                | raft.PreVoteReply()
                | raft.VoteRequest()
                | raft.VoteReply()
                | raft.ForwardRefused()
                | raft.ReadReply()
                | raft.ForwardBatch()
                | raft.LogStatus()
                | raft.CommittedEntries()
                | raft.SnapshotChunk()
                | messages.MeshUpdate()
                | messages.ParentStatus()
                | messages.RouteUpdates()
            ):
                right = Right.VOTER
            case messages.LeaseRequest():
                right = Right.VOTER if message.children else Right.MEMBER
            case raft.Follow() | raft.RelayAck() | messages.Attach():
                is_child = self._peers.kinds.get(peer) is StreamKind.CHILD
                return "" if is_child else f"'{peer}' has not connected as a child"
            case messages.Routed():
                is_believed = message.source == peer or self._peers.may_relay(peer)
                right = Right.MEMBER if is_believed and message.source != self._view.me else Right.NOBODY
            case (
                raft.Forward()
                | raft.ReadRequest()
                | messages.LeaseReply()
                | messages.Announce()
                | messages.Ready()
                | messages.Barrier()
                | messages.BarrierDone()
                | messages.RemoteJob()
                | messages.RemoteJobDone()
                | messages.PrefetchHint()
                | messages.Offers()
                | messages.Reachability()
                | messages.FenceDone()
                | messages.StateChecksum()
                | messages.ManualFenceDone()
                | messages.TicketLeaseRequest()
                | messages.TicketLeaseReply()
            ):
                right = Right.MEMBER
            case messages.FenceOrder():
                right = Right.VOTER if self._may_fence_without_leading(peer, message) else Right.LEADER
            case messages.ManualFence():
                row = self._view.state.nodes.get(peer)  # the child of another parent has no stream here
                return denial(Right.ADMINISTRATOR, peer, row.role if row else RequestedRole.SATELLITE)
            case messages.Relay():
                return self._relay_denial(peer, message)
            case _:
                assert_never(message)
        return denial(right, peer, self._peers.role(peer), is_leader=peer == self._log_core.leader)

    def _may_fence_without_leading(self, peer: NodeName, order: messages.FenceOrder) -> bool:
        """Whether the peer breaks the tie between two voters, or may lead without this node knowing yet.

        The second case arises with etcd, where the news of an election does not come from the leader.
        """
        return not self._log_core.voters or set(self._log_core.electors) == {peer, order.target}

    def _relay_denial(self, peer: NodeName, message: messages.Relay) -> str:
        """Check a message that this node must pass on, or that a peer has passed on to this node."""
        if peer not in self._view.connected:
            return f"'{peer}' has no stream of the mesh"
        if isinstance(message.message, messages.RouteUpdates) and not self._peers.may_relay(peer):
            return denial(Right.NOBODY, peer, self._peers.role(peer))
        if message.source == peer:
            return ""
        is_for_me = message.target == self._view.me and message.source != self._view.me
        if is_for_me and self._peers.may_relay(peer):
            return ""
        return denial(Right.NOBODY, peer, self._peers.role(peer))

    def _check_batch(self, parent: NodeName, batch: raft.ForwardBatch) -> raft.ForwardBatch:
        checked = (self._check_proposal(parent, proposal) for proposal in batch.proposals)
        return raft.ForwardBatch(proposals=tuple(filter(None, checked)))

    def _check_proposal(self, peer: NodeName, message: raft.Forward) -> raft.Forward | None:
        """Keep a command out of the log if it cannot be applied, or the node that made it lacks the right.

        A parent passes a child's command on in a batch, or singly if it had to wait for its disk. The child
        gives up after a final refusal, so that may depend only on the command and on the child.
        """
        sender, role = message.req.client, self._peers.role(peer)
        if sender != peer:
            row = self._view.state.nodes.get(sender)  # a new leader may not have applied the join yet
            is_parent = peer in self._view.connected and self._peers.may_relay(peer)
            if row is None or not is_parent:
                reason = "its sender is no member" if is_parent else denial(Right.NOBODY, peer, role)
                self._refuse_proposal(peer, message, "a command", reason, is_final=False)
                return None
            role = row.role
        try:
            command = decode_command(message.payload)
        except MalformedError as error:
            reason = f"'{self._view.me}' cannot decode the command: {str(error)[:REASON_LENGTH_MAX]}"
            self._refuse_proposal(peer, message, "a command", reason)
            return None
        if reason := denial(required(command, sender), sender, role):
            self._refuse_proposal(peer, message, type(command).__name__, reason)
            return None
        if obstacle := self._view.level_obstacle(command):
            # A new leader may not have applied the entry that raised the level, so the sender retries.
            self._refuse_proposal(peer, message, type(command).__name__, f"it {obstacle}", is_final=False)
            return None
        if isinstance(command, SetDesired) and command.grants:
            own = self._plan_start(command.unit)
            grants = own.grants if command.desired is Desired.STARTED else ()
            command = replace(command, grants=grants, applied=own.applied)
            return replace(message, payload=encode_command(command))
        return message

    def _refuse_proposal(
        self, peer: NodeName, message: raft.Forward, name: str, reason: str, *, is_final: bool = True
    ) -> None:
        refusal = raft.ForwardRefused(term=message.term, req=message.req, reason=reason, is_final=is_final)
        self._view.outbox.put(Send(peer=peer, message=refusal))
        self.report(peer, name, reason)

    def report(self, peer: NodeName, name: str, reason: str) -> None:
        """Count the refusal of the message or command ``name``, and log it within the limits."""
        if line := self.refusals.note(peer, f"Refused {name} from '{peer}': {reason}.", self._view.now):
            self._view.outbox.report(MessageId.MESSAGE_REFUSED, PRIORITY_WARNING, line)
