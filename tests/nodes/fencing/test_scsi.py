# SPDX-License-Identifier: LGPL-2.1-or-later
"""A pair that fences by SCSI reservations, with softdog and an iSCSI target."""

import re
from collections.abc import Iterator

import pytest

from harness import shared_disk
from harness.cluster import Cluster, clock
from harness.shared_disk import PAIR
from tests.nodes.fencing.disk_pair import *  # noqa: F403
from tests.nodes.fencing.disk_pair import REDIS, Bed, is_fenced_on_disk, serving
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(kernel=True, image="storage", in_order=True)]


@pytest.fixture(scope="module")
def bed(module_lab: Cluster) -> Iterator[Bed]:
    with serving(shared_disk.form_pair(module_lab, "scsi"), "scsi") as made:
        yield made


def test_the_disk_rejects_a_paused_node_that_nothing_resets(bed: Bed) -> None:
    """The lab's clocks count a pause, unlike those of many guests. So this node's watchdog only logs."""
    (first, node), pair = bed.roles(), bed.pair
    options = "/etc/modprobe.d/softdog-test.conf"
    pair.lab.write(node, options, "options softdog soft_noboot=1\n")
    pair.cut_power(node)
    bed.roles()
    pair.ok(node, "sh", "-ec", f"rm {options}; sync")
    pair.ok(first, "synodctl", "move", "--wait", REDIS, node)
    assert bed.roles() == (node, first)
    with bed.paused(node):
        bed.wait_served(first, clock())
        pair.lab.cut(node, first)
    assert is_fenced_on_disk(bed, node)
    written = pair.run(node, "redis-cli", "--no-auth-warning", "-a", "secret", "set", "stale", "1")
    assert written.stdout.strip() != "OK"
    refusal = "another node has fenced this one first"
    pair.ok(node, "sh", "-c", f"fencectl status {first} 2>&1 | grep -F '{refusal}'")
    pair.cut_power(node)
    bed.wait_served(first, clock())
    bed.roles()


def test_a_disk_that_has_lost_all_keys_resets_no_node(bed: Bed) -> None:
    """A target that restarts loses them, unless it supports APTPL."""
    (active, idle), pair, disk = bed.roles(), bed.pair, shared_disk.disk(bed.pair)

    def keys() -> list[str]:
        return sorted(re.findall(r"^\s+(0x\w+)$", pair.run(idle, "sg_persist", "-nk", disk).stdout, re.M))

    before = keys()
    clear = (
        f"for key in {' '.join(before)}; do sg_persist -n --out --clear --param-rk=$key {disk} && exit; done"
    )
    pair.ok(idle, "sh", "-c", clear)
    pair.wait(lambda: len(keys()) == len(PAIR) and {*keys()} <= {*before}, "both have their keys again")
    pair.stays(lambda: pair.on() == [*PAIR], "both nodes run", 5)
    bed.wait_served(active, clock())


def test_with_a_quorum_the_key_of_a_paused_node_is_gone_when_its_lease_ends(bed: Bed) -> None:
    (active, idle), pair = bed.roles(), bed.pair
    token = pair.ok(active, "synodctl", "token", "--role", "witness")
    pair.ok(shared_disk.ARRAY, "synodctl", "join", active, "--token", token)
    pair.wait(lambda: len(pair.status(idle)["voters"]) == 3 and pair.armed() == [active], "a lease is used")
    with bed.paused(active):
        since = clock()
        pair.wait(lambda: bed.has_disk(idle), f"{idle} has mounted the disk")
        keys = pair.ok(idle, "sg_persist", "--no-inquiry", "--read-keys", shared_disk.disk(pair))
        assert "1 registered reservation key" in keys
        bed.wait_served(idle, since)
