# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two nodes with fence devices for each other, and no third voter."""

from collections.abc import Iterator

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.events import DevicesLoaded
from synod.engine.protocol.requests import ConfirmOff, PauseAll, StartUnits
from synod.engine.status import cluster as status
from synod.model.commands import FENCE_TIMEOUT_USEC, NodeState
from tests.scenarios.helpers import SEC, becomes, node_of, on, said, synodctl, systemctl, u, voters, where

A, B = NodeName("a"), NodeName("b")


def other(name: str) -> str:
    return "b" if name == "a" else "a"


def pair(seed: int = 0, *, device: str = "works") -> CheckedWorld:
    world = CheckedWorld(seed, "ab", [on("db", "a", "b")])
    world[A].devices[B] = world[B].devices[A] = device
    world.form()
    becomes(world, lambda: voters(world) == ("a", "b"), "both vote")
    world.run(2 * SEC)
    return world


@pytest.fixture(params=range(4))
def world(request: pytest.FixtureRequest) -> Iterator[CheckedWorld]:
    world = pair(request.param)
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    yield world
    world.run(5 * SEC)


def reunite(world: CheckedWorld) -> None:
    """Let both run again, and require that they are a pair, with one copy, and at rest."""
    for machine in world.machines.values():
        if not machine.is_on:
            machine.power_on()
    becomes(world, lambda: voters(world) == ("a", "b"), "both vote again", 60 * SEC)
    becomes(world, lambda: where(world, "db") != "", "db runs")


def test_two_nodes_with_devices_are_reported_as_a_pair(world: CheckedWorld) -> None:
    for name in "ab":
        assert status.status(node_of(world, name))["warnings"] == []
    (bound,) = status.list_bounds(node_of(world, "b"))
    assert bound["lease_of_leader_usec"] > FENCE_TIMEOUT_USEC  # type: ignore[index, call-overload, operator]


def test_the_voter_without_grants_takes_over(world: CheckedWorld) -> None:
    home = where(world, "db")
    world[home].power_cut()
    becomes(world, lambda: where(world, "db") == other(home), "the other one takes it over")
    assert voters(world) == (other(home),)
    reunite(world)


def test_the_voter_with_more_grants_continues_at_once(world: CheckedWorld) -> None:
    home = where(world, "db")
    world[other(home)].power_cut()
    began = world.clock.now
    becomes(world, lambda: voters(world) == (home,), "it goes on alone")
    assert world.clock.now - began - SEC < 3 * SEC
    assert where(world, "db") == home
    assert systemctl(world, home, "stop", "db").status == 0
    assert systemctl(world, home, "start", "db").status == 0
    reunite(world)


def test_a_cut_link_fences_the_voter_with_fewer_grants(world: CheckedWorld) -> None:
    home = where(world, "db")
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    becomes(world, lambda: voters(world) == (home,), "it goes on alone")
    assert where(world, "db") == home
    world.run(20 * SEC)
    assert world[home].is_on
    assert not said(world[other(home)], MessageId.NODE_FENCED), "it comes back, and fences nobody"
    world.network.heal_all()
    reunite(world)
    assert where(world, "db") == home


def test_a_voter_that_boots_alone_waits_and_names_its_partner(world: CheckedWorld) -> None:
    for machine in world.machines.values():
        machine.power_cut()
    world.run(SEC)
    world[A].power_on()
    world.run(30 * SEC)
    assert where(world, "db") == ""
    assert not said(world[A], MessageId.NODE_FENCED)
    reunite(world)


@pytest.mark.parametrize("verb", ["poweroff", "stop_agent"])
def test_a_departure_is_no_tie(world: CheckedWorld, verb: str) -> None:
    home = where(world, "db")
    machine = world[home]
    machine.shut_down(is_reboot=False) if verb == "poweroff" else machine.stop_agent()
    becomes(world, lambda: voters(world) == (other(home),), "the other one goes on alone")
    if verb == "poweroff":
        becomes(world, lambda: where(world, "db") == other(home), "it takes over")
    world.run(10 * SEC)
    assert not said(world[other(home)], MessageId.NODE_FENCED)


def test_when_the_device_fails_units_keep_running_and_an_administrator_decides() -> None:
    world = pair()
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    home = where(world, "db")
    world[home].devices[NodeName(other(home))] = "fails"
    world[other(home)].power_cut()
    world.run(30 * SEC)
    assert where(world, "db") == home
    assert node_of(world, home).log_core.quorate is False
    assert any("confirm-off" in text for text in said(world[home], MessageId.FENCING_FAILED))
    assert synodctl(world, home, StartUnits(unit=u("db"), is_waiting=True)).status == ExitStatus.NOT_QUORATE
    assert synodctl(world, home, ConfirmOff(node=NodeName(other(home)))).status == 0
    assert voters(world) == (home,)
    assert node_of(world, home).state.nodes[NodeName(other(home))].state is NodeState.FENCED


def test_a_paused_pair_fences_nobody_and_an_administrator_decides(world: CheckedWorld) -> None:
    home = where(world, "db")
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    world[home].power_cut()
    world.run(30 * SEC)
    assert node_of(world, other(home)).log_core.quorate is False
    assert synodctl(world, other(home), ConfirmOff(node=NodeName(home))).status == 0
    assert where(world, "db") == ""
    assert synodctl(world, other(home), PauseAll(is_paused=False)).status == 0
    becomes(world, lambda: where(world, "db") == other(home), "the other one takes it over")
    reunite(world)


def test_confirm_off_is_void_when_the_node_comes_back(world: CheckedWorld) -> None:
    home = where(world, "db")
    gone = NodeName(other(home))
    world[home].devices[gone] = "hangs"
    world[gone].power_cut()
    world.run(2 * SEC)
    word = world.synodctl(home, ConfirmOff(node=gone))
    assert not word.is_done
    world[gone].power_on()
    reunite(world)
    assert word.is_done


@pytest.mark.parametrize("auxiliary", [(), (A,)])
def test_without_a_device_for_it_a_node_is_taken_over_only_after_a_confirmation(
    auxiliary: tuple[NodeName, ...],
) -> None:
    world = pair()
    agent = world[B].agent
    assert agent is not None
    world[B].devices.clear()
    agent.step(DevicesLoaded(targets=(), auxiliary=auxiliary))
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    assert where(world, "db") == "a"
    world[A].power_cut()
    world.run(60 * SEC)
    assert where(world, "db") == ""
    assert synodctl(world, "b", ConfirmOff(node=A)).status == 0
    becomes(world, lambda: where(world, "db") == "b", "b takes over")


def test_a_fenced_partner_is_no_reason_to_advise_devices(world: CheckedWorld) -> None:
    home = where(world, "db")
    world[other(home)].power_cut()
    becomes(world, lambda: voters(world) == (home,), "it goes on alone")
    assert not [one.text for one in world.problems(home) if "give each node a fence device" in one.text]


@pytest.mark.parametrize("seed", range(24))
def test_a_node_that_stops_its_agent_during_the_partners_shutdown_is_not_fenced(seed: int) -> None:
    """The end of a stream may discard its last message, which tells the partner of the commit."""
    world = pair(seed)
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    home, spare = world[where(world, "db")], world[other(where(world, "db"))]
    world.network.delay_usec = 5000
    home.shut_down(is_reboot=False, others=10 * SEC)
    world.run(seed % 8 * 1000)
    spare.stop_agent()
    world.run(30 * SEC)
    assert (spare.is_on, spare.boots) == (True, 1)


def test_a_voter_that_is_fencing_its_partner_asks_for_no_confirmation(world: CheckedWorld) -> None:
    home = where(world, "db")
    world[home].freeze_agent(60 * SEC)

    def is_told() -> bool:
        return "is being fenced" in str(status.status(node_of(world, other(home))))

    becomes(world, is_told, "status names the fencing")
    assert "confirm-off" not in str(status.status(node_of(world, other(home)))["warnings"])
