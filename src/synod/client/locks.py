# SPDX-License-Identifier: LGPL-2.1-or-later
"""Locks and leader elections; see synod-lock(7)."""

import asyncio
import os
import select
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final, Self

from synod.base.errors import IndefiniteError, NoAgentError, NotQuorateError, RefusedError
from synod.client.arguments import check_timeout
from synod.client.connection import BusConnection
from synod.client.errors import LimitExceededError, LockBusyError

INTERFACE: Final = "org.synod1.Locks"
RETRY_SEC: Final = 0.5
"""The interval between an observer's attempts while the agent or the quorum is missing."""
_NOTICE_BYTES_MAX: Final = 4096
_NO_TOKEN: Final = (1 << 64) - 1
_REFUSALS: Final = {"busy": LockBusyError, "no-quorum": NotQuorateError, "limit": LimitExceededError}


class Lock:
    """A lock that this process holds, for use in ``with``. It outlives the client that has taken it."""

    def __init__(self, name: str, token: int, descriptor: int) -> None:
        self.name: Final = name
        self.token: Final = token
        """The fencing token. Each later holder that conflicts with this holder gets a higher one."""
        self._descriptor = descriptor

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def fileno(self) -> int:
        """Return the descriptor, which becomes readable when the lock is lost; -1 after release()."""
        return self._descriptor

    def release(self) -> None:
        """Close the descriptor. The lock passes on unless another process has a copy of it."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)

    @property
    def is_lost(self) -> bool:
        """Whether the lock was revoked or released."""
        return self.wait_lost(0)

    def wait_lost(self, timeout_sec: float | None = None) -> bool:
        """Block until the lock is revoked. Return False after the timeout."""
        check_timeout(timeout_sec)
        if self._descriptor < 0:
            return True
        poll = select.poll()  # the notice stays unread, for the other processes with this descriptor
        poll.register(self._descriptor, select.POLLIN)
        return bool(poll.poll(None if timeout_sec is None else timeout_sec * 1000))

    async def lost(self) -> None:
        """Wait until the lock is revoked. release() does not end the wait."""
        if not self.is_lost:
            await _readable(self._descriptor)


@dataclass(frozen=True, slots=True)
class Leader:
    """The exclusive holder of a lock, with the value that it has published."""

    token: int
    node: str
    value: str


@dataclass(frozen=True, slots=True)
class Holder:
    """A holder of a lock, shared or exclusive."""

    name: str
    node: str
    token: int
    uid: int
    value: str
    path: str
    """Empty unless the lock is bound."""


async def acquire(
    call: Callable[..., Awaitable[list[Any]]],
    name: str,
    *,
    is_shared: bool,
    is_advisory: bool,
    timeout_sec: float | None,
    value: str,
) -> Lock:
    """Implement Client.lock()."""
    check_timeout(timeout_sec)
    request = "RequestLock", "sbbbs", name, is_shared, is_advisory, timeout_sec != 0, value
    return await _acquire(call, request, name, timeout_sec)


async def acquire_for_process(
    call: Callable[..., Awaitable[list[Any]]], name: str, *, is_shared: bool, timeout_sec: float | None
) -> Lock:
    """Like acquire(), for an enforced lock that this process and its descendants hold until they end."""
    return await _acquire(
        call, ("RequestProcessLock", "sbb", name, is_shared, timeout_sec != 0), name, timeout_sec
    )


async def acquire_bound(
    call: Callable[..., Awaitable[list[Any]]],
    name: str,
    path: str,
    *,
    is_shared: bool,
    timeout_sec: float | None,
    value: str,
) -> int:
    """Implement Client.bind_lock()."""
    check_timeout(timeout_sec)
    request = "RequestBoundLock", "sbbss", name, is_shared, timeout_sec != 0, value, path
    with await _acquire(call, request, name, timeout_sec) as lock:
        return lock.token


async def _acquire(
    call: Callable[..., Awaitable[list[Any]]],
    request: tuple[object, ...],
    name: str,
    timeout_sec: float | None,
) -> Lock:
    try:
        # polkit may ask for a password. The service bounds that wait.
        (descriptor,) = await call(INTERFACE, *request, timeout_sec=None)
    except IndefiniteError:  # a request ends with its descriptor, so the outcome is known
        raise NoAgentError(f"cannot lock '{name}': the bus service has not answered; try again") from None
    try:
        word, _, rest = (await _notice(descriptor, timeout_sec or None)).partition(" ")
        if word != "granted":
            raise _REFUSALS.get(word, RefusedError)(f"cannot lock '{name}': {rest}")
    except BaseException:
        os.close(descriptor)
        raise
    return Lock(name, int(rest), descriptor)


async def _notice(descriptor: int, timeout_sec: float | None) -> str:
    try:
        async with asyncio.timeout(timeout_sec):
            await _readable(descriptor)
    except TimeoutError:
        return f"busy it was not granted within {timeout_sec:g} s"
    # Each line is a datagram. A second line stays unread, because it reports the loss.
    return os.read(descriptor, _NOTICE_BYTES_MAX).decode().removesuffix("\n")


async def _readable(descriptor: int) -> None:
    loop, is_ready = asyncio.get_running_loop(), asyncio.Event()
    with select.epoll() as own:  # the loop allows only one reader for a descriptor
        own.register(descriptor, select.EPOLLIN)
        loop.add_reader(own, is_ready.set)
        try:
            await is_ready.wait()
        finally:
            loop.remove_reader(own)


async def leader(connection: BusConnection, name: str) -> Leader | None:
    """Implement Client.leader()."""
    found = Leader(*await connection.call(INTERFACE, "WaitForHolder", "st", (name, _NO_TOKEN)))
    return found if found.token else None


async def observe(connection: BusConnection, name: str) -> AsyncGenerator[Leader | None, None]:
    """Implement Client.observe()."""
    known = _NO_TOKEN
    while True:
        found = Leader(*await _ask_patiently(connection, "WaitForHolder", "st", name, known))
        before, known = known, found.token
        if known != before:
            yield found if found.token else None


async def observe_holders(connection: BusConnection, prefix: str) -> AsyncGenerator[list[Holder], None]:
    """Implement Client.observe_holders()."""
    known = ""
    while True:
        fingerprint, rows = await _ask_patiently(connection, "WaitForHolders", "ss", prefix, known)
        before, known = known, fingerprint
        if known != before:
            yield [Holder(*row) for row in rows]


async def _ask_patiently(connection: BusConnection, member: str, signature: str, *body: object) -> list[Any]:
    """Repeat a query while the agent or the quorum is missing."""
    while True:
        try:
            return await connection.call(INTERFACE, member, signature, body)
        except (NoAgentError, NotQuorateError, IndefiniteError):
            if connection.transport.ended.done():
                raise
        await asyncio.sleep(RETRY_SEC)
