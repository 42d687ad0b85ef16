# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit that the failures of its group, or its own, keep off its only node gets that node back in time."""

import pytest

from synod.engine.protocol.requests import Drain, StartUnits, StopUnits
from tests.scenarios.helpers import SEC, becomes, behave, cluster, on, spec, synodctl, u, where
from tests.scenarios.units.test_retries import BROKEN, DB, break_db, runs, started

EXPIRIES = pytest.mark.parametrize("expire_usec", [5 * SEC, 600 * SEC])


def test_a_unit_that_runs_on_a_retried_node_returns_to_the_node_of_its_follower() -> None:
    world = started(spec("db", prefer="b:10"), on("web", "b", colocate_with="db"))
    break_db(world, 10 * SEC)
    behave(world, "db", "c", failures=0)
    becomes(world, lambda: where(world, "db") == "c", "db runs without web")
    behave(world, "db", failures=0)
    becomes(world, lambda: where(world, "web") == "b", "web runs", 63 * SEC)


@pytest.mark.sweep(keep=2)
@EXPIRIES
@pytest.mark.parametrize("broken", ["ip", "db"])
def test_a_group_returns_to_the_node_of_a_follower_after_the_long_pauses(
    broken: str, expire_usec: int
) -> None:
    world = started(
        spec("ip", prefer="b:10", failure_expire_usec=expire_usec),
        spec("db", colocate_with="ip", priority=1, failure_expire_usec=expire_usec),
        on("web", "b", colocate_with="ip"),
    )
    behave(world, broken, "b", failures=BROKEN)
    world["b"].services.crash(u(broken))
    becomes(world, lambda: where(world, "db") in ("a", "c"), "the group has left web behind")
    before = runs(world, "ip")
    world.run(55 * SEC)
    assert runs(world, "ip") == before
    world.run(15 * SEC)
    assert runs(world, "ip") == before + 2
    behave(world, broken, failures=0)
    world.run(160 * SEC)
    assert runs(world, "ip") == before + 2
    becomes(world, lambda: where(world, "web") == where(world, "db") == "b", "all run", 20 * SEC)


@pytest.mark.parametrize("broken", ["ip", "db"])
@pytest.mark.parametrize("has_follower", [True, False])
def test_an_undrain_brings_a_group_back_at_once_if_it_has_left_a_follower_behind(
    broken: str, *, has_follower: bool
) -> None:
    world = started(
        spec("ip", prefer="b:10"),
        spec("db", colocate_with="ip", priority=1),
        on("web", "b", colocate_with="ip"),
    )
    behave(world, broken, "b", failures=BROKEN)
    world["b"].services.crash(u(broken))
    becomes(world, lambda: where(world, "db") in ("a", "c"), "the group has left web behind")
    if not has_follower:
        synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    synodctl(world, "a", Drain(node=world["b"].name, is_drained=True))
    behave(world, broken, failures=0)
    synodctl(world, "a", Drain(node=world["b"].name, is_drained=False))
    world.run(5 * SEC)
    assert (where(world, "db") == "b", where(world, "web") == "b") == (has_follower, has_follower)


@pytest.mark.parametrize("followed", ["ip", "db"])
@pytest.mark.parametrize("can_move", [True, False])
def test_the_start_of_a_follower_waits_if_its_group_moves_for_it(followed: str, *, can_move: bool) -> None:
    world = cluster(
        spec("ip", prefer="a:10"),
        on("db", *("ab" if can_move else "a"), colocate_with="ip"),
        on("web", "b", colocate_with=followed),
    )
    world.run(3 * SEC)
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    for name in ("ip", "db"):
        behave(world, name, start_usec=SEC, stop_usec=SEC)
        synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True))
    assert where(world, "db") == "a"
    reply = world.wait(world.synodctl("c", StartUnits(unit=u("web"), is_waiting=True)), 10 * SEC)
    assert (reply.status, where(world, "web")) == ((0, "b") if can_move else (1, ""))


def test_a_drain_does_not_fail_for_a_follower_that_was_down_before() -> None:
    world = cluster(on("ip", "a", "c", prefer="a:10"), on("web", "b", colocate_with="ip"))
    world.run(3 * SEC)
    synodctl(world, "a", StartUnits(unit=u("ip"), is_waiting=True))
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    reply = synodctl(world, "a", Drain(node=world["a"].name, is_drained=True, is_waiting=True))
    assert (reply.status, where(world, "ip")) == (0, "c")


@pytest.mark.parametrize("then", ["stop", "crash"])
def test_a_follower_gets_the_group_only_when_its_rival_is_stopped(then: str) -> None:
    world = cluster(
        spec("ip"), on("db", "a", colocate_with="ip", wants="ip"), on("app", "b", colocate_with="ip")
    )
    world.run(3 * SEC)
    synodctl(world, "a", StartUnits(unit=DB, is_waiting=True))
    synodctl(world, "a", StartUnits(unit=u("app"), is_waiting=False))
    world.run(3 * SEC)
    assert (where(world, "db"), where(world, "app")) == ("a", "")
    if then == "stop":
        synodctl(world, "a", StopUnits(unit=DB, is_waiting=True))
    else:
        world["a"].services.crash(DB)
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "app")) == (("", "b") if then == "stop" else ("a", ""))


@pytest.mark.parametrize("name", ["app", "web"])
def test_a_follower_that_fails_takes_the_group_from_no_follower_of_equal_priority(name: str) -> None:
    world = started(
        spec("ip", prefer="b:10"), spec("db", colocate_with="ip"), on(name, "b", colocate_with="ip")
    )
    break_db(world, 70 * SEC)
    assert (where(world, name), runs(world, name)) == ("b", 1)


@pytest.mark.parametrize("is_up", [False, True])
def test_the_pause_is_measured_from_the_failure_whatever_becomes_of_other_nodes(*, is_up: bool) -> None:
    world = started(on("db", "b", "c", prefer="b:10"))
    break_db(world, 70 * SEC)
    behave(world, "db", "c", failures=0 if is_up else BROKEN)
    before = runs(world)
    world.run_until(lambda: runs(world) == before + 2, "both nodes are tried", 63 * SEC)
    world.run(40 * SEC)
    behave(world, "db", failures=0)
    world.synodctl("a", Drain(node=world["c"].name, is_drained=True))
    world.run(15 * SEC)
    assert not where(world, "db")
    becomes(world, lambda: where(world, "db") == "b", "db runs again", 8 * SEC)
