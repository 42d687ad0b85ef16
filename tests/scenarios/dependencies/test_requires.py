# SPDX-License-Identifier: LGPL-2.1-or-later
"""An exclusive unit's Requires= has no mirror: its gate waits for the provider, and the barrier stops it."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.events import Received
from synod.engine.protocol.messages import RemoteJob
from synod.engine.protocol.requests import RestartUnits, StopUnits
from synod.model.commands import Desired
from synod.model.unit_state import mirror_of
from synod.sim.machine.unit_files import UP
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    behave,
    cluster,
    node_of,
    on,
    row,
    synodctl,
    systemctl,
    u,
    where,
)


def pair(instances: int | None = 1, after: str = "db") -> CheckedWorld:
    world = cluster(on("db", "b"), on("web", "c", requires="db", after=after, instances=instances))
    world.run(SEC)
    return world


@pytest.mark.parametrize("instances", [1, None])
def test_only_a_per_node_dependent_has_a_mirror(instances: int | None) -> None:
    world = pair(instances)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    has_mirror = world["c"].services.show(mirror_of(u("db"))).is_up
    assert has_mirror == (UP + u("db") in world["c"].run) == (instances is None)


@pytest.mark.parametrize("stop", ["systemctl", "synodctl"])
@pytest.mark.parametrize("instances", [1, None])
def test_a_start_past_its_gate_fails_when_the_provider_stops(instances: int | None, stop: str) -> None:
    """It waits for a unit of its own node; left alone it would be skipped, with status 0."""
    world = pair(instances, after="db disk")
    world["c"].files.plain[u("disk")] = None
    behave(world, "disk", start_usec=3 * SEC)
    world.systemctl("c", "start", u("disk"))
    start = world.systemctl("c", "start", u("web"))
    world.run(SEC)
    if stop == "systemctl":
        world.systemctl("b", "stop", u("db"))
    else:
        world.synodctl("a", StopUnits(unit=u("db"), is_waiting=True))
    world.run(5 * SEC)
    assert (start.status, where(world, "db"), where(world, "web")) == (1, "", "")


def with_failed_provider(instances: int | None = 1) -> CheckedWorld:
    """Return a cluster in which web runs on after db has failed; it wants cache, and is slow to stop."""
    web = on("web", "c", requires="db", wants="cache", after="db", instances=instances)
    world = cluster(on("db", "b", failure_limit=0), on("cache", "a"), web)
    systemctl(world, "c", "start", "web")
    world["b"].services.crash(u("db"))
    world.run(2 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "c")
    behave(world, "web", stop_usec=4 * SEC)
    return world


@pytest.mark.parametrize("instances", [1, None])
def test_a_restart_starts_a_provider_that_has_failed(instances: int | None) -> None:
    world = with_failed_provider(instances)
    assert systemctl(world, "c", "restart", "web").status == 0
    assert (where(world, "db"), where(world, "web")) == ("b", "c")


def test_synodctl_restart_starts_a_provider_that_has_failed() -> None:
    world = with_failed_provider()
    assert synodctl(world, "a", RestartUnits(unit=u("web"))).status == 0
    assert (where(world, "db"), where(world, "web")) == ("b", "c")


def test_a_remote_restart_superseded_by_a_stop_starts_no_provider() -> None:
    world = with_failed_provider()
    world.synodctl("b", StopUnits(unit=u("web"), is_waiting=False))
    world.run_until(lambda: not node_of(world, "c").view.row(u("web")).is_wanted, "the stop is known")
    world.run(MSEC)
    agent = world["c"].agent
    assert agent is not None
    agent.step(Received(peer=NodeName("a"), message=RemoteJob(order=1, unit=u("web"), verb="restart")))
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "")


@pytest.mark.parametrize("instances", [1, None])
def test_a_start_of_a_running_unit_fails_with_its_provider(instances: int | None) -> None:
    """At once: it waited for its timeout, since the unit itself was up."""
    world = with_failed_provider(instances)
    behave(world, "db", failures=1)
    start = world.systemctl("c", "start", u("web"))
    world.run(2 * SEC)
    assert (start.status, where(world, "web")) == (1, "c")


@pytest.mark.parametrize("seed", range(4))
def test_a_new_agent_does_not_check_a_start_against_a_partly_replayed_log(seed: int) -> None:
    world = cluster(on("db", "b", failure_limit=0), on("web", "c", requires="db", after="db"), seed=seed)
    world.run(SEC)
    systemctl(world, "c", "start", "web")
    world.run(2 * SEC)
    world["b"].services.crash(u("db"))
    world.run(2 * SEC)
    world["c"].kill_agent()
    assert systemctl(world, "c", "start", "web").status == 0
    assert where(world, "db") == "b"


def test_the_start_request_of_a_restart_does_not_undo_a_later_stop() -> None:
    world = with_failed_provider()
    world.systemctl("c", "restart", u("web"))
    world.run(500 * MSEC)
    systemctl(world, "a", "stop", "cache")
    world.run(7 * SEC)
    assert (row(world, "cache").desired, where(world, "cache")) == (Desired.STOPPED, "")


def test_the_await_of_another_unit_does_not_end_a_start() -> None:
    db = on("db", "b", dependency_timeout_usec=SEC)
    world = cluster(db, on("web", "c", requires="db", after="db"), on("user", "c", wants="db", after="db"))
    behave(world, "db", start_usec=3 * SEC)
    world.systemctl("c", "start", u("user"))
    assert systemctl(world, "c", "start", "web").status == 0
