# SPDX-License-Identifier: LGPL-2.1-or-later
"""After= without a requirement waits while the earlier unit would have a job on one node, and no longer."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.sim.machine.bus import START_USEC
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    behave,
    cluster,
    node_of,
    on,
    row,
    synodctl,
    systemctl,
    u,
    where,
)


@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize("verb", ["start", "restart"])
def test_a_start_waits_for_an_instance_that_systemctl_has_started(verb: str, instances: int | None) -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", after="db", instances=instances))
    if verb == "restart":
        systemctl(world, "b", "start", "db")
        world.run(SEC)
    behave(world, "db", start_usec=SEC, stop_usec=SEC)
    order = Order(world)
    world.systemctl("b", verb, u("db"))
    world.run(300 * MSEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(3 * SEC)
    assert order.index("db active") < order.index("web activating")


@pytest.mark.parametrize("key", ["part_of", "stop_propagated_from"])
def test_a_unit_that_restarts_with_an_instance_comes_up_after_it(key: str) -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", **{key: "db", "after": "db"}))
    systemctl(world, "b", "start", "db")
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    behave(world, "db", start_usec=SEC, stop_usec=SEC)
    order = Order(world)
    systemctl(world, "b", "restart", "db")
    world.run(SEC)
    assert order.index("db active") < order.index("web activating")


def test_an_instance_that_was_starting_on_a_lost_node_is_not_waited_for() -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", after="db"))
    behave(world, "db", start_usec=60 * SEC)
    world.systemctl("b", "start", u("db"))
    world.run(SEC)
    world["b"].power_cut()
    assert world.wait(world.systemctl("c", "start", u("web")), 20 * SEC).status == 0


@pytest.mark.parametrize("wants", ["", "db"])
@pytest.mark.parametrize("instances", [1, None])
def test_a_unit_that_fails_again_and_again_is_waited_for_once(instances: int | None, wants: str) -> None:
    """Restart= keeps it activating for ever."""
    world = cluster(on("db", "b", instances=instances), on("web", "c", after="db", wants=wants))
    behave(world, "db", start_usec=SEC, failures=1000, restart_usec=2 * SEC)
    world.synodctl("a", StartUnits(unit=u("db"), is_waiting=False))
    world.run(300 * MSEC)
    start = world.systemctl("c", "start", u("web"))
    world.run(500 * MSEC)
    assert not start.is_done
    assert world.wait(start, 2 * SEC).status == 0
    assert (where(world, "web"), row(world, "db").is_wanted) == ("c", True)


@pytest.mark.parametrize("wants", ["", "app"])
@pytest.mark.parametrize("key", ["requires", "binds_to", "requires_any"])
@pytest.mark.parametrize("instances", [1, None])
def test_no_unit_is_waited_for_whose_provider_fails_again_and_again(
    instances: int | None, key: str, wants: str
) -> None:
    world = cluster(
        on("db", "b", instances=instances),
        on("cache", "a", **{key: "db"}, after="db"),
        on("app", "a", requires="cache", after="cache"),
        on("web", "c", after="app", wants=wants),
    )
    behave(world, "db", start_usec=1700 * MSEC, failures=1000, restart_usec=300 * MSEC)
    for name in ("db", "app", "web"):
        world.synodctl("a", StartUnits(unit=u(name), is_waiting=False))
        world.run(300 * MSEC)
    assert not where(world, "web")
    world.run(4 * SEC)
    assert (where(world, "app"), where(world, "web")) == ("", "c")


def test_an_instance_is_waited_for_while_its_restart_waits() -> None:
    world = cluster(on("disk", "a"), on("db", "b", instances=None, after="disk"), on("web", "c", after="db"))
    systemctl(world, "b", "start", "db")
    behave(world, "disk", start_usec=2 * SEC)
    world.systemctl("a", "start", u("disk"))
    world.run(300 * MSEC)
    order = Order(world)
    world.systemctl("b", "restart", u("db"))
    world.run(300 * MSEC)
    systemctl(world, "c", "start", "web")
    world.run(3 * SEC)
    assert order.index("disk active") < order.index("db active") < order.index("web activating")


@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_a_dependent_waits_for_the_next_attempt_of_its_provider(key: str) -> None:
    world = cluster(on("db", "b"), on("web", "c", **{key: "db"}, after="db"))
    behave(world, "db", failures=1, restart_usec=2 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0


def test_an_instance_is_waited_for_while_its_first_start_waits() -> None:
    world = cluster(on("disk", "a"), on("db", "b", instances=None, after="disk"), on("web", "c", after="db"))
    behave(world, "disk", start_usec=2 * SEC)
    order = Order(world)
    for node, name in (("a", "disk"), ("b", "db"), ("c", "web")):
        world.systemctl(node, "start", u(name))
        world.run(300 * MSEC)
    world.run(3 * SEC)
    assert order.index("disk active") < order.index("db active") < order.index("web activating")


def while_old_stops(key: str, *, instances: int | None = 1, stop_usec: int = 1300 * MSEC) -> CheckedWorld:
    world = cluster(on("old", "b", instances=instances), on("new", "c", **{key: "old"}, instances=instances))
    world.run(3 * SEC)
    behave(world, "old", stop_usec=stop_usec)
    systemctl(world, "b", "start", "old")
    synodctl(world, "a", StopUnits(unit=u("old"), is_waiting=False))
    world.run(200 * MSEC)
    return world


@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize("key", ["after", "before"])
def test_a_stop_goes_before_a_start_whichever_unit_is_the_later_one(key: str, instances: int | None) -> None:
    world = while_old_stops(key, instances=instances)
    order = Order(world)
    start = world.systemctl("c", "start", u("new"))
    world.run(500 * MSEC)
    assert "until old.service has stopped" in node_of(world, "c").start_check.evaluate(u("new")).text
    assert world.wait(start, 1000 * MSEC).status == 0
    assert order.index("old inactive") < order.index("new activating")


@pytest.mark.parametrize("instances", [1, None])
def test_a_stop_on_a_node_that_is_lost_holds_up_no_start(instances: int | None) -> None:
    world = while_old_stops("before", instances=instances, stop_usec=60 * SEC)
    start = world.systemctl("c", "start", u("new"))
    world.run(SEC)
    world["b"].power_cut()
    assert world.wait(start, 10 * SEC).status == 0


def test_a_stop_that_is_stuck_holds_up_no_start() -> None:
    world = cluster(on("old", "b"), on("new", "c", before="old"))
    behave(world, "old", linger_usec=600 * SEC)
    systemctl(world, "b", "start", "old")
    systemctl(world, "b", "stop", "old")
    assert world.wait(world.systemctl("c", "start", u("new")), 10 * SEC).status == 0
    assert row(world, "old").grants


def test_the_start_of_an_instance_with_units_ordered_after_it_is_reported_at_once() -> None:
    """Other observations are batched for a tenth of a second before they are reported."""
    world = cluster(on("db", "b", instances=None), on("web", "c", after="db"))
    world.run(3 * SEC)
    behave(world, "db", start_usec=SEC)
    order = Order(world)
    world.systemctl("b", "start", u("db"))
    world.run(START_USEC + 50 * MSEC)
    assert systemctl(world, "c", "start", "web").status == 0
    assert order.index("db active") < order.index("web activating")
