# SPDX-License-Identifier: LGPL-2.1-or-later
"""The tests that both methods of fencing through a disk must pass; test_sbd.py and test_scsi.py import them.

Redis keeps its data on an iSCSI disk, and a client outside the nodes records each acknowledged write. A node
that resets itself stays off, so the lab shows whether it is off before the other node mounts the disk.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import pairwise

import pytest

from harness import shared_disk
from harness.cluster import Cluster, clock
from harness.examples.document import for_lab
from harness.examples.pairs import EXAMPLES
from harness.examples.writer import Writer, writing
from harness.shared_disk import ARRAY, PAIR
from synod.base.exits import ExitStatus
from synod.lab import cgroup

SERVICE = "synod-fence-disk.service"
MOUNT, REDIS = "var-lib-redis.mount", "redis-server.service"
ADDRESS = for_lab("synod-address@192.0.2.110-24.service")
OUTAGE_SEC = 15
"""Three times the watchdog's timeout, and too short for the check of the mount to fail."""


@dataclass(frozen=True)
class Bed:
    pair: Cluster
    writer: Writer
    method: str

    def has_disk(self, node: str) -> bool:
        return self.pair.run(node, "sh", "-c", "ls /sys/fs/ext4 | grep -q ^sd").returncode == 0

    def roles(self) -> tuple[str, str]:
        """Repair the pair, and return the active and the idle node."""
        self.pair.lab.heal()
        self.pair.power_on(PAIR)
        shared_disk.wait_ready(self.pair)
        self.writer.next_write()
        (active,) = filter(self.has_disk, PAIR)
        return active, PAIR[active == PAIR[0]]

    @contextmanager
    def paused(self, node: str) -> Iterator[None]:
        group = self.pair.lab.machine(node).group
        cgroup.freeze(group, is_frozen=True)
        try:
            yield
        finally:
            cgroup.freeze(group, is_frozen=False)

    def wait_reset(self, node: str, other: str) -> None:
        """Wait until a node has reset itself, and require that the other has not taken over before."""

        def is_off() -> bool:
            is_mounted, is_on = self.has_disk(other), self.pair.lab.is_on(node)
            assert not (is_mounted and is_on), f"{other} has mounted the disk while {node} runs"
            return not is_on

        print(f"{self.method}: reset after {self.pair.wait(is_off, f'{node} is reset', poll=0.3):.1f} s")

    def wait_served(self, node: str, since: int) -> None:
        """Wait until a node serves the client, and require that it has all acknowledged writes."""
        self.pair.wait(lambda: self.has_disk(node), f"{node} has mounted the disk", poll=0.5)
        self.writer.next_write()
        times = [since, *(write.end for write in self.writer.writes(since))]
        print(f"{self.method}: longest pause {max(b - a for a, b in pairwise(times)) / 1e6:.1f} s")
        assert self.writer.lost() == []


@contextmanager
def serving(pair: Cluster, method: str) -> Iterator[Bed]:
    recipe, disk = EXAMPLES / "iscsi-lvm", shared_disk.disk(pair)
    pair.ok("node1", "sh", "-ec", f"mkfs.ext4 -q -E root_owner=$(id -u redis):$(id -g redis) {disk}")
    settings = re.sub(r"(?m)^include .*", "requirepass secret", (recipe / "durable.conf").read_text())
    pair.everywhere("sh", "-ec", "cat >>/etc/redis/redis.conf", stdin=settings)
    files = {for_lab(str(path.relative_to(recipe))): path for path in recipe.glob("*.d/*.conf")}
    units = {name: path.read_text() for name, path in files.items() if name.startswith((REDIS, ADDRESS))}
    units[MOUNT] = f"[Mount]\nWhat={disk}\nWhere=/var/lib/redis\n[X-Synod]\nOnStopFailure=fence\n"
    pair.write_units(units, PAIR)
    for unit in (MOUNT, REDIS, ADDRESS):
        pair.wait(lambda unit=unit: len(pair.show(unit, "node1").get("reports", ())) >= len(PAIR), unit)
    pair.ok("node1", "synodctl", "start", "--wait", ADDRESS)
    with writing(pair, for_lab("redis://:secret@192.0.2.110")) as writer:
        yield Bed(pair, writer, method)


def is_fenced_on_disk(bed: Bed, node: str) -> bool:
    """Ask the disk, from the node itself."""
    disks = (shared_disk.disk(bed.pair, lun) for lun in (shared_disk.DATA_LUN, shared_disk.SBD_LUN))
    bed.pair.ok(node, "udevadm", "wait", "--timeout=50", *disks)
    if bed.method == "sbd":
        listed = bed.pair.ok(node, "sbd", "-d", shared_disk.disk(bed.pair, shared_disk.SBD_LUN), "list")
        return f"\t{node}\treset\t" in listed
    # Writes the unused first sector of the file system.
    argv = ("dd", "if=/dev/zero", f"of={shared_disk.disk(bed.pair)}", "oflag=direct", "count=1")
    if bed.pair.run(node, *argv).returncode == 0:
        return False

    def is_rejected() -> bool:
        """The first writes after a pause may fail for other reasons, and the kernel limits its messages."""
        assert bed.pair.run(node, *argv).returncode != 0
        return bool(re.search(r"reservation conflict error, dev \w+, sector 0 ", bed.pair.ok(node, "dmesg")))

    bed.pair.wait(is_rejected, f"the disk rejects {node}", 30, poll=1)
    return True


@pytest.mark.core
def test_the_other_node_takes_over_after_a_power_loss(bed: Bed) -> None:
    active, idle = bed.roles()
    since = clock()
    bed.pair.cut_power(active)
    bed.wait_served(idle, since)


def test_the_active_node_survives_a_partition_and_the_other_stays_fenced_until_it_is_back(bed: Bed) -> None:
    (active, idle), pair = bed.roles(), bed.pair
    invocation, since = pair.invocation(active, REDIS), clock()
    pair.lab.cut(active, idle)
    pair.wait(lambda: not pair.lab.is_on(idle), f"{idle} is reset")
    pair.power_on([idle])
    pair.wait(lambda: pair.is_quorate(active), f"{active} continues alone")
    pair.wait(lambda: pair.ask(idle, "list-nodes")[0] == 0, f"the agent of {idle} runs")
    assert pair.property(idle, SERVICE, "ActiveState") == "active"
    assert is_fenced_on_disk(bed, idle)
    bed.wait_served(active, since)
    assert bed.roles() == (active, idle)
    assert not is_fenced_on_disk(bed, idle)
    assert pair.invocation(active, REDIS) == invocation


def test_a_node_that_still_serves_is_reset_before_the_takeover(bed: Bed) -> None:
    active, idle = bed.roles()
    since = clock()
    # It cannot fence, so it loses despite its head start.
    bed.pair.ok(
        active, "systemctl", "stop", *(f"synod-fenced.{kind}" for kind in ("path", "socket", "service"))
    )
    bed.pair.lab.cut(active, idle)
    bed.wait_reset(active, idle)
    bed.wait_served(idle, since)


def test_a_paused_node_is_taken_over_and_resets_itself_when_it_continues(bed: Bed) -> None:
    active, idle = bed.roles()
    with bed.paused(active):
        bed.wait_served(idle, clock())
    seconds = bed.pair.wait(lambda: not bed.pair.lab.is_on(active), f"{active} is reset")
    print(f"{bed.method}: reset {seconds:.1f} s after the pause")
    bed.wait_served(idle, clock())


def test_a_node_without_disk_and_partner_is_reset_before_the_takeover(bed: Bed) -> None:
    active, idle = bed.roles()
    since = clock()
    bed.pair.lab.cut(active, ARRAY)
    bed.pair.lab.cut(active, idle)
    bed.wait_reset(active, idle)
    bed.wait_served(idle, since)


def test_a_pause_outlasts_the_loss_of_disk_and_partner(bed: Bed) -> None:
    (active, idle), pair = bed.roles(), bed.pair
    invocation = pair.invocation(active, REDIS)
    pair.ok(active, "synodctl", "pause")
    for one, other in (active, ARRAY), (idle, ARRAY), (active, idle):
        pair.lab.cut(one, other)
    pair.stays(lambda: pair.on() == [*PAIR], "both nodes run", OUTAGE_SEC)
    pair.lab.heal()
    pair.wait(lambda: pair.run(active, "synodctl", "resume").returncode == 0, "the cluster resumes")
    bed.wait_served(active, clock())
    assert pair.invocation(active, REDIS) == invocation


def test_the_loss_of_the_disks_alone_resets_no_node(bed: Bed) -> None:
    (active, idle), pair = bed.roles(), bed.pair
    invocation = pair.invocation(active, REDIS)
    for node in PAIR:
        pair.lab.cut(node, ARRAY)
    pair.stays(lambda: pair.on() == [*PAIR], "both nodes run", OUTAGE_SEC)
    assert "cannot read its fence disk" in pair.run(active, "synodctl", "is-healthy").stdout
    pair.lab.heal()
    bed.wait_served(active, clock())
    pair.wait(
        lambda: "cannot read its" not in pair.run(active, "synodctl", "is-healthy").stdout, "no warning"
    )
    assert pair.invocation(active, REDIS) == invocation
    pair.lab.cut(active, idle)
    pair.wait(lambda: not pair.lab.is_on(idle), "the disk fences again")
    assert pair.on() == [active]


def test_a_node_that_cannot_read_the_disk_is_not_reported_as_fenced(bed: Bed) -> None:
    (active, idle), pair = bed.roles(), bed.pair
    pair.lab.cut(idle, ARRAY)
    done = pair.run(active, "synodctl", "fence", idle, "--force", "--yes")
    assert (done.returncode, pair.lab.is_on(idle)) == (ExitStatus.OUTCOME_UNKNOWN, True), done.stderr
    pair.lab.heal()
    pair.wait(lambda: not pair.lab.is_on(idle), f"{idle} reads the disk, and is reset")
    bed.wait_served(active, clock())


def test_a_node_cannot_stop_watching_without_a_reset(bed: Bed) -> None:
    (active, idle), pair = bed.roles(), bed.pair
    assert pair.systemctl(idle, "stop", SERVICE) != 0
    pair.ok(idle, "kill", pair.property(idle, SERVICE, "MainPID"))
    pair.wait(lambda: not pair.lab.is_on(idle), f"{idle} is reset")
    assert pair.on() == [active]


def test_a_shutdown_disarms_and_a_boot_that_does_not_watch_gives_no_proof(bed: Bed) -> None:
    (active, idle), pair = bed.roles(), bed.pair
    pair.ok(idle, "systemctl", "disable", SERVICE)
    pair.run(idle, "systemctl", "poweroff", "--no-block")
    pair.wait(lambda: not pair.lab.is_on(idle), f"{idle} is off")
    console = (pair.lab.machine(idle).disk / "console.log").read_text(errors="replace")
    last_boot = console.rpartition("Linux version")[2]
    assert "reboot: Power down" in last_boot or "reboot: System halted" in last_boot, last_boot[-2000:]
    assert "watchdog did not stop" not in last_boot
    pair.power_on([idle])
    pair.settle()
    done = pair.run(active, "synodctl", "fence", idle, "--force", "--yes")
    assert (done.returncode != 0, pair.lab.is_on(idle)) == (True, True), done.stdout
    hint = f"'{idle}' does not watch these disks; run there: systemctl enable --now {SERVICE}"
    assert hint in pair.journal(active, "-u", "synod-fenced.service")
    pair.ok(idle, "systemctl", "enable", "--now", SERVICE)
    pair.ok(idle, "sync")
    bed.roles()
    print(pair.ok(active, "synodctl", "fence", idle, "--force", "--yes"))
    assert not pair.lab.is_on(idle)
