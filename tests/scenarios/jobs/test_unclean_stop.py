# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stop that leaves the unit failed still counts as a stop, even if it interrupts a start."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import MoveTo, StopUnits
from synod.model.commands import Desired
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    on,
    row,
    synodctl,
    systemctl,
    u,
    where,
)

ENDS = pytest.mark.parametrize("is_unclean", [False, True])


def running(*, is_unclean: bool, **keys: object) -> CheckedWorld:
    """Return a cluster in which db runs on a, and may run on b, or on c."""
    world = cluster(on("db", "a", "b", "c", prefer="a:9 b:5", **keys))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    behave(world, "db", is_unclean=is_unclean, start_usec=2 * SEC)
    return world


def wait_for_start(world: CheckedWorld, node: str) -> None:
    world.run_until(lambda: world[node].services.show(u("db")).sub == "start", "db starts", 30 * SEC)
    world.run(500 * MSEC)


@ENDS
@pytest.mark.parametrize("cause", ["crash", "move", "loss"])
def test_a_stop_of_a_start_that_the_cluster_has_made_is_not_undone(cause: str, is_unclean: bool) -> None:
    world, home = running(is_unclean=is_unclean), "a" if cause == "crash" else "b"
    if cause == "crash":
        world["a"].services.crash(u("db"))
    elif cause == "move":
        synodctl(world, "c", MoveTo(unit=u("db"), node=NodeName("b")))
    else:
        world["a"].power_cut()
    wait_for_start(world, home)
    assert systemctl(world, home, "stop", "db").status == 0
    world.run(10 * SEC)
    assert (where(world, "db"), row(world, "db").desired) == ("", Desired.STOPPED)


@ENDS
def test_a_stop_does_not_raise_the_fail_count(is_unclean: bool) -> None:
    world = running(is_unclean=is_unclean, failure_limit=1)
    for node in "bab":
        synodctl(world, "c", MoveTo(unit=u("db"), node=NodeName(node)))
        becomes(world, lambda node=node: where(world, "db") == node, "db has moved")
    assert systemctl(world, "b", "restart", "db").status == 0
    world.run(SEC)
    assert (where(world, "db"), row(world, "db").fail_counts) == ("b", {})


def alarmed() -> CheckedWorld:
    """Return a cluster with units on b and c that follow the end of db on a."""
    db = on("db", "a", on_failure="alarm", on_success="cheer")
    world = cluster(db, on("alarm", "b"), on("cheer", "c"))
    world.run(3 * SEC)
    return world


@pytest.mark.parametrize(
    ("is_unclean", "msec", "started"), [(False, 3000, "c"), (True, 3000, "b"), (True, 500, "b")]
)
def test_a_stop_that_fails_is_no_success(is_unclean: bool, msec: int, started: str) -> None:
    world = alarmed()
    behave(world, "db", is_unclean=is_unclean, start_usec=2 * SEC)
    world.systemctl("a", "start", u("db"))
    world.run(msec * MSEC)
    systemctl(world, "a", "stop", "db")
    world.run(SEC)
    assert where(world, "alarm") + where(world, "cheer") == started


def test_an_old_failure_does_not_count_for_a_start_that_never_began() -> None:
    db = on("db", "a", on_failure="alarm", after="disk")
    world = cluster(db, on("alarm", "b"), on("disk", "c"))
    world.run(3 * SEC)
    behave(world, "db", failures=1)
    behave(world, "disk", start_usec=5 * SEC)
    assert systemctl(world, "a", "start", "db").status == 1
    world.run(SEC)
    systemctl(world, "b", "stop", "alarm")
    for node, name in (("c", "disk"), ("b", "db")):
        world.systemctl(node, "start", u(name))
        world.run(500 * MSEC)
    assert row(world, "db").grants
    synodctl(world, "b", StopUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    assert where(world, "alarm") == ""


def test_a_provider_that_a_new_agent_finds_stopping_was_not_skipped() -> None:
    """No signal has shown it as up, and the dependents of a skipped unit would start."""
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"))
    world.run(3 * SEC)
    behave(world, "db", start_usec=2 * SEC, stop_usec=2 * SEC)
    start = world.systemctl("b", "start", u("web"))
    wait_for_start(world, "a")
    world["a"].kill_agent()
    systemctl(world, "a", "stop", "db")
    assert (world.wait(start).status, where(world, "web")) == (1, "")


def test_a_command_that_has_outlived_its_cancelled_job_was_not_stopped() -> None:
    """It is over when the agent gets to read it, and another start has seen it to its end."""
    world = cluster(on("db", "a"))
    world.run(3 * SEC)
    behave(world, "db", start_usec=520 * MSEC, is_brief=True)
    world.systemctl("b", "start", u("db"))
    wait_for_start(world, "a")
    world["a"].news_usec = 400 * MSEC
    for verb in ("cancel", "start"):
        world.systemctl("a", verb, u("db"))
    world.run(3 * SEC)
    assert row(world, "db").is_done
