# SPDX-License-Identifier: LGPL-2.1-or-later
"""A gate is being spawned while its cgroup is there and empty, and at no other time."""

import asyncio
from pathlib import Path

import pytest

from synod.agent.spawns import AGAIN_SEC, GATES, LOOKS_MAX, Spawns


class Kernel:
    """A cgroup hierarchy of version 2, and who was told of a spawn in it."""

    def __init__(self, root: Path) -> None:
        self._root = root
        (root / "cgroup.controllers").touch()
        self.told: list[str] = []
        self.is_enough = True
        self.spawns = Spawns(self._spawning, root)

    def _spawning(self, unit: str) -> bool:
        self.told.append(unit)
        return self.is_enough

    def make(self, unit: str, processes: int = 0) -> None:
        group = self._root / GATES[1:] / f"synod-gate@{unit}.service"
        group.mkdir(parents=True, exist_ok=True)
        (group / "cgroup.events").write_text(f"populated {processes}\n")


@pytest.fixture
def kernel(tmp_path):
    return Kernel(tmp_path)


async def all_looks() -> None:
    """Return after a chain of timers that is longer than that of the looks, however slow the machine is."""
    for _ in range(LOOKS_MAX + 2):
        await asyncio.sleep(2 * AGAIN_SEC)


async def test_a_cgroup_that_comes_after_the_signal_is_told_once(kernel):
    kernel.spawns.gate_queued("web.service")
    await asyncio.sleep(0)
    assert kernel.told == []
    kernel.make("web.service")
    await all_looks()
    assert kernel.told == ["web.service"]


async def test_a_gate_whose_process_has_begun_asks_by_itself(kernel):
    kernel.make("web.service", processes=1)
    kernel.spawns.gate_queued("web.service")
    await all_looks()
    assert kernel.told == []


async def test_the_looks_come_to_an_end_and_the_next_gate_has_its_own(kernel):
    kernel.is_enough = False
    kernel.make("web.service")
    kernel.make("db.service")
    for unit in ("web.service", "db.service"):
        kernel.spawns.gate_queued(unit)
        await all_looks()
    assert kernel.told == ["web.service"] * LOOKS_MAX + ["db.service"] * LOOKS_MAX


async def test_of_the_gates_of_one_transaction_one_is_looked_for(kernel):
    for unit in ("web.service", "db.service"):
        kernel.make(unit)
        kernel.spawns.gate_queued(unit)
    await all_looks()
    assert kernel.told == ["web.service"]


@pytest.mark.parametrize(
    ("job", "told"),
    [("web.service", []), ("synod-gate@web.service.service", []), ("db.service", ["web.service"])],
)
async def test_the_end_of_the_start_or_of_the_gate_ends_the_looks(kernel, job, told):
    kernel.make("web.service")
    kernel.spawns.gate_queued("web.service")
    kernel.spawns.job_removed(job)
    await all_looks()
    assert kernel.told == told
