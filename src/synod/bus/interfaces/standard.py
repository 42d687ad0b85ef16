# SPDX-License-Identifier: LGPL-2.1-or-later
"""The interfaces that every object has. Source: D-Bus Specification, "Standard Interfaces"."""

from typing import Any

from synod.bus.callers import Call
from synod.bus.declarations import DOCTYPE, method
from synod.bus.server import BaseInterface, StandardError
from synod.client.connection import DAEMON
from synod.host.systemd.shim import Variant


class Peer(BaseInterface):
    """Answers on every path."""

    NAME = "org.freedesktop.DBus.Peer"

    def is_on(self, path: str) -> bool:
        """Return True."""
        return True

    @method()
    async def ping(self, call: Call) -> None:
        """Do nothing."""

    @method("", "s machine_uuid")
    async def get_machine_id(self, call: Call) -> Any:
        """Return the machine id that the bus reports."""
        connection, path = self.service.connection, "/org/freedesktop/DBus"
        return (await connection.call(self.NAME, "GetMachineId", destination=DAEMON, path=path))[0]


class Introspectable(BaseInterface):
    """Describes the objects, and the paths that lead to them."""

    NAME = "org.freedesktop.DBus.Introspectable"

    def is_on(self, path: str) -> bool:
        """Return whether there is an object at or below a path."""
        return self.service.find(Properties).is_on(path) or bool(self._children(path))

    def _children(self, path: str) -> list[str]:
        prefix = path.rstrip("/") + "/"
        paths = (one for interface in self.service.interfaces.values() for one in interface.objects)
        return sorted({one[len(prefix) :].partition("/")[0] for one in paths if one.startswith(prefix)})

    @method("", "s xml_data")
    async def introspect(self, call: Call) -> str:
        """Return the interfaces and the children of an object."""
        own = "".join(one.to_xml() for one in self.service.interfaces.values() if one.is_on(call.path))
        children = "".join(f' <node name="{name}"/>\n' for name in self._children(call.path))
        return f"{DOCTYPE}<node>\n{own}{children}</node>\n"


class Properties(BaseInterface):
    """Returns the values that the interfaces have published."""

    NAME = "org.freedesktop.DBus.Properties"
    SIGNALS = {"PropertiesChanged": "s interface_name, a{sv} changed_properties, as invalidated_properties"}

    def is_on(self, path: str) -> bool:
        """Return whether there is an object at a path."""
        return any(path in one.objects for one in self.service.interfaces.values())

    @method("s interface_name, s property_name", "v value")
    async def get(self, call: Call, interface: str, name: str) -> Variant:
        """Return one property."""
        values = await self.get_all(call, interface)
        if name not in values:
            raise StandardError("UnknownProperty", f"'{call.path}' has no property '{name:.80}'")
        return values[name]

    @method("s interface_name", "a{sv} properties")
    async def get_all(self, call: Call, interface: str) -> dict[str, Variant]:
        """Return the properties of an interface, or with an empty name those of all interfaces."""
        named = [one for one in self.service.interfaces.values() if interface in ("", one.NAME)]
        if not any(one.is_on(call.path) for one in named):
            raise StandardError("UnknownInterface", f"'{call.path}' has no interface '{interface:.80}'")
        values: dict[str, Variant] = {}
        for one in named:
            values |= one.variants(one.objects.get(call.path, {}))
        return values

    @method("s interface_name, s property_name, v value")
    async def set(self, call: Call, interface: str, name: str, _: Variant) -> None:
        """Refuse to change a property."""
        await self.get(call, interface, name)
        raise StandardError("PropertyReadOnly", f"the property '{name}' is read-only")


STANDARD_INTERFACES = (Peer, Introspectable, Properties)
