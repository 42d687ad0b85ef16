# SPDX-License-Identifier: LGPL-2.1-or-later
"""The processor time of a whole node for a daemon-reload that changes nothing, while 200 units run."""

import time
from pathlib import Path
from typing import Final

from bench.footprint.figures import PLAIN, RELOAD_CPU, Figures
from bench.footprint.units import oneshots, start_all
from harness import usage
from harness.cluster import NODES, Cluster, boot, join_all
from harness.results import OURS

_UNITS: Final = 200
_HOLDER: Final = NODES[1]


def measure(figures: Figures, release: str, deb: Path, rounds: int) -> None:
    """Reload a member that holds the units, and a node without Synod, in turn."""
    with boot("bfr", release=release, deb=deb) as cluster, boot("bfs", 1, release=release) as alone:
        join_all(cluster, is_fast=False)
        start_all(cluster, oneshots(_UNITS, f"[X-Synod]\nNodes={_HOLDER}\n"), [_HOLDER])
        alone.write_units(plain := oneshots(_UNITS, ""), alone.members)
        alone.everywhere("systemctl", "start", *plain)
        for _ in range(rounds):
            figures.record(RELOAD_CPU, OURS, 1000 * _reload(cluster, _HOLDER))
            figures.record(RELOAD_CPU, PLAIN, 1000 * _reload(alone, alone.members[0]))


def _reload(cluster: Cluster, node: str) -> float:
    """Return the seconds until the node rests again, less what it uses in as long a time at rest."""
    meter = usage.Usage(cluster, node)
    usage.wait_for_rest(cluster, [node])
    begin, before = time.monotonic(), meter.cpu_sec()
    cluster.ok(node, "systemctl", "daemon-reload")
    usage.wait_for_rest(cluster, [node])
    span, after = time.monotonic() - begin, meter.cpu_sec()
    time.sleep(span)
    return (after - before) - (meter.cpu_sec() - after)
