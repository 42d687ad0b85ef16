# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dispatches method calls to the interfaces, and keeps the objects with their properties."""

import asyncio
import logging
import os
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Final, TypeVar

from synod.base.errors import IndefiniteError, RefusedError, SynodError, UsageError
from synod.bus.agent_socket import AgentSocket
from synod.bus.cache import Cache
from synod.bus.callers import Call, Polkit, Sender
from synod.bus.declarations import Declared, Method, types_of
from synod.bus.limits import UserLimit
from synod.client.connection import DAEMON, NAME, PROPERTIES, ROOT, BusConnection
from synod.client.errors import STANDARD, LimitExceededError, name_of
from synod.host.paths import Paths
from synod.host.systemd.shim import UNREQUESTED_BYTES_MAX, Message, MessageFlag, MessageType, Variant
from synod.tasks import spawn

CALLS_MAX: Final = 512
"""The unanswered calls of a user, and those of a connection whose user is not known yet."""
_DO_NOT_QUEUE: Final = 4
_PRIMARY_OWNER: Final = 1

_InterfaceT = TypeVar("_InterfaceT", bound="Interface")
_logger = logging.getLogger(__name__)


class StandardError(SynodError):
    """An error of the D-Bus specification about the call's object or member, such as UnknownMethod."""

    def __init__(self, name: str, text: str) -> None:
        super().__init__(text)
        self.name = STANDARD + name


class Interface(Declared):
    """The base of all interfaces. One instance serves all objects that have the interface."""

    IS_ON_ROOT: ClassVar[bool] = True
    """Whether /org/synod1 has it. Other objects get it through publish()."""

    def __init__(self, service: "Service") -> None:
        self.service = service
        self.objects: dict[str, dict[str, Any]] = {ROOT: {}} if self.IS_ON_ROOT else {}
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
        """Broadcast a signal from /org/synod1."""
        self.service.signal(ROOT, self.NAME, member, "".join(types_of(self.SIGNALS[member])), body)


class Service:
    """The owner of org.synod1. Interfaces use its ``agent``, ``cache``, ``polkit`` and ``paths``."""

    def __init__(self, connection: BusConnection, paths: Paths, kinds: Sequence[type[Interface]]) -> None:
        self.connection = connection
        self.paths = paths
        self.agent = AgentSocket(paths.api_socket)
        self.cache = Cache(self.agent)
        self.polkit = Polkit(connection)
        self._senders: dict[str, Sender] = {}
        self._calls = UserLimit("unanswered calls", CALLS_MAX)
        self._turns: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.interfaces: dict[str, Interface] = {}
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
        if await self.connection.call_daemon("RequestName", "su", NAME, _DO_NOT_QUEUE) != [_PRIMARY_OWNER]:
            raise RefusedError(f"another process owns {NAME}; see: busctl status {NAME}")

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
                path=str(message.path), sender=sender.name, uid=uid, pid=pid, gone=sender.gone,
                is_interactive=bool(message.flags & MessageFlag.ALLOW_INTERACTIVE_AUTHORIZATION),
            )  # fmt: skip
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
            text = "internal error, the outcome is unknown; see: journalctl -u synod-bus.service"
            self._refuse(message, IndefiniteError(text))
        finally:
            sender.calls -= 1

    def _resolve(self, message: Message) -> tuple[Interface, Method]:
        path, member = str(message.path), str(message.member)
        named = [one for one in self.interfaces.values() if (message.interface or one.NAME) == one.NAME]
        if not named:
            raise StandardError("UnknownInterface", f"there is no interface '{message.interface}'")
        if not (named := [one for one in named if member in one.METHODS]):
            raise StandardError("UnknownMethod", f"there is no method '{member}'; see org.synod1(5)")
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


def printable(value: Any) -> Any:
    """Replace NUL and invalid UTF-8 in the strings of a value. The bus would disconnect their sender."""
    if isinstance(value, list):
        return [printable(item) for item in value]
    if isinstance(value, dict):
        return {printable(key): printable(item) for key, item in value.items()}
    return value.replace("\0", "?").encode(errors="replace").decode() if isinstance(value, str) else value
