# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit that stopped with another unit returns when that unit starts, and on no other request."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import MoveTo, Request, StartUnits, StopUnits, TicketRequest
from synod.model.commands import TicketVerb
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import SEC, becomes, cluster, on, synodctl, systemctl, u, where

BOTH = pytest.mark.parametrize("instances", [1, None])
STOP = StopUnits(unit=u("db"), is_waiting=True)
MOVE = MoveTo(unit=u("db"), node=NodeName("a"))
GRANT, REVOKE = (TicketRequest(ticket="north", verb=TicketVerb(verb)) for verb in ("grant", "revoke"))


def running(*specs: UnitSpec) -> CheckedWorld:
    world = cluster(*specs)
    send(world, GRANT, *(StartUnits(unit=one.unit, is_waiting=True) for one in specs))
    return world


def send(world: CheckedWorld, *requests: Request) -> None:
    for request in requests:
        assert synodctl(world, "a", request).status == 0
        world.run(SEC)


def check_that_it_waits(world: CheckedWorld) -> None:
    world["c"].kill_agent()  # the next agent reconciles every unit
    world.run(2 * SEC)
    assert world["c"].services.runs(u("part")) == 1
    assert not where(world, "part")
    send(world, GRANT, StartUnits(unit=u("db"), is_waiting=True))
    becomes(world, lambda: where(world, "part") == "c", "it is back with db")


@BOTH
def test_not_with_a_move_after_a_stop(instances: int | None) -> None:
    world = running(on("db", "a", "b"), on("part", "c", instances=instances, part_of="db"))
    send(world, STOP, MOVE)
    check_that_it_waits(world)


@BOTH
def test_not_with_a_move_after_a_failure(instances: int | None) -> None:
    db = on("db", "a", failure_limit=0)
    world = running(db, on("part", "c", instances=instances, stop_propagated_from="db"))
    world["a"].services.crash(u("db"))
    world.run(SEC)
    send(world, MOVE)
    check_that_it_waits(world)


@BOTH
def test_not_with_a_second_stop(instances: int | None) -> None:
    web = on("web", "b", instances=None, requires="db", after="db")
    world = running(on("db", "a"), web, on("part", "c", instances=instances, part_of="web"))
    send(world, STOP, STOP)
    check_that_it_waits(world)


@pytest.mark.parametrize("by", ["synodctl", "systemctl"])
@BOTH
def test_not_with_the_loss_of_a_ticket(instances: int | None, by: str) -> None:
    db = on("db", "b", instances=None, tickets=("north",))
    world = running(db, on("part", "c", instances=instances, part_of="db"))
    if by == "synodctl":
        send(world, STOP)
    else:
        systemctl(world, "b", "stop", "db")
        world.run(SEC)
    send(world, REVOKE)
    check_that_it_waits(world)
