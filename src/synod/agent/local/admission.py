# SPDX-License-Identifier: LGPL-2.1-or-later
"""Limits the number and the memory of the clients on a socket of the agent.

Units and Synod's own daemons have one quota, and all other clients another. So no number of commands keeps a
gate, a hold or a health check from the agent. A connection belongs to neither until it has sent something.
"""

import asyncio
import re
from typing import Final

from synod.api.access import Access
from synod.api.methods import METHODS

CLIENTS_MAX: Final = 4096
"""The maximum number of other clients on each socket, and of the daemons' on the restricted socket."""
OWN_CLIENTS_MAX: Final = 24_000
"""A gate, an await, a hold and a check for each unit and address of the largest cluster.

All limits together stay below LimitNOFILE= of synod.service.
"""
SILENT_MAX: Final = 4096
"""The maximum number of connections to each socket that have sent nothing. The oldest then has to go.

That is more than the loop accepts before it reads the request of a new connection.
"""
BYTES_MAX: Final = 64 << 20
"""The size of the requests and the unread replies at which a quota admits no further request."""
UNREAD_BYTES_MAX: Final = 1 << 20
"""A client that has not read so much gets no further line, and is disconnected."""
LAST_LINE_SEC: Final = 60.0
"""How long a client may take to read the final reply, which counts against the quota until then."""

_METHOD: Final = re.compile(rb'\{\s*"method"\s*:\s*"([a-z-]+)"')
"""All of Synod's own programs begin a request like this."""


def is_own(start: bytes, *, is_restricted: bool) -> bool:
    """Return whether the first bytes of a request show that a unit or one of Synod's daemons has sent it."""
    found = _METHOD.match(start)
    if found is None or (method := METHODS.get(found[1].decode())) is None:
        return not is_restricted and not start.lstrip().startswith(b"{")  # the line of a waiter
    return method.access in (Access.GROUPS, Access.BUS) if is_restricted else method.is_internal


class Quota:
    """The clients of one kind. ``admit()`` and ``check()`` return the reason for a refusal, or ""."""

    def __init__(self, clients_max: int) -> None:
        self._clients_max = clients_max
        self._requests: dict[asyncio.WriteTransport, int] = {}
        self._request_bytes = 0
        self._behind: set[asyncio.WriteTransport] = set()
        """The clients for which the agent may still have output."""
        self._turn = asyncio.Lock()

    def admit(self, client: asyncio.WriteTransport) -> str:
        """Count a new client, unless there are too many."""
        if len(self._requests) >= self._clients_max:
            return f"the agent already has {self._clients_max} clients, which is its limit"
        self._requests[client] = 0
        return ""

    def release(self, client: asyncio.WriteTransport) -> None:
        """Forget a client whose connection has ended."""
        self._request_bytes -= self._requests.pop(client, 0)
        self._behind.discard(client)

    def note_request(self, client: asyncio.WriteTransport, size: int) -> str:
        """Count more bytes of a request until release(), and return the result of check()."""
        self._requests[client] += size
        self._request_bytes += size
        return self.check()

    def note_output(self, client: asyncio.WriteTransport) -> None:
        """Count what a client has not read yet. Disconnect it if the others hold far too much already.

        That happens only to requests that were admitted together, and whose replies came later.
        """
        if client.get_write_buffer_size() and client not in self._behind:
            if self._bytes() > 2 * BYTES_MAX:
                client.abort()
            self._behind.add(client)

    def note_reply(self, client: asyncio.WriteTransport) -> None:
        """Disconnect a client that will not have read its final reply within LAST_LINE_SEC."""

        def expire() -> None:
            if client.get_write_buffer_size():
                client.abort()

        if client in self._behind:
            asyncio.get_running_loop().call_later(LAST_LINE_SEC, expire)

    def check(self) -> str:
        """Tell whether there is memory for another request."""
        if self._bytes() <= BYTES_MAX:
            return ""
        return f"the agent holds requests and unread replies of {BYTES_MAX >> 20} MiB, which is its limit"

    def _bytes(self) -> int:
        return self._request_bytes + sum(one.get_write_buffer_size() for one in self._behind)

    async def take_turn(self) -> None:
        """Wait until the earlier requests have had their turns, each in its own iteration of the loop.

        Otherwise a thousand requests that arrive, wake or end together would delay the heartbeats.
        """
        async with self._turn:
            await asyncio.sleep(0)
