# SPDX-License-Identifier: LGPL-2.1-or-later
"""Opens outgoing connections, and decides when to try again."""

import asyncio
import contextlib
import math
import secrets
import ssl
from collections.abc import Awaitable, Callable
from typing import Final

from synod.base.errors import PeerError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.loop.tasks import spawn
from synod.net.settings import StreamSettings
from synod.net.sockets import connect_repeatedly, explain
from synod.net.tls import SERVER_NAME

NOT_TRIED: Final = "not tried yet"
WAITING: Final = "waiting for the peer to connect"

Take = Callable[[asyncio.Transport], asyncio.Protocol]
"""Returns the protocol for a connection after its handshake. Raises PeerError to refuse the server."""


async def dial(
    host: str, port: int, context: ssl.SSLContext, take: Take, settings: StreamSettings, *, is_fast: bool
) -> str:
    """Connect once. Return the reason of a failure as a message, or "" after the handshake.

    With ``is_fast``, an unanswered SYN is followed by another after ``redial_usec``.
    """
    redial = settings.redial_usec if is_fast else Usec(2 * settings.dial_usec)
    outbound, seconds = _Outbound(take), settings.dial_usec / USEC_PER_SEC
    try:
        async with asyncio.timeout(seconds):
            connection = await connect_repeatedly(host, port, settings.user_timeout_usec, redial)
            await asyncio.get_running_loop().create_connection(
                lambda: outbound,
                sock=connection,
                ssl=context,
                server_hostname=SERVER_NAME,
                ssl_handshake_timeout=seconds,
                ssl_shutdown_timeout=1.0,
            )
    except TimeoutError:
        return f"no answer from {host} port {port}"
    except OSError as error:
        return f"{host} port {port}: {explain(error)}"
    return outbound.refusal


class _Outbound(asyncio.Protocol):
    """The temporary protocol of an outgoing connection, until the handshake identifies the server."""

    def __init__(self, take: Take) -> None:
        self.refusal = ""
        self._take = take

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        try:
            transport.set_protocol(self._take(transport))
        except PeerError as error:
            self.refusal = str(error)
            transport.abort()


class Dialer:
    """Keeps connecting to a peer on one link, or knocking, while that link has no connection."""

    def __init__(
        self,
        attempt: Callable[[bool], Awaitable[str]],
        is_connected: Callable[[], bool],
        settings: StreamSettings,
        *,
        knocks: bool,
    ) -> None:
        """Start the task. ``attempt`` gets ``is_fast``, and returns the result of dial()."""
        self.problem = NOT_TRIED
        self.is_unreachable = False
        self._attempt = attempt
        self._is_connected = is_connected
        self._settings = settings
        self._knocked = asyncio.Event()
        self._closed = asyncio.Event()
        self._was_confirmed = False
        self._fast_redial_until = -math.inf
        self.task: Final = spawn(self._run(knocks=knocks))

    def call_now(self) -> None:
        """Skip the backoff, because the peer has knocked. The peer's own backoff limits the rate."""
        self._knocked.set()

    def redial_fast(self) -> None:
        """Keep the pauses short for a while: the network may return at any moment, and leases are aging."""
        span = self._settings.fast_redial_usec / USEC_PER_SEC
        self._fast_redial_until = asyncio.get_running_loop().time() + span

    def lost(self, reason: str, *, was_confirmed: bool) -> None:
        """Record that a connection to the peer has ended."""
        self.problem = reason
        self._was_confirmed = was_confirmed
        if was_confirmed:
            self.redial_fast()
        self._closed.set()

    @property
    def _is_fast(self) -> bool:
        return asyncio.get_running_loop().time() < self._fast_redial_until

    async def _run(self, *, knocks: bool) -> None:
        shortest = self._settings.backoff_usec_min / USEC_PER_SEC
        longest = self._settings.backoff_usec_max / USEC_PER_SEC
        redial = self._settings.redial_usec / USEC_PER_SEC
        delay = shortest
        if knocks:
            await self._wait(delay)  # the peer will probably connect without a knock
        while True:
            self._knocked.clear()
            if not self._is_connected():
                failure = await self._attempt(self._is_fast)
                self.problem, self.is_unreachable = failure or WAITING, bool(failure)
            if self._is_connected():
                self._closed.clear()
                await self._closed.wait()
                if self._was_confirmed:
                    delay = shortest
            await self._wait(min(delay, max(redial, shortest)) if self._is_fast else delay)
            delay = min(2 * delay, longest)

    async def _wait(self, delay: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(delay * (1 - secrets.randbelow(500) / 1000)):
                await self._knocked.wait()
