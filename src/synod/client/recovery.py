# SPDX-License-Identifier: LGPL-2.1-or-later
"""Events and recovery inhibitors; see synod(3) and synod-events(7)."""

import asyncio
import math
import os
import time
from collections.abc import Callable, Coroutine
from typing import Any, Final

from synod.base.errors import IndefiniteError, NoAgentError, NotQuorateError, UsageError
from synod.base.usec import USEC_PER_SEC
from synod.client.connection import CALL_SEC, BusConnection
from synod.model.events.records import Event

INTERFACE: Final = "org.synod1.Recovery"
WAIT_SEC: Final = 20.0
"""The longest time for which the service lets a call wait for events."""
RETRY_SEC: Final = 0.25
"""The interval between calls while the agent or the service restarts."""


async def read_events(connection: BusConnection, cursor: str, timeout_sec: float) -> tuple[list[Event], str]:
    """Call ReadEvents once."""
    events, cursor = await connection.call(INTERFACE, "ReadEvents", "st", (cursor, to_usec(timeout_sec)))
    return list(map(Event.from_data, events)), cursor


async def next_events(connection: BusConnection, cursor: str) -> tuple[list[Event], str]:
    """Call ReadEvents until the agent and the service are there to answer."""
    events, cursor = await _repeat(connection, math.inf, "ReadEvents", cursor, to_usec(WAIT_SEC))
    return list(map(Event.from_data, events)), cursor


class Inhibitor:
    """A recovery inhibitor of ``Client``."""

    def __init__(self, connection: BusConnection, descriptor: int, name: str, cursor: str) -> None:
        self._connection = connection
        self._descriptor: int | None = descriptor
        self._name = name
        self.cursor = cursor
        """Precedes every fencing for which this inhibitor delays a takeover."""

    def close(self) -> None:
        """End the inhibitor, unless a child of fork(2) still has its descriptor."""
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)

    async def acknowledge(self, event: Event) -> None:
        """Let the takeovers up to this event continue.

        Raises NoSuchObjectError if the inhibitor has ended, and IndefiniteError (outcome unknown) after
        CALL_SEC without an agent or a quorum.
        """
        await _repeat(self._connection, CALL_SEC, "AcknowledgeFencing", self._name, event.index)


class BlockingInhibitor:
    """A recovery inhibitor of ``BlockingClient``."""

    def __init__(self, inhibitor: Inhibitor, run: Callable[[Coroutine[Any, Any, None]], None]) -> None:
        self._inhibitor = inhibitor
        self._run = run
        self.cursor = inhibitor.cursor

    def acknowledge(self, event: Event) -> None:
        """See Inhibitor.acknowledge()."""
        self._run(self._inhibitor.acknowledge(event))


async def _repeat(connection: BusConnection, seconds: float, member: str, *body: str | int) -> list[Any]:
    """Call an idempotent method, and repeat it for some time after errors that pass."""
    until = time.monotonic() + seconds
    while True:
        try:
            return await connection.call(INTERFACE, member, "st", body)
        except (NoAgentError, NotQuorateError, IndefiniteError) as error:
            if connection.transport.ended.done() or time.monotonic() >= until:
                raise IndefiniteError(f"{member} has had no answer; the last attempt: {error}") from None
        await asyncio.sleep(RETRY_SEC)


def to_usec(seconds: float) -> int:
    """Convert a time span for the bus. Raises UsageError."""
    if not isinstance(seconds, int | float) or not 0 <= seconds < 1 << 32:
        raise UsageError(f"{seconds!r} is not a usable number of seconds")
    return round(seconds * USEC_PER_SEC)
