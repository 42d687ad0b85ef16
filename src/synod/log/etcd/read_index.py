# SPDX-License-Identifier: LGPL-2.1-or-later
"""Read index: polls etcd with short reads that succeed only with a majority of its members.

Each poll is a linearizable read: it shows every write that was acknowledged before it was sent (etcd.io,
"etcd API guarantees"). A single poll at a time serves all waiters. Without waiters there is a poll every
POLL_USEC. The results show whether there is a quorum, whether read barriers have passed, whether this node
still leads, and whether the watch is stuck. While this node leads, some polls also rewrite its key
(election.py).
"""

from typing import Final

from synod.base.usec import Usec
from synod.log.etcd.election import PROMISE_LEVEL, Election
from synod.log.etcd.keys import after
from synod.log.etcd.reader import Reader
from synod.log.etcd.requests import TXN, Json, is_created_at, read, txn
from synod.log.etcd.responses import Pair, Response
from synod.log.etcd.state import RequestFailure, State
from synod.log.etcd.timing import POLL_TIMEOUT_USEC, POLL_USEC
from synod.log.protocol.effects import ReadFailed, ReadReady
from synod.log.protocol.timing import PENDING_READS_MAX

_NOTHING: Final = Pair(key="", value=b"", created=0, modified=0, version=0)


class ReadIndex:
    """The polls of etcd, and the read barriers that wait for them."""

    def __init__(self, state: State, reader: Reader, election: Election) -> None:
        self._state = state
        self._reader = reader
        self._election = election
        self.is_quorate = False
        """Whether etcd responds to polls."""
        self.is_leaderless = False
        """Whether the last poll has found neither the leader key nor ``promise`` (election.py)."""

        self._silent_since: Usec | None = None  # when the oldest unanswered poll was sent
        self._look_at = Usec(0)
        self._is_looking = False
        self._until: dict[int, Usec] = {}  # token -> deadline, earliest first
        self._waiting: list[int] = []
        self._known: dict[int, int] = {}  # token -> batches that have to be delivered first
        self._leaderless: set[int] = set()  # those of the known tokens whose poll found the log leaderless
        self._missing_since: Usec | None = None
        self._missing_after = (0, 0)

    @property
    def deadline(self) -> Usec | None:
        """When to poll, to time out a waiter, or to conclude that etcd is unreachable."""
        look_at = None if self._is_looking else self._look_at
        times = (look_at, self._cut_off_at, next(iter(self._until.values()), None))
        return min((time for time in times if time is not None), default=None)

    @property
    def _cut_off_at(self) -> Usec | None:
        """When etcd counts as unreachable. This is sooner on a leader, which others may replace by then."""
        if self._silent_since is None or not self.is_quorate:
            return None
        timing = self._state.timing
        if self._election.is_leading:  # its election also was a response from etcd
            return Usec(max(self._silent_since, self._election.taken_at) + timing.election_min)
        return Usec(self._silent_since + timing.election_max)

    def tick(self) -> None:
        """Time out waiters, detect a lost quorum, and send a poll if it is due."""
        now, cut_off_at = self._state.now, self._cut_off_at
        for token in [token for token, until in self._until.items() if until <= now]:
            self._fail(token)
        if cut_off_at is not None and cut_off_at <= now:
            if self._election.is_leading:
                self._election.resign()
            else:
                self.is_quorate = False
        if self._look_at <= now and not self._is_looking:
            self._poll()

    # Barriers

    def ask(self, token: int) -> None:
        """Handle a read request of a local caller."""
        # A node that was just elected has had a response, though not to a poll.
        is_quorate = self.is_quorate or self._election.is_leading
        if not is_quorate or len(self._until) >= PENDING_READS_MAX:
            self._state.effects.append(ReadFailed(token=token))
            return
        self._until[token] = Usec(self._state.now + self._state.timing.election_max)
        self._waiting.append(token)
        if not self._is_looking:
            self._poll()

    def settle(self) -> None:
        """Complete the read barriers whose batches have been delivered."""
        for token in [token for token, batches in self._known.items() if batches <= self._reader.batches]:
            del self._known[token], self._until[token]
            ready = ReadReady(token=token, index=self._reader.index, is_leaderless=token in self._leaderless)
            self._leaderless.discard(token)
            self._state.effects.append(ready)

    def abandon(self) -> None:
        """Fail all pending read barriers."""
        for token in list(self._until):
            self._fail(token)

    def _fail(self, token: int) -> None:
        if self._until.pop(token, None) is not None:
            self._known.pop(token, None)
            self._leaderless.discard(token)
            self._state.effects.append(ReadFailed(token=token))

    # Polls

    def _poll(self, instead_of_mark: tuple[Json, ...] = ()) -> None:
        state, election = self._state, self._election
        tokens, self._waiting = self._waiting, []
        began_at, created = state.now, election.created if election.is_leading else None
        mark = instead_of_mark or election.mark
        self._is_looking = True
        self._silent_since = self._silent_since if self._silent_since is not None else began_at
        self._look_at = Usec(began_at + POLL_USEC)
        head = read(state.keys.leader, after(state.keys.promise))
        request = txn(head)
        if mark:
            leads = is_created_at(state.keys.leader, election.created)
            request = txn(*mark, head, when=(leads,), otherwise=(head,))

        def answered(response: Response | RequestFailure) -> None:
            self._is_looking = False
            if isinstance(response, RequestFailure):
                if response.is_full and not instead_of_mark and election.mark_when_full:
                    self._waiting[:0] = tokens
                    self._poll(election.mark_when_full)
                    return
                for token in tokens:
                    self._fail(token)
                return
            self.is_quorate, self._silent_since = True, None
            if mark and response.succeeded:
                election.marked(began_at)
            self._learn(response, tokens, created)
            if self._waiting:
                self._poll()

        state.ask(TXN, request, answered, POLL_TIMEOUT_USEC)

    def _learn(self, response: Response, tokens: list[int], created: int | None) -> None:
        """Process a poll's response; ``created`` is the term that this node led when it sent the poll."""
        keys, pairs = self._state.keys, {pair.key: pair for pair in response.pairs}
        leader, marks, newest = (
            pairs.get(name, _NOTHING) for name in (keys.leader, keys.marks, keys.newest)
        )
        # Both keys are also absent if etcd has lost the log, which may continue elsewhere.
        is_intact = 0 < marks.version >= self._reader.marks and newest.version >= self._reader.batches
        is_vacant = keys.leader not in pairs and keys.promise not in pairs
        self.is_leaderless = is_vacant and is_intact and self._state.level >= PROMISE_LEVEL
        for token in tokens:
            if created not in (None, leader.created):
                self._fail(token)
            elif token in self._until:
                self._known[token] = newest.version
                if self.is_leaderless:
                    self._leaderless.add(token)
        # Leaders rewrite their key periodically, so this detects a stuck watch even without proposals.
        is_missing = (
            newest.version > self._reader.batches
            or marks.version > self._reader.marks
            or bool(leader.version) is self._election.is_vacant
        )
        self._check_watch(is_missing=is_missing)

    def _check_watch(self, *, is_missing: bool) -> None:
        """Distrust the watch if etcd has changes and the watch has delivered none for too long."""
        now, told = self._state.now, (self._reader.batches, self._reader.marks)
        if not is_missing:
            self._missing_since = None
        elif self._missing_since is None or told != self._missing_after:
            self._missing_since, self._missing_after = now, told
        elif now - self._missing_since >= self._state.timing.election_min:
            self._missing_since = now
            self._reader.doubt()
