# SPDX-License-Identifier: LGPL-2.1-or-later
"""Only a request that names a unit stops it for good. A stop with a local cause is recovered."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits
from synod.model.spec import UnitSpec
from synod.sim.machine.unit_files import UnitFile
from tests.scenarios.helpers import MSEC, SEC, becomes, behave, cluster, on, synodctl, systemctl, u, where

APP, ENGINE, LINK = u("app"), u("engine"), u("link")
BROKEN = 1_000_000
FILES = {
    "requires": [UnitFile(unit=APP, requires=(ENGINE,), after=(ENGINE,))],
    "unordered": [UnitFile(unit=APP, requires=(ENGINE,))],
    "bound": [UnitFile(unit=APP, binds_to=(ENGINE,), after=(ENGINE,))],
    "chain": [UnitFile(unit=APP, requires=(LINK,)), UnitFile(unit=LINK, requires=(ENGINE,))],
    "conflict": [UnitFile(unit=APP, conflicts=(ENGINE,))],
    "isolate": [],
}
CAUSES = pytest.mark.parametrize("cause", FILES)
KINDS = pytest.mark.parametrize("instances", [1, None], ids=["exclusive", "per-node"])
PHASES = pytest.mark.parametrize("start_usec", [MSEC, 2 * SEC], ids=["running", "starting"])


def installed(cause: str, *specs: UnitSpec) -> CheckedWorld:
    world = cluster(*specs)
    for machine in world.machines.values():
        machine.files.local = [UnitFile(unit=ENGINE), *FILES[cause]]
        machine.files.load(machine.specs)
        machine.services.reload()
    world.run(3 * SEC)
    return world


def started(cause: str, *specs: UnitSpec, start_usec: int = MSEC) -> CheckedWorld:
    world = installed(cause, *specs)
    behave(world, "app", start_usec=start_usec, stop_usec=SEC // 4)
    for one in specs:
        synodctl(world, "c", StartUnits(unit=one.unit, is_waiting=False))
    world.run(SEC)
    assert world["a"].services.is_populated(APP)
    return world


def disturb(world: CheckedWorld, cause: str) -> None:
    if cause == "isolate":
        world["a"].services.isolate(u("other"))
    else:
        assert systemctl(world, "a", "start" if cause == "conflict" else "stop", "engine").status == 0


@CAUSES
@PHASES
def test_the_unit_moves_and_leaves_its_node_alone(cause: str, start_usec: int) -> None:
    world = started(cause, on("app", "a", "b", prefer="a:1"), start_usec=start_usec)
    disturb(world, cause)
    becomes(world, lambda: where(world, "app") == "b", "app has moved")
    assert world["a"].services.is_active(ENGINE) == (cause == "conflict")


@CAUSES
@KINDS
@PHASES
def test_the_only_node_is_tried_again_after_the_job(
    cause: str, instances: int | None, start_usec: int
) -> None:
    world = started(cause, on("app", "a", instances=instances), start_usec=start_usec)
    behave(world, "engine", stop_usec=5 * SEC, start_usec=5 * SEC)
    disturb(world, cause)  # its job must not be canceled
    becomes(world, lambda: (where(world, "app"), world["a"].services.runs(APP)) == ("a", 2), "app is back")


@KINDS
@pytest.mark.parametrize("msec", [100, 600, 3000])
def test_a_new_agent_also_waits_for_the_job(instances: int | None, msec: int) -> None:
    world = started("requires", on("app", "a", instances=instances))
    behave(world, "engine", stop_usec=8 * SEC)
    world.clock.after(msec * MSEC, world["a"].kill_agent)
    disturb(world, "requires")  # its job must not be canceled
    becomes(world, lambda: (where(world, "app"), world["a"].services.runs(APP)) == ("a", 2), "app is back")


@pytest.mark.parametrize("name", ["engine", "app"])
@pytest.mark.parametrize(
    ("instances", "start_usec", "absent_sec"),
    [(1, MSEC, 2), (1, MSEC, 70), (None, MSEC, 70), (1, 5 * SEC, 2)],
)
def test_a_stop_without_an_agent_lasts_only_if_it_names_the_unit(
    name: str, instances: int | None, start_usec: int, absent_sec: int
) -> None:
    world = started("unordered", on("app", "a", instances=instances), start_usec=start_usec)
    world["a"].stop_agent()
    becomes(world, lambda: world["a"].agent is None, "the agent has ended")
    world.systemctl("a", "stop", u(name))
    world.run(absent_sec * SEC)
    world["a"].is_agent_wanted = True
    world["a"].start_agent()
    world.run(12 * SEC)
    assert where(world, "app") == ("a" if name == "engine" else "")


@KINDS
@pytest.mark.parametrize("names", [("app", "engine"), ("engine", "app")], ids=["first", "second"])
@pytest.mark.parametrize("gap_usec", [0, 200 * MSEC])
def test_a_stop_that_also_names_the_unit_lasts(
    instances: int | None, names: tuple[str, str], gap_usec: int
) -> None:
    world = started("requires", on("app", *("ab" if instances else "a"), prefer="a:1", instances=instances))
    for name in names:
        world.systemctl("a", "stop", u(name))
        world.run(gap_usec)
    world.run(10 * SEC)
    assert (where(world, "app"), where(world, "engine")) == ("", "")


@KINDS
def test_a_restart_of_the_dependency_restarts_the_unit_in_place(instances: int | None) -> None:
    world = started("requires", on("app", *("ab" if instances else "a"), prefer="a:1", instances=instances))
    assert systemctl(world, "a", "restart", "engine").status == 0
    world.run(SEC // 2)
    assert (where(world, "app"), world["a"].services.runs(APP)) == ("a", 2)


def test_a_conflict_with_an_annotated_unit_is_a_request() -> None:
    world = installed("conflict", on("app", "a"), on("engine", "a"))
    world.grants.desired_states.stopped[APP] = None  # the checker reads only [X-Synod]
    for name in ("app", "engine"):
        assert systemctl(world, "a", "start", name).status == 0
    world.run(10 * SEC)
    assert (where(world, "app"), world["a"].services.runs(ENGINE)) == ("", 1)


def test_units_that_share_a_dependency_and_depend_on_each_other_both_return() -> None:
    world = installed("requires", on("db", "a", "b", prefer="a:1"), on("app", "a", "b", requires="db"))
    for machine in world.machines.values():
        machine.files.local.append(UnitFile(unit=u("db"), requires=(ENGINE,), after=(ENGINE,)))
        machine.files.load(machine.specs)
        machine.services.reload()
    behave(world, "app", stop_usec=SEC)
    assert systemctl(world, "a", "start", "app").status == 0
    for node in sorted({where(world, "app"), "a"}):
        assert systemctl(world, node, "stop", "engine").status == 0
    becomes(world, lambda: bool(where(world, "app") and where(world, "db")), "both run")


def test_an_exclusive_unit_leaves_a_stopped_instance_of_its_dependency() -> None:
    world = started("requires", on("engine", "a", "b", instances=None), on("app", "a", "b", prefer="a:1"))
    disturb(world, "requires")
    becomes(world, lambda: (where(world, "app"), where(world, "engine")) == ("b", "b"), "app has moved")


def test_an_instance_waits_for_a_stopped_instance_of_its_dependency() -> None:
    world = started("requires", *(on(name, "a", "b", instances=None) for name in ("engine", "app")))
    disturb(world, "requires")
    world.run(10 * SEC)
    assert (where(world, "app"), where(world, "engine")) == ("b", "b")
    assert systemctl(world, "a", "start", "engine").status == 0
    becomes(world, lambda: where(world, "app") == "ab", "app is back")


def test_a_start_that_waits_at_its_gate_survives_the_stop_of_a_dependency() -> None:
    world = installed("requires", on("db", "b"), on("app", "a", requires="db", after="db"))
    behave(world, "db", start_usec=3 * SEC)
    world.systemctl("a", "start", APP)
    world.run(SEC)
    assert systemctl(world, "a", "stop", "engine").status == 0
    becomes(world, lambda: where(world, "app") == "a", "app runs")


@pytest.mark.parametrize(("instances", "node"), [(1, "a"), (1, "b"), (1, "c"), (None, "a")])
@pytest.mark.parametrize("msec", [600, 1500, 2600, 9000])
def test_a_unit_that_waits_for_a_retry_can_be_stopped(instances: int | None, node: str, msec: int) -> None:
    world = installed("isolate", on("app", *("ab" if instances else "a"), instances=instances))
    behave(world, "app", failures=BROKEN)
    synodctl(world, "c", StartUnits(unit=APP, is_waiting=False))
    world.run(msec * MSEC)
    assert systemctl(world, node, "stop", "app").status == 0
    world.run(SEC // 4)
    behave(world, "app", failures=0)
    world.run(msec * MSEC + 3 * SEC)  # longer than the pause
    assert where(world, "app") == ""


def test_a_unit_that_has_no_node_can_be_stopped_on_any_node() -> None:
    world = started("isolate", on("app", "a"))
    world["a"].shut_down(is_reboot=False)
    world.run(5 * SEC)
    assert systemctl(world, "c", "stop", "app").status == 0
    world["a"].power_on()
    world.run(20 * SEC)
    assert where(world, "app") == ""


@KINDS
def test_a_unit_whose_provider_failed_during_its_start_is_recovered(instances: int | None) -> None:
    app = on("app", "a", requires="disk", after="disk", instances=instances)
    world = started("bound", on("disk", "b"), app, start_usec=2 * SEC)
    behave(world, "disk", start_usec=10 * SEC)
    world["b"].services.crash(u("disk"))
    world.run(2 * SEC)
    assert where(world, "app") == "a"
    world["a"].services.crash(ENGINE)
    world.run(SEC)
    assert where(world, "app") == ""
    world.run(20 * SEC)
    assert where(world, "app") == "a"
