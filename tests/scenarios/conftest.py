# SPDX-License-Identifier: LGPL-2.1-or-later
"""SYNOD_SALT= changes the random seed of every scenario.

A scenario is one sequence of events with one timing. Repeating it with other delays finds races that fuzz
runs rarely reach: `make soak-scenarios`.
"""

import os
from collections.abc import Iterator

import pytest

from synod.sim import world
from synod.sim.clock import Rng


@pytest.fixture(scope="module", autouse=True)
def _worlds(no_traces: None) -> Iterator[None]:
    salt = os.environ.get("SYNOD_SALT", "")
    with pytest.MonkeyPatch.context() as patch:
        if salt:
            patch.setattr(world, "Rng", lambda *seed: Rng(*seed, salt))
        yield
