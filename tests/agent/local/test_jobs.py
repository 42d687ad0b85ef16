# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit states and jobs of the local node. A unit counts as running until its end is proven."""

import asyncio
from dataclasses import replace

import pytest

from synod.agent.local import jobs
from synod.agent.local.jobs import JobRunner, local_unit
from synod.base.ids import UnitName
from synod.engine.protocol.effects import RunJob
from synod.engine.protocol.events import Event
from synod.host.systemd.bus import NotConnectedError
from synod.host.systemd.jobs import JobResult
from synod.host.systemd.unitstate import UnitState, unit_state

STATE = unit_state(
    {
        "Id": "db.service",
        "LoadState": "loaded",
        "ActiveState": "inactive",
        "SubState": "dead",
        "Job": (0, "/"),
    }
)


def test_an_inactive_unit_without_a_group_is_gone() -> None:
    assert local_unit(STATE).is_gone


@pytest.mark.parametrize(
    "changes",
    [
        {"active_state": "active"},
        {"active_state": "deactivating"},
        {"active_state": "activating"},
        {"job_id": 7, "job_type": "start"},
        {"job_id": 7, "job_type": ""},
        {"control_group": "/"},
    ],
)
def test_anything_else_is_not(changes: dict[str, object]) -> None:
    assert not local_unit(replace(STATE, **changes)).is_gone  # type: ignore[arg-type]


def test_a_unit_that_is_about_to_stop_is_not_up() -> None:
    state = replace(STATE, active_state="active")
    assert local_unit(state).is_up
    assert local_unit(state).unit == UnitName("db.service")
    assert not local_unit(replace(state, job_id=3, job_type="stop")).is_up


class Sleeper:
    """PID 1, as far as it has a RestartSec= and can be woken."""

    def __init__(self) -> None:
        self.asked: list[UnitName] = []
        self.woken = asyncio.Event()

    def last_state(self, unit: UnitName) -> None:
        return None

    async def restart_delay(self, unit: UnitName) -> int:
        self.asked.append(unit)
        return 1000

    async def ping(self) -> None:
        self.woken.set()


async def test_pid_1_is_woken_once_for_an_automatic_restart() -> None:
    pid1 = Sleeper()
    runner = JobRunner(pid1, lambda _: None)  # type: ignore[arg-type]
    waiting = replace(STATE, active_state="activating", sub_state="auto-restart")
    for state in (STATE, waiting, replace(waiting, job_id=7, job_type="restart")):
        runner.seen(state)
    await asyncio.wait_for(pid1.woken.wait(), 10)
    assert pid1.asked == ["db.service"]


class Loader:
    """PID 1, as far as it loads units and forgets them."""

    def __init__(self) -> None:
        self.said: list[str] = []
        self.urgent: list[UnitName] = []
        self.is_away = False
        self.is_over = asyncio.Event()

    async def ref_unit(self, unit: UnitName) -> None:
        if self.is_away:
            raise NotConnectedError("away")
        self.said.append(f"load {unit}")

    stop_unit = restart_unit = reload_unit = None

    async def start_unit(self, unit: UnitName, *, urgent: bool) -> JobResult:
        self.urgent += [unit] if urgent else []
        return JobResult(job_id=1, unit=unit, result="done")

    async def fresh_state(self, unit: UnitName) -> UnitState:
        return replace(STATE, unit=unit)

    async def unref_unit(self, unit: UnitName) -> None:
        self.said.append(f"forget {unit}")
        self.is_over.set()


@pytest.mark.parametrize("is_started", [True, False])
async def test_a_unit_that_waits_for_its_turn_is_loaded_until_its_start(
    monkeypatch: pytest.MonkeyPatch, *, is_started: bool
) -> None:
    monkeypatch.setattr(jobs, "PREPARED_SEC", 60 if is_started else 0.01)
    loader = Loader()
    runner = JobRunner(loader, lambda _: None)  # type: ignore[arg-type]
    runner.prepare(UnitName("web.service"))
    runner.prepare(UnitName("web.service"))  # a peer has announced it, and then it is granted
    await asyncio.sleep(0)
    assert loader.said == ["load web.service"]
    monkeypatch.setattr(jobs, "PREPARED_MAX", 1)
    runner.prepare(UnitName("one-too-many.service"))
    monkeypatch.setattr(jobs, "PREPARED_MAX", 2)
    loader.is_away = True
    runner.prepare(UnitName("db.service"))  # then its start takes longer
    if is_started:
        runner.run(RunJob(job=1, verb="start", unit=UnitName("web.service")))
    async with asyncio.timeout(5):
        await loader.is_over.wait()
    assert loader.said == ["load web.service", "forget web.service"]


async def test_a_glance_reads_a_unit_while_nobody_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    loader, asked = Loader(), asyncio.Queue[UnitName]()

    async def stand_still(unit: UnitName) -> UnitState:
        asked.put_nowait(unit)
        await loader.is_over.wait()
        return STATE

    monkeypatch.setattr(loader, "fresh_state", stand_still)
    runner = JobRunner(loader, lambda _: None)  # type: ignore[arg-type]
    runner.glance(UnitName("synod-mirror@db.service.target"))
    assert await asyncio.wait_for(asked.get(), 2) == "synod-mirror@db.service.target"
    loader.is_over.set()


async def test_holds_and_mirrors_pass_other_starts() -> None:
    loader, events = Loader(), asyncio.Queue[Event]()
    runner = JobRunner(loader, events.put_nowait)  # type: ignore[arg-type]
    units = tuple(map(UnitName, ("web.service", "synod-hold@db.service.service", "synod-mirror@db.target")))
    for number, unit in enumerate(units):
        runner.run(RunJob(job=number, verb="start", unit=unit))
        await asyncio.wait_for(events.get(), 5)
    assert loader.urgent == list(units[1:])


def test_a_resource_with_saved_parameters_remains(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("SYNOD_ROOT", str(tmp_path))
    failed = replace(STATE, unit="synod-ocf@r.service", active_state="failed")
    assert not local_unit(failed).remains
    (tmp_path / "run/synod-ocf/synod-ocf@r.service").mkdir(parents=True)
    (tmp_path / "run/synod-ocf/synod-ocf@r.service/saved.json").touch()
    assert local_unit(failed).remains
    assert local_unit(replace(failed, active_state="inactive")).remains, "after systemctl reset-failed"
