# SPDX-License-Identifier: LGPL-2.1-or-later
"""The snapshot file, which lies next to the write-ahead log that continues it.

    header   magic 8, format 2, length 2, identity (MessagePack: cluster, node), CRC 4
    body     length 8, CRC 4, snapshot (log/protocol/snapshot.py)

Sizes are in bytes, and numbers are big-endian. The CRCs are zlib's CRC-32: the first covers the header, the
second the snapshot. A new snapshot is written to a temporary file, which does not block the log, and then
renamed over the old snapshot. The file is therefore always complete. A damaged file means that durable data
was lost, so it is refused and never ignored.
"""

import os
import struct
import zlib
from pathlib import Path
from typing import Final

from synod.base.codec import MalformedError
from synod.base.errors import StorageError, UnknownVersionError
from synod.base.ids import Index, Term
from synod.log.protocol.snapshot import Snapshot, decode_snapshot, encode_snapshot
from synod.log.wal import files
from synod.log.wal.frames import FormatError, Identity, decode_head, encode_head
from synod.log.wal.replay import RejoinRequiredError, require_owner, unusable

FORMAT: Final = 1
"""The version of the format. Increase it with any change that an older program would misread."""

_MAGIC: Final = b"\x89SYNSN\r\n"
_BODY: Final = struct.Struct(">QI")


def snapshot_of(log: Path) -> Path:
    """Return the path of a log's snapshot file."""
    return log.with_name(log.name + ".snapshot")


def stage(log: Path, identity: Identity, snapshot: Snapshot) -> None:
    """Write a snapshot durably to its temporary file. Raise StorageError on failure.

    This uses no shared state, so it may run in its own thread.
    """
    path = snapshot_of(log)
    body = encode_snapshot(snapshot)
    prefix = encode_head(_MAGIC, FORMAT, identity) + _BODY.pack(len(body), zlib.crc32(body))
    try:
        os.close(files.create(files.beside(path), (prefix, body)))
    except OSError as error:
        raise StorageError(f"writing '{path}' failed: {error.strerror}; {files.advice(error)}") from error


def read(log: Path) -> tuple[Identity, Snapshot] | None:
    """Return the owner and the current snapshot, or None if there is none. May raise StorageError."""
    path = snapshot_of(log)
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StorageError(f"reading '{path}' failed: {error.strerror}") from error
    try:
        return _decode(data)
    except MalformedError as error:
        raise UnknownVersionError(path, error) from error
    except FormatError as error:
        raise unusable(path, error) from error


def followed(log: Path, identity: Identity, base: tuple[Index, Term]) -> Snapshot | None:
    """Return the snapshot that a log continues, or None if the log begins with entry 1 and has none.

    The snapshot may end after the log's base; the log is then about to be rewritten. Raises LostError if the
    two files do not match, because data was lost.
    """
    found, path = read(log), snapshot_of(log)
    if found is None:
        if base[0]:
            raise RejoinRequiredError(f"'{log}' begins after entry {base[0]}, but '{path}' is missing")
        return None
    owner, snapshot = found
    require_owner(path, owner, identity)
    if snapshot.index <= base[0] and (snapshot.index, snapshot.term) != base:
        raise RejoinRequiredError(
            f"'{log}' begins after entry {base[0]}, but '{path}' ends with entry "
            f"{snapshot.index}: one of the files is an old copy"
        )
    return snapshot


def _decode(data: bytes) -> tuple[Identity, Snapshot]:
    _, identity, _, end = decode_head(_MAGIC, FORMAT, data, "a Synod snapshot")
    body = data[end + _BODY.size :]
    if len(data) < end + _BODY.size or _BODY.unpack_from(data, end) != (len(body), zlib.crc32(body)):
        raise FormatError("it is damaged")
    return identity, decode_snapshot(body)
