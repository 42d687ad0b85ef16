# SPDX-License-Identifier: LGPL-2.1-or-later
"""Installs, starts and stops the benchmark's units: on a cluster of three nodes, and on a fourth by itself.

The fourth node has the same package, with the agent disabled.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from bench.ordering.shapes import Shape, Unit
from harness.cluster import NODES, Cluster, join_all
from harness.results import OURS

ALONE: Final = "node4"
"""The node that belongs to no cluster."""

_STARTER: Final = Path(__file__).with_name("starter.py").read_text(encoding="utf-8")


def set_up(cluster: Cluster, units: Sequence[Unit]) -> None:
    """Form the cluster, and install the units on its members."""
    join_all(cluster)
    cluster.place({unit.name: unit.annotated() for unit in units})


def set_up_alone(cluster: Cluster, units: Sequence[Unit]) -> None:
    """Install the units on the fourth node."""
    cluster.ok(ALONE, "systemctl", "disable", "--now", "synod.service", "synod.target")
    cluster.write_units({unit.name: unit.alone() for unit in units}, [ALONE])


def start(cluster: Cluster, system: str, unit: Unit) -> float:
    """Start a unit on its node; return the seconds that systemctl took."""
    return float(cluster.ok(_node(system, unit), "/usr/bin/python3", "-ISc", _STARTER, unit.name))


def stop(cluster: Cluster, system: str, shape: Shape) -> None:
    """Stop the units that a start of this shape has to start, and wait until all are released.

    Each unit gets its own stop request: a unit that only stopped with its provider would start with it.
    """
    if system != OURS or not shape.last.is_exclusive:
        cluster.ok(_node(system, shape.last), "systemctl", "stop", *shape.down)
        return
    for unit in shape.down:
        cluster.request(NODES[0], "stop", unit=unit)

    def are_stopped() -> bool:
        rows = [row for row in cluster.request(NODES[0], "list-units") if row["unit"] in shape.down]
        return not any(row["desired"] == "started" or row["placed_on"] for row in rows)

    cluster.wait(are_stopped, "all units are stopped", poll=0.1)


def _node(system: str, unit: Unit) -> str:
    return unit.node if system == OURS else ALONE
