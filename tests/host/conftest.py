# SPDX-License-Identifier: LGPL-2.1-or-later
"""A time limit for each test, so that a hang fails."""

import signal
from collections.abc import Iterator

import pytest

TEST_SECONDS_MAX = 60


@pytest.fixture(autouse=True)
def _bounded() -> Iterator[None]:
    """Ends a test that waits for ever, even one whose event loop spins."""

    def expire(number: int, frame: object) -> None:
        raise TimeoutError(f"the test took more than {TEST_SECONDS_MAX} s")

    previous = signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, TEST_SECONDS_MAX)
    yield
    signal.setitimer(signal.ITIMER_REAL, 0)
    signal.signal(signal.SIGALRM, previous)
