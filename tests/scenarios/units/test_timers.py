# SPDX-License-Identifier: LGPL-2.1-or-later
"""A timer's run that falls due while the cluster cannot make it is made later, once."""

from collections.abc import Callable
from typing import Final

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.engine.protocol.events import TimerRead
from synod.engine.protocol.requests import MoveTo, StopUnits
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import LEASE
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    behave,
    cluster,
    premise,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

DUE: Final = 20 * SEC
PERIOD: Final = 300 * SEC
TIMER, SERVICE = u("backup.timer"), u("backup")


class Calendar:
    """A machine's backup.timer with OnCalendar= at DUE and each PERIOD later, and without Persistent=."""

    def __init__(self, world: CheckedWorld, machine: Machine) -> None:
        self._clock, self._machine = world.clock, machine
        self._is_running = False
        self._elapsed_at = -1
        self._runs_at_failure = -1
        machine.read_timer = self._read
        self._clock.after(DUE - self._clock.now, self._elapse)

    def _elapse(self) -> None:
        self._clock.after(PERIOD, self._elapse)
        if self._machine.is_on and self._machine.services.is_active(TIMER):
            self._is_running, self._elapsed_at = True, self._clock.now
            self._machine.services.run("start", SERVICE, self._ended)

    def _ended(self, result: str) -> None:
        self._is_running = False
        self._runs_at_failure = self._machine.services.runs(SERVICE) if result == "dependency" else -1

    def _read(self, unit: UnitName) -> TimerRead:
        now, services = self._clock.now, self._machine.services
        if not services.is_active(unit):
            return TimerRead(unit=unit)
        return TimerRead(
            unit=unit,
            service=SERVICE,
            now_usec=now,
            due_usec=0 if self._is_running else now - (now - DUE) % PERIOD + PERIOD,
            is_elapsing=self._is_running,
            has_elapsed=self._elapsed_at >= services.started_at(unit),
            gate_failure=self._elapsed_at if services.runs(SERVICE) == self._runs_at_failure else 0,
        )


class Stage:
    """A cluster whose timer runs on a, and whose service runs on its last node."""

    def __init__(
        self, nodes: str = "abc", timer_nodes: str = "", *, timers: int | None = 1, services: int | None = 1
    ) -> None:
        timer = spec("backup.timer", prefer="a:10", nodes=timer_nodes, instances=timers)
        service = spec("backup", prefer=f"{nodes[-1]}:10", instances=services)
        self.world = cluster(timer, service, nodes=nodes)
        self.world.run(3 * SEC)
        behave(self.world, "backup", is_brief=True)
        for machine in self.world.machines.values():
            Calendar(self.world, machine)
        self._order = Order(self.world)
        assert systemctl(self.world, "a", "start", "backup.timer").status == 0

    def runs_at(self, usec: int) -> int:
        """Advance the clock to a time, and return the number of the service's runs on all nodes."""
        self.world.run(usec - self.world.clock.now)
        return sum(line.startswith("backup activating") for line in self._order.lines)


def lose_agents(world: CheckedWorld) -> None:
    """Leave no agent to answer a gate, as in degraded mode."""
    for machine in world.machines.values():
        machine.stop_agent()
        machine.start_agent_later = lambda _: None  # type: ignore[assignment, method-assign]


def restore_agents(world: CheckedWorld) -> None:
    for machine in world.machines.values():
        del machine.start_agent_later
        machine.is_agent_wanted = True
        machine.start_agent_later(0)


def switch(*names: str, is_on: bool) -> Callable[[CheckedWorld], object]:
    return lambda world: [world[name].power_on() if is_on else world[name].power_cut() for name in names]


OUTAGES: dict[str, tuple[Callable[[CheckedWorld], object], Callable[[CheckedWorld], object]]] = {
    "no agent": (lose_agents, restore_agents),
    "no quorum": (switch("b", "c", is_on=False), switch("b", "c", is_on=True)),
}


@pytest.mark.parametrize("outage", OUTAGES)
@pytest.mark.parametrize("timer_nodes", ["a", "a b"], ids=["the timer is pinned", "the timer may move"])
@pytest.mark.parametrize("length", [10 * SEC, 110 * SEC], ids=["the gate waits", "the gate times out"])
def test_the_run_of_an_outage_is_made_once(outage: str, timer_nodes: str, length: int) -> None:
    begin, end = OUTAGES[outage]
    stage = Stage(timer_nodes=timer_nodes)
    stage.world.run(SEC)
    begin(stage.world)
    assert stage.runs_at(DUE + length) == 0
    end(stage.world)
    assert stage.runs_at(DUE + length + 30 * SEC) == 1


def test_several_missed_runs_are_made_once_and_the_timer_goes_on() -> None:
    stage = Stage("a")
    stage.world.run(SEC)
    stage.world["a"].power_cut()
    assert stage.runs_at(DUE + 3 * PERIOD - 30 * SEC) == 0
    stage.world["a"].power_on()
    assert stage.runs_at(DUE + 3 * PERIOD - SEC) == 1
    assert stage.runs_at(DUE + 3 * PERIOD + 10 * SEC) == 2


def test_the_agent_ends_before_it_has_reported_the_timer() -> None:
    stage = Stage("a")
    assert systemctl(stage.world, "a", "stop", "backup.timer").status == 0
    machine, read = stage.world["a"], stage.world["a"].read_timer
    machine.read_timer = lambda unit: TimerRead(unit=unit)
    assert systemctl(stage.world, "a", "start", "backup.timer").status == 0
    lose_agents(stage.world)
    assert stage.runs_at(DUE + 110 * SEC) == 0
    machine.read_timer = read
    restore_agents(stage.world)
    assert stage.runs_at(DUE + 130 * SEC) == 1


BLOWS: dict[str, Callable[[CheckedWorld], object]] = {
    "none": lambda _: None,
    "power loss": lambda world: world["a"].power_cut(),
    "shutdown": lambda world: world["a"].shut_down(is_reboot=False),
    "killed agent": lambda world: world["a"].kill_agent(),
    "move": lambda world: world.synodctl("b", MoveTo(unit=TIMER, node=NodeName("b"))),
}


@pytest.mark.parametrize("blow", BLOWS)
@pytest.mark.parametrize("offset_msec", [-3000, -30, 3, 10, 3000])
def test_a_blow_to_the_timer_around_the_due_time_leaves_one_run(blow: str, offset_msec: int) -> None:
    stage = Stage()
    stage.runs_at(DUE + offset_msec * MSEC)
    BLOWS[blow](stage.world)
    assert stage.runs_at(DUE + 20 * SEC) == 1


def test_a_run_by_hand_does_not_replace_the_missed_run() -> None:
    stage = Stage()
    assert systemctl(stage.world, "b", "start", "backup").status == 0
    assert stage.runs_at(DUE - SEC) == 1
    stage.world["a"].power_cut()
    assert stage.runs_at(DUE + 20 * SEC) == 2


def test_a_start_that_joins_a_run_under_way_is_not_repeated() -> None:
    stage = Stage()
    behave(stage.world, "backup", start_usec=20 * SEC)
    stage.runs_at(DUE - 10 * SEC)
    stage.world.systemctl("b", "start", SERVICE)
    assert stage.runs_at(DUE + 20 * SEC) == 1


def test_a_timer_that_an_administrator_has_stopped_misses_nothing() -> None:
    stage = Stage()
    stage.world.run(SEC)
    assert synodctl(stage.world, "b", StopUnits(unit=TIMER, is_waiting=True)).status == 0
    stage.runs_at(DUE + 10 * SEC)
    assert systemctl(stage.world, "b", "start", "backup.timer").status == 0
    assert (stage.runs_at(DUE + 20 * SEC), where(stage.world, "backup.timer")) == (0, "a")


@pytest.mark.parametrize("timers", [1, None], ids=["exclusive timer", "per-node timer"])
def test_the_run_of_a_per_node_service_whose_gate_has_failed_is_made_once(timers: int | None) -> None:
    stage = Stage("a", timers=timers, services=None)
    stage.world.run(SEC)
    lose_agents(stage.world)
    stage.world.run(5 * SEC)
    stage.world["a"].run.pop(LEASE)  # as in degraded mode; with this file the gate would not run
    assert stage.runs_at(DUE + 110 * SEC) == 0
    restore_agents(stage.world)
    assert stage.runs_at(DUE + 120 * SEC) == 1
    stage.world["a"].kill_agent()
    assert stage.runs_at(DUE + 140 * SEC) == 1


@pytest.mark.parametrize("has_outage", [False, True])
def test_a_timer_with_two_instances_makes_one_run(*, has_outage: bool) -> None:
    stage = Stage(timers=2)
    behave(stage.world, "backup", start_usec=SEC)
    stage.runs_at(DUE - SEC)
    if has_outage:
        switch(*"abc", is_on=False)(stage.world)
        stage.runs_at(DUE + SEC)
        switch(*"abc", is_on=True)(stage.world)
    assert stage.runs_at(DUE + 30 * SEC) == 1


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("length_sec", [1, 8, 25])
def test_a_trigger_on_a_node_that_is_cut_off_makes_one_run(length_sec: int) -> None:
    stage = Stage()
    stage.runs_at(DUE - SEC)
    for peer in "bc":
        stage.world.network.cut("a", peer)
    stage.runs_at(DUE + length_sec * SEC)
    stage.world.network.heal_all()
    assert (stage.runs_at(DUE + 45 * SEC), stage.world["a"].services.job_of(SERVICE)) == (1, "")


@pytest.mark.parametrize("restarts_agent", [False, True])
def test_a_start_on_a_node_that_has_lost_its_timer_makes_a_run_of_its_own(restarts_agent: bool) -> None:
    stage = Stage()
    stage.runs_at(DUE - 12 * SEC)
    for peer in "bc":
        stage.world.network.cut("a", peer)
    if restarts_agent:
        stage.world["a"].kill_agent()
    assert stage.runs_at(DUE + 25 * SEC) == 1
    call = stage.world.systemctl("a", "start", SERVICE)
    stage.world.run(SEC)
    stage.world.network.heal_all()
    assert (stage.runs_at(DUE + 45 * SEC), call.status) == (2, 0)


def test_a_run_that_the_node_of_a_timer_has_not_heard_of_does_not_replace_its_trigger() -> None:
    stage = Stage()
    stage.world["a"].stop_agent(is_restart=True)  # another node becomes the leader
    stage.runs_at(DUE - 400 * MSEC)
    premise(stage.world.leader().name != "a", "the log must advance without a")
    for peer in "bc":
        stage.world.network.cut("a", peer)
    stage.world.systemctl("b", "start", SERVICE)
    assert stage.runs_at(DUE + 100 * MSEC) == 1
    stage.world.network.heal_all()
    assert stage.runs_at(DUE + 20 * SEC) == 2


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("length_sec", [1, 8, 25])
@pytest.mark.parametrize("kills_msec", [(-800,), (-50,), (50,), (-800, 6000)], ids=str)
def test_a_trigger_on_a_node_that_is_cut_off_makes_one_run_under_a_new_agent(
    kills_msec: tuple[int, ...], length_sec: int
) -> None:
    stage = Stage()
    stage.runs_at(DUE - SEC)
    for peer in "bc":
        stage.world.network.cut("a", peer)
    stage.world.clock.after((1 + length_sec) * SEC, stage.world.network.heal_all)
    for msec in kills_msec:
        stage.runs_at(DUE + msec * MSEC)
        stage.world["a"].kill_agent()
    assert (stage.runs_at(DUE + 45 * SEC), stage.world["a"].services.job_of(SERVICE)) == (1, "")
