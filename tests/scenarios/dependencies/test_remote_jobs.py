# SPDX-License-Identifier: LGPL-2.1-or-later
"""A remote job is waited for as long as its reply can still arrive, and no longer."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import ReloadUnits, Request, RestartUnits, StartUnits
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, on, synodctl, u, where


def restarting() -> tuple[CheckedWorld, Call]:
    """Return a cluster in which db is being restarted on b, in 3 s, and on c, in 20 s."""
    world = cluster(on("db", "b", "c", instances=None))
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(2 * SEC)
    behave(world, "db", "b", start_usec=3 * SEC)
    behave(world, "db", "c", start_usec=20 * SEC)
    call = world.synodctl("a", RestartUnits(unit=u("db")))
    world.run(100 * MSEC)
    return world, call


@pytest.mark.parametrize("mishap", ["kill_agent", "power_cut"])
def test_no_answer_can_come_from_one_node_and_the_other_is_waited_for(mishap: str) -> None:
    world, call = restarting()
    getattr(world["b"], mishap)()
    assert world.wait(call, 25 * SEC).status == ExitStatus.OUTCOME_UNKNOWN
    assert "c" in where(world, "db")


def test_a_stream_reset_loses_no_remote_job() -> None:
    world, call = restarting()
    world.network.cut("a", "b")
    world.run(1500 * MSEC)
    world.network.heal_all()
    assert world.wait(call, 25 * SEC).status == ExitStatus.SUCCESS


def test_a_reload_reaches_every_instance_and_starts_none() -> None:
    world, reload = cluster(on("db", "b", "c", instances=None)), ReloadUnits(unit=u("db"))
    assert synodctl(world, "a", reload).status == ExitStatus.FAILURE
    assert where(world, "db") == ""
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(2 * SEC)
    assert synodctl(world, "a", reload).status == 0
    assert [world[node].services.reloads(u("db")) for node in "bc"] == [1, 1]


@pytest.mark.parametrize("cut_usec", [5 * SEC, 30 * SEC], ids=["lost", "fenced"])
@pytest.mark.parametrize(
    "request_",
    [ReloadUnits(unit=u("db")), RestartUnits(unit=u("db")), RestartUnits(unit=u("db"), is_rolling=True)],
    ids=["reload", "restart", "rolling"],
)
def test_an_instance_that_was_cut_off_earlier_is_named(request_: Request, cut_usec: int) -> None:
    world = cluster(on("db", "a", "b", "c", instances=None))
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(2 * SEC)
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(cut_usec)
    call = synodctl(world, "a", request_)
    assert "b" in where(world, "db")
    assert (call.status, "no reply from b" in call.answer) == (ExitStatus.OUTCOME_UNKNOWN, True)


def test_a_reload_does_not_call_a_unit_inactive_that_runs_on_a_node_out_of_reach() -> None:
    world = cluster(on("db", "b", instances=None))
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(2 * SEC)
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(5 * SEC)
    call = world.wait(world.synodctl("a", ReloadUnits(unit=u("db"))), SEC)
    assert (call.status, where(world, "db")) == (ExitStatus.OUTCOME_UNKNOWN, "b")
