# SPDX-License-Identifier: LGPL-2.1-or-later
"""Detects busy loops, by limiting a node's requests to PID 1 and its log writes in each second.

Such a loop violates no other invariant, and may end before the convergence check of a fuzz run.
"""

from collections import Counter
from typing import Final

from simtest.checks.base import Checker
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC
from synod.engine.protocol.effects import Effect, RefreshUnit, RunJob, WriteGrant
from synod.log.protocol.effects import Persist
from synod.sim.clock import Clock
from synod.sim.machine.machine import Machine

EACH_MAX: Final = 40
"""The most effects of each type in one second, for each annotated unit."""


class RateChecker(Checker):
    """Counts jobs, reads, gates and writes to the log."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.is_excused = False
        """Disables the check, for a test that forges events which no machine would produce."""
        self._second = 0
        self._counts: Counter[tuple[NodeName, type]] = Counter()

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Count the effects of a step."""
        for effect in effects:
            if self.is_excused or not isinstance(effect, RunJob | RefreshUnit | WriteGrant | Persist):
                continue
            if self._second != self._clock.now // USEC_PER_SEC:
                self._second, self._counts = self._clock.now // USEC_PER_SEC, Counter()
            self._counts[machine.name, type(effect)] += 1
            if self._counts[machine.name, type(effect)] > EACH_MAX * (len(machine.specs) + 1):
                raise ViolationError(f"flood: {machine.name} emits too many {type(effect).__name__} effects")
