# SPDX-License-Identifier: LGPL-2.1-or-later
"""The waits that the end of a fuzz run accepts, and those that it reports."""

from dataclasses import replace

from simtest.convergence import divergence
from synod.engine.protocol.requests import StartUnits
from tests.scenarios.dependencies.test_waiting_starts import share
from tests.scenarios.helpers import SEC, behave, cluster, node_of, row, spec, systemctl, u, where


def test_a_provider_that_was_annotated_after_the_start_needs_another_start() -> None:
    world = cluster(spec("web", requires_any="db"))
    assert systemctl(world, "a", "start", "web").status != 0
    for machine in world.machines.values():
        machine.reload({**machine.specs, u("db"): spec("db")})
    world.run(5 * SEC)
    assert row(world, "web").is_wanted
    assert not where(world, "db")
    assert divergence(world) == []
    assert systemctl(world, "a", "start", "web").status == 0
    assert where(world, "web")


def test_a_provider_that_lost_a_conflict_is_not_expected_to_start() -> None:
    web = spec("web", requires="cache", requires_any="db job", dependency_timeout_usec=5 * SEC)
    world = cluster(web, spec("cache"), spec("db", conflicts="cache"), spec("job"))
    behave(world, "job", is_brief=True)
    assert systemctl(world, "a", "start", "web").status != 0
    world.run(5 * SEC)
    assert row(world, "web").is_wanted
    assert not where(world, "db")
    assert divergence(world) == []


def test_a_provider_that_is_not_started_for_another_reason_is_reported() -> None:
    world = cluster(spec("web", requires_any="job"), spec("db"), spec("job"))
    behave(world, "job", is_brief=True)
    assert systemctl(world, "a", "start", "web").status != 0
    # The resulting state is that of a start which has wrongly skipped db.
    for machine in world.machines.values():
        machine.reload({**machine.specs, u("web"): spec("web", requires_any="db job")})
    world.run(5 * SEC)
    assert "no start of db.service has been requested" in "".join(divergence(world))


def test_a_per_node_unit_may_wait_for_a_provider_that_runs_on_the_wrong_node() -> None:
    """Even if one of its instances has survived a stop job."""
    web = spec("web", instances=None, requires="db", after="db")
    world = cluster(web, spec("db", prefer="a:10"))
    assert systemctl(world, "a", "start", "web").status == 0
    for machine in world.machines.values():
        machine.reload({**machine.specs, web.unit: replace(web, shares=share("c/db"))})
    world.run(SEC)
    behave(world, "web", stuck=1)
    systemctl(world, "a", "restart", "web")
    world.synodctl("a", StartUnits(unit=web.unit, is_waiting=False))
    world.run(5 * SEC)
    assert (row(world, "web").is_wanted, where(world, "web"), where(world, "db")) == (True, "a", "a")
    assert "waits for c/db" in node_of(world, "a").start_check.evaluate(web.unit).text
    assert divergence(world) == []
