# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node is listed as off only if that is known, and can then be removed."""

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.requests import ConfirmOff, Leave, Remove, StartUnits
from synod.engine.status.cluster import list_nodes
from tests.scenarios.helpers import SEC, becomes, behave, cluster, node_of, spec, synodctl, u, where

B = NodeName("b")


@pytest.fixture
def world() -> CheckedWorld:
    world = cluster(spec("db", prefer="b:100"), spec("each", instances=None))
    world.run(3 * SEC)
    for name in "db", "each":
        assert synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True)).status == 0
    world.run(SEC)
    return world


def shown(world: CheckedWorld) -> object:
    row = list_nodes(node_of(world, "a"))[1]
    assert isinstance(row, dict)
    return row["state"]


def cut_off(world: CheckedWorld) -> None:
    world.network.isolate(lambda name: name == B, tuple(world.machines))
    world.run(8 * SEC)


def test_a_node_is_off_from_its_shutdown_to_its_boot(world: CheckedWorld) -> None:
    world[B].shut_down(is_reboot=False)
    world.run_until(lambda: shown(world) == "off", "b is off")
    assert not world[B].is_on
    world[B].power_on()
    becomes(world, lambda: shown(world) == "online", "b is back")
    cut_off(world)
    assert shown(world) == "lost"


def test_a_node_that_is_off_is_removed_and_then_starts_nothing(world: CheckedWorld) -> None:
    world[B].enabled = [u("db")]
    world[B].shut_down(is_reboot=False)
    becomes(world, lambda: shown(world) == "off", "b is off")
    assert synodctl(world, "a", Remove(node=B)).status == 0
    world[B].power_on()
    world.run(8 * SEC)
    assert where(world, "db") in ("a", "c")
    assert synodctl(world, B, Leave()).status == ExitStatus.NOT_QUORATE


def test_a_node_that_disappears_during_its_shutdown_is_not_known_to_be_off(world: CheckedWorld) -> None:
    behave(world, "each", stop_usec=60 * SEC)
    world[B].shut_down(is_reboot=False)
    world.run(2 * SEC)
    cut_off(world)
    assert shown(world) == "leaving"
    assert synodctl(world, "a", Remove(node=B)).answer.endswith("synodctl confirm-off b --yes")
    world[B].power_cut()
    assert synodctl(world, "a", ConfirmOff(node=B)).status == 0
    assert shown(world) == "off"
    assert synodctl(world, "a", Remove(node=B)).status == 0


def test_an_expired_lease_does_not_show_that_a_node_is_off(world: CheckedWorld) -> None:
    cut_off(world)
    assert shown(world) == "fenced"
