# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds requests to etcd's JSON gateway, as plain values.

etcd's documentation defines their meaning (etcd.io, "etcd API" and "gRPC gateway"). Keys and values are
Base64, and 64-bit numbers are strings.
"""

from base64 import b64encode
from typing import Final

Json = dict[str, object]

TXN: Final = "kv/txn"
WATCH: Final = "watch"
COMPACTION: Final = "kv/compaction"
GRANT: Final = "lease/grant"
KEEP_ALIVE: Final = "lease/keepalive"


def txn(*then: Json, when: tuple[Json, ...] = (), otherwise: tuple[Json, ...] = ()) -> Json:
    """Atomically execute ``then`` if all conditions in ``when`` hold, and ``otherwise`` if not.

    A transaction that contains a read is linearizable even if it writes nothing. If it has neither reads nor
    writes, etcd answers it from the memory of a single member.
    """
    return {"compare": list(when), "success": list(then), "failure": list(otherwise)}


def nested(request: Json) -> Json:
    """Wrap a transaction as an operation of another transaction."""
    return {"request_txn": request}


def read(first: str, end: str = "", *, limit: int = 0, revision: int = 0) -> Json:
    """Read a key, or the range [first, end), at ``revision``; 0 means the current revision."""
    return {"request_range": _span(first, end) | {"limit": str(limit), "revision": str(revision)}}


def put(name: str, value: bytes = b"", *, lease: int = 0) -> Json:
    """Write a key, attached to ``lease`` unless that is 0."""
    return {"request_put": {"key": _text(name.encode()), "value": _text(value), "lease": str(lease)}}


def put_again(name: str, value: bytes) -> Json:
    """Write an existing key, and keep its lease."""
    return {"request_put": {"key": _text(name.encode()), "value": _text(value), "ignore_lease": True}}


def delete(first: str, end: str = "") -> Json:
    """Delete a key, or the range [first, end)."""
    return {"request_delete_range": _span(first, end)}


def is_created_at(name: str, revision: int) -> Json:
    """Return the condition that a key exists and was created at ``revision``; with 0, that it is absent."""
    return _compare(name, "", "CREATE", "EQUAL", "create_revision", revision)


def is_written_at(name: str, revision: int) -> Json:
    """Return the condition that a key exists and was last written at ``revision``."""
    return _compare(name, "", "MOD", "EQUAL", "mod_revision", revision)


def is_older(first: str, end: str, revision: int) -> Json:
    """Return the condition that no key in [first, end) was written after ``revision``."""
    return _compare(first, end, "MOD", "LESS", "mod_revision", revision + 1)


def watch(first: str, end: str, revision: int) -> Json:
    """Watch the range [first, end), starting at ``revision``."""
    return {"create_request": _span(first, end) | {"start_revision": str(revision)}}


def compaction(revision: int) -> Json:
    """Discard etcd's history before ``revision``."""
    return {"revision": str(revision)}


def grant(seconds: int) -> Json:
    """Request an etcd lease with a TTL of ``seconds``."""
    return {"TTL": str(seconds)}


def keep_alive(lease: int) -> Json:
    """Renew an etcd lease."""
    return {"ID": str(lease)}


def _compare(first: str, end: str, target: str, result: str, field: str, number: int) -> Json:
    return _span(first, end) | {"target": target, "result": result, field: str(number)}


def _span(first: str, end: str) -> Json:
    span: Json = {"key": _text(first.encode())}
    return span | {"range_end": _text(end.encode())} if end else span


def _text(data: bytes) -> str:
    return b64encode(data).decode()
