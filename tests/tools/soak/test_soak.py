# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make soak`` runs every seed once, and reports the first failure with the command that replays it."""

import io
import os
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import Executor, Future

import pytest

from simtest.core import linearizability
from simtest.fuzz import make_fuzz_run
from simtest.log import fuzz
from soak import soak as tool
from soak.soak import CHUNK, Played, Progress, chunks, follow, is_same, judge, play_chunk

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0)]


def soak(*arguments: str) -> "subprocess.CompletedProcess[str]":
    path = os.pathsep.join(filter(None, sys.path))
    return subprocess.run(
        [sys.executable, "-B", "-m", "soak.soak", *arguments],
        env={**os.environ, "PYTHONPATH": path},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


def test_every_seed_is_in_one_chunk() -> None:
    assert [seed for seeds in chunks(7, 2 * CHUNK + 3) for seed in seeds] == list(range(7, 2 * CHUNK + 10))


def test_some_seeds() -> None:
    result = soak("--from", "3", "--seeds", "2", "--jobs", "1")
    assert result.returncode == 0, result.stdout
    assert "all of 2 seeds held" in result.stdout
    assert play_chunk(range(3, 5)).seeds == 2


def test_the_first_failure_ends_it() -> None:
    out = io.StringIO()
    why = "I1 copies: two of them\nplay it again: python3 -m simtest 22 3,5"
    results = iter([Played(20, 1000), Played(3, 90, 22, why), Played(20, 1000)])
    assert follow(results, Progress(60, out), out) == 1
    assert f"{why}\nseed 22 failed" in out.getvalue()
    assert next(results).seeds == 20


def test_who_keeps_going_is_told_of_all_failures() -> None:
    out = io.StringIO()
    results = [Played(1, 90, 2, "I1 copies"), Played(1, 90, 0, "I3 stop"), Played(1, 90)]
    assert follow(results, Progress(3, out), out, keeps_going=True) == 1
    assert out.getvalue().endswith("2 of 3 seeds failed: 0, 2\n")


def test_what_nobody_can_judge_ends_nothing_and_is_said_in_the_end() -> None:
    out = io.StringIO()
    results = iter([Played(20, 1000, undecided=("seed 7 is undecided: too many",)), Played(20, 1000)])
    assert follow(results, Progress(40, out), out) == 3
    assert "seed 7 is undecided: too many\n" in out.getvalue()
    assert out.getvalue().endswith("39 of 40 seeds held, 1 undecided\n")


def test_an_undecided_seed_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    # Without the log's own order each answer asks for a search, which may not begin.
    monkeypatch.setattr(fuzz, "_order_by_log", lambda _: ())
    monkeypatch.setattr(linearizability, "CONFIGURATIONS_MAX", 0)
    # Without faults the cluster of seed 4 takes no lock, so its run of the log is reached.
    monkeypatch.setattr(
        "soak.soak.make_fuzz_run", lambda seed, kept: make_fuzz_run(seed, kept if seed == 3 else ())
    )
    played = play_chunk(range(3, 5))
    assert (played.seeds, played.failed) == (2, None)
    assert [text.partition(" is undecided: ")[0] for text in played.undecided] == ["seed 3", "seed 4"]
    again = "play it again: PYTHONPATH=src:tools build/venv/bin/python -B -m"
    assert f"{again} simtest 3" in played.undecided[0], "this seed has a history of locks"
    assert f"{again} simtest.log 4" in played.undecided[1]


def test_a_defect_is_told_with_its_seed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tool, "play", lambda fuzz_run: {}[fuzz_run.world.seed])
    # Without faults the cluster of seed 4 takes no lock, so its run of the log is reached.
    monkeypatch.setattr(
        "soak.soak.make_fuzz_run", lambda seed, kept: make_fuzz_run(seed, kept if seed == 3 else ())
    )
    played = play_chunk(range(3, 5))
    assert (played.seeds, played.failed) == (1, 3)
    assert "KeyError: 3" in played.why


def test_what_fails_when_compiled_is_judged_in_python(monkeypatch: pytest.MonkeyPatch) -> None:
    held, failed = Played(2, 90), Played(1, 90, 3, "I1 copies: two of them")
    assert judge(held) == held
    assert judge(failed).why.startswith("I1 copies: two of them\nIt fails only when compiled")
    monkeypatch.setattr(tool, "play", lambda fuzz_run: {}[fuzz_run.world.seed])
    assert "KeyError: 3" in judge(failed).why


def test_a_copy_that_takes_other_steps_is_found() -> None:
    class Elsewhere(Executor):
        def submit(self, function: Callable[[range], Played], seeds: range) -> Future[Played]:
            future: Future[Played] = Future()
            future.set_result(function(range(seeds.start + shift, seeds.stop + shift)))
            return future

    shift = 0
    assert is_same(Elsewhere(), range(3, 4))
    shift = 1
    assert not is_same(Elsewhere(), range(3, 4))


def test_a_wrong_call_is_a_usage_error() -> None:
    assert soak("--seeds", "0").returncode == 2
