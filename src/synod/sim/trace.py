# SPDX-License-Identifier: LGPL-2.1-or-later
"""The digest of a simulated run, which does not change when classes, fields or enum members are renamed.

Two trees with equal digests for many seeds behave alike; tools/soak/traces.py compares them. A value enters
the digest as its position in a union of types and its field values in order, never by a name.

The worlds record local events and effects, and only the time and type of received messages. They leave out
the contents of messages, log writes and saved state, and fields with ``repr=False``. Equal digests therefore
say nothing about a wire or file format; the golden files cover those.
"""

import dataclasses
import hashlib
from enum import Enum
from functools import cache, lru_cache
from types import UnionType
from typing import Any, Final, get_args

_PLAIN: Final = (str, int, bool)
"""Most values are of these types; testing for them first makes a run measurably quicker."""


class Trace:
    """A running SHA-256 over the records of one simulated world."""

    def __init__(self, *unions: UnionType) -> None:
        """Number the members of ``unions``, such as all events and all effects, in the given order."""
        members = [member for union in unions for member in get_args(union)]
        self._positions: dict[type, int] = {member: position for position, member in enumerate(members)}
        self._hash = hashlib.sha256()

    @property
    def digest(self) -> str:
        """The digest of all records so far, as 64 hexadecimal digits."""
        return self._hash.hexdigest()

    def add(self, *values: object) -> None:
        """Append one record. Pass ``type(value)`` to record a value's position without its fields."""
        self._hash.update(f"{self._without_names(values)}\n".encode())

    def _without_names(self, value: object) -> object:
        if isinstance(value, tuple | list):
            return [item if type(item) in _PLAIN else self._without_names(item) for item in value]
        if isinstance(value, type):
            return self._positions[value]
        if isinstance(value, Enum):
            return _position(value)
        kind: type = type(value)
        if dataclasses.is_dataclass(value):
            fields = [getattr(value, name) for name in _field_names(kind)]
            return [self._positions.get(kind), self._without_names(fields)]
        return value


@lru_cache(maxsize=None, typed=True)  # members of two integer enums may be equal
def _position(member: Enum) -> int:
    return list(type(member)).index(member)


@cache
def _field_names(kind: Any) -> tuple[str, ...]:
    return tuple(field.name for field in dataclasses.fields(kind) if field.repr)
