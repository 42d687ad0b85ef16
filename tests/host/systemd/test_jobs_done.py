# SPDX-License-Identifier: LGPL-2.1-or-later
"""The count of completed jobs includes a restart between two reads of a unit, unless it was cancelled."""

import asyncio
from dataclasses import replace

import pytest

from synod.base.ids import UnitName
from synod.host.systemd.unitstate import UnitState, brief_state
from synod.host.systemd.watches import Watches

DB = UnitName("db.service")


@pytest.mark.parametrize(("result", "count"), [("done", 1), ("canceled", 0)])
async def test_a_job_counts_from_the_first_state_that_does_not_show_it(result: str, count: int) -> None:
    up, told = replace(brief_state(DB), active_state="active"), list[int]()

    async def read(_: UnitName) -> UnitState:
        if told:
            return up
        watches.job_removed(DB, result)  # while the answer is on its way
        return replace(up, job_id=7, job_type="restart")

    watches = Watches(read, lambda _, state: told.append(state.jobs_done))
    watches.add(DB)
    reading = asyncio.create_task(watches.run())
    try:
        for _ in range(2):
            await asyncio.wait_for(watches.fresh(DB), 10)
    finally:
        reading.cancel()
        await asyncio.wait([reading])
    assert told == [0, count]
