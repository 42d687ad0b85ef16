# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's local socket, for synodctl and for waiters: the programs that Synod's own units run.

A waiter sends one line ``VERB UNIT``, and reads the lines ``status TEXT``, ``extend USEC``, and finally
``exit CODE TEXT``. libexec/synod-wait is the client. All other clients call the methods of api/methods.py,
with the lines of api/wire.py. Only root may connect.

The agent creates the socket, unless a socket unit passes it: see synodd(8) and sd_listen_fds(3).

The restricted socket has the same JSON protocol, and also admits its group: see agent/api/restricted.py.
"""

import asyncio
import contextlib
import logging
import os
import socket
import stat
import struct
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from pystemd.daemon import LISTEN_FDS_START, listen_fds

from synod.agent.local.admission import (
    CLIENTS_MAX,
    OWN_CLIENTS_MAX,
    SILENT_MAX,
    UNREAD_BYTES_MAX,
    Quota,
    is_own,
)
from synod.agent.local.callers import is_of_own_service
from synod.api import wire
from synod.api.wire import Reply
from synod.base.errors import ConfigError, StorageError, UsageError
from synod.base.exits import ExitStatus
from synod.base.usec import Usec
from synod.log.wal.files import reporting
from synod.loop.tasks import note_defect, reported

LINE_BYTES_MAX: Final = 1 << 20
"""The maximum length of a request. It must fit the files of ``synodctl apply --all-nodes``."""
FIRST_LINE_SEC: Final = 10.0
"""How long a client may take to send its request."""
RESTRICTED_LINE_BYTES_MAX: Final = 64 << 10
"""The maximum length of a request on the restricted socket, which carries no files."""
BACKLOG: Final = 1024
"""Connections that the kernel queues before they are accepted."""
ACCEPTS_MAX: Final = 64
"""Connections that one iteration of the loop accepts from each socket, in about 25 ms."""
DEFER_STATUS_SEC: Final = 1.0
"""How long the status and extend lines for a gate or an await are held back.

The waiter forwards each line to PID 1, which signals all its subscribers. Most starts complete sooner.
"""

_CHUNK_BYTES: Final = 16 << 10
"""How much of a request is read and counted at once."""
_UCRED: Final = struct.Struct("iII")
"""The pid, uid and gid of SO_PEERCRED; see unix(7)."""
_logger: Final = logging.getLogger(__name__)


class Client:
    """The agent's side of a client connection."""

    def __init__(self, number: int, writer: asyncio.StreamWriter) -> None:
        self.number = number
        self.is_waiter = True
        self.is_restricted = False
        self.is_answered = False
        self.has_sent_more = False
        """Whether further input has followed the request."""
        self.failure = ""
        """The text of the final reply, if that reports an error."""
        self.last_status = ""
        self.quota: Quota | None = None
        """None until the client is admitted."""
        self._writer = writer
        self._kept: dict[str, str] | None = None
        """While status is deferred: the last line of each kind."""

    @property
    def is_waiting(self) -> bool:
        """Whether the client has neither received its reply nor disconnected."""
        return not self.is_answered and not self._writer.is_closing()

    def uid(self) -> int | None:
        """Return the effective uid with which the client connected, or None if the socket is closed."""
        credentials = self.credentials()
        return None if credentials is None else credentials[1]

    def credentials(self) -> tuple[int, int] | None:
        """Return the client's pid and uid(), or None if the socket is closed."""
        connection = self._writer.get_extra_info("socket")
        try:
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
        except OSError:
            return None
        pid, uid, _ = _UCRED.unpack(credentials)
        return pid, uid

    def defer_status(self, seconds: float = DEFER_STATUS_SEC) -> None:
        """Hold back a waiter's status and extend lines for ``seconds``. The final reply is not delayed."""
        self._kept = {}
        asyncio.get_running_loop().call_later(seconds, self._speak)

    def _speak(self) -> None:
        kept, self._kept = self._kept or {}, None
        for line in kept.values():
            self._write(line.encode())

    def _tell(self, kind: str, text: str) -> None:
        if self._kept is None:
            self._write(f"{kind} {text}\n".encode())
        else:
            self._kept[kind] = f"{kind} {text}\n"

    def status(self, text: str) -> None:
        """Send a status line, which describes the reason for the wait."""
        self.last_status = text
        self.send_status(text)

    def send_status(self, text: str) -> None:
        """Send a status line without changing ``last_status``."""
        if self.is_waiter:
            self._tell("status", _line(text))
        else:
            self._write(wire.encode_status(text))

    def send(self, message: Mapping[str, object]) -> None:
        """Send a line of a streaming method. The caller bounds the unsent data with drain()."""
        self._write(wire.encode(message))

    async def drain(self, seconds: float) -> bool:
        """Wait until the client has read most of its lines; return False if it is gone or takes too long."""
        try:
            async with asyncio.timeout(seconds):
                await self._writer.drain()
        except OSError:  # includes TimeoutError
            return False
        return True

    async def take_turn(self) -> None:
        """See ``Quota``. A request calls this after a wait that may end for many clients at once."""
        if self.quota is not None:
            await self.quota.take_turn()

    async def wait_closed(self) -> None:
        """Wait until the client has disconnected, or its final reply was sent."""
        with contextlib.suppress(OSError):
            await self._writer.wait_closed()

    def extend(self, span: Usec) -> None:
        """Extend the timeout of the waiter's unit."""
        if self.is_waiter:
            self._tell("extend", str(span))

    def answer(self, status: int, text: str = "", data: object = None) -> None:
        """Send the final reply and close the connection. Later output is dropped."""
        if self.is_answered:
            return
        self.failure = (text or f"exit status {status}") if status else ""
        if self.is_waiter:
            self._write(f"exit {status} {_line(text)}\n".encode())
        else:
            self._write(wire.encode_reply(Reply(status, text, data)))
        self.is_answered = True
        self._writer.close()
        if self.quota is not None:
            self.quota.note_reply(self._writer.transport)

    def fail(self, error: BaseException) -> None:
        """End a request after a defect. A waiter repeats it, as if the agent had ended."""
        if self.is_waiter:
            note_defect("a start or stop of a unit", error)
            self.disconnect()
        else:
            _logger.error("A request failed with an internal error.", exc_info=error)
            text = "internal error in the agent, the outcome is unknown; see: journalctl -u synod.service"
            self.answer(ExitStatus.OUTCOME_UNKNOWN, text)

    def refuse(self, reason: str) -> None:
        """Reply that the agent has no room for the request. A waiter cannot parse that, and retries."""
        self.is_waiter = False
        self.answer(ExitStatus.NO_AGENT, f"{reason}; nothing was changed; try again")

    def answer_with_descriptor(self, descriptor: int) -> None:
        """Reply with success and a copy of a descriptor. Nothing may have been sent before."""
        line = wire.encode_reply(Reply(ExitStatus.SUCCESS, "", None))
        with contextlib.suppress(OSError), self._writer.get_extra_info("socket").dup() as connection:
            socket.send_fds(connection, [line], [descriptor])
        self.is_answered = True
        self._writer.close()

    def disconnect(self) -> None:
        """Close the connection without a reply, as if the agent had ended. A waiter repeats its request."""
        self._writer.close()

    def _write(self, line: bytes) -> None:
        if not self.is_waiting:
            return
        if self.quota is not None and self._writer.transport.get_write_buffer_size() > UNREAD_BYTES_MAX:
            self._writer.transport.abort()
            return
        self._writer.write(line)
        if self.quota is not None:
            self.quota.note_output(self._writer.transport)


def _line(text: str) -> str:
    return " ".join(text.split())


def _passed_socket(path: Path) -> socket.socket | None:
    """Return a duplicate of the socket that the service manager passed; None when it passed none."""
    count = listen_fds(False)
    if count == 0:
        return None
    if count < 0:
        raise ConfigError(f"cannot use the socket passed in LISTEN_FDS: {os.strerror(-count)}")
    # The agent re-executes itself after a log migration, and then needs the descriptor and the variables.
    os.set_inheritable(LISTEN_FDS_START, True)
    if count == 1 and stat.S_ISSOCK(os.fstat(LISTEN_FDS_START).st_mode):
        passed = socket.socket(fileno=os.dup(LISTEN_FDS_START))
        if _is_private_listener(passed, path):
            return passed
        passed.close()
    raise ConfigError(
        f"the socket unit must pass exactly one socket, with ListenStream={path} and SocketMode=0600, "
        "owned by root; see synodd(8)"
    )


def _is_private_listener(passed: socket.socket, path: Path) -> bool:
    is_listening = passed.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
    if passed.type != socket.SOCK_STREAM or not is_listening or passed.getsockname() != str(path):
        return False
    # Every client may change the cluster. A chmod would come too late for connections that are queued.
    try:
        file = path.stat()
    except OSError:
        return False
    return file.st_uid == os.geteuid() and not file.st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def _lengthen_queue(server: asyncio.Server) -> None:
    """Set BACKLOG. asyncio has a single argument for that and for ACCEPTS_MAX."""
    with server.sockets[0].dup() as listener:
        listener.listen(BACKLOG)


class _NoRoomError(Exception):
    """A quota has refused a request."""


def _require(refusal: str) -> None:
    if refusal:
        raise _NoRoomError(refusal)


AskWaiter = Callable[[Client, str, str], Awaitable[None]]
AskMethod = Callable[[Client, str, Mapping[str, object]], Awaitable[None]]


class ControlServer:
    """Listens on the agent's socket."""

    def __init__(
        self, path: Path, waiter: AskWaiter, method: AskMethod, gone: Callable[[int], None]
    ) -> None:
        self._path = path
        self._waiter = waiter
        self._method = method
        self._gone = gone
        self._count = 0
        self.clients: dict[int, Client] = {}
        self._server: asyncio.Server | None = None
        self._restricted_server: asyncio.Server | None = None
        self._silent: dict[bool, dict[Client, None]] = {False: {}, True: {}}
        """The clients that have sent nothing yet, by whether they are restricted."""
        self._own = {False: Quota(OWN_CLIENTS_MAX), True: Quota(CLIENTS_MAX)}
        self._others = {False: Quota(CLIENTS_MAX), True: Quota(CLIENTS_MAX)}

    @property
    def is_started(self) -> bool:
        """Whether start() has succeeded."""
        return self._server is not None

    async def start(self) -> None:
        """Listen on the passed socket, or on a new socket that replaces the file of a killed agent.

        Raises ConfigError when the service manager passed anything but the agent's socket, and
        StorageError if the socket cannot be created.
        """
        if (passed := _passed_socket(self._path)) is not None:
            # Not start_unix_server(): since Python 3.13 its close() removes the file, which PID 1 owns.
            self._server = await asyncio.start_server(
                self._serve, sock=passed, limit=_CHUNK_BYTES, backlog=ACCEPTS_MAX
            )
            _lengthen_queue(self._server)
            return
        self._server = await self._listen(self._path, 0o600, None)

    async def start_restricted(self, path: Path, method: AskMethod) -> None:
        """Also listen on the restricted socket. A failure is only logged, because no unit depends on it."""
        try:
            self._restricted_server = await self._listen(path, 0o660, method)
        except StorageError as error:
            _logger.warning("org.synod1 will not work until the agent is restarted: %s", error)

    async def _listen(self, path: Path, mode: int, restricted: AskMethod | None) -> asyncio.Server:
        new, serve = path.with_suffix(".new"), partial(self._serve, restricted=restricted)
        with reporting(f"creating '{path}'"):
            path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
            new.unlink(missing_ok=True)
            server = await asyncio.start_unix_server(serve, new, limit=_CHUNK_BYTES, backlog=ACCEPTS_MAX)
            _lengthen_queue(server)
            new.chmod(mode)
            new.replace(path)
        return server

    async def stop(self) -> None:
        """Stop listening. Waiters that have no reply yet will repeat their requests to the next agent."""
        for server in filter(None, (self._server, self._restricted_server)):
            server.close()

    async def _serve(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, restricted: AskMethod | None = None
    ) -> None:
        self._count += 1
        client = Client(self._count, writer)
        client.is_restricted = restricted is not None
        self.clients[client.number] = client
        try:
            with reported():
                await self._converse(client, reader, writer.transport, restricted or self._method)
        finally:
            if client.quota is not None:
                client.quota.release(writer.transport)
            del self.clients[client.number]
            if not client.is_answered:
                self._gone(client.number)
            with contextlib.suppress(ConnectionError):
                writer.close()

    async def _converse(
        self, client: Client, reader: asyncio.StreamReader, transport: asyncio.WriteTransport, ask: AskMethod
    ) -> None:
        try:
            async with asyncio.timeout(FIRST_LINE_SEC):
                text = (
                    (await self._read_request(client, reader, transport)).decode("utf-8", "strict").strip()
                )
            request = wire.decode(text) if text.startswith("{") else None
            # The restricted socket has its own queue.
            if client.quota is (quota := self._others[False]):
                await quota.take_turn()
                _require(quota.check())
        except _NoRoomError as error:
            client.refuse(str(error))
            return
        except (OSError, ValueError, EOFError):
            return  # a client that disconnects or sends a malformed line gets no reply
        try:
            if request is not None or client.is_restricted:
                client.is_waiter = False
                await self._ask_method(client, request or {}, ask)
            else:
                verb, _, unit = text.partition(" ")
                await self._waiter(client, verb, unit.strip())
        except Exception as error:  # noqa: BLE001 (an error of the engine has already ended the agent)
            client.fail(error)
        # Wait for the client's disconnect or the final reply. Further input would take time without a limit,
        # so it ends a restricted connection.
        with contextlib.suppress(OSError):
            while not (client.is_restricted and client.has_sent_more) and await reader.read(_CHUNK_BYTES):
                client.has_sent_more = True
        if client.is_answered:  # the reply takes memory until it is read
            await client.wait_closed()
        elif client.quota is not self._own[False]:  # the end of a request is a step of the engine
            await client.take_turn()

    async def _read_request(
        self, client: Client, reader: asyncio.StreamReader, transport: asyncio.WriteTransport
    ) -> bytes:
        """Admit a client and return its line. Raises _NoRoomError, OSError, ValueError or EOFError."""
        silent = self._silent[client.is_restricted]
        if len(silent) >= SILENT_MAX:
            del silent[oldest := next(iter(silent))]
            oldest.refuse(f"the agent has {SILENT_MAX} connections without a request, which is its limit")
        silent[client] = None
        try:
            chunk = await reader.read(_CHUNK_BYTES)
        finally:
            silent.pop(client, None)
        if not chunk or client.is_answered:
            raise EOFError
        is_ours = is_own(chunk, is_restricted=client.is_restricted)
        if not (is_ours or client.is_restricted) and (credentials := client.credentials()):
            is_ours = is_of_own_service(credentials[0])
        quotas = self._own if is_ours else self._others
        _require(quotas[client.is_restricted].admit(transport))
        client.quota, line = quotas[client.is_restricted], bytearray()
        while chunk:
            part, end, rest = chunk.partition(b"\n")
            line += part
            if len(line) > (RESTRICTED_LINE_BYTES_MAX if client.is_restricted else LINE_BYTES_MAX):
                raise ValueError("the line is too long")
            _require(client.quota.note_request(transport, len(part)))
            if end:
                client.has_sent_more = bool(rest)
                return bytes(line)
            chunk = await reader.read(_CHUNK_BYTES)
        raise EOFError

    async def _ask_method(self, client: Client, request: Mapping[str, object], ask: AskMethod) -> None:
        try:
            method, params = wire.parse_request(request)
        except UsageError as error:
            client.answer(error.exit_status, str(error))
        else:
            await ask(client, method, params)
