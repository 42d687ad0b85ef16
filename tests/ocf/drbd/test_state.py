# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the output of drbdsetup 9.22 for DRBD 8.4.11 proves about the two copies."""

from dataclasses import replace

import pytest

from synod.base.ocf import Mark
from synod.ocf.drbd.state import is_ahead, parse_events

EVENTS = """exists resource name:r0 role:{} suspended:no
exists connection name:r0 peer-node-id:0 conn-name:peer connection:{} role:Secondary
exists device name:r0 volume:0 minor:0 disk:UpToDate
exists peer-device name:r0 conn-name:peer volume:0 replication:Established peer-disk:UpToDate
exists device name:r0 volume:1 minor:7 disk:{}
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
        ("Primary Connected Diskless UpToDate", Mark.CURRENT),
        ("Secondary Connected Inconsistent Inconsistent", None),
        ("Primary Connected Diskless Diskless", None),
    ],
)
def test_every_volume_counts(states, proof):
    assert parse_events(EVENTS.format(*states.split())).proof is proof


@pytest.mark.parametrize(
    ("disk", "ahead", "is_complete", "is_unconfirmed"),
    [
        ("UpToDate", (), True, False),
        ("Consistent", (), False, True),
        ("Consistent", ("0",), False, True),
        ("Consistent", ("1",), True, False),
        ("Diskless", (), False, False),
    ],
)
def test_each_volume_must_show_that_it_has_all_writes(disk, ahead, is_complete, is_unconfirmed):
    state = replace(parse_events(EVENTS.format("Secondary", "Connecting", disk, "DUnknown")), ahead=ahead)
    assert (state.is_complete, state.is_unconfirmed) == (is_complete, is_unconfirmed)


@pytest.mark.parametrize(("bitmap", "expected"), [("0000000000000000", False), ("0C5E0A7B00D1F230", True)])
def test_a_bitmap_uuid_means_that_the_disk_is_ahead(bitmap, expected):
    assert (
        is_ahead(f"9A1B44C07E0F3D52:{bitmap}:0000000000000004:0000000000000000:1:1:0:0:0:0:0\n") is expected
    )


def test_a_resource_that_is_down_proves_nothing():
    assert parse_events("exists -\n").proof is None


@pytest.mark.parametrize(
    ("reasons", "is_frozen", "may_resume"),
    [
        ("no", False, False),
        ("fencing", True, True),
        ("user", False, False),
        ("user,fencing", True, False),
        ("no-data,fencing", True, False),
    ],
)
def test_io_is_resumed_only_if_it_waits_for_nothing_but_the_handler(reasons, is_frozen, may_resume):
    state = parse_events(f"exists resource name:r0 role:Primary suspended:{reasons}\n")
    assert (state.is_frozen, state.may_resume) == (is_frozen, may_resume)
