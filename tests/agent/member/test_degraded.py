# SPDX-License-Identifier: LGPL-2.1-or-later
"""An agent in degraded mode starts no exclusive unit, and stops those that run under an armed watchdog."""

import asyncio
import json
import os
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest

from synod.agent.api.dispatch import Dispatcher
from synod.agent.local.control_socket import Client
from synod.agent.local.jobs import JobRunner
from synod.agent.member.degraded import DegradedMode
from synod.base.errors import RefusedError
from synod.base.ids import Epoch, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.protocol.effects import KillUnits
from synod.engine.protocol.events import SpecsLoaded
from synod.host.paths import Paths
from synod.host.runtime_files import GateFiles, Grant
from synod.host.systemd.manager import Manager
from synod.host.watchdog import WatchdogFiles
from synod.loop.clock import now
from synod.model.local_locks import LocalLock
from synod.model.locks import LockRequest
from synod.model.saved_state import SavedDeadline, SavedExclusiveRun, SavedPerNodeRun
from synod.model.spec import Reaction, UnitSpec
from synod.model.unit_state import LocalUnit, deadline_of, unclear
from tests.agent.api.test_waiters import Connection

DB, OLD, ALL = (UnitName(f"{name}.service") for name in ("db", "old", "all"))


@dataclass
class Pid1(Manager, JobRunner):
    """Units that need two stops: the first leaves a process behind."""

    files: GateFiles
    watchdog: WatchdogFiles
    units: dict[UnitName, LocalUnit]
    said: list[tuple[UnitName, bool]] = field(default_factory=list)
    """Units that were stopped, and whether their gates were open then."""
    was_armed: list[bool] = field(default_factory=list)

    async def stop_unit(self, unit: UnitName, mode: str = "replace", *, urgent: bool = False) -> None:
        self.said.append((unit, unit in self.files.grants()))
        self.was_armed.append(self.watchdog.deadline is not None)
        has_rest = self.units[unit].active == "active"
        self.units[unit] = replace(self.units[unit], active="inactive", is_populated=has_rest)

    async def read_retrying(self, unit: UnitName) -> LocalUnit:
        return self.units[unit]

    async def read(self, unit: UnitName) -> LocalUnit:
        return self.units[unit]


@pytest.fixture
def files(tmp_path: Path) -> GateFiles:
    """The files of a node that may run three units."""
    made = GateFiles(Paths(root=tmp_path))
    made.prepare()
    for unit in (DB, OLD, ALL):
        made.write_grant(Grant(unit=unit, instance=0, epoch=Epoch(1), incarnation="boot"))
    made.write_lease()
    return made


def stand_by(
    files: GateFiles, root: Path, deadline: Usec | None, kind: type[Pid1] = Pid1
) -> tuple[DegradedMode, Pid1]:
    units = {unit: LocalUnit(unit=unit, active="active") for unit in (DB, OLD, ALL)}
    watchdog = WatchdogFiles(Paths(root=root))
    watchdog.set_deadline(deadline)
    pid1 = kind(files, watchdog, units)
    degraded_mode = DegradedMode("the log is gone", files, watchdog, pid1, pid1)
    specs = (UnitSpec(unit=DB), UnitSpec(unit=ALL, instances=None))  # OLD is not annotated any more
    degraded_mode.feed(SpecsLoaded(specs=specs, units=()))
    return degraded_mode, pid1


async def test_units_stop_before_the_watchdog_is_disarmed(files: GateFiles, tmp_path: Path) -> None:
    degraded_mode, pid1 = stand_by(files, tmp_path, Usec(now() + 10**9))
    await degraded_mode.yield_lease()
    assert sorted(pid1.said) == [(DB, False), (DB, False), (OLD, False), (OLD, False)]
    assert all(pid1.was_armed)
    assert pid1.watchdog.deadline is None
    assert pid1.units[ALL].active == "active"


async def test_without_a_watchdog_they_run_on_and_do_not_restart(files: GateFiles, tmp_path: Path) -> None:
    degraded_mode, pid1 = stand_by(files, tmp_path, None)
    await degraded_mode.yield_lease()
    assert pid1.said == []
    assert not files.has_lease
    await degraded_mode.clear()
    assert {unit for unit, _ in pid1.said} == {DB, OLD}


class DeafPid1(Pid1):
    """Units that end only when they are killed."""

    is_stop_incomplete = False

    async def stop_unit(self, unit: UnitName, mode: str = "replace", *, urgent: bool = False) -> None:
        pass

    def kill(self, effect: KillUnits) -> None:
        (unit,) = effect.units
        self.units[unit] = LocalUnit(unit=unit, active="failed", is_stop_incomplete=self.is_stop_incomplete)


@pytest.mark.parametrize("is_stop_incomplete", [False, True])
async def test_units_are_killed_before_the_deadline(
    files: GateFiles, tmp_path: Path, is_stop_incomplete: bool
) -> None:
    degraded_mode, pid1 = stand_by(files, tmp_path, now(), DeafPid1)
    pid1.is_stop_incomplete = is_stop_incomplete
    await asyncio.wait_for(degraded_mode.yield_lease(), 30)
    assert (pid1.units[DB].active, pid1.units[ALL].active) == ("failed", "active")
    assert (pid1.watchdog.deadline is not None) is is_stop_incomplete


async def test_a_granted_unit_stops_although_it_has_neither_annotation_nor_grant_file(
    files: GateFiles, tmp_path: Path
) -> None:
    files.remove_grant(OLD)
    files.write_saved_state(OLD, SavedExclusiveRun(unannotated_epoch=Epoch(1)))
    degraded_mode, pid1 = stand_by(files, tmp_path, Usec(now() + 10**9))
    await degraded_mode.yield_lease()
    assert pid1.units[OLD].is_gone


class FailingPartPid1(Pid1):
    """Units with a part whose stop command fails."""

    async def read_retrying(self, unit: UnitName) -> LocalUnit:
        seen = self.units[unit]
        active = "failed" if seen.is_down else "active"
        part = LocalUnit(unit=UnitName("role.service"), active=active, is_stop_incomplete=seen.is_down)
        return replace(seen, parts=(part,))


async def test_the_failed_stop_of_a_part_keeps_the_watchdog_armed(files: GateFiles, tmp_path: Path) -> None:
    degraded_mode, pid1 = stand_by(files, tmp_path, Usec(now() + 10**9), FailingPartPid1)
    await degraded_mode.yield_lease()
    assert pid1.units[DB].is_gone
    assert pid1.watchdog.deadline is not None


@pytest.mark.parametrize("was_lease_fresh", [False, True])
async def test_a_stop_that_failed_under_the_previous_agent_counts_if_it_was_for_the_lease(
    files: GateFiles, tmp_path: Path, was_lease_fresh: bool
) -> None:
    if not was_lease_fresh:
        files.remove_lease()
    degraded_mode, pid1 = stand_by(files, tmp_path, Usec(now() + 10**9))
    pid1.units[DB] = LocalUnit(unit=DB, active="failed", is_stop_incomplete=True)
    await degraded_mode.yield_lease()
    assert (pid1.watchdog.deadline is None) is was_lease_fresh


async def test_the_watchdog_stays_armed_until_a_lock_is_closed(files: GateFiles, tmp_path: Path) -> None:
    lock, was_armed = LocalLock(request=LockRequest(id=1, name="x")), list[bool]()
    descriptor = files.locks.create(lock)
    os.set_blocking(descriptor, False)
    files.locks.update(lock.granted(7))

    class KillingPid1(Pid1):
        def kill_lock_holders(self) -> None:
            assert os.read(descriptor, 200) == b"granted 7\n"
            assert os.read(descriptor, 200).startswith(b"lost ")
            was_armed.append(self.watchdog.deadline is not None)
            os.close(descriptor)

        def kill(self, effect: KillUnits) -> None:
            pass

    degraded_mode, pid1 = stand_by(files, tmp_path, now(), KillingPid1)
    await degraded_mode.yield_lease()
    assert (was_armed, pid1.watchdog.deadline) == ([True], None)


@pytest.mark.parametrize("is_incomplete", [False, True])
async def test_units_of_tickets_stop_without_the_nodes_watchdog(
    files: GateFiles, tmp_path: Path, is_incomplete: bool
) -> None:
    degraded_mode, pid1 = stand_by(files, tmp_path, None)
    until = Usec(now() + 10**9)
    files.write_saved_state(deadline_of(ALL), SavedDeadline(reset_at=until))
    pid1.watchdog.set_ticket_deadline(until)
    pid1.units[ALL] = replace(pid1.units[ALL], is_stop_incomplete=is_incomplete)
    await degraded_mode.yield_lease()
    assert pid1.said == [(ALL, False), (ALL, False)]
    assert pid1.watchdog.ticket_deadline == (until if is_incomplete else None)
    assert (deadline_of(ALL) in files.saved_states()) is is_incomplete
    assert files.saved_states()[ALL] == SavedPerNodeRun(is_start_pending=True)


async def test_a_bound_lock_prevents_a_leave_and_ends_with_a_reset(files: GateFiles, tmp_path: Path) -> None:
    inode = (await asyncio.to_thread(tmp_path.stat)).st_ino
    lock = LocalLock(request=LockRequest(id=1, name="x", path=str(tmp_path)), inode=inode)
    descriptor = files.locks.create(lock)
    files.locks.update(lock.granted(7))
    os.close(descriptor)

    class Unkillable(DeafPid1):
        def kill_lock_holders(self) -> None:
            pass

    degraded_mode, pid1 = stand_by(files, tmp_path, None, Unkillable)
    with pytest.raises(RefusedError, match="holds the lock 'x'"):
        await asyncio.wait_for(degraded_mode.leave(), 10)
    await degraded_mode.yield_lease()
    assert not pid1.watchdog.deadline
    with suppress(TimeoutError):
        await asyncio.wait_for(degraded_mode.yield_lease(has_valid_grants=False), 0.1)
    assert now() - 60 * USEC_PER_SEC < (pid1.watchdog.deadline or 0) <= now() + USEC_PER_SEC


@pytest.mark.parametrize(
    ("followed", "is_floating", "is_stopped"),
    [
        (LocalUnit(unit=ALL, active="failed"), True, True),
        (LocalUnit(unit=ALL), True, True),
        (LocalUnit(unit=ALL, active="failed"), False, False),
        (LocalUnit(unit=ALL, active="active"), True, False),
        (LocalUnit(unit=ALL, job="start"), True, False),
        (LocalUnit(unit=ALL, is_batch=True), True, False),
        (LocalUnit(unit=ALL, was_skipped=True), True, True),  # as after PID 1 has unloaded it
        (unclear(ALL), True, False),
    ],
)
async def test_a_floating_unit_stops_when_the_unit_that_it_follows_has_ended(
    files: GateFiles, tmp_path: Path, followed: LocalUnit, is_floating: bool, is_stopped: bool
) -> None:
    degraded_mode, pid1 = stand_by(files, tmp_path, None)
    address = UnitSpec(
        unit=DB, instances=None, is_floating=is_floating, colocate_with=(ALL,), binds_to=(ALL,)
    )
    degraded_mode.feed(SpecsLoaded(specs=(address, UnitSpec(unit=ALL, instances=None)), units=()))
    pid1.units[ALL] = followed
    for _ in range(2):
        await degraded_mode.yield_floating()
    assert pid1.said == [(DB, False)] * is_stopped


@pytest.mark.parametrize(
    ("followed", "is_stopped"),
    [(LocalUnit(unit=ALL, active="failed"), True), (LocalUnit(unit=ALL, was_skipped=True), False)],
)
async def test_a_floating_unit_that_is_not_bound_outlasts_a_skipped_unit(
    files: GateFiles, tmp_path: Path, followed: LocalUnit, is_stopped: bool
) -> None:
    degraded_mode, pid1 = stand_by(files, tmp_path, None)
    follower = UnitSpec(unit=DB, instances=None, is_floating=True, colocate_with=(ALL,))
    degraded_mode.feed(SpecsLoaded(specs=(follower, UnitSpec(unit=ALL, instances=None)), units=()))
    pid1.units[ALL] = followed
    await degraded_mode.yield_floating()
    assert pid1.said == [(DB, False)] * is_stopped


class Agent:
    """An agent in degraded mode, as synod-health@ reaches it."""

    member = None

    def __init__(self, degraded_mode: DegradedMode) -> None:
        self.degraded_mode = degraded_mode
        self.annotations = self.health_checks = self
        self.jobs, self.gated = self, None

    async def begun(self) -> None:
        pass

    async def settings(self, unit: UnitName, **_: bool) -> dict[str, object]:
        return {"argv": ["check", unit]}

    async def call(self, method: str, **params: object) -> dict[str, Any]:
        replies: list[dict[str, Any]] = []

        class Recorder(Connection):
            def write(self, data: bytes) -> int:
                replies.append(json.loads(data))
                return len(data)

        client = Client(1, Recorder())
        client.is_waiter = False
        await Dispatcher(self).ask(client, method, params)
        return replies[-1]


async def test_health_checks_keep_running(files: GateFiles, tmp_path: Path) -> None:
    degraded_mode, _ = stand_by(files, tmp_path, None)
    reply = await Agent(degraded_mode).call("health-check", unit=ALL)
    assert reply.get("data") == {"argv": ["check", ALL]}


@pytest.mark.parametrize(
    ("keys", "is_stopped"),
    [
        ({}, True),
        ({"when_failed": Reaction.STOP}, True),
        ({"when_failed": Reaction.IGNORE}, False),
        ({"is_managed": False}, False),
        ({"health_check": ""}, False),  # the report of another monitor
    ],
)
async def test_a_unit_that_fails_its_health_check_loses_its_floating_follower(
    files: GateFiles, tmp_path: Path, keys: dict[str, Any], is_stopped: bool
) -> None:
    degraded_mode, pid1 = stand_by(files, tmp_path, None)
    follower = UnitSpec(unit=DB, instances=None, is_floating=True, colocate_with=(ALL,))
    checked = UnitSpec(unit=ALL, instances=None, **{"health_check": "check"} | keys)
    degraded_mode.feed(SpecsLoaded(specs=(follower, checked), units=()))
    for _ in range(2):
        await Agent(degraded_mode).call("health-check-failed", unit=ALL, reason="exit status 7")
        await degraded_mode.yield_floating()
    assert pid1.said == [(DB, False)] * is_stopped
