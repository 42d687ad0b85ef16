# SPDX-License-Identifier: LGPL-2.1-or-later
"""What ``synodctl status`` reports about an ill cluster, and how alarms and failures end."""

from dataclasses import replace
from typing import Any

import pytest

from simtest.world import CheckedWorld
from synod.api.problems import list_problems, worst
from synod.base.exits import ExitStatus
from synod.base.health import Health
from synod.base.ids import NodeName, UnitName
from synod.engine.protocol.events import Forged
from synod.engine.protocol.requests import (
    Acknowledge,
    Drain,
    HealthCheckFailed,
    MoveTo,
    NoteCheckError,
    PauseAll,
    ResetFailures,
    StartUnits,
)
from synod.engine.status import cluster as status
from synod.model.spec import Reaction, UnitSpec
from tests.scenarios.helpers import (
    SEC,
    becomes,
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

B = NodeName("b")
DB = spec("db", prefer="b:10 c:5", failure_limit=1)
ONLY_B = on("db", "b", failure_limit=1)
UNRECOVERED = replace(ONLY_B, when_failed=Reaction.IGNORE)
TIMER = UnitSpec(unit=UnitName("db.timer"))


def running(*specs: UnitSpec, needs_teardown: bool = False) -> CheckedWorld:
    world = cluster(*specs)
    behave(world, "db", needs_teardown=needs_teardown)
    world.run(3 * SEC)
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    assert health(world) is Health.OK
    return world


def crashed(*specs: UnitSpec) -> CheckedWorld:
    world = running(*specs)
    world["b"].services.crash(u("db"))
    world.run(3 * SEC)
    return world


def report(world: CheckedWorld, node: str = "a") -> Any:
    return status.status(node_of(world, node)) | {"watchdog": node_of(world, node).watchdog_state}


def db(world: CheckedWorld, node: str = "a") -> Any:
    return status.show(node_of(world, node), u("db"))


def health(world: CheckedWorld, node: str = "a") -> Health:
    return worst(list_problems(report(world, node)))


def reset(world: CheckedWorld) -> None:
    assert synodctl(world, "c", ResetFailures()).status == 0
    world.run(3 * SEC)


@pytest.mark.parametrize(
    ("instances", "word", "text"),
    [
        (1, "critical", "was last seen on b;"),
        (2, "ok", "runs on"),
    ],
)
def test_only_a_reported_instance_makes_a_unit_healthy(instances: int, word: str, text: str) -> None:
    world = running(replace(DB, instances=instances))
    world["b"].stop_agent()
    world.run(3 * SEC)
    world["b"].power_cut()
    world.run(30 * SEC)
    assert db(world)["health"] == word
    assert text in db(world)["reason"]


def test_units_that_require_a_stopped_unit_are_no_problem() -> None:
    world = running(DB, spec("web", requires="db", after="db"), spec("ip", requires="web", after="web"))
    assert systemctl(world, "a", "start", "ip").status == 0
    assert systemctl(world, "b", "stop", "db").status == 0
    world.run(SEC)
    assert (where(world, "ip"), health(world)) == ("", Health.OK)


def test_without_a_quorum_only_the_local_state_is_known() -> None:
    world = running(DB, on("web", "c"))
    systemctl(world, "a", "start", "web")
    world.run(SEC)
    for name in "ac":
        world[name].power_cut()
    world.run(20 * SEC)
    own, other = report(world, "b")["units"]
    assert [one["state"] for one in (*own["instances"], *other["instances"])] == ["inactive", "unknown"]
    assert "was stopped here: no quorum" in own["reason"]
    assert [one["state"] for one in report(world, "b")["nodes"]] == ["unknown", "online", "unknown"]
    assert (status.why(node_of(world, "b"), u("db")) or {})["nodes"] == {}
    assert health(world, "b") is Health.CRITICAL


def test_a_lost_node_is_critical_until_the_takeover_and_a_warning_until_it_returns() -> None:
    world = running(DB)
    world["b"].power_cut()
    world.run_until(lambda: db(world)["health"] == "critical", "the loss is known")
    becomes(world, lambda: where(world, "db") == "c", "the takeover")
    assert [problem.line for problem in list_problems(report(world))] == ["Warning: b is fenced"]
    world["b"].power_on()
    becomes(world, lambda: health(world) is Health.OK, "b is back")


def test_a_recovered_failure_is_a_warning_until_it_is_reset() -> None:
    world = crashed(DB)
    assert (health(world), db(world)["failed"]) == (Health.WARNING, True)
    assert db(world)["reason"] == "db.service runs on c; it has failed on b: result 'exit-code'"
    reset(world)
    assert (health(world), db(world)["failed"], where(world, "db")) == (Health.OK, False, "c")
    assert world["b"].services.show(u("db")).active == "inactive"


def test_a_reset_recovers_a_failed_unit_and_the_units_bound_to_it() -> None:
    world = running(UNRECOVERED, on("web", "c", binds_to="db", after="db"))
    systemctl(world, "a", "start", "web")
    world["b"].services.crash(u("db"))
    world.run(3 * SEC)
    assert (health(world), where(world, "web")) == (Health.CRITICAL, "")
    reset(world)
    assert (health(world), where(world, "db"), where(world, "web")) == (Health.OK, "b", "c")


@pytest.mark.parametrize("specs", [(ONLY_B, TIMER), (replace(ONLY_B, is_managed=False),)])
def test_a_reset_starts_no_timer_job_and_no_unmanaged_unit(specs: tuple[UnitSpec, ...]) -> None:
    world = crashed(*specs)
    reset(world)
    assert (where(world, "db"), db(world)["failed"]) == ("", False)
    assert systemctl(world, "a", "start", "db").status == 0
    assert where(world, "db") == "b"


def test_a_reset_does_not_repeat_a_failed_oneshot() -> None:
    world = cluster(ONLY_B)
    world.run(3 * SEC)
    behave(world, "db", is_brief=True, failures=1)
    assert systemctl(world, "a", "start", "db").status != 0
    reset(world)
    assert db(world)["reason"] == "db.service ended on b: its failure was reset"
    assert health(world) is Health.OK


def test_a_reset_during_a_pause_starts_the_unit_after_the_pause() -> None:
    world = crashed(UNRECOVERED)
    synodctl(world, "a", PauseAll(is_paused=True))
    reset(world)
    assert where(world, "db") == ""
    synodctl(world, "a", PauseAll(is_paused=False))
    becomes(world, lambda: where(world, "db") == "b", "the recovery")


def test_a_reset_does_not_hide_a_missing_instance() -> None:
    world = crashed(spec("db", instances=None, when_failed=Reaction.IGNORE))
    reset(world)
    assert db(world)["reason"] == "db.service runs on a, c; it is inactive on b"
    assert health(world) is Health.WARNING


def test_a_new_agent_does_not_repeat_an_old_reset() -> None:
    world = crashed(UNRECOVERED)
    reset(world)
    world["b"].services.crash(u("db"))
    world.run(SEC)
    world["b"].kill_agent()
    world.run(5 * SEC)
    assert world["b"].services.show(u("db")).active == "failed"


def test_a_successful_batch_unit_is_healthy_throughout() -> None:
    world = cluster(DB, TIMER)
    world.run(3 * SEC)
    behave(world, "db", is_brief=True)
    world.systemctl("a", "start", u("db"))
    world.run_until(lambda: health(world) is not Health.OK or row(world, "db").is_done, "the job ends")
    assert (health(world), db(world)["reason"]) == (Health.OK, "db.service finished successfully on b")


def test_a_failed_teardown_outlasts_resets_and_its_alarm_ends_with_it() -> None:
    world = running(replace(DB, fences_when_stuck=False), needs_teardown=True)
    behave(world, "db", "b", is_unclean=True)
    synodctl(world, "a", Drain(node=B, is_drained=True))
    world.run(SEC)
    reset(world)  # before the alarm
    world.run(5 * SEC)
    assert synodctl(world, "a", ResetFailures(units=(u("db"),))).status == ExitStatus.REFUSED
    (before,) = report(world)["alarms"]
    assert synodctl(world, "c", Acknowledge(indexes=(before["index"],))).status == 0
    world["b"].kill_agent()
    world.run(15 * SEC)
    (after,) = report(world)["alarms"]
    assert (after["time"], after["acknowledged"]) == (before["time"], True)
    assert (where(world, "db"), health(world)) == ("", Health.CRITICAL)
    world["b"].kill_agent()
    world["b"].confirm_stopped(u("db"))
    becomes(world, lambda: where(world, "db") == "c" and not report(world)["alarms"], "the cure")


def test_a_crashed_unit_is_recovered_after_the_reset_of_its_failed_teardown() -> None:
    world = running(replace(DB, fences_when_stuck=False), needs_teardown=True)
    world["b"].services.crash(u("db"))
    world.run(10 * SEC)
    assert where(world, "db") == ""
    world["b"].confirm_stopped(u("db"))
    becomes(world, lambda: where(world, "db") != "", "db runs again")


def test_an_event_has_a_time_and_stays_until_it_is_acknowledged() -> None:
    world = running(DB)
    agent, boot_time = world["b"].agent, 1_800_000_000 * SEC
    assert agent is not None
    agent.node.set_boot_time(boot_time)
    agent.step(Forged(text="a file was forged"))
    raised = boot_time + agent.node.view.now
    world.run(10 * SEC)
    assert synodctl(world, "a", Acknowledge(indexes=(1,))).status == ExitStatus.NO_SUCH_UNIT
    assert ([one["time"] for one in report(world)["alarms"]], health(world)) == ([raised], Health.WARNING)
    assert synodctl(world, "a", Acknowledge()).status == 0
    assert (report(world)["alarms"], health(world)) == ([], Health.OK)


def test_a_node_name_that_is_no_member_is_a_warning_until_it_joins() -> None:
    world = CheckedWorld(0, ("node1", "node2", "node3", "node4"), (on("db", "node1", "node2", "node4"),))
    world.form(("node2", "node3"))
    world.run(3 * SEC)

    def warned(name: str) -> list[str]:
        problems = list_problems({**status.status(node_of(world, name)), "watchdog": "armed"})
        return [one.health.word for one in problems if "node4, which is not a member (did you" in one.text]

    assert [warned(name) for name in ("node1", "node3")] == [["warning"]] * 2
    world.join("node4", "node1")
    becomes(world, lambda: not warned("node3"), "the warning has ended")


def test_a_check_that_cannot_be_executed_is_a_warning_on_every_node_until_it_can() -> None:
    world = running(spec("db", prefer="b:10", health_check="crul"))

    def warned() -> list[bool]:
        reports = (status.why(node_of(world, name), u("db"))["text"] for name in "abc")
        return ["not checked on b: cannot execute crul" in text for text in reports]

    for end in (NoteCheckError(unit=u("db"), error=""), MoveTo(unit=u("db"), node=NodeName("c"))):
        synodctl(world, "b", NoteCheckError(unit=u("db"), error="cannot execute crul"))
        world.run(SEC)
        world["b"].kill_agent()
        world.run(5 * SEC)
        assert (warned(), health(world)) == ([True] * 3, Health.WARNING)
        synodctl(world, "b", end)
        becomes(world, lambda: health(world) is Health.OK and not any(warned()), "the warning has ended")


@pytest.mark.parametrize("cause", ["ignore", "pause"])
def test_a_failing_check_that_nothing_acts_on_is_named_on_every_node_until_it_ends(cause: str) -> None:
    db = spec("db", prefer="b:10", health_check="curl")
    world = running(replace(db, when_failed=Reaction.IGNORE) if cause == "ignore" else db)
    if cause == "pause":
        synodctl(world, "a", PauseAll(is_paused=True))
    world.run(3 * SEC)
    before = health(world)

    def named() -> list[bool]:
        reports = (status.why(node_of(world, name), u("db"))["text"] for name in "abc")
        return ["its health check fails on b (exit status 7)" in text for text in reports]

    for _ in range(5):
        synodctl(world, "b", HealthCheckFailed(unit=u("db"), reason="exit status 7"))
        world.run(db.health_interval_usec + db.health_timeout_usec)
        assert (named(), health(world)) == ([True] * 3, Health.WARNING)
    world.run(2 * db.health_interval_usec)
    assert (named(), health(world), world["b"].services.runs(u("db"))) == ([False] * 3, before, 1)


@pytest.mark.parametrize("name", ["synod-address@vip", "synod-ocf@db"])
def test_a_resource_without_a_monitor_is_a_warning(name: str) -> None:
    world = running(spec(name, prefer="b:10"), spec("db", requires=name, after=name))
    for error, expected in (("synod-monitor.service is not running", Health.WARNING), ("", Health.OK)):
        synodctl(world, "b", NoteCheckError(unit=u(name), error=error))
        world.run(SEC)
        assert health(world) is expected
