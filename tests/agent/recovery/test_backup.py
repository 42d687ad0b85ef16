# SPDX-License-Identifier: LGPL-2.1-or-later
"""A backup is read as it was written, or refused with the reason."""

import pytest

from synod.agent.recovery.backup import Backup, decode_backup, encode_backup
from synod.base.codec import MalformedError
from synod.model.snapshot import encode_state
from synod.model.state import ClusterState


def backup_of(state: ClusterState) -> Backup:
    return Backup(created_usec=1, state=encode_state(state), authority_pem=b"a", authority_key_pem=None)


def test_every_changed_byte_and_every_truncation_is_detected() -> None:
    state = ClusterState(cluster="shop")
    data = encode_backup(backup_of(state))
    assert decode_backup(data) == (backup_of(state), state)
    for place, byte in enumerate(data):
        for damaged in (data[:place], data[:place] + bytes([byte ^ 1]) + data[place + 1 :]):
            with pytest.raises(MalformedError, match=r"not a Synod backup|damaged or incomplete"):
                decode_backup(damaged)


def test_a_backup_of_a_later_feature_level_is_refused() -> None:
    with pytest.raises(MalformedError, match=r"unknown version.*feature level 99"):
        decode_backup(encode_backup(backup_of(ClusterState(level=99))))
