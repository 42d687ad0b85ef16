# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rest of systemd.unit(5)'s dependencies, across nodes."""

import pytest

from synod.base.ids import NodeName
from synod.config.terms import parse_share, split_share
from synod.engine.protocol.requests import Drain, ReleaseHold, StartUnits, StopUnits
from synod.model.commands import Desired
from synod.model.placement import Share
from synod.sim.world import World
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
    premise,
    row,
    synodctl,
    systemctl,
    u,
    voters,
    where,
)


def pair(**keys: object) -> World:
    """Return a cluster with db on a and web on b, which has these keys."""
    return cluster(on("db", "a", failure_limit=0), on("web", "b", **keys))


def both(world: World) -> World:
    """Start both."""
    assert systemctl(world, "a", "start", "db").status == 0
    assert systemctl(world, "b", "start", "web").status == 0
    assert places(world) == ("a", "b")
    return world


def places(world: World) -> tuple[str, str]:
    return where(world, "db"), where(world, "web")


COMPANIONS = [
    {"part_of": "db"}, {"stop_propagated_from": "db"}, {"requisite": "db"},
    {"part_of": "db", "after": "db"}, {"requisite": "db", "after": "db"},
]  # fmt: skip


# Requisite=


def test_requisite_starts_nothing_and_fails_at_once() -> None:
    world = pair(requisite="db", after="db")
    world.run(3 * SEC)
    for node in "bc":
        call = systemctl(world, node, "start", "web")
        assert call.status == 1
        assert call.ended - call.begun < SEC
        assert "web.service needs db.service to run already" in gate_text(world[node], "web")[-1]
    assert places(world) == ("", "")
    systemctl(world, "a", "start", "db")
    world.run(5 * SEC)
    assert places(world) == ("a", ""), "a start that failed is no wish"


def test_requisite_waits_for_what_is_starting() -> None:
    world = pair(requisite="db", after="db")
    behave(world, "db", start_usec=SEC)
    start = world.systemctl("a", "start", u("db"))
    world.run(300 * MSEC)
    assert systemctl(world, "c", "start", "web").status == 0
    assert start.status == 0
    assert places(world) == ("a", "b")


def test_a_start_fails_that_requires_what_has_no_requisite() -> None:
    world = cluster(on("db", "a"), on("web", "b", requisite="db"), on("app", "c", requires="web"),
                    on("all", "c", wants="web"))  # fmt: skip
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "app").status == 1
    said = gate_text(world["a"], "app")[-1]
    assert "app.service requires web.service: web.service needs db.service" in said
    assert systemctl(world, "a", "start", "all").status == 0
    assert (places(world), where(world, "all")) == (("", ""), "c")


# Going down together


@pytest.mark.parametrize("keys", COMPANIONS, ids=str)
def test_a_stop_takes_along_and_is_no_wish(keys: dict[str, str]) -> None:
    world = both(pair(**keys))
    order = Order(world)
    assert systemctl(world, "a", "stop", "db").status == 0
    world.run(15 * SEC)
    assert places(world) == ("", "")
    assert order.lines.count("web deactivating b") == 1, "it stays down"
    if "after" in keys:
        assert order.index("web inactive b") < order.index("db deactivating a")
    assert row(world, "web").desired is Desired.STARTED
    assert systemctl(world, "a", "start", "db").status == 0
    becomes(world, lambda: places(world) == ("a", "b"), "both are back")


@pytest.mark.parametrize("keys", COMPANIONS, ids=str)
def test_a_restart_restarts_both_once(keys: dict[str, str]) -> None:
    world = both(pair(**keys))
    order = Order(world)
    assert systemctl(world, "a", "restart", "db").status == 0
    becomes(world, lambda: places(world) == ("a", "b"), "both are back")
    assert order.lines.count("web active b") == order.lines.count("db active a") == 1


@pytest.mark.parametrize("keys", [{"part_of": "db"}, {"stop_propagated_from": "db"}], ids=str)
def test_what_went_down_with_another_unit_can_be_started_alone(keys: dict[str, str]) -> None:
    world = both(pair(**keys))
    systemctl(world, "a", "stop", "db")
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(3 * SEC)
    assert places(world) == ("", "b")


@pytest.mark.parametrize(("keys", "left"), [
    ({"part_of": "db"}, "b"), ({"requisite": "db"}, "b"), ({"stop_propagated_from": "db"}, ""),
    ({"stop_propagated_from": "db", "after": "db"}, ""),
], ids=str)  # fmt: skip
def test_a_crash_that_is_not_recovered(keys: dict[str, str], left: str) -> None:
    world = both(pair(**keys))
    world["a"].services.crash(u("db"))
    world.run(5 * SEC)
    assert places(world) == ("", left)


def test_a_crash_that_is_recovered_brings_the_other_back() -> None:
    world = both(cluster(on("db", "a"), on("web", "b", stop_propagated_from="db")))
    order = Order(world)
    world["a"].services.crash(u("db"))
    becomes(world, lambda: places(world) == ("a", "b") and "web active b" in order.lines, "both are back")


def test_nobody_waits_for_a_unit_that_has_failed_everywhere() -> None:
    world = cluster(on("db", "a", instances=None), on("cache", "c", wants="db"), on("web", "b", after="db"))
    assert systemctl(world, "c", "start", "cache").status == 0
    becomes(world, lambda: where(world, "db") == "a", "it is pulled in")
    world["a"].services.crash(u("db"))
    world.run(SEC)
    call = systemctl(world, "b", "start", "web")
    assert (call.status, call.ended - call.begun < SEC) == (0, True)


def test_what_went_down_with_a_unit_that_runs_everywhere_comes_back_with_it() -> None:
    world = both(cluster(on("db", "a", instances=None), on("web", "b", stop_propagated_from="db")))
    world.run(SEC)
    world["a"].services.crash(u("db"))
    becomes(world, lambda: where(world, "web") == "", "PID 1 takes along what hangs on a unit that fails")
    world["b"].kill_agent()
    world.run(10 * SEC)
    assert where(world, "web") == "", "a new agent started it without its provider"
    assert "went down with db.service" in world["b"].agent.node.judge.verdict(u("web")).text
    assert systemctl(world, "a", "start", "db").status == 0
    becomes(world, lambda: places(world) == ("a", "b"), "it comes back with the other one")


def test_a_stop_is_propagated_by_who_says_so() -> None:
    world = both(cluster(on("db", "a", propagates_stop_to="web"), on("web", "b")))
    systemctl(world, "a", "stop", "db")
    world.run(3 * SEC)
    assert places(world) == ("", "")
    systemctl(world, "a", "start", "db")
    becomes(world, lambda: places(world) == ("a", "b"), "both are back")


def test_a_group_whose_parts_come_before_it() -> None:
    """As of a target that wants services which are PartOf= it: it stops before they do, and starts after."""
    world = cluster(on("db", "a", part_of="all"), on("web", "b", part_of="all"),
                    on("all", "c", wants="db web", after="db web"))  # fmt: skip
    assert systemctl(world, "a", "start", "all").status == 0
    becomes(world, lambda: (*places(world), where(world, "all")) == ("a", "b", "c"), "all are up")
    order = Order(world)
    call = systemctl(world, "c", "stop", "all")
    assert (call.status, call.ended - call.begun < SEC) == (0, True)
    becomes(world, lambda: (*places(world), where(world, "all")) == ("", "", ""), "all are down")
    assert order.index("all inactive c") < order.index("db deactivating a")
    assert order.index("all inactive c") < order.index("web deactivating b")
    assert systemctl(world, "a", "start", "all").status == 0
    becomes(world, lambda: (*places(world), where(world, "all")) == ("a", "b", "c"), "all are up")
    order = Order(world)
    assert systemctl(world, "c", "restart", "all").status == 0
    becomes(world, lambda: (*places(world), where(world, "all")) == ("a", "b", "c"), "all are back")
    assert [order.lines.count(line) for line in ("db active a", "web active b", "all active c")] == [1, 1, 1]


@pytest.mark.parametrize("need", ["wants", "requires"])
def test_two_that_go_down_with_each_other(need: str) -> None:
    world = cluster(on("db", "a", part_of="web"), on("web", "b", part_of="db", **{need: "db"}))
    for first, node in (("db", "a"), ("web", "b")):
        systemctl(world, "c", "start", "db")
        assert systemctl(world, "c", "start", "web").status == 0
        becomes(world, lambda: places(world) == ("a", "b"), "both are up")
        call = systemctl(world, node, "stop", first)
        assert (call.status, call.ended - call.begun < SEC) == (0, True)
        becomes(world, lambda: places(world) == ("", ""), "both are down")


def test_an_annotation_alone_stops_nothing() -> None:
    world = both(pair())
    systemctl(world, "a", "stop", "db")
    changed = {u("db"): on("db", "a", failure_limit=0), u("web"): on("web", "b", part_of="db")}
    for machine in world.machines.values():
        machine.reload(changed)
    world.run(5 * SEC)
    assert places(world) == ("", "b")


# Conflicts=


@pytest.mark.parametrize(("first", "second"), [("db", "web"), ("web", "db")])
def test_the_later_of_two_that_conflict_runs(first: str, second: str) -> None:
    world = pair(conflicts="db")
    behave(world, first, stop_usec=700 * MSEC)
    assert systemctl(world, "c", "start", first).status == 0
    order = Order(world)
    assert systemctl(world, "c", "start", second).status == 0
    assert order.index(f"{first} inactive") < order.index(f"{second} activating")
    world.run(3 * SEC)
    assert (where(world, first), row(world, first).desired) == ("", Desired.STOPPED)
    assert where(world, second)


def test_a_start_that_needs_two_that_conflict_fails() -> None:
    world = cluster(on("db", "a"), on("web", "b", conflicts="db"), on("all", "c", requires="db web"))
    assert systemctl(world, "c", "start", "all").status == 1
    assert "conflicts with" in gate_text(world["c"], "all")[-1]
    assert places(world) == ("", "")


# What follows from an end


def test_a_failure_starts_what_it_is_to_start() -> None:
    world = cluster(on("db", "a", on_failure="web", failure_limit=1), on("web", "b"))
    systemctl(world, "a", "start", "db")
    systemctl(world, "a", "stop", "db")
    world.run(2 * SEC)
    assert places(world) == ("", ""), "a stop is no failure"
    systemctl(world, "a", "start", "db")
    world["a"].services.crash(u("db"))
    becomes(world, lambda: places(world) == ("", "b"), "the failure is dealt with")


def test_a_start_that_fails_is_a_failure() -> None:
    world = cluster(on("db", "a", on_failure="web"), on("web", "b"))
    behave(world, "db", failures=1)
    assert systemctl(world, "c", "start", "db").status == 1
    becomes(world, lambda: places(world) == ("", "b"), "the failure is dealt with")


def test_a_success_starts_what_it_is_to_start() -> None:
    world = cluster(on("db", "a", on_success="web"), on("web", "b"))
    systemctl(world, "c", "start", "db")
    world.run(SEC)
    assert where(world, "web") == ""
    systemctl(world, "a", "stop", "db")
    becomes(world, lambda: places(world) == ("", "b"), "the next one runs")


def test_a_circle_of_failures_comes_to_an_end() -> None:
    world = cluster(on("db", "a", on_failure="web"), on("web", "b", on_failure="db"))
    behave(world, "db", failures=1000)
    behave(world, "web", failures=1000)
    systemctl(world, "c", "start", "db")
    world.run(10 * SEC)
    runs = world["a"].services.runs(u("db")), world["b"].services.runs(u("web"))
    world.run(10 * SEC)
    assert runs == (world["a"].services.runs(u("db")), world["b"].services.runs(u("web"))) == (5, 5)


def test_so_does_one_through_a_unit_that_stays_up() -> None:
    world = cluster(on("db", "a", on_failure="web"), on("web", "b", wants="db"))
    behave(world, "db", failures=1000)
    systemctl(world, "c", "start", "db")
    world.run(10 * SEC)
    assert (world["a"].services.runs(u("db")), where(world, "web")) == (6, "b")


# Upholds= and StopWhenUnneeded=


def test_what_is_upheld_comes_back() -> None:
    world = cluster(on("db", "a"), on("web", "b", upholds="db"))
    assert systemctl(world, "c", "start", "web").status == 0
    becomes(world, lambda: places(world) == ("a", "b"), "both are up")
    order = Order(world)
    assert systemctl(world, "a", "stop", "db").status == 0
    becomes(world, lambda: places(world) == ("a", "b") and "db active a" in order.lines, "it is back")
    synodctl(world, "c", StopUnits(unit=u("web"), is_waiting=True))
    systemctl(world, "a", "stop", "db")
    world.run(5 * SEC)
    assert places(world) == ("", "")


def test_what_is_upheld_and_fails_is_tried_as_often_as_its_limit_says() -> None:
    world = cluster(on("db", "a"), on("web", "b", upholds="db"))
    behave(world, "db", failures=1000)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(10 * SEC)
    assert (places(world), world["a"].services.runs(u("db"))) == (("", "b"), 3)


def test_what_nobody_needs_any_more_stops() -> None:
    world = cluster(on("db", "a", stops_when_unneeded=True), on("web", "b", requires="db", after="db"))
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(3 * SEC)
    assert places(world) == ("a", "b")
    order = Order(world)
    assert systemctl(world, "b", "stop", "web").status == 0
    becomes(world, lambda: places(world) == ("", ""), "both are down")
    assert order.index("web inactive b") < order.index("db deactivating a")


def test_what_nobody_needs_is_up_for_a_moment() -> None:
    world = cluster(on("db", "a", stops_when_unneeded=True))
    assert systemctl(world, "c", "start", "db").status == 0
    becomes(world, lambda: where(world, "db") == "", "it is down")


# Reloads


@pytest.mark.parametrize("db", [{"propagates_reload_to": "web"}, {}], ids=["to", "from"])
def test_a_reload_is_passed_on(db: dict[str, str]) -> None:
    """Once to each, however the annotations go round in circles."""
    web = on("web", "b", reload_propagated_from="db", propagates_reload_to="db")
    world = both(cluster(on("db", "a", **db), web))
    for node, name in (("a", "db"), ("b", "web")):
        before = world["a"].services.reloads(u("db")), world["b"].services.reloads(u("web"))
        assert systemctl(world, node, "reload", name).status == 0
        world.run(3 * SEC)
        after = world["a"].services.reloads(u("db")), world["b"].services.reloads(u("web"))
        assert after == (before[0] + 1, before[1] + 1)
    assert places(world) == ("a", "b")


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
    behave(world, "db", failures=1)
    behave(world, "dc", failures=1)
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


def test_the_last_but_one_of_two_stops_after_its_dependant() -> None:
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
    specs = [on("db", "a"), on("web", "b", serialize="db app"), on("app", "c", serialize="db"),
             on("all", "a", wants="db web app")]  # fmt: skip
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


def test_what_is_needed_by_what_still_waits_stays_up() -> None:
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
    assert ReleaseHold(unit=u("db"), job=job, has_failed=has_failed).is_restart is is_restart


def test_a_start_that_is_called_off_takes_nothing_along() -> None:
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
def test_a_start_is_called_off_while_it_waits_for_its_provider(key: str) -> None:
    world = cluster(on("db", "a"), on("web", "b", wants="db", after="db", **{key: "db"}))
    behave(world, "db", start_usec=2 * SEC)
    start = world.systemctl("b", "start", u("web"))
    world.run(SEC)
    systemctl(world, "b", "cancel", "web")
    world.run(5 * SEC)
    assert start.status == 1
    assert places(world) == ("a", "")


@pytest.mark.parametrize("later_usec", range(0, 12 * MSEC, 2 * MSEC))
def test_a_start_is_called_off_while_it_waits_for_its_turn(later_usec: int) -> None:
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


def test_a_start_that_needs_no_grant_stops_a_rival_that_is_only_wanted() -> None:
    web = on("web", conflicts="db", instances=None)
    world = cluster(on("db", "a"), web)
    becomes(world, lambda: voters(world) == ("a", "b", "c"), "all vote")
    world["a"].power_cut()
    world.run(10 * SEC)
    assert systemctl(world, "b", "start", "db").status == 1
    assert row(world, "db").is_wanted, "it starts as soon as its node is back"
    assert systemctl(world, "b", "start", "web").status == 0
    assert not row(world, "db").is_wanted, "the later word counts"


def test_a_start_that_takes_too_long_is_a_failure_for_others() -> None:
    """JobTimeoutSec=: PID 1 drops its job, starts what OnFailure= names, and the unit may still come up."""
    world = cluster(on("db", "a", on_failure="web"), on("web", "b"))
    behave(world, "db", start_usec=2 * SEC)
    world.systemctl("a", "start", u("db"))
    world.run(SEC)
    world["a"].services.time_out(u("db"))
    world.run(5 * SEC)
    assert places(world) == ("a", "b")


def test_what_is_stopped_while_it_starts_goes_down_after_its_dependants() -> None:
    """Its gate was closed before it was up, so it has no hold that would ask."""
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


def test_a_provider_that_went_down_with_its_dependant_comes_back_before_it() -> None:
    world = cluster(on("db", "a"), on("web", "b", requires="db", propagates_stop_to="db", failure_limit=3))
    assert systemctl(world, "b", "start", "web").status == 0
    world["b"].services.crash(u("web"))
    world.run_until(lambda: where(world, "db") == "", "db goes down as well", 5 * SEC)
    becomes(world, lambda: places(world) == ("a", "b"), "both are back")


def test_a_start_that_ends_with_its_annotation_is_not_called_off() -> None:
    world = cluster(on("db", "a"), on("web", "b", binds_to="db", after="db"))
    behave(world, "db", start_usec=2 * SEC)
    world.systemctl("b", "start", u("web"))
    world.run(SEC)
    world["b"].reload({name: one for name, one in world["b"].specs.items() if name != u("web")})
    world.run(5 * SEC)
    assert row(world, "web").is_wanted


def test_who_can_go_on_without_a_failed_provider_does_so_for_good() -> None:
    """When nobody needs the mirror of db any more, some seconds later, the hold of web goes with it."""
    chain = [on("db", "a"), on("web", "b", requires="db", after="db", failure_limit=0),
             on("app", "c", requires="web", after="web")]  # fmt: skip
    world = cluster(*chain)
    assert systemctl(world, "c", "start", "app").status == 0
    world["b"].services.crash(u("web"))
    world.run(20 * SEC)
    assert (*places(world), where(world, "app")) == ("a", "", "c")


@pytest.mark.parametrize("seed", range(40))
def test_what_goes_down_with_a_unit_and_is_needed_by_its_provider_is_not_waited_for(seed: int) -> None:
    """The restart of web takes db along, db takes app, and app web: web goes first."""
    world = cluster(
        on("db", "a"), on("app", "b", requires="db"), on("web", "b", binds_to="app", after="app",
                                                         propagates_stop_to="db"), seed=seed,
    )  # fmt: skip
    assert systemctl(world, "b", "start", "web").status == 0
    order = Order(world)
    world.systemctl("b", "restart", u("web"))
    becomes(world, lambda: "web active b" in order.lines and where(world, "db") == "a", "all are back")
    ended = [order.index(line) for line in ("web inactive b", "app deactivating b", "db deactivating a")]
    assert ended == sorted(ended)


def test_parts_are_restarted_once_their_head_is_down() -> None:
    """As on one node: the head comes after them, and stops before them."""
    world = cluster(on("db", "a", wants="web app", after="web app"), on("web", "b", part_of="db"),
                    on("app", "c", part_of="db"))  # fmt: skip
    behave(world, "db", stop_usec=2 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    order = Order(world)
    assert systemctl(world, "a", "restart", "db").status == 0
    lines = [line for line in order.lines if line.split()[0] in ("db", "web", "app")]
    assert lines[:2] == ["db deactivating a", "db inactive a"]
    assert {line.split()[0] for line in lines[2:-2]} == {"web", "app"}
    assert lines[-1] == "db active a"


def test_a_head_that_comes_back_by_its_restart_waits_for_its_parts() -> None:
    world = cluster(on("db", "a", wants="web app", after="web app"), on("web", "b", part_of="db"),
                    on("app", "c", part_of="db"))  # fmt: skip
    behave(world, "db", restart_usec=200 * MSEC)
    behave(world, "web", start_usec=SEC, stop_usec=SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    order = Order(world)
    world["a"].services.crash(u("db"))
    becomes(world, lambda: "db active a" in order.lines, "db is back")
    assert order.index("web active b") < order.index("db active a")
    assert order.index("app active c") < order.index("db active a")


def test_nobody_waits_for_what_hangs_on_a_unit_that_was_stopped_wherever_it_may_run() -> None:
    """Seed 60157: Instances=all counted as starting for ever."""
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
    reason = node_of(world, "a").judge.verdict(u("web")).text
    assert reason.endswith(": db.service is down; start it with: systemctl start db.service")
    synodctl(world, "a", Drain(node=NodeName("c"), is_drained=True))
    reason = node_of(world, "a").judge.verdict(u("web")).text
    assert reason.endswith(": db.service may run on none of the nodes that are here")


def test_nobody_waits_for_a_unit_that_stays_down_with_another_one() -> None:
    """web comes after mid, and mid hangs on db: that db is down at last is no news of mid."""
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


def test_nobody_waits_for_what_needs_a_unit_that_goes_down_with_a_rival() -> None:
    """The start of web wants app, which needs mid, and stops db, of which mid is a part."""
    mid = on("mid", "b", part_of="db", wants="db", after="db")
    app = on("app", "b", requires="mid", after="mid", dependency_timeout_usec=5 * SEC)
    world = cluster(on("db", "a"), mid, app, on("web", "c", wants="app", after="app", conflicts="db"))
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "mid").status == 0
    synodctl(world, "c", StartUnits(unit=u("web"), is_waiting=False))
    becomes(world, lambda: where(world, "web") == "c", "web is up")
    assert where(world, "db") + where(world, "mid") + where(world, "app") == ""
