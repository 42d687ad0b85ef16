# SPDX-License-Identifier: LGPL-2.1-or-later
"""Installs and starts many units at once."""

from collections.abc import Mapping, Sequence
from typing import Final

from harness import usage
from harness.cluster import Cluster

ONESHOT: Final = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
_START_SEC: Final = 600.0


def oneshots(count: int, section: str) -> dict[str, str]:
    """Return the files of units that do nothing, each with this section."""
    return {f"unit{number}.service": ONESHOT + section for number in range(count)}


def start_all(cluster: Cluster, files: Mapping[str, str], nodes: Sequence[str]) -> None:
    """Install annotated units or their drop-ins on these nodes, start them, and wait until all is idle."""
    units = [name.partition(".d/")[0] for name in files]
    # The target makes all instances of templates known at once, which an old release needs.
    cluster.write_units({**files, "list.target": f"[X-Synod]\nWants={' '.join(units)}\n"}, nodes)
    cluster.wait(
        lambda: set(units) <= cluster.rows(nodes[0]).keys(), "the units are known", _START_SEC, poll=2
    )
    usage.wait_for_rest(cluster, nodes)
    cluster.ok(nodes[0], "systemctl", "start", *units, timeout=_START_SEC)
    usage.wait_for_rest(cluster, nodes)


def count_active(cluster: Cluster, node: str) -> int:
    """Return how many of the ``oneshots`` PID 1 has started on a node. It costs the node no process."""
    return len(list(cluster.path(node, "/run/systemd/units").glob("invocation:unit*.service")))
