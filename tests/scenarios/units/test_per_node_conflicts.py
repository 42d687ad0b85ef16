# SPDX-License-Identifier: LGPL-2.1-or-later
"""Conflicts= with a per-node unit: no grant records an instance, so it starts only after its claim."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.context.proposals import TIMEOUT_USEC
from synod.engine.protocol.effects import Effect
from synod.engine.protocol.events import Event, UnitObserved, UnitRefreshed
from synod.engine.protocol.requests import ConfirmOff, StartUnits, StopUnits
from synod.model.unit_state import gate_of
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

CONFLICT_KINDS = pytest.mark.parametrize("instances", [1, None])


def conflicts(instances: int | None, **keys: object) -> CheckedWorld:
    """Return a cluster in which db may run on all nodes, and web, which conflicts with it, on a."""
    world = cluster(spec("db", instances=None, **keys), on("web", "a", conflicts="db", instances=instances))
    world.run(3 * SEC)
    return world


def cut_off(world: CheckedWorld, node: str) -> None:
    world.network.unplug(NodeName(node), tuple(world.machines))


def have_met(order: Order) -> bool:
    """Whether db and web have ever been at work at the same time."""
    busy: dict[tuple[str, str], bool] = {}
    for unit, state, node in map(str.split, order.lines):
        busy[unit, node] = state not in ("inactive", "failed")
        if {"db", "web"} <= {name for (name, _), is_busy in busy.items() if is_busy}:
            return True
    return False


def test_a_claim_starts_one_instance_and_is_no_start_request() -> None:
    world = conflicts(1)
    assert systemctl(world, "c", "start", "db").status == 0
    world.run(SEC)
    assert (where(world, "db"), row(world, "db").desired) == ("c", None)


@CONFLICT_KINDS
@pytest.mark.parametrize("has_run", [False, True])
def test_a_node_that_is_cut_off_starts_no_instance(instances: int | None, has_run: bool) -> None:
    """The node does not know that the conflicting unit runs."""
    world = conflicts(instances)
    if has_run:
        synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
        for node in "abc":
            systemctl(world, node, "stop", "db")
        world.run(SEC)
    order = Order(world)
    cut_off(world, "c")
    assert systemctl(world, "a", "start", "web").status == 0
    start = world.systemctl("c", "start", u("db"))
    world.run(10 * SEC)
    world.network.heal_all()
    becomes(world, lambda: not world["c"].services.is_busy(), "the start is over")
    assert start.status == 1 or instances is None
    assert (where(world, "db"), where(world, "web")) == (("abc", "") if start.status == 0 else ("", "a"))
    assert not have_met(order)


@pytest.mark.parametrize("keys", [{"conflicts": "web"}, {"requires": "disk", "after": "disk"}], ids=str)
def test_an_instance_that_has_to_wait_starts_after_a_stop_of_all(keys: dict[str, str]) -> None:
    world = cluster(spec("db", instances=None, **keys), on("web", "a"), on("disk", "b"))
    world.run(3 * SEC)
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    assert (systemctl(world, "c", "start", "db").status, where(world, "db")) == (0, "c")


def test_an_enabled_instance_starts_while_the_boot_lasts(monkeypatch: pytest.MonkeyPatch) -> None:
    """In a boot gates do not wait, but for this one: it would be skipped and started again for ever."""
    world = conflicts(1)
    monkeypatch.setattr(world["c"], "_boot_over", lambda _: None)
    world["c"].enabled = [u("db")]
    world["c"].power_cut()
    order = Order(world)
    world["a"].disk.delay_usec = world["b"].disk.delay_usec = 50 * MSEC
    world["c"].power_on()
    becomes(world, lambda: where(world, "db") == "c", "db is up", 10 * SEC)
    assert order.lines.count("synod-gate@db.service activating c") <= 2


def test_an_instance_restarts_without_a_quorum() -> None:
    world = conflicts(1)
    systemctl(world, "c", "start", "db")
    cut_off(world, "c")
    world.run(10 * SEC)
    assert (systemctl(world, "c", "restart", "db").status, where(world, "db")) == (0, "c")


@CONFLICT_KINDS
@pytest.mark.parametrize("msec", range(-6, 7))
def test_of_two_starts_at_once_one_wins(instances: int | None, msec: int) -> None:
    world = conflicts(instances)
    order = Order(world)
    first, second = [("c", "db"), ("a", "web")][:: 1 if msec >= 0 else -1]
    starts = [world.systemctl(first[0], "start", u(first[1]))]
    world.run(abs(msec) * MSEC)
    starts.append(world.systemctl(second[0], "start", u(second[1])))
    world.run(3 * SEC)
    assert all(start.ended is not None for start in starts)
    assert bool(where(world, "db")) != bool(where(world, "web"))
    assert not have_met(order)


@pytest.mark.parametrize("msec", range(0, 300, 20))
def test_an_exit_is_not_reported_while_the_next_start_may_have_passed_the_gate(msec: int) -> None:
    world = conflicts(1)
    order = Order(world)
    systemctl(world, "c", "start", "db")
    world.run(SEC)
    world["c"].news_usec = 300 * MSEC
    world["c"].services.crash(u("db"))
    world.run(msec * MSEC)
    world.systemctl("c", "start", u("db"))
    world.systemctl("a", "start", u("web"))
    world.run(5 * SEC)
    assert not have_met(order)


def test_a_start_is_not_lost_to_the_gate_that_closes_after_the_run_before(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It has passed the gate, and waits for an earlier unit of its node when that closes."""
    db = spec("db", instances=None, conflicts="web", after="disk")
    world = cluster(db, on("web", "a"), spec("disk", instances=None))
    world.run(3 * SEC)
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True))  # which is older than all these starts
    behave(world, "disk", start_usec=MSEC)
    systemctl(world, "c", "start", "db")
    world.run(SEC)
    world["c"].news_usec = 300 * MSEC
    world["c"].services.crash(u("db"))
    ended, agent = world["c"].services.show(u("db")), world["c"].agent
    for name in ("disk", "db"):
        world.systemctl("c", "start", u(name))
    world.run(MSEC // 2)
    assert agent is not None
    agent.step(UnitObserved(unit=ended))
    step = world.step

    def read_late(machine: Machine, event: Event) -> tuple[Effect, ...]:
        """As on a real node: transient states of a unit are not observed."""
        if isinstance(event, UnitObserved | UnitRefreshed):
            event = replace(event, unit=machine.services.show(event.unit.unit))
        return step(machine, event)

    monkeypatch.setattr(world, "step", read_late)
    becomes(world, lambda: where(world, "db") == "c", "db is up")


def test_a_stop_of_a_start_that_waits_for_the_conflicting_unit_is_not_undone() -> None:
    world = conflicts(1)
    behave(world, "web", stop_usec=3 * SEC)
    systemctl(world, "a", "start", "web")
    start = world.systemctl("c", "start", u("db"))
    world.run(SEC)
    synodctl(world, "b", StopUnits(unit=u("db"), is_waiting=False))
    world.run(5 * SEC)
    assert (start.status, where(world, "db"), row(world, "db").is_wanted) == (1, "", False)


def test_a_claim_is_made_again_after_the_report_of_its_end_was_lost() -> None:
    """The log has the claim of the previous start, and no other change would be reported."""
    world = conflicts(1)
    behave(world, "db", start_usec=SEC, failures=1)
    world.systemctl("c", "start", u("db"))
    world.run(500 * MSEC)
    for node in "ab":
        cut_off(world, node)
    world.run(SEC)
    start = world.systemctl("c", "start", u("db"))
    world.run(TIMEOUT_USEC)
    world.network.heal_all()
    assert world.wait(start).status == 0


def test_a_claim_does_not_count_while_the_report_of_its_end_is_unsettled() -> None:
    """The others apply that report and start the conflicting unit; the node itself receives nothing."""
    world = conflicts(1, failure_limit=0)
    order = Order(world)
    systemctl(world, "c", "start", "db")
    world.run(SEC)
    for node in "ab":
        world.network.cut_one_way(NodeName(node), NodeName("c"))
    world["c"].services.crash(u("db"))
    world.run(100 * MSEC)
    assert systemctl(world, "a", "start", "web").status == 0
    world.systemctl("c", "start", u("db"))
    world.run(3 * SEC)
    assert not have_met(order)


@pytest.mark.parametrize("verb", ["cancel", "stop"])
@pytest.mark.parametrize("has_quorum", [True, False])
def test_the_gate_ends_with_a_start_that_waited_for_its_claim(verb: str, has_quorum: bool) -> None:
    """No claim follows that would open it: it would fail when its time is up."""
    world = conflicts(1)
    if has_quorum:
        world["a"].disk.delay_usec = world["b"].disk.delay_usec = world["c"].disk.delay_usec = 100 * MSEC
    else:
        cut_off(world, "c")
    world.systemctl("c", "start", u("db"))
    world.run(10 * MSEC)
    systemctl(world, "c", verb, "db")
    world.run(SEC)
    gate = world["c"].services.show(gate_of(u("db")))
    assert (gate.active, where(world, "db")) == ("inactive", "")


def runs_without_its_annotation(before: str) -> CheckedWorld:
    """Return a cluster in which db runs on c and loses its annotation there; the others change theirs."""
    db = on("db", "c", instances=1 if before == "granted" else None)
    world = cluster(db, on("web", "a", conflicts="db"))
    systemctl(world, "c", "start", "db")
    world.run(SEC)
    world["c"].reload({u("web"): world.specs[u("web")]})
    world.run(SEC)
    for machine in (world["a"], world["b"]) if before != "as it is" else ():
        machine.reload({**machine.specs, u("db"): on("db", "c", instances=None, priority=1)})
    world.run(3 * SEC)
    assert where(world, "db") == "c"
    return world


BEFORE = pytest.mark.parametrize("before", ["as it is", "changed", "granted"])


@BEFORE
def test_the_end_of_a_lease_proves_nothing_of_an_instance_that_has_lost_its_annotation(before: str) -> None:
    """No watchdog is armed for it."""
    world = runs_without_its_annotation(before)
    cut_off(world, "c")
    world.systemctl("a", "start", u("web"))
    world.run(20 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("c", "")
    world["c"].power_cut()
    assert synodctl(world, "a", ConfirmOff(node=NodeName("c"))).status == 0
    becomes(world, lambda: where(world, "web") == "a", "the conflicting unit starts")


@BEFORE
def test_its_exit_is_still_reported(before: str) -> None:
    world = runs_without_its_annotation(before)
    systemctl(world, "c", "stop", "db")
    assert systemctl(world, "a", "start", "web").status == 0
