# SPDX-License-Identifier: LGPL-2.1-or-later
"""The client for programs without an event loop. It runs the asynchronous client in a thread."""

import asyncio
import threading
from collections.abc import AsyncIterator, Coroutine, Iterator
from contextlib import closing, contextmanager
from typing import Any, Self, TypeVar

from synod.base.errors import UsageError
from synod.client import locks, recovery
from synod.client.asynchronous import Client
from synod.client.cluster import Identity, Node, Status, Unit
from synod.client.connection import CALL_SEC, ROOT
from synod.client.groups import BlockingGroup
from synod.model.events.records import NOW, Event

_ResultT = TypeVar("_ResultT")


class BlockingClient:
    """A connection to org.synod1 on this node, for use in ``with``. Any thread may call its methods."""

    def __init__(self, *, address: str | None = None, is_interactive: bool = False) -> None:
        self.client = Client(address=address, is_interactive=is_interactive)
        self._loop: asyncio.AbstractEventLoop | None = None

    def __enter__(self) -> Self:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=_serve, args=(self._loop,), name="synod", daemon=True)
        self._thread.start()
        try:
            self.run(self.client.__aenter__())
        except BaseException:
            self._stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.run(self.client.__aexit__())
        finally:
            self._stop()

    def _stop(self) -> None:
        loop, self._loop = self._loop, None
        assert loop is not None
        loop.call_soon_threadsafe(loop.stop)
        self._thread.join()

    def run(self, work: Coroutine[Any, Any, _ResultT]) -> _ResultT:
        """Run a coroutine of ``client``, and return its result. KeyboardInterrupt cancels it."""
        if self._loop is None:
            work.close()
            raise UsageError("the client is not connected; use it in 'with'")
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result()
        finally:
            future.cancel()

    @contextmanager
    def join_group(self, name: str) -> Iterator[BlockingGroup]:
        """See Client.join_group(). The group uses its socket directly, without the client's thread."""
        with BlockingGroup(name, self.run(self.client.open_group_socket(name))) as group:
            yield group

    def read_events(self, cursor: str = NOW, timeout_sec: float = 0) -> tuple[list[Event], str]:
        """See Client.read_events()."""
        return self.run(self.client.read_events(cursor, timeout_sec))

    def events(self, cursor: str = NOW) -> Iterator[Event]:
        """See Client.events()."""
        while True:
            events, cursor = self.run(recovery.next_events(self.client.connection, cursor))
            yield from events

    @contextmanager
    def inhibit(self, who: str, why: str, delay_sec: float) -> Iterator[recovery.BlockingInhibitor]:
        """See Client.inhibit()."""
        held = self.call(recovery.INTERFACE, "Inhibit", "sst", who, why, recovery.to_usec(delay_sec))
        with closing(recovery.Inhibitor(self.client.connection, *held)) as inhibitor:
            yield recovery.BlockingInhibitor(inhibitor, self.run)

    def lock(
        self,
        name: str,
        *,
        is_shared: bool = False,
        is_advisory: bool = False,
        timeout_sec: float | None = None,
        value: str = "",
    ) -> locks.Lock:
        """See Client.lock()."""
        return self.run(
            self.client.lock(
                name, is_shared=is_shared, is_advisory=is_advisory, timeout_sec=timeout_sec, value=value
            )
        )

    def campaign(self, name: str, value: str, *, is_advisory: bool = False) -> locks.Lock:
        """See Client.campaign()."""
        return self.run(self.client.campaign(name, value, is_advisory=is_advisory))

    def leader(self, name: str) -> locks.Leader | None:
        """See Client.leader()."""
        return self.run(self.client.leader(name))

    def observe(self, name: str) -> Iterator[locks.Leader | None]:
        """See Client.observe()."""
        return self._iterate(self.client.observe(name))

    def bind_lock(
        self,
        name: str,
        path: str,
        *,
        is_shared: bool = False,
        timeout_sec: float | None = None,
        value: str = "",
    ) -> int:
        """See Client.bind_lock()."""
        return self.run(
            self.client.bind_lock(name, path, is_shared=is_shared, timeout_sec=timeout_sec, value=value)
        )

    def observe_holders(self, prefix: str) -> Iterator[list[locks.Holder]]:
        """See Client.observe_holders()."""
        return self._iterate(self.client.observe_holders(prefix))

    def _iterate(self, items: AsyncIterator[_ResultT]) -> Iterator[_ResultT]:
        async def following() -> _ResultT:
            return await anext(items)

        while True:
            yield self.run(following())

    def identity(self) -> Identity:
        """See Client.identity()."""
        return self.run(self.client.identity())

    def status(self) -> Status:
        """See Client.status()."""
        return self.run(self.client.status())

    def units(self) -> dict[str, Unit]:
        """See Client.units()."""
        return self.run(self.client.units())

    def nodes(self) -> dict[str, Node]:
        """See Client.nodes()."""
        return self.run(self.client.nodes())

    def start(self, unit: str) -> None:
        """See Client.start()."""
        self.run(self.client.start(unit))

    def stop(self, unit: str) -> None:
        """See Client.stop()."""
        self.run(self.client.stop(unit))

    def move(self, unit: str, node: str | None = None) -> None:
        """See Client.move()."""
        self.run(self.client.move(unit, node))

    def run_job(self, member: str, *names: str) -> str:
        """See Client.run_job()."""
        return self.run(self.client.run_job(member, *names))

    def call(
        self,
        interface: str,
        member: str,
        signature: str = "",
        *body: Any,
        path: str = ROOT,
        timeout_sec: float | None = CALL_SEC,
    ) -> list[Any]:
        """See Client.call()."""
        work = self.client.call(interface, member, signature, *body, path=path, timeout_sec=timeout_sec)
        return self.run(work)


def _serve(loop: asyncio.AbstractEventLoop) -> None:
    with asyncio.Runner(loop_factory=lambda: loop):  # it cancels the remaining tasks and closes the loop
        loop.run_forever()
