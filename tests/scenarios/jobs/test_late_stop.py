# SPDX-License-Identifier: LGPL-2.1-or-later
"""An administrator's stop counts even if the agent sees it late and has its own reason to stop by then."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import Usec
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.mirror_stops import MirrorStops
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import StopCauses
from synod.engine.protocol.events import JobDone, JobDropped
from synod.engine.protocol.requests import HoldRequest, MoveTo, RestartUnits, StartUnits
from synod.model.commands import Desired
from synod.model.unit_state import LocalUnit, bound_of, mirror_of
from synod.sim.machine.agent import Exited
from synod.sim.machine.pid1_state import Waiter
from synod.sim.machine.unit_files import UnitFile
from tests.scenarios.helpers import (
    BOUND_WEB,
    MSEC,
    SEC,
    behave,
    cluster,
    on,
    row,
    synodctl,
    systemctl,
    u,
    where,
)

KEYS = pytest.mark.parametrize("key", ["requires", "binds_to", "part_of"])
PROVIDER = LocalUnit(unit=u("db"), active="active")
BOUND = LocalUnit(unit=bound_of(u("db")), active="active")
FLOATING = {"instances": None, "is_floating": True}


def running(key: str, home: str) -> CheckedWorld:
    """Return a cluster with db on its home, and web on c."""
    web = on("web", "b", "c", prefer="c:100", after="db", **{key: "db"})
    world = cluster(on("db", home), web)
    world.run(1500 * MSEC)
    for name in ("db", "web"):
        assert synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True)).status == 0
    world.run(SEC)
    assert where(world, "web") == "c"
    return world


def causes_of(view: NodeView) -> tuple[StopCauses, MirrorStops]:
    readiness = Readiness(view, (), {})
    barriers = StopBarriers(view, readiness, None)  # type: ignore[arg-type]  # no barrier is raised
    return StopCauses(view, readiness, barriers, SavedStates(view, {})), barriers.mirror_stops


def stays_stopped(world: CheckedWorld) -> None:
    world.run(15 * SEC)
    assert (where(world, "web"), row(world, "web").desired) == ("", Desired.STOPPED)
    assert where(world, "db")


def comes_back(world: CheckedWorld) -> None:
    world.run(15 * SEC)
    assert where(world, "web")
    assert where(world, "db")


@KEYS
@pytest.mark.parametrize("home", "bc")
@pytest.mark.parametrize("typed_at", [100, 2400])
def test_the_lease_runs_out_while_the_agent_hangs(key: str, home: str, typed_at: int) -> None:
    world = running(key, home)
    world["c"].freeze_agent(2500 * MSEC)
    world.run(typed_at * MSEC)
    assert world.wait(world.systemctl("c", "stop", u("web"))).status == 0
    stays_stopped(world)


@KEYS
@pytest.mark.parametrize("absence", ["hang", "death"])
@pytest.mark.parametrize("mishap", ["restart", "crash", "move"])
def test_the_cluster_finds_a_reason_meanwhile(key: str, absence: str, mishap: str) -> None:
    world = running(key, "b")
    behave(world, "db", start_usec=2 * SEC)
    if absence == "hang":
        world["c"].freeze_agent(SEC)
    else:
        world["c"].kill_agent()
    if mishap == "crash":
        world["b"].services.crash(u("db"))
    else:
        commands = {"move": MoveTo(unit=u("web"), node="b"), "restart": RestartUnits(unit=u("db"))}
        world.synodctl("a", commands[mishap])
    world.run(50 * MSEC)
    assert world.wait(world.systemctl("c", "stop", u("web"))).status == 0
    stays_stopped(world)


@KEYS
@pytest.mark.parametrize("home", "bc")
def test_a_restart_that_is_seen_after_the_lease_has_expired_is_no_stop(key: str, home: str) -> None:
    world = running(key, home)
    world["c"].freeze_agent(2500 * MSEC)
    world.run(2400 * MSEC)
    world.systemctl("c", "restart", u("web"))
    comes_back(world)


@KEYS
@pytest.mark.parametrize("order", ["db web", "web db"])
def test_one_command_stops_a_provider_and_its_dependent(key: str, order: str) -> None:
    """The provider's stop is committed, and its barrier raised, before the dependent's hold calls."""
    world = running(key, "c")
    agent = world["c"].agent
    assert agent is not None
    serve, calls = agent.serve, []

    def serve_late(waiter: Waiter, exited: Exited) -> None:
        delay = {u("db"): 40, u("web"): 100}[waiter.subject] if waiter.verb == "release" else 0
        world.clock.after(delay * MSEC, lambda: serve(waiter, exited))

    agent.serve = serve_late  # type: ignore[method-assign]
    for name in order.split():  # before systemd 262, systemctl makes a call for each unit
        calls.append(world.systemctl("c", "stop", u(name)))
        world.run(20 * MSEC)
    assert [world.wait(call).status for call in calls] == [0, 0]
    world.run(SEC)
    assert world.wait(world.systemctl("c", "start", u("db"))).status == 0
    stays_stopped(world)


@pytest.mark.parametrize(
    ("cause", "is_first"),
    [
        ("none", True),
        ("a later stop of any unit", True),
        ("an earlier stop of any unit", False),
        ("a stop of an earlier agent", False),
        ("a later stop of its bound target", True),
        ("an earlier stop of a mirror", False),
        ("its bound target is down", False),
        ("its provider has failed here", False),
        ("its provider is deactivating here", False),
        ("somebody stops its provider here", True),
        ("a later stop of its provider", True),
    ],
)
def test_a_stop_that_pid_1_may_have_propagated_is_not_first(cause: str, is_first: bool) -> None:
    """The simulator's units have no keys in [Unit], and their files are never older than their specs."""
    stops = (u("other"),) if "earlier agent" in cause else ()
    view = NodeView(me=NodeName("a"), boot="1", agent=1, is_booting=False, stops=stops)
    causes, mirror_stops = causes_of(view)
    view.specs = {u("web"): BOUND_WEB}
    view.now = Usec(10 * SEC + (MSEC if "later" in cause else -MSEC))
    view.set_observed(replace(BOUND, active="inactive") if "bound target" in cause else BOUND)
    view.set_observed(replace(PROVIDER, job="stop") if "its provider" in cause else PROVIDER)
    if "failed" in cause:
        view.set_observed(replace(PROVIDER, active="failed"))
    if "deactivating" in cause:
        view.set_observed(replace(PROVIDER, active="deactivating", job="stop"))
    if cause.endswith(("of any unit", "of its provider")):
        view.jobs.stop(u("other" if "any" in cause else "db"))
    if cause.endswith(("of a mirror", "of its bound target")):
        mirror_stops.stop(u("db"), mirror_of(u("db")) if "mirror" in cause else BOUND.unit, lambda _: None)
    request = HoldRequest(unit=u("web"), job="stop", since=Usec(10 * SEC))
    assert causes.is_first(request) is is_first
    assert not causes.is_first(replace(request, since=None))


@pytest.mark.parametrize("second", [bound_of, mirror_of])
@pytest.mark.parametrize("is_over", [False, True])
def test_a_second_stop_of_a_target_does_not_hide_the_first(
    second: Callable[[UnitName], UnitName], is_over: bool
) -> None:
    """A provider is seen to be down, and its barrier comes; the hold began to stop in between."""
    view = NodeView(me=NodeName("a"), boot="1", agent=1, is_booting=False)
    causes, mirror_stops = causes_of(view)
    view.specs, view.now = {u("web"): BOUND_WEB}, Usec(10 * SEC)
    view.set_observed(BOUND)
    job = mirror_stops.stop(u("db"), BOUND.unit, lambda _: None)
    view.now = Usec(view.now + 4 * MSEC)
    if is_over:
        view.set_observed(replace(BOUND, active="inactive"))
        view.jobs.job_done(JobDone(job=job, result="done", unit=view.observed(BOUND.unit)))
    mirror_stops.stop(u("db"), second(u("db")), lambda _: None)
    view.jobs.stop(u("web"))
    request = HoldRequest(unit=u("web"), job="stop", since=Usec(10 * SEC + MSEC))
    assert not causes.is_first(request)


def test_the_stop_of_a_target_that_has_been_up_since_is_no_cause() -> None:
    view = NodeView(me=NodeName("a"), boot="1", agent=1, is_booting=False)
    causes, mirror_stops = causes_of(view)
    view.specs, view.now = {u("web"): BOUND_WEB}, Usec(SEC)
    job = mirror_stops.stop(u("db"), BOUND.unit, lambda _: None)
    view.jobs.job_done(JobDone(job=job, result="done", unit=view.observed(BOUND.unit)))
    view.set_observed(BOUND)
    view.now = Usec(10 * SEC)
    mirror_stops.stop(u("db"), BOUND.unit, lambda _: None)
    assert causes.is_first(HoldRequest(unit=u("web"), job="stop", since=Usec(9 * SEC)))


@pytest.mark.parametrize(("has_given_way", "desired"), [(True, Desired.STARTED), (False, Desired.STOPPED)])
def test_a_hold_that_began_to_stop_for_a_replaced_job(has_given_way: bool, desired: Desired) -> None:
    """That is a restart, where the agent's stop gets to PID 1 before the unit is read for the question.

    The simulator reads at the moment of the question, so the events are fed by hand.
    """
    world = running("requires", "b")
    agent = world["c"].agent
    assert agent is not None
    request = HoldRequest(unit=u("web"), job="stop", since=Usec(agent.node.view.now - MSEC))
    world.grants.desired_states.stopped[u("web")] = None  # the checker has seen no command
    agent.node.view.jobs.stop(u("web"))
    if has_given_way:
        agent.step(JobDropped(unit=u("web"), is_late=False))
    agent.ask(request, lambda status, text: None)
    world.run(SEC)
    assert row(world, "web").desired is desired


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("gap_msec", [0, 4, 40, 150])
@pytest.mark.parametrize("order", ["db web", "web db"])
@pytest.mark.parametrize("key", ["requires", "binds_to", "requires in both sections"])
@pytest.mark.parametrize("kind", ["exclusive", "per-node", "floating"])
def test_a_stop_lasts_if_it_is_merged_with_that_of_the_agent(
    kind: str, key: str, order: str, gap_msec: int
) -> None:
    keys = {"exclusive": {}, "per-node": {"instances": None}, "floating": FLOATING}[kind]
    provider = FLOATING if kind == "floating" else {}
    world = cluster(on("db", "c", **provider), on("web", "c", after="db", **{key.split()[0]: "db"}, **keys))
    if "both" in key:
        world["c"].files.local = [UnitFile(unit=u("web"), requires=(u("db"),), after=(u("db"),))]
        world["c"].reload(world["c"].specs)
    behave(world, "web", stop_usec=200 * MSEC)
    world.run(SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    calls = []
    for name in order.split():
        calls.append(world.systemctl("c", "stop", u(name)))
        world.run(gap_msec * MSEC)
    assert [world.wait(call).status for call in calls] == [0, 0]
    assert systemctl(world, "c", "start", "db").status == 0
    world.run(2 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("c", "")


def test_a_merged_stop_does_not_undo_a_later_start() -> None:
    world = running("requires", "c")
    behave(world, "web", stop_usec=SEC)
    for name in "db", "web":
        world.systemctl("c", "stop", u(name))
        world.run(200 * MSEC)
    world.synodctl("a", StartUnits(unit=u("web"), is_waiting=False))
    comes_back(world)
