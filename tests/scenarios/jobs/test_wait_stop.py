# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl stop --wait succeeds only when no instance of the unit is running."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.requests import ConfirmOff, StartUnits, StopUnits
from tests.scenarios.helpers import SEC, behave, cluster, on, spec, synodctl, systemctl, u, where


def per_node(*nodes: str) -> CheckedWorld:
    world = cluster(on("db", *nodes, instances=None))
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    return world


def stop(world: CheckedWorld) -> Call:
    return synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True))


@pytest.mark.parametrize("rest", [0, SEC], ids=["at once", "later"])
def test_it_waits_for_the_slowest_instance(rest: int) -> None:
    world = per_node("a", "b", "c")
    behave(world, "db", "b", stop_usec=5 * SEC)
    for _ in range(2):  # the second time the log knows of an earlier end
        world.run(rest)
        call = stop(world)
        assert (call.status, (call.ended - call.begun) // SEC) == (0, 5)
        assert systemctl(world, "b", "start", "db").status == 0


def test_the_state_of_an_instance_on_a_lost_node_is_unknown() -> None:
    world = per_node("a", "b")
    world["b"].power_cut()
    world.run(SEC)
    for _ in range(2):  # before its lease is over, and after
        call = stop(world)
        assert (call.status, where(world, "db")) == (ExitStatus.OUTCOME_UNKNOWN, "")
        assert call.answer == (
            "db.service may still run on b, which cannot be reached; "
            "if b is powered off, run: synodctl confirm-off b --yes"
        )
        world.run(20 * SEC)
    assert synodctl(world, "a", ConfirmOff(node=NodeName("b"))).status == 0
    assert stop(world).status == 0


@pytest.mark.parametrize("how", ["shut down", "lost, and may not run it"])
def test_a_node_without_an_instance_is_not_waited_for(how: str) -> None:
    world = per_node("a", "b") if how == "shut down" else per_node("a")
    world.run(SEC)
    if how == "shut down":
        world["b"].shut_down(is_reboot=False)
    else:
        world["b"].power_cut()
    world.run(20 * SEC)
    call = stop(world)
    assert (call.status, (call.ended - call.begun) // SEC) == (0, 0)


@pytest.mark.parametrize("instances", [1, None])
def test_the_wait_ends_when_a_start_supersedes_the_stop(instances: int | None) -> None:
    world = cluster(on("db", "a", instances=instances), on("web", "b", requires="db", after="db"))
    behave(world, "web", stop_usec=3 * SEC)
    assert systemctl(world, "b", "start", "web").status == 0
    stop = world.synodctl("c", StopUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=False))
    world.run(SEC)
    assert (stop.status, stop.answer) == (1, "the stop of db.service was canceled: it was started again")


@pytest.mark.parametrize(
    ("instances", "answer"),
    [
        (1, (0, "")),
        (None, (1, "the stop of db.service was canceled: web.service upholds it")),
    ],
)
def test_the_wait_for_the_stop_of_an_upheld_unit(instances: int | None, answer: tuple[int, str]) -> None:
    world = cluster(on("db", "a", instances=instances), on("web", "b", upholds="db"))
    assert systemctl(world, "b", "start", "web").status == 0
    world.run(SEC)
    stop = world.synodctl("c", StopUnits(unit=u("db"), is_waiting=True))
    world.run(2 * SEC)
    assert ((stop.status, stop.answer), where(world, "db")) == (answer, "a")


def test_it_waits_for_copies_that_ran_before_they_were_annotated() -> None:
    world = cluster()
    behave(world, "db", stop_usec=3 * SEC)
    for node in "ab":
        world[node].files.plain[u("db")] = None
        assert systemctl(world, node, "start", "db").status == 0
    for node in "abc":
        world[node].reload({u("db"): spec("db")})
    world.run(3 * SEC)
    call = stop(world)
    assert (call.status, (call.ended - call.begun) // SEC) == (0, 3)
