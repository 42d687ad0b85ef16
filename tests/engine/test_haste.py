# SPDX-License-Identifier: LGPL-2.1-or-later
"""A second command before the log has the first one: milliseconds later, or while there is no quorum."""

from dataclasses import replace
from typing import Final

import pytest
from scenario import MSEC, SEC, behave, cluster, on, row, said, systemctl, u, where

from synod.base.messages import MessageId
from synod.model.command import Desired
from synod.sim.world import Call, World

MOMENTS: Final = range(0, 16 * MSEC, MSEC // 2)
"""From a command until its unit has begun."""
PAUSES: Final = (100 * MSEC, SEC, 3 * SEC, 15 * SEC)
"""Without a quorum: before the node is missed, before and after its lease ends, after it counts as fenced."""


def pair(everywhere: str = "", *up: str) -> World:
    """Return a cluster in which web on c requires db on b; ``everywhere`` names one with Instances=all."""
    specs = on("db", "b"), on("web", "c", requires="db", after="db")
    world = cluster(*(replace(one, instances=None) if one.unit == u(everywhere) else one for one in specs))
    for name in up:
        systemctl(world, "b" if name == "db" else "c", "start", name)
    world.run(SEC)
    behave(world, "db", start_usec=100 * MSEC)
    return world


def say(world: World, *commands: tuple[str, int]) -> Call:
    """Type verbs for web on its node, each followed by a pause; return the last call."""
    calls = []
    for verb, pause in commands:
        calls.append(world.systemctl("c", verb, u("web")))
        world.run(pause)
    return calls[-1]


def cut_off(world: World) -> None:
    world.network.isolate(lambda name: name == "c", tuple(world.machines))


@pytest.mark.parametrize("everywhere", ["", "db"])
@pytest.mark.parametrize("up", [(), ("db",)])
def test_a_start_is_stopped_at_any_moment(everywhere: str, up: tuple[str, ...]) -> None:
    wrong = []
    for later_usec in MOMENTS:
        world = pair(everywhere, *up)
        say(world, ("start", later_usec), ("stop", SEC))
        if where(world, "web") or said(world["c"], MessageId.UNIT_STARTED, "web"):
            wrong.append(later_usec)
    assert not wrong


@pytest.mark.parametrize("pause", PAUSES)
@pytest.mark.parametrize("up", [(), ("db",)])
def test_a_start_is_stopped_without_a_quorum(up: tuple[str, ...], pause: int) -> None:
    world = pair("", *up)
    cut_off(world)
    say(world, ("start", pause), ("stop", pause))
    world.network.heal_all()
    world.run(5 * SEC)
    assert (row(world, "web").desired, world["c"].services.runs(u("web"))) == (Desired.STOPPED, 0)
