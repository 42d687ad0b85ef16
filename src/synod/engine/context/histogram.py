# SPDX-License-Identifier: LGPL-2.1-or-later
"""Counts durations in fixed buckets, as a histogram of Prometheus does."""

from bisect import bisect_left
from typing import Final

from synod.base.usec import USEC_PER_MSEC

BOUNDS_USEC: Final = tuple(
    msec * USEC_PER_MSEC for msec in (1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000)
)
"""The inclusive upper bounds: from a write to a fast disk to several elections."""


class Histogram:
    """The number of durations in each bucket, and their sum. A last bucket has no upper bound."""

    def __init__(self) -> None:
        self.counts: Final = [0] * (len(BOUNDS_USEC) + 1)
        self.sum_usec = 0

    def add(self, usec: int) -> None:
        """Count a duration."""
        self.counts[bisect_left(BOUNDS_USEC, usec)] += 1
        self.sum_usec += usec
