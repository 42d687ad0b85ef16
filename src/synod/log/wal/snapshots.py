# SPDX-License-Identifier: LGPL-2.1-or-later
"""The snapshot that a write-ahead log follows, in a file of its own beside it.

    header   magic 8, format 2, length 2, identity (MessagePack: cluster, node), CRC 4
    body     length 8, CRC 4, snapshot (log/protocol/snapshot.py)

Numbers are big-endian; a CRC is zlib's CRC-32 over the header before it, or over the snapshot after it. The
file is written beside the last one, which may take a while and disturbs nobody, and put in its place by
rename(2). So there is always a whole one, and one that is damaged has lost what was durable: it is refused,
never ignored.
"""

import os
import struct
import zlib
from pathlib import Path
from typing import Final

from synod.base.codec import MalformedError
from synod.base.errors import LostError, StorageError
from synod.base.ids import Index, Term
from synod.log.protocol.snapshot import Snapshot, decode_snapshot, encode_snapshot
from synod.log.wal import files
from synod.log.wal.frames import FormatError, Identity, decode_head, encode_head
from synod.log.wal.replay import CURE, require_owner, unusable

FORMAT: Final = 1
"""Version of everything here; raised by any change that an older program would misread."""

_MAGIC: Final = b"\x89SYNSN\r\n"
_BODY: Final = struct.Struct(">QI")


def snapshot_of(log: Path) -> Path:
    """Name the snapshot that a log follows."""
    return log.with_name(log.name + ".snapshot")


def stage(log: Path, identity: Identity, snapshot: Snapshot) -> None:
    """Make a snapshot durable beside the one that counts; raise StorageError.

    Touches nothing that anybody else uses, so it may run in a thread of its own.
    """
    path = snapshot_of(log)
    body = encode_snapshot(snapshot)
    prefix = encode_head(_MAGIC, FORMAT, identity) + _BODY.pack(len(body), zlib.crc32(body))
    try:
        os.close(files.create(files.beside(path), (prefix, body)))
    except OSError as error:
        raise StorageError(f"writing '{path}' failed: {error.strerror}; {files.advice(error)}") from error


def read(log: Path) -> tuple[Identity, Snapshot] | None:
    """Read the snapshot that counts, and whose it is; None if there is none; raise StorageError."""
    path = snapshot_of(log)
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StorageError(f"reading '{path}' failed: {error.strerror}") from error
    try:
        return _decode(data)
    except (FormatError, MalformedError) as error:
        raise unusable(path, error) from error


def followed(log: Path, identity: Identity, base: tuple[Index, Term]) -> Snapshot | None:
    """Read the snapshot that a log follows, None if there is none and the log has its first entry.

    It may be ahead of the entry after which the log begins: then the log is about to begin anew. Raises
    LostError if the two do not fit together, since then something was lost.
    """
    found, path = read(log), snapshot_of(log)
    if found is None:
        if base[0]:
            raise LostError(f"'{log}' begins after entry {base[0]}, but '{path}' is missing; {CURE}")
        return None
    owner, snapshot = found
    require_owner(path, owner, identity)
    if snapshot.index <= base[0] and (snapshot.index, snapshot.term) != base:
        raise LostError(f"'{log}' begins after entry {base[0]}, but '{path}' ends with entry "
                        f"{snapshot.index}: one of the files is an old copy; {CURE}")
    return snapshot


def _decode(data: bytes) -> tuple[Identity, Snapshot]:
    _, identity, _, end = decode_head(_MAGIC, FORMAT, data, "a Synod snapshot")
    body = data[end + _BODY.size:]
    if len(data) < end + _BODY.size or _BODY.unpack_from(data, end) != (len(body), zlib.crc32(body)):
        raise FormatError("it is damaged")
    return identity, decode_snapshot(body)
