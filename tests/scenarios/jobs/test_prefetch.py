# SPDX-License-Identifier: LGPL-2.1-or-later
"""A start takes a single commit, and the prefetch for a queued gate starts and decides nothing."""

import cProfile

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.events import GateQueued
from synod.engine.protocol.requests import Drain, StartUnits
from tests.scenarios.helpers import (
    SEC,
    becomes,
    cluster,
    node_of,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def pair(*homes: str) -> CheckedWorld:
    world = cluster(on("db", *homes, prefer="a:9"), on("web", "b", requires="db", after="db"))
    world.run(3 * SEC)
    return world


def queue_gate(world: CheckedWorld, node: str, name: str) -> None:
    agent = world[node].agent
    assert agent is not None
    agent.step(GateQueued(unit=u(name)))


@pytest.mark.parametrize("node", "abc")
def test_the_entry_that_wants_units_grants_them(node: str) -> None:
    world = pair("a")
    assert systemctl(world, node, "start", "web").status == 0
    rows = row(world, "db"), row(world, "web")
    assert [one.grants[0].epoch for one in rows] == [one.revision for one in rows]


def test_a_queued_gate_has_the_provider_loaded_and_nothing_started() -> None:
    world, loaded = pair("a"), list[str]()
    applied = node_of(world, "b").state.applied
    world.say = lambda line: loaded.append(line.split(maxsplit=1)[1]) if "-> Prepare" in line else None
    queue_gate(world, "b", "web")
    world.run(5 * SEC)
    assert loaded == ["a -> Prepare(unit='db.service')"]
    assert node_of(world, "b").state.applied == applied
    assert (where(world, "db"), where(world, "web")) == ("", "")


def test_the_plan_for_a_queued_gate_is_made_again_after_a_new_entry() -> None:
    world = pair("a", "c")
    queue_gate(world, "b", "web")
    assert synodctl(world, "b", Drain(node=NodeName("a"), is_drained=True)).status == 0
    world.run(SEC)
    assert synodctl(world, "b", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    assert (where(world, "db"), row(world, "db").grants[0].epoch) == ("c", row(world, "db").revision)


def test_the_plan_for_one_unit_is_no_request_for_another() -> None:
    world = pair("a")
    queue_gate(world, "b", "web")
    assert synodctl(world, "b", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", ""), "db runs alone")


@pytest.mark.parametrize("seed", range(10))
def test_two_nodes_that_plan_at_once_do_not_both_get_their_way(seed: int) -> None:
    world = cluster(spec("one", separate_from="two"), spec("two"), seed=seed)
    world.run(3 * SEC)
    calls = [world.systemctl("b", "start", u("one")), world.systemctl("c", "start", u("two"))]
    assert [world.wait(call).status for call in calls] == [0, 0]
    assert len({where(world, "one"), where(world, "two")} - {""}) == 2


def test_of_many_gates_in_one_transaction_one_is_planned() -> None:
    names = [f"unit{number}" for number in range(20)]
    world = cluster(*map(spec, names))
    world.run(3 * SEC)
    with cProfile.Profile() as profile:
        for call in [world.systemctl("b", "start", u(name)) for name in names]:
            assert world.wait(call).status == 0
    counts = {getattr(one.code, "co_name", ""): one.callcount for one in profile.getstats()}
    assert counts["start_with_grants"] <= 2 + 1  # on b, and on the leader, which plans the grants again


def test_arming_the_watchdog_for_a_first_start_does_not_reconcile_all_units() -> None:
    def reconciles(others: int) -> int:
        world = cluster(on("web", "b"), *(spec(f"unit{number}") for number in range(others)))
        world.run(3 * SEC)
        with cProfile.Profile() as profile:
            assert systemctl(world, "b", "start", "web").status == 0
        counts = {getattr(one.code, "co_name", ""): one.callcount for one in profile.getstats()}
        return counts["_advance"]

    assert reconciles(50) < reconciles(0) + 50
