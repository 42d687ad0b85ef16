# SPDX-License-Identifier: LGPL-2.1-or-later
"""The time from a power loss until another node's kernel has all of 50 addresses.

Synod has three nodes and a fence device, and its addresses are exclusive units. keepalived has two nodes.
All settings are the defaults, except that neither moves addresses back, and that a fenced node stays off.
"""

import time
from pathlib import Path
from typing import Final

from bench.footprint.figures import ADDRESSES, KEEPALIVED, Figures
from bench.footprint.units import start_all
from harness import keepalived, peers, usage
from harness.cluster import NODES, Cluster, boot, join_all
from harness.results import OURS
from synod.lab import fence

ALL: Final = tuple(f"10.77.0.{number}" for number in range(100, 150))
_HOLDERS: Final = NODES[:2]
_CALM_SEC: Final = 5.0
"""Longer than keepalived listens for a master after a boot."""
_FAILOVER_SEC: Final = 120.0


def unit_files(section: str) -> dict[str, str]:
    """Return a drop-in with this section for the unit of each address."""
    return {f"synod-address@{address}-24.service.d/bench.conf": section for address in ALL}


def has_all(cluster: Cluster, node: str) -> bool:
    """Return whether the routing table of a node has all addresses. It costs the node no process."""
    words = Path(f"/proc/{cluster.lab.pid(node)}/net/fib_trie").read_text(encoding="ascii").split()
    return set(ALL) <= set(words)


def measure(figures: Figures, release: str, deb: Path, rounds: int) -> None:
    """Cut the power of the holder under each system, in turn."""
    peers.announce(release, keepalived.PACKAGES, "keepalived")
    with (
        boot("bfa", release=release, deb=deb) as ours,
        boot("bfk", len(_HOLDERS), release=release, packages=keepalived.PACKAGES) as theirs,
    ):
        fence.install(ours.lab, "Action=off")
        join_all(ours, is_fast=False)
        place = f"[X-Synod]\nNodes={' '.join(_HOLDERS)}\nPrefer={_HOLDERS[0]}:10\n"
        start_all(ours, unit_files(place), NODES)
        keepalived.start(theirs, [f"{address}/24" for address in ALL])
        for number in range(rounds):
            ours.repair()
            ours.wait_devices()
            usage.wait_for_rest(ours, NODES)
            figures.record(ADDRESSES, OURS, 1000 * _lose_power(ours))
            theirs.power_on(theirs.members)
            time.sleep(_CALM_SEC + keepalived.ADVERTISEMENT_SEC * number / rounds)
            figures.record(ADDRESSES, KEEPALIVED, 1000 * _lose_power(theirs))


def _lose_power(cluster: Cluster) -> float:
    cluster.wait(lambda: any(has_all(cluster, node) for node in _HOLDERS), "a node has all addresses")
    survivor, victim = sorted(_HOLDERS, key=lambda node: has_all(cluster, node))
    begin = time.monotonic()
    cluster.cut_power(victim)
    cluster.wait(
        lambda: has_all(cluster, survivor), f"{survivor} has all addresses", _FAILOVER_SEC, poll=0.02
    )
    return time.monotonic() - begin
