# SPDX-License-Identifier: LGPL-2.1-or-later
"""The stop of a provider that has crashed or is lost has no barrier, but still stops its dependents."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits, StopUnits
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    leased_on,
    on,
    synodctl,
    systemctl,
    u,
    where,
)

BOTH = pytest.mark.parametrize("instances", [1, None])
STOP = StopUnits(unit=u("db"), is_waiting=True)


def running(instances: int | None, *nodes: str, key: str = "requires", db: int | None = 1) -> CheckedWorld:
    web = on("web", "c", instances=instances, after="db", **{key: "db"})
    is_single = len(nodes) == 1
    world = cluster(
        leased_on("db", *nodes, instances=db) if is_single else on("db", *nodes, instances=db), web
    )
    for name in ("db", "web"):
        assert synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True)).status == 0
    world.run(SEC)
    return world


def comes_back(world: CheckedWorld) -> None:
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: where(world, "web") == "c", "web is back with db")


@pytest.mark.parametrize("key", ["requires", "requisite"])
@pytest.mark.parametrize("seconds", [0, 3, 20], ids=["online", "lost", "fenced"])
@BOTH
def test_its_node_has_no_power(instances: int | None, seconds: int, key: str) -> None:
    world = running(instances, "b", key=key)
    world["b"].power_cut()
    world.run(seconds * SEC)
    assert where(world, "web") == "c"
    assert synodctl(world, "a", STOP).status == 0
    assert where(world, "web") == ""
    world["b"].power_on()
    world.run(3 * SEC)
    comes_back(world)


@pytest.mark.parametrize("node", "ab")
@BOTH
def test_its_node_loses_power_before_the_log_knows_that_both_are_up(
    instances: int | None, node: str
) -> None:
    world = cluster(
        leased_on("db", node), leased_on("web", "c", instances=instances, requires="db", after="db")
    )
    world.run(3 * SEC)
    world.synodctl("c", StartUnits(unit=u("web"), is_waiting=False))
    world.run_until(lambda: where(world, "web") == "c", "web is up")
    world[node].power_cut()
    assert synodctl(world, "c", STOP).status == 0
    becomes(world, lambda: not where(world, "web"), "web is down")


@BOTH
def test_it_waits_to_be_recovered(instances: int | None) -> None:
    db = on("db", "a", "b", prefer="b:100", after="disk")
    world = cluster(db, on("disk", "c"), on("web", "c", instances=instances, requires="db", after="db"))
    world.run(1500 * MSEC)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    assert where(world, "db") == "b"
    behave(world, "disk", start_usec=60 * SEC)
    synodctl(world, "a", StartUnits(unit=u("disk"), is_waiting=False))
    world["b"].power_cut()
    world.run(20 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "c")
    assert synodctl(world, "a", STOP).status == 0
    assert where(world, "web") == ""


@BOTH
def test_it_crashes_before_its_node_has_received_the_stop(instances: int | None) -> None:
    world = running(instances, "b")
    world["b"].kill_agent()
    world["b"].services.crash(u("db"))
    assert synodctl(world, "a", STOP).status == 0
    becomes(world, lambda: not where(world, "web"), "web is down")
    comes_back(world)


@BOTH
def test_its_node_has_stopped_it_for_want_of_a_lease_and_comes_back(instances: int | None) -> None:
    world = running(instances, "b")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run_until(lambda: not where(world, "db"), "b gives db up")
    stop = world.synodctl("a", STOP)
    world.run(100 * MSEC)
    world.network.heal_all()
    assert world.wait(stop).status == 0
    becomes(world, lambda: not where(world, "web"), "web is down")
    comes_back(world)


@BOTH
def test_its_last_instance_turns_out_to_be_gone(instances: int | None) -> None:
    world = running(instances, "b", db=None)
    world["b"].power_cut()
    assert synodctl(world, "a", STOP).status == 75
    world["b"].power_on()
    becomes(world, lambda: not where(world, "web"), "web is down")
    comes_back(world)


@pytest.mark.parametrize("mishap", ["hang", "crash"])
def test_its_last_instance_stops_unreported(mishap: str) -> None:
    world = running(1, "b", db=None)
    if mishap == "hang":
        world["b"].reload(world["b"].specs | {u("own"): on("own", "b")})
        world.run(SEC)
        systemctl(world, "b", "start", "own")  # so that it has a lease to lose
        world["b"].freeze_agent(3 * SEC)
    else:
        world["b"].kill_agent()
        world["b"].services.crash(u("db"))
    synodctl(world, "a", STOP)
    becomes(world, lambda: not where(world, "web"), "web is down")
    comes_back(world)


def test_a_stop_shows_which_dependent_it_waits_for() -> None:
    world = running(1, "b")
    behave(world, "web", stop_usec=5 * SEC)
    world["b"].power_cut()
    world.run(20 * SEC)
    lines = list[str]()
    world.say = lines.append
    assert synodctl(world, "a", STOP).status == 0
    assert any("web.service, which needs db.service, has not stopped yet" in line for line in lines)


def test_the_loss_of_an_instance_that_was_started_since_is_no_stop() -> None:
    world = running(None, "b", db=None)
    synodctl(world, "a", STOP)
    world.run(SEC)
    systemctl(world, "b", "start", "db")
    becomes(world, lambda: where(world, "web") == "c", "web is back with db")
    world["b"].power_cut()
    world["b"].power_on_later(SEC)
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "c")


@pytest.mark.parametrize("key", ["requires", "part_of"])
@BOTH
def test_a_part_stays_that_is_started_while_instances_go_down(instances: int | None, key: str) -> None:
    web = on("web", "c", instances=None, after="db", **{key: "db"})
    world = cluster(on("db", "b"), web, on("top", "a", instances=instances, part_of="web", after="web"))
    for name in ("db", "web", "top"):
        synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True))
    world.run(SEC)
    world["c"].kill_agent()
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    world.run(50 * MSEC)
    synodctl(world, "a", StartUnits(unit=u("top"), is_waiting=False))
    world.run(5 * SEC)
    assert [where(world, name) for name in ("db", "web", "top")] == ["", "", "a"]


def test_an_upheld_unit_returns_although_its_node_was_lost_during_its_stop() -> None:
    world = cluster(on("db", "a", "b", prefer="b:100"), on("web", "c", upholds="db"))
    world.run(1500 * MSEC)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    becomes(world, lambda: where(world, "db") == "b", "db is up")
    world["b"].power_cut()
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    becomes(world, lambda: where(world, "db") == "a", "db is upheld")


def test_an_unneeded_unit_stops_even_after_a_superseded_stop() -> None:
    world = cluster(on("db", "b", stops_when_unneeded=True))
    world.run(1500 * MSEC)
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    world["b"].kill_agent()
    for request in (StopUnits, StartUnits):
        synodctl(world, "a", request(unit=u("db"), is_waiting=False))
    becomes(world, lambda: not where(world, "db"), "db is down")
