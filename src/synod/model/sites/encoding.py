# SPDX-License-Identifier: LGPL-2.1-or-later
"""Encodes the registry and its operations. Tags are on disk and on the wire: never reuse one."""

from functools import cache

from synod.base.codec import Codec, MalformedError
from synod.model.sites import operations
from synod.model.sites.operations import Operation
from synod.model.sites.registry import Registry


@cache  # a cluster that is no site never compiles it
def _codec() -> Codec:
    tags: dict[int, type] = {
        1: Registry,
        2: operations.AddSite,
        3: operations.DescribeSite,
        4: operations.RemoveSite,
        5: operations.CreateTicket,
        6: operations.ChangeTicket,
        7: operations.DeleteTicket,
        8: operations.GrantTicket,
        9: operations.MoveTicket,
        10: operations.RevokeTicket,
        11: operations.Renew,
        12: operations.ReleaseTicket,
        13: operations.ExpireTicket,
        14: operations.ForceTenure,
    }
    return Codec(tags, is_strict=True)


def encode_registry(registry: Registry) -> bytes:
    """Encode a registry, for a snapshot or for a joining site."""
    return _codec().encode(registry)


def decode_registry(data: bytes) -> Registry:
    """Decode a registry. Raises MalformedError."""
    registry = _codec().decode(data)
    if not isinstance(registry, Registry):
        raise MalformedError(f"a {type(registry).__name__} is not a registry")
    return registry


def encode_operation(operation: Operation) -> bytes:
    """Encode an operation. Raises TooLargeError if a number needs more than 64 bits."""
    return _codec().encode(operation)


def decode_operation(data: bytes) -> Operation:
    """Decode an operation. Raises MalformedError."""
    operation = _codec().decode(data)
    if not isinstance(operation, Operation):
        raise MalformedError("a registry is not an operation")
    return operation
