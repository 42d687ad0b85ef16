# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine's CPU time for a log entry, in a simulated cluster of three nodes.

The simulator drives the agent's engine, and only the time in its steps counts. Real nodes with thousands of
units would measure PID 1 instead.
"""

import gc
import time
from pathlib import Path
from typing import Final

from bench.footprint.figures import ATTRIBUTE_GROWTH, FEW_UNITS, Figures
from harness.results import OURS
from simtest.world import CheckedWorld
from synod.base.errors import SynodError
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.config.terms import parse_preference
from synod.engine.node import Node
from synod.engine.protocol.effects import Effect
from synod.engine.protocol.events import Event
from synod.engine.protocol.requests import AttributeRequest, Request, StartUnits
from synod.model.spec import UnitSpec

ENTRIES: Final = 200
GAP_USEC: Final = 20 * USEC_PER_MSEC
"""Between two entries. All of them then span several of the leader's periodic checks."""
REST_USEC: Final = 30 * USEC_PER_SEC
"""The time for the work that follows the founding of the cluster, such as the checksum of its state."""
RUNNING_MAX: Final = 100
"""The most units that are started. The simulated PID 1 is too slow for thousands."""
_HOLDER: Final = NodeName("b")


class _TimedNode(Node):
    cpu_sec = 0.0

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        begin = time.thread_time()
        effects = super().step(event, now)
        self.cpu_sec += time.thread_time() - begin
        return effects


def measure(figures: Figures, _release: str, _deb: Path, _rounds: int) -> None:
    """Record the mean of ENTRIES entries with 10 and with 5,000 units."""
    for system, seconds in zip((FEW_UNITS, OURS), attribute_cpu_sec(10, 5000), strict=True):
        figures.record(ATTRIBUTE_GROWTH, system, 1000 * seconds)


def attribute_cpu_sec(*sizes: int) -> list[float]:
    """Return the CPU seconds, of all nodes together, for an entry that sets an attribute of a node.

    There is a result for each of ``sizes``, which are numbers of units of at least 1. The clusters get their
    entries in turn, so that a change of the machine's speed affects all alike. One unit names the attribute
    in Prefer=, as the role of an OCF resource names its score, and all others name another attribute.
    Raises SynodError if a request fails.
    """
    worlds = list(map(_make_cluster, sizes))
    gc.collect()  # of the simulator's garbage, which would be charged to a step
    before = list(map(_cpu_sec, worlds))
    for number in range(ENTRIES):
        for world in worlds:
            _ask(world, AttributeRequest(node=_HOLDER, name="score", value=str(number + 1)))
            world.run(GAP_USEC)
    return [(_cpu_sec(world) - earlier) / ENTRIES for world, earlier in zip(worlds, before, strict=True)]


def _make_cluster(units: int) -> CheckedWorld:
    specs = [
        UnitSpec(
            unit=UnitName(f"u{number}.service"),
            prefer=(
                parse_preference(f"{_HOLDER}:1000"),
                parse_preference("@rack:1" if number else "@score:1"),
            ),
        )
        for number in range(units)
    ]
    world = CheckedWorld(0, "abc", specs, make_node=_TimedNode)
    world.observers, world.is_traced = (), False
    world.form()
    world.run(REST_USEC)
    for spec in specs[:RUNNING_MAX]:
        _ask(world, StartUnits(unit=spec.unit, is_waiting=True))
    _ask(world, AttributeRequest(node=_HOLDER, name="score", value="0"))  # the first builds the indexes
    world.run(REST_USEC)
    return world


def _ask(world: CheckedWorld, request: Request) -> None:
    call = world.wait(world.synodctl(_HOLDER, request))
    if call.status:
        raise SynodError(f"the simulated cluster has refused {call.text}: {call.answer}")


def _cpu_sec(world: CheckedWorld) -> float:
    return sum(machine.agent.node.cpu_sec for machine in world.machines.values())
