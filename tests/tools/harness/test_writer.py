# SPDX-License-Identifier: LGPL-2.1-or-later
"""The check for two primaries."""

import pytest

from harness.examples.writer import Write, both_writable

FIRST = [Write(1, 0, 10, 11), Write(2, 0, 20, 25), Write(4, 1, 50, 51), Write(5, 1, 60, 61)]


@pytest.mark.parametrize(
    ("times", "found"),
    [
        pytest.param([30, 40], [], id="switchover-and-back"),
        pytest.param([22, 40], [], id="late-acknowledgement"),
        pytest.param([15], [16], id="single-write"),
        pytest.param([5, 70], [11, 51], id="never-demoted"),
    ],
)
def test_both_writable(times: list[int], found: list[int]) -> None:
    second = [Write(number, 0, time, time + 1) for number, time in enumerate(times)]
    assert both_writable(FIRST, second) == both_writable(second, FIRST) == found
