# SPDX-License-Identifier: LGPL-2.1-or-later
"""A machine's watchdog: PID 1 resets the machine when the watchdog unit is not pinged in time.

A timer of PID 1 is up to 250 ms late (sd_event_add_time(3), "accuracy"), and the last process ends a moment
after the reset has begun.
"""

from collections.abc import Callable
from typing import Final

from synod.base.usec import USEC_PER_MSEC
from synod.sim.core.clock import Rng, Timekeeper

WATCHDOG_USEC: Final = 4750 * USEC_PER_MSEC
"""WatchdogSec= of the watchdog unit."""
LATE_USEC: Final = 250 * USEC_PER_MSEC
RESET_USEC: Final = 100 * USEC_PER_MSEC


class Watchdog:
    """The watchdog of one boot."""

    def __init__(self, clock: Timekeeper, rng: Rng, reset: Callable[[], None]) -> None:
        self._clock = clock
        self._rng = rng
        self._reset = reset
        self._until: int | None = None
        self._end: int | None = None
        self._lives = 0

    @property
    def left(self) -> int:
        """The microseconds until the deadline, ignoring the lateness of PID 1's timer; 0 if disarmed."""
        return 0 if self._end is None else max(0, self._end - self._clock.now)

    def arm(self) -> None:
        """Arm the watchdog."""
        self._set(self._clock.now + WATCHDOG_USEC)
        self._watch()

    def disarm(self) -> None:
        """Disarm the watchdog, without a reset."""
        self._until = self._end = None

    def ping(self, end: int) -> None:
        """Handle a keep-alive message that sets the deadline to ``end``, which may also be earlier."""
        if self._end is not None:
            is_sooner = end < self._end
            self._set(end)
            if is_sooner:
                self._watch()

    def _set(self, end: int) -> None:
        self._end, self._until = end, end + self._rng.below(LATE_USEC)

    def _watch(self) -> None:
        self._lives += 1
        life = self._lives

        def look() -> None:
            if self._until is None or life != self._lives:
                return
            if self._clock.now < self._until:
                self._clock.after(self._until - self._clock.now, look)
            else:
                self._clock.after(self._rng.below(RESET_USEC), self._reset)

        self._clock.after(self.left, look)
