# SPDX-License-Identifier: LGPL-2.1-or-later
"""The work that newly annotated units cause: calls to PID 1, and reports, which are steps of the engine."""

import pytest

from synod.agent.local.jobs import JobRunner
from synod.agent.local.watched_units import WatchedUnits
from synod.host.systemd.names import MANAGER, PATH
from synod.model.spec import UnitSpec
from synod.model.unit_state import hold_of

UNITS = [f"s{number}.service" for number in range(100)]
HOLD = hold_of(UNITS[-1])


@pytest.fixture
def annotate(manager, eventually):
    async def annotate(*, is_observed=lambda _: False, meanwhile=lambda: None):
        watched = WatchedUnits(manager, JobRunner(manager, lambda _: None), None)
        watched.is_observed = is_observed
        watched.watch([UnitSpec(unit=unit) for unit in UNITS], [])
        await watched.read_states({}, None, [], (), has_new_files=False)
        meanwhile()
        await eventually(lambda: manager.last_state(HOLD))

    return annotate


async def test_the_helpers_of_a_unit_that_does_not_run_cost_nothing(annotate, systemd, recorder):
    await annotate()
    assert systemd.count("GetUnit") < len(UNITS) / 2
    assert sum(event[0] == "unit" for event in recorder.events) < 1.5 * len(UNITS)


async def test_a_loaded_helper_is_reported(annotate, systemd, recorder):
    systemd.add(HOLD, active="active", sub="exited")
    await annotate()
    await recorder.saw("unit", HOLD, "active", "exited")


async def test_an_older_state_that_the_engine_has_is_corrected(annotate, recorder):
    await annotate(is_observed=lambda unit: unit == HOLD)
    await recorder.saw("unit", HOLD, "inactive", "dead")


async def test_a_job_right_after_the_list_is_reported(annotate, systemd, manager, eventually):
    def enqueue():
        systemd.add(HOLD, job=7, job_type="start")
        systemd.signal(PATH, MANAGER, "JobNew", "uos", [7, systemd.job_path(7), HOLD])

    await annotate(meanwhile=enqueue)
    await eventually(lambda: manager.last_state(HOLD).job_type == "start")
