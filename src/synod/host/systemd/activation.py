# SPDX-License-Identifier: LGPL-2.1-or-later
"""Who has PID 1 start a unit without being a user: sockets, paths, and callers on the message bus.

Knows how to find them and how to tell them that the unit does not start; when to do so is decided elsewhere.
Source: org.freedesktop.systemd1(5); D-Bus Specification, "Message Bus Starting Services".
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
"""For a few messages on this machine; whoever is not answered by then waits as without us."""

_SERVICE: Final = NAME + ".Service"
_ASKING: Final = "running"
"""SubState of a socket or path whose unit was asked for and has not ended since."""
_DO_NOT_QUEUE: Final = 4
_NOT_HERE: Final = "org.freedesktop.DBus.Error.ServiceUnknown"
"""What the bus itself says of a name that nobody offers: libraries know what to make of it."""


class Activation:
    """Looks for whoever asked, and answers."""

    def __init__(self, bus: Bus, *, address: str | None = None) -> None:
        """Ask on ``bus``; answers take a connection of their own, to the system bus by default."""
        self._bus = bus
        self._address = address

    async def askers(self, unit: UnitName) -> list[UnitName]:
        """Return the sockets and paths that have asked for a unit and would do so again at once."""
        triggers = [UnitName(str(name)) for name in await self._get(unit, UNIT, "TriggeredBy")]
        kept = [name for name in triggers if name.endswith((".socket", ".path"))]
        return [name for name in kept if await self._get(name, UNIT, "SubState") == _ASKING]

    async def refuse_callers(self, unit: UnitName, text: str) -> None:
        """Answer those who wait on the message bus for the name that a service takes (BusName=).

        The bus keeps their calls for whoever comes to own the name, and would keep them until it gives up,
        after 25 seconds. So the name is taken for the moment that an error takes; where the name's policy
        does not let root own it, they wait.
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
    """Own a name for as long as it takes to answer every call that waits for it."""
    connection = Connection(address, needs_unix_fds=False)

    def answer(message: Message) -> Message | None:
        is_call = message.message_type is MessageType.METHOD_CALL
        return Message.new_error(message, _NOT_HERE, text) if is_call else None

    try:
        await connection.connect()
        connection.add_message_handler(answer)
        await _ask(connection, "RequestName", "su", name, _DO_NOT_QUEUE)
        await _ask(connection, "ReleaseName", "s", name)
        await _ask(connection, "GetId", "")  # once this is answered, so are the calls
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
