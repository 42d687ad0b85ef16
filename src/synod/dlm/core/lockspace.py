# SPDX-License-Identifier: LGPL-2.1-or-later
"""This node's part in one lockspace: its join, the rounds in which the members agree, and its leave.

The cluster's log decides who is a member: the holders of a bound lock (synod-lock(7)). The process group
only carries the agreement on when to start. In a *round*, each member reports its view, and the state of its
kernel. The round is complete when all members of a view have reported that view:

==================== =====================================================
Their kernels        Next step
==================== =====================================================
all run that view    nothing: a daemon has restarted, or a join has failed
all are stopped      each starts with that view
anything else        each stops, and reports again in the next round
==================== =====================================================

Invariant 1: a kernel starts with a view only after all members of that view have reported theirs stopped.
Invariant 2: a kernel runs with no member that has left the view. So the connection to such a node can be
    replaced at once. A new member stops nobody until all members are there to answer.
Invariant 3: a member's journal is recovered unless it has announced its leave. A needless recovery is not
    always harmless: GFS2 blocks if it is to recover a node that it has refused for lack of a journal.
"""

import errno
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, Final

from synod.base.usec import USEC_PER_SEC
from synod.dlm.core.data import (
    FileLocks,
    Holdings,
    KernelState,
    Leaving,
    Membership,
    Message,
    Phase,
    Range,
    Report,
    Request,
    Round,
    View,
)
from synod.dlm.core.effects import (
    Claim,
    Close,
    Complete,
    Effect,
    Log,
    Multicast,
    Open,
    Save,
    SetMember,
    SetRunning,
)
from synod.dlm.core.posix_locks import PosixLocks

CLAIM_USEC: Final = 15 * USEC_PER_SEC
"""How long a join waits for its lock: longer than an election, or a restart of the agent."""
JOIN_USEC: Final = 60 * USEC_PER_SEC
"""How long it then waits for the members, one of which may have to be fenced. A mount unit allows 90 s."""
LEAVE_USEC: Final = 15 * USEC_PER_SEC
"""How long a leave waits for its announcement to be delivered."""
HOLDINGS_MAX: Final = 10_000
"""The most ranges in a message. Each takes at most 50 of its 1,048,576 bytes."""


class Lockspace:
    """The state of one lockspace. Its methods append to the list ``effects``.

    ``before_recovery`` is called with the members whose journals are about to be recovered.
    """

    def __init__(
        self,
        record: Membership,
        effects: list[Effect],
        before_recovery: Callable[[View], None],
        locks: Iterable[FileLocks] = (),
    ) -> None:
        self._before_recovery = before_recovery
        self.record = record
        self._name: Final = record.lockspace
        self._effects = effects
        self.posix_locks: Final = PosixLocks(record.lockspace, record.me.number, effects, locks)
        self._view: View = ()
        self._id: int | None = None
        """This daemon's id in the process group."""
        self._serial = 0
        self._round: Round | None = None
        """The round that is not complete yet."""
        self._reports: dict[str, Report] = {}
        self._holdings: dict[str, list[Range]] = {}

    @property
    def deadline(self) -> int | None:
        """When a join or a leave times out, in microseconds; None if neither is waiting."""
        is_waiting = self.record.phase in (Phase.CLAIMING, Phase.JOINING, Phase.LEAVING)
        return self.record.give_up_at if is_waiting else None

    @property
    def awaited(self) -> str:
        """What keeps the lockspace or its POSIX locks from working, to follow "waiting for"; else ""."""
        if self.record.phase is Phase.ENDED or (
            self._may_report and not self._round and self.record.is_running
        ):
            return ""
        if self.record.phase is Phase.CLAIMING or self.record.me not in self._view:
            return "a quorum"
        if self._id is None:
            return "synod-groups.service"
        agreed = [node for node, report in self._reports.items() if report.view == self._view]
        return ", ".join(one.node for one in self._view if one.node not in agreed) or "the other members"

    def open(self, *, was_stopped: bool = False) -> None:
        """Begin, or continue a predecessor's work. With ``was_stopped``, the kernel has stopped itself."""
        if was_stopped or not self.record.is_running:
            self._update(is_running=False)
            self._effects.append(SetRunning(lockspace=self._name, is_running=False))
        self._effects.append(Open(lockspace=self._name))
        if self.record.phase is Phase.CLAIMING:
            self._effects.append(Claim(lockspace=self._name, me=self.record.me))

    def claimed(self, now: int) -> None:
        """Continue the join: the node is now under its lease."""
        self._update(phase=Phase.JOINING, give_up_at=now + JOIN_USEC)
        self._begin_round()

    def begin_leave(self, now: int) -> None:
        """Announce the leave. The caller ends it when that message is delivered, or at the deadline."""
        self._update(phase=Phase.LEAVING, give_up_at=now + LEAVE_USEC)
        self._announce_leave()

    def _announce_leave(self) -> None:
        if self.record.phase is Phase.LEAVING and self._id is not None:
            self._send(Leaving(member=self.record.me))

    def end(self, error: int = 0) -> None:
        """Leave the lockspace, or fail the join with an errno. The caller must then emit Complete."""
        self._update(phase=Phase.ENDED, is_running=False, error=error)
        self.posix_locks.end()
        self._effects += [SetRunning(lockspace=self._name, is_running=False), Close(lockspace=self._name)]

    def fail_join(self, reason: str, error: int = errno.ETIMEDOUT) -> None:
        """Like end(), and say why."""
        self._effects.append(Log(text=f"Cannot join the lockspace '{self._name}': {reason}.", is_error=True))
        self.end(error)

    def set_view(self, view: View) -> None:
        """Follow the cluster's log."""
        if not set(self.record.configured) <= set(view):
            self._stop()
        if view != self._view:
            self._view = view
            self._begin_round()

    def connected(self, member_id: int | None) -> None:
        """Follow this daemon's membership of the process group."""
        self._id, self._round = member_id, None
        self.posix_locks.suspend()
        self._announce_leave()
        self._begin_round()

    def delivered(self, sender: int, node: str, message: Message) -> None:
        """Handle a message of the process group, which may be this daemon's own."""
        if isinstance(message, Round):
            self._enter(message)
        elif isinstance(message, Request):
            self.posix_locks.apply(sender, message)
        elif isinstance(message, Leaving):
            if message.member in set(self.record.configured) - set(self.record.leaving):
                self._update(leaving=(*self.record.leaving, message.member))
        elif message.round != self._round:
            pass
        elif isinstance(message, Holdings):
            self._holdings.setdefault(node, []).extend(message.ranges)
        else:
            self._reports[node] = message
            self._complete_if_agreed(message.round)

    # Rounds

    @property
    def _may_report(self) -> bool:
        is_unique = len({one.number for one in self._view}) == len(self._view)
        is_member = self.record.phase is not Phase.CLAIMING and self.record.me in self._view
        return is_unique and is_member and self._id is not None

    def _begin_round(self) -> None:
        if self._may_report and self._id is not None:
            self._serial += 1
            self._send(Round(sender=self._id, serial=self._serial))

    def _enter(self, current: Round) -> None:
        self._round, self._reports, self._holdings = current, {}, {}
        self.posix_locks.suspend()
        if not self._may_report:
            return  # this daemon begins a round as soon as it may
        ranges = self.posix_locks.own_ranges()
        for start in range(0, len(ranges), HOLDINGS_MAX):
            self._send(Holdings(round=current, ranges=ranges[start : start + HOLDINGS_MAX]))
        running = KernelState.CURRENT if self.record.configured == self._view else KernelState.OUTDATED
        kernel = running if self.record.is_running else KernelState.STOPPED
        self._send(Report(round=current, view=self._view, kernel=kernel))

    def _complete_if_agreed(self, current: Round) -> None:
        """Only the reports decide this, so that all members complete the round at the same message."""
        own = self._reports.get(self.record.me.node)
        reports = [self._reports.get(one.node) for one in own.view] if own is not None else []
        if own is None or any(one is None or one.view != own.view for one in reports):
            return
        states = {one.kernel for one in reports if one is not None}
        if states not in ({KernelState.STOPPED}, {KernelState.CURRENT}):
            self._stop()
            self._enter(replace(current, step=current.step + 1))
            return
        if own.kernel is KernelState.STOPPED and own.view == self._view:
            self._start()
        self._round = None
        self.posix_locks.resume(
            current, (one for who in own.view for one in self._holdings.get(who.node, ()))
        )

    # The kernel

    def _stop(self) -> None:
        if self.record.is_running:
            self._update(is_running=False)
            self._effects.append(SetRunning(lockspace=self._name, is_running=False))

    def _start(self) -> None:
        """A node that has joined again is removed first, so that the kernel forgets its earlier locks."""
        name, view, record = self._name, self._view, self.record
        is_new = record.phase in (Phase.JOINING, Phase.ADMITTED)
        gone = [one for one in record.configured if one not in view]
        failed = tuple(one for one in gone if one not in record.leaving)
        self._before_recovery(failed)
        self._effects += [
            SetMember(lockspace=name, number=one.number, is_member=False, must_recover=one in failed)
            for one in gone
        ]
        leaving = tuple(one for one in record.leaving if one in view)
        self._update(configured=view, leaving=leaving, phase=Phase.ADMITTED if is_new else record.phase)
        self._effects += [SetMember(lockspace=name, number=one.number, is_member=True) for one in view]
        self._effects.append(SetRunning(lockspace=name, is_running=True))
        self._effects += [Complete(lockspace=name, inode=self.record.inode, error=0)] if is_new else []
        self._update(is_running=True, phase=Phase.MEMBER if is_new else record.phase)
        self._effects.append(
            Log(text=f"Started the lockspace '{name}' with {', '.join(one.node for one in view)}.")
        )

    def _update(self, **changes: Any) -> None:
        self.record = replace(self.record, **changes)
        self._effects.append(Save(stored=(self.record,)))

    def _send(self, message: Message) -> None:
        self._effects.append(Multicast(lockspace=self._name, message=message))
