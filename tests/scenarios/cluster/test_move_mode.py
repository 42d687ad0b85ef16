# SPDX-License-Identifier: LGPL-2.1-or-later
"""MoveMode=start-first: a planned move starts a unit on its new node before it stops on the old one."""

from collections.abc import Callable

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.effects import Effect, WriteGrant
from synod.engine.protocol.events import Event
from synod.engine.protocol.requests import Drain, MoveTo, PauseAll, StopUnits, TicketRequest
from synod.model.commands import TicketVerb
from synod.sim.machine.agent import Agent
from synod.sim.machine.unit_files import GRANT
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def running(**keys: object) -> CheckedWorld:
    """A cluster in which db runs on a, and web needs it."""
    db = spec("db", prefer="a:100", starts_first=True, **keys)
    world = cluster(db, on("web", "c", binds_to="db", after="db"))
    world.run(3 * SEC)
    synodctl(world, "c", TicketRequest(ticket="north", verb=TicketVerb.GRANT))
    assert systemctl(world, "b", "start", "web").status == 0
    assert where(world, "db") == "a"
    behave(world, "db", start_usec=2 * SEC, stop_usec=1 * SEC)
    world.run(SEC)  # the log knows that it is up
    return world


def move(world: CheckedWorld, node: str = "b") -> None:
    synodctl(world, "c", MoveTo(unit=u("db"), node=NodeName(node)))


def drain(world: CheckedWorld) -> None:
    synodctl(world, "c", Drain(node=NodeName("a"), is_drained=True))


@pytest.mark.parametrize("word", [move, drain], ids=lambda word: word.__name__)
def test_it_is_never_down_and_nobody_notices(word: Callable[[CheckedWorld], None]) -> None:
    world = running()
    order = Order(world)
    word(world)
    world.run_until(lambda: len(where(world, "db")) == 2, "it runs on both")
    becomes(world, lambda: where(world, "db") in ("b", "c"), "it has moved")
    home = where(world, "db")
    steps = [line for line in order.lines if line.startswith("db ")]
    assert steps.index(f"db active {home}") < steps.index("db deactivating a")
    assert not [line for line in order.lines if line.startswith("web ")], "what needs it runs on"
    world.run(SEC)
    (grant,) = row(world, "db").grants.values()
    assert grant.relieves is None
    assert GRANT + u("db") not in world["a"].run


@pytest.mark.parametrize("word", [move, drain], ids=lambda word: word.__name__)
def test_it_stays_where_it_is_while_it_does_not_start_elsewhere(
    word: Callable[[CheckedWorld], None],
) -> None:
    world = running(failure_limit=2)
    for node in "bc":
        behave(world, "db", node, failures=9)
    word(world)
    world.run(60 * SEC)
    assert where(world, "db") == "a"
    assert len(row(world, "db").grants) == 1


@pytest.mark.parametrize("exits_early", [False, True])
def test_an_unmanaged_unit_completes_its_move_and_can_move_again(exits_early: bool) -> None:
    world = running(is_managed=False)
    for source, target in ("ab", "bc"):
        move(world, target)
        world.run(SEC)
        if exits_early:
            world[source].services.finish(u("db"))
        world.run(10 * SEC)
        assert where(world, "db") == target


def test_a_pause_does_not_leave_both_instances_running() -> None:
    world = running()
    move(world)
    world.run(SEC)
    assert synodctl(world, "c", PauseAll(is_paused=True)).status == 0
    assert row(world, "db").staying_on == ["a", "b"]
    world.run(10 * SEC)
    assert where(world, "db") == "b"


def test_a_stop_in_between_stops_both() -> None:
    world = running()
    move(world)
    world.run(SEC)
    assert len(row(world, "db").grants) == 2
    synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=True))
    world.run(3 * SEC)
    assert where(world, "db") == ""
    assert not row(world, "db").grants


def test_a_ticket_that_is_revoked_in_between_stops_both_at_once() -> None:
    world = running(tickets=("north",))
    move(world)
    world.run(SEC)
    synodctl(world, "c", TicketRequest(ticket="north", verb=TicketVerb.REVOKE))
    world.run(10 * MSEC)
    assert [grant.is_revoked for grant in row(world, "db").grants.values()] == [True, True]


@pytest.mark.parametrize("victim", ["a", "b"])
def test_a_node_that_breaks_down_in_between(victim: str) -> None:
    world = running()
    move(world)
    world.run(SEC)
    world[victim].power_cut()
    becomes(world, lambda: where(world, "db") == ("b" if victim == "a" else "a"), "one is left")
    world.run(20 * SEC)
    assert len(where(world, "db")) == 1


def test_a_later_start_does_not_look_for_the_old_node() -> None:
    """$SYNOD_SOURCE is for the move: after a crash there is nothing to be fetched."""
    world, told = running(), []
    inner = world["b"].step

    def step(agent: Agent, event: Event) -> tuple[Effect, ...]:
        effects = inner(agent, event)
        told.extend(one.source for one in effects if isinstance(one, WriteGrant) and one.unit == u("db"))
        return effects

    world["b"].step = step  # type: ignore[method-assign]
    move(world)
    becomes(world, lambda: where(world, "db") == "b", "it has moved")
    world.run(SEC)
    assert told == ["a", ""]


def test_a_unit_that_runs_elsewhere_waits_for_no_node_that_is_shut_down() -> None:
    world = running(shutdown_wait_usec=None)
    move(world)
    world.run(SEC)  # it is starting on b
    world["a"].shut_down(is_reboot=False)
    becomes(world, lambda: where(world, "db") == "b", "one is left")
    assert row(world, "db").awaited is None


def test_several_instances_move_one_by_one() -> None:
    world = cluster(spec("db", instances=2, starts_first=True), nodes="abcd")
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "db").status == 0
    becomes(world, lambda: len(where(world, "db")) == 2, "both run")
    for node in where(world, "db"):
        synodctl(world, "c", Drain(node=NodeName(node), is_drained=True))
    left = "".join(node for node in "abcd" if node not in where(world, "db"))
    becomes(world, lambda: where(world, "db") == left, "both have moved")
