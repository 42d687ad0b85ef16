# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parts: unannotated units that run under the grant of an umbrella unit (docs/safety.md, 2.6)."""

import pytest

from simtest.world import CheckedWorld
from synod.base.messages import MessageId
from synod.engine.protocol.requests import MoveTo, PauseAll
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    on,
    row,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def umbrella(*others: UnitSpec, parts: str = "main", **keys: object) -> CheckedWorld:
    """Return a cluster in which db prefers b, and only wants its parts."""
    world = cluster(spec("db", prefer="b:10", **keys), *others)
    for machine in world.machines.values():
        machine.files.parts[u("db")] = tuple(map(u, parts.split()))
        machine.reload(machine.specs)
    world.run(3 * SEC)
    return world


def test_a_start_on_a_passive_node_starts_no_part_there() -> None:
    world = umbrella()
    for node in "abc":
        assert systemctl(world, node, "start", "db").status == 0
        systemctl(world, node, "start", "main")
    assert (where(world, "db"), where(world, "main")) == ("b", "b")


@pytest.mark.parametrize("stop_sec", [1, 20])
def test_a_move_waits_for_the_part_and_keeps_the_order(stop_sec: int) -> None:
    world = umbrella(on("web", "a", requires="db", after="db"), fences_when_stuck=True)
    behave(world, "main", start_usec=stop_sec * SEC, stop_usec=stop_sec * SEC)
    behave(world, "web", stop_usec=SEC)
    systemctl(world, "a", "start", "web")
    order = Order(world)
    synodctl(world, "a", MoveTo(unit=u("db"), node="c"))
    becomes(world, lambda: where(world, "main") + where(world, "web") == "ca", "the move", 60 * SEC)
    steps = ("web inactive", "main deactivating b", "main inactive b", "main activating c", "web activating")
    assert sorted(steps, key=order.index) == list(steps)
    assert said(world["b"], MessageId.STOP_FAILED) == said(world["c"], MessageId.STOP_FAILED) == []


def test_a_provider_stops_after_the_part_of_its_dependent() -> None:
    world = umbrella(on("disk", "a"), requires="disk", after="disk")
    behave(world, "main", stop_usec=3 * SEC)
    systemctl(world, "a", "start", "db")
    order = Order(world)
    systemctl(world, "a", "stop", "disk")
    assert order.index("main inactive b") < order.index("disk deactivating a")


def test_the_failure_of_the_last_part_is_a_failure_of_the_umbrella() -> None:
    world = umbrella(failure_limit=2)
    systemctl(world, "a", "start", "db")
    for expected in ("b", "ac"):
        world["b"].services.crash(u("main"))
        world.run(3 * SEC)
        assert where(world, "main") == where(world, "db") in list(expected)
    assert row(world, "db").fail_counts["b"].reason == "its part main.service has failed"


def test_a_failed_part_does_not_stop_the_other_parts() -> None:
    world = umbrella(parts="main test")
    systemctl(world, "a", "start", "db")
    world["b"].services.crash(u("test"))
    world.run(10 * SEC)
    assert (where(world, "main"), world["b"].services.runs(u("main"))) == ("b", 1)


def test_a_part_that_was_stopped_by_hand_or_failed_in_a_pause_stays_down() -> None:
    world = umbrella()
    systemctl(world, "a", "start", "db")
    systemctl(world, "b", "stop", "main")
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "main")) == ("b", "")
    systemctl(world, "b", "start", "main")
    synodctl(world, "a", PauseAll(is_paused=True))
    world.run(SEC)
    world["b"].services.crash(u("main"))
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "main")) == ("b", "")
    synodctl(world, "a", PauseAll(is_paused=False))
    becomes(world, lambda: where(world, "main") == "b", "it is recovered")


def test_the_parts_of_a_failed_unit_are_stopped_before_it_starts_elsewhere() -> None:
    world = umbrella(failure_limit=1)
    behave(world, "main", stop_usec=2 * SEC)
    systemctl(world, "a", "start", "db")
    order = Order(world)
    world["b"].services.crash(u("db"))
    becomes(world, lambda: where(world, "main") in ("a", "c"), "it runs elsewhere")
    assert order.index("main inactive b") < order.index("main activating")


def test_a_part_that_survives_its_stop_keeps_the_grant() -> None:
    world = umbrella()
    systemctl(world, "a", "start", "db")
    behave(world, "main", "b", stuck=4)
    synodctl(world, "a", MoveTo(unit=u("db"), node="c"))
    world.run(8 * SEC)
    assert (where(world, "db"), where(world, "main")) == ("", "b")
    assert "its part main.service remains" in said(world["b"], MessageId.STOP_FAILED)[0]
    becomes(world, lambda: where(world, "main") == "c", "it has moved")


@pytest.mark.parametrize("delay_msec", [0, 300, 3000])
def test_a_start_soon_after_a_stop_brings_the_part_back(delay_msec: int) -> None:
    world = umbrella()
    behave(world, "main", stop_usec=SEC)
    systemctl(world, "a", "start", "db")
    systemctl(world, "b", "stop", "db")
    world.run(delay_msec * MSEC)
    assert systemctl(world, "b", "start", "db").status == 0
    becomes(world, lambda: where(world, "db") == where(world, "main") == "b", "both run")


def test_a_restart_restarts_the_part() -> None:
    world = umbrella()
    systemctl(world, "a", "start", "db")
    assert systemctl(world, "b", "restart", "db").status == 0
    world.run(2 * SEC)
    assert (where(world, "main"), world["b"].services.runs(u("main"))) == ("b", 2)


@pytest.mark.parametrize("stop_sec", [1, 100])
def test_a_node_that_is_cut_off_ends_its_part_before_the_takeover(stop_sec: int) -> None:
    world = umbrella()
    behave(world, "main", "b", stop_usec=stop_sec * SEC)
    systemctl(world, "a", "start", "db")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run_until(lambda: where(world, "main") in ("a", "c"), "the takeover")
    assert not world["b"].services.show(u("main")).is_populated
    assert (world["b"].is_on, world["b"].boots) == (True, 1), "no reset was needed"
