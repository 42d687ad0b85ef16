# SPDX-License-Identifier: LGPL-2.1-or-later
"""The format of a backup: a line that names the format, the SHA-256 of the rest, and a Backup record.

The checksum detects damage, not forgery. A backup has no node's key, log or vote, so restoring it cannot
make a copy of a member.
"""

import hashlib
from dataclasses import dataclass, field
from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.log.protocol.timing import SNAPSHOT_BYTES_MAX
from synod.model.levels import SUPPORTED_LEVEL
from synod.model.snapshot import decode_state
from synod.model.state import ClusterState

BACKUP_BYTES_MAX: Final = SNAPSHOT_BYTES_MAX
_MAGIC: Final = b"Synod backup\n"
_UNKNOWN: Final = "it is of an unknown version, probably a newer one ({}); upgrade Synod"
_BODY_OFFSET: Final = len(_MAGIC) + hashlib.sha256().digest_size


@dataclass(frozen=True, slots=True, kw_only=True)
class Backup:
    """The contents of a backup. New fields go last, with a default (see base/codec.py)."""

    created_usec: int
    """Microseconds since 1970."""
    state: bytes = field(repr=False)
    """The replicated state without its join tokens, in the format of model/snapshot.py."""
    authority_pem: bytes
    authority_key_pem: bytes | None = field(repr=False)


_CODEC: Final = Codec({1: Backup}, max_bytes=BACKUP_BYTES_MAX, is_strict=True)


def encode_backup(backup: Backup) -> bytes:
    """Return the bytes of a backup file."""
    body = _CODEC.encode(backup)
    return _MAGIC + hashlib.sha256(body).digest() + body


def decode_backup(data: bytes) -> tuple[Backup, ClusterState]:
    """Decode a backup file and its state. Raises MalformedError with the reason and what to do."""
    if not data.startswith(_MAGIC):
        raise MalformedError("it is not a Synod backup; use a file that 'synodctl backup' wrote")
    body = data[_BODY_OFFSET:]
    if hashlib.sha256(body).digest() != data[len(_MAGIC) : _BODY_OFFSET]:
        raise MalformedError("it is damaged or incomplete (wrong checksum); use another backup")
    try:
        backup = _CODEC.decode(body)
        assert isinstance(backup, Backup)  # the codec has no other type
        state = decode_state(backup.state)
    except MalformedError as error:
        raise MalformedError(_UNKNOWN.format(error)) from None
    if state.level > SUPPORTED_LEVEL:
        raise MalformedError(_UNKNOWN.format(f"it has feature level {state.level}"))
    return backup, state
