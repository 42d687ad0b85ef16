# SPDX-License-Identifier: LGPL-2.1-or-later
"""A connection to a message bus that reconnects automatically and never loses a call silently.

Every call ends with a reply, a definite error (the call had no effect) or an IndefiniteError (the outcome is
unknown). A call that fails before it was written to the socket has a definite error. This module does not
interpret the calls.

Calls are queued because dbus-daemon refuses the 129th pending reply of a connection. The library serves
only as a transport, because they never complete calls that are pending at a disconnect or are made after it.

Source: D-Bus Specification, "Message Protocol"; dbus-daemon(1), "limit".
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final, NoReturn, Protocol

from synod.base.errors import (
    IndefiniteError,
    NoSuchObjectError,
    NotPermittedError,
    RefusedError,
    SynodError,
    TimedOutError,
)
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, format_span
from synod.host.systemd.shim import (
    AuthError,
    Connection,
    InvalidAddressError,
    Message,
    MessageType,
    PeerConnection,
)
from synod.loop.tasks import reported

CALLS_IN_FLIGHT_MAX: Final = 32
"""Calls sent and not answered; dbus-daemon allows 128 per connection, and 32 already keep PID 1 busy.

A call counts until its reply arrives, even if the caller has given up, because the bus counts it too.
"""

CALLS_QUEUED_MAX: Final = 16384
"""The limit of calls that wait to be sent. More indicate a bug in the caller, and are refused."""

CALL_TIMEOUT_USEC: Final = Usec(30 * USEC_PER_SEC)
"""The time from a call to its reply, including the wait in the queue. sd-bus gives up after 25 s."""

CONNECT_TIMEOUT_USEC: Final = Usec(10 * USEC_PER_SEC)
RETRY_USEC_MIN: Final = Usec(100 * USEC_PER_MSEC)
RETRY_USEC_MAX: Final = Usec(5 * USEC_PER_SEC)

OWN_NAME: Final = "org.synod1.Agent"
"""The bus policy of the package lets only root send to a connection that owns this name, or waits for it."""

DAEMON_NAME: Final = "org.freedesktop.DBus"
DAEMON_PATH: Final = "/org/freedesktop/DBus"
PROPERTIES: Final = "org.freedesktop.DBus.Properties"

_CONNECT_ERRORS: Final = (OSError, AuthError, InvalidAddressError, EOFError)
_ERROR: Final = "org.freedesktop.DBus.Error."
_UNKNOWN_OUTCOME: Final = frozenset(
    _ERROR + name for name in ("NoReply", "Timeout", "TimedOut", "Disconnected")
)
_NO_SUCH_UNIT: Final = frozenset({"org.freedesktop.systemd1.NoSuchUnit", _ERROR + "UnknownObject"})
_DENIED: Final = frozenset(
    _ERROR + name for name in ("AccessDenied", "InteractiveAuthorizationRequired", "AuthFailed")
)

_logger = logging.getLogger(__name__)


class CallError(RefusedError):
    """Definite: the peer refused the call; ``name`` is the D-Bus error name."""

    def __init__(self, text: str, name: str) -> None:
        super().__init__(text)
        self.name = name


class NoSuchUnitError(NoSuchObjectError, CallError):
    """Definite: the service manager knows no such unit or object."""


class DeniedError(NotPermittedError, CallError):
    """Definite: the bus or the peer denied permission for the call."""


class NotDeliveredError(SynodError):
    """Definite: the call has not reached its destination, so it says nothing about any unit."""


class NotConnectedError(NotDeliveredError):
    """Definite: there was no connection, so the call was never sent."""


class OverloadedError(NotDeliveredError):
    """Definite: the queue was full, or the call timed out in the queue. It was never sent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Signal:
    """One received signal; ``sender`` is a unique name and cannot be forged."""

    sender: str
    path: str
    interface: str
    member: str
    body: Sequence[Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """The body of a method return, Variants included, and the descriptors that came with it."""

    body: Sequence[Any]
    unix_fds: Sequence[int]


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """A service that also listens on a socket of its own, and sends all its signals to the clients there."""

    name: str
    path: str


@dataclass(slots=True)
class _Call:
    connection: Connection
    message: Message
    answered: asyncio.Future[Message]
    was_sent: bool = False


class Listener(Protocol):
    """A user of the connection. Only resync() may wait, and the methods may raise only SynodError."""

    async def resync(self) -> None:
        """Read all state again: the connection is new, so earlier observations may be stale."""

    def lost(self) -> None:
        """Handle the loss of the connection. Signals are missed until the next resync()."""

    def received(self, signal: Signal) -> None:
        """Handle one signal, in the order of arrival, before any reply that came after it is delivered."""


class Bus:
    """The connection. run() must be running for anything else to work."""

    def __init__(
        self,
        *,
        address: str | None = None,
        timeout_usec: Usec = CALL_TIMEOUT_USEC,
        needs_unix_fds: bool = False,
    ) -> None:
        """Prepare a connection to ``address``, by default the system bus; nothing is opened yet."""
        self._address = address
        self._timeout_usec = timeout_usec
        self._needs_unix_fds = needs_unix_fds
        self._listeners: list[Listener] = []
        self._matches: dict[str, None] = {}
        self._connection: Connection | None = None
        self._connected = asyncio.Event()
        self._pending: dict[int, asyncio.Future[Message]] = {}
        self._slots = asyncio.Semaphore(CALLS_IN_FLIGHT_MAX)
        self._sending = asyncio.Lock()
        self._queued = 0
        self._route: asyncio.Timeout | None = None
        self.peer: Peer | None = None
        """The service to which connect_to() has turned all calls; None while they go through the bus."""
        self.replies = 0
        """The number of calls that have succeeded so far, even late, except for those to the bus itself."""

    @property
    def is_connected(self) -> bool:
        """Whether a call made now would be sent."""
        return self._connection is not None

    def add_listener(self, listener: Listener, matches: Sequence[str] = ()) -> None:
        """Add a listener and its match rules. Call this before run(); listeners are called in this order."""
        self._listeners.append(listener)
        self._matches.update(dict.fromkeys(matches))

    async def wait_connected(self) -> None:
        """Wait until the bus is connected and all listeners have resynchronized."""
        await self._connected.wait()

    async def run(self) -> NoReturn:
        """Stay connected until cancelled, reconnecting with exponential backoff."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(None) as self._route:
                    await self._stay_connected()

    def connect_to(self, peer: Peer | None) -> None:
        """End the connection, and continue directly with ``peer``, or with the bus if that is None."""
        self.peer = peer
        if self._route is not None and not self._route.expired():
            self._route.reschedule(0)

    async def _stay_connected(self) -> NoReturn:
        pause = RETRY_USEC_MIN
        while True:
            try:
                await self._live()
                pause = RETRY_USEC_MIN
                _logger.warning("The message bus closed the connection, reconnecting")
            except (SynodError, *_CONNECT_ERRORS) as error:
                _logger.warning(
                    "Cannot use the message bus, retrying in %s: %s",
                    format_span(pause),
                    str(error) or type(error).__name__,
                )
            await asyncio.sleep(pause / USEC_PER_SEC)
            pause = min(Usec(2 * pause), RETRY_USEC_MAX)

    @asynccontextmanager
    async def passing(self) -> AsyncIterator["Bus"]:
        """Open a temporary second connection, with its own unique name. Raises NotConnectedError."""
        other = Bus(
            address=self._address, timeout_usec=self._timeout_usec, needs_unix_fds=self._needs_unix_fds
        )
        other.peer = self.peer
        async with AsyncExitStack() as stack:
            try:
                await stack.enter_async_context(other._open())
            except _CONNECT_ERRORS as error:
                raise NotConnectedError(f"cannot open a second bus connection: {error}") from error
            yield other

    async def _live(self) -> None:
        """Connect, resynchronize the listeners, and return or raise when the connection ends."""
        async with self._open() as ended:
            if self.peer is None:
                await self._register()
            for listener in self._listeners:
                await listener.resync()
            self._connected.set()
            await asyncio.wait((ended,))

    async def _register(self) -> None:
        try:
            await self._call_daemon("RequestName", OWN_NAME, 0)
        except CallError as error:
            _logger.warning("Cannot refuse bus messages of other users, ignoring: %s", error)
        for rule in self._matches:
            await self._call_daemon("AddMatch", rule)

    @asynccontextmanager
    async def _open(self) -> AsyncIterator[asyncio.Future[None]]:
        """Open a connection, and yield a future that completes when the connection ends."""
        if self.peer is None:
            connection = Connection(self._address, needs_unix_fds=self._needs_unix_fds)
        else:
            connection = PeerConnection(f"unix:path={self.peer.path}", needs_unix_fds=False)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_USEC / USEC_PER_SEC):
                await connection.connect()
            connection.add_message_handler(self._received)
            connection.ended.add_done_callback(lambda _: self._drop(connection))
            self._connection = connection
            yield connection.ended
        finally:
            self._drop(connection)
            connection.close()

    def _drop(self, connection: Connection) -> None:
        """Fail the pending calls, whose outcome is unknown because they were sent. This is idempotent."""
        if self._connection is not connection:
            return
        self._connection = None
        self._connected.clear()
        pending, self._pending = self._pending, {}
        for future in pending.values():
            self._slots.release()
            if not future.done():
                future.set_exception(
                    IndefiniteError("the message bus closed the connection before the reply arrived")
                )
        for listener in self._listeners:
            listener.lost()

    def _received(self, message: Message) -> None:
        if message.message_type is MessageType.SIGNAL:
            signal = Signal(
                sender=self.peer.name if self.peer else message.sender or "",
                path=message.path or "",
                interface=message.interface or "",
                member=message.member or "",
                body=message.body,
            )
            with reported():  # the library only logs a handler's error
                for listener in self._listeners:
                    listener.received(signal)
        elif message.message_type is not MessageType.METHOD_CALL and message.reply_serial in self._pending:
            future = self._pending.pop(message.reply_serial)
            self._slots.release()
            self.replies += message.message_type is not MessageType.ERROR and message.sender != DAEMON_NAME
            if not future.done():
                future.set_result(message)

    async def name_owner(self, name: str) -> str | None:
        """Return the unique name that owns a well-known name, or None if the name has no owner."""
        if self.peer is not None:
            return name if name == self.peer.name else None
        try:
            return str((await self._call_daemon("GetNameOwner", name)).body[0])
        except CallError as error:
            if error.name == _ERROR + "NameHasNoOwner":
                return None
            raise

    async def _call_daemon(self, member: str, argument: str, *flags: int) -> Reply:
        return await self.call(
            destination=DAEMON_NAME,
            path=DAEMON_PATH,
            interface=DAEMON_NAME,
            member=member,
            signature="s" + "u" * len(flags),
            body=(argument, *flags),
        )

    async def call(
        self,
        *,
        destination: str,
        path: str,
        interface: str,
        member: str,
        signature: str = "",
        body: Sequence[Any] = (),
        timeout_usec: Usec | None = None,
    ) -> Reply:
        """Call a method and return its reply.

        Calls are sent in the order in which they are made. Raises CallError and NotDeliveredError with
        their subclasses (definite), and TimedOutError and IndefiniteError (unknown).
        """
        connection = self._connection
        if connection is None:
            raise NotConnectedError(f"cannot call {member}: not connected to the message bus")
        if self._queued >= CALLS_QUEUED_MAX:
            raise OverloadedError(f"cannot call {member}: {self._queued} calls are already queued")
        timeout = self._timeout_usec if timeout_usec is None else timeout_usec
        message = Message(
            destination=destination,
            path=path,
            interface=interface,
            member=member,
            signature=signature,
            body=list(body),
            serial=connection.next_serial(),
        )
        call = _Call(connection, message, asyncio.get_running_loop().create_future())
        self._queued += 1
        try:
            async with asyncio.timeout(timeout / USEC_PER_SEC):
                answer = await self._exchange(call)
        except TimeoutError:
            if call.was_sent:
                text = f"no answer to {member} from {destination} within {format_span(timeout)}"
                raise TimedOutError(text) from None
            raise OverloadedError(f"{member} waited {format_span(timeout)} and was not sent") from None
        finally:
            self._queued -= 1
        if answer.message_type is MessageType.ERROR:
            raise _as_error(answer, message)
        return Reply(body=answer.body, unix_fds=answer.unix_fds)

    async def _exchange(self, call: _Call) -> Message:
        await self._slots.acquire()
        try:
            # Send one message at a time, so that a call that times out in the queue was never sent.
            async with self._sending:
                if self._connection is not call.connection:
                    raise NotConnectedError(
                        f"cannot call {call.message.member}: the message bus closed the connection"
                    )
                written = call.connection.send(call.message)
                self._pending[call.message.serial] = call.answered
                call.was_sent = True
                if not written.done():
                    await asyncio.wait((written, call.answered), return_when=asyncio.FIRST_COMPLETED)
            return await call.answered
        finally:
            call.answered.cancel()  # nobody would retrieve a later result
            if not call.was_sent:
                self._slots.release()


def proves_absence(error: SynodError) -> bool:
    """Whether the error of a unit's read is PID 1's reply that no unit has, or can have, that name."""
    return isinstance(error, CallError) and error.name in {*_NO_SUCH_UNIT, _ERROR + "InvalidArgs"}


def _as_error(answer: Message, call: Message) -> SynodError:
    name = str(answer.error_name or "")
    first = answer.body[0] if answer.body else ""
    text = first if isinstance(first, str) and first else f"{call.member} failed with {name}"
    if name in _UNKNOWN_OUTCOME:
        return IndefiniteError(text)
    if name in _DENIED:
        return DeniedError(text, name)
    if answer.sender == DAEMON_NAME != call.destination:
        return NotDeliveredError(text)
    if name in _NO_SUCH_UNIT:
        return NoSuchUnitError(text, name)
    return CallError(text, name)
