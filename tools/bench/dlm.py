# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-dlm``: how long a GFS2 waits for a node that has lost its power.

Synod and corosync run on the same three nodes, one after the other, with their default timeouts and the
lab's power switch. Prints a table and, as the last line, one JSON object, whose ratio is above 1 where Synod
is faster.
"""

import argparse
import os
import sys
import time
from collections.abc import Callable
from typing import Final

from harness import command, packages, peers
from harness.cluster import NODES, Cluster, boot, clock, join_all
from harness.results import OURS, Comparison, Measure, last_line
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC
from synod.lab import fence
from synod.lab.kernel import SHARED_DISKS

PEER: Final = "corosync"
RECOVERY: Final = Measure(name="recovery", text="from power loss to a write", unit="s", goal=">= 1.5")

_WAIT_SEC: Final = 180.0
_POST_JOIN_DELAY_SEC: Final = 30
"""dlm_controld fences no node for so long after a join (dlm.conf(5)). That would count against it."""
_DISK: Final = SHARED_DISKS[0]
_HOLD: Final = (
    "exec 9>>/mnt/file; flock 9; echo held >&9; sync /mnt/file; touch /run/held; exec sleep infinity"
)
_WRITE: Final = "exec 9>>/mnt/file; flock 9; echo taken >&9; sync /mnt/file"


class Figures(Comparison):
    """The results."""

    title = "Recovery of GFS2"
    measures = (RECOVERY,)
    systems = (OURS, PEER)
    baseline = PEER
    compared = (OURS,)
    show = staticmethod("{:.2f}".format)

    def ratio(self, measure: Measure, system: str = "") -> float | None:
        """Return corosync's time divided by Synod's."""
        ratio = super().ratio(measure, system)
        return ratio and 1 / ratio


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser("bench-dlm", "How fast GFS2 recovers.", "bench", release=peers.RELEASE)
    parser.add_argument("--rounds", type=command.positive, default=3, help="power losses (default: 3)")
    return command.run(parser, _measure)


def _measure(options: argparse.Namespace) -> int:
    figures, deb = Figures(), options.deb.with_name(options.deb.name.replace("synod_", "synod-dlm_"))
    image = {
        "release": options.release,
        "deb": deb,
        "packages": packages.GFS2,
        "setup": packages.only_daemons(),
    }
    peers.announce(options.release, packages.GFS2, PEER, "dlm-controld")
    with boot(f"dlm{os.getpid()}", kernel=True, **image) as cluster:
        cluster.wait_sec = _WAIT_SEC
        cluster.pretend_physical()
        cluster.ok("node1", "mkfs.gfs2", "-O", "-t", "test:bench", "-j", str(len(NODES)), _DISK)
        for system, set_up in (PEER, _set_up_corosync), (OURS, _set_up_synod):
            prepare = set_up(cluster)
            cluster.everywhere("sync")
            for number in range(options.rounds):
                prepare()
                seconds = _recover(cluster, NODES[number % len(NODES)], NODES[(number + 1) % len(NODES)])
                figures.add(RECOVERY, system, seconds)
                print(f"round {number + 1} of {options.rounds}: {system} {seconds:.2f} s", flush=True)
                cluster.power_on()
            for node in NODES:
                cluster.cut_power(node)
            cluster.power_on(NODES if system == PEER else ())
    print("", *figures.table(), sep="\n")
    print(last_line("dlm", figures.flat("{}_{}", 3), figures.ratios(figures.measures, 2)), flush=True)
    return 0


def _recover(cluster: Cluster, victim: str, survivor: str) -> float:
    for node in NODES:
        cluster.ok(node, "sh", "-c", f"mountpoint -q /mnt || mount {_DISK} /mnt", timeout=_WAIT_SEC)
    cluster.ok(victim, "systemd-run", "sh", "-ec", _HOLD)
    cluster.wait(lambda: not cluster.run(victim, "test", "-e", "/run/held").returncode, "the lock is held")
    writer = cluster.begin(survivor, "sh", "-ec", _WRITE)
    cluster.stays(lambda: writer.poll() is None, "the survivor waits for the lock", 2)
    begin = clock()
    cluster.cut_power(victim)
    status, output = cluster.finish(writer, _WAIT_SEC)
    if status:
        raise SynodError(f"the write on {survivor} has failed: {output}")
    return (clock() - begin) / USEC_PER_SEC


def _set_up_synod(cluster: Cluster) -> Callable[[], None]:
    """Return what has to be done after each boot."""
    join_all(cluster, is_fast=False)
    fence.install(cluster.lab, "Action=off")

    def prepare() -> None:
        cluster.settle()
        cluster.wait_devices()
        cluster.everywhere("systemctl", "start", "synod-dlm.service")

    return prepare


def _set_up_corosync(cluster: Cluster) -> Callable[[], None]:
    """dlm_controld runs the fence agent itself, so Pacemaker adds no delay; see dlm.conf(5)."""
    switch, numbered = fence.start(cluster.lab.name), list(enumerate(NODES, 1))
    nodes = "".join(
        f"node {{\nname: {node}\nnodeid: {number}\nring0_addr: {cluster.lab.state.address(node)}\n}}\n"
        for number, node in numbered
    )
    corosync = "totem {\nversion: 2\ncluster_name: test\n}\nquorum {\nprovider: corosync_votequorum\n}\n"
    device = f"ip={switch.address} ipport={switch.port} password={switch.token} action=off"
    plugs = "".join(f"connect lab node={number} plug={node}\n" for number, node in numbered)
    for node in NODES:
        cluster.lab.write(node, "/etc/corosync/corosync.conf", f"{corosync}nodelist {{\n{nodes}}}\n")
        cluster.lab.write(
            node, "/etc/dlm/dlm.conf", f"device lab /usr/sbin/fence_synod_lab {device}\n{plugs}"
        )

    def sees_all(node: str) -> bool:
        members = cluster.run(node, "corosync-quorumtool", "-l").stdout
        return all(name in members for name in NODES)

    def prepare() -> None:
        cluster.everywhere("systemctl", "start", "corosync.service")
        cluster.wait(lambda: all(map(sees_all, NODES)), "corosync has all members", poll=0.5)
        cluster.everywhere("systemctl", "start", "dlm.service")
        time.sleep(_POST_JOIN_DELAY_SEC)

    return prepare


if __name__ == "__main__":
    sys.exit(main())
