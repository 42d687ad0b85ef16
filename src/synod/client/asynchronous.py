# SPDX-License-Identifier: LGPL-2.1-or-later
"""The client for asyncio. Each subject has a module of its own, and a short method here."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager, closing
from typing import Any, Self

from synod.base.errors import UsageError
from synod.client import groups, locks, recovery
from synod.client.cluster import (
    Identity,
    Node,
    Status,
    Unit,
    list_nodes,
    list_units,
    read_identity,
    read_status,
    run_job,
)
from synod.client.connection import CALL_SEC, ROOT, BusConnection
from synod.model.events.records import NOW, Event


class Client:
    """A connection to org.synod1 on this node, for use in ``async with``."""

    def __init__(self, *, address: str | None = None, is_interactive: bool = False) -> None:
        """``address`` replaces the system bus. With ``is_interactive``, polkit may ask for a password."""
        self._address = address
        self._is_interactive = is_interactive
        self._connection: BusConnection | None = None

    async def __aenter__(self) -> Self:
        self._connection = await BusConnection.open(self._address)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.connection.close()

    @property
    def connection(self) -> BusConnection:
        """The connection to the bus. Raises UsageError before ``async with``."""
        if self._connection is None:
            raise UsageError("the client is not connected; use it in 'async with'")
        return self._connection

    @asynccontextmanager
    async def join_group(self, name: str) -> AsyncIterator[groups.Group]:
        """Be a member of a process group for the time of a block. After an error there is no membership."""
        async with groups.Group(name, await self.open_group_socket(name)) as group:
            yield group

    async def open_group_socket(self, name: str) -> int:
        """Join a process group, and return the descriptor of THE SOCKET in synod-groups(7)."""
        timeout_sec = None if self._is_interactive else CALL_SEC
        (descriptor,) = await self.call(groups.INTERFACE, "Join", "s", name, timeout_sec=timeout_sec)
        return int(descriptor)

    async def read_events(self, cursor: str = NOW, timeout_sec: float = 0) -> tuple[list[Event], str]:
        """Return the next events, or none after the timeout, and the cursor after them."""
        return await recovery.read_events(self.connection, cursor, timeout_sec)

    async def events(self, cursor: str = NOW) -> AsyncIterator[Event]:
        """Yield each event after a cursor once, also across restarts of the agent and of the service."""
        while True:
            events, cursor = await recovery.next_events(self.connection, cursor)
            for event in events:
                yield event

    @asynccontextmanager
    async def inhibit(self, who: str, why: str, delay_sec: float) -> AsyncIterator[recovery.Inhibitor]:
        """Hold a recovery inhibitor for the time of a block. After an error, none remains."""
        held = await self.call(recovery.INTERFACE, "Inhibit", "sst", who, why, recovery.to_usec(delay_sec))
        with closing(recovery.Inhibitor(self.connection, *held)) as inhibitor:
            yield inhibitor

    async def lock(
        self,
        name: str,
        *,
        is_shared: bool = False,
        is_advisory: bool = False,
        timeout_sec: float | None = None,
        value: str = "",
    ) -> locks.Lock:
        """Wait for a lock; see synod-lock(7). Cancelling the call withdraws the request.

        Raises LockBusyError after ``timeout_sec``. With 0 it does not queue, and may raise NotQuorateError.
        All errors are definite.
        """
        return await locks.acquire(
            self.call,
            name,
            is_shared=is_shared,
            is_advisory=is_advisory,
            timeout_sec=timeout_sec,
            value=value,
        )

    async def bind_lock(
        self,
        name: str,
        path: str,
        *,
        is_shared: bool = False,
        timeout_sec: float | None = None,
        value: str = "",
    ) -> int:
        """Wait for a lock that is held for as long as ``path`` exists, and return its token. Needs root.

        The errors are those of lock(), but not definite: the path may hold the lock nevertheless.
        """
        return await locks.acquire_bound(
            self.call, name, path, is_shared=is_shared, timeout_sec=timeout_sec, value=value
        )

    def observe_holders(self, prefix: str) -> AsyncGenerator[list[locks.Holder], None]:
        """Yield the holders of all locks whose names have a prefix, now and after changes; see observe()."""
        return locks.observe_holders(self.connection, prefix)

    async def campaign(self, name: str, value: str, *, is_advisory: bool = False) -> locks.Lock:
        """Wait until this process leads an election. Observers get ``value``. Release the lock to resign."""
        return await self.lock(name, is_advisory=is_advisory, value=value)

    async def leader(self, name: str) -> locks.Leader | None:
        """Return the leader of an election as this node knows it. Raises NotQuorateError."""
        return await locks.leader(self.connection, name)

    def observe(self, name: str) -> AsyncGenerator[locks.Leader | None, None]:
        """Yield the leader now and after changes. It waits while the agent or the quorum is missing."""
        return locks.observe(self.connection, name)

    async def status(self) -> Status:
        """Return the quorum, the leader and the members."""
        return await read_status(self.connection)

    async def units(self) -> dict[str, Unit]:
        """Return the units by their full names. Raises NoAgentError or NotConfiguredError."""
        return await list_units(self.connection)

    async def nodes(self) -> dict[str, Node]:
        """Return the nodes by name. Raises NoAgentError or NotConfiguredError."""
        return await list_nodes(self.connection)

    async def identity(self) -> Identity:
        """Return this node's name, number and addresses. Raises NoAgentError or NotConfiguredError."""
        return await read_identity(self.connection)

    async def start(self, unit: str) -> None:
        """Start a unit, named with its suffix, and wait until it is active.

        Raises SynodError. After IndefiniteError the start may still happen.
        """
        await self.run_job("StartUnit", unit)

    async def stop(self, unit: str) -> None:
        """Stop a unit, and wait until it is down on all nodes. The errors are those of start()."""
        await self.run_job("StopUnit", unit)

    async def move(self, unit: str, node: str | None = None) -> None:
        """Move a unit and its group, by default to the best other node. Waits and raises as start() does."""
        await self.run_job("MoveUnit", unit, node or "")

    async def run_job(self, member: str, *names: str) -> str:
        """Call a method such as StartUnit, and wait for its job. Raises SynodError unless that is done."""
        return await run_job(self.connection, member, *names, is_interactive=self._is_interactive)

    async def call(
        self,
        interface: str,
        member: str,
        signature: str = "",
        *body: Any,
        path: str = ROOT,
        timeout_sec: float | None = CALL_SEC,
    ) -> list[Any]:
        """Call any method of org.synod1(5); see BusConnection.call() for the results and errors."""
        return await self.connection.call(
            interface,
            member,
            signature,
            body,
            path=path,
            is_interactive=self._is_interactive,
            timeout_sec=timeout_sec,
        )
