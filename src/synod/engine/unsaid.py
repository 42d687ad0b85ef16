# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that need no wish by what this node has heard of the log, which may be of a moment ago.

A stop may be over, and answered, before this node hears of it. So an empty entry is sent after such a start:
what comes before that in the log counts as said before the start, as it would with a wish. A wish in its
place would do harm: it may be committed when the start has long been answered, and undo a later stop.
"""

from collections.abc import Callable, Container
from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.desk import Desk
from synod.engine.proposals import Proposals
from synod.engine.requests import Place
from synod.engine.waiting import Waiting
from synod.model.command import Desired, NoOp
from synod.model.wishes import pulled_in

SILENCE_USEC: Final = Usec(2 * USEC_PER_SEC)
"""A peer whose stream is still there after so long has been heard meanwhile."""


@dataclass(slots=True)
class _Start:
    one: Waiting
    units: list[UnitName]
    applied: int
    """The last entry by which they need no wish."""
    proposal: int = 0


class Unsaid:
    """Follows each such start until its node has caught up."""

    def __init__(
        self,
        desk: Desk,
        proposals: Proposals,
        is_idle: Callable[[UnitName], bool],
        decided: Callable[[Waiting, bool], None],
    ) -> None:
        """``decided`` is told, once, whether a start needs its wish after all."""
        self._desk = desk
        self._proposals = proposals
        self._is_idle = is_idle
        self._decided = decided
        self._starts: dict[int, _Start] = {}

    def enter(self, one: Waiting, units: list[UnitName]) -> None:
        """Note that no wish was said for units."""
        if units:
            self._starts[one.client] = _Start(one, units, self._desk.state.applied)

    def is_too_early(self, one: Waiting, *, is_confirmed: bool) -> bool:
        """Whether it is old news, perhaps, that a unit runs; without a quorum its node's word will do."""
        is_heard = is_confirmed and one.asked_at + SILENCE_USEC <= self._desk.now
        return one.client in self._starts and not is_heard

    def check(self, one: Waiting) -> None:
        """Look at a start before its verdict."""
        start = self._starts.get(one.client)
        if start is None:
            return
        if self._is_stopped_here(start):
            self._decide(start, is_needed=False)
        elif start.applied != self._desk.state.applied and not one.is_saying and self._is_asked_for(one):
            start.applied = self._desk.state.applied
            if any(map(self._is_idle, start.units)):
                self._decide(start, is_needed=True)

    def look(self, waiting: Container[int]) -> None:
        """Send the entries; a start that was answered at once costs none."""
        for start in list(self._starts.values()):
            if start.one.client not in waiting:
                self._forget(start)
            elif not start.proposal and not start.one.is_saying:
                self._send(start)

    def _is_stopped_here(self, start: _Start) -> bool:
        """Whether a stop is known to be the later word, in whatever order the two reach the log."""
        rows = self._desk.state.rows
        reached = (name for unit in start.units if unit in rows for name in pulled_in(rows, unit))
        return any(self._proposals.wished(name) is Desired.STOPPED for name in reached)

    def _is_asked_for(self, one: Waiting) -> bool:
        """Whether a start is still there: a gate outlives one that is cancelled."""
        return not isinstance(one.request, Place) or bool(self._desk.seen(one.unit).job)

    def _send(self, start: _Start) -> None:
        one = start.one

        def settled(change: object) -> None:
            start.proposal = 0
            if change is not None and self._starts.get(one.client) is start:  # else it is sent anew
                self.check(one)
                if self._starts.get(one.client) is start:
                    self._decide(start, is_needed=False)

        start.proposal = self._proposals.put(NoOp(), settled)

    def _decide(self, start: _Start, *, is_needed: bool) -> None:
        self._forget(start)
        self._decided(start.one, is_needed)

    def _forget(self, start: _Start) -> None:
        del self._starts[start.one.client]
        if start.proposal:
            self._proposals.withdraw(start.proposal)
