# SPDX-License-Identifier: LGPL-2.1-or-later
"""A running unit is not moved needlessly while it could not start again because its provider has failed."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.requests import AttributeRequest, Drain, MoveTo, StartUnits
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import SEC, becomes, cluster, on, spec, synodctl, systemctl, u, where

DB = on("db", "a", failure_limit=0)
REFUSAL = (
    "'{}.service' could not start again after the move: it needs 'db.service', which is down; "
    "start 'db.service' first"
)


def running(*specs: UnitSpec) -> CheckedWorld:
    world = cluster(*specs)
    world.run(3 * SEC)
    for one in specs:
        assert synodctl(world, "a", StartUnits(unit=one.unit, is_waiting=True)).status == 0
    world.run(SEC)
    return world


def crash(world: CheckedWorld, name: str) -> CheckedWorld:
    world[where(world, name)].services.crash(u(name))
    world.run(2 * SEC)
    return world


def move(world: CheckedWorld, name: str, node: str) -> Call:
    call = synodctl(world, "a", MoveTo(unit=u(name), node=NodeName(node)))
    world.run(2 * SEC)
    return call


def drain(world: CheckedWorld, node: str, *, is_drained: bool) -> None:
    assert synodctl(world, "a", Drain(node=NodeName(node), is_drained=is_drained)).status == 0
    world.run(5 * SEC)


@pytest.mark.parametrize("key", ["requires", "requisite", "requires_any"])
@pytest.mark.parametrize("instances", [1, None])
def test_its_move_is_refused_until_the_provider_is_back(key: str, instances: int | None) -> None:
    db = on("db", "a", failure_limit=0, instances=instances)
    world = crash(running(db, spec("web", prefer="b:10", after="db", **{key: "db"})), "db")
    call = move(world, "web", "c")
    assert (call.status, call.answer) == (ExitStatus.REFUSED, REFUSAL.format("web"))
    assert where(world, "web") == "b"
    assert move(world, "web", "b").status == 0
    assert systemctl(world, "a", "start", "db").status == 0
    world.run(SEC)
    assert (move(world, "web", "c").status, where(world, "web")) == (0, "c")


@pytest.mark.parametrize("key", ["requires", "part_of"])
def test_so_is_the_move_of_a_unit_whose_stop_would_propagate_to_it(key: str) -> None:
    keys = {"requires": "db web"} if key == "requires" else {"requires": "db", key: "web"}
    world = crash(running(DB, spec("web", prefer="b:10"), on("app", "c", after="db web", **keys)), "db")
    assert (move(world, "web", "a").answer, where(world, "app")) == (REFUSAL.format("app"), "c")
    assert systemctl(world, "c", "stop", "app").status == 0
    world.run(SEC)
    assert (move(world, "web", "a").status, where(world, "web")) == (0, "a")


def test_a_move_that_starts_first_takes_nothing_down() -> None:
    web = spec("web", prefer="b:10", starts_first=True)
    world = crash(running(DB, web, on("app", "c", requires="db web", after="db web")), "db")
    assert (move(world, "web", "a").status, where(world, "web"), where(world, "app")) == (0, "a", "c")


def test_one_of_several_providers_is_enough_for_a_move() -> None:
    web = spec("web", prefer="b:10", requires_any="db cache")
    world = crash(running(DB, on("cache", "a"), web), "db")
    assert (move(world, "web", "c").status, where(world, "web")) == (0, "c")


def test_it_fails_back_only_when_the_provider_is_back() -> None:
    world = running(DB, on("web", "b", "c", prefer="b:10", fails_back=True, requires="db", after="db"))
    drain(world, "b", is_drained=True)
    drain(crash(world, "db"), "b", is_drained=False)
    assert where(world, "web") == "c"
    assert systemctl(world, "a", "start", "db").status == 0
    becomes(world, lambda: where(world, "web") == "b", "web is back")


def test_it_is_not_moved_to_make_room() -> None:
    web = on("web", "b", "c", prefer="b:10", uses="cpu:1", requires="db", after="db")
    world = cluster(DB, web, on("app", "b", uses="cpu:1"))
    for node in "bc":
        synodctl(world, "a", AttributeRequest(node=NodeName(node), name="cpu", value="1"))
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "web").status == 0
    world.run(SEC)
    synodctl(crash(world, "db"), "a", StartUnits(unit=u("app"), is_waiting=False))
    world.run(3 * SEC)
    assert (where(world, "web"), where(world, "app")) == ("b", "")


def test_a_drain_stops_it_and_it_comes_back_with_the_provider() -> None:
    world = crash(running(DB, on("web", "b", "c", prefer="b:10", requires="db", after="db")), "db")
    drain(world, "b", is_drained=True)
    assert (where(world, "db"), where(world, "web")) == ("", "")
    assert systemctl(world, "a", "start", "db").status == 0
    becomes(world, lambda: where(world, "web") == "c", "web is back")
