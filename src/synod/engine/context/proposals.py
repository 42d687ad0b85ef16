# SPDX-License-Identifier: LGPL-2.1-or-later
"""Proposals: commands that this node has submitted to the log, and the callbacks that wait for them.

Every proposal carries a request id that the log applies at most once, so it is safe to retry after a lost
reply or a leader change. A proposal is *settled* when its entry is applied, when it times out, or when it is
withdrawn. In the last two cases the outcome is unknown: the command may still be committed.

A command above the cluster's feature level is not sent. It stays pending until the level has risen or it
times out, as it would without a quorum.

A command for which this node lacks the right (rights.py) is settled as refused. A command that only the
leader may propose is sent only while this node leads.

While one of two machines is alone, it holds its changes of the desired state back. A stop that was never
sent can be canceled, with a definite outcome.
"""

from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.histogram import Histogram
from synod.engine.context.rights import Right, denial, required
from synod.engine.context.view import NO_UNIT, NodeView
from synod.log.protocol.entries import ReqId
from synod.model.alarms import shortened
from synod.model.commands import Alarm, AlarmKind, Command, Desired, RequestedRole, SetDesired
from synod.model.encoding import encode_command
from synod.model.state import Change
from synod.model.timers import NoteRun

RETRY_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""The retry interval: longer than a commit, shorter than an election."""
TIMEOUT_USEC: Final = Usec(30 * USEC_PER_SEC)
"""How long a proposal is retried by default."""
DEFECT_PAUSE_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a proposal stays pending after its entry was left out. A repetition is costly for every node."""

Settled = Callable[[Change | None], object]
"""Called once with the change that the command made, or with None if the outcome is unknown.

The outcome is unknown if the proposal timed out or was withdrawn, or if a snapshot replaced its entry.
"""


@dataclass(slots=True)
class _Pending:
    command: Command
    payload: bytes
    settled: Settled
    deadline: Usec
    retry_at: Usec
    proposed_at: Usec
    refusal: Change | None = None
    """The outcome at the deadline, if this node lacks the right."""
    was_sent: bool = False


class Proposals:
    """This node's proposals that are not settled yet."""

    def __init__(self, view: NodeView, boot: str, propose: Callable[[ReqId, bytes], None]) -> None:
        self._view = view
        self._client = view.me
        self._boot = boot
        self._propose = propose
        self._sequence = 0
        self._pending: dict[int, _Pending] = {}
        self._desired: dict[UnitName, tuple[int, Desired]] = {}
        """The desired state last proposed for each unit, with the proposal's number."""
        self._observer: Callable[[Iterable[UnitName]], None] = lambda _: None
        self._keyed: dict[Hashable, int] = {}
        """The number of each pending proposal from ensure()."""
        self._now = Usec(0)
        self.latency: Final = Histogram()
        """The times from put() until the entry was applied, of the commands that were not refused."""
        self.boot_time_usec = 0
        """When the monotonic time was 0, in microseconds since 1970. No decision may depend on it."""

    def observe(self, observer: Callable[[Iterable[UnitName]], None]) -> None:
        """Call ``observer`` with the units whose proposed_state() changes."""
        self._observer = observer

    def set_boot_time(self, usec: int) -> None:
        """Set the difference between the time of day and the monotonic time, for the times of alarms."""
        self.boot_time_usec = usec

    def set_time(self, now: Usec) -> None:
        """Set the monotonic time of the current step."""
        self._now = now

    @property
    def is_idle(self) -> bool:
        """Whether no proposal is pending."""
        return not self._pending

    def proposed_state(self, unit: UnitName) -> Desired | None:
        """Return the desired state last proposed for a unit while that proposal is pending, else None."""
        number, desired = self._desired.get(unit, (0, None))
        return desired if number in self._pending else None

    def put(self, command: Command, settled: Settled, *, timeout_usec: Usec = TIMEOUT_USEC) -> int:
        """Propose a command and return the proposal's number. ``settled`` receives the outcome."""
        self._sequence += 1
        if isinstance(command, SetDesired):
            for unit in (command.unit, *command.along):
                self._desired[unit] = (self._sequence, command.desired)
            self._observer((command.unit, *command.along))
        proposal = self._pending[self._sequence] = _Pending(
            command,
            encode_command(command),
            settled,
            Usec(self._now + timeout_usec),
            Usec(self._now + RETRY_USEC),
            self._now,
        )
        self._send(self._sequence, proposal)
        self._schedule(self._sequence, proposal)
        return self._sequence

    def ensure(
        self,
        key: Hashable,
        command: Command,
        settled: Settled | None = None,
        *,
        timeout_usec: Usec = TIMEOUT_USEC,
    ) -> None:
        """Like put(), but do nothing while a proposal with this key is pending.

        So a reconcile() can call this for as long as the state lacks what the command adds. A key is usually
        the component, or a tuple that begins with it.
        """

        def ended(change: Change | None) -> None:
            del self._keyed[key]
            if settled is not None:
                settled(change)

        if key not in self._keyed:
            self._keyed[key] = self.put(command, ended, timeout_usec=timeout_usec)

    def is_pending(self, key: Hashable) -> bool:
        """Whether a proposal from ensure() with this key is not settled yet."""
        return key in self._keyed

    def withdraw(self, number: int) -> None:
        """Stop retrying a pending proposal and settle it as unknown. It may be in the log already."""
        self._settle(self._take(number), None)

    def withdraw_keyed(self, key: Hashable) -> None:
        """Withdraw the proposals from ensure() with this key, or with a tuple that begins with it."""
        for one in [one for one in self._keyed if one == key or (isinstance(one, tuple) and one[0] == key)]:
            self.withdraw(self._keyed[one])

    def discard(self, unit: UnitName) -> None:
        """Drop what is known of a forgotten template instance."""
        if self.proposed_state(unit) is None:
            self._desired.pop(unit, None)

    def cancel_stop(self, unit: UnitName) -> None:
        """Settle the last proposal of a unit's desired state as refused, if it is an unsent stop."""
        number, desired = self._desired.get(unit, (0, None))
        if desired is Desired.STOPPED and number in self._pending and not self._pending[number].was_sent:
            self._settle(self._take(number), Change(refusal="the unit was started again"))

    def settle(self, req: ReqId | None, change: Change | None) -> None:
        """Settle the proposal of an applied entry, if it is this node's. ``change`` is None if unknown."""
        if req is not None and self._is_awaited(req):
            proposal = self._take(req.seq)
            if change is not None and not change.refusal:
                self.latency.add(self._now - proposal.proposed_at)
            self._settle(proposal, change)

    def _is_awaited(self, req: ReqId) -> bool:
        return (req.client, req.boot) == (self._client, self._boot) and req.seq in self._pending

    def blame(
        self, req: ReqId | None, error: Exception, culprits: Callable[[Command], list[UnitName]]
    ) -> None:
        """Follow an entry that was left out after ``error``, if it is this node's. Its outcome is unknown.

        The units that are at fault are set aside, and left out of the next proposals with the same key.
        """
        if req is not None and self._is_awaited(req):
            defects, proposal = self._view.defects, self._pending[req.seq]
            units = culprits(proposal.command)
            defects.blame(units, error)
            for key in [key for key, number in self._keyed.items() if number == req.seq]:
                for unit in units:
                    defects.leave_out(key, unit)
            proposal.retry_at = proposal.deadline = Usec(self._now + DEFECT_PAUSE_USEC)
            self._schedule(req.seq, proposal)

    def _settle(self, proposal: _Pending, change: Change | None) -> None:
        """Call back. If the command is about a unit, a defect sets that unit aside."""
        if unit := getattr(proposal.command, "unit", NO_UNIT):
            with self._view.defects.confine(unit):
                proposal.settled(change)
        else:
            proposal.settled(change)

    def retry_all(self) -> None:
        """Retry all proposals at the next tick, because there is a new leader."""
        for sequence, proposal in self._pending.items():
            proposal.retry_at = self._now
            self._schedule(sequence, proposal)

    def _schedule(self, sequence: int, proposal: _Pending) -> None:
        self._view.timers.set((self, sequence), min(proposal.retry_at, proposal.deadline), self._retry)

    def _take(self, sequence: int) -> _Pending:
        self._view.timers.set((self, sequence), None)
        if isinstance(command := self._pending[sequence].command, SetDesired):
            self._observer((command.unit, *command.along))
        return self._pending.pop(sequence)

    def _retry(self) -> None:
        """Retry or time out all proposals that are due, so that they keep their order after a late tick."""
        for sequence, proposal in list(self._pending.items()):
            if sequence not in self._pending:
                continue  # withdrawn by the callback of an earlier one
            if proposal.deadline <= self._now:
                self._settle(self._take(sequence), proposal.refusal)
            elif proposal.retry_at <= self._now:
                proposal.retry_at = Usec(self._now + RETRY_USEC)
                self._send(sequence, proposal)
                self._schedule(sequence, proposal)

    def _send(self, sequence: int, proposal: _Pending) -> None:
        view, right = self._view, required(proposal.command, self._client)
        is_held = view.is_alone and isinstance(proposal.command, SetDesired)
        if is_held or view.level_obstacle(proposal.command):
            return
        row = view.state.nodes.get(view.me)
        role = row.role if row is not None else RequestedRole.AUTOMATIC  # the founder has no row yet
        reason = denial(right, view.me, role, is_leader=view.is_leading)
        if not reason:
            proposal.was_sent = True
            self._propose(ReqId(client=self._client, boot=self._boot, seq=sequence), proposal.payload)
        elif right is not Right.LEADER and view.is_registered:
            # During a replay, the row may still be that of an earlier member with the same name.
            proposal.refusal, proposal.deadline = Change(refusal=reason), self._now


def loss_time_usec(view: NodeView, proposals: Proposals) -> int:
    """Return ``at_usec`` of a command that may end the grants of jobs; 0 while the log cannot record it."""
    return proposals.boot_time_usec + view.now if view.state.level >= NoteRun.LEVEL else 0


def alarm(
    view: NodeView,
    proposals: Proposals,
    message_id: MessageId,
    text: str,
    unit: UnitName = NO_UNIT,
    *,
    kind: AlarmKind = AlarmKind.EVENT,
    node: NodeName | None = None,
    priority: int = PRIORITY_ERROR,
) -> None:
    """Write a journal record here, and propose its text, shortened, as an alarm that every node can show.

    The alarm is about ``unit``, if given, on ``node``, which defaults to this node. ``kind`` decides how
    the alarm ends (model/alarms.py).
    """
    view.outbox.report(message_id, priority, text, unit or None)
    at_usec = proposals.boot_time_usec + view.now
    command = Alarm(node=node or view.me, unit=unit, text=shortened(text), kind=kind, at_usec=at_usec)
    proposals.put(command, lambda _: None)
