# SPDX-License-Identifier: LGPL-2.1-or-later
"""A seed always gives the same run: in this process, in another process, and with another hash seed."""

import os
import subprocess
import sys
from functools import cache

import pytest

from simtest.fuzz import make_fuzz_run, play

SEED = 3
SEEDS = [SEED, pytest.param(7, marks=pytest.mark.sweep(keep=0))]
"""Seed 7 has two tiers, and is a long run."""


def run(argument: str, **environment: str) -> "subprocess.CompletedProcess[str]":
    path = os.pathsep.join(filter(None, sys.path))
    return subprocess.run(
        [sys.executable, "-m", "simtest", argument],
        env={**os.environ, "PYTHONPATH": path, **environment},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )


def trace_of(seed: int, hash_seed: str) -> str:
    result = run(str(seed), PYTHONHASHSEED=hash_seed)
    assert result.returncode == 0, result.stdout[-1000:]
    return result.stdout.rpartition("trace=")[2].strip()


@cache
def first_run(seed: int) -> tuple[str, int]:
    """Return the trace and the number of steps with which the tests compare other runs."""
    world = play(make_fuzz_run(seed))
    return world.trace, world.steps


@pytest.mark.parametrize("seed", SEEDS)
def test_a_seed_gives_the_same_run_again(seed: int) -> None:
    (trace, steps), second = first_run(seed), play(make_fuzz_run(seed))
    assert trace == second.trace
    assert steps == second.steps > 500


@pytest.mark.parametrize("seed", SEEDS)
def test_the_hash_seed_of_the_interpreter_changes_nothing(seed: int) -> None:
    assert trace_of(seed, "1") == trace_of(seed, "4242") == first_run(seed)[0]


def test_another_seed_is_another_run() -> None:
    assert first_run(SEED)[0] != first_run(SEED + 1)[0]


def test_a_wrong_call_is_a_usage_error() -> None:
    result = run("x")
    assert result.returncode == 2
    assert result.stderr == "usage: python -m simtest SEED [FAULTS], with fault numbers such as 3,9-14\n"
