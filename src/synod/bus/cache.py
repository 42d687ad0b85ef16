# SPDX-License-Identifier: LGPL-2.1-or-later
"""The service's copy of the cluster's status. The agent's work does not grow with the number of readers."""

import asyncio
import contextlib
import time
from collections import defaultdict
from collections.abc import Callable
from typing import Any, Final

from synod.api import methods
from synod.api.async_client import AgentSocket
from synod.api.methods import AnyMethod, Method, ReplyT
from synod.api.parameters import MarkParams, NoParams
from synod.api.replies import Snapshot
from synod.api.validation import ParamsT
from synod.api.wire import Reply
from synod.base.errors import IndefiniteError, NoAgentError, SynodError, from_status
from synod.base.exits import ExitStatus

ANSWER_SEC: Final = 8.0
"""An agent that takes longer counts as absent. It answers ``wait-change`` within five seconds."""
RETRY_SEC: Final = 1.0
"""The interval between attempts while there is no agent, or no membership."""
PAUSE_FACTOR: Final = 9
PAUSE_SEC_MIN: Final = 0.05
PAUSE_SEC_MAX: Final = 1.0
"""The pause after a request is a multiple of its duration, so a large cluster is read less often."""
REPLY_SEC: Final = 1.0
"""How long the reply to a query of synodctl is reused, unless a change is noticed earlier."""


class _PacedReader:
    """Sends queries with pauses in between. A failure becomes a reply with the status NO_AGENT."""

    def __init__(self, agent: AgentSocket) -> None:
        self._agent = agent
        self._next_at = 0.0

    async def pause(self) -> None:
        await asyncio.sleep(max(0.0, self._next_at - time.monotonic()))

    async def read(self, method: Method[ParamsT, ReplyT], params: ParamsT) -> Reply[ReplyT | None]:
        began = time.monotonic()
        try:
            return await self._agent.request(method, params, timeout_sec=ANSWER_SEC)
        except NoAgentError as error:
            text = str(error)
        except IndefiniteError:
            text = "the agent of this node does not answer; see: systemctl status synod.service"
        finally:
            ended = time.monotonic()
            self._next_at = ended + min(max(PAUSE_FACTOR * (ended - began), PAUSE_SEC_MIN), PAUSE_SEC_MAX)
        return Reply(status=ExitStatus.NO_AGENT, text=text, data=None)


class Cache:
    """Follows the agent (agent/api/snapshots.py), and passes each snapshot to the ``observers``."""

    def __init__(self, agent: AgentSocket) -> None:
        self._agent = agent
        self.observers: list[Callable[[Reply[Snapshot | None]], None]] = []
        self._snapshot: Reply[Snapshot | None] = Reply(status=ExitStatus.NO_AGENT, text="", data=None)
        self._requested_at = 0.0
        self._snapshots, self._refreshing = _PacedReader(agent), asyncio.Lock()
        self._queries, self._querying = _PacedReader(agent), asyncio.Lock()
        self._turns: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._history, self._reading_history = _PacedReader(agent), asyncio.Lock()
        self._history_turns: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._replies: dict[tuple[AnyMethod, object], tuple[float, Reply[Any]]] = {}

    async def follow(self) -> None:
        """Refresh after each change, until cancelled."""
        while True:
            if self._snapshot.data is None:
                await asyncio.sleep(RETRY_SEC)
            else:
                with contextlib.suppress(SynodError):  # the next snapshot reports the problem
                    mark = self._snapshot.data["mark"]
                    await self._agent.ask(methods.WAIT_CHANGE, MarkParams(mark=mark), timeout_sec=ANSWER_SEC)
            await self.refresh()

    async def refresh(self) -> None:
        """Wait for a snapshot that is newer than this call. Concurrent calls share it."""
        called_at, self._replies = time.monotonic(), {}
        async with self._refreshing:
            if self._requested_at > called_at:
                return
            await self._snapshots.pause()
            requested_at = time.monotonic()
            self._snapshot = await self._snapshots.read(methods.SNAPSHOT, NoParams())
            self._requested_at = requested_at
            for observer in self.observers:
                observer(self._snapshot)

    async def require(self) -> Snapshot:
        """Return the data of the snapshot. Raises NoAgentError or NotConfiguredError if there is none."""
        if self._snapshot.data is None:
            await self.refresh()
        if self._snapshot.data is None:
            raise from_status(self._snapshot.status, self._snapshot.text)
        return self._snapshot.data

    async def query(
        self, uid: int, method: Method[ParamsT, ReplyT], params: ParamsT
    ) -> Reply[ReplyT | None]:
        """Return the reply to a query of synodctl. Users take turns at those that are not cached."""
        if (
            method is methods.HISTORY
        ):  # it may wait for a lost node or a disk, and the other queries must not
            async with self._history_turns[uid], self._reading_history:
                await self._history.pause()
                return await self._history.read(method, params)
        unit = params.get("unit") or ""
        async with self._turns[uid], self._querying:
            expiry, reply = self._replies.get((method, unit), (0.0, None))
            if reply is None or expiry < time.monotonic():
                await self._queries.pause()
                replies = self._replies  # a change during the request replaces the mapping
                reply = await self._queries.read(method, params)
                if reply.data is not None:
                    replies[method, unit] = time.monotonic() + REPLY_SEC, reply
            return reply
