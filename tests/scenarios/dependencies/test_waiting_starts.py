# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that wait for several providers or for a start lock, and starts that are canceled meanwhile."""

import pytest

from synod.base.ids import NodeName
from synod.config.terms import parse_share, split_share
from synod.engine.protocol.requests import Drain, HoldRequest, StartUnits, StopUnits
from synod.model.placement import Share
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    gate_text,
    node_of,
    on,
    places,
    premise,
    row,
    synodctl,
    systemctl,
    u,
    voters,
    where,
)

# One of several, several of one


def share(text: str) -> tuple[Share, ...]:
    selector, name, count = split_share(text)
    found = parse_share(selector, u(name), count)
    assert found is not None
    return (found,)


def test_one_of_several_is_enough() -> None:
    world = cluster(on("db", "a"), on("dc", "b"), on("web", "c", requires_any="db dc"))
    behave(world, "db", failures=1)
    behave(world, "dc", start_usec=SEC)
    order = Order(world)
    assert systemctl(world, "a", "start", "web").status == 0
    assert order.index("dc active") < order.index("web activating")
    systemctl(world, "a", "start", "db")
    world.run(SEC)
    systemctl(world, "b", "stop", "dc")
    world.run(3 * SEC)
    assert (*places(world), where(world, "dc")) == ("a", "c", "")
    order = Order(world)
    systemctl(world, "a", "stop", "db")
    assert order.index("web inactive") < order.index("db deactivating")


def test_without_any_of_several_a_start_fails() -> None:
    world = cluster(on("db", "a"), on("dc", "b"), on("web", "c", requires_any="db dc"))
    behave(world, "db", failures=99)
    behave(world, "dc", failures=99)
    assert systemctl(world, "a", "start", "web").status == 1
    assert "web.service requires one of db.service, dc.service" in gate_text(world["a"], "web")[-1]


def test_the_first_of_several_is_waited_for() -> None:
    world = cluster(on("db", "a"), on("dc", "b"), on("web", "c", wants="db dc", after_any="db dc"))
    behave(world, "db", start_usec=SEC)
    behave(world, "dc", start_usec=4 * SEC)
    order = Order(world)
    assert systemctl(world, "a", "start", "web").status == 0
    becomes(world, lambda: where(world, "dc") == "b", "all are up")
    assert order.index("db active") < order.index("web activating") < order.index("dc active")


@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_two_instances_are_needed(key: str) -> None:
    web = on("web", "c", shares=share("db+2"), after="db", **{key: "db"})
    world = cluster(on("db", "a", "b", instances=2, failure_limit=0), web)
    behave(world, "db", "b", start_usec=SEC)
    order = Order(world)
    assert systemctl(world, "a", "start", "web").status == 0
    assert order.index("db active b") < order.index("web activating")
    assert places(world) == ("ab", "c")
    world["a"].services.crash(u("db"))
    world.run(3 * SEC)
    assert places(world) == ("b", "c" if key == "requires" else "")


def test_the_last_but_one_of_two_stops_after_its_dependent() -> None:
    world = cluster(on("db", "a", "b", instances=2), on("web", "c", requires="db", shares=share("db+2")))
    systemctl(world, "a", "start", "web")
    order = Order(world)
    world["a"].shut_down(is_reboot=False)
    becomes(world, lambda: places(world) == ("b", ""), "one is left")
    assert order.index("web inactive") < order.index("db deactivating a")


@pytest.mark.parametrize(
    ("text", "is_started"), [("a/db", True), ("b/db", False), ("role!=automatic/db", False)]
)
def test_an_instance_on_a_node_is_needed(text: str, is_started: bool) -> None:
    web = on("web", "c", requires="db", shares=share(text), dependency_timeout_usec=3 * SEC)
    world = cluster(on("db", "a"), web)
    assert (systemctl(world, "c", "start", "web").status == 0) is is_started
    assert places(world) == ("a", "c" if is_started else "")


def test_starts_that_must_not_coincide() -> None:
    names = ["db", "web", "app"]
    specs = [
        on("db", "a"),
        on("web", "b", serialize="db app", failure_limit=0),
        on("app", "c", serialize="db"),
        on("all", "a", wants="db web app"),
    ]
    world = cluster(*specs)
    for name in names:
        behave(world, name, start_usec=SEC)
    behave(world, "web", failures=1)
    order = Order(world)
    systemctl(world, "a", "start", "all")
    becomes(world, lambda: (where(world, "db"), where(world, "app")) == ("a", "c"), "both are up")
    world.run(2 * SEC)
    lines = [line.split()[:2] for line in order.lines if line.split()[0] in names]
    begun = [name for name, state in lines if state == "activating"]
    assert sorted(begun) == sorted(names)
    for name in begun:
        place = lines.index([name, "activating"])
        assert lines[place + 1][0] == name, "nothing else begins before this start is over"
    assert systemctl(world, "b", "start", "web").status == 0


def test_a_provider_of_a_waiting_unit_stays_up() -> None:
    """The await of web may ask for db long before the gate of web does."""
    web = on("web", "b", requires="db dc", after="db dc", instances=None)
    world = cluster(on("db", "a", stops_when_unneeded=True), on("dc", "c"), web)
    behave(world, "dc", start_usec=3 * SEC)
    assert systemctl(world, "b", "start", "web").status == 0
    world.run(10 * SEC)
    assert places(world) == ("a", "b")


@pytest.mark.parametrize(
    ("job", "has_failed", "is_restart"),
    [("restart", False, True), ("try-restart", False, True), ("start", True, True), ("stop", True, False)],
)
def test_which_jobs_bring_a_unit_back(job: str, has_failed: bool, is_restart: bool) -> None:
    assert HoldRequest(unit=u("db"), job=job, has_failed=has_failed).is_restart is is_restart


def test_a_canceled_start_stops_no_other_unit() -> None:
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"), on("app", "c", part_of="web"))
    behave(world, "db", start_usec=2 * SEC)
    systemctl(world, "c", "start", "app")
    start = world.systemctl("b", "start", u("web"))
    world.run(SEC)
    systemctl(world, "b", "stop", "web")
    world.run(5 * SEC)
    assert start.status == 1
    assert (*places(world), where(world, "app")) == ("a", "", "c")


@pytest.mark.parametrize("key", ["requires", "binds_to", "part_of"])
def test_a_start_is_canceled_while_it_waits_for_its_provider(key: str) -> None:
    world = cluster(on("db", "a"), on("web", "b", wants="db", after="db", **{key: "db"}))
    behave(world, "db", start_usec=2 * SEC)
    start = world.systemctl("b", "start", u("web"))
    world.run(SEC)
    systemctl(world, "b", "cancel", "web")
    world.run(5 * SEC)
    assert start.status == 1
    assert places(world) == ("a", "")


@pytest.mark.parametrize("later_usec", range(0, 6 * MSEC, MSEC))
def test_a_start_is_canceled_while_it_waits_for_the_start_lock(later_usec: int) -> None:
    """Its gate may have been open for a moment, before anybody had asked for the other unit."""
    world = cluster(on("db", "a"), on("web", "b", after="db"))
    behave(world, "db", start_usec=2 * SEC)
    start = world.systemctl("b", "start", u("web"))
    world.run(later_usec)
    world.systemctl("b", "start", u("db"))
    world.run(SEC)
    premise(not start.is_done, "db was asked for before web began")
    systemctl(world, "b", "cancel", "web")
    world.run(5 * SEC)
    assert start.status == 1
    assert places(world) == ("a", "")


def test_nobody_waits_for_a_unit_whose_requisite_did_not_come() -> None:
    """A boot wants a unit whose Requisite= may be asked for a moment later, and here never is."""
    world = cluster(
        on("db", "a"), on("mid", "b", requisite="db", after="db"), on("web", "c", wants="mid", after="mid")
    )
    world["b"].enabled, world["c"].enabled = [u("mid")], [u("web")]
    for node in "abc":
        world[node].power_cut()
    world.run(SEC)
    for node in "abc":
        world[node].power_on()
    becomes(world, lambda: where(world, "web") == "c", "web is up")
    assert (*places(world), where(world, "mid")) == ("", "c", "")


def test_a_start_that_needs_no_grant_stops_a_conflicting_unit_that_is_only_wanted() -> None:
    web = on("web", conflicts="db", instances=None)
    world = cluster(on("db", "a"), web)
    becomes(world, lambda: voters(world) == ("a", "b", "c"), "all vote")
    world["a"].power_cut()
    world.run(10 * SEC)
    assert systemctl(world, "b", "start", "db").status == 1
    assert row(world, "db").is_wanted, "it starts as soon as its node is back"
    assert systemctl(world, "b", "start", "web").status == 0
    assert not row(world, "db").is_wanted, "the later request wins"


def test_a_start_that_takes_too_long_is_a_failure_for_others() -> None:
    """JobTimeoutSec=: PID 1 drops its job, starts what OnFailure= names, and the unit may still come up."""
    world = cluster(on("db", "a", on_failure="web"), on("web", "b"))
    behave(world, "db", start_usec=2 * SEC)
    world.systemctl("a", "start", u("db"))
    world.run(SEC)
    world["a"].services.time_out(u("db"))
    world.run(5 * SEC)
    assert places(world) == ("a", "b")


def test_a_unit_stopped_while_starting_goes_down_after_its_dependents() -> None:
    """It has no hold yet that would ask."""
    world = cluster(on("db", "a", "c"), on("web", "b", requires="db", after="db"))
    becomes(world, lambda: voters(world) == ("a", "b", "c"), "all vote")
    assert systemctl(world, "b", "start", "web").status == 0
    behave(world, "db", "c", start_usec=2 * SEC)
    behave(world, "web", stop_usec=3 * SEC)
    world["a"].power_cut()
    services = world["c"].services
    world.run_until(lambda: services.show(u("db")).active == "activating", "db starts on c", 30 * SEC)
    order = Order(world)
    assert synodctl(world, "b", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    assert order.index("web inactive b") < order.index("db deactivating c")


def test_a_provider_that_went_down_with_its_dependent_comes_back_before_it() -> None:
    world = cluster(on("db", "a"), on("web", "b", requires="db", propagates_stop_to="db", failure_limit=3))
    assert systemctl(world, "b", "start", "web").status == 0
    world["b"].services.crash(u("web"))
    world.run_until(lambda: where(world, "db") == "", "db goes down as well", 5 * SEC)
    becomes(world, lambda: places(world) == ("a", "b"), "both are back")


def test_a_start_that_ends_with_its_annotation_is_not_canceled() -> None:
    world = cluster(on("db", "a"), on("web", "b", binds_to="db", after="db"))
    behave(world, "db", start_usec=2 * SEC)
    world.systemctl("b", "start", u("web"))
    world.run(SEC)
    world["b"].reload({name: one for name, one in world["b"].specs.items() if name != u("web")})
    world.run(5 * SEC)
    assert row(world, "web").is_wanted


def test_a_unit_that_survives_a_failed_provider_keeps_running() -> None:
    """When nobody needs the mirror of db any more, some seconds later, the hold of web goes with it."""
    chain = [
        on("db", "a"),
        on("web", "b", requires="db", after="db", failure_limit=0),
        on("app", "c", requires="web", after="web"),
    ]
    world = cluster(*chain)
    assert systemctl(world, "c", "start", "app").status == 0
    world["b"].services.crash(u("web"))
    world.run(20 * SEC)
    assert (*places(world), where(world, "app")) == ("a", "", "c")


@pytest.mark.parametrize("seed", range(40))
def test_a_cycle_of_propagated_stops_does_not_deadlock(seed: int) -> None:
    """The restart of web stops db, db stops app, and app stops web. web stops first."""
    world = cluster(
        on("db", "a"),
        on("app", "b", requires="db"),
        on("web", "b", binds_to="app", after="app", propagates_stop_to="db"),
        seed=seed,
    )
    assert systemctl(world, "b", "start", "web").status == 0
    order = Order(world)
    world.systemctl("b", "restart", u("web"))
    becomes(world, lambda: "web active b" in order.lines and where(world, "db") == "a", "all are back")
    ended = [order.index(line) for line in ("web inactive b", "app deactivating b", "db deactivating a")]
    assert ended == sorted(ended)


def test_parts_are_restarted_once_their_head_is_down() -> None:
    """As on one node: the head comes after them, and stops before them."""
    world = cluster(
        on("db", "a", wants="web app", after="web app"),
        on("web", "b", part_of="db"),
        on("app", "c", part_of="db"),
    )
    behave(world, "db", stop_usec=2 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    order = Order(world)
    assert systemctl(world, "a", "restart", "db").status == 0
    lines = [line for line in order.lines if line.split()[0] in ("db", "web", "app")]
    assert lines[:2] == ["db deactivating a", "db inactive a"]
    assert {line.split()[0] for line in lines[2:-2]} == {"web", "app"}
    assert lines[-1] == "db active a"


def test_a_head_that_comes_back_by_its_restart_waits_for_its_parts() -> None:
    world = cluster(
        on("db", "a", wants="web app", after="web app"),
        on("web", "b", part_of="db"),
        on("app", "c", part_of="db"),
    )
    behave(world, "db", restart_usec=200 * MSEC)
    behave(world, "web", start_usec=SEC, stop_usec=SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    order = Order(world)
    world["a"].services.crash(u("db"))
    becomes(world, lambda: "db active a" in order.lines, "db is back")
    assert order.index("web active b") < order.index("db active a")
    assert order.index("app active c") < order.index("db active a")


def test_nobody_waits_for_a_dependent_of_a_unit_stopped_on_all_its_nodes() -> None:
    """A unit with Instances=all must not count as starting for ever."""
    web = on("web", "b", requires="db", after="db")
    world = cluster(on("db", "c", instances=None), web, on("app", "a", after="web"))
    world.run(3 * SEC)
    for name in ("web", "app"):
        assert systemctl(world, "a", "start", name).status == 0
    assert systemctl(world, "c", "stop", "db").status == 0
    world.run(SEC)
    assert places(world) == ("", "")
    call = systemctl(world, "a", "restart", "app")
    assert call.status == 0
    assert call.ended is not None
    assert call.ended - call.begun < SEC
    reason = node_of(world, "a").start_check.evaluate(u("web")).text
    assert reason.endswith(": db.service is down; start it with: systemctl start db.service")
    synodctl(world, "a", Drain(node=NodeName("c"), is_drained=True))
    reason = node_of(world, "a").start_check.evaluate(u("web")).text
    assert reason.endswith(": db.service may not run on any available node")


def test_nobody_waits_for_a_unit_that_stays_down_with_another_one() -> None:
    """web is ordered after mid, which depends on db. The end of db's stop causes no update of mid."""
    db, mid = on("db", "a", instances=None), on("mid", "b", part_of="db", wants="db", after="db")
    world = cluster(db, mid, on("web", "c", after="mid"))
    behave(world, "db", stop_usec=3 * SEC)
    behave(world, "mid", start_usec=20 * SEC)
    for name in "mid", "web":
        synodctl(world, "c", StartUnits(unit=u(name), is_waiting=False))
        world.run(3 * SEC)
    assert (*places(world), where(world, "mid")) == ("a", "", "")
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True))
    becomes(world, lambda: where(world, "web") == "c", "web is up")
    assert (*places(world), where(world, "mid")) == ("", "c", "")


def test_nobody_waits_for_a_unit_whose_provider_stops_with_a_conflicting_unit() -> None:
    """The start of web wants app, which needs mid, and stops db, of which mid is a part."""
    mid = on("mid", "b", part_of="db", wants="db", after="db")
    app = on("app", "b", requires="mid", after="mid", dependency_timeout_usec=5 * SEC)
    world = cluster(on("db", "a"), mid, app, on("web", "c", wants="app", after="app", conflicts="db"))
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "mid").status == 0
    synodctl(world, "c", StartUnits(unit=u("web"), is_waiting=False))
    becomes(world, lambda: where(world, "web") == "c", "web is up")
    assert where(world, "db") + where(world, "mid") + where(world, "app") == ""
