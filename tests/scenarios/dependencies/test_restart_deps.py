# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit keeps running after its provider has ended; then that provider is stopped, or another restarted."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import PauseAll, RestartUnits, StartUnits, StopUnits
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

BOTH = pytest.mark.parametrize("instances", [1, None])


def running(instances: int | None = 1, caches: int | None = 1, **keys: object) -> CheckedWorld:
    """Return a cluster with web on c, which requires db on a and cache on b unless ``keys`` differ."""
    web = on("web", "c", after="db cache", instances=instances, **({"requires": "db cache"} | keys))
    world = cluster(on("db", "a"), on("cache", "b", failure_limit=0, instances=caches), web)
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    return world


def crash_cache(world: CheckedWorld) -> CheckedWorld:
    world["b"].services.crash(u("cache"))
    world.run(SEC)
    assert places(world) == ("a", "", "c")
    return world


def places(world: CheckedWorld) -> tuple[str, ...]:
    return tuple(where(world, name) for name in ("db", "cache", "web"))


def at_rest(world: CheckedWorld) -> tuple[str, ...]:
    world.run(8 * SEC)
    return places(world)


def stop(world: CheckedWorld, name: str) -> None:
    assert synodctl(world, "a", StopUnits(unit=u(name), is_waiting=True)).status == 0


@pytest.mark.parametrize("caches", [1, None])
@BOTH
def test_a_restart_starts_what_its_dependents_require(instances: int, caches: int) -> None:
    world = crash_cache(running(instances, caches))
    assert systemctl(world, "a", "restart", "db").status == 0
    assert (at_rest(world), world["c"].services.runs(u("web"))) == (("a", "b", "c"), 2)


@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize("caches", [1, None])
@BOTH
def test_a_restart_without_an_agent_starts_providers_unless_one_is_stopped_meanwhile(
    instances: int, caches: int, is_stopped: bool
) -> None:
    world = crash_cache(running(instances, caches))
    world["c"].stop_agent()
    world.run(SEC)
    call = world.systemctl("c", "restart", u("web"))
    if is_stopped:
        world.synodctl("a", StopUnits(unit=u("db"), is_waiting=False))
    world.run(SEC)
    world["c"].is_agent_wanted = True
    world["c"].start_agent()
    expected = (("", "", ""), 1) if is_stopped else (("a", "b", "c"), 0)
    assert (at_rest(world), call.status) == expected


def test_a_restart_starts_the_providers_of_indirect_dependents() -> None:
    app = on("app", "c", requires="web cache", after="web cache")
    cache = on("cache", "b", failure_limit=0)
    world = cluster(on("db", "a"), cache, on("web", "c", requires="db", after="db"), app)
    systemctl(world, "c", "start", "app")
    systemctl(crash_cache(world), "a", "restart", "db")
    assert (at_rest(world), where(world, "app")) == (("a", "b", "c"), "c")


def test_the_provider_is_started_once_the_dependents_are_down() -> None:
    world = crash_cache(running())
    behave(world, "web", stop_usec=2 * SEC)
    world.systemctl("a", "restart", u("db"))
    world.run(1900 * MSEC)
    assert not row(world, "cache").is_wanted
    assert at_rest(world) == ("a", "b", "c")


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_restart_starts_the_units_that_its_dependents_want(is_stopped: bool) -> None:
    world = running(requires="db", wants="cache")
    _ = stop(world, "cache") if is_stopped else crash_cache(world)
    systemctl(world, "a", "restart", "db")
    assert at_rest(world) == ("a", "b", "c")


@pytest.mark.parametrize(
    ("keys", "cache"), [({"requires": "db cache"}, "b"), ({"requires": "db", "wants": "cache"}, "")]
)
def test_an_automatic_restart_starts_only_required_units(keys: dict[str, str], cache: str) -> None:
    world = crash_cache(running(**keys))
    behave(world, "db", restart_usec=100 * MSEC)
    world["a"].services.crash(u("db"))
    assert (at_rest(world), world["c"].services.runs(u("web"))) == (("a", cache, "c"), 2)


def test_a_provider_stopped_by_propagation_is_started_too() -> None:
    web = on("web", "c", requires="db", wants="cache", after="db")
    world = cluster(on("db", "a"), on("cache", "b", part_of="group"), on("group", "b"), web)
    for node, verb, name in ("b", "start", "group"), ("c", "start", "web"), ("b", "stop", "group"):
        systemctl(world, node, verb, name)
    assert at_rest(world) == ("a", "", "c")
    systemctl(world, "a", "restart", "db")
    assert at_rest(world) == ("a", "b", "c")


@pytest.mark.parametrize("state", ["done", "left alone", "starting"])
def test_no_start_is_requested_for_a_completed_unmanaged_or_starting_unit(state: str) -> None:
    cache = on("cache", "b", is_managed=state != "left alone")
    world = cluster(on("db", "a"), cache, on("web", "c", requires="db", wants="cache", after="db"))
    behave(world, "cache", is_brief=state == "done", start_usec=60 * SEC if state == "starting" else MSEC)
    world.systemctl("c", "start", u("web"))
    world.run(2 * SEC)
    if state == "left alone":
        world["b"].services.crash(u("cache"))
    before = at_rest(world), row(world, "cache").revision
    systemctl(world, "a", "restart", "db")
    assert (at_rest(world), row(world, "cache").revision) == before == (("a", "", "c"), before[1])


def test_no_start_is_requested_for_the_restarting_unit() -> None:
    """It would start the instances of other nodes."""
    world = cluster(on("db", "a", "b", instances=None), on("web", "c", requires="db", after="db"))
    for node, verb, name in ("c", "start", "web"), ("b", "stop", "db"), ("a", "restart", "db"):
        systemctl(world, node, verb, name)
        world.run(2 * SEC)
    assert (places(world), world["c"].services.runs(u("web"))) == (("a", "", "c"), 2)


def test_nothing_is_started_for_a_dependent_that_is_down() -> None:
    world = crash_cache(running())
    stop(world, "web")
    systemctl(world, "a", "restart", "db")
    assert at_rest(world) == ("a", "", "")


def test_nothing_is_started_for_a_dependent_that_another_instance_serves() -> None:
    web = on("web", "c", requires="db cache", after="db cache")
    world = cluster(on("db", "a", "b", instances=2), on("cache", "b", failure_limit=0), web)
    systemctl(world, "c", "start", "web")
    becomes(world, lambda: where(world, "db") == "ab", "both run")
    world["b"].services.crash(u("cache"))
    world.run(SEC)
    systemctl(world, "a", "restart", "db")
    assert (at_rest(world), world["c"].services.runs(u("web"))) == (("ab", "", "c"), 1)


@pytest.mark.parametrize(("name", "expected"), [("db", ("", "", "")), ("cache", ("a", "", "c"))])
def test_a_stop_during_the_restart_wins(name: str, expected: tuple[str, ...]) -> None:
    world = crash_cache(running(requires="db", wants="cache"))
    behave(world, "web", stop_usec=2 * SEC)
    world.systemctl("a", "restart", u("db"))
    world.run(500 * MSEC)
    _ = systemctl(world, "a", "stop", "db") if name == "db" else stop(world, name)
    assert (at_rest(world), row(world, name).desired) == (expected, Desired.STOPPED)


def test_a_provider_that_is_being_stopped_stays_down() -> None:
    """Its stop waits for the agent of web, which is up for so long."""
    web = on("web", "c", requires="db cache", after="db cache")
    world = cluster(on("db", "a"), on("cache", "b"), web)
    systemctl(world, "c", "start", "web")
    world["c"].stop_agent()
    world.synodctl("a", StopUnits(unit=u("cache"), is_waiting=False))
    world.run(500 * MSEC)
    world.systemctl("a", "restart", u("db"))
    world.run(500 * MSEC)
    world["c"].is_agent_wanted = True
    world["c"].start_agent()
    assert at_rest(world) == ("a", "", "")


@pytest.mark.parametrize("caches", [1, None])
@BOTH
def test_the_stop_of_a_failed_unit_stops_its_dependents(instances: int, caches: int) -> None:
    world = crash_cache(running(instances, caches))
    behave(world, "web", stop_usec=SEC)
    stop(world, "cache")
    assert world["c"].services.show(u("web")).is_down
    assert at_rest(world) == ("a", "", "")
    assert synodctl(world, "a", StartUnits(unit=u("cache"), is_waiting=True)).status == 0
    assert at_rest(world) == ("a", "b", "c")


def test_the_stop_of_a_completed_oneshot_stops_its_dependents() -> None:
    world = cluster(on("cache", "b"), on("web", "c", requires="cache", after="cache"))
    behave(world, "cache", is_brief=True)
    systemctl(world, "c", "start", "web")
    assert at_rest(world) == ("", "", "c")
    stop(world, "cache")
    assert at_rest(world) == ("", "", "")


def test_a_propagated_restart_does_not_start_an_unmanaged_provider() -> None:
    web = on("web", "c", requires="db cache", after="db cache")
    world = cluster(on("db", "a"), on("cache", "b", is_managed=False), web)
    systemctl(world, "c", "start", "web")
    systemctl(crash_cache(world), "a", "restart", "db")
    assert at_rest(world) == ("a", "", "")


def test_a_second_stop_does_not_undo_the_first() -> None:
    world = crash_cache(running())
    world["c"].stop_agent()
    world.run(SEC)
    for _ in range(2):
        assert synodctl(world, "a", StopUnits(unit=u("cache"), is_waiting=False)).status == 0
    world["c"].is_agent_wanted = True
    world["c"].start_agent()
    assert at_rest(world) == ("a", "", "")


def test_a_dependent_with_an_alternative_provider_is_not_stopped() -> None:
    world = running(requires="", requires_any="db cache")
    stop(crash_cache(world), "cache")
    assert (at_rest(world), world["c"].services.runs(u("web"))) == (("a", "", "c"), 1)


@BOTH
def test_the_next_failure_of_an_instance_stops_nothing(instances: int) -> None:
    """It was started by hand, so the stop request is still its last request in the log."""
    world = crash_cache(running(instances, None))
    stop(world, "cache")
    systemctl(world, "b", "start", "cache")
    assert at_rest(world) == ("a", "b", "c")
    assert at_rest(crash_cache(world)) == ("a", "", "c")


@pytest.mark.parametrize("caches", [1, None])
@pytest.mark.parametrize("key", ["wants", "upholds"])
@BOTH
def test_synodctl_restart_starts_what_its_unit_wants_first(instances: int, key: str, caches: int) -> None:
    world = crash_cache(running(instances, caches, requires="db", **{key: "cache"}))
    behave(world, "cache", start_usec=SEC)
    assert synodctl(world, "a", RestartUnits(unit=u("web"))).status == 0
    assert (places(world), world["c"].services.runs(u("web"))) == (("a", "b", "c"), 2)


@pytest.mark.parametrize("seed", [5, 30, 53])
def test_synodctl_restart_starts_wanted_units_if_its_unit_is_up_before_the_await_asks(seed: int) -> None:
    world = cluster(on("cache", "b", failure_limit=0), on("web", "c", wants="cache"), seed=seed)
    behave(world, "web", start_usec=0, stop_usec=0)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(3 * SEC)
    world["b"].services.crash(u("cache"))
    world.run(SEC)
    assert synodctl(world, "a", RestartUnits(unit=u("web"))).status == 0
    assert at_rest(world) == ("", "b", "c")


@pytest.mark.parametrize("seed", range(4))
@BOTH
def test_a_bound_unit_may_be_down_before_the_hold_has_asked(instances: int, seed: int) -> None:
    web = on("web", "c", binds_to="db", requires="cache", after="db cache", instances=instances)
    world = cluster(on("db", "a"), on("cache", "b", failure_limit=0), web, seed=seed)
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    systemctl(crash_cache(world), "a", "restart", "db")
    assert at_rest(world) == ("a", "b", "c")


def test_an_automatic_restart_starts_nothing_for_units_that_the_crash_stopped() -> None:
    world = crash_cache(running(binds_to="db", requires="cache"))
    behave(world, "db", restart_usec=SEC)
    world["a"].services.crash(u("db"))
    assert at_rest(world) == ("a", "", "")


def test_nothing_is_started_for_a_unit_that_is_stopped_during_the_restart() -> None:
    world = crash_cache(running())
    behave(world, "web", stop_usec=2 * SEC)
    world.systemctl("a", "restart", u("db"))
    world.run(SEC)
    stop(world, "web")
    assert at_rest(world) == ("a", "", "")


def test_an_uncommitted_stop_also_wins() -> None:
    web = on("web", "c", requires="db", wants="cache", after="db")
    cache = on("cache", "b", requires="disk", failure_limit=0)
    world = cluster(on("db", "a"), on("disk", "b"), cache, web)
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    behave(world, "web", stop_usec=50 * MSEC)
    crash_cache(world).systemctl("a", "restart", u("db"))
    world.run_until(lambda: where(world, "web") == "", "web stops")
    for machine in world.machines.values():
        machine.disk.delay_usec *= 500
    world.synodctl("a", StopUnits(unit=u("disk"), is_waiting=False))
    world.run(200 * MSEC)
    for machine in world.machines.values():
        machine.disk.delay_usec //= 500
    assert (at_rest(world), where(world, "disk")) == (("a", "", "c"), "")


@pytest.mark.parametrize("case", ["pause", "killed agent", "bound"])
@pytest.mark.parametrize("kind", ["exclusive", "per-node", "oneshot"])
def test_a_dependent_returns_with_a_failed_provider_after_an_indirect_restart(case: str, kind: str) -> None:
    keys = {"binds_to": "db", "requires": "cache"} if case == "bound" else {"requires": "db cache"}
    cache = on("cache", "b", instances=None if kind == "per-node" else 1)
    world = cluster(on("db", "a"), cache, on("web", "c", after="db cache", **keys))
    world.run(3 * SEC)
    behave(world, "cache", is_brief=kind == "oneshot")
    behave(world, "web", stop_usec=SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    synodctl(world, "a", PauseAll(is_paused=case == "pause"))
    behave(world, "cache", failures=1000)
    _ = systemctl(world, "b", "start", "cache") if kind == "oneshot" else crash_cache(world)
    if case == "bound":
        behave(world, "db", restart_usec=SEC)
        world["a"].services.crash(u("db"))
    else:
        world.systemctl("a", "restart", u("db"))
    world.run(500 * MSEC)
    if case == "killed agent":
        world["a"].kill_agent()
    assert at_rest(world) == ("a", "", "")
    behave(world, "cache", failures=0)
    synodctl(world, "a", PauseAll(is_paused=False))
    becomes(world, lambda: where(world, "web") == "c", "web runs")


@BOTH
@pytest.mark.parametrize("caches", [1, None])
def test_an_automatic_restart_does_not_wait_for_a_wanted_unit_without_a_node(
    instances: int, caches: int
) -> None:
    world = running(instances, caches, requires="db", wants="cache")
    behave(world, "web", restart_usec=100 * MSEC)
    world["b"].shut_down(is_reboot=False)
    world.run(10 * SEC)
    world["c"].services.crash(u("web"))
    world.run(3 * SEC)
    assert (places(world), world["c"].services.runs(u("web"))) == (("a", "", "c"), 2)


@BOTH
@pytest.mark.parametrize("caches", [1, None])
@pytest.mark.parametrize("verb", ["start", "restart"])
def test_systemctl_does_not_wait_for_a_wanted_unit_without_a_node(
    instances: int, caches: int, verb: str
) -> None:
    world = running(instances, caches, requires="db", wants="cache")
    world["b"].shut_down(is_reboot=False)
    if verb == "start":
        assert systemctl(world, "c", "stop", "web").status == 0
    world.run(10 * SEC)
    call = world.systemctl("c", verb, u("web"))
    world.run(3 * SEC)
    assert (call.status, places(world), world["c"].services.runs(u("web"))) == (0, ("a", "", "c"), 2)
    world["b"].power_on()
    becomes(world, lambda: where(world, "cache") == "b", "cache starts when it has a node")
