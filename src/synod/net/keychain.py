# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ring of gossip keys: its stages, its order, its encoding and its file.

The founding node creates the cluster's first ring, of key generation 1. Every other node starts with a
private ring of generation 0, which no peer can read. agent/member/key_rotation.py replaces the ring.

Disk and wire use the same encoding: tags are never reused, and new fields go last with a default
(see base/codec.py).
"""

import secrets
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Final

from synod.base.codec import Codec, MalformedError, is_intact
from synod.base.errors import NotConfiguredError, UnknownVersionError
from synod.base.ids import NodeName
from synod.net import prerelease
from synod.net.files import read_file, remove_file, write_file
from synod.net.sealed import SECRET_BYTES, GossipKey

KEYS_BYTES_MAX: Final = 1 << 20
"""The largest message. It fits a KeyStatus with NODES_MAX of the longest names."""
NODES_MAX: Final = 16_000
PRIVATE: Final = 0
"""The key generation of a node that has not received the cluster's ring."""
FOUNDED: Final = 1
"""The key generation of a new cluster."""
GENERATION_MAX: Final = 1 << 62
"""The bound on key generations. It is never reached, and keeps the next generation within 64 bits."""

_FILE: Final = "gossip.key"


class Stage(IntEnum):
    """The last step of a rotation. Nodes that are at most one step apart can read each other's packets."""

    INSTALLED = 1
    """The old key encrypts, and the new key is accepted too."""
    USED = 2
    """The new key encrypts, and the old key is accepted too."""
    RETIRED = 3
    """Only the new key is left."""


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class RingVersion:
    """Identifies a ring, and contains no secret. The greater of two versions is the newer."""

    index: int
    generation: int
    stage: Stage
    key_ids: tuple[int, ...]
    """Orders the rings that two leaders have created at the same index."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyRing:
    """All accepted keys. The first is the primary key, which encrypts outgoing packets."""

    generation: int
    """The number of the primary key. Each rotation adds one."""
    keys: tuple[GossipKey, ...]
    index: int = 0
    """The last log index that the leader had applied when it created the newest key."""
    stage: Stage = Stage.RETIRED
    missed_count: int = 0
    """The number of members that had not confirmed the new key when the old key was retired."""
    missed: tuple[NodeName, ...] = ()
    """The first few of those members."""

    def __post_init__(self) -> None:
        count = 1 if self.stage is Stage.RETIRED else 2
        if not len(self.keys) == len({key.id for key in self.keys}) == count:
            raise ValueError(f"a key ring in the stage {self.stage.name} needs {count} different keys")
        if not 0 <= self.generation < GENERATION_MAX:
            raise ValueError(f"key generation {self.generation} is out of range")

    @property
    def version(self) -> RingVersion:
        """The ring's place in the order of all rings."""
        ids = tuple(key.id for key in self.keys)
        return RingVersion(index=self.index, generation=self.generation, stage=self.stage, key_ids=ids)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyStatus:
    """Tells a peer which ring the sender uses."""

    version: RingVersion
    peers: tuple[NodeName, ...] = ()
    """The sender's peers that use the same ring. Only the leader gets this list, during a rotation."""


KeyMessage = KeyRing | KeyStatus

_CODEC: Final = Codec({1: KeyRing, 2: KeyStatus}, max_bytes=KEYS_BYTES_MAX, max_items=NODES_MAX)


def encode_keys(message: KeyMessage) -> bytes:
    """Return the bytes of a message. Those of a ring may be sent only over authenticated streams."""
    return _CODEC.encode(message)


def decode_keys(data: bytes) -> KeyMessage:
    """Decode a message. Raise MalformedError for any other data."""
    message = _CODEC.decode(data)
    assert isinstance(message, KeyMessage)  # the codec has no other type
    return message


def new_key() -> GossipKey:
    """Return a random key."""
    return GossipKey(id=secrets.randbits(32), secret=secrets.token_bytes(SECRET_BYTES))


def new_ring(generation: int) -> KeyRing:
    """Return a ring with one new key."""
    return KeyRing(generation=generation, keys=(new_key(),))


def load_ring(directory: Path) -> KeyRing:
    """Return the stored ring, or a private ring if the file is missing or damaged. Raises StorageError."""
    try:
        data = read_file(directory / _FILE, KEYS_BYTES_MAX)
    except NotConfiguredError:
        return new_ring(PRIVATE)
    with suppress(ValueError):
        old = prerelease.decode_ring(data)
        stage = Stage.RETIRED if len(old.keys) == 1 else Stage.USED
        return KeyRing(generation=old.generation, keys=old.keys, index=old.index, stage=stage)
    try:
        ring = decode_keys(data)
    except MalformedError as error:
        if is_intact(data):
            raise UnknownVersionError(directory / _FILE, error) from None
        return new_ring(PRIVATE)
    return ring if isinstance(ring, KeyRing) else new_ring(PRIVATE)


def save_ring(directory: Path, ring: KeyRing) -> None:
    """Store a ring durably. Raises StorageError."""
    write_file(directory / _FILE, encode_keys(ring))


def remove_ring(directory: Path) -> None:
    """Delete the stored ring, if there is one. Raises StorageError."""
    remove_file(directory / _FILE)
