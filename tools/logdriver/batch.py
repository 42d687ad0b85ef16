# SPDX-License-Identifier: LGPL-2.1-or-later
"""Packs several payloads into one entry, so that they are committed atomically.

A single payload is stored unchanged. A batch begins with the only byte that MessagePack never uses, so no
command of the model looks like a batch. Any other payload that begins with that byte is stored as a batch of
one.
"""

from collections.abc import Sequence
from typing import Final

import msgpack

from synod.base.codec import require_complete

_MARK: Final = b"\xc1"


def pack(payloads: Sequence[bytes]) -> bytes:
    """Return the payload of an entry that contains ``payloads``."""
    if len(payloads) == 1 and not payloads[0].startswith(_MARK):
        return payloads[0]
    packed: bytes = msgpack.packb(tuple(payloads))
    return _MARK + packed


def unpack(payload: bytes) -> tuple[bytes, ...]:
    """Return the payloads of an entry. A malformed batch is returned as a single payload."""
    if not payload.startswith(_MARK):
        return (payload,)
    try:
        require_complete(payload[1:])
        content = msgpack.unpackb(memoryview(payload)[1:], use_list=False)
    except (ValueError, msgpack.UnpackException):
        return (payload,)
    is_batch = isinstance(content, tuple) and all(type(item) is bytes for item in content)
    return content if is_batch and content else (payload,)
