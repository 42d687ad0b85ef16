# SPDX-License-Identifier: LGPL-2.1-or-later
"""A connection to the system bus, for the library and for synod-bus.service.

Unlike the agent's connection it does not reconnect: names, subscriptions and authorizations end with it.
"""

import asyncio
import os
from collections.abc import Callable, Sequence
from typing import Any, Final, Self

from synod.base.errors import IndefiniteError, NoAgentError, TimedOutError
from synod.client.arguments import check_timeout, checked_call
from synod.client.errors import from_name
from synod.host.systemd.shim import (
    AuthError,
    Connection,
    InvalidAddressError,
    Message,
    MessageFlag,
    MessageType,
    plain,
)

NAME: Final = "org.synod1"
ROOT: Final = "/org/synod1"
DAEMON: Final = "org.freedesktop.DBus"
PROPERTIES: Final = "org.freedesktop.DBus.Properties"
CALL_SEC: Final = 25.0
"""The default timeout of a call, as in sd-bus."""


class BusConnection:
    """An open connection. Each of its ``handlers`` receives all signals and calls, in order."""

    def __init__(self, transport: Connection) -> None:
        self.transport = transport
        self.handlers: list[Callable[[Message], None]] = []
        self._pending: dict[int, asyncio.Future[Message]] = {}
        self._rules: set[str] = set()
        self._subscribing = asyncio.Lock()
        transport.add_message_handler(self._receive)

    @classmethod
    async def open(cls, address: str | None = None) -> Self:
        """Connect to ``address``, by default the system bus. Raises NoAgentError."""
        try:
            transport = Connection(address, needs_unix_fds=True)
            try:
                await asyncio.wait_for(transport.connect(), CALL_SEC)
            except BaseException:
                transport.close()
                raise
        except (OSError, EOFError, AuthError, InvalidAddressError) as error:
            raise NoAgentError(f"cannot connect to the system bus: {str(error) or 'no answer'}") from None
        return cls(transport)

    def close(self) -> None:
        """Disconnect. Pending calls raise IndefiniteError."""
        self.transport.close()

    async def call(
        self,
        interface: str,
        member: str,
        signature: str = "",
        body: Sequence[Any] = (),
        *,
        path: str = ROOT,
        destination: str = NAME,
        is_interactive: bool = False,
        timeout_sec: float | None = CALL_SEC,
    ) -> list[Any]:
        """Call a method, and return its results without variants. The caller owns those of the type ``h``.

        Raises the classes of synod.client.errors. After IndefiniteError the outcome is unknown.
        """
        ended, serial = self.transport.ended, self.transport.next_serial()
        if ended.done():
            raise NoAgentError(f"cannot call {member}: the connection to the system bus has ended")
        check_timeout(timeout_sec)
        flags = MessageFlag.ALLOW_INTERACTIVE_AUTHORIZATION if is_interactive else MessageFlag.NONE
        self.transport.send(
            checked_call(
                destination=destination,
                path=path,
                interface=interface,
                member=member,
                signature=signature,
                body=list(body),
                flags=flags,
                serial=serial,
            )
        )
        replied = self._pending[serial] = asyncio.get_running_loop().create_future()
        either: list[asyncio.Future[Any]] = [replied, ended]
        try:
            await asyncio.wait(either, timeout=timeout_sec, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            if replied.done():
                _close_descriptors(replied.result())
            raise
        finally:
            self._pending.pop(serial, None)
        if replied.done():
            return _results(replied.result())
        if ended.done():
            raise IndefiniteError(f"the connection to the system bus ended; {member} may have taken effect")
        raise TimedOutError(f"no answer to {member} within {timeout_sec:g} s; it may still take effect")

    async def call_daemon(self, member: str, signature: str, *body: Any) -> list[Any]:
        """Call a method of the message bus itself."""
        path = "/org/freedesktop/DBus"
        return await self.call(DAEMON, member, signature, body, path=path, destination=DAEMON)

    async def subscribe(self, rule: str) -> None:
        """Add a match rule for the rest of the connection, unless it was added before."""
        async with self._subscribing:
            if rule not in self._rules:
                await self.call_daemon("AddMatch", "s", rule)
                self._rules.add(rule)

    def _receive(self, message: Message) -> bool:
        if message.message_type in (MessageType.SIGNAL, MessageType.METHOD_CALL):
            for handler in list(self.handlers):
                handler(message)
        elif (replied := self._pending.pop(message.reply_serial, None)) is not None:
            for descriptor in message.unix_fds:
                os.set_inheritable(descriptor, False)
            replied.set_result(message)
        else:
            _close_descriptors(message)  # a late reply may carry a lock
        return True


def _close_descriptors(reply: Message) -> None:
    for descriptor in reply.unix_fds:
        os.close(descriptor)


def _results(reply: Message) -> list[Any]:
    if reply.message_type is MessageType.ERROR:
        raise from_name(str(reply.error_name), str(reply.body[0]) if reply.body else "")
    typed = zip(reply.signature_tree.types, reply.body, strict=True)
    return [reply.unix_fds[value] if kind.signature == "h" else plain(value) for kind, value in typed]
