# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the gossip keys of the prerelease (model/prerelease.py). For its certificates, see authority.py."""

from dataclasses import dataclass
from typing import Final

from synod.base.codec import Codec
from synod.net.sealed import GossipKey


@dataclass(frozen=True, slots=True, kw_only=True)
class Ring:
    """A ring without stages. During a rotation it has two keys, of which the new one already encrypts."""

    generation: int
    keys: tuple[GossipKey, ...]
    index: int


_CODEC: Final = Codec({1: Ring}, is_strict=True)


def decode_ring(data: bytes) -> Ring:
    """Decode a ring of the prerelease. Raises MalformedError for any other data, also for a later ring."""
    ring = _CODEC.decode(data)
    assert isinstance(ring, Ring)  # the codec has no other type
    return ring
