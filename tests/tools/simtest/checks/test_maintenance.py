# SPDX-License-Identifier: LGPL-2.1-or-later
"""The only stop that the checker accepts in a paused cluster. test_mutations.py has one that it reports."""

from synod.engine.protocol.requests import PauseAll, StopUnits
from tests.scenarios.helpers import SEC, becomes, behave, cluster, on, synodctl, systemctl, u, where


def test_a_stop_that_failed_before_the_pause_may_be_retried() -> None:
    world = cluster(on("db", "b"))
    assert systemctl(world, "a", "start", "db").status == 0
    behave(world, "db", stuck=1000)
    world.synodctl("a", StopUnits(unit=u("db"), is_waiting=False))
    world.run(SEC)
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    world.run_until(lambda: where(world, "db") == "b", "db has survived its stop")
    world.maintenance.is_active = True
    behave(world, "db", stuck=0)
    becomes(world, lambda: not where(world, "db"), "the stop is retried", 120 * SEC)
