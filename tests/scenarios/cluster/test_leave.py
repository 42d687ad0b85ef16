# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl leave ends with a reason if it cannot succeed, and the node then remains a working member."""

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import Leave
from synod.model.commands import NodeState
from tests.scenarios.helpers import SEC, behave, cluster, on, state_of, synodctl, systemctl, where


@pytest.fixture
def world() -> CheckedWorld:
    world = cluster(on("db", "b", fences_when_stuck=False))
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    return world


@pytest.mark.parametrize("is_noticed", [True, False])
def test_without_a_quorum_it_points_to_force(world: CheckedWorld, is_noticed: bool) -> None:
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(3 * SEC if is_noticed else 0)
    call = world.wait(world.synodctl("b", Leave()), SEC if is_noticed else 15 * SEC)
    assert call.status == ExitStatus.NOT_QUORATE
    assert call.answer.endswith("synodctl leave --force")
    world.network.heal_all()
    world.run(8 * SEC)
    assert (state_of(world, "b"), where(world, "db")) == (NodeState.ONLINE, "b")


def test_it_names_the_unit_that_it_waits_for(world: CheckedWorld) -> None:
    behave(world, "db", stop_usec=4 * SEC)
    lines: list[str] = []
    world.say = lines.append
    assert synodctl(world, "b", Leave()).status == 0
    assert sum("waiting for the stop of db.service" in line for line in lines) == 1


@pytest.mark.parametrize("trouble", ["stuck", "linger_usec"])
def test_a_failed_stop_ends_it(world: CheckedWorld, trouble: str) -> None:
    behave(world, "db", None, **{trouble: 1000 * SEC})
    call = world.wait(world.synodctl("b", Leave()), 15 * SEC)
    assert call.status == ExitStatus.FAILURE
    assert "'db.service' cannot be stopped" in call.answer
    world.run(SEC)
    assert state_of(world, "b") is NodeState.ONLINE


def test_a_trial_changes_nothing(world: CheckedWorld) -> None:
    assert synodctl(world, "b", Leave(is_trial=True)).status == 0
    world.run(SEC)
    assert (state_of(world, "b"), where(world, "db")) == (NodeState.ONLINE, "b")
