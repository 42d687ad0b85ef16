# SPDX-License-Identifier: LGPL-2.1-or-later
"""A defect in the handling of one unit harms only that unit (docs/safety.md, 4.12).

Each defect is planted on all nodes. The simulator's checkers find a second copy, and any other exception.
"""

from types import SimpleNamespace

import pytest

from simtest.world import CheckedWorld
from synod.agent.member.runtime import TimedNode
from synod.api.problems import list_problems
from synod.base.exits import ExitStatus
from synod.base.messages import MessageId
from synod.engine.administration import Administration
from synod.engine.alarms import LocalAlarms
from synod.engine.cluster import planning
from synod.engine.context.defects import UnsettledError
from synod.engine.context.stops import Stops
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.publisher import Publisher
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.floating.members import Members
from synod.engine.jobs import prefetch
from synod.engine.jobs.cancel import Cancellations
from synod.engine.jobs.intents import Intents, Sign
from synod.engine.jobs.stop import StopRequests
from synod.engine.jobs.stop_inactive import PendingStarts
from synod.engine.protocol.events import UnitObserved
from synod.engine.protocol.requests import Acknowledge, Drain, StartUnits, StopUnits
from synod.engine.status.cluster import status
from synod.engine.units.annotations import Annotations
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.node_checks import NodeChecks
from synod.engine.units.observations import Observations
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    cluster,
    node_of,
    row,
    said,
    spec,
    state,
    synodctl,
    systemctl,
    u,
    where,
)

KINDS = {
    "exclusive": {},
    "per-node": {"instances": None},
    "floating": {"instances": None, "is_floating": True},
}
OTHERS = (
    *(spec(f"on-{node}", prefer=f"{node}:10") for node in "abc"),
    spec("everywhere", instances=None),
    spec("address", instances=None, is_floating=True, prefer="b:10"),
    spec("user", binds_to="bad", after="bad", prefer="c:10"),
)
PLACES = {
    "life cycle": (LifeCycle, "advance"),
    "publisher": (Publisher, "reconcile"),
    "mirrors": (Mirrors, "reconcile"),
    "several units": (PendingStarts, "reconcile"),
    "observation": (Observations, "unit_seen"),
}


class PlantedError(Exception):
    pass


def is_about_bad(value: object) -> bool:
    return getattr(value, "unit", value) == u("bad") or (
        isinstance(value, tuple | list | dict) and u("bad") in value
    )


def plant(patch: pytest.MonkeyPatch, owner: object, name: str) -> None:
    """Make a function raise whenever one of its arguments is about the unit ``bad``."""
    sound = getattr(owner, name)

    def defective(*arguments: object, **keywords: object) -> object:
        if any(map(is_about_bad, arguments)):
            raise PlantedError("planted")
        return sound(*arguments, **keywords)

    patch.setattr(owner, name, defective)


def running(kind: str = "exclusive", *, is_started: bool = True) -> CheckedWorld:
    """Return a cluster in which ``bad`` runs on b, beside units of every kind."""
    world = cluster(spec("bad", prefer="b:10", **KINDS[kind]), spec("late"), *OTHERS)
    world.run(3 * SEC)
    for machine in world.machines.values():
        machine.planted = (PlantedError, UnsettledError)
    for one in OTHERS if is_started else OTHERS[:-1]:
        assert synodctl(world, "a", StartUnits(unit=one.unit, is_waiting=True)).status == 0
    world.run(2 * SEC)
    assert ("b" in where(world, "bad")) == is_started
    return world


def problems(world: CheckedWorld, node: str) -> list[str]:
    reply = {**status(node_of(world, node)), "watchdog": "armed"}
    return [problem.text for problem in list_problems(reply) if problem.health]


def is_named(world: CheckedWorld, nodes: str = "abc") -> bool:
    return all(any("set 'bad.service' aside" in text for text in problems(world, node)) for node in nodes)


def touch(world: CheckedWorld) -> None:
    """Have PID 1 report the state of the unit again."""
    for machine in world.machines.values():
        machine.agent.step(UnitObserved(unit=machine.services.show(u("bad"))))


def moves(order: Order, *ignored: str) -> list[str]:
    return [line for line in order.lines if not line.startswith(("synod-", *ignored))]


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize(
    ("kind", "place"),
    [*((kind, "life cycle") for kind in KINDS), *(("exclusive", place) for place in list(PLACES)[1:])],
)
def test_no_unit_stops_and_the_health_names_the_unit(kind, place, monkeypatch) -> None:
    world = running(kind)
    order = Order(world)
    plant(monkeypatch, *PLACES[place])
    touch(world)
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    for machine in world.machines.values():  # the next agents meet the defect too
        machine.kill_agent()
        machine.start_agent()
        world.run(3 * SEC)
    assert systemctl(world, "c", "start", "late").status == 0
    world.run(4 * SEC)
    assert moves(order, "late") == []
    assert {alarm.unit for _, alarm in state(world).alarms} == {u("bad")}
    assert all("Traceback" in text for text in said(world["b"], MessageId.DEFECT_CONFINED))
    assert 1 <= len(said(world["b"], MessageId.DEFECT_CONFINED)) <= 2  # once for each agent


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("kind", KINDS)
def test_a_unit_that_never_settles_is_set_aside(kind, monkeypatch) -> None:
    world, sound = running(kind), LifeCycle.advance

    def restless(self, instance, *rest):
        self._view.outbox.enqueue([instance.unit] if instance.unit == u("bad") else [])
        return sound(self, instance, *rest)

    order = Order(world)
    monkeypatch.setattr(LifeCycle, "advance", restless)
    touch(world)
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    world.run(12 * SEC)
    assert moves(order) == []
    assert {alarm.unit for _, alarm in state(world).alarms} == {u("bad")}


@pytest.mark.sweep(keep=1)
def test_an_endless_loop_in_the_work_for_a_unit_is_ended(monkeypatch) -> None:
    world, sound = running(), LifeCycle.advance

    def endless(self, instance, *rest):
        for _ in range(3 * 10**8 if instance.unit == u("bad") else 0):
            pass
        return sound(self, instance, *rest)

    order, node = Order(world), node_of(world, "b")
    node.step = TimedNode(SimpleNamespace(step=node.step, view=node.view)).step
    monkeypatch.setattr(LifeCycle, "advance", endless)
    touch(world)
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    world.run(12 * SEC)
    assert moves(order) == []


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize(
    "also", [None, (StopRequests, "handle"), (Stops, "demand")], ids=["", "hold", "stop"]
)
def test_the_unit_ends_before_the_lease_without_a_reset(also, monkeypatch) -> None:
    world = running()
    plant(monkeypatch, LifeCycle, "advance")
    if also is not None:
        plant(monkeypatch, *also)
    touch(world)
    world.run(SEC)
    boots = world["b"].boots
    for peer in "ac":
        world.network.cut("b", peer)
    becomes(
        world, lambda: row(world, "bad").grant_on("b") is None if world.leader() else False, "b is fenced"
    )
    assert where(world, "bad") == ""
    assert world["b"].boots == boots
    assert where(world, "everywhere") == "abc"
    assert bool(said(world["b"], MessageId.STOP_OVERDUE, "bad")) == (also == (Stops, "demand"))
    monkeypatch.undo()
    becomes(world, lambda: where(world, "bad") in ("a", "c"), "another node takes the unit up")


def test_the_unit_keeps_its_grant_through_a_drain_and_moves_when_the_defect_is_gone(monkeypatch) -> None:
    world = running()
    plant(monkeypatch, LifeCycle, "advance")
    world.synodctl("a", Drain(node="b", is_drained=True))
    becomes(world, lambda: where(world, "on-b") in ("a", "c"), "the other unit moves")
    world.run(25 * SEC)
    assert where(world, "bad") == "b"
    assert row(world, "bad").grant_on("b") is not None
    monkeypatch.undo()
    becomes(world, lambda: where(world, "bad") in ("a", "c"), "the unit moves")


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("kind", KINDS)
def test_a_crash_reaches_the_dependents_and_is_recovered_when_the_defect_is_gone(kind, monkeypatch) -> None:
    world = running(kind)
    before = where(world, "bad")
    plant(monkeypatch, LifeCycle, "advance")
    for node in before:
        world[node].services.crash(u("bad"))
    becomes(world, lambda: where(world, "user") == "", "the bound unit stops")
    assert where(world, "bad") == ""
    assert is_named(world)
    monkeypatch.undo()
    becomes(world, lambda: len(where(world, "bad")) == len(before), "the unit is recovered")
    becomes(world, lambda: where(world, "user") != "", "the bound unit is back")


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("kind", KINDS)
def test_the_unit_stops_on_request(kind, monkeypatch) -> None:
    world = running(kind)
    plant(monkeypatch, LifeCycle, "advance")
    synodctl(world, "a", StopUnits(unit=u("bad"), is_waiting=False))
    becomes(world, lambda: where(world, "bad") == "", "the unit stops")
    monkeypatch.undo()
    world.run(12 * SEC)
    assert where(world, "bad") == ""
    assert not row(world, "bad").fail_counts
    assert synodctl(world, "a", StartUnits(unit=u("bad"), is_waiting=True)).status == 0


def test_a_node_shuts_down_with_such_a_unit(monkeypatch) -> None:
    world = running()
    plant(monkeypatch, LifeCycle, "advance")
    touch(world)
    world.run(SEC)
    world["b"].shut_down(is_reboot=False)
    becomes(world, lambda: not world["b"].is_on, "b is off", 10 * SEC)
    monkeypatch.undo()
    becomes(world, lambda: where(world, "bad") in ("a", "c"), "another node takes the unit up")


def test_a_floating_unit_is_left_alone_if_its_election_raises(monkeypatch) -> None:
    world = running("floating")
    order = Order(world)
    plant(monkeypatch, Members, "fitness")
    touch(world)
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    world.run(20 * SEC)
    assert moves(order) == []


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("name", ["plan", "concerned"])
def test_the_leader_plans_the_other_units(name, monkeypatch) -> None:
    world = running()
    plant(monkeypatch, planning, name)
    world["b"].power_cut()
    becomes(world, lambda: where(world, "on-b") in ("a", "c"), "the other unit is taken over")
    assert where(world, "bad") == ""
    assert is_named(world, "ac")
    monkeypatch.undo()
    becomes(world, lambda: where(world, "bad") in ("a", "c"), "the unit is taken over")


def test_a_start_needs_no_plan_in_advance(monkeypatch) -> None:
    world = running(is_started=False)
    plant(monkeypatch, prefetch, "start_with_grants")
    assert systemctl(world, "a", "start", "bad").status == 0
    assert where(world, "bad") == "b"


def test_a_start_fails_and_the_status_shows_the_other_units(monkeypatch) -> None:
    world = running(is_started=False)
    order = Order(world)
    plant(monkeypatch, StartCheck, "evaluate")
    plant(monkeypatch, StartCheck, "may_start")
    call = systemctl(world, "a", "start", "bad")
    assert call.status != 0
    assert call.ended - call.begun < SEC
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    health = {one["unit"]: one["health"] for one in status(node_of(world, "c"))["units"]}
    assert (health[u("bad")], health[u("on-a")]) == ("critical", "ok")
    assert moves(order) == []


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("name", ["_spec_to_report", "_is_running"])
def test_the_other_annotations_are_reported(name, monkeypatch) -> None:
    world = running()
    order = Order(world)
    plant(monkeypatch, Annotations, name)
    for machine in world.machines.values():
        machine.reload({**machine.specs, u("bad"): spec("bad", prefer="b:20"), u("new"): spec("new")})
    assert systemctl(world, "c", "start", "new").status == 0
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    world.run(12 * SEC)
    assert moves(order, "new") == []
    monkeypatch.undo()
    becomes(world, lambda: row(world, "bad").spec == spec("bad", prefer="b:20"), "the edit is adopted")


def test_the_other_node_checks_are_followed(monkeypatch) -> None:
    world = running("per-node")
    order = Order(world)
    plant(monkeypatch, NodeChecks, "_retire")
    checks = [spec(name, instances=None, node_check=name, health_check="/c") for name in ("bad", "new")]
    for machine in world.machines.values():
        machine.reload({**machine.specs, **{one.unit: one for one in checks}})
    world.run(SEC)
    assert synodctl(world, "c", StartUnits(unit=u("new"), is_waiting=True)).status == 0
    becomes(world, lambda: state(world).nodes["b"].attribute("new"), "the log has the other result")
    assert is_named(world)
    assert moves(order, "new") == []


def test_a_suspected_stop_that_raises_stops_no_unit() -> None:
    def verdict(_):
        raise PlantedError("planted")

    world = running()
    order = Order(world)
    intents = node_of(world, "b")._components.stop_requests._intents
    intents.check(u("bad"), Sign.BEGUN_JOB, 0, verdict)
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    world.run(12 * SEC)
    assert moves(order) == []


def test_a_start_that_raises_behind_its_gate_stops_no_unit(monkeypatch) -> None:
    world = running(is_started=False)
    order = Order(world)
    monkeypatch.setattr(Cancellations, "passed", lambda self, gate: self._passed.update({gate.unit: gate}))
    plant(monkeypatch, Cancellations, "_settle")
    world.systemctl("b", "start", u("bad"))
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    assert systemctl(world, "c", "start", "late").status == 0
    assert moves(order, "bad", "late") == []


def test_a_callback_of_a_proposal_that_raises_stops_no_unit(monkeypatch) -> None:
    world = running()
    order = Order(world)
    plant(monkeypatch, Intents, "_release")
    world.systemctl("b", "stop", u("bad"))
    becomes(world, lambda: is_named(world), "the health of each node names the unit")
    assert systemctl(world, "b", "start", "late").status == 0
    world.run(12 * SEC)
    assert moves(order, "bad", "user", "late") == []


def test_an_acknowledged_alarm_returns_only_while_the_defect_lasts(monkeypatch) -> None:
    world = running()
    plant(monkeypatch, LifeCycle, "advance")
    touch(world)
    world.run(2 * SEC)
    assert synodctl(world, "a", Acknowledge(indexes=())).status == 0
    world.run(2 * SEC)
    assert is_named(world)
    monkeypatch.undo()
    world.run(10 * SEC)
    assert synodctl(world, "a", Acknowledge(indexes=())).status == 0
    world.run(2 * SEC)
    assert [problems(world, node) for node in "abc"] == [[], [], []]


def test_a_defect_that_was_not_planted_fails_the_simulation(monkeypatch) -> None:
    world = running()
    world["b"].planted = ()
    plant(monkeypatch, LifeCycle, "advance")
    with pytest.raises(PlantedError):
        touch(world)


def fail(*_: object) -> None:
    raise PlantedError("planted")


@pytest.mark.parametrize("component", [planning.Planning, LocalAlarms])
def test_a_defect_outside_the_work_for_units_stops_no_unit(component, monkeypatch) -> None:
    world = running()
    order = Order(world)
    with monkeypatch.context() as patch:
        patch.setattr(component, "reconcile", fail)
        touch(world)
        world.run(15 * SEC)
    assert moves(order) == []
    assert all(any(component.__name__ in text for text in problems(world, node)) for node in "abc")
    assert systemctl(world, "c", "start", "late").status == 0


def test_a_defect_in_a_request_without_a_unit_fails_only_that(monkeypatch) -> None:
    world = running()
    order = Order(world)
    monkeypatch.setattr(Administration, "acknowledge", fail)
    for node in "abc":
        assert synodctl(world, node, Acknowledge(indexes=())).status == ExitStatus.OUTCOME_UNKNOWN
        assert any("fail a request" in text for text in problems(world, node))
    assert systemctl(world, "c", "start", "late").status == 0
    assert moves(order, "late") == []
