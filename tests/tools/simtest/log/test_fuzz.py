# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs of the log: their faults, and how a run is replayed; tests/log/raft/test_seeds.py plays many."""

import os
import subprocess
import sys

from simtest.log.fuzz import make_fuzz_run, play


def test_snapshots_are_installed_in_a_good_part_of_the_fuzz_runs() -> None:
    fuzz_runs = [play(make_fuzz_run(seed)) for seed in range(60)]
    assert sum(fuzz_run.installed > 0 for fuzz_run in fuzz_runs) > 60 // 6


def run(*arguments: str, **environment: str) -> "subprocess.CompletedProcess[str]":
    path = os.pathsep.join(filter(None, sys.path))
    return subprocess.run(
        [sys.executable, "-B", "-m", "simtest.log", *arguments],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        env={**os.environ, "PYTHONPATH": path, **environment},
    )


def test_one_seed_is_one_run_whatever_the_hash_seed() -> None:
    world = play(make_fuzz_run(3))
    runs = [run("3", PYTHONHASHSEED=seed) for seed in ("1", "2")]
    assert [result.returncode for result in runs] == [0, 0]
    assert runs[0].stdout == runs[1].stdout
    assert f"seed=3 steps={world.steps} " in runs[0].stdout
    assert runs[0].stdout.endswith(f"trace={world.trace}\n")
    assert world.steps > 300
    assert world.trace != play(make_fuzz_run(4)).trace


def test_selected_faults_happen_at_their_original_times() -> None:
    faults = make_fuzz_run(3).faults
    world = play(make_fuzz_run(3, [7, 8, 20]))
    assert world.now > sum(fault.after_usec for fault in faults[:21])
    assert len(world.recorder.operations) < len(play(make_fuzz_run(3)).recorder.operations)


def test_a_wrong_call_is_a_usage_error() -> None:
    for arguments in (["x"], [], ["1", "2-x"], ["1", "2", "3"]):
        assert run(*arguments).returncode == 2
