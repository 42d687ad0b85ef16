# SPDX-License-Identifier: LGPL-2.1-or-later
"""Virtual time, timers and seeded randomness, which together make a run repeatable.

Actions due at the same moment run in the order in which they were scheduled. An alarm follows a core's
deadline wherever it moves. Random numbers come from named streams of one seed, so that an additional draw in
one place does not change the draws elsewhere.
"""

import heapq
import random
from collections.abc import Callable, Sequence
from typing import Final, Protocol, TypeVar

from synod.base.usec import Usec

PPM: Final = 1_000_000
DRIFT_PPM_MAX: Final = 4900
"""Two clocks differ by less than 1 % in speed."""
Choice = TypeVar("Choice")
TICKS_MAX: Final = 200
"""The most consecutive alarms at the same time. More indicate a bug in a state machine's deadline."""

Later = Callable[[int, Callable[[], None]], None]


class Rng:
    """A seeded random number generator for a single purpose."""

    def __init__(self, *seed: object) -> None:
        self._seed = " ".join(str(part) for part in seed)
        self._random = random.Random(self._seed)  # noqa: S311 (a run has to be repeatable)

    def fork(self, *purpose: object) -> "Rng":
        """Return an independent generator for a purpose, unaffected by draws from this one."""
        return Rng(self._seed, *purpose)

    def below(self, limit: int) -> int:
        """Return an integer in [0, limit)."""
        assert limit > 0
        while (drawn := self._random.getrandbits(limit.bit_length())) >= limit:
            pass
        return drawn

    def between(self, low: int, high: int) -> int:
        """Return an integer in [low, high]."""
        return low + self.below(high - low + 1)

    def chance(self, probability: float) -> bool:
        """Return True with a probability."""
        return self._random.random() < probability

    def pick(self, choices: Sequence[Choice]) -> Choice:
        """Return a random element."""
        return choices[self.below(len(choices))]


class Timekeeper(Protocol):
    """A clock as a machine sees it."""

    @property
    def now(self) -> Usec:
        """The present time."""

    def after(self, delay: int, action: Callable[[], None]) -> None:
        """Schedule an action ``delay`` microseconds from now."""


class Clock:
    """The world's virtual clock and its queue of scheduled actions."""

    def __init__(self) -> None:
        self.now = Usec(1_000_000)
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._count = 0

    def after(self, delay: int, action: Callable[[], None]) -> None:
        """Schedule an action ``delay`` microseconds from now. A negative delay counts as 0."""
        self._count += 1
        heapq.heappush(self._heap, (self.now + max(0, delay), self._count, action))

    def advance(self, until: int) -> bool:
        """Run the next action due by ``until``; if there is none, advance to ``until`` and return False."""
        if self._heap and self._heap[0][0] <= until:
            time, _, action = heapq.heappop(self._heap)
            self.now = Usec(time)
            action()
            return True
        self.now = Usec(max(self.now, until))
        return False


class DriftingClock:
    """One machine's clock, which runs at nearly the speed of the world's."""

    def __init__(self, world: Clock, ppm: int, offset_usec: int = 0) -> None:
        """Run ``ppm`` parts per million faster than the world, and begin ``offset_usec`` ahead of it."""
        self._world = world
        self._ppm = ppm
        self._offset_usec = offset_usec

    @property
    def now(self) -> Usec:
        """The current time on this machine's clock."""
        return Usec(self._world.now * (PPM + self._ppm) // PPM + self._offset_usec)

    def after(self, delay: int, action: Callable[[], None]) -> None:
        """Schedule an action ``delay`` microseconds from now on this clock; earlier times run first."""
        due = self.now - self._offset_usec + max(0, delay)
        self._world.after(-(-due * PPM // (PPM + self._ppm)) - self._world.now, action)


class Alarm:
    """Calls ``ring`` when ``deadline()`` is reached; ``later`` schedules an action after a delay."""

    def __init__(
        self,
        whose: str,
        clock: Timekeeper,
        later: Later,
        deadline: Callable[[], Usec | None],
        ring: Callable[[], None],
    ) -> None:
        self._whose = whose
        self._clock = clock
        self._later = later
        self._deadline = deadline
        self._ring = ring
        self._due: int | None = None
        self._rings = (0, 0)

    def set(self) -> None:
        """Schedule the alarm for the current deadline. Call this whenever the deadline may have changed."""
        deadline = self._deadline()
        if deadline is None or (self._due is not None and self._due <= deadline):
            return
        due = self._due = max(deadline, self._clock.now)
        self._later(due - self._clock.now, lambda: self._wake(due))

    def _wake(self, due: int) -> None:
        if self._due != due:
            return
        self._due = None
        deadline = self._deadline()
        if deadline is None or deadline > self._clock.now:
            self.set()
            return
        time, count = self._rings
        self._rings = (self._clock.now, count + 1 if time == self._clock.now else 0)
        assert self._rings[1] < TICKS_MAX, f"{self._whose}: the deadline does not move"
        self._ring()
