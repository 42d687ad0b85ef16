# SPDX-License-Identifier: LGPL-2.1-or-later
"""Encodes the writes of a site's Raft member, which the cluster's replicated state stores like a disk."""

from functools import cache

from synod.base.codec import Codec
from synod.log.protocol.effects import Persist
from synod.log.protocol.stored import Stored


@cache  # a cluster that is no site never compiles it
def _codec() -> Codec:
    return Codec({1: Persist}, is_strict=True)


def read_writes(writes: tuple[bytes, ...]) -> Stored:
    """Return the log that the results of ``encode_writes()`` describe. Raises ValueError."""
    stored = Stored()
    for data in writes:
        write = _codec().decode(data)
        assert isinstance(write, Persist)
        if write.snapshot is not None:
            stored.begin_after(write.snapshot)
        stored.write(write)
    return stored


def encode_writes(earlier: tuple[bytes, ...], writes: list[Persist]) -> tuple[tuple[bytes, ...], bool]:
    """Return the bytes to store for ``writes``, and whether they replace ``earlier`` or follow it."""
    if all(write.snapshot is None for write in writes):
        return tuple(map(_codec().encode, writes)), False
    stored = read_writes(earlier)
    for write in writes:
        stored.write(write)
        if write.snapshot is not None:
            stored.begin_after(write.snapshot)
    whole = Persist(
        seq=0,
        hard_state=stored.hard_state,
        truncate_from=None,
        entries=tuple(stored.entries),
        snapshot=stored.snapshot,
    )
    return (_codec().encode(whole),), True
