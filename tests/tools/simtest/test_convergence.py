# SPDX-License-Identifier: LGPL-2.1-or-later
"""The waits for RequiresAny= that the end of a fuzz run accepts, and those that it reports."""

from simtest.convergence import divergence
from tests.scenarios.helpers import SEC, behave, cluster, row, spec, systemctl, u, where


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
