# SPDX-License-Identifier: LGPL-2.1-or-later
"""Leader election: the leader holds a key that is created only if it does not exist, under an etcd lease.

The term is the revision that created the key, so it only grows. The leader rewrites its key periodically. A
node that sees no such write deletes the key, on the condition that it is unchanged, and campaigns first. The
lease expires later, in case all other nodes are down. Safety depends on neither: whenever leadership
matters, a node confirms it with a linearizable read (read_index.py).

When did any earlier leader last confirm anything? A new one has to know, since leases count from there
(engine/fencing/lease.py). Leaders confirm only what was asked within MARK_USEC after they began to write
their key. The successor has read all of that in order before its own key: so it counts from when the last of
these writes came here, and MARK_USEC more; and at the latest from its own election, for what etcd answered
with the old key in place it answered before the new one was created.
"""

from typing import Final

from synod.base.codec import MalformedError
from synod.base.ids import NodeName, Term
from synod.base.usec import Usec
from synod.log.etcd.keys import Holder, decode_value, encode_value
from synod.log.etcd.requests import (
    GRANT,
    KEEP_ALIVE,
    TXN,
    Json,
    delete,
    grant,
    is_created_at,
    is_written_at,
    keep_alive,
    put,
    put_again,
    txn,
)
from synod.log.etcd.responses import Pair, Response
from synod.log.etcd.state import RequestFailure, State, Then
from synod.log.etcd.timing import DRIFT_PERCENT, LEASE_SEC, MARK_USEC, RETRY_USEC
from synod.log.protocol.effects import TransferRejected

_LIFE_LIMIT: Final = 1 << 62


class Election:
    """Who leads, and this node's part in it."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._base = Term(0)
        self._holder: Holder | None = None
        self.created = 0
        """Revision that created the newest leader's key."""

        self.is_leading = False
        self.is_reluctant = False
        self.confirmed_at = Usec(0)
        """No leader before the present one was confirmed after this time."""
        self.taken_at = Usec(0)
        """When this node saw the current leader's term begin."""

        self._heard_at = Usec(0)  # when a leader's key was last seen to be written,
        self._modified = 0  # and at which revision that was
        self._written_at = Usec(0)  # when this node began to write its own for the last time
        self._me: Holder | None = None  # the candidacy that counts
        self._lease = 0
        self._act_at: Usec | None = None

    @property
    def leader(self) -> NodeName | None:
        """Who leads; nobody when it is this node by its key, and not by its own knowledge."""
        if self._holder is None or (self._holder.node == self._state.name and not self.is_leading):
            return None
        return self._holder.node

    @property
    def is_vacant(self) -> bool:
        """Whether there is no leader's key, as far as read here."""
        return self._holder is None

    @property
    def term(self) -> Term:
        """Of the newest leader."""
        return Term(self._base + self.created)

    @property
    def deadline(self) -> Usec | None:
        """When to campaign, to end an earlier term of this node, or to consider the leader lost."""
        return self._act_at

    # What the one order says

    def begin(self, key: Pair | None, base: Term) -> None:
        """Adopt the result of a full read of etcd; any earlier event may have happened just now."""
        self._base, self._heard_at = base, self._state.now
        if key is not None:
            self.see(key, None)
        elif self._holder is not None or self._act_at is None:
            self._vacate(None)

    def see(self, key: Pair, successor: Pair | None) -> None:
        """Take what has become of the leader's key."""
        if not key.version:
            return self._vacate(
                NodeName(successor.value.decode(errors="replace")) if successor is not None else None
            )
        if key.created != self.created:
            self._welcome(key)
        self._heard_at, self._modified = self._state.now, key.modified
        if self._holder is not None and self._holder.node != self._state.name:
            self._act_at = self._later(self._state.timing.election_max)
        return None

    def _welcome(self, key: Pair) -> None:
        state = self._state
        try:
            holder = decode_value(Holder, key.value)
        except MalformedError as error:
            return state.fail(f"'{key.key}' in etcd cannot be decoded: {error}")
        grace = MARK_USEC * (100 + DRIFT_PERCENT) // 100
        self.confirmed_at = min(state.now, Usec(self._heard_at + grace))
        self._holder, self.created, self.taken_at = holder, key.created, state.now
        self.is_leading = holder == self._me
        is_stale = holder.node == state.name and not self.is_leading
        self._act_at = state.now if is_stale else None
        return None

    def _vacate(self, successor: NodeName | None) -> None:
        """Let the named successor campaign at once; the others follow soon, or later if there is one."""
        state = self._state
        self._holder, self._me, self.is_leading = None, None, False
        wait = Usec(0) if successor in (None, state.name) else state.timing.election_min
        self._act_at = state.now if successor == state.name else self._later(wait)

    def _later(self, wait: Usec) -> Usec:
        """Say when to act after a while: not all at once, and the reluctant last."""
        timing = self._state.timing
        wait = Usec(wait + self._state.entropy.below(timing.stream_loss_max))
        return Usec(self._state.now + wait + (timing.election_min if self.is_reluctant else 0))

    # Coming and going

    def tick(self) -> None:
        """Do what is due."""
        if self._act_at is None or self._act_at > self._state.now:
            return
        # Should that come to nothing, or its outcome not be seen, it is done again.
        self._act_at = Usec(self._state.now + self._state.timing.election_min)
        if self._holder is None:
            self._state.ask(GRANT, grant(LEASE_SEC), self._campaign)
        elif self._holder.node == self._state.name:
            self._leave(self._try_again)
        else:
            # If etcd has lost its own leader and not noticed it yet, it drops the request.
            self._act_at = Usec(self._state.now + RETRY_USEC)
            keys, me = self._state.keys, self._state.name.encode()
            is_silent = is_written_at(keys.leader, self._modified)
            request = txn(put(keys.successor, me), delete(keys.leader), when=(is_silent,))
            self._state.ask(TXN, request, lambda _: None)

    def _campaign(self, response: Response | RequestFailure) -> None:
        """Create the key, unless there is one; who leads is told by the one order."""
        state = self._state
        if isinstance(response, RequestFailure) or not response.lease:
            return self._try_again(response)
        if self._holder is not None:
            return None
        self._lease, self._written_at = response.lease, state.now
        self._me = Holder(node=state.name, life=state.entropy.below(_LIFE_LIMIT))
        leader = state.keys.leader
        request = txn(
            put(leader, encode_value(self._me), lease=self._lease),
            put(state.keys.marks),
            when=(is_created_at(leader, 0),),
        )
        return state.ask(TXN, request, self._try_again)

    def _try_again(self, response: Response | RequestFailure) -> None:
        """Act again soon, unless somebody leads by now: to act would mean to put that one out."""
        if isinstance(response, RequestFailure) and self.leader is None:
            self._act_at = Usec(self._state.now + RETRY_USEC)

    def _leave(self, then: Then, *final_writes: Json) -> None:
        leader = self._state.keys.leader
        request = txn(*final_writes, delete(leader), when=(is_created_at(leader, self.created),))
        self._state.ask(TXN, request, then)

    def resign(self) -> None:
        """Lead no more; the key is deleted as soon as etcd can be reached, or goes with its lease."""
        self.is_leading, self._me = False, None
        self._act_at = self._state.now

    def transfer(self, to: NodeName) -> None:
        """Let another node lead."""
        state = self._state
        if not self.is_leading or to == state.name:
            reason = f"'{to}' is the leader" if self.is_leading else "this node is not the leader"
            state.effects.append(TransferRejected(to=to, reason=reason))
            return

        def answered(response: Response | RequestFailure) -> None:
            if isinstance(response, RequestFailure):
                state.effects.append(TransferRejected(to=to, reason=response.reason))

        self._leave(answered, put(state.keys.successor, to.encode()))

    # Staying

    @property
    def mark(self) -> tuple[Json, ...]:
        """What a leader has to write before it may go on confirming, if anything."""
        state = self._state
        if not self.is_leading or self._me is None or state.now - self._written_at < MARK_USEC:
            return ()
        return put_again(state.keys.leader, encode_value(self._me)), put(state.keys.marks)

    def marked(self, began_at: Usec) -> None:
        """Note that the key was written; keep its lease."""
        self._written_at = max(self._written_at, began_at)
        self._state.ask(KEEP_ALIVE, keep_alive(self._lease), lambda _: None)
