# SPDX-License-Identifier: LGPL-2.1-or-later
"""An administrator's commands cause no needless outage or reset, and start no unit at a second site."""

import pytest

from simtest.sites.world import SiteWorld, require
from synod.base.ids import NodeName
from synod.engine.protocol.requests import ConfirmOff, LeaveSites, StartUnits, StopUnits
from synod.model.sites import operations as ops
from synod.model.sites.registry import Settings
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import SEC, behave, on, spec, u, with_devices
from tests.scenarios.sites.test_registry import (
    FORCE,
    MANUAL,
    MOVE,
    OTHER,
    PAIR,
    SHORT,
    refused,
    runs_at,
    sites,
    stays_at,
    verb,
)

START = StartUnits(unit=u("db"), is_waiting=False)
STOP = StopUnits(unit=u("db"), is_waiting=True)


def three_nodes_hold(settings: Settings, *specs: UnitSpec) -> SiteWorld:
    world = SiteWorld(0, PAIR | {"north": "abc"}, specs)
    world.form()
    require(world.ask("north", ops.CreateTicket(ticket="t", settings=settings)))
    require(verb(world, "north", "grant"))
    for name in PAIR:
        world.synodctl(name, START)
    runs_at(world, "north")
    world.run(4 * SEC)
    return world


def test_a_site_without_a_watchdog_gets_no_expiring_ticket() -> None:
    world = sites()
    world["south"]["d"].set_watchdog_running(is_running=False)
    refused(world.ask("north", MOVE), "lacks synod-watchdog.service")
    state = world.state("south")
    assert decode_state(encode_state(state)).tickets == state.tickets
    world["south"]["d"].set_watchdog_running(is_running=True)
    require(world.ask("north", MOVE))
    runs_at(world, "south")


@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize("node", "ab")
@pytest.mark.parametrize("how", ["stop", "stop with a fence device", "shutdown"])
def test_the_voters_stay_for_a_stop_that_outlasts_the_expiry(
    how: str, node: str, instances: int | None
) -> None:
    world = three_nodes_hold(SHORT, on("db", node, "d", instances=instances, tickets=("t",)))
    machines = world["north"].machines.values()
    if "device" in how:
        with_devices(world["north"], node, "works", "c")
    behave(world["north"], "db", has_stop_command=True, stop_usec=30 * SEC)
    for machine in machines:
        if how == "shutdown":
            machine.shut_down(is_reboot=False)
        else:
            machine.stop_agent()
    world.run(29 * SEC)
    assert world["north"][node].services.show(u("db")).active == "deactivating"
    world.run_until(lambda: not any(one.agent for one in machines), "the agents exit", 8 * SEC)
    world.run(15 * SEC)
    assert {(one.boots, one.is_on) for one in machines} == {(1, how != "shutdown")}


def test_a_node_with_a_per_node_unit_of_a_manual_ticket_is_fenced_for_the_next_move() -> None:
    idle = spec("idle", instances=None, tickets=("t",))
    world = three_nodes_hold(MANUAL, on("db", "b", "d", tickets=("t",)), idle)
    with_devices(world["north"], "c", "works", "b")
    world["north"]["b"].switch_off = lambda *_: None  # c is not powered on again
    world["north"]["c"].power_cut()
    world.run(20 * SEC)
    require(world.ask("south", MOVE))
    runs_at(world, "south")


def test_a_move_that_would_wait_for_an_absent_node_stops_nothing() -> None:
    idle = spec("idle", instances=None, tickets=("t",))
    world = three_nodes_hold(MANUAL, on("db", "b", "d", tickets=("t",)), idle)
    world["north"]["c"].power_cut()
    world.run(20 * SEC)
    refused(world.ask("south", MOVE), "synodctl confirm-off c")
    stays_at(world, ["north"], SEC)
    require(world.synodctl("north", ConfirmOff(node=NodeName("c"))))
    require(world.ask("south", MOVE))
    runs_at(world, "south")


@pytest.mark.parametrize("moves", [2, 3])
@pytest.mark.parametrize("holder", PAIR)
def test_a_ticket_is_forced_back_and_forth_across_a_cut(holder: str, moves: int) -> None:
    world = sites(holder, MANUAL, PAIR)
    world.network.isolate("north")
    for _ in range(moves):
        require(world.ask(holder, ops.RevokeTicket(ticket="t", is_forced=True)))
        holder = OTHER[holder]
        require(world.ask(holder, FORCE))
        runs_at(world, holder)
    world.network.heal_all()
    stays_at(world, [holder], 15 * SEC)
    assert world.state(OTHER[holder]).sites.holder("t") == holder


@pytest.mark.parametrize("instances", [1, None])
def test_a_ticket_is_not_created_while_a_frozen_unit_runs(instances: int | None) -> None:
    world = SiteWorld(0, PAIR, [spec("db", instances=instances, tickets=("t",), stops_without_ticket=False)])
    world.form()
    require(verb(world, "north", "grant"))
    for name in PAIR:
        world.synodctl(name, START)
    world.run(3 * SEC)
    require(verb(world, "north", "revoke"))
    refused(world.ask("south", ops.CreateTicket(ticket="t")), "stop its units")
    require(world.synodctl("north", STOP))
    require(world.ask("south", ops.CreateTicket(ticket="t")))


def test_a_former_site_grants_a_shared_ticket_only_by_force() -> None:
    world = sites(settings=MANUAL, layout=PAIR)
    require(world.synodctl("south", LeaveSites()))
    require(verb(world, "south", "revoke"))
    refused(verb(world, "south", "grant"), "synodctl ticket grant t --force")
    stays_at(world, ["north"], SEC)
    require(world.synodctl("south", STOP))
    require(world.ask("south", FORCE))
    assert world.state("south").tickets["t"].is_granted
    for word in "revoke", "grant":
        require(verb(world, "south", word))
