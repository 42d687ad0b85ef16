# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sends a request of fencectl, and finds out why it waits. A fast request causes no other work."""

import asyncio
import contextlib
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from synod.base.errors import NoAgentError, SynodError
from synod.fenced.protocol import ask

POLL_SEC: Final = 1.0
RESTARTS_MAX: Final = 3
"""More than the single restart of a daemon that has crashed or hung, for which a request must wait."""
_UNIT: Final = "synod-fenced.service"


async def ask_with_progress(
    socket: Path,
    method: str,
    params: Mapping[str, object],
    timeout_sec: float | None,
    explain: Callable[[str], None],
) -> Any:
    """Like ``protocol.ask``, but raise NoAgentError as soon as systemd restarts the daemon in a loop.

    ``explain`` gets each new failure of a request that is retried.
    """
    sent = asyncio.Event()
    request = asyncio.ensure_future(ask(socket, method, params, timeout_sec=timeout_sec, on_sent=sent.set))
    first, told = None, ""
    while True:
        await asyncio.wait([request], timeout=POLL_SEC)
        if request.done():
            return request.result()
        if not sent.is_set() and (count := await _restarts()) is not None:
            first = count if first is None else first
            if count - first >= RESTARTS_MAX and not sent.is_set() and request.cancel():
                raise NoAgentError(f"{_UNIT} fails to start; see: journalctl -u {_UNIT}")
        if sent.is_set() and params.get("wait"):
            failure = await _last_failure(socket, params["node"])
            if failure and failure != told:
                explain(failure)
                told = failure


async def _restarts() -> int | None:
    """Return the unit's NRestarts; None if systemd does not tell. For root, systemctl needs no bus."""
    from synod.loop.process import Ended, run

    with contextlib.suppress(OSError, ValueError):
        command = ("systemctl", "show", "--property=NRestarts", "--value", _UNIT)
        done = await run(command, stdin="", environment=dict(os.environ), seconds=POLL_SEC, kept=100)
        if isinstance(done, Ended):
            return int(done.stdout)
    return None


async def _last_failure(socket: Path, node: object) -> str:
    from synod.fenced.history import RUNNING

    with contextlib.suppress(SynodError):
        for record in await ask(socket, "History", {"node": node}, timeout_sec=POLL_SEC):
            if (record["pid"], record["outcome"]) == (os.getpid(), RUNNING):
                return str(record["text"])
    return ""
