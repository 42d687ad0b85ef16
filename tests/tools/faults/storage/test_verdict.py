# SPDX-License-Identifier: LGPL-2.1-or-later
"""faults.storage.verdict: each bad observation fails a trial, and so does a missing one."""

from dataclasses import replace

import pytest

from faults.storage.verdict import Trial, figures, longest_pause, missing
from harness.examples.writer import Write

GOOD = Trial(
    recipe="nfs",
    kind="power",
    serves_during=True,
    serves_after=True,
    acknowledged=10,
    is_compared=True,
    mounted_on=["node2"],
    damage="",
)
WAITED = replace(GOOD, leaves_current_copy=False, serves_during=False, mounted_on=[])


def write(number: int, end_sec: float = 0) -> Write:
    return Write(number, 0, 0, int(end_sec * 1e6))


def test_only_an_acknowledged_write_can_be_lost() -> None:
    assert missing([write(1), write(2), write(5)], {1, 3, 5, 6}) == {2}


def test_the_pause_is_the_longest_one_after_the_fault() -> None:
    writes = [write(1, 1), write(2, 50), write(3, 61), write(4, 68), write(5, 69)]
    assert longest_pause(writes, 60_000_000) == 7
    assert longest_pause(writes, 52_000_000) == 9
    assert longest_pause(writes, 70_000_000) is None


@pytest.mark.parametrize(
    ("change", "problem", "figure"),
    [
        ({"lost": {4}}, "lost 1 acknowledged", "lost"),
        ({"serves_during": False}, "stayed down", "stayed_down"),
        ({"serves_after": False}, "stayed down", "stayed_down"),
        ({"mounted_on": ["node1", "node2"]}, "mounted on node1 and node2", "mounted_twice"),
        ({"silent": ["node1"]}, "node1 still ran", "failed"),
        ({"left_on": ["node2"]}, "still mounted on node2", "failed"),
        ({"reset": ["node1"]}, "has reset node1", "resets"),
        ({"lock_grants": 3}, "got the lock", "locks_lost"),
        ({"damage": "status 4"}, "damaged: status 4", "damaged"),
        ({"damage": None}, "not checked", "failed"),
        ({"is_compared": False}, "not checked", "failed"),
        ({"error": "no boot"}, "no boot", "failed"),
    ],
)
def test_a_bad_observation_is_named_and_counted(change: dict, problem: str, figure: str) -> None:
    bad = replace(GOOD, **change)
    (text,) = bad.problems
    assert problem in text
    assert figures([GOOD])[figure] == 0
    assert figures([GOOD, bad])[figure] == 1


def test_waiting_for_the_only_current_copy_is_counted_apart() -> None:
    assert WAITED.problems == []
    assert figures([GOOD, WAITED]).items() >= {"trials": 2, "stayed_down": 0, "waited_for_copy": 1}.items()


def test_the_service_has_to_return_with_the_current_copy() -> None:
    counts = figures([replace(WAITED, serves_after=False)])
    assert (counts["stayed_down"], counts["waited_for_copy"]) == (1, 0)


def test_a_trial_that_ended_early_makes_a_zero_unknown_but_hides_no_loss() -> None:
    broken = Trial(recipe="nfs", kind="power", error="no boot")
    assert figures([GOOD, broken]).items() >= {"lost": None, "stayed_down": None}.items()
    assert figures([replace(GOOD, lost={1, 2}), broken])["lost"] == 2
