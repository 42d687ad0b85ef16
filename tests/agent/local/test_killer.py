# SPDX-License-Identifier: LGPL-2.1-or-later
"""The kill and its proof, with real processes in a real control group."""

import asyncio
import os
import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from synod.agent.local.killer import Killer
from synod.base.ids import UnitName
from synod.host.paths import Paths
from synod.host.systemd.cgroup import CGROUP_ROOT, hierarchies, is_populated
from synod.host.systemd.unitstate import UnitState, brief_state

pytestmark = [pytest.mark.root, pytest.mark.real_clock, pytest.mark.slow]

DB = UnitName("db.service")


@dataclass
class Service:
    """A main process with a child, and what PID 1 says about them. Nobody reaps the main process."""

    main: subprocess.Popen[bytes]
    group: str
    grant: Path

    def last_state(self, unit: UnitName) -> UnitState:
        return brief_state(unit, active_state="active", sub_state="running")

    async def service_properties(self, unit: UnitName) -> dict[str, Any]:
        gate = {"Conditions": [["ConditionPathExists", False, False, str(self.grant), 1]], "Restart": "no"}
        run = {"Id": unit, "ControlGroup": self.group, "MainPID": self.main.pid}
        return gate | run | {"RestartForceExitStatus": [[], []]}

    async def is_running_as(self, unit: UnitName, pid: int) -> bool:
        return True

    def crash(self) -> None:
        self.main.kill()
        os.waitid(os.P_PID, self.main.pid, os.WEXITED | os.WNOWAIT)

    async def emptied(self) -> None:
        async with asyncio.timeout(60):
            while is_populated(self.group):  # noqa: ASYNC110 (there is no signal)
                await asyncio.sleep(0.01)


@pytest.fixture
async def running(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[tuple[Service, Killer]]:
    monkeypatch.setenv("SYNOD_ROOT", str(tmp_path))
    grant, group = Paths.from_environment().grants / DB, f"/synod-test-{os.getpid()}"
    grant.parent.mkdir(parents=True)
    grant.touch()
    directory = hierarchies(CGROUP_ROOT)[0] / group[1:]
    directory.mkdir()
    argv = ("sh", "-c", f"echo $$ >{directory}/cgroup.procs; sleep 600 & echo; wait")
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as main:  # noqa: ASYNC220
        service, is_read = Service(main, group, grant), asyncio.Event()
        try:
            assert main.stdout is not None
            main.stdout.readline()
            killer = Killer(service, lambda _: is_read.set())  # type: ignore[arg-type]
            killer.load({DB}, ())
            await asyncio.wait_for(is_read.wait(), 60)
            yield service, killer
        finally:
            (directory / "cgroup.kill").write_text("1")
            await service.emptied()
    directory.rmdir()


async def test_a_service_ends_behind_its_closed_gate_until_that_opens(running) -> None:
    service, killer = running
    assert not killer.kill(DB)
    service.grant.unlink()
    assert killer.seal(DB)
    assert killer.ended([DB]) == []
    service.crash()
    assert killer.ended([DB]) == []  # its child is left
    assert killer.kill(DB)
    await service.emptied()
    assert killer.ended([DB]) == [DB]
    killer.unseal(DB)
    assert (killer.kill(DB), killer.ended([DB])) == (False, [])


async def test_a_crash_before_the_gate_has_closed_may_have_begun_a_restart(running) -> None:
    service, killer = running
    service.crash()
    service.grant.unlink()
    assert (killer.seal(DB), killer.kill(DB), killer.ended([DB])) == ("", False, [])
