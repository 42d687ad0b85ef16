# SPDX-License-Identifier: LGPL-2.1-or-later
"""The stop of an inactive unit whose start is pending on this node: the unit must stay inactive."""

import pytest

from simtest.world import CheckedWorld
from synod.base.messages import MessageId
from synod.engine.cluster.shutdown import Shutdown
from synod.engine.jobs.stop_inactive import WAIT_USEC
from synod.engine.protocol.events import ShutdownBegun
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.spec import UnitSpec
from synod.model.unit_state import pending_of
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    behave,
    cluster,
    node_of,
    on,
    row,
    said,
    synodctl,
    systemctl,
    u,
    where,
)

BOTH = pytest.mark.parametrize("instances", [1, None])


def waiting(instances: int | None, key: str = "requires") -> CheckedWorld:
    """Return a cluster in which web on c has gone down with db on b."""
    world = cluster(on("db", "b"), on("web", "c", after="db", instances=instances, **{key: "db"}))
    world.run(3 * SEC)
    for node, verb, name in ("b", "start", "db"), ("c", "start", "web"), ("b", "stop", "db"):
        systemctl(world, node, verb, name)
    return world


def is_listening(world: CheckedWorld) -> bool:
    return world["c"].services.show(pending_of(u("web"))).is_up


def after_db_is_back(world: CheckedWorld) -> str:
    """Return where web runs then; nothing is left of its wait."""
    systemctl(world, "b", "start", "db")
    world.run(5 * SEC)
    assert not is_listening(world)
    return where(world, "web")


def resume(world: CheckedWorld) -> None:
    world["c"].is_agent_wanted = True
    world["c"].start_agent()


@pytest.mark.parametrize("key", ["requires", "binds_to", "requisite", "part_of", "stop_propagated_from"])
@BOTH
def test_a_unit_stopped_after_its_provider_does_not_come_back_with_it(instances: int, key: str) -> None:
    world = waiting(instances, key)
    assert systemctl(world, "c", "stop", "web").status == 0
    assert (after_db_is_back(world), world["c"].services.runs(u("web"))) == ("", 1)
    assert systemctl(world, "c", "start", "web").status == 0
    assert where(world, "web") == "c"


@BOTH
def test_a_stop_on_another_node_changes_nothing(instances: int) -> None:
    world = waiting(instances)
    systemctl(world, "a", "stop", "web")
    assert after_db_is_back(world) == "c"


@pytest.mark.parametrize("verbs", ["restart", "stop start", "stop restart"])
@pytest.mark.parametrize("pause", [0, 2 * MSEC, SEC])
@BOTH
def test_the_last_command_wins(instances: int, pause: int, verbs: str) -> None:
    world = waiting(instances)
    world.run(SEC)
    for verb in verbs.split():
        assert world.wait(world.systemctl("c", verb, u("web"))).status == 0
        world.run(pause)
    world.run(3 * SEC)
    assert (where(world, "db"), where(world, "web"), is_listening(world)) == ("b", "c", False)


@pytest.mark.parametrize(("verb", "place"), [("stop", ""), ("", "c")])
@BOTH
def test_it_needs_no_agent(instances: int, verb: str, place: str) -> None:
    world = waiting(instances)
    world["c"].stop_agent()
    world.run(SEC)
    if verb:
        systemctl(world, "c", verb, "web")
    systemctl(world, "b", "start", "db")
    resume(world)
    assert (after_db_is_back(world), world["c"].services.runs(u("web"))) == (place, 1 + len(place))


@BOTH
def test_a_new_agent_does_not_take_the_target_for_a_unit_that_it_holds(instances: int) -> None:
    """Otherwise the watchdog stays armed, and a loss of the quorum resets a node without units."""
    world = waiting(instances)
    world.run(SEC)
    world["c"].kill_agent()
    world.run(3 * SEC)
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    world.run(3 * SEC)
    assert not world["c"].watchdog.is_armed


@BOTH
def test_it_does_not_undo_a_later_start_elsewhere(instances: int) -> None:
    world = waiting(instances)
    world["c"].stop_agent()
    world.run(SEC)
    systemctl(world, "c", "stop", "web")
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    resume(world)
    assert after_db_is_back(world) == "c"
    assert len(said(world["c"], MessageId.REQUEST_DROPPED)) == (instances == 1)


@BOTH
def test_a_start_that_was_asked_for_elsewhere_can_be_stopped_where_it_waits(instances: int) -> None:
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db", instances=instances))
    world.run(3 * SEC)
    behave(world, "db", start_usec=5 * SEC)
    for _ in range(2):  # the second command finds the target of the first
        synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
        world.run(WAIT_USEC + 100 * MSEC)
    systemctl(world, "c", "stop", "web")
    assert (after_db_is_back(world), world["c"].services.runs(u("web"))) == ("", 0)


def test_a_start_that_does_not_wait_for_long_costs_no_target() -> None:
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db"))
    world.run(3 * SEC)
    behave(world, "db", start_usec=WAIT_USEC // 2)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    world.run(2 * SEC)
    assert pending_of(u("web")) not in world["c"].services.loaded()


def test_a_start_that_pid_1_reports_late_costs_no_target() -> None:
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db"))
    world.run(3 * SEC)
    behave(world, "db", start_usec=WAIT_USEC - 100 * MSEC)
    behave(world, "web", start_usec=SEC)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    world.run(WAIT_USEC // 2)
    world["c"].news_usec = 2 * SEC
    world.run(5 * SEC)
    assert where(world, "web") == "c"
    assert pending_of(u("web")) not in world["c"].services.loaded()


def test_no_start_is_pending_where_the_unit_may_not_run() -> None:
    world = cluster(on("web", "c", instances=None))
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    world.run(3 * SEC)
    assert pending_of(u("web")) not in world["a"].services.loaded()


def test_a_stop_on_a_node_that_has_lost_the_unit_does_not_count() -> None:
    web = on("web", "a", "c", prefer="c:100", requires="db", after="db")
    world = cluster(on("db", "b"), web)
    world.run(3 * SEC)
    for node, verb, name in ("c", "start", "web"), ("b", "stop", "db"):
        systemctl(world, node, verb, name)
    world.run(SEC)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    systemctl(world, "b", "start", "db")
    world.run_until(lambda: where(world, "web") == "a", "web is taken over")
    assert world["c"].agent is not None
    systemctl(world, "c", "stop", "web")
    world.network.heal_all()
    world.run(15 * SEC)
    assert row(world, "web").is_wanted
    assert where(world, "web")


@BOTH
def test_a_reboot_is_no_stop(instances: int) -> None:
    world = waiting(instances)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    systemctl(world, "b", "stop", "db")
    world["c"].shut_down(is_reboot=True)
    world.run(30 * SEC)
    assert after_db_is_back(world) == "c"


def with_late_updates(world: CheckedWorld, start_usec: int) -> None:
    """Start db, which takes a while: meanwhile a start of web needs no log entry."""
    behave(world, "db", start_usec=start_usec)
    world.systemctl("b", "start", u("db"))
    world.run_until(lambda: world["b"].services.show(u("db")).active == "activating", "db starts")
    world["c"].news_usec = 40 * MSEC


def test_a_start_counts_whose_gate_calls_before_the_stop_is_detected() -> None:
    world = waiting(1)
    with_late_updates(world, 5 * SEC)
    world.run(SEC)
    world["c"].news_usec = SEC
    systemctl(world, "c", "stop", "web")
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(3 * SEC)
    assert where(world, "web") == "c"


def test_it_does_not_run_for_a_moment_when_its_provider_is_up_right_after() -> None:
    world = waiting(1)
    world.run(SEC)
    world["c"].news_usec = SEC
    systemctl(world, "c", "stop", "web")
    world.run_until(lambda: node_of(world, "c").view.jobs.is_stale(u("web")), "the stop is heard of")
    assert (after_db_is_back(world), world["c"].services.runs(u("web"))) == ("", 1)


@pytest.mark.parametrize("msec", [0, 2, 5, 10, 20, 200])
@BOTH
def test_a_start_that_is_cancelled_with_a_second_provider_is_no_stop(instances: int, msec: int) -> None:
    """PID 1 carries the stop of the bound target to the unit, and on to what is part of that."""
    web = on("web", "c", after="db mail", binds_to="db mail", instances=instances)
    world = cluster(on("db", "b"), on("mail", "a"), web)
    world.run(3 * SEC)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    systemctl(world, "b", "stop", "db")
    with_late_updates(world, 3 * SEC)
    world.run(SEC)
    world.systemctl("c", "start", u("web"))
    world.run(msec * MSEC)
    world["a"].services.crash(u("mail"))
    assert after_db_is_back(world) == "c"


@BOTH
def test_the_cluster_s_own_stop_of_an_inactive_unit_is_no_request(instances: int) -> None:
    world = cluster(on("db", "b"), on("mail", "a"), on("web", "c", part_of="db mail", instances=instances))
    world.run(3 * SEC)
    for name in ("db", "mail", "web"):
        synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True))
    for node, verb, name in ("b", "stop", "db"), ("a", "stop", "mail"), ("a", "start", "mail"):
        systemctl(world, node, verb, name)
        world.run(SEC)
    assert after_db_is_back(world) == "c"


def restarting_db(instances: int | None, key: str = "requires") -> CheckedWorld:
    """Return the same cluster; db will take two seconds to start."""
    world = waiting(instances, key)
    behave(world, "db", start_usec=2 * SEC)
    world.run(2 * SEC)
    return world


@pytest.mark.parametrize("key", ["requires", "binds_to"])
@pytest.mark.parametrize("usec", [0, 500, 1000, 1500, 2000, 3000, 5000, SEC])
@BOTH
def test_a_stop_counts_that_cancels_a_start(instances: int, usec: int, key: str) -> None:
    """The stop comes before the gate's request, while that is proposed, and after it is committed."""
    world = restarting_db(instances, key)
    start = world.systemctl("c", "start", u("web"))
    world.run(usec)
    systemctl(world, "c", "stop", "web")
    assert (start.status, after_db_is_back(world), world["c"].services.runs(u("web"))) == (1, "", 1)
    assert not said(world["c"], MessageId.REQUEST_DROPPED)


def at_the_gate(instances: int | None, *others: UnitSpec, **keys: object) -> CheckedWorld:
    """Return a cluster in which a start of web waits for that of db, and needs no log entry."""
    web = on("web", "c", after="db", requires="db", instances=instances, **keys)
    world = cluster(on("db", "b"), web, *others)
    for spec in (*others, web):
        synodctl(world, "a", StartUnits(unit=spec.unit, is_waiting=True))
    systemctl(world, "b", "stop", "db")
    behave(world, "db", start_usec=3 * SEC)
    for node, name in ("b", "db"), ("c", "web"):
        world.systemctl(node, "start", u(name))
        world.run(500 * MSEC)
    return world


@pytest.mark.parametrize("kill_msec", [None, *range(0, 12, 2)])
@BOTH
def test_the_end_of_a_second_provider_is_no_stop(instances: int, kill_msec: int | None) -> None:
    world = at_the_gate(instances, on("mail", "a"), binds_to="mail")
    world["a"].services.crash(u("mail"))
    if kill_msec is not None:
        world.run(kill_msec * MSEC)
        world["c"].kill_agent()
    assert after_db_is_back(world) == "c"


@pytest.mark.parametrize(("verb", "place"), [("stop", ""), ("cancel", "c")])
@BOTH
def test_the_end_of_a_start_that_needed_no_entry(instances: int, verb: str, place: str) -> None:
    world = at_the_gate(instances)
    systemctl(world, "c", verb, "web")
    assert after_db_is_back(world) == place


@pytest.mark.parametrize("key", ["requires", "binds_to"])
@BOTH
def test_a_start_that_fails_with_its_provider_is_no_stop(instances: int, key: str) -> None:
    world = restarting_db(instances, key)
    behave(world, "db", failures=1)
    assert systemctl(world, "c", "start", "web").status == 1
    assert after_db_is_back(world) == "c"


@BOTH
def test_nor_is_the_cluster_s_own_stop_of_a_start(instances: int) -> None:
    world = at_the_gate(instances, on("mail", "a"), part_of="mail")
    for verb in "stop", "start":
        systemctl(world, "a", verb, "mail")
    assert after_db_is_back(world) == "c"


def test_nor_is_a_shutdown_that_cancels_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """The agent learns of the job before it learns of the shutdown."""
    world = at_the_gate(1)
    monkeypatch.setattr(Shutdown, "begin", lambda _: None)
    world["c"].services.shut_down(lambda: None)
    world.run(SEC)
    monkeypatch.undo()
    world["c"].agent.step(ShutdownBegun())
    world.run(3 * SEC)
    assert row(world, "web").is_wanted


def test_a_request_that_waits_for_the_log_brings_no_flood_of_jobs() -> None:
    world = waiting(1)
    assert is_listening(world)
    lines: list[str] = []
    world.say = lines.append
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.synodctl("c", StartUnits(unit=u("web"), is_waiting=True))
    world["c"].reload(world.specs)  # any news of the unit will do
    world.run(SEC)
    assert sum("RunJob" in line for line in lines) <= 2
