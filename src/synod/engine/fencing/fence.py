# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fence requests: the leader tries one fence device after another, and the node with the device runs it.

A device's confirmation is proof, however late it arrives, if it comes from the node that got the request. A
failure or a timeout proves nothing (docs/safety.md, 3.4). Each request names an incarnation, so that a
machine that has rebooted since is not fenced.

A node whose agent was stopped is never switched. Its devices are only queried (docs/safety.md, 3.16).
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_ERROR, PRIORITY_NOTICE, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.authorization import Authorization
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import QUERY_POWER, Fence
from synod.engine.protocol.messages import FenceDone, FenceOrder
from synod.model.commands import AlarmKind, Fenced, NodeState, Proof
from synod.model.rows import NodeRow
from synod.model.state import ClusterState

RETRY_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The pause after every device has failed."""
REPLY_USEC: Final = Usec(3 * USEC_PER_SEC)
"""After a device's TimeoutSec=: the time to kill its fence agent and to deliver the result."""


def request_timeout(fencer: NodeRow) -> Usec:
    """Return how long the leader waits for the result of a fence request to a node."""
    return Usec(fencer.fence_timeout_usec + REPLY_USEC)


def hint(name: NodeName) -> str:
    """Return the advice for an administrator whose node cannot be fenced."""
    return (
        "Its units stay down until it returns, or until you confirm that it is powered off: "
        f"synodctl confirm-off {name} --yes"
    )


@dataclass(frozen=True, slots=True)
class OpenOrder:
    """A FenceOrder that ``fencer`` has not answered yet, and that times out at ``until``."""

    number: int
    fencer: NodeName
    until: Usec


@dataclass(slots=True)
class _Attempts:
    """The attempts to fence one node."""

    order: int = 0
    fencer: NodeName | None = None
    until: Usec | None = None
    """While a request is open, its timeout. Otherwise the time of the next attempt."""
    tried: dict[NodeName, None] = field(default_factory=dict)
    alarmed: str = ""
    """The reason given in the last alarm."""


class Fencing:
    """Sends fence requests, executes the requests of other nodes, and proposes the proofs to the log."""

    def __init__(self, view: NodeView, proposals: Proposals, authorization: Authorization) -> None:
        self._view = view
        self._authorization = authorization
        self._proposals = proposals
        self._attempts: dict[NodeName, _Attempts] = {}
        self._unanswered: dict[FenceOrder, NodeName] = {}
        """The node that got each request which has no result yet, even if the request has timed out."""
        self._running: dict[int, tuple[NodeName, FenceOrder]] = {}
        self._proposed: dict[NodeName, None] = {}
        """The nodes for which a proof is proposed."""
        self._proved_off: dict[NodeName, str] = {}
        """The nodes that were proved to be off and have not connected since; a device's proof has a boot."""
        self._manual: dict[NodeName, Callable[[NodeName, FenceDone], None]] = {}
        """The nodes that manual.py is fencing, each with the receiver of the results."""
        self._queries: dict[NodeName, _Attempts] = {}
        """The queries of the power of unmanaged nodes."""
        self._count = 0

    @property
    def deadline(self) -> list[Usec]:
        """The times at which a request times out or is retried."""
        every = (*self._attempts.values(), *self._queries.values())
        return [attempts.until for attempts in every if attempts.until is not None]

    # The leader's side

    def fence(self, name: NodeName, row: NodeRow) -> None:
        """Send a fence request for a node, unless a request is open or a proof is proposed.

        No node is fenced while the cluster is paused, because an administrator may be working on the
        network.
        """
        if self._view.state.is_paused:
            self._attempts.pop(name, None)
            return
        if name in self._proposed or name in self._manual:
            return
        view, attempts = self._view, self._attempts.setdefault(name, _Attempts())
        if attempts.fencer is not None:
            is_reachable = attempts.fencer == view.me or view.is_in_contact(attempts.fencer)
            if is_reachable and attempts.until is not None and attempts.until > view.now:
                return
            problem = "did not reply in time" if is_reachable else "is unreachable"
            self._failed(name, attempts, f"'{attempts.fencer}', which runs the fence device, {problem}")
        if attempts.until is not None and attempts.until > view.now:
            return
        fencers = fencers_of(view.state, name)
        reachable = [node for node in fencers if node == view.me or view.is_in_contact(node)]
        untried = [node for node in reachable if node not in attempts.tried]
        if untried:
            self._send(row, view.me if view.me in untried else untried[0])
        elif attempts.tried:
            attempts.tried.clear()
            attempts.until = Usec(view.now + RETRY_USEC)
        elif not row.ends_with_lease:
            self._report_lack(name, attempts)

    def query(self, name: NodeName, row: NodeRow) -> None:
        """Ask the devices of a node in turn whether it is off, with RETRY_USEC before each query."""
        view = self._view
        if view.state.is_paused or view.is_in_contact(name) or name in self._proposed:
            return
        queries = self._queries.setdefault(name, _Attempts(until=Usec(view.now + RETRY_USEC)))
        if queries.until is not None and queries.until > view.now:
            return
        owners = (node for node in fencers_of(view.state, name) if name in view.state.nodes[node].fences)
        reachable = [node for node in owners if node == view.me or view.is_in_contact(node)]
        if all(node in queries.tried for node in reachable):
            queries.tried.clear()
        if untried := [node for node in reachable if node not in queries.tried]:
            self._send(row, untried[0], QUERY_POWER)

    def _report_lack(self, name: NodeName, attempts: _Attempts) -> None:
        """Raise an alarm, unless a node with a device is connected again and has yet to register."""
        view = self._view
        owners = [row for row in view.state.nodes.values() if name in row.fences + row.auxiliary_fences]
        connected = [row for row in owners if row.name == view.me or view.is_in_contact(row.name)]
        if any(row.is_present or row.state is NodeState.FENCED for row in connected):
            return
        lack = "no reachable node has a fence device for it" if owners else "it has no fence device"
        self._alarm(name, attempts, f"{lack}, and its watchdog is not armed")

    def open_order(self, name: NodeName) -> OpenOrder | None:
        """Return the request for a node whose result is still expected, if there is one."""
        attempts = self._attempts.get(name, _Attempts())
        if attempts.fencer is None or attempts.until is None or attempts.until <= self._view.now:
            return None
        return OpenOrder(attempts.order, attempts.fencer, attempts.until)

    def begin_manual(self, name: NodeName, receive: Callable[[NodeName, FenceDone], None]) -> None:
        """Suspend fence() for a node until end_manual(). ``receive`` gets each result, with its sender."""
        self._manual[name] = receive

    def send_manual(self, row: NodeRow, fencer: NodeName, action: str) -> OpenOrder:
        """Send an administrator's request, which ``fencer`` executes even if the target is connected."""
        return self._send(row, fencer, action, is_manual=True)

    def end_manual(self, name: NodeName) -> None:
        """Let fence() act again. It begins anew, so that these attempts delay no later takeover."""
        del self._manual[name]
        self._attempts.pop(name, None)

    def _send(
        self, row: NodeRow, fencer: NodeName, action: str = "", *, is_manual: bool = False
    ) -> OpenOrder:
        self._count += 1
        table = self._queries if action == QUERY_POWER else self._attempts
        name, attempts = row.name, table.setdefault(row.name, _Attempts())
        until = Usec(self._view.now + request_timeout(self._view.state.nodes[fencer]))
        attempts.order, attempts.fencer, attempts.until = self._count, fencer, until
        attempts.tried[fencer] = None
        order = FenceOrder(order=attempts.order, target=name, boot=row.boot)
        self._unanswered = {
            old: node for old, node in self._unanswered.items() if old.target != name or old.boot == row.boot
        } | {order: fencer}
        order = replace(order, is_manual=is_manual, action=action)
        if fencer == self._view.me:
            self.receive_request(fencer, order)
        else:
            self._view.outbox.send(fencer, order)
        return OpenOrder(order.order, fencer, until)

    def _failed(self, name: NodeName, attempts: _Attempts, text: str) -> None:
        attempts.fencer = attempts.until = None
        self._view.outbox.report(
            MessageId.FENCING_FAILED, PRIORITY_ERROR, f"Fencing '{name}' failed, retrying: {text}."
        )
        row = self._view.state.nodes.get(name)
        if row is not None and row.state is NodeState.FENCED:
            return  # by its lease, so its units do not wait for the device
        if row is None or not row.has_watchdog or row.state is not NodeState.LOST:
            self._alarm(name, attempts, text)  # otherwise the expiry of the lease will be the proof

    def _alarm(self, name: NodeName, attempts: _Attempts, text: str) -> None:
        """Raise an alarm that explains why a node's units stay down; once for each reason."""
        if attempts.alarmed == text:
            return
        attempts.alarmed = text
        message = f"'{name}' cannot be fenced: {text}. {hint(name)}"
        kind = AlarmKind.FENCING_FAILED
        alarm(self._view, self._proposals, MessageId.FENCING_FAILED, message, kind=kind, node=name)

    def receive_result(self, peer: NodeName, message: FenceDone) -> None:
        """Handle the result of a fence request, unless that peer has no such request to answer."""
        order = FenceOrder(order=message.order, target=message.target, boot=message.boot)
        if self._unanswered.get(order) != peer:
            self._authorization.report(peer, "FenceDone", "this agent has sent it no such request")
            return
        del self._unanswered[order]
        row = self._view.state.nodes.get(message.target)
        attempts = self._attempts.get(message.target)
        if message.is_confirmed and row is not None and row.boot == message.boot:
            self.proved_by_device(row, message.text)
        if (queries := self._queries.get(message.target)) is not None and queries.order == message.order:
            queries.until = Usec(self._view.now + RETRY_USEC)
        if attempts is not None and attempts.fencer is not None and attempts.order == message.order:
            if message.is_confirmed:
                attempts.fencer = attempts.until = None
                self._proved_off[message.target] = message.boot
            elif message.target not in self._manual:
                self._failed(message.target, attempts, message.text)
        if message.target in self._manual:
            self._manual[message.target](peer, message)

    def proved_by_device(self, row: NodeRow, text: str) -> None:
        """Propose a device's confirmation as the proof. ``text`` is the device's result."""
        self.proved(row.name, row, Proof.DEVICE, f"a fence device confirmed it ({text})")

    def proved(self, name: NodeName, row: NodeRow, proof: Proof, text: str) -> None:
        """Propose the entry which records that a node's incarnation runs nothing any more."""
        if name in self._proposed:
            return
        self._proposed[name] = None
        self._view.outbox.report(MessageId.NODE_FENCED, PRIORITY_NOTICE, f"'{name}' is fenced: {text}.")
        fenced = Fenced(node=name, boot=row.boot, proof=proof, by=self._view.me, text=text, since=row.since)
        self._proposals.put(fenced, lambda _: self._proposed.pop(name, None))

    def forget(self, name: NodeName) -> None:
        """Stop fencing a node that has connected again."""
        self._attempts.pop(name, None)
        self._queries.pop(name, None)
        self._proved_off.pop(name, None)

    def confirm_off(self, name: NodeName) -> None:
        """Accept an administrator's confirmation that a disconnected node is powered off."""
        self._proved_off[name] = ""

    def is_proved_off(self, name: NodeName) -> bool:
        """Whether a node was proved to be off since it last connected.

        The result of a request that was sent before that connection is ignored. So is the proof for an
        earlier incarnation, whose successor may use a stream that was open at the time.
        """
        row = self._view.state.nodes.get(name)
        return name in self._proved_off and (row is None or self._proved_off[name] in ("", row.boot))

    # The side of the node that has the device

    def receive_request(self, peer: NodeName, order: FenceOrder) -> None:
        """Run this node's fence device, unless the target is a new incarnation, or was lost and is back."""
        row = self._view.state.nodes.get(order.target)
        is_back = self._view.is_in_contact(order.target) and not (row and (row.has_copy or row.is_hung))
        if row is None or row.boot != order.boot or (is_back and not order.is_manual):
            self._send_result(peer, order, is_confirmed=False, text="the node has returned")
            return
        self._count += 1
        self._running[self._count] = (peer, order)
        self._view.outbox.put(Fence(order=self._count, target=order.target, action=order.action))

    def reported(self, number: int, *, is_confirmed: bool, text: str, is_unknown: bool) -> None:
        """Send the device's result to the node that requested the fencing."""
        running = self._running.pop(number, None)
        if running is not None:
            self._send_result(*running, is_confirmed=is_confirmed, text=text, is_unknown=is_unknown)

    def _send_result(
        self, peer: NodeName, order: FenceOrder, *, is_confirmed: bool, text: str, is_unknown: bool = False
    ) -> None:
        done = FenceDone(
            order=order.order,
            target=order.target,
            boot=order.boot,
            is_confirmed=is_confirmed,
            text=text,
            is_unknown=is_unknown,
        )
        if peer == self._view.me:
            self.receive_result(peer, done)
        else:
            self._view.outbox.send(peer, done)


def fencers_of(state: ClusterState, target: NodeName) -> list[NodeName]:
    """List the other online nodes that have a fence device for the target, sorted by name."""
    return sorted(
        name
        for name, row in state.nodes.items()
        if target in row.fences + row.auxiliary_fences and name != target and row.state is NodeState.ONLINE
    )
