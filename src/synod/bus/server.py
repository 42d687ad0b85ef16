# SPDX-License-Identifier: LGPL-2.1-or-later
"""Owns a bus name: dispatches method calls to interfaces, and keeps the objects with their properties."""

import asyncio
import logging
import os
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar, Final, TypeVar

from synod.base.errors import IndefiniteError, RefusedError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.bus.callers import Call, Polkit, Sender
from synod.bus.declarations import Declared, Method, types_of
from synod.bus.limits import UserLimit
from synod.client.connection import DAEMON, PROPERTIES, BusConnection
from synod.client.errors import STANDARD, LimitExceededError, name_of
from synod.early.standard_streams import ensure_standard_streams
from synod.host.systemd.shim import UNREQUESTED_BYTES_MAX, Message, MessageFlag, MessageType, Variant
from synod.loop.tasks import spawn

CALLS_MAX: Final = 512
"""The unanswered calls of a user, and those of a connection whose user is not known yet."""
_DO_NOT_QUEUE: Final = 4
_PRIMARY_OWNER: Final = 1

_InterfaceT = TypeVar("_InterfaceT", bound="BaseInterface")
_logger = logging.getLogger(__name__)


class StandardError(SynodError):
    """An error of the D-Bus specification about the call's object or member, such as UnknownMethod."""

    def __init__(self, name: str, text: str) -> None:
        super().__init__(text)
        self.name = STANDARD + name


class BaseInterface(Declared):
    """The base of all interfaces. One instance serves all objects that have the interface."""

    IS_ON_ROOT: ClassVar[bool] = True
    """Whether the server's root object has it. Other objects get it through publish()."""

    def __init__(self, service: "Server") -> None:
        self.service = service
        self.objects: dict[str, dict[str, Any]] = {service.ROOT: {}} if self.IS_ON_ROOT else {}
        """The values of the properties, by object path."""

    async def start(self) -> None:
        """Prepare for the first call, and spawn background tasks. The agent may be absent."""

    def is_on(self, path: str) -> bool:
        """Return whether an object has this interface."""
        return path in self.objects

    def publish(self, path: str, values: Mapping[str, Any]) -> None:
        """Create an object, or set some of its properties and emit PropertiesChanged for the changes."""
        old, values = self.objects.get(path, {}), printable(dict(values))
        self.objects[path] = {**old, **values}
        if changed := {name: value for name, value in values.items() if old.get(name, value) != value}:
            body = [self.NAME, self.variants(changed), []]
            self.service.signal(path, PROPERTIES, "PropertiesChanged", "sa{sv}as", body)

    def variants(self, values: Mapping[str, Any]) -> dict[str, Variant]:
        """Give the values of properties their declared types."""
        return {name: Variant(self.PROPERTIES[name], value) for name, value in values.items()}

    def emit(self, member: str, *body: Any) -> None:
        """Broadcast a signal from the server's root object."""
        signature = "".join(types_of(self.SIGNALS[member]))
        self.service.signal(self.service.ROOT, self.NAME, member, signature, body)


class Server:
    """The owner of a bus name. A subclass adds what its interfaces need."""

    NAME: ClassVar[str]
    """The bus name, which is also the name of its manual page."""
    ROOT: ClassVar[str]
    """The path of the root object."""
    UNIT: ClassVar[str]

    def __init__(self, connection: BusConnection, kinds: Sequence[type[BaseInterface]]) -> None:
        self.connection = connection
        self.polkit = Polkit(connection)
        self._senders: dict[str, Sender] = {}
        self._calls = UserLimit("unanswered calls", CALLS_MAX)
        self._turns: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.interfaces: dict[str, BaseInterface] = {}
        for kind in kinds:
            self.interfaces[kind.NAME] = kind(self)

    def find(self, kind: type[_InterfaceT]) -> _InterfaceT:
        """Return the instance of an interface. A constructor finds only those that are listed earlier."""
        found = self.interfaces[kind.NAME]
        assert isinstance(found, kind)
        return found

    async def start(self) -> None:
        """Start the interfaces, then take the name. Raises SynodError if the bus refuses that."""
        rule = f"type='signal',sender='{DAEMON}',member='NameOwnerChanged',arg2=''"
        await self.connection.call_daemon("AddMatch", "s", rule)
        for interface in self.interfaces.values():
            await interface.start()
        self.connection.handlers.append(self._receive)
        self.connection.transport.on_oversized = lambda call: self._refuse(
            call, LimitExceededError(f"a call may have at most {UNREQUESTED_BYTES_MAX} bytes")
        )
        name = self.NAME
        if await self.connection.call_daemon("RequestName", "su", name, _DO_NOT_QUEUE) != [_PRIMARY_OWNER]:
            raise RefusedError(f"another process owns {name}; see: busctl status {name}")

    def signal(self, path: str, interface: str, member: str, signature: str, body: Sequence[Any]) -> None:
        """Broadcast a signal."""
        self.connection.transport.send(Message.new_signal(path, interface, member, signature, list(body)))

    def _receive(self, message: Message) -> None:
        name = str(message.sender)
        if message.message_type is MessageType.SIGNAL:
            is_gone = name == DAEMON and message.member == "NameOwnerChanged" and not message.body[2]
            if is_gone and (sender := self._senders.pop(message.body[0], None)) and not sender.gone.done():
                sender.gone.set_result(None)
            return
        if name not in self._senders:
            self._senders[name] = Sender(name, asyncio.get_running_loop().create_future())
        sender = self._senders[name]
        if sender.calls >= CALLS_MAX:
            self._refuse(message, LimitExceededError(f"{name} already has {CALLS_MAX} unanswered calls"))
        else:
            sender.calls += 1
            spawn(self._serve(message, sender))

    async def _serve(self, message: Message, sender: Sender) -> None:
        try:
            uid, pid = await sender.identify(self.connection)
            call = Call(
                path=str(message.path),
                sender=sender.name,
                uid=uid,
                pid=pid,
                gone=sender.gone,
                is_interactive=bool(message.flags & MessageFlag.ALLOW_INTERACTIVE_AUTHORIZATION),
            )
            with self._calls.held(uid):
                async with self._turns[uid]:  # users take turns, however many calls each has queued
                    await asyncio.sleep(0)
                interface, method = self._resolve(message)
                result = await method.handler(interface, call, *message.body)
                await self._reply(message, types_of(method.returns), result)
        except SynodError as error:
            self._refuse(message, error)
        except Exception:  # confined to this call, because other clients depend on the service
            _logger.exception("The call of %s failed with an internal error.", message.member)
            text = f"internal error, the outcome is unknown; see: journalctl -u {self.UNIT}"
            self._refuse(message, IndefiniteError(text))
        finally:
            sender.calls -= 1

    def _resolve(self, message: Message) -> tuple[BaseInterface, Method]:
        path, member = str(message.path), str(message.member)
        named = [one for one in self.interfaces.values() if (message.interface or one.NAME) == one.NAME]
        if not named:
            raise StandardError("UnknownInterface", f"there is no interface '{message.interface}'")
        if not (named := [one for one in named if member in one.METHODS]):
            raise StandardError("UnknownMethod", f"there is no method '{member}'; see {self.NAME}(5)")
        if not (named := [one for one in named if one.is_on(path)]):
            raise StandardError("UnknownObject", f"there is no object '{path:.300}' with '{member}'")
        method = named[0].METHODS[member]
        if message.signature != "".join(types_of(method.takes)):
            raise UsageError(f"{member} takes ({method.takes}), not the signature '{message.signature}'")
        return named[0], method

    async def _reply(self, call: Message, types: list[str], result: Any) -> None:
        body = [result] if len(types) == 1 else list(result or ())
        descriptors: list[int] = []
        for index, signature in enumerate(types):
            if signature == "h":
                descriptors.append(body[index])
                body[index] = len(descriptors) - 1
        try:
            if not call.flags & MessageFlag.NO_REPLY_EXPECTED:
                reply = Message.new_method_return(call, "".join(types), body, descriptors)
                if not (written := self.connection.transport.send(reply)).done():
                    await asyncio.wait([written])
        finally:
            for descriptor in descriptors:
                os.close(descriptor)

    def _refuse(self, call: Message, error: SynodError) -> None:
        if not call.flags & MessageFlag.NO_REPLY_EXPECTED:
            name = error.name if isinstance(error, StandardError) else name_of(error)
            self.connection.transport.send(Message.new_error(call, name, printable(str(error))))


def run_server(program: str, make: Callable[[BusConnection], Server]) -> None:
    """Be the main function of a program: serve on the system bus until that closes the connection."""
    ensure_standard_streams()

    async def run() -> None:
        asyncio.get_running_loop().set_exception_handler(handle_error)
        connection = await BusConnection.open()
        await make(connection).start()
        await asyncio.wait([connection.transport.ended])
        _logger.info("The message bus closed the connection, exiting.")

    logging.basicConfig(level=logging.INFO, format="%(message)s")
    try:
        asyncio.run(run())
    except SynodError as error:
        sys.exit(f"{program}: {error}")


def handle_error(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Exit after the failure of a background task, without which the service would serve stale data."""
    error = context.get("exception")
    if error is not None and not ("future" in context and isinstance(error, OSError | SynodError)):
        _logger.error("Exiting after an internal error.", exc_info=error)
        os._exit(ExitStatus.FAILURE)


def printable(value: Any) -> Any:
    """Replace NUL and invalid UTF-8 in the strings of a value. The bus would disconnect their sender."""
    if isinstance(value, list):
        return [printable(item) for item in value]
    if isinstance(value, dict):
        return {printable(key): printable(item) for key, item in value.items()}
    return value.replace("\0", "?").encode(errors="replace").decode() if isinstance(value, str) else value
