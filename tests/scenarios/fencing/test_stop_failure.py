# SPDX-License-Identifier: LGPL-2.1-or-later
"""OnStopFailure=: a unit that cannot be stopped keeps its grant, or causes a reset of its node."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.context.proposals import Proposals
from synod.engine.dependencies.publisher import Publisher
from synod.engine.dependencies.restart_deps import RestartDependencies
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.effects import RunJob
from synod.engine.protocol.events import DevicesLoaded
from synod.engine.protocol.requests import Drain, PauseAll, StartUnits, StopUnits
from synod.engine.status import cluster as status
from synod.model.placement import Share
from synod.model.spec import UnitSpec
from synod.model.unit_state import LocalUnit, hold_of
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    demand_devices,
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

STUCK = [{"linger_usec": 3600 * SEC}, {"stuck": 1000}]
"""A process that no signal ends, and a unit that is still up after its stop job, such as a mount in use."""


def running(*specs: UnitSpec, nodes: str = "abc", needs_teardown: bool = False) -> CheckedWorld:
    """A cluster in which db runs on b, which does not lead."""
    world = cluster(*specs, nodes=nodes)
    behave(world, "db", needs_teardown=needs_teardown)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    world.run(SEC)
    assert where(world, "db") == "b"
    return world


def alarms(world: CheckedWorld, name: str = "db") -> list[str]:
    leader = world.leader()
    assert leader is not None
    return [alarm.text for _, alarm in node_of(world, leader.name).state.alarms if alarm.unit == u(name)]


def raised(world: CheckedWorld, node: str = "b", name: str = "db") -> list[str]:
    """Return the alarms that a node has raised, including those that have ended."""
    return said(world[node], MessageId.STOP_FAILED, name)


@pytest.mark.parametrize("stuck", STUCK, ids=str)
def test_nobody_takes_over_while_something_is_left(stuck: dict[str, int]) -> None:
    world = running(on("db", "b", "c"))
    behave(world, "db", "b", **stuck)
    order = Order(world)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    world.run(60 * SEC)
    assert where(world, "db") == ("b" if "stuck" in stuck else "")
    assert world["b"].boots == 1
    assert [grant.node for grant in row(world, "db").grants.values()] == ["b"]
    (text,) = alarms(world)
    assert text.startswith("'db.service' cannot be stopped on b: ")
    assert text.endswith("; it will not start on another node until it has stopped.")
    assert len(said(world["b"], MessageId.STOP_FAILED, "db")) == 1
    assert len([line for line in order.lines if line == "db deactivating b"]) < 15, "it is not hammered"


@pytest.mark.parametrize("home", "bc")
@pytest.mark.parametrize("stuck", STUCK, ids=str)
def test_its_node_is_reset(stuck: dict[str, int], home: str) -> None:
    """What else runs there is stopped in time, and starts elsewhere as well."""
    world = running(on("db", "b", "c", fences_when_stuck=True), on("web", home, "a"))
    systemctl(world, "a", "start", "web")
    behave(world, "db", "b", **stuck)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: where(world, "db") == "c", "db runs elsewhere", 20 * SEC)
    assert len(where(world, "web")) == 1
    assert world["b"].boots == 2
    assert "this node will be reset (OnStopFailure=fence)" in raised(world)[-1]
    assert alarms(world) == []


def without_a_watchdog() -> CheckedWorld:
    """The others have a fence device for the node that db runs on."""
    world = running(on("db", "b", "c", fences_when_stuck=True))
    demand_devices(world)
    for name in "ac":
        world[name].devices[NodeName("b")] = "works"
        agent = world[name].agent
        assert agent is not None
        agent.step(DevicesLoaded(targets=(NodeName("b"),)))
    world.run(2 * SEC)
    assert not node_of(world, "a").state.nodes[NodeName("b")].has_watchdog
    return world


def test_a_unit_that_ends_before_the_watchdog_is_armed_causes_no_reset() -> None:
    world = without_a_watchdog()
    world["b"].set_watchdog_running(is_running=False)
    behave(world, "db", "b", linger_usec=15 * SEC)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: where(world, "db") == "c", "db runs elsewhere", 20 * SEC)
    assert "this node will be reset" in raised(world)[-1]
    assert alarms(world) == []
    world["b"].set_watchdog_running(is_running=True)
    world.run(20 * SEC)
    assert world["b"].boots == 1


def test_with_a_fence_device_the_watchdog_does_it_as_well() -> None:
    world = without_a_watchdog()
    behave(world, "db", "b", linger_usec=3600 * SEC)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: where(world, "db") == "c", "db runs elsewhere", 20 * SEC)


def test_it_is_not_reset_when_the_others_would_be_no_majority() -> None:
    world = running(on("db", "b", "c", fences_when_stuck=True))
    world["c"].power_cut()
    world.run(10 * SEC)
    behave(world, "db", "b", linger_usec=3600 * SEC)
    call = systemctl(world, "b", "stop", "db")
    assert call.status == 0
    world.run(20 * SEC)
    assert world["b"].boots == 1
    assert "this node will not be reset, because the cluster would lose its quorum" in alarms(world)[-1]
    world["c"].power_on()
    world.run_until(lambda: world["b"].boots == 2, "b is reset after all", 60 * SEC)


def test_while_the_cluster_is_paused_no_node_is_reset() -> None:
    world = running(on("db", "b", "c", fences_when_stuck=True))
    behave(world, "db", "b", linger_usec=3600 * SEC)
    synodctl(world, "a", PauseAll(is_paused=True))
    systemctl(world, "b", "stop", "db")
    world.run(30 * SEC)
    assert world["b"].boots == 1


def test_a_unit_that_ends_late_is_no_stop_failure() -> None:
    world = running(on("db", "b", "c", fences_when_stuck=True))
    behave(world, "db", "b", stuck=1)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: where(world, "db") == "c", "db runs elsewhere")
    world.run(10 * SEC)
    assert (world["b"].boots, raised(world)) == (1, [])


def test_why_names_the_leftover_processes() -> None:
    world = running(spec("db", nodes="b c"))
    behave(world, "db", "b", linger_usec=3600 * SEC)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    world.run(10 * SEC)
    found = status.why(node_of(world, "a"), u("db"))
    assert found is not None
    assert "cannot be stopped on b: processes remain in its control group" in str(found["text"])


@pytest.mark.parametrize("home", "bc")
@pytest.mark.parametrize("fences", [False, True])
def test_the_unit_that_has_to_stop_first_may_fail_to_stop(home: str, fences: bool) -> None:
    """A provider waits for it, and goes on when its node is reset."""
    web = on("web", home, requires="db", after="db", fences_when_stuck=fences)
    world = running(on("db", "b", "c"), web)
    assert systemctl(world, "a", "start", "web").status == 0
    behave(world, "web", home, stuck=1000)
    order = Order(world)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    world.run(30 * SEC)
    assert where(world, "db") == ("c" if fences else "b")
    assert world[home].boots == 1 + fences
    assert any("'web.service' cannot be stopped on " in text for text in raised(world, home, "web"))
    assert bool(alarms(world, "web")) is not fences
    assert len([line for line in order.lines if line == f"web deactivating {home}"]) < 15, "not hammered"


def test_a_node_that_leads_is_reset_as_well() -> None:
    world = cluster(on("db", "a", "b", fences_when_stuck=True))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "db").status == 0
    leader = world.leader()
    assert leader is not None
    assert where(world, "db") == leader.name == "a"
    behave(world, "db", "a", stuck=1000)
    synodctl(world, "c", Drain(node=NodeName("a"), is_drained=True))
    becomes(world, lambda: where(world, "db") == "b", "db runs elsewhere", 30 * SEC)
    assert world["a"].boots == 2


def test_no_node_is_reset_for_a_per_node_unit() -> None:
    world = running(on("db", "b"), spec("web", instances=None, part_of="db", after="db"))
    assert systemctl(world, "c", "start", "web").status == 0
    behave(world, "web", "c", stuck=1000)
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    world.run(20 * SEC)
    assert world["c"].boots == 1
    assert alarms(world, "web")[-1].endswith("; units that must stop after it are waiting.")


@pytest.mark.parametrize("count", [1, 2])
def test_a_unit_bound_to_a_lost_provider_is_stopped_again(count: int) -> None:
    """It survives its first stop job. The same holds if it needs both of two instances."""
    share = Share(unit=u("db"), count=count)
    web = on("web", "c", binds_to="db", after="db", shares=(share,) if count > 1 else ())
    world = cluster(on("db", *"ab"[:count], instances=count), web)
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "web").status == 0
    behave(world, "web", "c", stuck=1)
    order = Order(world)
    world["a"].power_cut()
    world.run(7 * SEC)
    assert where(world, "web") == ""
    assert order.lines.count("web deactivating c") == 2


def test_a_unit_whose_stop_propagates_to_its_provider_is_stopped_again() -> None:
    """Its provider waits for it, so it must not count as stopping after its stop job has failed."""
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db", propagates_stop_to="db"))
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "web").status == 0
    behave(world, "web", "c", stuck=1)
    assert systemctl(world, "b", "stop", "db").status == 0
    assert (where(world, "db"), where(world, "web")) == ("", "")


@pytest.mark.parametrize("behaviour", [{}, {"stuck": 1}, {"linger_usec": 3 * SEC}], ids=str)
def test_a_per_node_unit_is_down_before_a_conflicting_unit_starts(behaviour: dict[str, int]) -> None:
    """One instance survives its stop, and has to be stopped again."""
    world = cluster(spec("db", instances=None), on("web", "b", conflicts="db"))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "db").status == 0
    behave(world, "db", "c", **behaviour)
    order = Order(world)
    call = systemctl(world, "b", "start", "web")
    assert call.status == 0
    assert order.index("db inactive c") < order.index("web activating")
    assert call.ended is not None
    assert call.ended - call.begun >= behaviour.get("linger_usec", 0), "nothing is left of it"


def test_a_unit_that_survived_a_stop_for_a_lost_node_serves_others_again() -> None:
    """A barrier that nobody waits for any more must not keep it from counting as up."""
    web = on("web", "c", requires="db", after="db")
    world = cluster(on("db", "a", "b"), web, on("app", "a", "b", requires="web", after="web"))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    behave(world, "web", "c", stuck=1)
    order, home = Order(world), where(world, "db")
    world.synodctl("c", Drain(node=NodeName(home), is_drained=True))
    world.run(SEC)
    world[home].power_cut()
    becomes(world, lambda: where(world, "db") not in ("", home), "db is up elsewhere")
    world[home].power_on()
    world.run(5 * SEC)
    assert systemctl(world, "b", "start", "app").status == 0
    assert order.lines.count("web deactivating c") == 1, "it is not stopped for nothing"


def test_the_stops_of_a_unit_that_never_ends_are_rate_limited() -> None:
    """The first unit is bound to two instances, of which one is lost. The second is a per-node unit."""
    web = on("web", "c", binds_to="db", after="db", shares=(Share(unit=u("db"), count=2),))
    world = cluster(on("db", "a", "b", instances=2), web, spec("app", instances=None))
    world.run(3 * SEC)
    for name in ("web", "app"):
        assert systemctl(world, "c", "start", name).status == 0
        behave(world, name, "c", stuck=1000)
    order = Order(world)
    world["a"].power_cut()
    world.synodctl("c", StopUnits(unit=u("app"), is_waiting=False))
    world.run(12 * SEC)
    for name in ("web", "app"):
        assert 2 <= order.lines.count(f"{name} deactivating c") < 8


@pytest.mark.parametrize("instances", [1, None])
def test_a_new_agent_retries_a_stop_that_failed_for_its_predecessor(instances: int | None) -> None:
    world = running(on("db", "b", instances=instances))
    behave(world, "db", stuck=1, stop_usec=3 * SEC)
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    world.run(SEC)
    world["b"].kill_agent()
    world.run(4 * SEC)
    assert where(world, "db") == "b"
    becomes(world, lambda: where(world, "db") == "", "db is down")


def test_a_failed_stop_is_retried_only_after_the_dependents_have_stopped() -> None:
    """Its hold is gone since the first stop, so that somebody else has to ask."""
    web = on("web", "b", "c", instances=None, requires="db", after="db")
    world = cluster(on("db", "a"), web, on("app", "a", binds_to="web", after="web"))
    behave(world, "app", linger_usec=12 * SEC)
    behave(world, "web", "b", stuck=1)
    for node, name in (("a", "db"), ("b", "web"), ("c", "web"), ("a", "app")):
        systemctl(world, node, "start", name)
    world["c"].freeze_agent(200 * MSEC)  # so that the instance on b goes first, and app does without it
    behave(world, "db", stop_usec=5 * SEC)
    world.systemctl("a", "restart", u("db"))  # after a stop in the log, no instance would go before app
    world.run(100 * MSEC)
    assert (where(world, "web"), where(world, "app")) == ("bc", "a")
    world.run(SEC)
    assert (where(world, "web"), where(world, "app")) == ("bc", "")
    world["c"].services.crash(u("web"))
    becomes(world, lambda: where(world, "web") == "", "web is down", 40 * SEC)
    assert not world["a"].services.show(u("app")).is_populated


def test_a_failed_stop_is_retried_for_a_provider_that_goes_down_with_the_unit() -> None:
    """The unit's own barrier is no sign that a stop job is under way."""
    web = on("web", "a", requires="db", after="db", propagates_stop_to="db")
    world = cluster(on("db", "a"), web, on("proxy", "b", requires="web", after="web"))
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    behave(world, "web", stuck=1)
    assert systemctl(world, "a", "stop", "db").status == 0
    assert (where(world, "db"), where(world, "web")) == ("", "")


def test_a_hold_that_met_a_closed_gate_is_started_again_when_that_opens() -> None:
    """Without a hold, a unit that has survived its stop job never counts as up for others."""
    world = cluster(on("db", "a"))
    systemctl(world, "a", "start", "db")
    node, db = node_of(world, "a"), u("db")
    view = node.view
    barriers = StopBarriers(view, node.readiness, node.log_core)
    along = RestartDependencies(view, node.readiness, barriers, Proposals(view, "test", lambda *_: None))
    exports = Publisher(view, node.readiness, barriers, along)
    view.set_observed(LocalUnit(unit=hold_of(db)))
    opened, starts = dict(view.open_gates), []
    for gates in (opened, opened, {}, opened):
        view.open_gates = gates
        exports.reconcile(db)
        starts.append(sum(isinstance(effect, RunJob) for effect in view.outbox.take()))
    assert starts == [1, 0, 0, 1]


def test_a_dependent_whose_stop_was_cancelled_by_a_start_is_stopped_again() -> None:
    """It keeps running, and must not count as stopping by a job of its own."""
    web = on("web", "a", requires="db", after="db", propagates_stop_to="db", instances=None)
    world = cluster(on("db", "a"), web)
    systemctl(world, "a", "start", "web")
    behave(world, "web", stuck=1, stop_usec=2 * SEC)
    synodctl(world, "b", StopUnits(unit=u("db"), is_waiting=False))
    world.run(SEC)
    world["a"].services.run("cancel", u("web"), lambda _: None)
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("", ""), "both are down")


def test_a_shutdown_does_not_wait_for_ever_for_a_later_unit_that_ran_on() -> None:
    """web is only ordered after db, and nothing stops it again."""
    world = cluster(on("db", "a"), on("web", "a", wants="db", after="db"))
    systemctl(world, "a", "start", "web")
    behave(world, "web", stuck=1, stop_usec=2 * SEC)
    world.systemctl("a", "stop", u("web"))
    world.run(SEC)
    world["a"].shut_down(is_reboot=False)
    world.run_until(lambda: not world["a"].is_on, "a is off", 60 * SEC)


def test_no_mirror_is_started_in_a_shutdown() -> None:
    """PID 1 refused it, and was asked again at once, for as long as the dependent took to stop."""
    world = cluster(on("db", "b"), on("web", "a", wants="db"))
    systemctl(world, "a", "start", "web")
    behave(world, "web", stop_usec=2 * SEC)
    lines = list[str]()
    world.say = lines.append
    world["a"].shut_down(is_reboot=False)
    world.run_until(lambda: not world["a"].is_on, "a is off")
    assert not [line for line in lines if "RunJob" in line and "'start'" in line]


def test_a_unit_that_survived_its_stop_is_up_again_with_a_provider_that_could_not_wait() -> None:
    """The barrier is no longer repeated, so its end cannot cause the recheck."""
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"))
    systemctl(world, "b", "start", "web")
    behave(world, "web", stuck=1000)
    world.systemctl("a", "restart", u("db"))
    world.run(SEC)
    world.network.unplug(NodeName("a"), tuple(world.machines))
    world.run_until(lambda: where(world, "db") == "", "db has gone with the lease")
    world.network.heal_all()
    readiness = node_of(world, "c").readiness
    becomes(world, lambda: readiness.is_up(u("db")) and readiness.is_up(u("web")), "both are up for others")


def test_a_unit_that_survived_its_stop_is_up_again_if_its_node_missed_the_provider_s_return() -> None:
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db", instances=None))
    systemctl(world, "b", "start", "web")
    behave(world, "web", stuck=1000)
    world.systemctl("a", "restart", u("db"))
    world.run(SEC)
    for name in "ab":
        world.network.unplug(NodeName(name), tuple(world.machines))
    world.run_until(lambda: where(world, "db") == "", "db has gone with the lease")
    world.network.heal_all()
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    becomes(world, lambda: where(world, "db") == "a", "db is back")
    world.run(15 * SEC)
    world.network.heal_all()
    becomes(world, lambda: node_of(world, "c").readiness.is_up(u("web")), "web is up for others")


@pytest.mark.parametrize("node", "ab")
def test_a_restart_whose_stop_fails_does_not_hold_up_the_earlier_unit_that_goes_with_it(node: str) -> None:
    """Otherwise each waits for the other: one for its stop, and the other for its start."""
    world = cluster(on("db", node), on("web", "a", after="db", propagates_stop_to="db"))
    systemctl(world, "a", "start", "db")
    systemctl(world, "a", "start", "web")
    world.run(SEC)
    behave(world, "web", stuck=1)
    assert systemctl(world, "a", "restart", "web").status != 0
    world.run(10 * SEC)
    assert not any(machine.services.is_busy() for machine in world.machines.values())
    assert (where(world, "db"), where(world, "web")) == (node, "a")
    assert node_of(world, "c").readiness.is_up(u("web"))


@pytest.mark.parametrize("is_fenced", [False, True], ids=["block", "fence"])
def test_a_failed_teardown_keeps_the_grant_until_the_node_is_reset(is_fenced: bool) -> None:
    world = running(on("db", "b", "c", fences_when_stuck=is_fenced), needs_teardown=True)
    behave(world, "db", "b", is_unclean=True)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    world.run(SEC)
    world["b"].kill_agent()
    if not is_fenced:
        world.run(60 * SEC)
        assert (where(world, "db"), world["b"].boots) == ("", 1)
        assert "reset-failed --force db.service" in str(status.status(node_of(world, "b"))["warnings"])
        world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run_until(lambda: not world["b"].is_on, "b is reset")
    assert where(world, "db") == ""
    becomes(world, lambda: where(world, "db") == "c", "c takes over")
    assert (
        "on b, or stop it by hand and confirm that there with: synodctl reset-failed --force db.service"
        in raised(world)[0]
    )
