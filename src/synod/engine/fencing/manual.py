# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl fence``: the caller's node asks the leader, which tries each node that has a device once.

Only the proof enters the log. The request does not, so no later leader or agent repeats it, and a failure
leaves nothing to undo (docs/safety.md, 3.4). If the leader is lost meanwhile, the outcome is unknown.

A leader that is the target transfers the leadership first, because it could not record the proof.

The target is not declared lost first, or a failed device would cost a healthy node its lease.
"""

from dataclasses import dataclass, field
from functools import partial
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_ERROR, PRIORITY_NOTICE, MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.cluster.log_adapter import LogAdapter
from synod.engine.context.proposals import Proposals
from synod.engine.context.rights import Right, denial
from synod.engine.context.view import NodeView
from synod.engine.fencing.fence import Fencing, OpenOrder, hint, request_timeout
from synod.engine.fencing.fence_need import awaits_power_off, fencers_of
from synod.engine.protocol.effects import Reply, ShowStatus
from synod.engine.protocol.messages import FenceDone, ManualFence, ManualFenceDone
from synod.engine.protocol.requests import FENCE_ACTIONS, FenceNode
from synod.log.protocol.interface import LogCore
from synod.log.protocol.quorum import majority
from synod.log.protocol.two_node import PAIR
from synod.model.commands import Change, NodeState, NoOp, Proof

LEADER_USEC: Final = Usec(10 * USEC_PER_SEC)
"""The longest wait for a leader, and for each commit; long enough for several elections."""
RETRY_USEC: Final = Usec(300 * USEC_PER_MSEC)
"""The pause before a request goes to the next leader; longer than a transfer of the leadership."""
_ASK_NEXT_LEADER: Final = ExitStatus.NOT_QUORATE
"""The reply of a node that has switched nothing, because it does not lead or is itself the target."""
_UNCHANGED: Final = "nothing was switched"


@dataclass(slots=True)
class _Call:
    """A request of a local client."""

    message: ManualFence
    give_up_at: Usec
    """The end of the search for a leader."""
    until: Usec
    """While a leader has the request, its timeout. Otherwise the time of the next attempt."""
    leader: NodeName | None = None


@dataclass(slots=True)
class _Operation:
    """The fencing of one incarnation, for all requests that were merged into it."""

    target: NodeName
    boot: str
    action: str
    callers: list[tuple[NodeName, ManualFence]]
    order: OpenOrder | None = None
    failures: dict[NodeName, str] = field(default_factory=dict)
    is_unknown: bool = False
    """Whether a device has given no result, and so may have acted, or may still act."""
    confirmation: tuple[NodeName, FenceDone, Usec] | None = None
    """The node whose device has confirmed, its message, and the time of its arrival."""


class ManualFencing:
    """Passes the requests of local clients to the leader, and executes requests while this node leads."""

    def __init__(
        self, view: NodeView, proposals: Proposals, fencing: Fencing, log_core: LogCore, log: LogAdapter
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._fencing = fencing
        self._log_core = log_core
        self._log = log
        self._calls: dict[int, _Call] = {}
        self._operations: dict[NodeName, _Operation] = {}

    def reconcile(self) -> None:
        """Continue the requests after a result, a commit, a timeout or the loss of a stream."""
        for operation in list(self._operations.values()):
            self._advance(operation)
        for call in list(self._calls.values()):
            self._pass_on(call)
        moments = [call.until for call in self._calls.values()]
        for operation in self._operations.values():
            if operation.confirmation is not None:
                moments.append(Usec(operation.confirmation[2] + LEADER_USEC))
            elif operation.order is not None:
                moments.append(operation.order.until)
        self._view.timers.set(self, min(moments) if moments else None)

    def _reaches(self, node: NodeName) -> bool:
        return node == self._view.me or self._view.is_in_contact(node)

    # The caller's side

    def handle(self, client: int, request: FenceNode) -> None:
        """Handle a request. The client gets exactly one Reply; synodctl(1) lists the statuses."""
        view = self._view
        row, own = view.state.nodes.get(request.node), view.state.nodes.get(view.me)
        if row is None or own is None:
            self._reply(client, ExitStatus.NO_SUCH_UNIT, f"'{request.node}' is not a node of this cluster")
        elif reason := denial(Right.ADMINISTRATOR, view.me, own.role):
            self._reply(client, ExitStatus.REFUSED, reason)
        else:
            message = ManualFence(
                agent=view.agent,
                nonce=client,
                target=row.name,
                boot=row.boot,
                action=request.action,
                is_forced=request.is_forced,
            )
            self._calls[client] = _Call(message, give_up_at=Usec(view.now + LEADER_USEC), until=view.now)

    def _pass_on(self, call: _Call) -> None:
        view, leader = self._view, self._log_core.leader
        client, target = call.message.nonce, call.message.target
        if call.leader is not None:
            if call.until <= view.now or not self._reaches(call.leader):
                text = f"it is unknown whether '{target}' is off: the leader '{call.leader}' has not replied"
                self._reply(client, ExitStatus.OUTCOME_UNKNOWN, f"{text}; see: synodctl status")
        elif call.give_up_at <= view.now:
            text = f"no leader has accepted the request; {_UNCHANGED}; see: synodctl status"
            self._reply(client, ExitStatus.NOT_QUORATE, text)
        elif call.until <= view.now:
            call.until = Usec(view.now + RETRY_USEC)
            if leader is not None and self._reaches(leader):
                self._ask(leader, call)

    def _ask(self, leader: NodeName, call: _Call) -> None:
        view, message = self._view, call.message
        fencers = fencers_of(view.state, message.target)
        devices_usec = sum(request_timeout(view.state.nodes[name]) for name in fencers)
        call.leader, call.until = leader, Usec(view.now + devices_usec + 2 * LEADER_USEC)
        view.outbox.put(ShowStatus(client=message.nonce, text=f"Asking the leader '{leader}'."))
        if leader == view.me:
            self.receive_request(leader, message)
        else:
            view.outbox.send(leader, message)

    def receive_reply(self, peer: NodeName, message: ManualFenceDone) -> None:
        """Handle the leader's reply, unless that peer has no such request to answer."""
        call = self._calls.get(message.nonce)
        if call is None or call.leader != peer or message.agent != self._view.agent:
            return
        if message.status is _ASK_NEXT_LEADER:
            call.leader, call.until = None, Usec(self._view.now + RETRY_USEC)
        else:
            self._reply(message.nonce, message.status, message.text)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._calls.pop(client, None)
        self._view.outbox.put(Reply(client=client, status=status, text=text))

    # The leader's side

    def receive_request(self, peer: NodeName, message: ManualFence) -> None:
        """Join the fencing that is in progress, or judge the request after a commit.

        The commit shows that this node still leads, and has applied every earlier entry, such as a pause.
        """
        if not self._merge(peer, message):
            self._proposals.put(NoOp(), partial(self._judge, peer, message), timeout_usec=LEADER_USEC)

    def _merge(self, peer: NodeName, message: ManualFence) -> bool:
        operation = self._operations.get(message.target)
        if operation is None or operation.boot != message.boot:
            return False
        is_same = message.action in ("", operation.action)
        if is_same:
            operation.callers.append((peer, message))
        return is_same

    def _judge(self, peer: NodeName, message: ManualFence, change: Change | None) -> None:
        view, target = self._view, message.target
        if self._merge(peer, message):
            return
        if change is None or not view.is_leading:
            self._answer(peer, message, _ASK_NEXT_LEADER, "")
        elif refusal := self._refusal(message):
            self._answer(peer, message, ExitStatus.REFUSED, refusal)
        elif target == view.me and self._log_core.voters != (view.me,):
            if not self._operations:
                self._log.hand_over()
            self._answer(peer, message, _ASK_NEXT_LEADER, "")
        else:
            text = f"Fencing '{target}', as an administrator has requested on '{peer}'."
            view.outbox.report(MessageId.FENCING_REQUESTED, PRIORITY_NOTICE, text)
            operation = self._operations[target] = _Operation(
                target, message.boot, message.action, [(peer, message)], self._fencing.open_order(target)
            )
            self._fencing.begin_manual(target, partial(self._reported, operation))

    def _refusal(self, message: ManualFence) -> str:
        state, name = self._view.state, message.target
        row = state.nodes.get(name)
        if row is None or row.state is NodeState.LEFT:
            reason, hint = "it has left the cluster", "use fencectl"
        elif message.action and message.action not in FENCE_ACTIONS:
            reason, hint = "the leader does not know this action", "use off or reboot"
        elif row.boot != message.boot:
            reason, hint = "it has just booted again", "see: synodctl status"
        elif state.is_paused:
            reason, hint = "the cluster is paused", "first run: synodctl resume"
        elif not any(map(self._reaches, fencers_of(state, name))):
            reason, hint = "no other online node has a working fence device for it", "see: fencectl verify"
        elif name in self._operations or (message.action and self._fencing.open_order(name)):
            reason, hint = "it is already being fenced", "to wait for that result, omit --action"
        elif not message.is_forced and not self._keeps_quorum(name):
            reason, hint = "the cluster would lose its quorum", "to continue anyway, add --force"
        else:
            return ""
        return f"cannot fence '{name}': {reason}; {_UNCHANGED}; {hint}"

    def _keeps_quorum(self, target: NodeName) -> bool:
        """Whether the log has a quorum without the target, and without the other nodes being fenced."""
        voters, nodes = self._log_core.voters, self._view.state.nodes
        if target not in voters:
            return True
        others = [
            name
            for name in voters
            if name != target
            and name not in self._operations
            and self._reaches(name)
            and name in nodes
            and nodes[name].is_present
        ]
        if len(voters) == PAIR:
            has_device = any(target in nodes[name].fences for name in others)
            return has_device and self._log_core.partner is not None
        return len(others) >= majority(len(voters))

    def _reported(self, operation: _Operation, fencer: NodeName, done: FenceDone) -> None:
        if done.is_confirmed and done.boot == operation.boot:
            operation.confirmation = operation.confirmation or (fencer, done, self._view.now)
        elif operation.order is not None and operation.order.number == done.order:
            operation.order, operation.failures[fencer] = None, done.text
            operation.is_unknown |= done.is_unknown

    def _advance(self, operation: _Operation) -> None:
        view, order = self._view, operation.order
        if operation.confirmation is not None:
            self._await_commit(operation, *operation.confirmation)
            return
        if order is not None:
            if order.until > view.now and self._reaches(order.fencer):
                return
            operation.failures[order.fencer], operation.is_unknown = "that node has not replied", True
        fencers = filter(self._reaches, fencers_of(view.state, operation.target))
        untried = [name for name in fencers if name not in operation.failures]
        if not untried:
            self._fail(operation, "" if operation.failures else "no node with a device is reachable")
        elif obstacle := self._obstacle(operation):
            self._fail(operation, f"no further device was used, because {obstacle}")
        else:
            row, fencer = view.state.nodes[operation.target], view.me if view.me in untried else untried[0]
            operation.order = self._fencing.send_manual(row, fencer, operation.action)

    def _obstacle(self, operation: _Operation) -> str:
        """Return why the next device must not be used, or "". An earlier device may have taken minutes."""
        view, row = self._view, self._view.state.nodes.get(operation.target)
        if row is None or row.state is NodeState.LEFT:
            return "the node has left the cluster"
        if row.boot != operation.boot:
            return "the node has booted again"
        if not view.is_leading:
            return f"'{view.me}' is no longer the leader"
        if view.state.is_paused:
            return "the cluster is paused"
        is_forced = any(message.is_forced for _, message in operation.callers)
        return "" if is_forced or self._keeps_quorum(row.name) else "the cluster would lose its quorum"

    def _await_commit(self, operation: _Operation, fencer: NodeName, done: FenceDone, at: Usec) -> None:
        view, row = self._view, self._view.state.nodes.get(operation.target)
        # The engine has no calendar, so synodctl formats this timestamp of systemd.time(7).
        when = f"@{(self._proposals.boot_time_usec + at) // USEC_PER_SEC}"
        text = f"'{operation.target}' was proved to be off at {when}, from '{fencer}': {done.text}"
        if row is None or row.boot != operation.boot or row.is_proved_off or row.state is NodeState.LEFT:
            self._end(operation, ExitStatus.SUCCESS, text)
        elif done.disk and view.state.reach(row, Proof.DEVICE, done.disk).is_futile:
            text = f"'{row.name}' is fenced by a disk only, but {awaits_power_off(view.state, row)}"
            self._end(operation, ExitStatus.OUTCOME_UNKNOWN, f"{text}. {hint(row.name)}")
        elif at + LEADER_USEC <= view.now:
            self._end(operation, ExitStatus.SUCCESS, f"{text}; the log has not recorded this proof yet")
        elif view.is_leading:  # a pending proof by lease may have kept this proof from being proposed
            self._fencing.proved_by_device(row, done)

    def _fail(self, operation: _Operation, note: str) -> None:
        status, text = ExitStatus.FENCING_FAILED, f"fencing '{operation.target}' has failed"
        if operation.is_unknown:
            status, text = ExitStatus.OUTCOME_UNKNOWN, f"it is unknown whether '{operation.target}' is off"
        reasons = [f"from '{name}': {reason}" for name, reason in operation.failures.items()]
        text = f"{text}: {'; '.join([*reasons, note] if note else reasons)}"
        self._view.outbox.report(MessageId.FENCING_FAILED, PRIORITY_ERROR, f"synodctl fence: {text}.")
        self._end(operation, status, f"{text}; see: fencectl status {operation.target}")

    def _end(self, operation: _Operation, status: ExitStatus, text: str) -> None:
        del self._operations[operation.target]
        self._fencing.end_manual(operation.target)
        for peer, message in operation.callers:
            self._answer(peer, message, status, text)

    def _answer(self, peer: NodeName, message: ManualFence, status: ExitStatus, text: str) -> None:
        done = ManualFenceDone(agent=message.agent, nonce=message.nonce, status=status, text=text)
        if peer == self._view.me:
            self.receive_reply(peer, done)
        else:
            self._view.outbox.send(peer, done)
