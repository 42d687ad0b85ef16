# SPDX-License-Identifier: LGPL-2.1-or-later
"""Several payloads in one entry, so that all of them are in the log or none.

A payload travels as it is. A batch is marked by the one byte that MessagePack never uses, hence no command
of the model looks like one; any other payload that begins with it becomes a batch of one.
"""

from collections.abc import Sequence
from typing import Final

import msgpack

_MARK: Final = b"\xc1"


def pack(payloads: Sequence[bytes]) -> bytes:
    """Return the payload of the entry."""
    if len(payloads) == 1 and not payloads[0].startswith(_MARK):
        return payloads[0]
    packed: bytes = msgpack.packb(tuple(payloads))
    return _MARK + packed


def unpack(payload: bytes) -> tuple[bytes, ...]:
    """Return the payloads of an entry; one that only looks like a batch is alone."""
    if not payload.startswith(_MARK):
        return (payload,)
    try:
        content = msgpack.unpackb(memoryview(payload)[1:], use_list=False)
    except (ValueError, msgpack.UnpackException):
        return (payload,)
    is_batch = isinstance(content, tuple) and all(type(item) is bytes for item in content)
    return content if is_batch and content else (payload,)
