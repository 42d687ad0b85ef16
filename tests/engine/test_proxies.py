# SPDX-License-Identifier: LGPL-2.1-or-later
"""The node asks for a gate whose process is being spawned; however long that takes, it is one question."""

import pytest
from scenario import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    gate_text,
    node_of,
    on,
    row,
    synodctl,
    systemctl,
    u,
    where,
)

from synod.engine.events import GateBegun, GateQueued
from synod.engine.proxies import KEEP_USEC
from synod.engine.requests import Place, StartUnits
from synod.model.command import Desired
from synod.sim.world import World

LONG_USEC = 300 * MSEC
"""A spawn that outlasts the commit and the start of a provider."""


def pair(spawn_usec: int = LONG_USEC, seed: int = 0) -> World:
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"), seed=seed)
    for machine in world.machines.values():
        machine.waiters.spawns_usec = (spawn_usec,)
    world.run(3 * SEC)
    return world


def tell(world: World, *kinds: type[GateQueued] | type[GateBegun]) -> None:
    agent = world["b"].agent
    assert agent is not None
    for kind in kinds:
        agent.step(kind(unit=u("web")))


def questions(world: World) -> int:
    return len(node_of(world, "b")._parts.clients.lobby.waiting)


def lines_with(world: World, word: str) -> list[str]:
    lines = list[str]()
    world.say = lambda line: lines.append(line) if word in line else None
    return lines


def test_the_gate_is_open_before_its_process_begins_which_asks_nobody() -> None:
    world = pair()
    asked = lines_with(world, "Place(")
    call = world.systemctl("b", "start", u("web"))
    world.run(LONG_USEC - 10 * MSEC)
    assert (where(world, "db"), where(world, "web")) == ("a", "")
    assert u("web") in node_of(world, "b").desk.gates
    assert (world.wait(call).status, where(world, "web"), asked) == (0, "b", [])


def test_the_process_waits_on_with_the_same_wish_and_the_same_time() -> None:
    world = pair()
    behave(world, "db", start_usec=80 * SEC)
    wishes, extensions = list[int](), lines_with(world, "-> Extend")
    call = world.systemctl("b", "start", u("web"))
    for _ in range(2):
        world.run(LONG_USEC * 2 // 3)
        wishes.append(row(world, "web").revision)
    assert len(extensions) == 2, "the second one is that of the process"
    assert questions(world) == 1
    assert (world.wait(call, 100 * SEC).status, where(world, "web")) == (0, "b")
    assert wishes == [row(world, "web").revision] * 2


def test_a_start_that_has_failed_before_the_process_begins_is_not_made_again() -> None:
    world = pair(2 * SEC)
    behave(world, "db", failures=1)
    assert systemctl(world, "b", "start", "web").status != 0
    assert "db.service" in gate_text(world["b"], "web")[-1]
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "")
    assert systemctl(world, "b", "start", "web").status == 0


def test_the_answer_of_one_start_is_not_that_of_the_next() -> None:
    world = pair(2 * SEC)
    behave(world, "db", failures=1)
    world.systemctl("b", "start", u("web"))
    world.run(1500 * MSEC)
    assert systemctl(world, "b", "stop", "web").status == 0
    assert (systemctl(world, "b", "start", "web").status, where(world, "web")) == (0, "b")


@pytest.mark.parametrize("after_usec", [1, 2 * MSEC, 10 * MSEC, 100 * MSEC, LONG_USEC - MSEC])
def test_a_stop_before_the_process_begins_takes_the_wish_back(after_usec: int) -> None:
    world = pair()
    call = world.systemctl("b", "start", u("web"))
    world.run(after_usec)
    assert systemctl(world, "b", "stop", "web").status == 0
    assert world.wait(call).status != 0
    world.run(5 * SEC)
    assert row(world, "web").desired is not Desired.STARTED
    assert where(world, "web") == ""


@pytest.mark.parametrize("after_usec", [1, 2 * MSEC, 4 * MSEC, 10 * MSEC, 100 * MSEC])
def test_the_start_outlives_the_agent_that_has_asked_for_it(after_usec: int) -> None:
    world = pair()
    call = world.systemctl("b", "start", u("web"))
    world.run(after_usec)
    world["b"].kill_agent()
    assert world.wait(call).status == 0
    becomes(world, lambda: where(world, "web") == "b", "web runs")


def test_a_gate_that_is_closed_again_lets_no_start_be_skipped() -> None:
    world = pair(2 * SEC)
    call = world.systemctl("b", "start", u("web"))
    world.run(SEC)
    assert u("web") in node_of(world, "b").desk.gates
    behave(world, "db", start_usec=3 * SEC)
    world["a"].services.crash(u("db"))
    assert (world.wait(call).status, where(world, "web")) == (0, "b")


def test_nobody_asks_for_a_unit_that_belongs_elsewhere() -> None:
    world = pair()
    applied = node_of(world, "c").state.applied
    call = world.systemctl("c", "start", u("web"))
    world.run(LONG_USEC - 10 * MSEC)
    assert node_of(world, "c").state.applied == applied
    assert (world.wait(call).status, where(world, "web")) == (0, "b")


def test_a_proxy_does_not_stay_for_the_next_start_as_a_process_does() -> None:
    world = pair(SEC)
    behave(world, "db", start_usec=3 * SEC)
    for verb in ("start", "stop", "start"):
        call = world.systemctl("b", verb, u("web"))
        world.run(150 * MSEC)
    world.run(SEC)
    assert questions(world) == 1
    assert (world.wait(call).status, where(world, "web")) == (0, "b")


def test_a_second_sight_of_the_same_gate_is_no_second_question() -> None:
    world = pair()
    tell(world, GateQueued, GateBegun, GateQueued, GateBegun)
    assert questions(world) == 1


@pytest.mark.parametrize("state", ["booting", "in doubt", "wanted"])
def test_in_any_but_the_plain_case_the_process_has_to_ask(state: str) -> None:
    world = pair()
    desk = node_of(world, "b").desk
    behave(world, "db", start_usec=3 * SEC)
    tell(world, GateQueued)
    if state == "booting":
        desk.is_booting = True
    elif state == "in doubt":
        desk.doubt(u("web"))
    else:
        assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False)).status == 0
        world.run(SEC)
    tell(world, GateBegun)
    assert questions(world) == 0


@pytest.mark.parametrize(
    ("meanwhile", "is_refused", "runs_on"),
    [("nothing", True, ""), ("a new gate", False, "b"), ("time", False, "b"), ("no start", False, "")],
)
def test_a_refusal_is_kept_for_the_process_of_its_own_start(
    meanwhile: str, is_refused: bool, runs_on: str
) -> None:
    world = pair()
    behave(world, "db", failures=1)
    tell(world, GateQueued, GateBegun)
    world.run(KEEP_USEC if meanwhile == "time" else 2 * SEC)
    if meanwhile == "a new gate":
        tell(world, GateQueued)
    call = synodctl(world, "b", Place(unit=u("web"), job="" if meanwhile == "no start" else "start"))
    world.run(SEC)
    assert (call.status != 0, where(world, "web")) == (is_refused, runs_on)
