# SPDX-License-Identifier: LGPL-2.1-or-later
"""The programs of a machine that use locks, and their descriptors (host/lock_files.py)."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from synod.base.usec import USEC_PER_MSEC
from synod.engine.protocol.events import Event, LockClosed, LockOpened
from synod.model.local_locks import LocalLock, LockState
from synod.model.locks import LockRequest
from synod.sim.clock import Clock

KILL_USEC: Final = 200 * USEC_PER_MSEC
"""The time that synod-lock-holders.service takes."""


@dataclass(slots=True, kw_only=True, eq=False)
class LockClient:
    """A program that asks for a lock once. Its times are those of the world's clock."""

    lock: LocalLock
    hold_usec: int | None
    """How long it keeps the lock; None for ever."""
    reaction_usec: int | None
    """How long it takes to close a lost lock; None if it ignores the notice."""
    is_killable: bool
    worker_usec: int | None
    """How long its workers, which lack the descriptor, outlive it; None until they are killed."""
    asked_at: int
    granted_at: int | None = None
    ended_at: int | None = None
    """When the last of its processes ended."""
    was_killed: bool = False
    has_descriptor: bool = True

    @property
    def is_holding(self) -> bool:
        """Whether the program has got the lock, and it or a worker still relies on it."""
        return self.granted_at is not None and self.ended_at is None


class LockClients:
    """The programs of one machine, over all its boots."""

    def __init__(self, clock: Clock, feed: Callable[[Event], None]) -> None:
        """``feed`` passes an event to the agent, if there is one."""
        self._clock = clock
        self._feed = feed
        self.open: Final[dict[int, LockClient]] = {}
        """The locks that the host has not reported as closed."""
        self.alive: Final[dict[int, LockClient]] = {}
        """The programs that have a process."""
        self.all: Final[list[LockClient]] = []

    @property
    def records(self) -> tuple[LocalLock, ...]:
        """What a new agent finds in /run."""
        return tuple(client.lock for client in self.open.values())

    def ask(
        self,
        request: LockRequest,
        *,
        hold_usec: int | None = None,
        reaction_usec: int | None = 0,
        is_killable: bool = True,
        worker_usec: int | None = 0,
    ) -> LockClient:
        """Start a program. The request gets a new id."""
        lock = LocalLock(request=replace(request, id=len(self.all) + 1))
        client = LockClient(
            lock=lock,
            hold_usec=hold_usec,
            reaction_usec=reaction_usec,
            is_killable=is_killable,
            worker_usec=0 if request.is_advisory else worker_usec,
            asked_at=self._clock.now,
        )
        self.open[lock.request.id] = self.alive[lock.request.id] = client
        self.all.append(client)
        self._feed(LockOpened(lock=lock))
        return client

    def close(self, client: LockClient) -> None:
        """End a program. Its workers may go on."""
        if client.has_descriptor:
            client.has_descriptor = False
            if client.granted_at is None or client.worker_usec == 0:
                self._end(client)
            elif client.worker_usec is not None:
                self._clock.after(client.worker_usec, lambda: self._end(client))
            self._probe(client)

    def close_all(self) -> None:
        """End all programs and their workers."""
        for client in list(self.alive.values()):
            self._end(client)

    def _end(self, client: LockClient) -> None:
        if self.alive.pop(client.lock.request.id, None) is not None:
            client.has_descriptor, client.ended_at = False, self._clock.now
            self._probe(client)

    def is_held(self, client: LockClient) -> bool:
        """Whether a process has the descriptor, or is in the lock's control group."""
        return client.has_descriptor or client.lock.request.id in self.alive

    def _probe(self, client: LockClient) -> None:
        if not self.is_held(client) and self.open.pop(client.lock.request.id, None) is not None:
            self._feed(LockClosed(id=client.lock.request.id))

    def update(self, lock: LocalLock) -> None:
        """Execute UpdateLock."""
        client = self.open.get(lock.request.id)
        if client is None:
            return
        client.lock = lock
        if lock.state is LockState.HELD:
            client.granted_at = self._clock.now
            self._close_after(client, client.hold_usec)
        elif lock.state is LockState.REVOKED:
            self._close_after(client, client.reaction_usec)
        elif lock.state is LockState.ENDED:
            self._close_after(client, 0)

    def kill_overdue(self) -> None:
        """Execute KillLockHolders."""
        for client in self.open.values():
            if client.lock.state is LockState.OVERDUE and client.is_killable:
                client.was_killed = True
                self._clock.after(KILL_USEC, partial(self._end, client))

    def _close_after(self, client: LockClient, usec: int | None) -> None:
        if usec is not None:
            self._clock.after(usec, lambda: self.close(client))
