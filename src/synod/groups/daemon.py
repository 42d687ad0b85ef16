# SPDX-License-Identifier: LGPL-2.1-or-later
"""The group daemon: accepts joins, follows the agent's view, and commits the machine's proposals.

synod-bus.service connects for each join, and sends one line of JSON with ``group``, ``pid`` and ``uid``. The
reply is a single frame of JSON, with the name of a D-Bus error, if any, and its text. The bus service then
passes its end of the connection to the caller, and has no further part in the membership.
"""

import asyncio
import contextlib
import json
import socket
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Final

from synod.api import methods
from synod.api.async_client import AgentSocket
from synod.api.parameters import GroupCommandParams, NoParams
from synod.base.errors import NoAgentError, NotConfiguredError, NotQuorateError, RefusedError, SynodError
from synod.bus.limits import UserLimit
from synod.client.errors import LimitExceededError, name_of
from synod.groups.core.machine import Phase
from synod.groups.member_socket import MemoryLimit
from synod.groups.session import Session, port_after
from synod.loop.tasks import spawn
from synod.model.encoding import encode_command
from synod.model.groups import (
    UPDATE_SEC,
    UPDATES,
    AddGroupDaemon,
    GroupCommand,
    RemoveGroupDaemon,
    ViewUpdate,
)
from synod.net import sockets
from synod.net.frames import encode_frame

USER_MEMBERS_MAX: Final = 32
MEMBERS_MAX: Final = 256
"""The sockets of a user, and of all users of this node."""
JOIN_SEC: Final = 15.0
"""How long a join waits for this node's admission: enough to replace a view whose daemons are all dead."""
IDLE_SEC: Final = 60.0
"""How long the daemon stays without members, so that short-lived processes cause no log entries."""
AGENT_SILENT_SEC: Final = 4 * UPDATE_SEC
"""After this time without a line, the agent counts as having no quorum."""
RETRY_SEC: Final = 0.2
"""The pause after a failed request to the agent."""
STOP_SEC: Final = 2.0
"""How long an exit waits for its log entry. Without the entry, the other daemons wait for their timeout."""
_REQUEST_BYTES_MAX: Final = 4096


class Daemon:
    """Has a session from the first join until it is idle, or is excluded."""

    def __init__(self, agent: AgentSocket, local: socket.socket) -> None:
        self._agent, self._local = agent, local
        self._session: Session | None = None
        self._update: ViewUpdate | SynodError | None = None
        """The agent's last view, or why there is none; None before the first answer."""
        self._changed = asyncio.Event()
        self._users = UserLimit("memberships of groups", USER_MEMBERS_MAX)
        self._memory = MemoryLimit()
        self._connections: set[asyncio.Task[None]] = set()
        self._loop = asyncio.get_running_loop()

    async def run(self) -> None:
        """Serve until no member is left, or until the task is cancelled. Then leave the view."""
        tasks = spawn(self._follow_agent()), spawn(self._commit_proposals())
        self._local.setblocking(False)
        self._loop.add_reader(self._local, self._accept)
        try:
            while await self._wait(lambda: self._connections, IDLE_SEC):
                await self._wait(lambda: not self._connections)
        finally:
            self._loop.remove_reader(self._local)
            self._end_session("synod-groups.service was stopped")
            await self._wait(lambda: self._proposal() is None, STOP_SEC)
            for task in tasks:
                task.cancel()

    def _notify(self) -> None:
        self._changed.set()
        self._changed.clear()

    async def _wait(self, condition: Callable[[], object], seconds: float | None = None) -> bool:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():
                    await self._changed.wait()
        return bool(condition())

    def _end_session(self, text: str) -> None:
        if self._session is not None:
            self._session.close(text)
        self._session = None
        self._notify()

    # Joins

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            connection, _ = self._local.accept()
            connection.setblocking(False)
            self._connections.add(task := spawn(self._serve(connection)))
            task.add_done_callback(self._connections.remove)
            task.add_done_callback(lambda _: self._notify())
            self._notify()

    async def _serve(self, connection: socket.socket) -> None:
        with connection:
            try:
                async with asyncio.timeout(JOIN_SEC):  # a short write to a local socket arrives in one piece
                    request = json.loads(await self._loop.sock_recv(connection, _REQUEST_BYTES_MAX))
            except (OSError, ValueError):
                return
            try:
                with self._users.held(request["uid"]):
                    session = await self._admitted_session()
                    if _reply(connection, None):
                        await session.serve(connection, request["group"], request["pid"], request["uid"])
            except SynodError as error:
                _reply(connection, error)

    async def _admitted_session(self) -> Session:
        """Return the session once it is in a view. Raises SynodError, which is definite."""
        if len(self._connections) > MEMBERS_MAX:
            raise LimitExceededError(f"this node already has {MEMBERS_MAX} memberships of groups")
        await self._wait(lambda: isinstance(self._update, ViewUpdate), 2 * RETRY_SEC)
        await self._wait(lambda: self._update is not None)
        if not isinstance(update := self._update, ViewUpdate):
            assert update is not None
            raise update.with_traceback(None)
        if self._session is None:
            listener = sockets.listen("", port_after(update.port))
            self._session = Session(update.node, listener, self._notify, self._memory)
            self._session.observe(update)
        session = self._session
        if not await self._wait(lambda: session.end or session.machine.phase is Phase.ACTIVE, JOIN_SEC):
            raise RefusedError(f"this node got no view of the groups within {JOIN_SEC:g} s; try again")
        if session.end:
            raise RefusedError(session.end)
        return session

    # The agent

    async def _follow_agent(self) -> None:
        while True:
            try:
                await self._read_updates()
            except SynodError as error:
                self._take(error)
            await asyncio.sleep(RETRY_SEC)

    async def _read_updates(self) -> None:
        with contextlib.suppress(TimeoutError):
            stream = contextlib.aclosing(self._agent.stream(methods.GROUP_VIEW, NoParams()))
            async with asyncio.timeout(AGENT_SILENT_SEC) as timeout, stream as lines:
                async for line in lines:
                    if not timeout.expired():
                        timeout.reschedule(self._loop.time() + AGENT_SILENT_SEC)
                    if "update" in line:
                        self._take(_decode(line["update"]))
        raise NoAgentError("the agent of this node does not answer; see: systemctl status synod.service")

    def _take(self, update: ViewUpdate | SynodError) -> None:
        self._update = update
        if isinstance(update, NotConfiguredError):
            self._end_session(str(update))
        elif self._session is not None:
            self._session.observe(update if isinstance(update, ViewUpdate) else None)
            if self._session.end:
                self._session = None
        self._notify()

    def _proposal(self) -> GroupCommand | None:
        if self._session is not None:
            return self._session.machine.proposal()
        update = self._update
        own = update.view.daemon_on(update.node) if isinstance(update, ViewUpdate) else None
        return RemoveGroupDaemon(node=own.node, daemon=own.id) if own is not None else None

    async def _commit_proposals(self) -> None:
        while True:
            await self._wait(self._proposal)
            if (command := self._proposal()) is not None:
                await self._commit(command)

    async def _commit(self, command: GroupCommand) -> None:
        try:
            await self._agent.ask(
                methods.GROUP_COMMIT, GroupCommandParams(command=b64encode(encode_command(command)).decode())
            )
        except SynodError as error:
            is_final = isinstance(command, AddGroupDaemon) and type(error) is RefusedError
            if is_final and self._proposal() == command:
                self._end_session(str(error))
        # The new view arrives on another connection, so the same command must not follow at once.
        await self._wait(lambda: self._proposal() != command, RETRY_SEC)


def _decode(text: str | None) -> ViewUpdate | SynodError:
    if text is None:
        return NotQuorateError("no quorum: this node cannot reach a majority of the voters")
    update = UPDATES.decode(b64decode(text))
    assert isinstance(update, ViewUpdate)
    return update


def _reply(connection: socket.socket, error: SynodError | None) -> bool:
    """Answer a join, and return whether the bus service is still connected."""
    fields = {} if error is None else {"error": name_of(error), "text": str(error)}
    try:
        connection.send(encode_frame(0, json.dumps(fields).encode()))
    except OSError:
        return False
    return True
