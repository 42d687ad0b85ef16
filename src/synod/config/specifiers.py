# SPDX-License-Identifier: LGPL-2.1-or-later
"""Expands the specifiers of systemd.unit(5) for the unit's name, the host name and the machine id.

Any other specifier is an error, because leaving it in place would silently name a different unit. The caller
checks that the result is a valid name.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from string import hexdigits
from typing import Any

from synod.base.ids import UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """A node's input to the annotations that it reads: ``%H``, ``%m`` and the defaults of synod.conf(5).

    The host name and the machine id are empty if they are unknown.
    """

    host_name: str = ""
    machine_id: str = ""
    defaults: Mapping[str, Any] = field(default_factory=dict)
    """Field of UnitSpec -> default value. Default Where= conditions are added to the annotation's own."""
    resolve: Callable[[str], str] = str
    """Returns the unit's own name for an alias, and any other name unchanged."""


@dataclass(frozen=True, slots=True)
class NameParts:
    """The parts of a unit name ``prefix@instance.suffix``. ``instance`` is None for a plain unit."""

    prefix: str
    instance: str | None
    suffix: str


def split_name(unit: str) -> NameParts:
    """Split a valid unit name into its parts. The instance of a template is the empty string."""
    stem, _, suffix = unit.rpartition(".")
    prefix, at, instance = stem.partition("@")
    return NameParts(prefix, instance if at else None, suffix)


def unescape(text: str) -> str:
    r"""Undo systemd-escape(1): ``-`` is a slash, and ``\x2d`` is a byte.

    Raises ValueError if an escape sequence is invalid or the result is not UTF-8.
    """
    out, position = bytearray(), 0
    while position < len(text):
        character = text[position]
        if character == "\\":
            digits = text[position + 2 : position + 4]
            if (
                text[position + 1 : position + 2] != "x"
                or len(digits) != 2
                or not set(digits) <= set(hexdigits)
            ):
                raise ValueError(f"'{text}' contains an invalid escape sequence")
            out.append(int(digits, 16))
            position += 4
        else:
            out += b"/" if character == "-" else character.encode()
            position += 1
    return out.decode()


def expand(text: str, unit: UnitName, host: Host) -> str:
    """Replace every specifier; raise ValueError with the reason for an unknown one or a lone ``%``."""
    if "%" not in text:
        return text
    out, position = [], 0
    while position < len(text):
        if text[position] != "%":
            out.append(text[position])
            position += 1
            continue
        out.append(_value(text[position + 1 : position + 2], unit, host))
        position += 2
    return "".join(out)


def _value(letter: str, unit: UnitName, host: Host) -> str:
    name = split_name(unit)
    instance = name.instance or ""
    plain = {
        "%": "%",
        "n": unit,
        "N": unit.rpartition(".")[0],
        "p": name.prefix,
        "i": instance,
        "j": name.prefix.rpartition("-")[2],
        "H": host.host_name,
        "m": host.machine_id,
    }
    if letter in plain:
        return plain[letter]
    if letter == "P":
        return unescape(name.prefix)
    if letter == "I":
        return unescape(instance)
    raise ValueError(f"'%{letter}' is not a supported specifier; use %n %N %p %P %i %I %j %H %m %%")
