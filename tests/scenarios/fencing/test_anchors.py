# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit that no other node could take over needs no lease (docs/safety.md, 3.22).

The world's checkers fail if a unit runs twice, or without the watchdog while the log has no anchor for it.
"""

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Commit, ConfirmOff, StopUnits
from synod.model.anchors import AnchorGrants
from synod.model.commands import NodeState
from synod.model.data_reports import Data, ReportData
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    on,
    row,
    spec,
    state,
    state_of,
    synodctl,
    systemctl,
    u,
    where,
)
from tests.scenarios.units.annotations import B, annotate, runs

DB = on("db", "b")
WIDER = on("db", "b", "c")
WEB = spec("web", prefer="b:10")
ADDRESS = "synod-address@vip"


def running(*specs: UnitSpec) -> CheckedWorld:
    """Return a cluster that runs these units. Stopping db for the lease would reset its node."""
    world = cluster(*specs)
    behave(world, "db", has_stop_command=True, stop_usec=30 * SEC)
    world.run(3 * SEC)
    for one in specs:
        assert systemctl(world, "a", "start", one.unit.removesuffix(".service")).status == 0
    world.run(SEC)
    return world


def cut_off(world: CheckedWorld, *nodes: str) -> None:
    for node in nodes:
        world.network.isolate(lambda name, node=node: name == node, tuple(world.machines))


def heal(world: CheckedWorld) -> None:
    world.network.heal_all()
    becomes(
        world, lambda: world.leader() is not None and state_of(world, "b") is NodeState.ONLINE, "b is back"
    )


def assert_undisturbed(world: CheckedWorld) -> None:
    assert (where(world, "db"), runs(world, "db"), world["b"].boots) == ("b", 1, 1)


@pytest.mark.parametrize("nodes", ["b", "abc"], ids=["its node", "the whole network"])
def test_it_keeps_running_through_an_outage_without_a_watchdog(nodes: str) -> None:
    world = running(DB)
    assert not world["b"].watchdog.is_armed
    cut_off(world, *nodes)
    world.run(40 * SEC)
    assert_undisturbed(world)
    heal(world)
    assert_undisturbed(world)
    assert not world["b"].watchdog.is_armed
    assert not world.problems("a")


def test_its_start_takes_no_more_entries_than_that_of_another_unit() -> None:
    world, entries = cluster(DB, WEB), []
    world.run(3 * SEC)
    for name in ("db", "web"):
        assert systemctl(world, "b", "start", name).status == 0
        world.run(200 * MSEC)
        assert world["b"].watchdog.is_armed == (name == "web")
        world.run(2 * SEC)
        entries.append(state(world).applied - row(world, name).grant_on(B).epoch)
    assert entries[0] == entries[1]


def test_it_is_anchored_while_it_waits_for_its_start() -> None:
    world = cluster(on("db", "b", wants="web", after="web"), on("web", "a"))
    behave(world, "web", start_usec=20 * SEC)
    world.run(3 * SEC)
    world.systemctl("a", "start", u("db"))
    world.run(2 * SEC)
    assert [bool(grant.anchor) for grant in row(world, "db").grants.values()] == [True]


@pytest.mark.parametrize("restart_msec", [1000, 3000, 20_000])
def test_the_other_units_of_its_node_fail_over_also_if_the_agent_restarts(restart_msec: int) -> None:
    world = running(DB, WEB)
    assert (where(world, "web"), world["b"].watchdog.is_armed) == ("b", True)
    cut_off(world, "b")
    world.run(restart_msec * MSEC)
    world["b"].kill_agent()
    becomes(world, lambda: where(world, "web") in ("a", "c"), "web has moved")
    assert not world["b"].watchdog.is_armed
    heal(world)
    assert_undisturbed(world)


def test_a_unit_that_stays_with_its_data_keeps_running_too() -> None:
    world = running(spec("db", prefer="b:10"))
    assert world["b"].watchdog.is_armed
    report = ReportData(node=B, found=(Data(unit=u("db"), local="/var/lib/db", is_certain=True),))
    assert synodctl(world, "b", Commit(command=report)).status == 0
    becomes(world, lambda: not world["b"].watchdog.is_armed, "db needs no lease")
    cut_off(world, *"abc")
    world.run(30 * SEC)
    heal(world)
    assert_undisturbed(world)


def test_its_address_stays_with_it() -> None:
    world = running(on("db", "b", requires=ADDRESS, after=ADDRESS), spec(ADDRESS, colocate_with="db"))
    cut_off(world, "b")
    world.run(30 * SEC)
    heal(world)
    assert_undisturbed(world)
    assert (where(world, ADDRESS), runs(world, ADDRESS)) == ("b", 1)


@pytest.mark.parametrize(
    "specs",
    [
        (on("app", "b", requires="web", after="web"), on("web", "a")),
        (WEB, on("app", "b", colocate_with="web")),
        (on("app", "b", requires="middle"), on("middle", "b", requires="web"), WEB),
        (on("app", "b", stops_without_quorum=True),),
    ],
    ids=["a provider on another node", "it follows a unit that can move", "indirectly", "OnQuorumLoss=stop"],
)
def test_it_needs_the_lease_if_it_must_stop_with_another_unit(specs: tuple[UnitSpec, ...]) -> None:
    world = running(*specs)
    assert where(world, "app") == "b"
    cut_off(world, "b")
    becomes(world, lambda: state_of_b(world) is NodeState.FENCED, "b is fenced")
    assert (where(world, "app"), world["b"].boots) == ("", 1)


def state_of_b(world: CheckedWorld) -> NodeState | None:
    return state_of(world, "b") if world.leader() is not None else None


def test_it_needs_the_lease_again_when_another_node_may_run_it() -> None:
    world = running(DB)
    annotate(world, WIDER)
    assert_undisturbed(world)
    assert world["b"].watchdog.is_armed
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db") == "c", "c takes over")


def test_it_needs_the_lease_again_when_another_node_gets_its_file() -> None:
    world = running()
    annotate(world, spec("db"), "b")
    assert systemctl(world, "b", "start", "db").status == 0
    becomes(world, lambda: not world["b"].watchdog.is_armed, "db needs no lease")
    annotate(world, spec("db"), "c")
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db") == "c", "c takes over")


@pytest.mark.parametrize("end", ["confirm-off", "reboot", "return"])
def test_a_node_that_is_allowed_during_the_outage_waits_for_real_proof(end: str) -> None:
    world = running(DB)
    cut_off(world, "b")
    annotate(world, WIDER)
    world.run(40 * SEC)
    assert_undisturbed(world)
    assert any("confirm-off b" in problem.text for problem in world.problems("a"))
    if end == "return":
        heal(world)
        assert_undisturbed(world)
        assert world["b"].watchdog.is_armed
        return
    world["b"].power_cut()
    world.network.heal_all()
    if end == "reboot":
        world["b"].power_on()
    else:
        assert synodctl(world, "a", ConfirmOff(node=B)).status == 0
    becomes(world, lambda: where(world, "db") != "", "db runs again")


def test_a_late_removal_by_an_earlier_agent_spares_a_newer_anchor() -> None:
    world = running(DB)
    late = AnchorGrants(node=NodeName("b"), units=(u("db"),), removes_until=state(world).applied)
    annotate(world, WIDER)
    annotate(world, DB)
    assert not world["b"].watchdog.is_armed
    assert synodctl(world, "b", Commit(command=late)).status == 0
    cut_off(world, "b")
    world.run(30 * SEC)
    assert row(world, "db").staying_on == ["b"]
    assert_undisturbed(world)


def test_a_unit_that_is_ordered_after_it_fails_over_without_it() -> None:
    world = running(DB, spec("web", prefer="b:10", wants="db", after="db"))
    world["b"].power_cut()
    becomes(world, lambda: where(world, "web") != "", "web has moved", 15 * SEC)


def test_its_stop_is_not_confirmed_while_its_node_is_lost() -> None:
    world = running(DB)
    cut_off(world, "b")
    stop = synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True))
    assert stop.status == ExitStatus.OUTCOME_UNKNOWN
    assert "confirm-off b" in stop.answer
    world.network.heal_all()
    becomes(world, lambda: not world["b"].services.is_in_use(u("db")), "db has stopped", 60 * SEC)


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("pause_usec", [0, 5 * SEC])
def test_its_stop_reaches_what_requires_it_while_its_node_is_lost(pause_usec: int) -> None:
    world = cluster(DB, on("web", "c", requires="db", after="db"))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(2 * SEC)
    world["b"].power_cut()
    world.run(pause_usec)
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    becomes(world, lambda: where(world, "web") == "", "web has stopped", 20 * SEC)
    world["b"].power_on()
    world.run(10 * SEC)
    assert systemctl(world, "b", "start", "db").status == 0
    becomes(world, lambda: where(world, "web") == "c", "web is back")


def test_it_restarts_after_a_crash_although_the_watchdog_is_not_armed() -> None:
    world = running(DB)
    world["b"].services.crash(u("db"))
    becomes(world, lambda: runs(world, "db") == 2 and where(world, "db") == "b", "db runs again")
    assert not world["b"].watchdog.is_armed
