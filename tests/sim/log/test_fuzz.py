# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs of the log: their faults, and how a run is replayed; tests/log/raft/test_seeds.py plays many."""

import os
import subprocess
import sys

from synod.sim.log.fuzz import make_storm, play


def test_snapshots_are_installed_in_a_good_part_of_the_storms() -> None:
    storms = [play(make_storm(seed)) for seed in range(60)]
    assert sum(storm.installed > 0 for storm in storms) > 60 // 6


def run(*arguments: str, **environment: str) -> "subprocess.CompletedProcess[str]":
    path = os.pathsep.join(filter(None, sys.path))
    return subprocess.run([sys.executable, "-B", "-m", "synod.sim.log", *arguments], capture_output=True,
                          text=True, timeout=60, check=False,
                          env={**os.environ, "PYTHONPATH": path, **environment})


def test_one_seed_is_one_run_whatever_the_hash_seed() -> None:
    world = play(make_storm(3))
    runs = [run("3", PYTHONHASHSEED=seed) for seed in ("1", "2")]
    assert [result.returncode for result in runs] == [0, 0]
    assert runs[0].stdout == runs[1].stdout
    assert f"seed=3 steps={world.steps} " in runs[0].stdout
    assert runs[0].stdout.endswith(f"trace={world.trace}\n")
    assert world.steps > 300
    assert world.trace != play(make_storm(4)).trace


def test_some_deeds_alone_happen_when_they_did() -> None:
    deeds = make_storm(3).deeds
    world = play(make_storm(3, [7, 8, 20]))
    assert world.now > sum(deed.after_usec for deed in deeds[:21])
    assert len(world.recorder.operations) < len(play(make_storm(3)).recorder.operations)


def test_a_wrong_call_is_a_usage_error() -> None:
    for arguments in (["x"], [], ["1", "2-x"], ["1", "2", "3"]):
        assert run(*arguments).returncode == 2
