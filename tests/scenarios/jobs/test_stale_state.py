# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that seem to need no log entry, on a node whose copy of the state may be old."""

from dataclasses import replace
from typing import Final

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.events import DevicesLoaded
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.commands import Desired, NoOp
from synod.model.encoding import encode_command
from synod.model.state import Change, ClusterState
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    behave,
    cluster,
    demand_devices,
    on,
    row,
    synodctl,
    systemctl,
    u,
    where,
)

PAUSES: Final = (100 * MSEC, 3 * SEC)
"""Before a node misses the others, and after."""


def pair(home: str = "b", per_node: str = "") -> CheckedWorld:
    """Return a cluster in which web requires db on a; ``per_node`` names one with Instances=all."""
    specs = on("db", "a"), on("web", home, requires="db", after="db")
    world = cluster(*(replace(one, instances=None) if one.unit == u(per_node) else one for one in specs))
    world.run(3 * SEC)  # until there are three voters
    assert world.leader() is world["a"]
    return world


def cut_off(world: CheckedWorld, *names: str) -> None:
    world.network.isolate(lambda name: name in names, tuple(world.machines))


def start_on_c(world: CheckedWorld, command: str) -> Call:
    if command == "systemctl":
        return world.systemctl("c", "start", u("web"))
    return world.synodctl("c", StartUnits(unit=u("web"), is_waiting=command.endswith("--wait")))


def heal(world: CheckedWorld, after_usec: int) -> None:
    world.run(after_usec)
    world.network.heal_all()
    world.run(10 * SEC)


def empty_entries(world: CheckedWorld) -> int:
    return sum(entry.payload == encode_command(NoOp()) for entry in world.log.committed)


@pytest.mark.parametrize("pause", PAUSES)
@pytest.mark.parametrize("command", ["systemctl", "synodctl", "synodctl --wait"])
@pytest.mark.parametrize(("stopped", "node"), [("web", "b"), ("db", "a")])
def test_a_start_counts_after_a_stop_that_its_node_has_missed(
    stopped: str, node: str, command: str, pause: int
) -> None:
    world = pair()
    systemctl(world, "b", "start", "web")
    cut_off(world, "c")
    assert systemctl(world, node, "stop", stopped).status == 0
    call = start_on_c(world, command)
    heal(world, pause)
    assert (call.status, where(world, "db"), where(world, "web")) == (0, "a", "b")


def check_start_after_a_missed_stop(world: CheckedWorld, pause: int) -> None:
    """Stop db in the middle of its start, unheard by c, and start web there."""
    behave(world, "db", start_usec=2 * SEC)
    world.systemctl("a", "start", u("db"))
    world.run(100 * MSEC)
    cut_off(world, "c")
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    call = start_on_c(world, "systemctl")
    heal(world, pause)
    assert (call.status, where(world, "db"), where(world, "web")) == (0, "a", "c")


@pytest.mark.parametrize("pause", PAUSES)
def test_an_instance_starts_a_provider_whose_stop_its_node_has_missed(pause: int) -> None:
    check_start_after_a_missed_stop(pair("c", per_node="web"), pause)


@pytest.mark.parametrize("pause", PAUSES)
def test_an_instance_does_so_beside_its_request_for_another_provider(pause: int) -> None:
    web = on("web", "c", requires="db cache", after="db cache", instances=None)
    world = cluster(on("db", "a"), on("cache", "b"), web)
    world.run(3 * SEC)
    check_start_after_a_missed_stop(world, pause)


def test_an_empty_entry_voids_no_plan() -> None:
    state = ClusterState(applied=7, revision=7)
    assert (state.apply(NoOp(), 8), state) == (Change(), ClusterState(applied=8, revision=7))


def test_an_empty_entry_is_not_repeated_for_a_start_that_has_given_up() -> None:
    world = cluster(on("web", "b", dependency_timeout_usec=2 * SEC))
    world.run(3 * SEC)
    systemctl(world, "b", "start", "web")
    cut_off(world, "c")
    assert systemctl(world, "c", "start", "web").status == 1
    heal(world, 0)
    assert empty_entries(world) == 0


def test_a_start_counts_if_the_stop_and_the_empty_entry_are_applied_in_one_step() -> None:
    world = pair()
    systemctl(world, "b", "start", "web")
    for name in "ab":
        world.network.cut_one_way(world[name].name, world["c"].name)
    systemctl(world, "b", "stop", "web")
    call = start_on_c(world, "systemctl")
    world.run(100 * MSEC)
    assert empty_entries(world) == 1
    heal(world, SEC)
    assert (call.status, where(world, "web")) == (0, "b")


def test_a_start_that_was_cancelled_meanwhile_does_not_count() -> None:
    world = pair()
    systemctl(world, "b", "start", "web")
    cut_off(world, "c")
    systemctl(world, "b", "stop", "web")
    call = start_on_c(world, "systemctl")
    world.run(100 * MSEC)
    systemctl(world, "c", "cancel", "web")
    heal(world, 0)
    assert (call.answer, row(world, "web").desired, where(world, "web")) == ("canceled", Desired.STOPPED, "")


@pytest.mark.parametrize("pause", range(50 * MSEC, 600 * MSEC, 100 * MSEC))
def test_a_later_stop_on_the_same_node_stands(pause: int) -> None:
    """The empty entry is lost with the stream; repeated, it comes after that stop."""
    world = pair()
    behave(world, "web", start_usec=5 * SEC)
    world.systemctl("b", "start", u("web"))
    world.run(SEC)
    world.network.reset(world["c"].name, world["a"].name)
    start_on_c(world, "synodctl --wait")
    world.run(pause)
    assert synodctl(world, "c", StopUnits(unit=u("web"), is_waiting=False)).status == 0
    world.run(10 * SEC)
    assert (row(world, "web").desired, where(world, "web")) == (Desired.STOPPED, "")


def test_a_later_stop_elsewhere_stands() -> None:
    world = pair()
    behave(world, "web", start_usec=5 * SEC)
    world.systemctl("b", "start", u("web"))
    world.run(SEC)
    call = start_on_c(world, "systemctl")
    world.run(20 * MSEC)
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    world.run(10 * SEC)
    assert (call.status, row(world, "web").desired, empty_entries(world)) == (1, Desired.STOPPED, 1)


def test_without_a_quorum_a_confirmation_by_the_unit_s_node_is_enough() -> None:
    world = cluster(on("web", "b"), nodes="abcde")
    demand_devices(world)
    agent = world["c"].agent
    assert agent is not None
    agent.step(DevicesLoaded(targets=(world["b"].name,)))  # else web stops with the lease
    world.run(10 * SEC)
    systemctl(world, "b", "start", "web")
    for name in "ade":
        world[name].power_cut()
    call = systemctl(world, "c", "start", "web")
    assert call.status == 0
    assert 2 * SEC <= call.ended - call.begun < 3 * SEC


def test_synodctl_reports_no_success_for_a_start_that_the_log_has_not_confirmed() -> None:
    world = pair()
    systemctl(world, "b", "start", "web")
    cut_off(world, "c")
    assert world.wait(start_on_c(world, "synodctl")).status == ExitStatus.TIMEOUT


@pytest.mark.parametrize("per_node", ["", "web", "db"])
@pytest.mark.parametrize("is_provided", [False, True])
def test_an_ordinary_start_costs_no_empty_entry(per_node: str, *, is_provided: bool) -> None:
    world = pair(per_node=per_node)
    if is_provided:
        systemctl(world, "a", "start", "db")
    assert systemctl(world, "b", "start", "web").status == 0
    assert empty_entries(world) == 0
