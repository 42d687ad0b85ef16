# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses and validates the responses of etcd's JSON gateway.

The gateway omits fields that are zero, false or empty. A transaction's response has a part for each
operation. The results of all its reads are merged, because each key identifies its value.
"""

from base64 import b64decode
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final, cast

from synod.base.codec import MalformedError

EXHAUSTED: Final = 8
"""The gRPC status code with which a full etcd answers writes."""
REFUSALS: Final = (3, 6, 7, EXHAUSTED, 9, 12, 16)
"""The gRPC status codes of etcd's refusals, except those that report an old revision or an expired lease."""

PAIRS_MAX: Final = 1 << 16
_COUNT_MAX: Final = 1 << 63
_DELETE: Final = "DELETE"


@dataclass(frozen=True, slots=True, kw_only=True)
class Pair:
    """A key with its value, or the deletion of a key."""

    key: str
    value: bytes
    created: int
    """The revision that created the key."""

    modified: int
    """The revision that last wrote or deleted the key."""

    version: int
    """The number of writes since the key was created, or 0 if it was deleted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """A response of etcd; fields that the request did not ask for have their defaults."""

    revision: int = 0
    """etcd's revision at the time of the response."""

    succeeded: bool = False
    """Whether the conditions of a transaction held."""

    pairs: tuple[Pair, ...] = ()
    """The keys that were read, or the events of a watch, in order."""

    has_more: bool = False
    lease: int = 0
    is_cancelled: bool = False
    """Whether etcd has cancelled the watch, because it has compacted the requested revision."""


def parse_response(body: Mapping[str, object]) -> Response:
    """Parse a response; raise MalformedError for anything that etcd would not send."""
    ranges = [body, *_ranges(body)]
    return Response(
        revision=_number(_record(body, "header"), "revision"),
        succeeded=_flag(body, "succeeded"),
        pairs=(
            *(_pair(one) for part in ranges for one in _records(part, "kvs")),
            *(_event(one) for one in _records(body, "events")),
        ),
        has_more=any(_flag(part, "more") for part in ranges),
        lease=_number(body, "ID"),
        is_cancelled=_flag(body, "canceled"),
    )


def _ranges(body: Mapping[str, object]) -> Iterator[Mapping[str, object]]:
    for response in _records(body, "responses"):
        yield _record(response, "response_range")


def _event(event: Mapping[str, object]) -> Pair:
    pair = _pair(_record(event, "kv"))
    if event.get("type") == _DELETE or pair.version:
        return pair
    raise MalformedError("an event is neither a write nor a deletion")


def _pair(record: Mapping[str, object]) -> Pair:
    return Pair(
        key=_bytes(record, "key").decode(errors="replace"),
        value=_bytes(record, "value"),
        created=_number(record, "create_revision"),
        modified=_number(record, "mod_revision"),
        version=_number(record, "version"),
    )


def _record(record: Mapping[str, object], name: str) -> Mapping[str, object]:
    found = record.get(name, {})
    if not isinstance(found, dict):
        raise MalformedError(f"'{name}' is not an object")
    return cast("Mapping[str, object]", found)


def _records(record: Mapping[str, object], name: str) -> list[Mapping[str, object]]:
    found = record.get(name, [])
    if not isinstance(found, list) or len(found) > PAIRS_MAX or not all(type(one) is dict for one in found):
        raise MalformedError(f"'{name}' is not a list of objects")
    return found


def _flag(record: Mapping[str, object], name: str) -> bool:
    found = record.get(name, False)
    if not isinstance(found, bool):
        raise MalformedError(f"'{name}' is neither true nor false")
    return found


def _number(record: Mapping[str, object], name: str) -> int:
    found = record.get(name, "0")
    if isinstance(found, str) and found.isascii() and found.isdigit() and len(found) < 20:
        number = int(found)
        if number < _COUNT_MAX:
            return number
    raise MalformedError(f"'{name}' is not a number")


def _bytes(record: Mapping[str, object], name: str) -> bytes:
    found = record.get(name, "")
    try:
        return b64decode(found, validate=True) if isinstance(found, str) else _refuse(name)
    except ValueError:
        return _refuse(name)


def _refuse(name: str) -> bytes:
    raise MalformedError(f"'{name}' is not Base64")
