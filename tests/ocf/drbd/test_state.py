# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the output of drbdsetup 9.22 for DRBD 8.4.11 proves about the peer's copy."""

import pytest

from synod.base.ocf import Mark
from synod.ocf.drbd.state import parse_events

EVENTS = """exists resource name:r0 role:{} suspended:no
exists connection name:r0 peer-node-id:0 conn-name:peer connection:{} role:Secondary
exists device name:r0 volume:0 minor:0 disk:UpToDate
exists peer-device name:r0 conn-name:peer volume:0 replication:Established peer-disk:UpToDate
exists device name:r0 volume:1 minor:1 disk:{}
exists peer-device name:r0 conn-name:peer volume:1 replication:Established peer-disk:{} resync-suspended:no
exists -
"""


@pytest.mark.parametrize(
    ("states", "proof"),
    [
        ("Primary Connected UpToDate UpToDate", Mark.CURRENT),
        ("Secondary Connected UpToDate UpToDate", Mark.CURRENT),
        ("Primary Connected UpToDate Inconsistent", Mark.STALE),
        ("Secondary Connected UpToDate Diskless", Mark.STALE),
        ("Primary Connecting UpToDate DUnknown", Mark.STALE),
        ("Primary NetworkFailure UpToDate UpToDate", Mark.STALE),
        ("Secondary Connecting UpToDate DUnknown", None),
        ("Secondary Connected UpToDate Consistent", None),
        ("Secondary Connected Inconsistent UpToDate", None),
        ("Primary Connected Diskless Diskless", None),
    ],
)
def test_every_volume_counts(states, proof):
    assert parse_events(EVENTS.format(*states.split())).proof is proof


def test_a_resource_that_is_down_proves_nothing():
    assert parse_events("exists -\n").proof is None


@pytest.mark.parametrize(
    ("reason", "is_frozen"), [("fencing", True), ("user", False), ("user,fencing", False)]
)
def test_io_that_an_administrator_has_suspended_is_not_resumed(reason, is_frozen):
    assert parse_events(f"exists resource name:r0 role:Primary suspended:{reason}\n").is_frozen is is_frozen
