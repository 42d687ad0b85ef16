# SPDX-License-Identifier: LGPL-2.1-or-later
"""Leader election: the leader holds a key that is created only if it does not exist, under an etcd lease.

The term is the revision that created the key, so it only increases. The leader rewrites its key
periodically. A node that sees no such write deletes the key, on the condition that it is unchanged, and
campaigns first. The etcd lease expires later, in case all other nodes are down. Safety depends on neither:
whenever leadership matters, a node confirms it with a linearizable read (read_index.py).

A new leader must know the latest time at which an earlier leader can have confirmed a request, because it
counts the nodes' leases from then (engine/fencing/lease.py). There are two bounds, and the earlier applies:

- A leader confirms only requests made within MARK_USEC after it began to write its key. The successor reads
  all those writes before its own key. So the bound is the arrival of the last write plus MARK_USEC.
- etcd answered every poll that found the old key before it created the new key. So the successor's own
  election is also a bound.

A full etcd refuses those writes, but still deletes keys and renews leases. The leader then deletes the key
``promise`` in place of each write, and goes on confirming requests, so that units keep running. Each write
of the leader key restores ``promise``. A successor that did not find it uses only the second bound.

A full etcd also refuses every campaign. A refused candidate deletes ``promise`` too. While neither key
exists, the log is *leaderless*, and any node may confirm requests: the next leader uses the second bound.
"""

from dataclasses import replace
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
    nested,
    put,
    put_again,
    txn,
)
from synod.log.etcd.responses import Pair, Response
from synod.log.etcd.state import RequestFailure, State, Then
from synod.log.etcd.timing import DRIFT_PERCENT, LEASE_SEC, MARK_USEC, RETRY_USEC
from synod.log.protocol.effects import TransferRejected

_LIFE_LIMIT: Final = 1 << 62
PROMISE_LEVEL: Final = 2
"""The feature level from which every successor looks for the key ``promise``."""


class Election:
    """The current leader, and this node's candidacy."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._base = Term(0)
        self._holder: Holder | None = None
        self.created = 0
        """The revision that created the newest leader key."""

        self.is_leading = False
        self.confirmed_at = Usec(0)
        """No earlier leader was confirmed after this time."""
        self.taken_at = Usec(0)
        """When this node saw the current leader's term begin."""

        self._heard_at = Usec(0)  # when this node last saw a write of the leader key
        self._modified = 0  # the revision of that write
        self._written_at = Usec(0)  # when this node last began to write its own leader key
        self._me: Holder | None = None  # this node's current candidacy
        self._lease = 0
        self._act_at: Usec | None = None

    @property
    def leader(self) -> NodeName | None:
        """The leader. None if there is no key, or if it names this node but not its current candidacy."""
        if self._holder is None or (self._holder.node == self._state.name and not self.is_leading):
            return None
        return self._holder.node

    @property
    def is_vacant(self) -> bool:
        """Whether there is no leader key, as far as this node has read."""
        return self._holder is None

    @property
    def term(self) -> Term:
        """The term of the newest leader."""
        return Term(self._base + self.created)

    @property
    def deadline(self) -> Usec | None:
        """When to campaign, to end an earlier term of this node, or to consider the leader lost."""
        return self._act_at

    # Changes read from etcd

    def begin(self, key: Pair | None, base: Term) -> None:
        """Adopt the result of a full read of etcd; any earlier event may have happened just now."""
        self._base, self._heard_at = base, self._state.now
        if key is not None:
            self.see(key, None)
        elif self._holder is not None or self._act_at is None:
            self._vacate(None)

    def see(self, key: Pair, successor: Pair | None) -> None:
        """Handle a write or the deletion of the leader key."""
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
        if self._me is not None and holder == _without_promise(self._me):
            self._me, self.confirmed_at = holder, state.now
        self._holder, self.created, self.taken_at = holder, key.created, state.now
        self.is_leading = holder == self._me
        is_stale = holder.node == state.name and not self.is_leading
        self._act_at = state.now if is_stale else None
        return None

    def _vacate(self, successor: NodeName | None) -> None:
        """Schedule a campaign: immediately on the named successor, and after a delay on other nodes."""
        state = self._state
        self._holder, self._me, self.is_leading = None, None, False
        wait = Usec(0) if successor in (None, state.name) else state.timing.election_min
        self._act_at = state.now if successor == state.name else self._later(wait)

    def _later(self, wait: Usec) -> Usec:
        """Return the time after ``wait`` plus a random delay.

        A reluctant node waits longer. So does a child: it has found no parent, and may be isolated.
        """
        state, timing = self._state, self._state.timing
        wait = Usec(wait + state.entropy.below(timing.stream_loss_max))
        is_last = state.avoids_leading or state.tier.is_child
        return Usec(state.now + wait + (timing.election_min if is_last else 0))

    # Gaining and losing leadership

    def tick(self) -> None:
        """At the deadline, campaign, or delete this node's stale key or the key of a silent leader."""
        if self._act_at is None or self._act_at > self._state.now:
            return
        # Repeat the attempt if it fails, or if its outcome is not seen.
        self._act_at = Usec(self._state.now + self._state.timing.election_min)
        if self._holder is not None and self._holder.node == self._state.name:
            self._leave(self._try_again)
        elif not self._state.tier.may_lead:
            return
        elif self._holder is None:
            self._state.ask(GRANT, grant(LEASE_SEC), self._campaign)
        else:
            # Retry soon: etcd drops the request if it has lost its own leader and not noticed yet.
            self._act_at = Usec(self._state.now + RETRY_USEC)
            keys, me = self._state.keys, self._state.name.encode()
            is_silent = is_written_at(keys.leader, self._modified)
            request = txn(put(keys.successor, me), delete(keys.leader), when=(is_silent,))
            self._state.ask(TXN, request, self._back_off)

    def _back_off(self, response: Response | RequestFailure) -> None:
        """Wait longer after a refusal, which also lets the leader write first when etcd works again."""
        if isinstance(response, RequestFailure) and response.is_refusal and self._act_at is not None:
            self._act_at = max(self._act_at, Usec(self._state.now + self._state.timing.election_min))

    def _campaign(self, response: Response | RequestFailure) -> None:
        """Create the leader key unless it exists. The winner is known only when the key is read back."""
        state = self._state
        if isinstance(response, RequestFailure) and response.is_full:
            state.ask(TXN, txn(delete(state.keys.promise)), lambda _: None)
        if isinstance(response, RequestFailure) or not response.lease:
            return self._try_again(response)
        if self._holder is not None:
            return None
        self._lease, self._written_at = response.lease, state.now
        self._me = Holder(node=state.name, life=state.entropy.below(_LIFE_LIMIT))
        keys = state.keys
        # The value tells this node whether the promise existed, even if the response is lost.
        claim = txn(
            put(keys.leader, encode_value(_without_promise(self._me)), lease=self._lease),
            when=(is_created_at(keys.promise, 0),),
            otherwise=(put(keys.leader, encode_value(self._me), lease=self._lease),),
        )
        is_vacant = is_created_at(keys.leader, 0)
        request = txn(nested(claim), put(keys.marks), put(keys.promise), when=(is_vacant,))
        return state.ask(TXN, request, self._try_again)

    def _try_again(self, response: Response | RequestFailure) -> None:
        """Retry soon after a failure, unless there is a leader by now, which the retry would depose."""
        if isinstance(response, RequestFailure) and self.leader is None:
            self._act_at = Usec(self._state.now + RETRY_USEC)
            self._back_off(response)

    def _leave(self, then: Then, *final_writes: Json) -> None:
        leader = self._state.keys.leader
        request = txn(*final_writes, delete(leader), when=(is_created_at(leader, self.created),))
        self._state.ask(TXN, request, then)

    def resign(self) -> None:
        """Step down. The key is deleted as soon as etcd is reachable, or expires with its lease."""
        self.is_leading, self._me = False, None
        self._act_at = self._state.now

    def transfer(self, to: NodeName) -> None:
        """Transfer leadership: delete the leader key, and name ``to`` as the successor."""
        state = self._state
        if not self.is_leading or to == state.name:
            reason = f"'{to}' is the leader" if self.is_leading else "this node is not the leader"
            state.effects.append(TransferRejected(to=to, reason=reason))
            return

        def answered(response: Response | RequestFailure) -> None:
            if isinstance(response, RequestFailure):
                state.effects.append(TransferRejected(to=to, reason=response.reason))

        self._leave(answered, put(state.keys.successor, to.encode()))

    # Keeping leadership

    @property
    def mark(self) -> tuple[Json, ...]:
        """The writes that a leader must make before it may confirm more requests; empty if none is due."""
        state = self._state
        if not self.is_leading or self._me is None or state.now - self._written_at < MARK_USEC:
            return ()
        keys = state.keys
        return put_again(keys.leader, encode_value(self._me)), put(keys.marks), put(keys.promise)

    @property
    def mark_when_full(self) -> tuple[Json, ...]:
        """What takes the place of ``mark`` in a full etcd; empty if none is due, or nothing may."""
        state = self._state
        return (delete(state.keys.promise),) if self.mark and state.level >= PROMISE_LEVEL else ()

    def marked(self, began_at: Usec) -> None:
        """Record that the leader key was rewritten, and renew its etcd lease."""
        self._written_at = max(self._written_at, began_at)
        self._state.ask(KEEP_ALIVE, keep_alive(self._lease), lambda _: None)


def _without_promise(me: Holder) -> Holder:
    """Return the value that a candidacy writes if it does not find the key ``promise``."""
    return replace(me, life=me.life + 1)
