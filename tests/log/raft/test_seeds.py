# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs over the log alone; a failure names the command that replays the faults that cause it."""

import os

import pytest

from simtest.core.schedules import endure
from simtest.log.fuzz import make_fuzz_run, play

pytestmark = pytest.mark.usefixtures("no_traces")

SEEDS = int(os.environ.get("SYNOD_SEEDS", "1000"))
PER_TEST = 25


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("first", range(0, SEEDS, PER_TEST))
def test_no_fuzz_run_breaks_a_property_and_the_cluster_recovers(first: int) -> None:
    for seed in range(first, min(first + PER_TEST, SEEDS)):
        endure(make_fuzz_run, play, seed)
