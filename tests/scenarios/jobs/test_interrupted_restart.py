# SPDX-License-Identifier: LGPL-2.1-or-later
"""A restart that an administrator interrupts leaves the unit stopped, as on a single node."""

from itertools import product

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.cluster.shutdown import Shutdown
from synod.engine.protocol.requests import MoveTo, StartUnits, StopUnits
from synod.model.commands import Desired
from synod.model.unit_state import SHUTDOWN
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    behave,
    cluster,
    node_of,
    on,
    premise,
    row,
    said,
    synodctl,
    systemctl,
    u,
    where,
)

FIRST_HALF, SECOND_HALF = 100 * MSEC, 600 * MSEC


def in_a_restart(usec: int) -> CheckedWorld:
    """Return a cluster in which the second half of the restart of web has to wait for another unit."""
    web = on("web", "c", after="slow db", requires="db")
    world = cluster(on("slow", "a"), on("db", "b"), web, on("part", "b", part_of="web"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    systemctl(world, "b", "start", "part")
    behave(world, "slow", start_usec=3 * SEC)
    behave(world, "web", stop_usec=300 * MSEC)
    world.systemctl("a", "start", u("slow"))
    world.run(200 * MSEC)
    world.systemctl("c", "restart", u("web"))
    world.run(usec)
    return world


@pytest.mark.parametrize(
    ("verb", "usec"), [("stop", 0), *product(("stop", "cancel"), (FIRST_HALF, SECOND_HALF))]
)
def test_it_is_a_stop_of_the_unit_and_of_its_parts(verb: str, usec: int) -> None:
    world = in_a_restart(usec)
    systemctl(world, "c", verb, "web")
    world.run(6 * SEC)
    assert (where(world, "web") + where(world, "part"), row(world, "web").desired) == ("", Desired.STOPPED)


@pytest.mark.parametrize("usec", [FIRST_HALF, SECOND_HALF])
def test_a_later_start_counts(usec: int) -> None:
    world = in_a_restart(usec)
    systemctl(world, "c", "stop", "web")
    world.run(200 * MSEC)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    assert where(world, "web") == "c"


@pytest.mark.parametrize("usec", [FIRST_HALF, SECOND_HALF])
def test_a_shutdown_that_ends_it_is_no_stop(monkeypatch: pytest.MonkeyPatch, usec: int) -> None:
    """The agent learns of the job before it learns of the shutdown."""
    world = in_a_restart(usec)
    monkeypatch.setattr(Shutdown, "begin", lambda _: None)
    world["c"].services.shut_down(lambda: None)
    world.run(SEC)
    assert row(world, "web").desired is Desired.STARTED


def test_a_job_timeout_that_ends_it_is_no_stop() -> None:
    world = in_a_restart(SECOND_HALF)
    world["c"].services.time_out(u("web"))
    world.run(6 * SEC)
    assert where(world, "web") == "c"


def test_a_restart_that_is_cancelled_before_the_unit_has_begun_to_stop_leaves_it_running() -> None:
    world = cluster(on("db", "c"), on("web", "b", requires="db", after="db"))
    systemctl(world, "b", "start", "web")
    behave(world, "web", stop_usec=SEC)
    world.systemctl("c", "restart", u("db"))
    world.run(300 * MSEC)
    systemctl(world, "c", "cancel", "db")
    world.run(5 * SEC)
    assert (where(world, "db"), row(world, "db").desired) == ("c", Desired.STARTED)


def test_the_restart_of_a_provider_that_ends_it_is_no_stop() -> None:
    world = in_a_restart(SECOND_HALF)
    world.systemctl("b", "restart", u("db"))
    world.run_until(lambda: not world["c"].services.job_of(u("web")), "its mirror takes the job along")
    world.run(6 * SEC)
    assert where(world, "web") == "c"


def test_a_start_request_during_the_recheck_brings_the_unit_back() -> None:
    world = cluster(on("web", "c"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    behave(world, "web", stop_usec=SEC)
    world["c"].news_usec = 200 * MSEC
    world.systemctl("c", "restart", u("web"))
    world.run(500 * MSEC)
    world.systemctl("c", "stop", u("web"))
    view = node_of(world, "c").view
    world.run_until(lambda: view.jobs.is_stale(SHUTDOWN), "the agent has heard of the job")
    revision = view.row(u("web")).revision
    world.synodctl("a", MoveTo(unit=u("web"), node=NodeName("c")))
    world.run_until(lambda: view.row(u("web")).revision > revision, "the request is applied")
    premise(view.jobs.is_stale(SHUTDOWN) or view.jobs.is_stale(u("web")), "the log is faster than PID 1")
    world.run(4 * SEC)
    assert (where(world, "web"), row(world, "web").desired) == ("c", Desired.STARTED)
    assert said(world["c"], MessageId.REQUEST_DROPPED, "web")


@pytest.mark.parametrize("has_new_agent", [False, True])
def test_an_automatic_restart_does_not_undo_a_stop_that_has_failed(*, has_new_agent: bool) -> None:
    world = cluster(on("db", "b"))
    behave(world, "db", restart_usec=100 * MSEC, stuck=1)
    assert systemctl(world, "b", "start", "db").status == 0
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False)).status == 0
    world.run(SEC)
    assert where(world, "db") == "b"
    world["b"].services.crash(u("db"))
    world.run(80 * MSEC)
    if has_new_agent:
        world["b"].kill_agent()
    world.run(20 * SEC)
    assert where(world, "db") == ""
    assert systemctl(world, "b", "start", "db").status == 0
    assert where(world, "db") == "b"
