# SPDX-License-Identifier: LGPL-2.1-or-later
"""Failback=: whether a unit moves back when its preferred node returns."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import AttributeRequest, Drain
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def away(db: UnitSpec) -> CheckedWorld:
    """A cluster in which db would rather be on b, which was drained."""
    world = cluster(db)
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "db").status == 0
    assert where(world, "db") == "b"
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db runs elsewhere")
    return world


def back(world: CheckedWorld) -> str:
    """Let b run units again, and return where db is after a while."""
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=False))
    world.run(10 * SEC)
    return where(world, "db")


@pytest.mark.parametrize(
    ("keys", "goes_back"),
    [
        ({}, False),
        ({"stickiness": 0}, False),
        ({"fails_back": True}, True),
        ({"fails_back": True, "stickiness": 9}, True),
        ({"fails_back": True, "stickiness": 11}, False),
    ],
)
def test_it_goes_back_only_if_it_is_to(keys: dict[str, int], goes_back: bool) -> None:
    world = away(spec("db", prefer="b:10", **keys))
    home = where(world, "db")
    assert back(world) == ("b" if goes_back else home)


def test_it_goes_back_to_a_node_that_was_lost() -> None:
    world = cluster(spec("db", prefer="b:10", fails_back=True))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "db").status == 0
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db runs elsewhere")
    world["b"].power_on()
    becomes(world, lambda: where(world, "db") == "b", "db is back")


def test_neither_an_attribute_nor_an_annotation_moves_it() -> None:
    world = cluster(spec("db", prefer="disk=fast:10", fails_back=True))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    home = where(world, "db")
    other = "abc".replace(home, "")[0]
    synodctl(world, "a", AttributeRequest(node=NodeName(other), name="disk", value="fast"))
    world.run(10 * SEC)
    assert where(world, "db") == home
    new = spec("db", prefer=f"{other}:10", fails_back=True)
    for machine in world.machines.values():
        machine.reload({new.unit: new})
    world.run(10 * SEC)
    assert row(world, "db").spec == new
    assert where(world, "db") == home


def group_away(*specs: UnitSpec) -> CheckedWorld:
    """A cluster in which all units were started while b was drained."""
    world = cluster(*specs)
    world.run(3 * SEC)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    for one in specs:
        assert systemctl(world, "c", "start", one.unit.removesuffix(".service")).status == 0
    return world


@pytest.mark.parametrize(
    ("db", "web", "goes_back"),
    [
        ({"prefer": "b:101 a:100", "fails_back": True}, {}, True),
        ({"fails_back": True}, {"prefer": "b:10"}, True),
        ({}, {"prefer": "b:10", "fails_back": True}, True),
        ({"prefer": "b:10"}, {"fails_back": True}, True),
        ({"prefer": "b:10", "fails_back": True}, {"prefer": "b:-10"}, False),
        ({"prefer": "b:10", "fails_back": True, "stickiness": 5}, {"stickiness": 5}, False),
        ({"prefer": "b:10", "fails_back": True}, {"avoid_nodes": "b"}, False),
        ({}, {"prefer": "b:10", "fails_back": True, "has_influence": False}, False),
        ({"prefer": "b:10", "starts_first": True}, {"fails_back": True}, True),
    ],
)
def test_the_whole_group_counts(db: dict[str, object], web: dict[str, object], goes_back: bool) -> None:
    world = group_away(spec("db", **db), spec("web", colocate_with="db", requires="db", after="db", **web))
    home, order = where(world, "db"), Order(world)
    assert back(world) == where(world, "web") == ("b" if goes_back else home)
    world.run(30 * SEC)
    starts = [line for line in order.lines if line.startswith(("db activating", "web activating"))]
    assert len(starts) == (2 if goes_back else 0)


def test_a_group_with_two_heads_moves_at_once() -> None:
    db, log = spec("db", prefer="b:10 a:5", fails_back=True), spec("log", prefer="a:1")
    world = group_away(db, log, spec("web", colocate_with="db log"))
    assert back(world) == where(world, "log") == where(world, "web") == "b"


def test_an_affinity_counts() -> None:
    world = group_away(
        spec("web", nodes="a"), spec("db", nodes="a b", prefer_apart="web.service:10", fails_back=True)
    )
    assert back(world) == "b"


@pytest.mark.parametrize("keys", [{"prefer_apart": "web.service:50"}, {"separate_from": "web"}])
def test_of_two_competitors_only_one_is_restarted(keys: dict[str, str]) -> None:
    both = {"prefer": "b:10", "fails_back": True}
    world = group_away(spec("db", **both, **keys), spec("web", **both))
    order = Order(world)
    back(world)
    world.run(30 * SEC)
    starts = [line for line in order.lines if line.startswith(("db activating", "web activating"))]
    assert starts in (["db activating b"], ["web activating b"])


def test_it_tries_a_broken_node_only_once() -> None:
    world = away(spec("db", prefer="b:10", fails_back=True, failure_expire_usec=5 * SEC))
    behave(world, "db", "b", failures=1000)
    assert back(world) in ("a", "c")
    order = Order(world)
    world.run(120 * SEC)
    assert not order.lines


def test_the_restart_of_its_own_agent_does_not_move_it() -> None:
    world = away(spec("db", fails_back=True, prefer="b:10", stickiness=20))
    home, order = back(world), Order(world)
    world[home].stop_agent()
    world.run(10 * SEC)
    assert where(world, "db") == home
    assert not [line for line in order.lines if line.startswith("db")]


def test_the_restart_of_an_instance_beside_it_does_not_move_it() -> None:
    vip = spec("vip", requires="proxy", colocate_with="proxy", fails_back=True)
    world = group_away(spec("proxy", instances=None), vip)
    behave(world, "proxy", start_usec=2 * SEC)
    home = where(world, "vip")
    back(world)
    assert systemctl(world, home, "restart", "proxy").status == 0
    world.run(10 * SEC)
    assert where(world, "vip") == home


def test_the_recovery_of_a_unit_that_it_prefers_does_not_move_it() -> None:
    db = spec("db", prefer="b:10", prefer_with="web.service:50", priority=1, fails_back=True)
    world = group_away(spec("web", prefer="a:100"), db)
    assert back(world) == "a"
    world["a"].services.crash(u("web"))
    world.run(10 * SEC)
    assert where(world, "db") == where(world, "web") == "a"
