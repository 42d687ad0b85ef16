# SPDX-License-Identifier: LGPL-2.1-or-later
"""The file and the encoding of the gossip keys. test_key_rotation.py tests their rotation."""

import stat
from pathlib import Path

import msgpack
import pytest

from synod.base.codec import MalformedError
from synod.base.ids import NodeName
from synod.net.keychain import (
    GENERATION_MAX,
    NODES_MAX,
    PRIVATE,
    KeyRing,
    KeyStatus,
    Stage,
    decode_keys,
    encode_keys,
    load_ring,
    new_key,
    save_ring,
)

RING = KeyRing(generation=3, keys=(new_key(), new_key()), index=7, stage=Stage.USED)
KEY = [1, bytes(32)]


def test_the_ring_survives_a_restart_and_only_root_reads_it(tmp_path: Path) -> None:
    save_ring(tmp_path, RING)
    assert load_ring(tmp_path) == RING
    assert stat.S_IMODE((tmp_path / "gossip.key").stat().st_mode) == 0o600


@pytest.mark.parametrize("data", [b"", bytes(20), b"\xff" * 40])
def test_a_damaged_file_yields_a_private_ring(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "gossip.key").write_bytes(data)
    assert load_ring(tmp_path).generation == PRIVATE


@pytest.mark.parametrize(
    "fields",
    [
        [7, []],
        [7, [KEY, KEY], 0, Stage.USED],
        [7, [KEY], 0, Stage.INSTALLED],
        [7, [KEY], 0, 9],
        [7, [[1, b"short"]]],
        [7, [[-1, bytes(32)]]],
        [GENERATION_MAX, [KEY]],
        [-1, [KEY]],
    ],
)
def test_a_ring_that_no_node_made_is_refused(fields: list[object]) -> None:
    assert isinstance(decode_keys(msgpack.packb([1, 7, [KEY], 0, Stage.RETIRED])), KeyRing)
    with pytest.raises(MalformedError):
        decode_keys(msgpack.packb([1, *fields]))


def test_a_parent_can_confirm_for_all_nodes() -> None:
    status = KeyStatus(version=RING.version, peers=(NodeName("n" * 63),) * NODES_MAX)
    assert decode_keys(encode_keys(status)) == status


def test_secrets_are_not_shown() -> None:
    assert "secret" not in repr(RING)
