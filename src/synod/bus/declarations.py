# SPDX-License-Identifier: LGPL-2.1-or-later
"""Declares the members of an interface, and writes their introspection data.

Arguments are written as in ``"s name, b runtime"``. dbus-fast's ServiceInterface is not used, because it
does not tell a method who has called it. Source: D-Bus Specification, "Introspection Data Format".
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Final, TypeVar

DOCTYPE: Final = """<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
"""

_HandlerT = TypeVar("_HandlerT", bound=Callable[..., Awaitable[Any]])


def types_of(arguments: str) -> list[str]:
    """Return the signature of each argument."""
    return arguments.split()[::2]


@dataclass(frozen=True, slots=True)
class Method:
    """A method's arguments and results, and the function that handles it."""

    takes: str
    returns: str
    handler: Callable[..., Awaitable[Any]]


def method(takes: str = "", returns: str = "") -> Callable[[_HandlerT], _HandlerT]:
    """Declare ``async def get_unit(self, call, name)`` as the method GetUnit.

    The function returns None, its only result, or a tuple of its results. A struct is a list. A result of
    the type ``h`` is a descriptor, which the service closes after sending it. A SynodError becomes the
    D-Bus error that synod.client.errors lists for it.
    """

    def declare(handler: _HandlerT) -> _HandlerT:
        vars(handler)["declared"] = Method(takes, returns, handler)
        return handler

    return declare


class Declared:
    """The name and the members of an interface."""

    NAME: ClassVar[str]
    METHODS: ClassVar[Mapping[str, Method]]
    SIGNALS: ClassVar[Mapping[str, str]] = {}
    """The arguments of each signal."""
    PROPERTIES: ClassVar[Mapping[str, str]] = {}
    """The signature of each property. All are read-only, and announce their changes."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls.METHODS = {
            name.title().replace("_", ""): value.declared
            for name, value in vars(cls).items()
            if hasattr(value, "declared")
        }

    @classmethod
    def to_xml(cls) -> str:
        """Return the ``interface`` element."""
        lines = [f' <interface name="{cls.NAME}">']
        for name, one in cls.METHODS.items():
            arguments = _elements(one.takes, ' direction="in"') + _elements(one.returns, ' direction="out"')
            lines += [f'  <method name="{name}">', *arguments, "  </method>"]
        for name, carried in cls.SIGNALS.items():
            lines += [f'  <signal name="{name}">', *_elements(carried, ""), "  </signal>"]
        for name, signature in cls.PROPERTIES.items():
            lines.append(f'  <property name="{name}" type="{signature}" access="read"/>')
        return "\n".join([*lines, " </interface>\n"])


def _elements(arguments: str, direction: str) -> list[str]:
    pairs = (argument.split() for argument in arguments.split(",") if argument)
    return [f'   <arg name="{name}" type="{signature}"{direction}/>' for signature, name in pairs]
