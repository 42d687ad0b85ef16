# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node's PID 1 stands still (docs/safety.md, 3.17)."""

from typing import Any

import pytest

from simtest.world import CheckedWorld
from synod.api.problems import list_problems
from synod.engine.protocol.requests import PauseAll, StartUnits
from synod.engine.status.cluster import status
from synod.model.spec import UnitSpec
from synod.sim.machine.bus import BusError
from tests.scenarios.helpers import (
    SEC,
    becomes,
    behave,
    cluster,
    node_of,
    spec,
    synodctl,
    systemctl,
    u,
    where,
    with_devices,
    with_one_voter,
)

FOR_EVER = 3600 * SEC
TAKEOVER_USEC = 70 * SEC


def running(
    home: str, *others: UnitSpec, nodes: str = "abc", device: str = "", **keys: object
) -> CheckedWorld:
    """Return a cluster with db on ``home``. The leader is a."""
    world = cluster(spec("db", prefer=f"{home}:100", **keys), *others, nodes=nodes)
    world.run(3 * SEC)
    for target in nodes if device else ():
        with_devices(world, target, device, *nodes.replace(target, ""))
    assert systemctl(world, "a", "start", "db").status == 0
    world.run(SEC)
    assert where(world, "db") == home
    return world


def is_untouched(world: CheckedWorld, home: str) -> bool:
    machine = world[home]
    return (machine.is_on, machine.boots, machine.services.runs(u("db")), where(world, "db")) == (
        True,
        1,
        1,
        home,
    )


def problems(world: CheckedWorld, name: str) -> str:
    reply: Any = status(node_of(world, name)) | {"watchdog": "armed"}
    return "\n".join(problem.line for problem in list_problems(reply))


@pytest.mark.parametrize("home", ["a", "b"])
@pytest.mark.parametrize(("nodes", "device"), [("abc", ""), ("abc", "works"), ("ab", "works")])
def test_its_units_are_taken_over(home: str, nodes: str, device: str) -> None:
    world = running(home, nodes=nodes, device=device)
    world[home].hang_manager(FOR_EVER)
    becomes(world, lambda: where(world, "db") not in ("", home), "db has moved", TAKEOVER_USEC)
    becomes(world, lambda: world[home].boots == 2 and world.is_settled(world[home].name), "it is back")
    assert problems(world, "a") == ""


@pytest.mark.parametrize("instances", [1, None])
def test_a_unit_moves_with_the_unit_that_it_needs_on_its_node(instances: int | None) -> None:
    base = spec("base", instances=instances, prefer="b:100")
    world = running("b", base, requires="base", after="base", colocate_with="base")
    world["b"].hang_manager(FOR_EVER)
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db has moved", TAKEOVER_USEC)


def test_a_child_yields_too() -> None:
    world = running("g", nodes="abcdefg")
    world["g"].hang_manager(FOR_EVER)
    world["g"].services.crash(u("db"))
    becomes(world, lambda: where(world, "db") not in ("", "g"), "db has moved", TAKEOVER_USEC)


@pytest.mark.parametrize("device", ["", "works"])
def test_a_hang_during_a_shutdown_ends_with_a_takeover(device: str) -> None:
    world = running("b", device=device)
    behave(world, "db", stop_usec=5 * SEC)
    world["b"].shut_down(is_reboot=False)
    world.run(2 * SEC)
    world["b"].hang_manager(FOR_EVER)
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db has moved", TAKEOVER_USEC)


def test_every_node_reports_it_and_it_gets_no_unit_until_it_answers() -> None:
    world = running("b", spec("new", prefer="b:100"), spec("pinned", nodes="b"))
    world["b"].hang_manager(35 * SEC)
    world.run(24 * SEC)
    for name in "abc":
        assert "b is unresponsive" in problems(world, name)
    assert systemctl(world, "a", "start", "new").status == 0
    assert where(world, "new") in ("a", "c")
    world.run(40 * SEC)
    assert is_untouched(world, "b")
    assert systemctl(world, "a", "start", "pinned").status == 0
    assert problems(world, "a") == ""


def test_a_reload_may_wait_for_its_generators_but_not_for_ever() -> None:
    world = running("b")
    world["b"].hang_manager(95 * SEC, is_reloading=True)
    world.run(100 * SEC)
    assert is_untouched(world, "b")
    world["b"].hang_manager(FOR_EVER, is_reloading=True)
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db has moved", 150 * SEC)


def test_a_node_that_recovers_before_it_is_fenced_goes_on() -> None:
    world = running("b", device="fails")
    for _ in range(2):
        world["b"].hang_manager(60 * SEC)
        world.run(55 * SEC)
        assert "synodctl confirm-off b" in problems(world, "a")
        world.run(20 * SEC)
        assert is_untouched(world, "b")
        assert problems(world, "a") == ""


def arrange(case: str) -> CheckedWorld:
    match case:
        case "pinned":
            return running("b", avoid_nodes="a c")
        case "pinned provider":
            return running("b", spec("disk", nodes="b"), requires="disk", after="disk")
        case "pinned per-node provider":
            return running("b", spec("disk", nodes="b", instances=None), requires="disk", after="disk")
        case "only voter":
            world = running("a", nodes="ab")
            with_one_voter(world)
            return world
    world = running("b", spec("kept", nodes="b", is_managed=False))
    if case == "Manage=no":
        assert synodctl(world, "a", StartUnits(unit=u("kept"), is_waiting=True)).status == 0
    elif case == "paused":
        assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    elif case == "no watchdog":
        world["b"].set_watchdog_running(is_running=False)
    elif case == "needed voter":
        world["c"].stop_agent()
    else:
        world["a"].hang_manager(FOR_EVER)
        world["c"].hang_manager(FOR_EVER)
    return world


@pytest.mark.parametrize(
    "case",
    [
        "pinned",
        "pinned provider",
        "pinned per-node provider",
        "only voter",
        "Manage=no",
        "paused",
        "no watchdog",
        "needed voter",
        "all hang",
    ],
)
def test_it_is_left_running_if_that_is_better(case: str) -> None:
    world = arrange(case)
    home = where(world, "db")
    world[home].hang_manager(FOR_EVER)
    world.run(TAKEOVER_USEC)
    assert is_untouched(world, home)
    for name in world.machines:
        if world[name].agent is not None:
            assert "unresponsive" in problems(world, name)
            assert "Critical: db.service" in problems(world, name)


def test_the_end_of_a_pause_lets_it_yield() -> None:
    world = arrange("paused")
    world["b"].hang_manager(FOR_EVER)
    world.run(50 * SEC)
    assert synodctl(world, "a", PauseAll(is_paused=False)).status == 0
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db has moved")


@pytest.mark.parametrize("error", BusError)
def test_calls_that_keep_failing_lead_to_a_takeover(error: BusError) -> None:
    world = running("b")
    world["b"].fail_bus(error, FOR_EVER)
    world["b"].services.crash(u("db"))
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db has moved", TAKEOVER_USEC)


def test_refused_calls_are_critical_for_a_unit_without_another_node() -> None:
    world = arrange("pinned")
    world["b"].fail_bus(BusError.REFUSED, 50 * SEC)
    world["b"].services.crash(u("db"))
    world.run(45 * SEC)
    assert all("Critical: db.service" in problems(world, name) for name in "abc")
    becomes(world, lambda: where(world, "db") == "b" and "Critical" not in problems(world, "a"), "db runs")


def test_it_yields_to_a_node_on_which_the_unit_has_failed_before() -> None:
    world = running("b", avoid_nodes="a", failure_limit=1)
    world["b"].services.crash(u("db"))
    becomes(world, lambda: where(world, "db") == "c", "db has left b")
    world["c"].hang_manager(FOR_EVER)
    becomes(
        world, lambda: world["c"].boots == 2 and bool(where(world, "db")), "c has yielded", TAKEOVER_USEC
    )
