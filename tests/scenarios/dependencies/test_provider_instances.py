# SPDX-License-Identifier: LGPL-2.1-or-later
"""A provider with Instances=all is up, but has too few instances or none on the node that needs it."""

from typing import Any

import pytest

from synod.base.ids import NodeName, UnitName
from synod.config.terms import parse_share
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.spec import Share
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    on,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

MEANINGS = {
    "db+2": {"shares": (parse_share("", u("db"), "2"),)},
    "b/db": {"shares": (parse_share("b", u("db"), ""),)},
    "beside": {"colocate_with": "db"},
}


@pytest.mark.parametrize(
    ("meaning", "instances"), [("db+2", 1), ("db+2", None), ("b/db", 1), ("b/db", None), ("beside", 1)]
)
@pytest.mark.parametrize("by", ["systemctl", "synodctl"])
def test_a_start_starts_the_instance_that_is_missing(meaning: str, instances: int | None, by: str) -> None:
    web = on("web", "b", instances=instances, requires="db", after="db", **MEANINGS[meaning])
    world = cluster(on("db", "a", "b", instances=None), web)
    start = StartUnits(unit=u("web"), is_waiting=True)
    assert synodctl(world, "c", start).status == 0
    systemctl(world, "b", "stop", "db")
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", ""), "web is down")
    call = systemctl(world, "b", "start", "web") if by == "systemctl" else synodctl(world, "c", start)
    assert (call.status, where(world, "db"), where(world, "web")) == (0, "ab", "b")


@pytest.mark.parametrize("late", ["the second instance", "another unit"])
def test_the_second_half_of_a_restart_finds_the_gate_closed(late: str) -> None:
    """It was open when it was asked; the await is content with db, and not the unit."""
    is_share = late == "the second instance"
    web = on("web", "c", instances=None, wants="db", after="db disk", **MEANINGS["db+2"] if is_share else {})
    world = cluster(on("db", "a", "b", instances=None, wants="disk"), on("disk", "a"), web)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    for name in ("db", "disk"):
        assert synodctl(world, "a", StopUnits(unit=u(name), is_waiting=True)).status == 0
    behave(world, "db" if is_share else "disk", "a", start_usec=2 * SEC)
    world.run(SEC)
    assert systemctl(world, "c", "restart", "web").status == 0
    becomes(world, lambda: where(world, "web") == "c", "web is back")


@pytest.mark.parametrize("meaning", ["db+2", "b/db"])
@pytest.mark.parametrize("instances", [2, None])
def test_nobody_comes_after_a_unit_whose_instance_has_no_place(meaning: str, instances: int | None) -> None:
    web = on("web", "b", requires="db", after="db", **MEANINGS[meaning])
    world = cluster(on("db", "a", instances=instances), web, on("top", "c", after="web"))
    world.synodctl("c", StartUnits(unit=u("web"), is_waiting=False))
    becomes(world, lambda: where(world, "db") == "a", "db is up")
    assert world.wait(world.systemctl("c", "start", u("top")), 2 * SEC).status == 0


def test_the_order_holds_while_the_missing_instance_is_starting() -> None:
    web = on("web", "b", requires="db", after="db", **MEANINGS["db+2"])
    world = cluster(on("db", "a", "b", instances=2), web, on("top", "c", after="web"))
    behave(world, "db", "b", start_usec=3 * SEC)
    world.synodctl("c", StartUnits(unit=u("web"), is_waiting=False))
    becomes(world, lambda: where(world, "db") == "a", "one instance is up")
    assert (systemctl(world, "c", "start", "top").status, where(world, "web")) == (0, "b")


def test_the_start_of_an_instance_requests_only_the_colocated_provider_instance() -> None:
    web = on("web", "b", instances=None, requires="db disk", after="db", colocate_with="db")
    world = cluster(on("db", "a", "b", instances=None), on("disk", "c"), web)  # for disk its gate has to ask
    assert synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    systemctl(world, "a", "stop", "db")
    world.run(SEC)
    assert systemctl(world, "b", "start", "web").status == 0
    world.run(SEC)
    assert where(world, "db") == "b"


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("instances", [None, 3])
@pytest.mark.parametrize("stopped", ["db", "role db", "disk"])
@pytest.mark.parametrize("delay", ["agent", "log"])
@pytest.mark.parametrize("node", "abc")
def test_a_stop_of_all_instances_reaches_the_dependent_before_any_of_them(
    node: str, delay: str, stopped: str, instances: int | None
) -> None:
    """A DRBD secondary that stops while the primary still writes is left with an outdated copy."""
    db = spec("db", instances=instances, requires="disk", after="disk")
    world = cluster(spec("disk"), db, on("role", node, binds_to="db", after="db", colocate_with="db"))
    behave(world, "role", stop_usec=2 * SEC)
    assert systemctl(world, "a", "start", "role").status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "role")) == ("abc", node), "all run")
    leader, order = world.leader(), Order(world)
    assert leader is not None
    if delay == "agent":
        world[node].freeze_agent(300 * MSEC)
    elif node != leader.name:
        world.network.cut_one_way(leader.name, NodeName(node))
        world.clock.after(300 * MSEC, world.network.heal_all)
    for name in stopped.split():
        world.synodctl(leader.name, StopUnits(unit=u(name), is_waiting=False))
    becomes(world, lambda: where(world, "db") == "", "all have stopped")
    assert order.index("role inactive") < order.index("db deactivating"), order.lines


@pytest.mark.parametrize("node", ["a", "c"])
def test_a_unit_bound_to_two_instances_is_stopped_together_with_them(node: str) -> None:
    """Both the lack of an instance and its own stop queue the unit, yet the step has to end."""
    shares = (Share(unit=u("db"), count=2),)
    web = spec("web", instances=None, binds_to="db", after="db", shares=shares)
    world = cluster(on("db", "a", "b", instances=2), web)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    world.run(2 * SEC)
    for name in "db", "web":
        world.synodctl(node, StopUnits(unit=u(name), is_waiting=False))
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "")


@pytest.mark.parametrize("instances", [None, 1])
def test_a_unit_that_lacks_a_bound_instance_gets_a_single_stop_job(
    instances: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    shares = (Share(unit=u("db"), count=2),)
    web = on("web", "c", instances=instances, binds_to="db", after="db", shares=shares)
    world = cluster(on("db", "a", "b", instances=2), web)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    world.run(2 * SEC)
    calls, run = list[tuple[str, str]](), world["c"].services.run

    def noting(verb: str, unit: UnitName, *rest: Any, **keys: Any) -> Any:
        calls.append((verb, unit))
        return run(verb, unit, *rest, **keys)

    monkeypatch.setattr(world["c"].services, "run", noting)
    world["b"].power_cut()
    becomes(world, lambda: where(world, "web") == "", "web has stopped")
    assert calls.count(("stop", u("web"))) == 1
    world["b"].power_on()
    becomes(world, lambda: where(world, "web") == "c", "web is back")
