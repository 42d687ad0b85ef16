# SPDX-License-Identifier: LGPL-2.1-or-later
"""The cluster's gossip keys on this node: their origin, their rotation, and their encoding.

This module decides which of two key rings is newer. The caller distributes the ring, over authenticated
streams only: to each member when a stream opens, and whenever the ring changes. Keys reach a node in no
other way, whether it joins or the key is rotated.

The founding node creates the cluster's first ring, of generation 1. Every other node starts with a private
ring of generation 0, which no peer can read, and receives the cluster's ring over its first stream. Rings
are ordered by generation and then by the id of their first key, so all nodes converge on one ring in
whatever order they receive them.

Disk and wire use the same encoding: tags are never reused, and new fields go last with a default
(see base/codec.py).
"""

import secrets
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.base.errors import NotConfiguredError
from synod.net.files import read_file, write_file
from synod.net.sealed import SECRET_BYTES, GossipKey, Keyring

KEYS_BYTES_MAX: Final = 1 << 10
"""The largest encoded ring. Two keys take a tenth of this."""
FOUNDED: Final = 1
"""The generation of a new cluster's ring."""
GENERATION_MAX: Final = 1 << 62
"""The bound on generations. It is never reached, and a ring that claimed more could never be replaced."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyRow:
    """A key of the ring."""

    id: int
    secret: bytes = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyRing:
    """All accepted keys. The first is the primary key, which encrypts outgoing packets."""

    generation: int
    """Increases with every change of the ring."""
    keys: tuple[KeyRow, ...]
    removal: int = 0
    """The log index of the last removal of a member before the primary key was created."""


_CODEC: Final = Codec({1: KeyRing}, max_bytes=KEYS_BYTES_MAX, max_items=16)


def encode_keys(ring: KeyRing) -> bytes:
    """Return the bytes of a ring."""
    return _CODEC.encode(ring)


def decode_keys(data: bytes) -> KeyRing:
    """Decode a ring. Raise MalformedError for any other data."""
    ring = _CODEC.decode(data)
    if not isinstance(ring, KeyRing):
        raise MalformedError(f"a {type(ring).__name__} is not a key ring")
    return ring


class Keychain:
    """The newest ring that this node has received, which is stored on disk and in use."""

    def __init__(self, directory: Path, cluster: str) -> None:
        """Load the ring, or create a ring of generation 0. ``cluster`` is authenticated in each packet.

        A damaged file is replaced, because the peers have the ring. Raises StorageError if the file cannot
        be written.
        """
        self._path = directory / "gossip.key"
        self._cluster = cluster
        try:
            ring = decode_keys(read_file(self._path, KEYS_BYTES_MAX))
            keyring = _keyring(ring, cluster)
        except (NotConfiguredError, MalformedError, ValueError):
            ring = new_ring(0)
            keyring = _keyring(ring, cluster)
            write_file(self._path, encode_keys(ring))
        self._ring = ring
        self.keyring = keyring
        """The keys in the form that Sealer and Opener use."""

    @property
    def generation(self) -> int:
        """The generation of the current ring."""
        return self._ring.generation

    @property
    def removal(self) -> int:
        """The log index of the last removal of a member before the primary key was created."""
        return self._ring.removal

    @property
    def has_old_key(self) -> bool:
        """Whether the previous primary key is still accepted."""
        return len(self._ring.keys) > 1

    @property
    def offer(self) -> bytes:
        """The encoded ring, which may be sent only over authenticated streams."""
        return encode_keys(self._ring)

    def take(self, data: bytes) -> bool:
        """Adopt a peer's ring if it is newer, and return whether it was. May raise MalformedError."""
        ring = decode_keys(data)
        try:
            _keyring(ring, self._cluster)
        except ValueError as error:
            raise MalformedError(str(error)) from None
        if _age(ring) <= _age(self._ring):
            return False
        self._put(ring)
        return True

    def renew(self, removal: int) -> None:
        """Create a new primary key after the removal at that index. Accept the old key until retire()."""
        present, fresh = self._ring.keys[0], new_ring(self.generation + 1)
        self._put(KeyRing(generation=fresh.generation, keys=(*fresh.keys, present), removal=removal))

    def retire(self) -> None:
        """Accept only the primary key from now on."""
        ring = self._ring
        self._put(KeyRing(generation=ring.generation + 1, keys=ring.keys[:1], removal=ring.removal))

    def _put(self, ring: KeyRing) -> None:
        write_file(self._path, encode_keys(ring))
        self._ring, self.keyring = ring, _keyring(ring, self._cluster)


def found_keys(directory: Path) -> None:
    """Store the ring of a new cluster; raise StorageError."""
    write_file(directory / "gossip.key", encode_keys(new_ring(FOUNDED)))


def new_ring(generation: int) -> KeyRing:
    """Return a ring with one new key."""
    return KeyRing(
        generation=generation,
        keys=(KeyRow(id=secrets.randbits(32), secret=secrets.token_bytes(SECRET_BYTES)),),
    )


def _age(ring: KeyRing) -> tuple[int, int]:
    return ring.generation, ring.keys[0].id


def _keyring(ring: KeyRing, cluster: str) -> Keyring:
    """Convert a ring to a Keyring. Raise ValueError if the ring is invalid."""
    if not 0 <= ring.generation < GENERATION_MAX:
        raise ValueError(f"key ring generation {ring.generation} is out of range")
    keys = tuple(GossipKey(id=key.id, secret=key.secret) for key in ring.keys)
    return Keyring(label=cluster, keys=keys)
