# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs of nodes and their etcd; a failure names its seed, which reproduces it."""

import pytest

from tests.log.etcd.world import FuzzRun

SEEDS = 100
PER_TEST = 25


def play_seed(seed: int, troubles: int = 80) -> FuzzRun:
    fuzz_run = FuzzRun(seed)
    try:
        fuzz_run.inject_faults(troubles)
        fuzz_run.calm()
    except AssertionError as error:
        error.add_note(f"seed={seed} time={fuzz_run.now}")
        raise
    return fuzz_run


@pytest.mark.sweep
@pytest.mark.parametrize("first", range(0, SEEDS, PER_TEST))
def test_no_fuzz_run_breaks_a_property_and_the_nodes_recover(first: int) -> None:
    for seed in range(first, first + PER_TEST):
        play_seed(seed)
