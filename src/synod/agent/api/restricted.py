# SPDX-License-Identifier: LGPL-2.1-or-later
"""The restricted socket, on which the services in the group synod-api call the agent for other users.

Those services decide which user may do what. The agent limits what a flood of requests or a compromised
service can do: it serves only some methods, and only for a share of its time (docs/safety.md, 4.13).
"""

import asyncio
import contextlib
import os
import pwd
import time
import types
from collections.abc import Awaitable, Generator, Mapping
from typing import Any, Final

from synod.agent.local.control_socket import AskMethod, Client
from synod.api.access import Access
from synod.api.methods import METHODS
from synod.base.exits import ExitStatus

API_USER: Final = "synod-api"
"""The user of synod-bus.service. Others, such as the network-facing synod-groups, get only Access.GROUPS."""

TIME_SHARE: Final = 0.2
"""The share of the agent's time that these requests may take in the long run."""
BURST_SEC: Final = 0.05
"""The time that they may take without a delay. It is a tenth of the timeout of a heartbeat."""
OVERHEAD_SEC: Final = 0.001
"""Charged to each request for the work outside its handler: its connection, and its entry in the log."""


class Restricted:
    """Passes on the permitted requests, in their order of arrival and at the rate of a token bucket."""

    def __init__(self, ask: AskMethod) -> None:
        self._ask = ask
        self._api_uids = {os.geteuid()}
        with contextlib.suppress(KeyError):
            self._api_uids.add(pwd.getpwnam(API_USER).pw_uid)
        self._turn = asyncio.Lock()
        self._turn_of_groups = asyncio.Lock()
        """A second queue, because a group daemon whose report waits behind a flood would be excluded."""
        self._full_at = 0.0
        """The time of CLOCK_MONOTONIC at which the bucket is full again."""

    async def ask(self, client: Client, method: str, params: Mapping[str, object]) -> None:
        """Handle a request, or refuse it with NO_PRIVILEGE."""
        access = METHODS[method].access if method in METHODS else Access.ROOT
        is_permitted = access is Access.GROUPS or (
            access is not Access.ROOT and client.uid() in self._api_uids
        )
        async with self._turn_of_groups if access is Access.GROUPS else self._turn:
            await asyncio.sleep(max(0.0, self._full_at - BURST_SEC / TIME_SHARE - time.monotonic()))
        self._charge(OVERHEAD_SEC)
        if is_permitted:
            await self._metered(self._ask(client, method, params))
            if access is Access.POLKIT and not client.last_status:
                client.send_status("")  # the engine has the request, so no later request can overtake it
        else:
            client.answer(ExitStatus.NO_PRIVILEGE, f"this user may not call '{method:.80}'")

    def _charge(self, seconds: float) -> None:
        self._full_at = max(self._full_at, time.monotonic() - seconds) + seconds / TIME_SHARE

    @types.coroutine
    def _metered(self, work: Awaitable[None]) -> Generator[Any, None, None]:
        """Await ``work``, and charge the CPU time of its steps, but not that of other tasks in between."""
        steps = work.__await__()
        thrown: BaseException | None = None
        while True:
            began = time.thread_time()
            try:
                awaited = steps.send(None) if thrown is None else steps.throw(thrown)
            except StopIteration:
                return
            finally:
                self._charge(time.thread_time() - began)
            try:
                thrown = None
                yield awaited
            except BaseException as error:  # noqa: BLE001 (passed on to the work, as "await" does)
                thrown = error
