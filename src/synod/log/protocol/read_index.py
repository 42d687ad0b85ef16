# SPDX-License-Identifier: LGPL-2.1-or-later
"""Read barriers, which guarantee that this node has seen every entry acknowledged on any node.

The leader records its commit index, and waits until a majority has acknowledged a heartbeat that was sent
after the request. That proves that it was still the leader at the time of the request. A new leader must
also wait until its first entry is committed, because it does not know the commit index before. See the
dissertation, section 6.4.
"""

from collections import deque
from dataclasses import dataclass

from synod.base.ids import Index, NodeName
from synod.base.usec import Usec
from synod.log.protocol.effects import Effect, ReadFailed, ReadReady
from synod.log.protocol.messages import ReadReply
from synod.log.protocol.timing import PENDING_READS_MAX


@dataclass(frozen=True, slots=True, kw_only=True)
class Barrier:
    """A pending read request on the leader."""

    asker: NodeName | None
    """The requesting node, or None for the leader itself."""

    nonce: int
    token: int
    round: int
    """The heartbeat round that a majority must acknowledge."""

    index: Index
    """The commit index at the time of the request, or the term's first index if that is higher."""

    def reply(self, index: Index | None) -> ReadReply:
        """Return the reply for the requesting node."""
        return ReadReply(nonce=self.nonce, token=self.token, index=index)


class Barriers:
    """The leader's pending read requests, in the order of their rounds."""

    def __init__(self) -> None:
        self._open: deque[Barrier] = deque()

    @property
    def is_full(self) -> bool:
        """Whether the limit of pending requests is reached."""
        return len(self._open) >= PENDING_READS_MAX

    def add(self, barrier: Barrier) -> None:
        """Add a request whose round is about to be sent."""
        self._open.append(barrier)

    def passed(self, answered_round: int) -> list[Barrier]:
        """Remove and return the requests whose round a majority has acknowledged."""
        done = []
        while self._open and self._open[0].round <= answered_round:
            done.append(self._open.popleft())
        return done

    def abandon(self) -> list[Barrier]:
        """Remove and return all requests."""
        done = list(self._open)
        self._open.clear()
        return done


class Readers:
    """The pending read requests of this node's callers."""

    def __init__(self) -> None:
        self._asked: dict[int, Usec] = {}  # token -> deadline, earliest first
        self._known: dict[int, Index] = {}  # token -> index to be applied first

    @property
    def deadline(self) -> Usec | None:
        """The time at which the oldest unanswered request times out."""
        return next(iter(self._asked.values())) if self._asked else None

    @property
    def is_full(self) -> bool:
        """Whether the limit of pending requests is reached."""
        return len(self._asked) + len(self._known) >= PENDING_READS_MAX

    def ask(self, token: int, until: Usec) -> None:
        """Add a request that times out at ``until``."""
        self._asked[token] = until

    def answered(self, token: int, index: Index | None) -> list[Effect]:
        """Handle the leader's reply. A reply to no pending request is ignored."""
        if self._asked.pop(token, None) is None:
            return []
        if index is None:
            return [ReadFailed(token=token)]
        self._known[token] = index
        return []

    def ready(self, commit: Index) -> list[Effect]:
        """Remove and return the requests whose index is applied."""
        done = [(token, index) for token, index in self._known.items() if index <= commit]
        for token, _ in done:
            del self._known[token]
        return [ReadReady(token=token, index=index) for token, index in done]

    def expire(self, now: Usec) -> list[Effect]:
        """Fail the requests that have timed out."""
        late = [token for token, until in self._asked.items() if until <= now]
        for token in late:
            del self._asked[token]
        return [ReadFailed(token=token) for token in late]

    def abandon(self) -> list[Effect]:
        """Fail every request that the leader has not answered."""
        failed: list[Effect] = [ReadFailed(token=token) for token in self._asked]
        self._asked.clear()
        return failed
