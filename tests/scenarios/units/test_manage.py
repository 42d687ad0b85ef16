# SPDX-License-Identifier: LGPL-2.1-or-later
"""Manage=no: the cluster prevents a second instance, and leaves everything else to administrators."""

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, MoveTo, StartUnits, StopUnits
from synod.engine.status import cluster as status
from synod.model.spec import UnitSpec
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

ALONE = spec("db", is_managed=False)


def running(*specs: UnitSpec) -> tuple[CheckedWorld, str]:
    """A cluster in which db runs, and where."""
    world = cluster(*specs)
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "db").status == 0
    world.run(SEC)
    return world, where(world, "db")


def reason(world: CheckedWorld) -> str:
    leader = world.leader()
    assert leader is not None
    found = status.why(node_of(world, leader.name), u("db"))
    assert found is not None
    return str(found["text"])


def stays_down(world: CheckedWorld, why: str) -> None:
    """Check that db stays down, that the reason is shown, and that a start brings it back."""
    world.run(20 * SEC)
    assert where(world, "db") == ""
    assert why in reason(world)
    assert "with Manage=no it stays down until it is started again" in reason(world)
    (node, *_) = [name for name, machine in world.machines.items() if machine.agent is not None]
    assert synodctl(world, node, StartUnits(unit=u("db"), is_waiting=True)).status == 0
    assert len(where(world, "db")) == 1


def test_a_failed_unit_is_not_recovered() -> None:
    world, home = running(ALONE)
    assert "with Manage=no the cluster does not move, stop or recover it" in reason(world)
    world[home].services.crash(u("db"))
    stays_down(world, f"db.service failed on {home}")


def test_nothing_starts_elsewhere_when_its_node_is_lost() -> None:
    world, home = running(ALONE)
    world[home].power_cut()
    stays_down(world, f"db.service failed on {home}: the node went down")


def test_nothing_starts_when_its_node_was_rebooted() -> None:
    world, home = running(ALONE)
    world[home].shut_down(is_reboot=True)
    stays_down(world, f"db.service ended on {home}")


def test_a_drain_leaves_it_and_a_move_does_not() -> None:
    world, home = running(ALONE)
    synodctl(world, "a", Drain(node=NodeName(home), is_drained=True))
    world.run(10 * SEC)
    assert where(world, "db") == home
    target = "abc".replace(home, "")[0]
    synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName(target)))
    becomes(world, lambda: where(world, "db") == target, "db has moved")


def test_it_makes_no_room() -> None:
    world, home = running(ALONE, on("web", "a", "b", "c", priority=5, separate_from="db", instances=3))
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    world.run(10 * SEC)
    assert where(world, "db") == home
    assert where(world, "web") == "abc".replace(home, "")


def test_it_is_not_left_behind_by_a_colocated_unit() -> None:
    world, home = running(spec("db"), spec("web", colocate_with="db", is_managed=False))
    systemctl(world, "a", "start", "web")
    assert where(world, "web") == home
    target = "abc".replace(home, "")[0]
    synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName(target)))
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == (target, target), "both have moved")


def test_it_runs_on_when_nobody_needs_it() -> None:
    db = spec("db", is_managed=False, stops_when_unneeded=True)
    world, home = running(db, spec("web", requires="db", after="db"))
    systemctl(world, "a", "start", "web")
    assert synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True)).status == 0
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == (home, "")


def test_it_is_not_upheld() -> None:
    world, _ = running(ALONE, spec("web", upholds="db", after="db"))
    systemctl(world, "a", "start", "web")
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    world.run(10 * SEC)
    assert where(world, "db") == ""


def test_requests_of_administrators_are_carried_out() -> None:
    world, home = running(ALONE)
    assert systemctl(world, home, "stop", "db").status == 0
    world.run(5 * SEC)
    assert where(world, "db") == ""
    assert systemctl(world, home, "start", "db").status == 0
    assert systemctl(world, where(world, "db"), "restart", "db").status == 0
    assert row(world, "db").failure is None


def test_nobody_waits_for_a_unit_that_has_lost_its_colocated_unit_and_is_not_moved() -> None:
    """app goes with the instance of db on its node, and that has failed for good."""
    db, app = (
        on("db", "a", "b", instances=None),
        spec(
            "app",
            is_managed=False,
            prefer="a:9",
            requires="db",
            after="db",
            colocate_with="db",
            dependency_timeout_usec=5 * SEC,
        ),
    )
    world = cluster(db, app, on("web", "c", wants="app", after="app"))
    world.run(3 * SEC)
    behave(world, "db", "a", start_usec=SEC, failures=9)
    synodctl(world, "b", StartUnits(unit=u("web"), is_waiting=False))
    becomes(world, lambda: where(world, "web") == "c", "web is up")
    assert (where(world, "db"), where(world, "app")) == ("b", "")
