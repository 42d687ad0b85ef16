# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit monitor reads annotations no more often than necessary, and reports only the jobs of gates.

Reading 1,000 annotations keeps PID 1 busy for seconds.
"""

import asyncio
from collections.abc import Coroutine
from types import SimpleNamespace

import pytest

from synod.agent.local import device_waits, unit_monitor
from synod.base.errors import StorageError
from synod.base.ids import UnitName
from synod.engine.protocol.events import Event, GateQueued, SpecsLoaded
from synod.host.systemd.jobs import JobResult
from synod.model.unit_state import LocalUnit, gate_of

DB = UnitName("db.service")


class Generated:
    """Drop-ins of no unit; while they are looked at, the log says what this node answers for."""

    def __init__(self, restored: tuple[str, ...] = (), ungated: tuple[str, ...] = ()) -> None:
        self.restored, self.ungated = restored, ungated
        self.readings = 0
        self.home: unit_monitor.UnitMonitor | None = None

    def check(self) -> SimpleNamespace:
        self.readings += 1
        assert self.home is not None
        self.home.annotations.track((DB,))
        return SimpleNamespace(restored=self.restored, ungated=self.ungated, needs_reload=False)

    def problems(self) -> tuple[str, ...]:
        return ()

    def units(self) -> tuple[UnitName, ...]:
        return ()

    def parts(self) -> dict[UnitName, tuple[str, ...]]:
        return {}

    def set_fallbacks(self, *_: object) -> SimpleNamespace:
        return SimpleNamespace(removed=(), problems=())


class Bus:
    """PID 1 has loaded no unit."""

    def add_listener(self, *_: object) -> None:
        pass

    async def call(self, **_: object) -> SimpleNamespace:
        return SimpleNamespace(body=[[]])


async def read(unit: UnitName) -> LocalUnit:
    return LocalUnit(unit=unit)


async def test_what_the_log_says_during_a_reading_asks_for_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    generated, events = Generated(), list[Event]()
    home = unit_monitor.UnitMonitor(
        Bus(),
        generated,
        None,
        None,
        events.append,
        {},  # type: ignore[arg-type]
    )
    generated.home = home
    monkeypatch.setattr(home.jobs, "read", read)
    home.annotations.reread()
    reading = asyncio.ensure_future(home.annotations.keep_read())
    async with asyncio.timeout(30):
        while not events:
            await asyncio.wait([reading], timeout=0.01)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(reading, 0.5)
    assert generated.readings == 1
    (loaded,) = events
    assert isinstance(loaded, SpecsLoaded)


async def test_a_defect_in_a_reading_is_named_and_the_next_reload_ends_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    generated, events = Generated(), list[Event]()
    home = generated.home = unit_monitor.UnitMonitor(Bus(), generated, None, None, events.append, {})
    monkeypatch.setattr(home.jobs, "read", read)
    generated.parts = lambda: 1 // 0
    home.annotations.reread()
    reading = asyncio.ensure_future(home.annotations.keep_read())
    async with asyncio.timeout(30):
        while not home.annotations.warnings:
            assert not (await asyncio.wait([reading], timeout=0.01))[0], reading.exception()
        assert "ZeroDivisionError" in home.annotations.warnings[0]
        del generated.parts
        home.annotations.note_reload()
        while not events:
            await asyncio.wait([reading], timeout=0.01)
    reading.cancel()
    assert home.annotations.warnings == []


async def test_of_all_new_jobs_the_node_hears_those_of_gates() -> None:
    events = list[Event]()
    home = unit_monitor.UnitMonitor(
        Bus(),
        Generated(),
        None,
        None,
        events.append,
        {},  # type: ignore[arg-type]
    )
    for unit in (DB, "synod-gate@db.service.service", "synod-hold@db.service.service"):
        home.on_job_new(UnitName(unit))
    assert events == [GateQueued(unit=DB)]


async def test_only_drop_ins_that_had_a_copy_are_reported_as_restored() -> None:
    texts = list[str]()
    journal = SimpleNamespace(send=lambda text, **_: texts.append(text))
    generated = Generated(restored=("web.service",), ungated=("new.service",))
    home = unit_monitor.UnitMonitor(
        Bus(),
        generated,
        None,
        journal,
        lambda _: None,
        {},  # type: ignore[arg-type]
    )
    generated.home = home
    home.jobs.read = read  # type: ignore[method-assign]
    await home.annotations._read_changes()
    restored, ungated = texts
    assert "left web.service without a gate; the last good drop-ins were restored" in restored
    assert "left new.service without a gate; there are no saved drop-ins" in ungated


async def test_the_units_are_reported_although_no_drop_in_can_be_written() -> None:
    class Full(Generated):
        def check(self, *_: object) -> SimpleNamespace:
            raise StorageError("No space left on device")

        set_fallbacks = check

    texts, events = list[str](), list[Event]()
    journal = SimpleNamespace(send=lambda text, **_: texts.append(text))
    monitor = unit_monitor.UnitMonitor(Bus(), Full(), None, journal, events.append, {})
    await monitor.annotations._read_changes()
    assert [type(event) for event in events] == [SpecsLoaded]
    assert texts == ["Cannot update the drop-ins, retrying: No space left on device"]


class Devices(Bus):
    """PID 1 lists one device, and counts how often. No other job waits for that device."""

    def __init__(self) -> None:
        self.job_type, self.lists = "", 0

    async def call(self, *, member: str, **_: object) -> SimpleNamespace:
        if member != "ListUnitsByPatterns":
            return await super().call()
        self.lists += 1
        job = (7 if self.job_type else 0, self.job_type, "/")
        return SimpleNamespace(body=[[("dev-sdb.device", "", "loaded", "inactive", "dead", "", "/", *job)]])


@pytest.mark.parametrize(("job_type", "lists"), [("", 1), ("start", 2)])
async def test_a_gate_makes_pid1_list_the_devices_only_while_one_is_awaited(
    monkeypatch: pytest.MonkeyPatch, job_type: str, lists: int
) -> None:
    """A machine can have thousands of devices, and each start of an exclusive unit ends a gate."""
    searches, bus = list[Coroutine[None, None, None]](), Devices()
    monkeypatch.setattr(device_waits, "spawn", searches.append)
    home = unit_monitor.UnitMonitor(bus, Generated(), None, None, lambda _: None, {})  # type: ignore[arg-type]
    bus.job_type = job_type
    home.on_job_new(UnitName("dev-sdb.device"))
    await searches.pop()
    home.on_job_removed(JobResult(job_id=8, unit=gate_of(DB), result="done"))
    await asyncio.gather(*searches)
    assert bus.lists == lists
