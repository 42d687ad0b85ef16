# SPDX-License-Identifier: LGPL-2.1-or-later
"""What is over after a while: failures, the wait for a node that was shut down, units that nobody needs.

No clock is in the log, so the leader says it by its own, counting from when it first knew of the matter. A
new leader counts anew.
"""

from collections.abc import Iterator
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.desk import Desk
from synod.engine.proposals import Proposals
from synod.model.command import Desired, ForgetFailures, GiveUpWaiting, Wish
from synod.model.rows import Row
from synod.model.wishes import is_needed

UNNEEDED_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long a unit may be up before something that needs it is: that may still wait for others."""

Word = ForgetFailures | GiveUpWaiting | Wish
"""What the leader says when the time is up; void when the matter is another one by then."""


class Expiry:
    """Counts for one leader, in one term."""

    def __init__(self, desk: Desk, proposals: Proposals) -> None:
        self._desk = desk
        self._proposals = proposals
        self._since: dict[Word, Usec] = {}
        self._spans: dict[Word, int] = {}
        self._said: dict[Word, None] = {}
        self._looked_at = -1
        """Up to which entry of the log all units were looked at: only an entry gives reason to."""

    @property
    def is_idle(self) -> bool:
        """Whether no time was running at the last look."""
        return not self._since

    def look(self) -> None:
        """Say what is due."""
        state, now = self._desk.state, self._desk.now
        if self._looked_at != state.applied:
            self._looked_at = state.applied
            self._spans = dict(word for row in state.rows.values() for word in self._find(row))
            self._since = {word: self._since.get(word, now) for word in self._spans}
        for word, since in self._since.items():
            if since + self._spans[word] <= now and word not in self._said:
                self._say(word)

    def _say(self, word: Word) -> None:
        self._said[word] = None
        self._proposals.put(word, lambda _: self._said.pop(word, None))

    def _find(self, row: Row) -> Iterator[tuple[Word, int]]:
        """Yield what will have to be said of a unit, and after how many microseconds."""
        spec = row.spec
        if spec is None:
            return
        for node, setback in row.setbacks.items():
            word = ForgetFailures(unit=row.unit, node=node, count=setback.count)
            yield word, spec.failure_expire_usec
        if row.awaited is not None and spec.shutdown_wait_usec is not None:
            yield GiveUpWaiting(unit=row.unit, node=row.awaited), spec.shutdown_wait_usec
        has_been_up = row.is_seen_up or (spec.is_exclusive and row.has_been_up)
        is_idle = spec.stops_when_unneeded and row.is_wanted and has_been_up and row.kept is None
        if is_idle and not is_needed(self._desk.state.rows, self._desk.state.edges, row.unit):
            wish = Wish(
                unit=row.unit, desired=Desired.STOPPED, node=self._desk.me, revision=row.revision,
                only_if_unneeded=True,
            )  # fmt: skip
            yield wish, UNNEEDED_USEC
