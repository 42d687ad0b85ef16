# SPDX-License-Identifier: LGPL-2.1-or-later
"""The other dependencies of systemd.unit(5) across nodes, such as Requisite= and PropagatesStopTo=."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StopUnits
from synod.model.commands import Desired
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    gate_text,
    on,
    places,
    row,
    synodctl,
    systemctl,
    u,
    where,
)


def pair(**keys: object) -> CheckedWorld:
    """Return a cluster with db on a and web on b, which has these keys."""
    return cluster(on("db", "a", failure_limit=0), on("web", "b", **keys))


def both(world: CheckedWorld) -> CheckedWorld:
    """Start both."""
    assert systemctl(world, "a", "start", "db").status == 0
    assert systemctl(world, "b", "start", "web").status == 0
    assert places(world) == ("a", "b")
    return world


STOP_PROPAGATING = [
    {"part_of": "db"},
    {"stop_propagated_from": "db"},
    {"requisite": "db"},
    {"part_of": "db", "after": "db"},
    {"requisite": "db", "after": "db"},
]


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
    assert places(world) == ("a", ""), "a start that failed is not a request"


def test_requisite_waits_for_a_starting_unit() -> None:
    world = pair(requisite="db", after="db")
    behave(world, "db", start_usec=SEC)
    start = world.systemctl("a", "start", u("db"))
    world.run(300 * MSEC)
    assert systemctl(world, "c", "start", "web").status == 0
    assert start.status == 0
    assert places(world) == ("a", "b")


def test_a_start_fails_if_a_required_unit_lacks_its_requisite() -> None:
    world = cluster(
        on("db", "a"),
        on("web", "b", requisite="db"),
        on("app", "c", requires="web"),
        on("all", "c", wants="web"),
    )
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "app").status == 1
    said = gate_text(world["a"], "app")[-1]
    assert "app.service requires web.service: web.service needs db.service" in said
    assert systemctl(world, "a", "start", "all").status == 0
    assert (places(world), where(world, "all")) == (("", ""), "c")


# Stop propagation


@pytest.mark.parametrize("keys", STOP_PROPAGATING, ids=str)
def test_a_propagated_stop_is_not_a_request(keys: dict[str, str]) -> None:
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


@pytest.mark.parametrize("keys", STOP_PROPAGATING, ids=str)
def test_a_restart_restarts_both_once(keys: dict[str, str]) -> None:
    world = both(pair(**keys))
    order = Order(world)
    assert systemctl(world, "a", "restart", "db").status == 0
    becomes(world, lambda: places(world) == ("a", "b"), "both are back")
    assert order.lines.count("web active b") == order.lines.count("db active a") == 1


@pytest.mark.parametrize("keys", [{"part_of": "db"}, {"stop_propagated_from": "db"}], ids=str)
def test_a_unit_stopped_by_propagation_can_be_started_alone(keys: dict[str, str]) -> None:
    world = both(pair(**keys))
    systemctl(world, "a", "stop", "db")
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(3 * SEC)
    assert places(world) == ("", "b")


@pytest.mark.parametrize(
    ("keys", "left"),
    [
        ({"part_of": "db"}, "b"),
        ({"requisite": "db"}, "b"),
        ({"stop_propagated_from": "db"}, ""),
        ({"stop_propagated_from": "db", "after": "db"}, ""),
    ],
    ids=str,
)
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


def test_nobody_waits_for_a_unit_that_has_failed_on_all_nodes() -> None:
    world = cluster(on("db", "a", instances=None), on("cache", "c", wants="db"), on("web", "b", after="db"))
    assert systemctl(world, "c", "start", "cache").status == 0
    becomes(world, lambda: where(world, "db") == "a", "it is pulled in")
    world["a"].services.crash(u("db"))
    world.run(SEC)
    call = systemctl(world, "b", "start", "web")
    assert (call.status, call.ended - call.begun < SEC) == (0, True)


def test_a_unit_stopped_with_a_per_node_unit_returns_with_it() -> None:
    db = on("db", "a", instances=None, failure_limit=0)
    world = both(cluster(db, on("web", "b", stop_propagated_from="db")))
    world.run(SEC)
    world["a"].services.crash(u("db"))
    becomes(world, lambda: where(world, "web") == "", "PID 1 stops the dependents of a unit that fails")
    world["b"].kill_agent()
    world.run(10 * SEC)
    assert where(world, "web") == "", "a new agent started it without its provider"
    assert "was stopped with db.service" in world["b"].agent.node.start_check.evaluate(u("web")).text
    assert systemctl(world, "a", "start", "db").status == 0
    becomes(world, lambda: places(world) == ("a", "b"), "it comes back with the other one")


def test_propagates_stop_to_stops_the_named_unit() -> None:
    world = both(cluster(on("db", "a", propagates_stop_to="web"), on("web", "b")))
    systemctl(world, "a", "stop", "db")
    world.run(3 * SEC)
    assert places(world) == ("", "")
    systemctl(world, "a", "start", "db")
    becomes(world, lambda: places(world) == ("a", "b"), "both are back")


def test_a_group_whose_parts_come_before_it() -> None:
    """As of a target that wants services which are PartOf= it: it stops before they do, and starts after."""
    world = cluster(
        on("db", "a", part_of="all"),
        on("web", "b", part_of="all"),
        on("all", "c", wants="db web", after="db web"),
    )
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
def test_two_units_that_propagate_stops_to_each_other(need: str) -> None:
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


# OnFailure= and OnSuccess=


def test_a_failure_starts_the_on_failure_units() -> None:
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


def test_a_success_starts_the_on_success_units() -> None:
    world = cluster(on("db", "a", on_success="web"), on("web", "b"))
    systemctl(world, "c", "start", "db")
    world.run(SEC)
    assert where(world, "web") == ""
    systemctl(world, "a", "stop", "db")
    becomes(world, lambda: places(world) == ("", "b"), "the next one runs")


def test_an_on_failure_cycle_ends() -> None:
    world = cluster(on("db", "a", on_failure="web"), on("web", "b", on_failure="db"))
    behave(world, "db", failures=1000)
    behave(world, "web", failures=1000)
    systemctl(world, "c", "start", "db")
    world.run(10 * SEC)
    runs = world["a"].services.runs(u("db")), world["b"].services.runs(u("web"))
    world.run(10 * SEC)
    assert runs == (world["a"].services.runs(u("db")), world["b"].services.runs(u("web"))) == (5, 5)


def test_a_cycle_through_a_unit_that_stays_up_ends() -> None:
    world = cluster(on("db", "a", on_failure="web"), on("web", "b", wants="db"))
    behave(world, "db", failures=1000)
    systemctl(world, "c", "start", "db")
    world.run(10 * SEC)
    assert (world["a"].services.runs(u("db")), where(world, "web")) == (6 + 3, "b")  # three are retries


# Upholds= and StopWhenUnneeded=


def test_an_upheld_unit_returns() -> None:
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


def test_a_failing_upheld_unit_is_retried_with_pauses() -> None:
    world = cluster(on("db", "a"), on("web", "b", upholds="db"))
    behave(world, "db", failures=1000)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(10 * SEC)
    assert (places(world), world["a"].services.runs(u("db"))) == (("", "b"), 3 + 3)  # after 1, 2 and 4 s


def test_an_unneeded_unit_stops() -> None:
    world = cluster(on("db", "a", stops_when_unneeded=True), on("web", "b", requires="db", after="db"))
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(3 * SEC)
    assert places(world) == ("a", "b")
    order = Order(world)
    assert systemctl(world, "b", "stop", "web").status == 0
    becomes(world, lambda: places(world) == ("", ""), "both are down")
    assert order.index("web inactive b") < order.index("db deactivating a")


def test_an_unneeded_unit_is_up_briefly() -> None:
    world = cluster(on("db", "a", stops_when_unneeded=True))
    assert systemctl(world, "c", "start", "db").status == 0
    becomes(world, lambda: where(world, "db") == "", "it is down")


# Reloads


@pytest.mark.parametrize("db", [{"propagates_reload_to": "web"}, {}], ids=["to", "from"])
def test_a_reload_is_passed_on(db: dict[str, str]) -> None:
    """Each unit is reloaded once, even if the annotations form a cycle."""
    web = on("web", "b", reload_propagated_from="db", propagates_reload_to="db")
    world = both(cluster(on("db", "a", **db), web))
    for node, name in (("a", "db"), ("b", "web")):
        before = world["a"].services.reloads(u("db")), world["b"].services.reloads(u("web"))
        assert systemctl(world, node, "reload", name).status == 0
        world.run(3 * SEC)
        after = world["a"].services.reloads(u("db")), world["b"].services.reloads(u("web"))
        assert after == (before[0] + 1, before[1] + 1)
    assert places(world) == ("a", "b")
