# SPDX-License-Identifier: LGPL-2.1-or-later
"""A per-node unit keeps its desired state when its last instance fails or is stopped by systemctl.

Other units still see it as down: its Upholds= has no effect, and it satisfies no Requisite=.
"""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import MSEC, SEC, becomes, cluster, on, row, spec, synodctl, systemctl, u, where

ENDS = pytest.mark.parametrize("end", ["stop", "crash"])


def started(*specs: UnitSpec, name: str) -> CheckedWorld:
    """Return a cluster in which the unit ``name`` runs, and stays down after a crash."""
    world = cluster(*(replace(one, failure_limit=0) if one.unit == u(name) else one for one in specs))
    assert synodctl(world, "c", StartUnits(unit=u(name), is_waiting=True)).status == 0
    world.run(SEC)
    return world


def bring_down(world: CheckedWorld, node: str, name: str, end: str) -> None:
    if end == "crash":
        world[node].services.crash(u(name))
    else:
        assert systemctl(world, node, "stop", name).status == 0
    world.run(2 * SEC)


@ENDS
@pytest.mark.parametrize("instances", [1, None])
def test_it_upholds_until_its_last_instance_is_down(end: str, instances: int | None) -> None:
    db, web = on("db", "c", instances=instances), on("web", "a", "b", instances=None, upholds="db")
    world = started(db, web, name="web")
    for node, expected in (("a", "c"), ("b", "")):
        bring_down(world, node, "web", end)
        bring_down(world, "c", "db", "stop")
        assert where(world, "db") == expected


@pytest.mark.parametrize("key", ["requires", "part_of"])
@pytest.mark.parametrize("instances", [1, None])
def test_a_unit_that_comes_back_with_another_unit_upholds_again(key: str, instances: int | None) -> None:
    web = on("web", "b", instances=instances, upholds="cache", after="db", **{key: "db"})
    world = started(on("db", "a"), on("cache", "c"), web, name="db")
    assert synodctl(world, "c", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    bring_down(world, "a", "db", "stop")
    bring_down(world, "c", "cache", "stop")
    assert systemctl(world, "a", "start", "db").status == 0
    world.run(2 * SEC)
    assert (where(world, "web"), where(world, "cache")) == ("b", "c")


def test_the_start_of_an_instance_does_not_spread_the_upheld_unit() -> None:
    world = cluster(on("db", "a", "c", instances=None), on("web", "b", instances=None, upholds="db"))
    assert synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    world.run(SEC)  # until a has carried the stop out too, it would cancel a start
    for node, name in (("a", "db"), ("b", "web")):
        assert systemctl(world, node, "start", name).status == 0
        world.run(SEC)
    assert (where(world, "db"), where(world, "web")) == ("a", "b")


@ENDS
def test_a_start_that_needs_it_to_run_already_fails_at_once_and_for_good(end: str) -> None:
    world = started(on("db", "a", instances=None), on("web", "b", requisite="db", after="db"), name="db")
    bring_down(world, "a", "db", end)
    call = world.systemctl("b", "start", u("web"))
    world.run(SEC)
    assert (call.status, row(world, "web").is_wanted) == (ExitStatus.FAILURE, False)


@pytest.mark.parametrize("kind", [StartUnits, StopUnits])
def test_an_instance_is_a_requisite_as_soon_as_it_is_up_again(kind: type[StartUnits | StopUnits]) -> None:
    world = started(on("db", "a", instances=None), on("web", "b", requisite="db", after="db"), name="db")
    assert synodctl(world, "c", kind(unit=u("db"), is_waiting=True)).status == 0
    bring_down(world, "a", "db", "stop")
    assert systemctl(world, "a", "start", "db").status == 0
    assert systemctl(world, "b", "start", "web").status == 0
    world.run(500 * MSEC)
    assert where(world, "web") == "b"


def test_a_node_that_is_shut_down_reports_that_its_instance_is_down() -> None:
    """The node went down before its next report, and a conflicting unit waited until it was back."""
    world = started(on("db", "b", instances=None), on("web", "c", conflicts="db"), name="db")
    world["b"].shut_down(is_reboot=False)
    world.run(5 * SEC)
    assert (systemctl(world, "c", "start", "web").status, where(world, "web")) == (0, "c")


def returned(seed: int) -> CheckedWorld:
    """Cut off e with an instance of db, until it is fenced. Its web then starts while it catches up."""
    db = on("db", "d", "e", instances=2)
    world = cluster(db, spec("web", instances=None, requires="db", after="db"), nodes="abcde", seed=seed)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == "e", tuple(world.machines))
    world.run(15 * SEC)
    world.network.heal_all()
    return world


@pytest.mark.parametrize("seed", range(20))
def test_a_start_is_repeated_if_the_node_learns_at_its_gate_that_it_was_fenced(seed: int) -> None:
    world = returned(seed)
    becomes(world, lambda: where(world, "web") == "abcde", "web runs on all nodes")
