# SPDX-License-Identifier: LGPL-2.1-or-later
"""A start that pulls in both sides of a Conflicts= drops the same unit as in systemd.unit(5)."""

import pytest

from simtest.world import CheckedWorld
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import SEC, Order, behave, cluster, on, systemctl, u, where

INSTANCES = pytest.mark.parametrize("instances", [1, None])


def conflicts(*users: UnitSpec) -> CheckedWorld:
    world = cluster(on("old", "a"), on("new", "b", conflicts="old"), *users)
    world.run(2 * SEC)
    return world


def start(world: CheckedWorld, name: str) -> None:
    assert world.wait(world.systemctl("c", "start", u(name)), 3 * SEC).status == 0
    world.run(SEC)


@INSTANCES
@pytest.mark.parametrize("key", ["wants", "requires_any"])
@pytest.mark.parametrize("names", ["old new", "new old"])
@pytest.mark.parametrize("running", ["", "old", "new"])
def test_of_two_wanted_units_the_one_that_declares_the_conflict_runs(
    instances: int | None, key: str, names: str, running: str
) -> None:
    world = conflicts(on("web", "c", instances=instances, after=names, **{key: names}))
    if running:
        systemctl(world, "c", "start", running)
    order = Order(world)
    start(world, "web")
    assert [where(world, name) for name in ("old", "new", "web")] == ["", "b", "c"]
    assert not {"old activating a", "new deactivating b"} & set(order.lines)


@INSTANCES
def test_a_required_unit_wins_over_a_wanted_unit(instances: int | None) -> None:
    world = conflicts(on("web", "c", instances=instances, requires="old", wants="new", after="old new"))
    start(world, "web")
    assert [where(world, name) for name in ("old", "new", "web")] == ["a", "", "c"]


@INSTANCES
def test_a_conflicting_unit_that_cannot_start_leaves_the_other_in(instances: int | None) -> None:
    web = on("web", "c", instances=instances, wants="old new", after="old new")
    world = cluster(on("old", "a"), on("new", "b", conflicts="old", requisite="disk"), on("disk", "a"), web)
    world.run(2 * SEC)
    start(world, "web")
    assert [where(world, name) for name in ("old", "new", "web")] == ["a", "", "c"]


def test_the_loser_is_not_waited_for_where_another_unit_would_start_it() -> None:
    app = on("app", "c", wants="old", after="old", instances=None)  # only its await requests old
    world = conflicts(on("web", "c", wants="old new", after="old new"), app)
    start(world, "web")
    assert [where(world, name) for name in ("old", "new", "web")] == ["", "b", "c"]
    start(world, "app")
    assert [where(world, name) for name in ("old", "new", "app")] == ["a", "", "c"]


@pytest.mark.parametrize("running", ["left", "right"])
def test_requests_of_an_instance_that_undo_each_other_come_to_an_end(running: str) -> None:
    """Each provider pulls in one of the two, and a slow third keeps the gate waiting."""
    web = on("web", "c", instances=None, wants="left right", requires="slow", after="slow")
    world = conflicts(on("left", "a", wants="old"), on("right", "b", wants="new"), on("slow", "a"), web)
    behave(world, "slow", start_usec=SEC)
    systemctl(world, "c", "start", running)
    entries = len(world.log.committed)
    start(world, "web")
    assert len(world.log.committed) < entries + 25


@INSTANCES
def test_a_boot_does_not_replace_a_started_unit_with_an_enabled_one(instances: int | None) -> None:
    world = cluster(on("old", "a", instances=instances), on("new", "b", conflicts="old"))
    world.run(3 * SEC)
    world["a"].enabled = [u("old")]
    start(world, "new")
    world["a"].shut_down(is_reboot=True)
    world.run(30 * SEC)
    assert (where(world, "old"), where(world, "new")) == ("", "b")
