# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl set-attribute --runtime: a value ends with the boot of its node, and only then."""

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.requests import AttributeRequest
from synod.model.commands import NodeState
from tests.scenarios.helpers import SEC, cluster, node_of, spec, state, state_of, synodctl, systemctl, where

B = NodeName("b")


def rate(world: CheckedWorld, value: str, *, by: str = "a", is_runtime: bool = True) -> int | None:
    request = AttributeRequest(node=B, name="fresh", value=value, is_runtime=is_runtime)
    return synodctl(world, by, request).status


def rating(world: CheckedWorld) -> str | None:
    return state(world).nodes[B].attribute("fresh")


@pytest.fixture
def world() -> CheckedWorld:
    """db runs on b because of a runtime value, which overrides a permanent value."""
    world = cluster(spec("db", where="fresh>50"))
    world.run(3 * SEC)
    assert (rate(world, "1", is_runtime=False), rate(world, "90")) == (0, 0)
    assert systemctl(world, "a", "start", "db").status == 0
    return world


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_reboot_restores_the_permanent_value(world: CheckedWorld, is_clean: bool) -> None:
    if is_clean:
        world[B].shut_down(is_reboot=True)
    else:
        world[B].power_cut()
        world[B].power_on_later(SEC)
    world.run(12 * SEC)
    assert (state_of(world, B), rating(world), where(world, "db")) == (NodeState.ONLINE, "1", "")


def test_the_value_outlasts_a_new_agent_and_an_expired_lease(world: CheckedWorld) -> None:
    world[B].kill_agent()
    world.run(2 * SEC)
    world.network.isolate(lambda name: name == B, tuple(world.machines))
    world.run_until(lambda: state_of(world, B) is NodeState.FENCED, "b is fenced")
    assert rate(world, "70") == ExitStatus.REFUSED
    world.network.heal_all()
    world.run(5 * SEC)
    assert (rating(world), where(world, "db")) == ("90", "b")


def test_a_node_may_set_a_value_before_its_new_boot_is_registered(world: CheckedWorld) -> None:
    world[B].power_cut()
    world[B].power_on()
    world.run_until(lambda: world[B].agent is not None and node_of(world, B).log_core.quorate, "b is back")
    assert rate(world, "60", by=B) == 0
    assert state(world).nodes[B].boot != world[B].boot
    world.run(10 * SEC)
    assert (state_of(world, B), rating(world)) == (NodeState.ONLINE, "60")


def test_every_change_takes_effect(world: CheckedWorld) -> None:
    assert (rate(world, ""), rating(world)) == (0, "1")
    assert (rate(world, "80"), rating(world)) == (0, "80")
    assert (rate(world, "2", is_runtime=False), rating(world)) == (0, "2")
