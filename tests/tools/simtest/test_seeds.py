# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs with random faults and user commands. A failure names the command that replays its seed."""

import os

import pytest

from simtest.calm import make_calm_run, play_calm
from simtest.fuzz import make_fuzz_run, play

pytestmark = pytest.mark.usefixtures("no_traces")

SEEDS = int(os.environ.get("SYNOD_SEEDS", "1000"))
FIRST = int(os.environ.get("SYNOD_FIRST_SEED", "0"))
PER_TEST = 20
CALM_PER_TEST = 10


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS, PER_TEST))
def test_no_schedule_breaks_an_invariant_and_all_comes_to_rest(first: int) -> None:
    for seed in range(first, min(first + PER_TEST, FIRST + SEEDS)):
        play(make_fuzz_run(seed))


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS // 2, CALM_PER_TEST))
def test_the_wanted_units_outlast_calm_runs_without_an_operator(first: int) -> None:
    for seed in range(first, first + CALM_PER_TEST):
        play_calm(make_calm_run(seed))


@pytest.mark.sweep(keep=0)
def test_the_schedules_do_something() -> None:
    fuzz_runs = [make_fuzz_run(seed) for seed in range(0, 300, 10)]
    faults = {fault.name for fuzz_run in fuzz_runs for fault in fuzz_run.faults}
    assert len(faults) >= 18
    worlds = [play(fuzz_run) for fuzz_run in fuzz_runs[:8]]
    commands = [call for world in worlds for call in world.calls]
    assert sum(call.status == 0 for call in commands) > len(commands) // 3
    assert any(call.status not in (0, None) for call in commands)
    assert any(world.log.installed for world in worlds), "no node ever needed a snapshot"
