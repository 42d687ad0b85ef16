# SPDX-License-Identifier: LGPL-2.1-or-later
"""Exclusive units wait until their node is unfenced (docs/safety.md, 3.20)."""

import pytest

from synod.engine.protocol.events import UnfencingChecked
from tests.scenarios.helpers import SEC, becomes, cluster, on, systemctl, where


@pytest.mark.parametrize("nodes", ["abc", "ab"])
def test_a_unit_starts_only_after_its_node_is_unfenced(nodes: str) -> None:
    world = cluster(on("db", "b"), nodes=nodes)
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    machine = world["b"]
    machine.power_cut()
    world.run(20 * SEC)
    machine.power_on()
    world.run_until(lambda: machine.agent is not None, "the agent runs", 30 * SEC)
    assert machine.agent is not None
    machine.agent.step(UnfencingChecked(is_pending=True))
    world.run(20 * SEC)
    assert not where(world, "db")
    machine.agent.step(UnfencingChecked(is_pending=False))
    becomes(world, lambda: where(world, "db") == "b", "db runs")
