# SPDX-License-Identifier: LGPL-2.1-or-later
"""During a daemon-reexec, PID 1 may leave a request unanswered, and may or may not have queued its job."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.commands import Desired
from synod.model.unit_state import hold_of
from synod.sim.machine.unit_files import GRANT
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    cluster,
    leased_on,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def run_until_asked(world: CheckedWorld, what: str) -> list[str]:
    """Wait until an agent asks PID 1 for a job; return the list in which all that it asks for is noted."""
    asked: list[str] = []
    world.say = lambda line: asked.append(line) if "RunJob" in line else None
    world.run_until(lambda: any(what in line for line in asked), f"PID 1 is asked: {what}")
    return asked


@pytest.mark.parametrize("is_taken", [False, True])
def test_an_unanswered_start_job_is_repeated_if_pid_1_never_queued_it(*, is_taken: bool) -> None:
    world = cluster(on("db", "a"))
    start = world.systemctl("b", "start", u("db"))
    if is_taken:
        world.run_until(lambda: world["a"].services.job_of(u("db")) == "start", "PID 1 has the job")
    else:
        run_until_asked(world, "verb='start', unit='db.service'")
    world["a"].reexecute(300 * MSEC)
    world.run(250 * MSEC)
    assert "unknown" not in row(world, "db").observed.values()
    assert world.wait(start).status == 0
    assert where(world, "db") == "a"
    assert row(world, "db").failure is None
    assert world["a"].services.runs(u("db")) == 1
    # From here on its end is an end.
    world["a"].services.crash(u("db"))
    becomes(world, lambda: where(world, "db") == "a", "db is back")
    assert row(world, "db").fail_counts[world["a"].name].count == 1


@pytest.mark.parametrize("seed", range(5))
def test_an_unanswered_stop_job_is_not_a_user_s_request(seed: int) -> None:
    """The lease is back when the hold's question is understood."""
    world = cluster(leased_on("db", "b"), seed=seed)
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run_until(lambda: world["b"].services.job_of(u("db")) == "stop", "db is to stop")
    world["b"].reexecute(2 * SEC)
    world.network.heal_all()
    world.run_until(lambda: world["b"].services.show(u("db")).active == "inactive", "db is down")
    becomes(world, lambda: where(world, "db") == "b", "db is back")
    assert row(world, "db").desired is Desired.STARTED


def test_a_request_is_carried_out_on_every_node_however_late_its_pid_1_answers() -> None:
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    world["b"].reexecute(300 * MSEC)
    synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=False))
    becomes(world, lambda: where(world, "db") == "abc", "all run", 5 * SEC)
    world["b"].reexecute(300 * MSEC)
    synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=False))
    becomes(world, lambda: where(world, "db") == "", "all are down", 5 * SEC)


def test_a_hold_that_pid_1_never_took_is_started_again() -> None:
    world = cluster()
    world["b"].files.plain[u("db")] = None
    systemctl(world, "b", "start", "db")
    for machine in world.machines.values():
        machine.reload({u("db"): spec("db")})
    world.run_until(lambda: GRANT + u("db") in world["b"].run, "db is granted where it runs")
    world["b"].reexecute(100 * MSEC)
    becomes(world, lambda: world["b"].services.show(hold_of(u("db"))).active == "active", "it is held")


@pytest.mark.parametrize(
    ("name", "what"),
    [
        ("web", "verb='stop', unit='web.service'"),
        ("db", "verb='stop', unit='web.service'"),
        ("all", "verb='stop', unit='all.service'"),
        ("found", "verb='stop', unit='found.service'"),
    ],
)
def test_nothing_is_asked_again_and_again_while_pid_1_is_away(name: str, what: str) -> None:
    """What is to stop: a unit with a grant, a provider, one of many, one that was found."""
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"), spec("all", instances=None))
    world.run(3 * SEC)
    for unit in ("web", "all"):
        synodctl(world, "c", StartUnits(unit=u(unit), is_waiting=True))
    for node in "ab":
        world[node].files.plain[u("found")] = None
        systemctl(world, node, "start", "found")
    for machine in world.machines.values():
        machine.reload({**machine.specs, u("found"): spec("found")})
    world.run(SEC)
    assert row(world, "found").found
    world.synodctl("c", StopUnits(unit=u(name), is_waiting=False))
    asked = run_until_asked(world, what)
    for machine in world.machines.values():
        machine.reexecute(400 * MSEC)
    world.run(350 * MSEC)
    assert len(asked) < 12
    world.say = None
    becomes(world, lambda: where(world, name) == "", f"{name} is down")
