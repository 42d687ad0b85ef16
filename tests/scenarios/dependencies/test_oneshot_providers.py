# SPDX-License-Identifier: LGPL-2.1-or-later
"""Providers that never become active: oneshot commands, and units that a condition skips."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.events import UnitObserved
from synod.engine.protocol.requests import AttributeRequest, GateRequest, MoveTo, RestartUnits, StartUnits
from synod.model.commands import Desired
from synod.model.transaction import CIRCLES_MAX
from synod.model.unit_state import LocalUnit
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    leased_on,
    node_of,
    on,
    row,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def prepared(**keys: object) -> CheckedWorld:
    """Return a cluster in which web, on b, needs the tables that a command on a makes."""
    keys = keys or {"requires": "tables", "after": "tables"}
    world = cluster(on("tables", "a"), on("web", "b", **keys))
    behave(world, "tables", is_brief=True, start_usec=300 * MSEC)
    return world


def runs(world: CheckedWorld) -> int:
    return world["a"].services.runs(u("tables"))


@pytest.mark.parametrize("node", "abc")
def test_a_dependent_starts_when_its_oneshot_has_completed(node: str) -> None:
    world = prepared()
    assert systemctl(world, node, "start", "web").status == 0
    becomes(world, lambda: where(world, "web") == "b", "web runs")
    assert (runs(world), where(world, "tables")) == (1, "")


def test_it_is_done_again_for_each_start() -> None:
    world = prepared()
    systemctl(world, "b", "start", "web")
    systemctl(world, "b", "stop", "web")
    call = world.systemctl("b", "start", u("web"))
    world.run_until(lambda: runs(world) == 2, "the command runs again")
    assert world["b"].services.runs(u("web")) == 1
    assert world.wait(call).status == 0
    assert (runs(world), where(world, "web")) == (2, "b")


@pytest.mark.parametrize("program", ["systemctl", "synodctl"])
def test_it_is_done_again_between_the_halves_of_a_restart(program: str) -> None:
    world = prepared()
    behave(world, "web", stop_usec=SEC)
    systemctl(world, "b", "start", "web")
    world.run(SEC)
    order = Order(world)
    if program == "systemctl":
        assert systemctl(world, "b", "restart", "web").status == 0
    else:
        assert synodctl(world, "c", RestartUnits(unit=u("web"))).status == 0
    moves = ("web inactive", "tables activating", "tables inactive", "web activating")
    assert sorted(moves, key=order.index) == list(moves)
    assert (runs(world), where(world, "web")) == (2, "b")


def test_a_restart_fails_with_it() -> None:
    world = prepared()
    systemctl(world, "b", "start", "web")
    behave(world, "tables", failures=1)
    assert systemctl(world, "b", "restart", "web").status == 1
    assert (runs(world), where(world, "web")) == (2, "")
    becomes(world, lambda: (runs(world), where(world, "web")) == (3, "b"), "the next attempt succeeds")


def test_it_is_not_done_again_for_an_automatic_restart() -> None:
    world = prepared()
    behave(world, "web", restart_usec=100 * MSEC)
    systemctl(world, "b", "start", "web")
    world["b"].services.crash(u("web"))
    world.run(3 * SEC)
    assert (runs(world), where(world, "web"), world["b"].services.runs(u("web"))) == (1, "b", 2)


def test_a_restart_that_is_stopped_leaves_nothing_in_the_way_of_a_start_from_elsewhere() -> None:
    world = prepared()
    behave(world, "web", stop_usec=SEC)
    systemctl(world, "b", "start", "web")
    world.systemctl("b", "restart", u("web"))
    world.run(100 * MSEC)
    systemctl(world, "b", "stop", "web")
    world.run(SEC)
    assert runs(world) == 1
    assert systemctl(world, "a", "start", "web").status == 0
    assert (runs(world), where(world, "web")) == (2, "b")


def test_it_is_done_again_for_a_recovery() -> None:
    world = prepared()
    systemctl(world, "b", "start", "web")
    world["b"].services.crash(u("web"))
    world.run_until(lambda: runs(world) == 2, "the command runs again")
    assert where(world, "web") == ""
    becomes(world, lambda: where(world, "web") == "b", "web is recovered")


def test_one_request_for_a_per_node_unit_runs_the_oneshot_once() -> None:
    """The nodes that execute the request propose no request of their own."""
    world = cluster(on("tables", "a"), spec("web", instances=None, requires="tables", after="tables"))
    world.run(3 * SEC)
    behave(world, "tables", is_brief=True)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    world.run(5 * SEC)
    assert (runs(world), where(world, "web")) == (1, "abc")


def together() -> tuple[CheckedWorld, str]:
    """Return a cluster in which web runs where its tables were made, and the name of that node."""
    world = cluster(spec("tables"), spec("web", requires="tables", after="tables", colocate_with="tables"))
    world.run(3 * SEC)
    behave(world, "tables", is_brief=True)
    systemctl(world, "c", "start", "web")
    home = where(world, "web")
    world.run(5 * SEC)
    assert where(world, "web") == home
    return world, home


def test_it_is_done_on_each_node_to_which_the_unit_goes() -> None:
    world, home = together()
    world[home].power_cut()
    becomes(world, lambda: where(world, "web") not in ("", home), "web runs elsewhere")
    assert world[where(world, "web")].services.runs(u("tables")) == 1


def test_a_unit_moves_with_its_oneshot() -> None:
    world, home = together()
    other = next(name for name in "abc" if name != home)
    assert synodctl(world, "c", MoveTo(unit=u("web"), node=NodeName(other))).status == 0
    becomes(world, lambda: where(world, "web") == other, "web has moved")
    assert world[other].services.runs(u("tables")) == 1


def test_it_is_not_done_again_for_a_unit_that_moves() -> None:
    world = cluster(on("tables", "a"), on("web", "b", "c", requires="tables", after="tables"))
    behave(world, "tables", is_brief=True)
    systemctl(world, "b", "start", "web")
    other = "c" if where(world, "web") == "b" else "b"
    assert synodctl(world, "a", MoveTo(unit=u("web"), node=NodeName(other))).status == 0
    becomes(world, lambda: where(world, "web") == other, "web has moved")
    assert runs(world) == 1


def test_it_is_not_done_again_for_a_unit_that_is_evicted() -> None:
    """It would take that room itself, end, give it back to the one that left, and so on."""
    world = cluster(
        on("tables", "a", uses="memory:2", priority=2),
        on("report", "a", uses="memory:3", priority=1, requires="tables", after="tables"),
        on("web", "a", uses="memory:1", requires="tables", after="tables", separate_from="report"),
    )
    behave(world, "tables", is_brief=True)
    assert synodctl(world, "a", AttributeRequest(node=NodeName("a"), name="memory", value="4")).status == 0
    systemctl(world, "a", "start", "web")
    world.systemctl("a", "start", u("report"))
    becomes(world, lambda: where(world, "report") == "a", "the more important one has the node")
    done = runs(world)
    world.run(10 * SEC)
    assert (runs(world), where(world, "report"), where(world, "web")) == (done, "a", "")


def test_a_provider_that_is_skipped_keeps_nobody_from_starting() -> None:
    world = prepared()
    behave(world, "tables", is_skipped=True)
    assert systemctl(world, "b", "start", "web").status == 0
    assert (runs(world), where(world, "web")) == (0, "b")


def test_a_skipped_provider_that_has_failed_before_blocks_no_start() -> None:
    world = prepared()
    behave(world, "tables", failures=1)
    assert systemctl(world, "b", "start", "web").status != 0
    behave(world, "tables", is_skipped=True)
    assert systemctl(world, "b", "start", "web").status == 0
    assert (runs(world), where(world, "web")) == (1, "b")


def test_a_failed_oneshot_blocks_its_dependents() -> None:
    world = prepared()
    behave(world, "tables", failures=1000)
    assert systemctl(world, "b", "start", "web").status != 0
    world.run(5 * SEC)
    assert where(world, "web") == ""


@pytest.mark.parametrize("key", ["binds_to", "requisite"])
def test_a_unit_that_needs_it_to_stay_active_does_not_start(key: str) -> None:
    world = prepared(**{key: "tables", "after": "tables"})
    assert systemctl(world, "b", "start", "web").status != 0
    assert where(world, "web") == ""


def test_a_unit_is_exported_once_the_start_it_is_ordered_after_is_abandoned() -> None:
    """It comes up while the earlier unit seems to be starting, so it has to be checked again."""
    web, app = on("web", "b", requires="tables", after="tables"), on("app", "a", after="web")
    world = cluster(on("tables", "c", instances=None), web, app)
    world.run(3 * SEC)
    behave(world, "tables", is_brief=True, start_usec=SEC)
    behave(world, "app", start_usec=500 * MSEC)
    world.systemctl("b", "start", u("web"))
    world.run(3 * SEC)
    world.systemctl("a", "start", u("app"))
    world.run_until(lambda: world["a"].services.show(u("app")).active == "activating", "app starts")
    world.systemctl("c", "start", u("tables"))
    world.run(300 * MSEC)
    node_of(world, "a").view.outbox.enqueue([u("app")])  # as any update of web does
    becomes(world, lambda: node_of(world, "b").readiness.is_up(u("app")), "others know that app is up")


def test_a_cycle_through_the_end_of_a_oneshot_ends() -> None:
    """The oneshot's end stops web and app, whose end asks for web, and so for the oneshot."""
    web = on("web", "b", requires="tables", after="tables", stop_propagated_from="tables")
    app = on("app", "b", requires="web", after="web", on_success="web")
    world = cluster(spec("tables", nodes="a b", instances=2), web, app)
    world.run(3 * SEC)
    behave(world, "tables", is_brief=True, start_usec=100 * MSEC)
    world["a"].behaviours[u("tables")] = replace(world["b"].behaviours[u("tables")], start_usec=SEC)
    synodctl(world, "c", StartUnits(unit=u("app"), is_waiting=False))
    world.run(20 * SEC)
    assert runs(world) == CIRCLES_MAX


def test_a_start_skipped_at_boot_without_a_grant_does_not_count_as_completed() -> None:
    """The grant arrives before the skip is observed. No dependent may start without db."""
    world = cluster(on("db", "a"), on("other", "a"))
    systemctl(world, "a", "start", "other")  # the watchdog is armed, so a gate opens at once
    agent = world["a"].agent
    assert agent is not None
    agent.node.view.is_booting = True
    agent.step(UnitObserved(unit=LocalUnit(unit=u("db"), job="start")))
    synodctl(world, "a", GateRequest(unit=u("db"), job="start"))
    world.run_until(lambda: u("db") in agent.node.view.open_gates, "the gate is open")
    agent.step(UnitObserved(unit=LocalUnit(unit=u("db"), was_skipped=True)))
    becomes(world, lambda: where(world, "db") == "a", "db runs")


@pytest.mark.parametrize("later_msec", [160, 200, 260, 280])
def test_a_start_redirected_just_before_its_grant_does_not_count_as_completed(later_msec: int) -> None:
    """The unit was taken for done, and ran nowhere from then on."""
    world = cluster(on("db", "a", "b"), on("other", "a"), seed=later_msec)
    systemctl(world, "a", "start", "other")
    systemctl(world, "a", "start", "db")
    synodctl(world, "c", MoveTo(unit=u("db"), node=NodeName("b")))
    becomes(world, lambda: where(world, "db") == "b", "db has moved")
    world.run(2 * SEC)
    world["a"].news_usec = 400 * MSEC
    world.systemctl("a", "start", u("db"))
    world.run(later_msec * MSEC)
    world.synodctl("c", MoveTo(unit=u("db"), node=NodeName("a")))
    becomes(world, lambda: where(world, "db") == "a", "db is back")


def test_a_start_that_has_waited_for_its_gate_and_comes_to_nothing_is_not_made_again() -> None:
    world = cluster(on("db", "a"), leased_on("other", "a"))
    systemctl(world, "a", "start", "other")
    behave(world, "db", is_skipped=True, is_brief=True)
    systemctl(world, "a", "start", "db")
    world.run(SEC)
    assert row(world, "db").is_done
    assert not said(world["a"], MessageId.UNIT_STARTED, "db")


@pytest.mark.parametrize("is_orderly", [True, False])
def test_a_oneshot_that_runs_again_for_a_failover_stops_conflicting_units(*, is_orderly: bool) -> None:
    """Otherwise it waits for a conflicting unit whose stop nobody has requested."""
    web = on("web", "b", "c", requires="tables", after="tables")
    world = cluster(on("tables", "a"), web, on("backup", "a", instances=None, conflicts="tables"))
    behave(world, "tables", is_brief=True)
    systemctl(world, "b", "start", "web")
    world.run(SEC)
    systemctl(world, "a", "start", "backup")
    assert (where(world, "web"), where(world, "backup")) == ("b", "a")
    if is_orderly:
        world["b"].shut_down(is_reboot=False)
    else:
        world["b"].power_cut()
        world["b"].power_on()
    homes = ("c",) if is_orderly else ("b", "c")
    becomes(world, lambda: where(world, "web") in homes, "web runs again")
    assert where(world, "backup") == ""


def test_a_start_that_has_joined_the_work_under_way_is_not_canceled_by_its_end() -> None:
    """Its gate is still waiting for the provider when the job ends."""
    world = cluster(on("db", "a", failure_limit=1), on("tables", "b", requires="db", after="db"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    behave(world, "tables", is_brief=True, start_usec=2 * SEC)
    behave(world, "db", start_usec=5 * SEC)
    world.systemctl("a", "start", u("tables"))
    world.run(500 * MSEC)
    world["a"].services.crash(u("db"))
    world["b"].kill_agent()  # the next one does not know that job for its own
    world.run(700 * MSEC)
    assert systemctl(world, "b", "start", "tables").status == 0
    world.run(SEC)
    assert row(world, "tables").desired is Desired.STARTED


def test_it_is_not_done_again_for_a_unit_that_is_bound_to_it() -> None:
    """The oneshot's end stops web. That stop must not run the oneshot again."""
    world = cluster(
        on("disk", "a", stops_when_unneeded=True),
        on("tables", "a", requires="disk", after="disk", stops_when_unneeded=True),
        spec("web", binds_to="tables", after="disk tables", colocate_with="disk tables"),
    )
    behave(world, "tables", is_brief=True, start_usec=300 * MSEC)
    systemctl(world, "a", "restart", "web")
    world.run(60 * SEC)
    assert (runs(world), where(world, "web")) == (1, "")
