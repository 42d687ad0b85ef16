# SPDX-License-Identifier: LGPL-2.1-or-later
"""A pair that fences through sbd, with softdog and an iSCSI target."""

from collections.abc import Iterator

import pytest

from harness import shared_disk
from harness.cluster import Cluster
from synod.lab.kernel import SHARED_DISKS
from tests.nodes.fencing.disk_pair import *  # noqa: F403
from tests.nodes.fencing.disk_pair import Bed, serving
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(kernel=True, image="storage", in_order=True)]


@pytest.fixture(scope="module")
def bed(module_lab: Cluster) -> Iterator[Bed]:
    with serving(shared_disk.form_pair(module_lab, "sbd"), "sbd") as made:
        yield made


def test_a_disk_is_refused_with_the_command_that_corrects_it(bed: Bed) -> None:
    (node, _), pair = bed.roles(), bed.pair
    disk, file = SHARED_DISKS[0], "/etc/synod/fence.d/spare.fence"
    text = f"[Device]\nAgent=fence_synod_sbd\nNodes=spare\n[Options]\ndevices={disk}\n"

    def advice() -> str:
        done = pair.run(node, "fencectl", "verify")
        assert done.returncode != 0
        return done.stdout + done.stderr

    pair.ok(node, "sh", "-ec", f"umask 077; cat >{file}", stdin=text)
    try:
        assert f"has no sbd header; if the disk is unused, run: sbd -d {disk} create" in advice()
        pair.ok(node, "sbd", "-d", disk, "-1", "8", "-4", "9", "create")
        assert f"run: sbd -d {disk} -1 8 -4 16 create" in advice()
        pair.ok(node, "sbd", "-d", disk, "-1", "8", "-4", "16", "create")
        assert "set TimeoutSec=21 or more" in advice()
    finally:
        pair.ok(node, "rm", file)
