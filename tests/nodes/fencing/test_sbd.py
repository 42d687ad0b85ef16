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


def test_a_reboot_that_may_leave_units_running_ends_in_a_reset(bed: Bed) -> None:
    """PID 1 would take a watchdog that was closed, and give it ten minutes."""
    (_, idle), pair = bed.roles(), bed.pair
    hook = "/usr/lib/systemd/system-shutdown/slow"
    pair.ok(idle, "install", "-D", "/dev/stdin", hook, stdin="#!/bin/sh\nsleep 60\n")
    # The agent cannot remove a directory, so the record stays as after a failed stop.
    pair.ok(idle, "sh", "-ec", "cd /run/synod; rm may-run-units; mkdir may-run-units")
    pair.run(idle, "systemctl", "reboot", "--no-block")
    pair.wait(lambda: not pair.lab.is_on(idle), f"{idle} is reset")
    console = (pair.lab.machine(idle).disk / "console.log").read_text(errors="replace")
    last_boot = console.rpartition("Linux version")[2]
    assert "softdog: Initiating system reboot" in last_boot, last_boot[-2000:]
    assert "watchdog did not stop" not in last_boot
    bed.roles()
    pair.ok(idle, "sh", "-c", f"rm -f {hook}; sync")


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
