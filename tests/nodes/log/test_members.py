# SPDX-License-Identifier: LGPL-2.1-or-later
"""Real log members under real faults for a minute: their histories must be linearizable.

The histories of two deliberately broken members must fail the same check.
"""

import os
import random
from pathlib import Path

import pytest

from faults.log.engines import Embedded, Etcd
from faults.log.kinds import KINDS, Kind
from faults.log.members import start_members
from faults.log.recorder import Recorder, drawn

pytestmark = pytest.mark.system

ALL_POWER = next(kind for kind in KINDS if kind.name == "power-all")
FOLLOWER_CUT = next(kind for kind in KINDS if kind.name == "cut-all-follower")
RUNS = 5


def wrong(module: str, kind: Kind, directory: Path) -> str:
    """Return what is found to be wrong after one run with such members."""
    with start_members(lambda hosts: Embedded(hosts, module)) as members:
        return "\n".join(Recorder(members, directory).record(kind, random.Random(0)).wrong)


@pytest.mark.parametrize("engine", [Embedded, Etcd], ids=lambda engine: engine.name)
def test_every_history_has_an_order_and_nothing_acknowledged_is_lost(
    engine: type[Embedded | Etcd], tmp_path: Path
) -> None:
    seed = int.from_bytes(os.urandom(3))
    with start_members(engine) as members:
        recorder = Recorder(members, tmp_path)
        for kind, rng in drawn(seed, RUNS):
            run = recorder.record(kind, rng)
            assert run.is_good, f"seed {seed}: {run}"
            assert run.operations > 50
            assert run.still_sec is not None


def test_a_member_that_does_not_sync_is_found_out_by_a_power_loss(tmp_path: Path) -> None:
    found = wrong("tests.nodes.log.no_sync_member", ALL_POWER, tmp_path)
    assert "lacks" in found
    assert "no order explains these answers" in found


def test_a_member_that_reads_without_a_barrier_is_found_out(tmp_path: Path) -> None:
    found = wrong("tests.nodes.log.stale_read_member", FOLLOWER_CUT, tmp_path)
    assert "no order explains these answers" in found
