# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the sockets, paths and D-Bus callers that have triggered a unit's start.

This module can also send D-Bus callers an error if the unit will not start here. The caller decides when to
do that. Source: org.freedesktop.systemd1(5); D-Bus Specification, "Message Bus Starting Services".
"""

import asyncio
from typing import Any, Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.host.systemd.bus import DAEMON_NAME, DAEMON_PATH, PROPERTIES, Bus
from synod.host.systemd.names import NAME, UNIT
from synod.host.systemd.shim import AuthError, Connection, InvalidAddressError, Message, MessageType, plain
from synod.host.systemd.unitstate import unit_path

ANSWER_SEC: Final = 2.0
"""Ample for a few local messages. Callers that got no reply by then wait for the bus's own timeout."""

_SERVICE: Final = NAME + ".Service"
_ASKING: Final = "running"
"""The SubState of a socket or path that has triggered its unit, until that unit ends."""
_DO_NOT_QUEUE: Final = 4
_NOT_HERE: Final = "org.freedesktop.DBus.Error.ServiceUnknown"
"""The error that the bus itself returns for a name without a provider, so client libraries handle it."""


class Activation:
    """Finds the triggers of a unit, and rejects the D-Bus calls that wait for it."""

    def __init__(self, bus: Bus, *, address: str | None = None) -> None:
        """Use ``bus`` for queries. Errors use a separate connection, by default to the system bus."""
        self._bus = bus
        self._address = address

    async def askers(self, unit: UnitName) -> list[UnitName]:
        """Return the sockets and paths that have triggered a unit and would immediately do so again."""
        triggers = [UnitName(str(name)) for name in await self._get(unit, UNIT, "TriggeredBy")]
        kept = [name for name in triggers if name.endswith((".socket", ".path"))]
        return [name for name in kept if await self._get(name, UNIT, "SubState") == _ASKING]

    async def refuse_callers(self, unit: UnitName, text: str) -> None:
        """Send an error to the D-Bus callers that wait for a service's BusName=.

        The bus queues their calls for the next owner of the name, and gives up only after 25 seconds. So
        this method owns the name just long enough to send the errors. If the bus policy does not let root
        own the name, the callers keep waiting.
        """
        name = str(await self._get(unit, _SERVICE, "BusName")) if unit.endswith(".service") else ""
        if not name:
            return
        try:
            async with asyncio.timeout(ANSWER_SEC):
                await _refuse(self._address, name, text)
        except TimeoutError as error:
            raise SynodError(f"the message bus does not answer within {ANSWER_SEC:.0f} s") from error
        except (OSError, EOFError, AuthError, InvalidAddressError) as error:
            raise SynodError(str(error) or type(error).__name__) from error

    async def _get(self, unit: UnitName, interface: str, key: str) -> Any:
        reply = await self._bus.call(
            destination=NAME,
            path=unit_path(unit),
            interface=PROPERTIES,
            member="Get",
            signature="ss",
            body=(interface, key),
        )
        return plain(reply.body[0])


async def _refuse(address: str | None, name: str, text: str) -> None:
    """Own a bus name until every call that is queued for it has received an error.

    The signal ActivationFailure is no alternative: dbus-daemon accepts it only from PID 1.
    """
    connection = Connection(address, needs_unix_fds=False)

    def answer(message: Message) -> Message | None:
        is_call = message.message_type is MessageType.METHOD_CALL
        return Message.new_error(message, _NOT_HERE, text) if is_call else None

    try:
        await connection.connect()
        connection.add_message_handler(answer)
        await _ask(connection, "RequestName", "su", name, _DO_NOT_QUEUE)
        await _ask(connection, "ReleaseName", "s", name)
        await _ask(connection, "GetId", "")  # when this reply arrives, the queued calls have been answered
    finally:
        connection.close()


async def _ask(connection: Connection, member: str, signature: str, *body: object) -> None:
    call = Message(
        destination=DAEMON_NAME,
        path=DAEMON_PATH,
        interface=DAEMON_NAME,
        member=member,
        signature=signature,
        body=list(body),
    )
    await connection.call(call)
