# SPDX-License-Identifier: LGPL-2.1-or-later
"""Requests to etcd's JSON gateway, as plain values.

What they mean is in etcd's documentation of its API (etcd.io, "etcd API" and "gRPC gateway"): names and
values are Base64, numbers of 64 bits are strings.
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
    """Do ``then`` if all of ``when`` hold, else ``otherwise``, as one step of the one order.

    With a read among its operations it is linearizable even if it writes nothing; etcd answers one that
    has none from the memory of a single member.
    """
    return {"compare": list(when), "success": list(then), "failure": list(otherwise)}


def nested(request: Json) -> Json:
    """Make a transaction a part of another."""
    return {"request_txn": request}


def read(first: str, end: str = "", *, limit: int = 0, revision: int = 0) -> Json:
    """Read one pair, or those from ``first`` to before ``end``, as they are or were at a revision."""
    return {"request_range": _span(first, end) | {"limit": str(limit), "revision": str(revision)}}


def put(name: str, value: bytes = b"", *, lease: int = 0) -> Json:
    """Write a pair, under a lease if one is named."""
    return {"request_put": {"key": _text(name.encode()), "value": _text(value), "lease": str(lease)}}


def put_again(name: str, value: bytes) -> Json:
    """Write a pair that there is, and leave its lease as it is."""
    return {"request_put": {"key": _text(name.encode()), "value": _text(value), "ignore_lease": True}}


def delete(first: str, end: str = "") -> Json:
    """Delete one pair, or those from ``first`` to before ``end``."""
    return {"request_delete_range": _span(first, end)}


def is_created_at(name: str, revision: int) -> Json:
    """Whether a pair was created at a revision and has been there since; 0: whether there is none."""
    return _compare(name, "", "CREATE", "EQUAL", "create_revision", revision)


def is_written_at(name: str, revision: int) -> Json:
    """Whether a pair is there and was last written at a revision."""
    return _compare(name, "", "MOD", "EQUAL", "mod_revision", revision)


def is_older(first: str, end: str, revision: int) -> Json:
    """Whether no pair of a range was written after a revision."""
    return _compare(first, end, "MOD", "LESS", "mod_revision", revision + 1)


def watch(first: str, end: str, revision: int) -> Json:
    """Ask for everything that happens to a range of names, from a revision on."""
    return {"create_request": _span(first, end) | {"start_revision": str(revision)}}


def compaction(revision: int) -> Json:
    """Let etcd forget what was before a revision."""
    return {"revision": str(revision)}


def grant(seconds: int) -> Json:
    """Ask for a lease."""
    return {"TTL": str(seconds)}


def keep_alive(lease: int) -> Json:
    """Renew a lease."""
    return {"ID": str(lease)}


def _compare(first: str, end: str, target: str, result: str, field: str, number: int) -> Json:
    return _span(first, end) | {"target": target, "result": result, field: str(number)}


def _span(first: str, end: str) -> Json:
    span: Json = {"key": _text(first.encode())}
    return span | {"range_end": _text(end.encode())} if end else span


def _text(data: bytes) -> str:
    return b64encode(data).decode()
