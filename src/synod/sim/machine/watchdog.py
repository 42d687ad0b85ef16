# SPDX-License-Identifier: LGPL-2.1-or-later
"""A machine's watchdog (libexec/synod-watchdog): a process that resets the machine at a deadline."""

from collections.abc import Callable
from typing import Final

from synod.base.usec import USEC_PER_MSEC, Usec
from synod.sim.clock import Rng, Timekeeper

RESET_USEC: Final = 350 * USEC_PER_MSEC
"""The longest time from the deadline to the end of the machine's last process."""


class Watchdog:
    """The watchdog of one boot."""

    def __init__(self, clock: Timekeeper, rng: Rng, reset: Callable[[], None]) -> None:
        self._clock = clock
        self._rng = rng
        self._reset = reset
        self.deadline: Usec | None = None
        self.is_running = True
        """Whether the process runs. The deadline is in a file, and does not depend on that."""
        self._lives = 0

    @property
    def is_armed(self) -> bool:
        """Whether there is a deadline."""
        return self.deadline is not None

    @property
    def left(self) -> int:
        """The microseconds until the deadline; 0 if disarmed."""
        return 0 if self.deadline is None else max(0, self.deadline - self._clock.now)

    def set_deadline(self, until: Usec | None) -> None:
        """Arm the watchdog or move its deadline. None disarms it."""
        before, self.deadline = self.deadline, until
        if until is not None and (before is None or until < before):
            self._watch()

    def set_running(self, *, is_running: bool) -> None:
        """Freeze the process, or let it continue."""
        self.is_running = is_running
        self._watch()

    def _watch(self) -> None:
        self._lives += 1
        life = self._lives

        def look() -> None:
            if self.deadline is None or life != self._lives or not self.is_running:
                return
            if self.left:
                self._clock.after(self.left, look)
            else:
                self._clock.after(self._rng.below(RESET_USEC), self._reset)

        self._clock.after(self.left, look)
