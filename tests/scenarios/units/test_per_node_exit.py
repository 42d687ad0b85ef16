# SPDX-License-Identifier: LGPL-2.1-or-later
"""The consequences of the exits of per-node instances (Instances=all), beyond the matrix."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.events import UnitObserved
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.spec import Reaction
from synod.model.unit_state import LocalUnit
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    behave,
    cluster,
    node_of,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def alarmed(key: str) -> CheckedWorld:
    world = cluster(spec("db", instances=None, **{key: "alarm"}), on("alarm", "a"), on("slow", "c"))
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    assert where(world, "alarm") == ""
    return world


@pytest.mark.parametrize(("key", "place"), [("on_failure", "a"), ("on_success", "")])
def test_the_failure_of_one_instance_of_three_counts(key: str, place: str) -> None:
    world = alarmed(key)
    world["c"].services.crash(u("db"))
    world.run(SEC)
    assert (where(world, "db"), where(world, "alarm")) == ("abc", place)


def test_a_restart_counts_when_its_middle_is_not_observed() -> None:
    world = alarmed("on_success")
    behave(world, "db", stop_usec=MSEC, start_usec=2 * SEC)
    world["c"].news_usec = 500 * MSEC
    systemctl(world, "c", "restart", "db")
    assert where(world, "alarm") == "a"


@pytest.mark.parametrize(("done", "place"), [(1, "a"), (0, "")])
def test_a_restart_that_was_not_seen_counts_unless_it_was_cancelled(done: int, place: str) -> None:
    world = alarmed("on_success")
    agent = world["c"].agent
    assert agent is not None
    for job, count in (("restart", 0), ("", done)):
        agent.step(UnitObserved(unit=LocalUnit(unit=u("db"), active="active", job=job, jobs_done=count)))
    world.run(SEC)
    assert where(world, "alarm") == place


def test_a_start_that_fails_before_it_is_observed_counts() -> None:
    world = cluster(on("db", "c", instances=None, on_failure="alarm"), on("alarm", "a"))
    world.run(SEC)
    agent = world["c"].agent
    assert agent is not None
    agent.step(UnitObserved(unit=LocalUnit(unit=u("db"), active="failed", sub="failed", result="exit-code")))
    world.run(SEC)
    assert where(world, "alarm") == "a"


def test_a_shutdown_is_no_end() -> None:
    world = alarmed("on_success")
    systemctl(world, "c", "start", "slow")
    behave(world, "slow", stop_usec=2 * SEC)  # the agent is still there when db is down
    world["c"].shut_down(is_reboot=True)
    world.run(15 * SEC)
    assert (world["c"].boots, where(world, "alarm")) == (2, "")


def test_an_old_failure_is_not_reported_again_by_the_next_agent() -> None:
    world = alarmed("on_failure")
    world["c"].services.crash(u("db"))
    world.run(SEC)
    systemctl(world, "a", "stop", "alarm")
    world["c"].files.reading_usec = SEC  # it knows the log before its units
    world["c"].kill_agent()
    world.run(5 * SEC)
    assert where(world, "alarm") == ""


def test_a_provider_that_has_failed_fails_a_start_and_is_tried_again_by_the_next() -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", requires="db", after="db"))
    behave(world, "db", failures=99)
    assert world.wait(world.systemctl("c", "start", u("web")), 3 * SEC).status == 1
    behave(world, "db", failures=0)
    world.run(10 * MSEC)
    assert systemctl(world, "c", "start", "web").status == 0


def test_a_failure_reported_just_before_the_next_start_does_not_fail_that_start() -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", requires="db", after="db"))
    behave(world, "db", start_usec=2 * SEC)
    start = world.systemctl("c", "start", u("web"))
    world.run(500 * MSEC)
    observed = node_of(world, "c").state.rows[u("db")].observed
    observed[NodeName("b")] = "failed"
    world.run(500 * MSEC)
    observed[NodeName("b")] = "activating"
    assert world.wait(start).status == 0


def test_a_provider_is_needed_by_an_instance_that_is_slow_to_start() -> None:
    web = on("web", "c", instances=None, requires="db", after="db")
    world = cluster(on("db", "b", stops_when_unneeded=True), web)
    behave(world, "web", start_usec=8 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    assert (where(world, "db"), where(world, "web")) == ("b", "c")


def test_a_part_that_is_started_while_its_group_is_down_stays() -> None:
    web = on("web", "c", instances=None, part_of="group")
    world = cluster(on("group", "b", wants="web", after="web"), web)
    for node, verb, name in (("b", "start", "group"), ("b", "stop", "group")):
        systemctl(world, node, verb, name)
        world.run(SEC)
    assert where(world, "web") == ""
    systemctl(world, "c", "start", "web")
    world["c"].kill_agent()
    world.run(5 * SEC)
    assert where(world, "web") == "c"


def test_a_provider_that_is_stopped_as_soon_as_it_was_pulled_in_stays_down() -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", wants="db", after="db"))
    behave(world, "db", start_usec=SEC)
    world.systemctl("c", "start", u("web"))
    world.run(50 * MSEC)
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    world.run(3 * SEC)
    assert where(world, "db") == ""


def test_an_upheld_unit_comes_back_after_a_stop_of_all_its_instances() -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", upholds="db"))
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    world.run(3 * SEC)
    assert (where(world, "db"), row(world, "db").is_wanted) == ("b", True)


def upheld(**keys: object) -> CheckedWorld:
    world = cluster(on("db", "a", "b", instances=None, **keys), on("web", "c", upholds="db"))
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    return world


def after_a_crash(world: CheckedWorld) -> str:
    world["b"].services.crash(u("db"))
    world.run(SEC)
    return where(world, "db")


def test_the_failures_of_an_upheld_instance_expire() -> None:
    world = upheld(failure_limit=2, failure_expire_usec=500 * MSEC)
    assert [after_a_crash(world) for _ in range(3)] == ["ab"] * 3


@pytest.mark.parametrize("is_brief", [False, True])
def test_an_upheld_instance_whose_start_fails_is_tried_with_pauses(*, is_brief: bool) -> None:
    world = upheld(failure_limit=3)
    behave(world, "db", "b", failures=1000, is_brief=is_brief)
    world["b"].services.crash(u("db"))
    world.run(5 * SEC)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("a", 5)


def test_the_stop_of_an_upheld_instance_is_no_failure() -> None:
    world = upheld(failure_limit=0)
    systemctl(world, "b", "stop", "db")
    world.run(SEC)
    assert (where(world, "db"), after_a_crash(world)) == ("ab", "a")


def test_an_instance_whose_failure_is_to_be_ignored_is_not_upheld() -> None:
    assert after_a_crash(upheld(when_failed=Reaction.IGNORE)) == "a"


def test_an_instance_is_not_upheld_by_a_stopped_unit() -> None:
    world = upheld()
    systemctl(world, "c", "stop", "web")
    systemctl(world, "b", "stop", "db")
    world.run(3 * SEC)
    assert where(world, "db") == "a"


def test_an_upheld_instance_that_went_down_with_its_group_waits_for_that() -> None:
    db = on("db", "b", instances=None, part_of="group", after="group")
    world = cluster(on("group", "a"), db, on("web", "c", upholds="db"))
    for node, verb, name in (("a", "start", "group"), ("c", "start", "web"), ("a", "stop", "group")):
        systemctl(world, node, verb, name)
        world.run(SEC)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("", 1)
    systemctl(world, "a", "start", "group")
    world.run(SEC)
    assert where(world, "db") == "b"


@pytest.mark.parametrize("key", ["binds_to", "requires"])
def test_an_instance_that_becomes_the_last_while_its_stop_waits_goes_after_its_dependent(key: str) -> None:
    """Its own node answers at once, because the other instance is expected to serve the dependent."""
    web = on("web", "b", after="db", **{key: "db"})
    world = cluster(on("db", "a", "b", instances=None, failure_limit=0), web)
    systemctl(world, "b", "start", "web")
    world.run(SEC)
    assert where(world, "db") == "ab"
    behave(world, "web", stop_usec=200 * MSEC)
    order = Order(world)
    world["c"].freeze_agent(400 * MSEC)
    stop = world.systemctl("b", "stop", u("db"))
    world.run(100 * MSEC)
    world["a"].services.crash(u("db"))
    assert world.wait(stop).status == 0
    assert order.index("web inactive b") < order.index("db deactivating b")
