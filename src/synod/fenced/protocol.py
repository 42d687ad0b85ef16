# SPDX-License-Identifier: LGPL-2.1-or-later
"""The protocol of the fence daemon's socket, which only root can open, and its client.

A connection carries three lines of JSON: the daemon's greeting, a request ``{"method", "params"}``, and the
reply ``{"data"}`` or ``{"status", "error"}``. The client waits for the greeting, so that no request stays in
the socket's queue for a later daemon. It withdraws its request by closing the connection. If it closes only
its sending side, it still gets the reply. api/wire.py frames the lines.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from synod.api import wire
from synod.base.errors import (
    IndefiniteError,
    NoAgentError,
    RefusedError,
    SynodError,
    TimedOutError,
    UsageError,
)

GREETING: Final = {"version": 1}
GREETING_SEC: Final = 25.0
"""Enough for systemd to replace a daemon that hangs."""
LINE_BYTES_MAX: Final = 16 << 20
"""Enough for several levels of each of 10,000 nodes."""
HINT: Final = "see: systemctl status synod-fenced.socket synod-fenced.service"

_ERRORS: Final = {kind.exit_status: kind for kind in (UsageError, RefusedError, IndefiniteError)}


def boottime() -> float:
    """Return the seconds of CLOCK_BOOTTIME, by which requests expire."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


async def ask(
    socket: Path,
    method: str,
    params: Mapping[str, object],
    *,
    timeout_sec: float | None = None,
    greeting_sec: float = GREETING_SEC,
    withdrawn: asyncio.Future[None] | None = None,
    on_sent: Callable[[], None] = lambda: None,
) -> Any:
    """Return the data of the reply to a method of ``daemon.Daemon``. Cancelling withdraws the request.

    Completing ``withdrawn`` also withdraws it, but the result of a level that has begun is then returned.

    Raises NoAgentError if the request was not sent. After IndefiniteError the daemon may have acted.
    """
    writer, is_sent = None, False
    try:
        async with asyncio.timeout(timeout_sec):
            async with asyncio.timeout(greeting_sec):
                reader, writer = await asyncio.open_unix_connection(socket, limit=LINE_BYTES_MAX)
                if wire.decode(await reader.readuntil()) != GREETING:
                    raise NoAgentError("synod-fenced has another version; restart it and this program")
            is_sent = True
            on_sent()
            writer.write(wire.encode_request(method, params))
            if withdrawn is not None:
                withdrawn.add_done_callback(partial(_end_sending, writer))
            reply = wire.decode(await reader.readuntil())
    except (OSError, EOFError, ValueError, asyncio.LimitOverrunError) as error:
        if not is_sent:
            cause = getattr(error, "strerror", None) or "no answer"
            raise NoAgentError(f"synod-fenced is not available: {cause}; {HINT}") from None
        if isinstance(error, TimeoutError):
            text = f"synod-fenced has given no result within {timeout_sec:g} s, so the outcome is unknown"
            raise TimedOutError(text) from None
        raise IndefiniteError(f"synod-fenced has ended, so the outcome is unknown; {HINT}") from None
    finally:
        if writer is not None:
            writer.transport.abort()
    if "error" in reply:
        raise _ERRORS.get(reply["status"], SynodError)(reply["error"])
    return reply["data"]


def _end_sending(writer: asyncio.StreamWriter, _: object) -> None:
    with contextlib.suppress(OSError):
        writer.write_eof()
