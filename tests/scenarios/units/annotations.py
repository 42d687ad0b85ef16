# SPDX-License-Identifier: LGPL-2.1-or-later
"""Helpers for scenarios in which annotations change while units run."""

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import SEC, u

A, B, C = map(NodeName, "abc")


def annotate(world: CheckedWorld, one: UnitSpec, nodes: str = "abc") -> None:
    """Write an annotation and run daemon-reload, on one node after the other."""
    for name in nodes:
        world[name].reload({**world[name].specs, one.unit: one})
        world.run(SEC)


def runs(world: CheckedWorld, name: str, nodes: str = "abc") -> int:
    """Return how often a unit was started on these nodes."""
    return sum(world[node].services.runs(u(name)) for node in nodes)


def alarms(world: CheckedWorld, name: str) -> list[str]:
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    return [alarm.text for _, alarm in leader.agent.node.state.alarms if alarm.unit == u(name)]
