# SPDX-License-Identifier: LGPL-2.1-or-later
"""Lets the scenario modules of this folder import what they share, and SYNOD_SALT= change all their dice.

A scenario is one story with one timing. Told again with other delays it meets the races that random storms
seldom come near: `make soak-scenarios`.
"""

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from synod.sim import world
from synod.sim.core.clock import Dice

sys.path.insert(0, str(Path(__file__).parent))


@pytest.fixture(scope="module", autouse=True)
def _salted() -> Iterator[None]:
    salt = os.environ.get("SYNOD_SALT", "")
    with pytest.MonkeyPatch.context() as patch:
        if salt:
            patch.setattr(world, "Dice", lambda *seed: Dice(*seed, salt))
        yield
