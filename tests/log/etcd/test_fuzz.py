# SPDX-License-Identifier: LGPL-2.1-or-later
"""Random storms between nodes and their etcd; a failure names its seed, which reproduces it."""

import pytest

from tests.log.etcd.world import Storm

SEEDS = 100
PER_TEST = 25


def weather(seed: int, troubles: int = 80) -> Storm:
    storm = Storm(seed)
    try:
        storm.rage(troubles)
        storm.calm()
    except AssertionError as error:
        error.add_note(f"seed={seed} time={storm.now}")
        raise
    return storm


@pytest.mark.parametrize("first", range(0, SEEDS, PER_TEST))
def test_no_storm_breaks_a_property_and_the_nodes_recover(first: int) -> None:
    for seed in range(first, first + PER_TEST):
        weather(seed)
