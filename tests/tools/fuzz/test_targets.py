# SPDX-License-Identifier: LGPL-2.1-or-later
"""The fuzz targets start from valid inputs, and no decoder believes the lengths in its input."""

import tracemalloc

import pytest

from fuzz.targets import TARGETS


@pytest.mark.parametrize("name", TARGETS)
def test_a_target_accepts_its_seeds_and_survives_their_truncation(name: str) -> None:
    target = TARGETS[name]
    seeds = list(target.seeds())
    assert seeds
    for seed in seeds:
        target.decode(seed)
        target.run(seed[: len(seed) // 2])


def array_header(length: int) -> bytes:
    return b"\xdd" + length.to_bytes(4, "big")


@pytest.mark.parametrize("name", ["log-messages", "commands", "state", "wal-frame", "etcd-batch"])
@pytest.mark.parametrize(
    "data", [array_header(1 << 20), array_header(2000) * 400], ids=["one-header", "nested-headers"]
)
def test_memory_is_bounded_by_the_size_of_the_input(name: str, data: bytes) -> None:
    """Either input claims some megabytes."""
    tracemalloc.start()
    try:
        TARGETS[name].run(data)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 2 << 20
