# SPDX-License-Identifier: LGPL-2.1-or-later
"""RequiresAny=: only the stop of the last provider propagates to the unit and its parts."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.placement import Share
from tests.scenarios.helpers import (
    SEC,
    Order,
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

KINDS = pytest.mark.parametrize(("users", "providers"), [(1, 1), (1, None), (None, 1), (None, None)])


def running(users: int | None, providers: int | None) -> CheckedWorld:
    """Return a cluster in which web, which has a part, needs one or two; each of those needs a disk."""
    world = cluster(
        on("disk1", "a"),
        on("one", "b", instances=providers, requires="disk1", after="disk1"),
        on("disk2", "a"),
        on("two", "a", instances=providers, requires="disk2", after="disk2"),
        on("web", "c", instances=users, requires_any="one two"),
        on("part", "c", instances=users, part_of="web", after="web"),
    )
    world.run(2 * SEC)
    send(world, "start", "web", "part")
    return world


def send(world: CheckedWorld, verb: str, *names: str) -> None:
    for name in names:
        request = (StartUnits if verb == "start" else StopUnits)(unit=u(name), is_waiting=False)
        assert synodctl(world, "a", request).status == 0
    world.run(SEC)


def assert_both_on(world: CheckedWorld, node: str) -> None:
    becomes(world, lambda: where(world, "web") == where(world, "part") == node, f"both are on '{node}'")


@KINDS
@pytest.mark.parametrize("name", ["one", "disk1"])
def test_the_stop_of_one_provider_does_not_touch_a_part(
    users: int | None, providers: int | None, name: str
) -> None:
    world = running(users, providers)
    order = Order(world)
    send(world, "stop", name)
    assert not where(world, "one")
    assert [line for line in order.lines if line.startswith(("web ", "part "))] == []


@KINDS
@pytest.mark.parametrize("stopped", ["one two", "one disk2", "disk1 two", "disk1 disk2"])
@pytest.mark.parametrize("is_at_once", [False, True])
def test_all_comes_back_with_either(
    users: int | None, providers: int | None, stopped: str, is_at_once: bool
) -> None:
    world = running(users, providers)
    for first in stopped.split():
        for names in [stopped.split()] if is_at_once else [[name] for name in stopped.split()]:
            send(world, "stop", *names)
        assert_both_on(world, "")
        send(world, "start", first)
        assert_both_on(world, "c")


@KINDS
@pytest.mark.parametrize("seconds", [0, 20], ids=["online", "fenced"])
@pytest.mark.parametrize("started", ["one", "two"])
def test_the_last_provider_is_stopped_when_its_node_is_gone(
    users: int | None, providers: int | None, seconds: int, started: str
) -> None:
    world = running(users, providers)
    send(world, "stop", "two")
    world["b"].power_cut()
    world.run(seconds * SEC)
    assert where(world, "web") == "c"
    send(world, "stop", "one")
    world["b"].power_on_later(15 * SEC)
    assert_both_on(world, "")
    world.run(20 * SEC)
    send(world, "start", started)
    assert_both_on(world, "c")


@KINDS
def test_a_provider_that_is_gone_is_stopped_while_another_serves(
    users: int | None, providers: int | None
) -> None:
    world = running(users, providers)
    order = Order(world)
    world["b"].power_cut()
    world.run(20 * SEC)
    send(world, "stop", "one")
    assert [line for line in order.lines if line.startswith(("web ", "part "))] == []


@pytest.mark.parametrize("users", [1, None])
def test_a_second_stop_of_one_provider_while_the_other_waits_for_recovery(users: int | None) -> None:
    world = running(users, 1)
    send(world, "stop", "two")
    order = Order(world)
    world["b"].power_cut()
    world.run(20 * SEC)
    send(world, "stop", "two")
    assert [line for line in order.lines if line.startswith(("web ", "part "))] == []


@KINDS
@pytest.mark.parametrize("failures", [0, 1])
def test_the_other_provider_is_still_starting(
    users: int | None, providers: int | None, failures: int
) -> None:
    world = running(users, providers)
    send(world, "stop", "two")
    behave(world, "two", start_usec=5 * SEC, failures=failures)
    send(world, "start", "two")
    send(world, "stop", "one")
    assert_both_on(world, "")
    world.run(5 * SEC)
    assert_both_on(world, "" if failures else "c")


@pytest.mark.parametrize("users", [1, None])
def test_an_instance_that_was_started_after_its_stop_serves(users: int | None) -> None:
    world = running(users, None)
    send(world, "stop", "two")
    systemctl(world, "a", "start", "two")
    world.run(SEC)
    order = Order(world)
    send(world, "stop", "disk1")
    assert [line for line in order.lines if line.startswith(("web ", "part "))] == []


@pytest.mark.parametrize("cause", ["both fail with their disk", "the other has lost its own choice"])
def test_both_providers_go_down_at_once(cause: str) -> None:
    is_crash = "fail" in cause
    world = cluster(
        on("disk", "a", failure_limit=0),
        on("one", "b", binds_to="disk", after="disk"),
        on("two", "b", binds_to="disk", after="disk") if is_crash else on("two", "b", requires_any="own"),
        on("own", "a"),
        on("web", "c", requires_any="one two"),
        on("part", "c", part_of="web", after="web"),
    )
    send(world, "start", "web", "part")
    behave(world, "two", stop_usec=SEC // 2)
    if is_crash:
        world["a"].services.crash(u("disk"))
    else:
        send(world, "stop", "own", "one")
    world.run(3 * SEC)
    assert_both_on(world, "")


def test_nobody_comes_after_a_unit_whose_only_choice_is_over() -> None:
    world = cluster(on("job", "a"), on("web", "b", requires_any="job"), on("top", "c", after="web"))
    behave(world, "job", is_brief=True)
    world.run(2 * SEC)
    send(world, "start", "web")
    assert world.wait(world.systemctl("c", "start", u("top")), 2 * SEC).status == 0


@pytest.mark.parametrize("verb", ["systemctl", "synodctl"])
def test_a_start_is_refused_when_that_of_every_choice_is(verb: str) -> None:
    choices = (on(name, "a", requisite="disk") for name in ("one", "two"))
    world = cluster(on("disk", "a"), *choices, on("web", "b", requires_any="one two"))
    world.run(2 * SEC)
    start = StartUnits(unit=u("web"), is_waiting=False)
    call = world.systemctl("b", "start", u("web")) if verb == "systemctl" else world.synodctl("b", start)
    assert world.wait(call, 3 * SEC).status != 0
    assert not row(world, "web").is_wanted


def test_a_choice_that_runs_will_do_though_it_could_not_be_started() -> None:
    disk = on("disk", "a", failure_limit=0)
    world = cluster(disk, on("two", "a", requisite="disk"), on("web", "b", requires_any="two"))
    world.run(2 * SEC)
    send(world, "start", "disk", "two")
    world["a"].services.crash(u("disk"))
    becomes(world, lambda: not row(world, "disk").is_wanted, "disk is given up")
    assert (systemctl(world, "b", "start", "web").status, where(world, "two")) == (0, "a")


def test_a_start_does_not_wait_for_an_alternative_that_cannot_come() -> None:
    world = cluster(
        on("disk", "a", instances=None),
        on("one", "a"),
        on("two", "b", requires="disk", shares=(Share(unit=u("disk"), count=2),)),
        on("web", "c", requires_any="one two", after="one two"),
    )
    world.run(3 * SEC)
    send(world, "start", "web")
    becomes(world, lambda: where(world, "web") == "c", "web starts", 10 * SEC)
