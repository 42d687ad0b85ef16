# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fence requests: finds a node whose fence device answers, and has that node run the device.

switch_off.py decides when. This module first *queries* the devices, so that one that hangs delays no other.

A device's confirmation is proof, however late it arrives, if it comes from the node that got the request. A
failure or a timeout proves nothing (docs/safety.md, 3.4). Each request names an incarnation, so that a
machine that has rebooted since is not fenced. The confirmation of a disk is held back until the node has
been silent for long enough (silence.py).

A node whose agent was stopped is not switched off for its units, because somebody may just have switched it
on. Its devices are only queried (docs/safety.md, 3.16).
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_ERROR, PRIORITY_NOTICE, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.authorization import Authorization
from synod.engine.context.proposals import Proposals, alarm, loss_time_usec
from synod.engine.context.timers import first_after
from synod.engine.context.view import NodeView
from synod.engine.fencing.fence_need import awaits_power_off, fencers_of, is_back, is_device_needed
from synod.engine.fencing.silence import Silences
from synod.engine.protocol.effects import QUERY_DEVICE, QUERY_POWER, SWITCH_POWER, Fence, WithdrawFence
from synod.engine.protocol.events import FenceReported
from synod.engine.protocol.messages import FenceDone, FenceOrder
from synod.model.commands import AlarmKind, Fenced, NodeState, Proof
from synod.model.rows import NodeRow

RETRY_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The pause before a node is asked again to query or run its device."""
NEXT_DEVICE_USEC: Final = Usec(1 * USEC_PER_SEC)
"""How long a query is open before the next node is asked too. Few devices accept many sessions."""
AT_ONCE: Final = Usec(0)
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


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceAnswer:
    """A device of ``fencer`` has answered at the time ``at``, and every query since."""

    fencer: NodeName
    at: Usec
    took: Usec
    """The time from the first query of any device until ``at``."""
    is_off: bool
    """Whether the last answer proves that the node is off."""


@dataclass(slots=True)
class _Attempt:
    """The queries and requests for one node."""

    order: OpenOrder | None = None
    """The request that switches."""
    queries: dict[NodeName, OpenOrder] = field(default_factory=dict)
    """The open queries, by the node that runs them."""
    asked_since: Usec | None = None
    next_at: Usec = AT_ONCE
    """When a further node may be queried."""
    retry_at: dict[NodeName, Usec] = field(default_factory=dict)
    """When each node that has answered or failed may be queried again."""
    answer: DeviceAnswer | None = None
    problem: str = ""
    """Why the last query has failed, if that was not reported yet."""
    alarmed: str = ""
    """The reason given in the last alarm."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Overtaken:
    """A request for the incarnation ``boot`` that was still open when the node connected again."""

    order: OpenOrder
    boot: str
    absence: Usec
    """For how long the node had been missing."""


@dataclass(frozen=True, slots=True)
class _Running:
    """A request that this node executes for ``peer``. ``pause_index`` is that of its arrival."""

    peer: NodeName
    order: FenceOrder
    pause_index: int


@dataclass(frozen=True, slots=True)
class _Held:
    """A confirmation from ``peer`` that waits for the silence of its node."""

    peer: NodeName
    result: FenceDone
    arrived_at: Usec
    pause_passed: int | None
    """``Silences.pause_passed`` when the request was sent."""

    @property
    def until(self) -> Usec:
        """The end of the wait. A node that is not silent by then has outlasted the device's wait."""
        return Usec(self.arrived_at + self.result.silence_usec)


class Fencing:
    """Sends fence requests, executes the requests of other nodes, and proposes the proofs to the log."""

    def __init__(
        self, view: NodeView, proposals: Proposals, authorization: Authorization, silences: Silences
    ) -> None:
        self._view = view
        self._silences = silences
        self._held: list[_Held] = []
        self._authorization = authorization
        self._proposals = proposals
        self._attempts: dict[NodeName, _Attempt] = {}
        self._unanswered: dict[FenceOrder, tuple[NodeName, str, int | None]] = {}
        """The receiver, the action and ``pause_passed`` of each request that has no result yet."""
        self._running: dict[int, _Running] = {}
        self._withdrawn: dict[int, None] = {}
        self._proved_off: dict[NodeName, str] = {}
        """The nodes that were proved to be off and have not connected since; a device's proof has a boot."""
        self._manual: dict[NodeName, Callable[[NodeName, FenceDone], None]] = {}
        """The nodes that manual.py is fencing, each with the receiver of the results."""
        self._polls: dict[NodeName, _Attempt] = {}
        """The queries of the power of unattended nodes."""
        self.overtaken: dict[NodeName, Overtaken] = {}
        """The last such request for each node, unless it has failed."""
        self._count = 0

    def schedule(self) -> None:
        """Set the timer to the next timeout or retry of a request, or to the verdict on one that is held.

        Call this in every step, after the last request was sent.
        """
        moments = [poll.next_at for poll in self._polls.values()]
        for attempt in self._attempts.values():
            moments += [attempt.next_at, *attempt.retry_at.values()]
            moments += [order.until for order in (attempt.order, *attempt.queries.values()) if order]
        for held in self._held:
            moments.append(held.until)
            if (since := self._silences.missing_since(held.result.target)) is not None:
                moments.append(Usec(since + held.result.silence_usec))
        self._view.timers.set(self, first_after(self._view.now, moments) if moments else None)

    # The side of the node that decides

    def answer(self, name: NodeName) -> DeviceAnswer | None:
        """Return the answer of a device for a node, unless that device is being queried again."""
        attempt = self._attempts.get(name)
        if attempt is None or attempt.answer is None or attempt.answer.fencer in attempt.queries:
            return None
        return attempt.answer if self._reaches(attempt.answer.fencer) else None

    def is_under_way(self, name: NodeName) -> bool:
        """Whether a device has answered for a node, and no request has failed since."""
        attempt = self._attempts.get(name)
        return attempt is not None and (attempt.answer is not None or attempt.order is not None)

    def query_devices(self, row: NodeRow, *, is_due: bool) -> None:
        """Query the devices of a node until one answers, and that one again after each RETRY_USEC.

        Failures, and the lack of a device, are reported only with ``is_due``.
        """
        view, name = self._view, row.name
        if (attempt := self._idle_attempt(name)) is None:
            return
        for fencer, query in list(attempt.queries.items()):
            if problem := self._overdue(query):
                self._query_failed(attempt, fencer, problem)
        if attempt.answer is not None and not self._reaches(attempt.answer.fencer):
            attempt.answer = None
        if is_due and attempt.problem:
            self._report_failure(name, attempt, attempt.problem)
            attempt.problem = ""
        fencers = [attempt.answer.fencer] if attempt.answer else fencers_of(view.state, name)
        fencers = list(filter(self._reaches, fencers))
        if is_due and not fencers and row.state is not NodeState.FENCED and not self._ends_with_lease(row):
            self._report_lack(name, attempt)
        waits = [(attempt.retry_at.get(one, 0), one != view.me, one) for one in fencers]
        ready = [wait for wait in waits if wait[0] <= view.now and wait[2] not in attempt.queries]
        if ready and attempt.next_at <= view.now:
            attempt.next_at = Usec(view.now + NEXT_DEVICE_USEC)
            attempt.asked_since = view.now if attempt.asked_since is None else attempt.asked_since
            self._send(attempt, row, min(ready)[2], QUERY_DEVICE)

    def _ends_with_lease(self, row: NodeRow) -> bool:
        """Whether the expiry of its lease frees all that waits for a node."""
        return row.ends_with_lease and not awaits_power_off(self._view.state, row)

    def switch_off(self, row: NodeRow) -> None:
        """Have the device that has answered switch a node off, unless a request is open.

        A node that is still lost after a confirmation has something that outlives the proof of a disk.
        """
        attempt = self._idle_attempt(row.name)
        if attempt is not None and attempt.answer is not None:
            needs_power = row.is_virtual and row.state is NodeState.LOST and self.is_proved_off(row.name)
            self._send(attempt, row, attempt.answer.fencer, SWITCH_POWER if needs_power else "")

    def end_attempt(self, name: NodeName) -> None:
        """Forget the answers about a node. A confirmation of an open request is still proposed."""
        if name not in self._manual:
            self._attempts.pop(name, None)

    def _idle_attempt(self, name: NodeName) -> _Attempt | None:
        """Return the attempt for a node; None while a request is open, or manual.py is fencing it."""
        if name in self._manual:
            return None
        attempt = self._attempts.setdefault(name, _Attempt())
        if attempt.order is not None and (problem := self._overdue(attempt.order)):
            self._request_failed(name, attempt, attempt.order.fencer, problem)
        return attempt if attempt.order is None else None

    def _reaches(self, node: NodeName) -> bool:
        return node == self._view.me or self._view.is_in_contact(node)

    def _overdue(self, order: OpenOrder) -> str:
        """Return why the result of a request is no longer expected, or ""."""
        is_reachable = self._reaches(order.fencer)
        if is_reachable and order.until > self._view.now:
            return ""
        problem = "did not reply in time" if is_reachable else "is unreachable"
        return f"'{order.fencer}', which runs the fence device, {problem}"

    def poll_power(self, row: NodeRow) -> None:
        """Ask the devices of an unattended node in turn whether it is off, with RETRY_USEC before each."""
        view, name = self._view, row.name
        if view.state.is_paused or view.is_in_contact(name) or self.is_proposed(name):
            return
        poll = self._polls.setdefault(name, _Attempt(next_at=Usec(view.now + RETRY_USEC)))
        if poll.next_at > view.now:
            return
        owners = (node for node in fencers_of(view.state, name) if name in view.state.nodes[node].fences)
        if reachable := list(filter(self._reaches, owners)):
            fencer = min(reachable, key=lambda node: poll.retry_at.get(node, 0))
            poll.next_at = poll.retry_at[fencer] = Usec(view.now + request_timeout(view.state.nodes[fencer]))
            self._send(poll, row, fencer, QUERY_POWER)

    def _report_lack(self, name: NodeName, attempt: _Attempt) -> None:
        """Raise an alarm, unless a node with a device is connected again and has yet to register."""
        view = self._view
        owners = [row for row in view.state.nodes.values() if name in row.fences + row.auxiliary_fences]
        connected = [row for row in owners if self._reaches(row.name)]
        if any(row.is_present or row.state is NodeState.FENCED for row in connected):
            return
        lack = "no reachable node has a fence device for it" if owners else "it has no fence device"
        is_leased = view.state.nodes[name].ends_with_lease
        self._alarm(name, attempt, lack if is_leased else f"{lack}, and its watchdog is not armed")

    def open_order(self, name: NodeName) -> OpenOrder | None:
        """Return the request that switches a node, if its result is still expected."""
        order = self._attempts[name].order if name in self._attempts else None
        return order if order is not None and order.until > self._view.now else None

    def begin_manual(self, name: NodeName, receive: Callable[[NodeName, FenceDone], None]) -> None:
        """Send no request for a node until end_manual(). ``receive`` gets each result, with its sender."""
        self._manual[name] = receive

    def send_manual(self, row: NodeRow, fencer: NodeName, action: str) -> OpenOrder:
        """Send an administrator's request, which ``fencer`` executes even if the target is connected."""
        attempt = self._attempts.setdefault(row.name, _Attempt())
        return self._send(attempt, row, fencer, action, is_manual=True)

    def end_manual(self, name: NodeName) -> None:
        """Send requests again. They begin anew, so that these attempts delay no later takeover."""
        del self._manual[name]
        self._attempts.pop(name, None)

    def _send(
        self, attempt: _Attempt, row: NodeRow, fencer: NodeName, action: str = "", *, is_manual: bool = False
    ) -> OpenOrder:
        self._count += 1
        until = Usec(self._view.now + request_timeout(self._view.state.nodes[fencer]))
        sent = OpenOrder(self._count, fencer, until)
        if action == QUERY_DEVICE:
            attempt.queries[fencer] = sent
        else:
            attempt.order = sent
        order = FenceOrder(order=sent.number, target=row.name, boot=row.boot)
        kept = self.overtaken[row.name].order.number if row.name in self.overtaken else None
        self._unanswered = {
            old: receiver
            for old, receiver in self._unanswered.items()
            if old.target != row.name or old.boot == row.boot or old.order == kept
        } | {order: (fencer, action, self._silences.pause_passed(row.name))}
        order = replace(order, is_manual=is_manual, action=action)
        if fencer == self._view.me:
            self.receive_request(fencer, order)
        else:
            self._view.outbox.send(fencer, order)
        return sent

    def _query_failed(self, attempt: _Attempt, fencer: NodeName, text: str) -> None:
        """Pause this node's device, and let the next node be asked at once."""
        attempt.queries.pop(fencer, None)
        attempt.retry_at[fencer], attempt.next_at = Usec(self._view.now + RETRY_USEC), self._view.now
        if attempt.answer is None or attempt.answer.fencer == fencer:
            attempt.answer, attempt.problem = None, text

    def _request_failed(self, name: NodeName, attempt: _Attempt, fencer: NodeName, text: str) -> None:
        """Begin again with the queries, so that the waits apply to the next request too."""
        self._query_failed(attempt, fencer, text)
        attempt.order, attempt.asked_since, attempt.problem = None, None, ""
        self._report_failure(name, attempt, text)

    def _report_failure(self, name: NodeName, attempt: _Attempt, text: str) -> None:
        self._view.outbox.report(
            MessageId.FENCING_FAILED, PRIORITY_ERROR, f"Fencing '{name}' failed, retrying: {text}."
        )
        row = self._view.state.nodes.get(name)
        if row is not None and row.state is NodeState.FENCED:
            return  # by its lease, so its units do not wait for the device
        if row is None or row.state is not NodeState.LOST or not self._ends_with_lease(row):
            self._alarm(name, attempt, text)  # otherwise the expiry of the lease will be the proof

    def _alarm(self, name: NodeName, attempt: _Attempt, text: str) -> None:
        """Raise an alarm that explains why a node's units stay down; once for each reason."""
        if attempt.alarmed == text:
            return
        attempt.alarmed = text
        row = self._view.state.nodes.get(name)
        why = awaits_power_off(self._view.state, row) if row is not None and row.ends_with_lease else ""
        message = (
            f"'{name}' cannot be fenced: {text}. {why and f'Its lease is no proof: {why}. '}{hint(name)}"
        )
        kind = AlarmKind.FENCING_FAILED
        alarm(self._view, self._proposals, MessageId.FENCING_FAILED, message, kind=kind, node=name)

    def receive_result(self, peer: NodeName, message: FenceDone) -> None:
        """Handle the result of a fence request, unless that peer has no such request to answer."""
        order, name = (
            FenceOrder(order=message.order, target=message.target, boot=message.boot),
            message.target,
        )
        receiver, action, pause_passed = self._unanswered.get(order, (None, "", None))
        if receiver != peer:
            self._authorization.report(peer, "FenceDone", "this agent has sent it no such request")
            return
        del self._unanswered[order]
        if action == QUERY_DEVICE:
            self._answered(self._attempts.get(name, _Attempt()), peer, message)
        elif message.is_confirmed and message.silence_usec:
            self._held.append(_Held(peer, message, self._view.now, pause_passed))
        else:
            self._conclude(peer, message)

    def review_held(self) -> None:
        """Conclude the confirmations whose nodes have been silent, have booted again, or still run."""
        self._silences.note_partner()
        for held in list(self._held):
            result, row = held.result, self._view.state.nodes.get(held.result.target)
            is_silent = self._silences.has_lasted(result.target, result.silence_usec, beyond=held.arrived_at)
            is_paused = held.pause_passed is None
            is_paused = is_paused or held.pause_passed != self._silences.pause_passed(result.target)
            if row is not None and row.boot == result.boot and (is_paused or not is_silent):
                if held.until > self._view.now and not is_paused:
                    continue
                cause = " because of a pause" if is_paused else ""
                text = f"'{result.target}' may still run{cause}; it is reset when it can read the disk again"
                result = replace(result, is_confirmed=False, is_unknown=True, text=text)
            self._held.remove(held)
            self._conclude(held.peer, result)

    def _conclude(self, peer: NodeName, message: FenceDone) -> None:
        """Handle the result of a request that switches a node, or that asks for its power."""
        name = message.target
        row, attempt = self._view.state.nodes.get(name), self._attempts.get(name, _Attempt())
        if message.is_confirmed and row is not None and row.boot == message.boot:
            self.proved_by_device(row, message)
        self._note_late_result(message)
        if (poll := self._polls.get(name)) and poll.order and poll.order.number == message.order:
            poll.next_at = Usec(self._view.now + RETRY_USEC)
        if attempt.order is not None and attempt.order.number == message.order:
            if message.is_confirmed:
                del self._attempts[name]
                self._proved_off[name] = message.boot
            elif name not in self._manual:
                self._request_failed(name, attempt, peer, message.text)
        if name in self._manual:
            self._manual[name](peer, message)

    def _note_late_result(self, message: FenceDone) -> None:
        """End the time in which an overtaken request explains the loss of its node."""
        late = self.overtaken.get(message.target)
        if late is not None and late.order.number == message.order:
            del self.overtaken[message.target]
            if message.is_confirmed:
                order = replace(late.order, until=Usec(self._view.now + REPLY_USEC))
                self.overtaken[message.target] = replace(late, order=order)

    def _answered(self, attempt: _Attempt, fencer: NodeName, message: FenceDone) -> None:
        """Record the result of a query. Even "off" is followed by a request, which powers the node on."""
        now, query = self._view.now, attempt.queries.get(fencer)
        if query is None or query.number != message.order:
            return
        if message.is_unknown:
            self._query_failed(attempt, fencer, message.text)
            return
        del attempt.queries[fencer]
        attempt.retry_at[fencer], attempt.problem = Usec(now + RETRY_USEC), ""
        if attempt.answer is None:
            took = Usec(0 if attempt.asked_since is None else now - attempt.asked_since)
            attempt.answer = DeviceAnswer(fencer=fencer, at=now, took=took, is_off=message.is_confirmed)
        elif attempt.answer.fencer == fencer:
            attempt.answer = replace(attempt.answer, is_off=message.is_confirmed)

    def proved_by_device(self, row: NodeRow, result: FenceDone) -> None:
        """Propose a device's confirmation as the proof."""
        disk = result.disk if row.is_virtual else ""
        self.proved(row.name, row, Proof.DEVICE, f"a fence device confirmed it ({result.text})", disk)

    def proved(self, name: NodeName, row: NodeRow, proof: Proof, text: str, disk: str = "") -> None:
        """Propose the entry which records that a node's incarnation runs nothing any more."""
        if self.is_proposed(name):
            return
        if self._view.state.reach(row, proof, disk).is_partial:
            message = f"'{name}' loses the units for which this is a proof: {text}."
            self._view.outbox.report(MessageId.NODE_LOST, PRIORITY_NOTICE, message)
        else:
            self._view.outbox.report(MessageId.NODE_FENCED, PRIORITY_NOTICE, f"'{name}' is fenced: {text}.")
        fenced = Fenced(
            node=name,
            boot=row.boot,
            proof=proof,
            by=self._view.me,
            text=text,
            since=row.since,
            disk=disk,
            at_usec=loss_time_usec(self._view, self._proposals),
        )
        self._proposals.ensure((self, name), fenced)

    def is_proposed(self, name: NodeName) -> bool:
        """Whether a proof for a node waits for its commit."""
        return self._proposals.is_pending((self, name))

    def forget(self, name: NodeName) -> None:
        """Stop fencing a node that has connected again."""
        attempt, row = self._attempts.pop(name, _Attempt()), self._view.state.nodes.get(name)
        if attempt.order is not None and attempt.asked_since is not None and row is not None:
            absence = Usec(self._view.now - attempt.asked_since)
            self.overtaken[name] = Overtaken(order=attempt.order, boot=row.boot, absence=absence)
        self._polls.pop(name, None)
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
        if self._has_returned(order):
            refusal = FenceReported(order=order.order, is_confirmed=False, text="the node has returned")
            self._send_result(peer, order, refusal)
            return
        self._count += 1
        self._running[self._count] = _Running(peer, order, self._view.state.pause_index)
        self._view.outbox.put(Fence(order=self._count, target=order.target, action=order.action))

    def _has_returned(self, order: FenceOrder) -> bool:
        """Whether a request has become void. A query may come before this node has missed the target."""
        row = self._view.state.nodes.get(order.target)
        if row is None or row.boot != order.boot:
            return True
        return is_back(self._view, row) and not order.is_manual and order.action != QUERY_DEVICE

    def withdraw_needless(self) -> None:
        """End the requests of this node's devices whose verdict has become SPARE, before their next level.

        A pause that is older than a request does not count: the request has overtaken the end of that pause.
        """
        view, state = self._view, self._view.state
        for number, running in self._running.items():
            order, row = running.order, state.nodes.get(running.order.target)
            if number in self._withdrawn:
                continue
            is_paused = state.is_paused and state.pause_index != running.pause_index
            is_freed = row is not None and row.state is NodeState.FENCED and not is_device_needed(view, row)
            if is_paused or self._has_returned(order) or (is_freed and not order.is_manual):
                self._withdrawn[number] = None
                view.outbox.put(WithdrawFence(order=number))

    def reported(self, event: FenceReported) -> None:
        """Send the device's result to the node that requested the fencing."""
        self._withdrawn.pop(event.order, None)
        if (running := self._running.pop(event.order, None)) is not None:
            self._send_result(running.peer, running.order, event)

    def _send_result(self, peer: NodeName, order: FenceOrder, result: FenceReported) -> None:
        done = FenceDone(
            order=order.order,
            target=order.target,
            boot=order.boot,
            is_confirmed=result.is_confirmed,
            text=result.text,
            is_unknown=result.is_unknown,
            silence_usec=result.silence_usec,
            disk=result.disk,
        )
        if peer == self._view.me:
            self.receive_result(peer, done)
        else:
            self._view.outbox.send(peer, done)
