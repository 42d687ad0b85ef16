# SPDX-License-Identifier: LGPL-2.1-or-later
"""Failback=: whether a unit moves back when its preferred node returns."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import AttributeRequest, Drain
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import SEC, becomes, cluster, row, spec, synodctl, systemctl, where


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
