# SPDX-License-Identifier: LGPL-2.1-or-later
"""A failed health check is a failure of its unit. The tests send the reports of synod-health@."""

import pytest

from simtest.world import CheckedWorld
from synod.base.messages import MessageId
from synod.engine.protocol.requests import (
    HealthCheckFailed,
    NoteCheckError,
    PauseAll,
    ResetFailures,
    StartUnits,
)
from synod.model.commands import Desired
from synod.model.spec import Reaction, UnitSpec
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
    state,
    synodctl,
    systemctl,
    u,
    where,
    with_devices,
)


def checked(*others: UnitSpec, **keys: object) -> CheckedWorld:
    """Return a cluster in which db runs on b."""
    world = cluster(spec("db", prefer="b:10", health_check="true", **keys), *others)
    world.run(3 * SEC)
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    return world


def fail(world: CheckedWorld, node: str = "b", usec: int = 3 * SEC) -> None:
    synodctl(world, node, HealthCheckFailed(unit=u("db"), reason="exit status 7"))
    world.run(usec)


def test_the_unit_is_restarted_in_place_and_then_moves_with_its_address() -> None:
    world = checked(spec("ip"), requires="ip", after="ip", colocate_with="ip", failure_limit=2)
    fail(world)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("b", 2)
    assert row(world, "db").fail_counts["b"].reason == "its health check failed (exit status 7)"
    fail(world)
    assert where(world, "db") == where(world, "ip") in ("a", "c")


@pytest.mark.parametrize("key", ["requires", "binds_to", "part_of"])
def test_a_dependent_stops_first_and_comes_back(key: str) -> None:
    world = checked(on("web", "a", after="db", **{key: "db"}))
    systemctl(world, "a", "start", "web")
    order = Order(world)
    fail(world)
    assert order.index("web inactive") < order.index("db deactivating")
    assert (where(world, "db"), where(world, "web")) == ("b", "a")


@pytest.mark.parametrize("instances", [1, None])
def test_it_triggers_on_failure(instances: int | None) -> None:
    others = on("bad", "a"), on("good", "a")
    world = checked(*others, on_failure="bad", on_success="good", instances=instances)
    fail(world)
    assert (where(world, "bad"), where(world, "good")) == ("a", "")


@pytest.mark.parametrize(("reaction", "place"), [(Reaction.STOP, ""), (Reaction.IGNORE, "b")])
def test_on_unit_failure_applies(reaction: Reaction, place: str) -> None:
    world = checked(when_failed=reaction)
    fail(world)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == (place, 1)


def test_a_report_in_a_pause_or_on_another_node_has_no_effect() -> None:
    world = checked()
    fail(world, "a")
    synodctl(world, "b", PauseAll(is_paused=True))
    fail(world)
    synodctl(world, "b", PauseAll(is_paused=False))
    world.run(3 * SEC)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("b", 1)


def test_a_unit_is_not_stopped_without_a_quorum() -> None:
    world = checked()
    with_devices(world, "b", "works", "a")
    for node in "ac":
        world[node].power_cut()
    world.run(10 * SEC)
    fail(world)
    assert where(world, "db") == "b"


@pytest.mark.parametrize("delay_msec", [1, 500, 1500, 2500])
def test_a_new_agent_does_not_take_the_stop_for_a_user_s(delay_msec: int) -> None:
    world = checked(on("web", "a", requires="db", after="db"))
    for name in ("db", "web"):
        behave(world, name, stop_usec=SEC)
    systemctl(world, "a", "start", "web")
    fail(world, usec=delay_msec * MSEC)
    world["b"].kill_agent()
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web"), row(world, "db").desired) == ("b", "a", Desired.STARTED)


def test_a_per_node_instance_loses_its_follower_and_is_started_again() -> None:
    address = spec("ip", prefer="b:10", requires="db", after="db", colocate_with="db")
    world = checked(address, instances=None, failure_limit=2)
    systemctl(world, "a", "start", "ip")
    fail(world)
    assert (where(world, "db"), where(world, "ip"), world["b"].services.runs(u("db"))) == ("abc", "a", 2)
    fail(world, usec=500 * MSEC)
    assert where(world, "db") == "ac"
    becomes(world, lambda: where(world, "db") == "abc", "the pause has ended")


def test_a_per_node_instance_without_recovery_is_stopped_with_an_alarm() -> None:
    world = checked(instances=None, failure_limit=0)
    fail(world)
    assert where(world, "db") == "ac"
    assert "was stopped on b" in said(world["b"], MessageId.UNIT_UNHEALTHY)[-1]
    assert len(state(world).alarms) == 1
    systemctl(world, "b", "start", "db")
    becomes(world, lambda: not state(world).alarms, "the alarm ends")


def test_a_group_returns_after_a_failure_on_all_nodes() -> None:
    web = spec("web", requires="db", after="db", colocate_with="db")
    world = checked(
        web,
    )
    systemctl(world, "a", "start", "web")
    behave(world, "db", failures=1000)
    fail(world, usec=30 * SEC)
    assert where(world, "db") == where(world, "web") == ""
    behave(world, "db", failures=0)
    world.run(22 * SEC)
    assert where(world, "db") == where(world, "web") != ""


@pytest.mark.parametrize("follows", ["", "disk"])
def test_a_group_moves_when_a_member_no_longer_starts_on_its_node(follows: str) -> None:
    web = spec("web", requires="db disk", after="db disk", colocate_with="db disk")
    world = checked(spec("disk", prefer="b:10"), web, requires=follows, colocate_with=follows)
    systemctl(world, "a", "start", "web")
    behave(world, "db", "b", failures=1000)
    fail(world)
    assert where(world, "db") == where(world, "disk") == where(world, "web") in ("a", "c")


def test_reset_failed_clears_the_failed_checks_of_a_per_node_unit() -> None:
    world = checked(instances=None, failure_limit=2)
    fail(world)
    synodctl(world, "a", ResetFailures())
    world.run(SEC)
    fail(world)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("abc", 3)


KINDS = {
    "exclusive": {},
    "per-node": {"instances": None, "nodes": "b"},
    "floating": {"instances": None, "is_floating": True},
}


def starting(kind: str, *others: UnitSpec) -> CheckedWorld:
    """Return a cluster in which the check of db fails on b, where it starts first."""
    keys = {"health_check": "true", "prefer": "b:10", **KINDS[kind]}
    world = cluster(on("db", *keys.pop("nodes", "bc"), **keys), *others)
    world["b"].failing_checks[u("db")] = None
    world.run(3 * SEC)
    return world


def restart_agent(world: CheckedWorld, reading_usec: int) -> None:
    """Restart the agent of b. While it reads the annotations, PID 1 already reports the states of units."""
    world["b"].files.reading_usec = reading_usec
    world["b"].stop_agent(is_restart=True)


@pytest.mark.parametrize("reading_usec", [None, 0, 20 * MSEC, 3 * SEC])
@pytest.mark.parametrize("node", "ab")
@pytest.mark.parametrize("kind", KINDS)
def test_an_instance_is_up_when_it_has_passed_a_check(
    kind: str, node: str, reading_usec: int | None
) -> None:
    world = starting(kind, on("web", node, requires="db", after="db"))
    call = world.synodctl("c", StartUnits(unit=u("db"), is_waiting=True))
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    world.run(5 * SEC)
    if reading_usec is not None:
        restart_agent(world, reading_usec)
    world.run(40 * SEC)
    assert (where(world, "db"), where(world, "web"), call.status) == ("b", "", None)
    world["b"].failing_checks.clear()
    assert world.wait(call, 2 * SEC).status == 0
    becomes(world, lambda: where(world, "web") == node, "web starts", 2 * SEC)
    assert world["b"].services.runs(u("db")) == 1


@pytest.mark.parametrize("reading_usec", [20 * MSEC, 3 * SEC])
@pytest.mark.parametrize("kind", KINDS)
def test_an_instance_that_has_just_passed_stays_up_under_a_new_agent(kind: str, reading_usec: int) -> None:
    world = starting(kind, on("web", "a", binds_to="db", after="db"))
    call = world.synodctl("c", StartUnits(unit=u("db"), is_waiting=True))
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    world.run(5 * SEC)
    world["b"].failing_checks.clear()
    assert world.wait(call, 2 * SEC).status == 0
    world["b"].failing_checks[u("db")] = None  # no further success may be needed
    restart_agent(world, reading_usec)
    world.run(15 * SEC)
    assert row(world, "db").observed["b"] == "active"
    assert (where(world, "web"), world["a"].services.runs(u("web"))) == ("a", 1)


@pytest.mark.parametrize("reading_usec", [None, SEC])
@pytest.mark.parametrize("kind", ["exclusive", "floating"])
def test_a_check_that_never_passes_fails_the_start_and_the_next_node_is_tried(
    kind: str, reading_usec: int | None
) -> None:
    world = starting(kind)
    behave(world, "db", timeout_usec=60 * SEC)
    call = world.synodctl("a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(3 * SEC)
    if reading_usec is not None:
        restart_agent(world, reading_usec)
    world.run(52 * SEC)
    assert (where(world, "db"), call.status) == ("b", None)
    assert world.wait(call, 15 * SEC).status == 0
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("c", 1)


@pytest.mark.parametrize("cause", ["no program", "no monitor", "ignored"])
def test_a_check_that_cannot_stop_its_unit_holds_nothing_up(cause: str) -> None:
    reaction = Reaction.IGNORE if cause == "ignored" else Reaction.RECOVER
    world = cluster(on("db", "b", health_check="true", when_failed=reaction))
    world["b"].failing_checks[u("db")] = None
    call = world.synodctl("a", StartUnits(unit=u("db"), is_waiting=True))
    world.run_until(lambda: where(world, "db") == "b", "db starts")
    if cause == "no monitor":
        world["b"]._checking.clear()
    world.run(SEC)
    if cause == "no program":
        synodctl(world, "b", NoteCheckError(unit=u("db"), error="no such file"))
    assert world.wait(call, 25 * SEC if cause == "no monitor" else SEC).status == 0


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("kind", KINDS)
def test_an_instance_that_comes_up_without_an_agent_has_yet_to_pass_a_check(kind: str) -> None:
    world = starting(kind, on("web", "a", requires="db", after="db"))
    behave(world, "db", start_usec=20 * MSEC)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    while world["b"].services.show(u("db")).is_down:
        world.run(MSEC)
    world["b"].kill_agent()
    world.run(20 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("b", "")
    world["b"].failing_checks.clear()
    world.run(2 * SEC)
    assert where(world, "web") == "a"


def test_a_new_agent_without_a_quorum_gives_no_address_to_an_instance_before_its_check() -> None:
    address = on("vip", "b", instances=None, is_floating=True, requires="db", after="db", colocate_with="db")
    world = starting("per-node", address)
    synodctl(world, "a", StartUnits(unit=u("vip"), is_waiting=False))
    world.run(5 * SEC)
    for name in "ac":
        world[name].power_cut()
    restart_agent(world, 20 * MSEC)
    world.run(20 * SEC)
    assert (where(world, "db"), where(world, "vip")) == ("b", "")
    world["b"].failing_checks.clear()
    world.run(5 * SEC)
    assert where(world, "vip") == "b"
