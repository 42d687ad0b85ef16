# SPDX-License-Identifier: LGPL-2.1-or-later
"""The POSIX locks of one lockspace, which the kernel leaves to user space.

Each member has the whole table, and applies the requests in the order of the process group. A node saves
only its own locks. At the end of a round the table is rebuilt from those of the members, so the locks of a
node end when it is no longer in the view, and not before.

Invariant 1: a lock is saved before its process learns that it has it.
Invariant 2: the locks that a node reports are in every member's table. So reports never conflict. For that,
    a request that weakens a lock is saved before it is sent, and a report takes it for done.
Invariant 3: a request that is repeated in a later round has the same effect as a single one.
"""

import errno
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final

from synod.dlm.core.data import Action, FileLocks, Operation, Range, Record, Request, Result, Round
from synod.dlm.core.effects import Answer, Effect, Multicast, Save
from synod.dlm.core.ranges import RangeTable, has_same_owner


def answer(
    operation: Operation, result: Result, *records: FileLocks, ends: Iterable[Record] = ()
) -> list[Effect]:
    """Return the effects that save an operation's result with other changes, and pass it to the kernel."""
    stored: tuple[Record, ...] = (replace(operation, result=result), *(one for one in records if one.ranges))
    deleted = (*ends, *(one for one in records if not one.ranges))
    answers = [] if operation.action is Action.CLOSE else [Answer(operation=operation, result=result)]
    return [Save(stored=stored, deleted=deleted), *answers, Save(deleted=(operation,))]


def _next_action(operation: Operation) -> Action:
    return Action.WEAKEN if operation.is_acquired else operation.action


@dataclass(frozen=True, slots=True)
class _Waiter:
    sender: int
    request: Request


class PosixLocks:
    """The table, and this node's unanswered operations."""

    def __init__(self, lockspace: str, node: int, effects: list[Effect], saved: Iterable[FileLocks]) -> None:
        self._lockspace = lockspace
        self._node = node
        self._effects = effects
        self._table = RangeTable(one for record in saved for one in record.ranges)
        self._waiters: list[_Waiter] = []
        self._round: Round | None = None
        """The round that has built the table; None while the table is not valid."""
        self.operations: Final[dict[int, Operation]] = {}
        """By serial number, oldest first."""

    def call(self, operation: Operation) -> None:
        """Take over an operation that has been saved."""
        self.operations[operation.serial] = operation
        self._send(operation)

    def suspend(self) -> None:
        """Ignore all requests until resume()."""
        self._round, self._waiters = None, []

    def own_ranges(self) -> tuple[Range, ...]:
        """Return this node's locks for a report (invariant 2)."""
        table = RangeTable(self._table.of_node(self._node))
        for operation in self.operations.values():
            if operation.is_acquired:
                table.weaken(operation.range)
            elif operation.action in (Action.UNLOCK, Action.CLOSE):
                table.release(operation.range)
        return table.of_node(self._node)

    def resume(self, completed: Round, ranges: Iterable[Range]) -> None:
        """Continue with the locks that all members have reported, and repeat this node's requests."""
        self._round, self._table = completed, RangeTable(ranges)
        for operation in self.operations.values():
            self._send(operation)

    def end(self) -> None:
        """Fail the operations and delete the records, because this node leaves the lockspace."""
        ranges = (*self._table.of_node(self._node), *(one.range for one in self.operations.values()))
        self._effects.append(Save(deleted=tuple(map(self._record, {one.file for one in ranges}))))
        for serial in list(self.operations):
            self._effects += answer(self.operations.pop(serial), Result(error=errno.ENOLCK))

    def sender_gone(self, sender: int) -> None:
        """Drop the waits of a daemon. Its successor repeats them, and its locks stay."""
        self._waiters = [one for one in self._waiters if one.sender != sender]

    def apply(self, sender: int, request: Request) -> None:
        """Apply a request of any member."""
        if request.round != self._round:
            return
        match request.action:
            case Action.TEST:
                self._finish(request, Result(conflict=self._table.conflict(request.range)))
            case Action.TRY | Action.WAIT if self._table.conflict(request.range) is None:
                self._grant(request)
            case Action.TRY:
                self._finish(request, Result(error=errno.EAGAIN))
            case Action.WAIT:
                self._waiters.append(_Waiter(sender, request))
            case Action.CANCEL:
                self._cancel(request)
            case Action.WEAKEN | Action.UNLOCK | Action.CLOSE:
                self._release(request)

    def _send(self, operation: Operation) -> None:
        if self._round is not None:
            request = Request(
                round=self._round,
                serial=operation.serial,
                action=_next_action(operation),
                range=operation.range,
            )
            self._effects.append(Multicast(lockspace=self._lockspace, message=request))

    def _grant(self, request: Request) -> None:
        wanted = request.range
        must_weaken = not wanted.is_exclusive and bool(self._table.exclusive_parts(wanted))
        self._table.acquire(wanted)
        if not must_weaken:
            self._finish(request, Result())
        elif wanted.node == self._node:
            operation = replace(self.operations[request.serial], is_acquired=True)
            self._effects.append(Save(stored=(operation, self._record(wanted.file))))
            self.call(operation)

    def _cancel(self, request: Request) -> None:
        """The kernel itself ends the canceled call. If that has its lock already, it gets its result."""
        waiter = next((one for one in self._waiters if one.request.range == request.range), None)
        if waiter is None:
            self._finish(request, Result(error=errno.ENOENT))
            return
        self._waiters.remove(waiter)
        ends = [self.operations.pop(waiter.request.serial)] if request.range.node == self._node else []
        self._finish(request, Result(), ends)

    def _release(self, request: Request) -> None:
        cut = request.range
        (self._table.weaken if request.action is Action.WEAKEN else self._table.release)(cut)
        for waiter in [one for one in self._waiters if one.request.range.file == cut.file]:
            if request.action is Action.CLOSE and has_same_owner(waiter.request.range, cut):
                # Before Linux 6.6 there is no other sign that the waiting process was killed.
                self._waiters.remove(waiter)
                self._finish(waiter.request, Result(error=errno.EINTR))
        self._finish(request, Result())
        for waiter in [one for one in self._waiters if one.request.range.file == cut.file]:
            if self._table.conflict(waiter.request.range) is None:
                self._waiters.remove(waiter)
                self._grant(waiter.request)

    def _finish(self, request: Request, result: Result, ends: Iterable[Operation] = ()) -> None:
        if request.range.node == self._node:
            operation = self.operations.pop(request.serial)
            self._effects += answer(operation, result, self._record(request.range.file), ends=ends)

    def _record(self, file: int) -> FileLocks:
        return FileLocks(lockspace=self._lockspace, file=file, ranges=self._table.of_node(self._node, file))
