# SPDX-License-Identifier: LGPL-2.1-or-later
"""An error of ``synodctl verify`` keeps a unit from starting on its node (docs/safety.md, 7.10)."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits
from synod.engine.status.cluster import why
from synod.engine.status.units import describe_unit
from synod.model.alarms import ALARM_LENGTH_MAX
from tests.scenarios.helpers import (
    SEC,
    WEB,
    becomes,
    cluster,
    gate_text,
    node_of,
    on,
    row,
    spec,
    state,
    systemctl,
    u,
    where,
)
from tests.scenarios.units.test_adoption import start_plain

ERROR = "/etc/systemd/system/db.service:3: db.service: error: KillMode=process [kill-mode]"


def set_error(world: CheckedWorld, nodes: str, error: str = ERROR) -> None:
    for name in nodes:
        world[name].files.errors = {u("db"): error} if error else {}
        world[name].reload(world[name].specs)


@pytest.mark.parametrize("instances", [1, None], ids=["exclusive", "per-node"])
def test_the_start_fails_with_the_error(instances: int | None) -> None:
    world = cluster(spec("db", instances=instances))
    set_error(world, "abc")
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "db").status != 0
    assert ERROR in gate_text(world["b"], "db")[-1]
    world.run(5 * SEC)
    assert where(world, "db") == ""
    set_error(world, "b", "")
    world.run(SEC)
    assert systemctl(world, "b", "start", "db").status == 0
    assert where(world, "db") == "b"


def test_a_start_at_the_moment_of_the_reload_goes_to_another_node() -> None:
    world = cluster(spec("db", prefer="b:10 c:5"))
    world.run(3 * SEC)
    set_error(world, "b")
    assert systemctl(world, "a", "start", "db").status == 0
    assert where(world, "db") == "c"


def test_a_running_unit_keeps_running_and_is_recovered_elsewhere() -> None:
    world = cluster(spec("db", prefer="b:10 c:5"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    set_error(world, "b")
    world.run(10 * SEC)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("b", 1)
    assert [alarm.text for _, alarm in state(world).alarms] == [f"'db.service' will not start on b: {ERROR}"]
    world["b"].services.crash(u("db"))
    becomes(world, lambda: where(world, "db") == "c", "it runs on a node without the error")
    set_error(world, "b", "")
    becomes(world, lambda: not state(world).alarms, "the alarm ends with the error")


def test_the_alarm_about_a_long_error_is_shortened_and_not_repeated() -> None:
    world = cluster(spec("db", prefer="b:10 c:5"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    for error in ("x" * ALARM_LENGTH_MAX, "", "x" * ALARM_LENGTH_MAX):
        set_error(world, "b", error)
        world.run(SEC)
    ((_, alarm),) = state(world).alarms
    assert (len(alarm.text), alarm.text[-4:]) == (ALARM_LENGTH_MAX, "x...")


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("order", ["abc", "cab"])
def test_the_annotation_of_a_node_with_an_error_does_not_hold_up_the_others(order: str) -> None:
    """As when c has synod-ocf@.service, whose template is exclusive, but lacks the drop-in of a clone."""
    world = cluster()
    world.run(3 * SEC)
    world["c"].files.errors = {u("db"): ERROR}
    for name in order:
        world[name].reload({u("db"): spec("db", instances=1 if name == "c" else None)})
        world.run(SEC)
    world.synodctl("a", StartUnits(unit=u("db"), is_waiting=False))
    becomes(world, lambda: where(world, "db") == "ab", "the other instances run")
    world.run(SEC)
    shown = describe_unit(node_of(world, "a"), row(world, "db"))
    assert (shown["health"], f"it cannot start on c: {ERROR}" in shown["reason"]) == ("warning", True)
    assert ERROR in str(why(node_of(world, "a"), u("db")))
    world["c"].files.errors = {}
    world["c"].reload(world["a"].specs)
    becomes(world, lambda: where(world, "db") == "abc", "c has its drop-in")


def test_an_error_on_a_node_that_may_not_run_the_unit_does_not_matter() -> None:
    world = cluster(on("db", "a", instances=None))
    world["c"].files.errors = {u("db"): ERROR}
    world["c"].reload(world["a"].specs)
    world.synodctl("b", StartUnits(unit=u("db"), is_waiting=False))
    world.run(5 * SEC)
    assert describe_unit(node_of(world, "b"), row(world, "db"))["health"] == "ok"
    world["a"].power_cut()
    world.run(30 * SEC)
    assert ERROR not in describe_unit(node_of(world, "b"), row(world, "db"))["reason"]


def test_the_health_names_the_error_of_a_unit_that_nobody_has_started() -> None:
    world = cluster(spec("db"))
    set_error(world, "b")
    world.run(5 * SEC)
    assert [alarm.text for _, alarm in state(world).alarms] == [f"'db.service' will not start on b: {ERROR}"]


def test_an_annotation_with_an_error_does_not_replace_the_adopted_one() -> None:
    world = cluster(spec("db", tickets=("t",)))
    world.run(3 * SEC)
    for machine in world.machines.values():
        machine.files.errors = {u("db"): ERROR}
        machine.reload({u("db"): spec("db")})
        world.run(SEC)
    assert row(world, "db").spec == spec("db", tickets=("t",))
    set_error(world, "abc", "")
    becomes(world, lambda: row(world, "db").spec == spec("db"), "the corrected files count")


KINDS = {
    "exclusive": {},
    "per-node": {"instances": None},
    "floating": {"instances": None, "is_floating": True},
}


@pytest.mark.parametrize("dependency", ["requires", "binds_to"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("is_readable", [True, False], ids=["unknown-key", "unreadable"])
def test_an_error_on_all_nodes_stops_nothing(kind: str, dependency: str, *, is_readable: bool) -> None:
    web = spec("web", after="db", **{dependency: "db"})
    world = cluster(spec("db", **KINDS[kind]), web)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "web")
    world.run(5 * SEC)

    def runs() -> list[object]:
        starts = [one.services.runs(u(name)) for one in world.machines.values() for name in ("db", "web")]
        return [where(world, "db"), where(world, "web"), starts]

    before = runs()
    assert all(before)
    for machine in world.machines.values():
        machine.files.errors = {u("db"): ERROR}
        machine.reload(machine.specs if is_readable else {web.unit: web})
    world.run(30 * SEC)
    assert runs() == before
    assert ERROR in state(world).alarms[0][1].text
    for machine in world.machines.values():
        machine.kill_agent()
        world.run(10 * SEC)
    assert runs() == before


@pytest.mark.parametrize("kind", KINDS)
def test_a_unit_that_ran_before_its_faulty_annotation_serves_its_dependents(kind: str) -> None:
    world = cluster()
    start_plain(world, "b")
    for machine in world.machines.values():
        machine.files.errors = {u("db"): ERROR}
        machine.reload({u("db"): spec("db", **KINDS[kind]), WEB.unit: WEB})
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "web").status == 0
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("b", 1)
    world["b"].services.crash(u("db"))
    world.run(10 * SEC)
    assert where(world, "db") == ""
