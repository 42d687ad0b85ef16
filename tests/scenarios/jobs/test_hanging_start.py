# SPDX-License-Identifier: LGPL-2.1-or-later
"""Whatever stops a running unit also ends a start that hangs, as a stop job does on a single node."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, MoveTo, Request, RestartUnits, StartUnits, StopUnits
from synod.model.spec import UnitSpec
from synod.sim.machine.unit_files import UnitFile
from tests.scenarios.helpers import MSEC, SEC, Order, becomes, behave, cluster, on, spec, synodctl, u, where

NEVER = 10_000 * SEC
SOON = 10 * SEC
DB = spec("db", prefer="b:10")
KINDS = pytest.mark.parametrize("db", [DB, on("db", "b", instances=None)], ids=["exclusive", "per-node"])
ORIGINS = pytest.mark.parametrize("origin", ["agent", "systemctl", "earlier agent"])


def hanging(origin: str, *specs: UnitSpec) -> CheckedWorld:
    """Return a cluster in which the start of db hangs on b. Any later start succeeds."""
    world = cluster(*specs)
    world.run(3 * SEC)
    behave(world, "db", "b", start_usec=NEVER)
    if origin == "systemctl":
        world.systemctl("b", "start", u("db"))
    else:
        synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=False))
    becomes(world, lambda: world["b"].services.show(u("db")).active == "activating", "the start has begun")
    behave(world, "db", start_usec=20 * MSEC)
    if origin == "earlier agent":
        world["b"].kill_agent()
        world.run(3 * SEC)
    return world


def succeeds(world: CheckedWorld, request: Request) -> None:
    assert world.wait(world.synodctl("c", request), SOON).status == 0
    world.run(3 * SEC)


@KINDS
@ORIGINS
def test_a_stop(db: UnitSpec, origin: str) -> None:
    world = hanging(origin, db)
    succeeds(world, StopUnits(unit=u("db"), is_waiting=True))
    assert world["b"].services.show(u("db")).is_gone
    assert (where(world, "db"), world.problems(NodeName("a"))) == ("", [])


@KINDS
@ORIGINS
def test_a_restart(db: UnitSpec, origin: str) -> None:
    world = hanging(origin, db)
    succeeds(world, RestartUnits(unit=u("db")))
    assert (where(world, "db"), world.problems(NodeName("a"))) == ("b", [])


@ORIGINS
@pytest.mark.parametrize(
    "command",
    [MoveTo(unit=u("db"), is_waiting=True), Drain(node=NodeName("b"), is_drained=True, is_waiting=True)],
    ids=["move", "drain"],
)
def test_a_move(command: Request, origin: str) -> None:
    world = hanging(origin, DB)
    succeeds(world, command)
    assert where(world, "db") in ("a", "c")


@KINDS
@ORIGINS
def test_a_shutdown(db: UnitSpec, origin: str) -> None:
    world = hanging(origin, db)
    world["b"].shut_down(is_reboot=False)
    becomes(world, lambda: not world["b"].is_on, "b is off", SOON)
    assert bool(where(world, "db")) == db.is_exclusive


@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize("key", ["requires", "binds_to", "part_of"])
def test_the_stop_of_a_provider(key: str, instances: int | None) -> None:
    db = on("db", "b", instances=instances, wants="disk", after="disk", **{key: "disk"})
    world = hanging("agent", db, on("disk", "a"))
    succeeds(world, StopUnits(unit=u("disk"), is_waiting=True))
    assert world["b"].services.show(u("db")).is_gone
    succeeds(world, StartUnits(unit=u("disk"), is_waiting=True))
    assert where(world, "db") == "b"


@KINDS
@pytest.mark.parametrize("origin", ["agent", "systemctl", "earlier agent", "restart"])
def test_a_stop_while_a_local_dependency_hangs(db: UnitSpec, origin: str) -> None:
    world = cluster(db)
    files = world["b"].files
    files.plain[u("engine")] = None
    files.local.append(UnitFile(unit=u("db"), requires=(u("engine"),), after=(u("engine"),)))
    files.load(world["b"].specs)
    if origin == "restart":
        succeeds(world, StartUnits(unit=u("db"), is_waiting=True))
    behave(world, "engine", start_usec=NEVER)
    if origin == "restart":
        world.systemctl("b", "restart", u("engine"))
    elif origin == "systemctl":
        world.systemctl("b", "start", u("db"))
    else:
        succeeds(world, StartUnits(unit=u("db"), is_waiting=False))
    if origin == "earlier agent":
        world["b"].kill_agent()
    world.run(3 * SEC)
    assert world["b"].services.job_of(u("db")) == "start"
    succeeds(world, StopUnits(unit=u("db"), is_waiting=True))
    assert world["b"].services.show(u("db")).is_gone


def test_a_batch_unit_is_interrupted_by_a_stop_but_not_by_a_drain() -> None:
    world = cluster(DB)
    behave(world, "db", start_usec=NEVER, is_brief=True)
    succeeds(world, StartUnits(unit=u("db"), is_waiting=False))
    succeeds(world, Drain(node=NodeName("b"), is_drained=True))
    assert world["b"].services.show(u("db")).active == "activating"
    succeeds(world, StopUnits(unit=u("db"), is_waiting=True))
    assert [world[name].services.runs(u("db")) for name in "abc"] == [0, 1, 0]


@pytest.mark.parametrize("is_named", [False, True])
def test_a_start_that_is_merely_unneeded_may_finish(*, is_named: bool) -> None:
    """StopWhenUnneeded= of systemd applies only to an active unit."""
    world = cluster(on("db", "b", stops_when_unneeded=True), on("web", "c", requires="db", after="db"))
    behave(world, "db", start_usec=20 * SEC)
    order = Order(world)
    succeeds(world, StartUnits(unit=u("web"), is_waiting=False))
    for name in ("web", "db") if is_named else ("web",):
        succeeds(world, StopUnits(unit=u(name), is_waiting=False))
    becomes(world, lambda: world["b"].services.show(u("db")).is_gone, "db is down")
    assert ("db active b" in order.lines) != is_named
