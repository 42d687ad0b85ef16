# SPDX-License-Identifier: LGPL-2.1-or-later
"""The node lease: the time for which a node is sure that no other node takes over its exclusive units.

Each node is the *holder* of a single lease, which covers all its grants. The rules are in docs/safety.md,
section 3.

Holder. Each node regularly sends a LeaseRequest to the leader. The leader replies only after a *confirmation
round* that began after the request arrived: a majority confirms that it is still the leader (Raft's
ReadIndex). The holder counts the age of its lease from the time at which it *sent* the request. So network
delays can only make the lease look older, and clocks need not agree: they only have to run at nearly the
same rate.

With the shortest lease, of 5 s, these things happen at these ages:

- 0.5 s: the holder sends its next request.
- 2 s (``stop_at``, the *stop age*): the lease is no longer *fresh*. context/lease_state.py lists the units
  that have to stop.
- 4.06 s (``kill_at``, the *kill age*): forced_stop.py kills the units that have not stopped.
- 4.75 s (``lease`` minus ``spare``): the watchdog resets the machine, if it is still armed.
- 5.55 s (``takeover``), by the leader's clock: the leader may declare a node with a watchdog *fenced*, so
  that other nodes get its grants.

With the default lease, of 11 s, the last four ages are 5.6 s, 9.46 s, 10.75 s and 11.61 s.

Leader. The leader counts a node's lease from its last reply to that node. The holder counts from an earlier
time, so the lease expires for the holder first. A new leader has sent no replies yet. It counts every lease
from the last time at which a majority can have confirmed an earlier leader, which the log supplies as
``confirmed_at``. No earlier leader can have renewed a lease for a request that was sent after that time.

The log records the length of each node's lease (LeaseSec=). An entry that lengthens a lease also changes
``NodeRow.since``. The log then refuses a ``Fenced`` entry that relies on the expiry of the shorter lease.
The same holds for the timeout of a hardware watchdog.

A confirmation round costs a message to every node and back. To let all leases share one round, each reply
directs the holder to send its next request just before the leader renews its own lease. That can only make
the holder send the request earlier, never later.

While a full etcd prevents an election, each node that reads etcd confirms its own requests and those of its
children. The log then ensures that ``confirmed_at`` of the next leader is later (log/etcd/election.py).

A child sends its requests to its parent (tiers/lease_batches.py), and only while it needs a lease
(lease_need.py).
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, sooner
from synod.engine.context.view import NodeView
from synod.engine.protocol.messages import LeaseReply, LeaseRequest
from synod.model.commands import NodeState
from synod.model.rows import LEASE_USEC, NodeRow

UNANSWERED_MAX: Final = 16
"""Number of unanswered requests that are remembered. A reply to an older request is ignored."""
AHEAD_USEC: Final = Usec(10 * USEC_PER_MSEC)
"""How long before the leader's own renewal the other nodes renew; allows for a round trip and a late timer.

A request waits for the leader's renewal for at most twice this time; otherwise it gets a round of its own.
"""

RENEW_USEC: Final = Usec(500 * USEC_PER_MSEC)
SPARE_USEC: Final = Usec(250 * USEC_PER_MSEC)
RESET_USEC: Final = Usec(500 * USEC_PER_MSEC)

STOP_AGE_USEC: Final = Usec(2 * USEC_PER_SEC)
ETCD_STOP_AGE_USEC: Final = Usec(3500 * USEC_PER_MSEC)
"""The stop age of the shortest lease if etcd keeps the log, whose leader may have to be replaced first."""
STOP_AGE_PERCENT: Final = 60
"""The share of a lease's extra length by which the stops begin later. The rest is for their stop jobs."""
GRACE_PERMILLE: Final = 375
"""The share of a lease's extra length by which a fence device is used later: 2.25 s by default."""
HANG_USEC_MIN: Final = Usec(3 * USEC_PER_SEC)
"""A shorter WatchdogSec= would restart an agent after a pause of 2 s, or under heavy load."""
HANG_USEC_MAX: Final = Usec(10 * USEC_PER_SEC)
"""WatchdogSec= of synod.service."""
PING_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""The interval between the agent's own pings. PID 1 counts up to that much of a pause before it began."""
RESTART_USEC: Final = Usec(2500 * USEC_PER_MSEC)
"""The time for the restart of an agent, with the age of the lease before it and the first renewal after it.
"""
HARDWARE_TIMEOUTS: Final = 2
"""The number of its timeouts within which a hardware watchdog resets a hung machine.

Its clock is imprecise, and Intel's TCO timer may reset only at its second expiry. Pacemaker applies the same
factor to sbd's timeout.
"""


def hardware_wait(node: NodeRow) -> Usec:
    """Return for how long after the expiry of its lease a node's kernel may still hang, and then continue.

    PID 1 pings the hardware watchdog regardless of the lease, and the kernel may hang just before the lease
    ends. So the two times add up (docs/safety.md, 3.12).
    """
    return Usec(HARDWARE_TIMEOUTS * node.hardware_watchdog_usec)


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseTiming:
    """The length of a lease, and the times that follow from it. Times are in microseconds.

    The log records each node's length, so all nodes compute the same times for that node.
    """

    lease: Usec = LEASE_USEC
    """The length of the lease. At this age the watchdog has fired."""
    asked: Usec = LEASE_USEC
    """The length that this node requests when it registers (LeaseSec=)."""
    renew: Usec = RENEW_USEC
    """The interval between two requests. The shortest lease reaches the stop age after four intervals."""
    spare: Usec = SPARE_USEC
    """How long before the lease's expiry the watchdog is set to fire: its process may be scheduled late."""
    stop_at_min: Usec = STOP_AGE_USEC
    """The stop age of the shortest lease."""
    drift_percent: int = 1
    """The largest difference between the rates of two nodes' clocks."""
    reset: Usec = RESET_USEC
    """The time from the watchdog's firing to the end of the node's last process. Measured: 0.1 s."""

    def of(self, node: NodeRow | None) -> "LeaseTiming":
        """Return the timing of a node, for which the log may record a longer lease."""
        if node is None or node.lease_usec <= self.lease:
            return self
        return _with_lease(self, Usec(node.lease_usec))

    @property
    def stop_at(self) -> Usec:
        """The age at which exclusive units begin to stop."""
        return Usec(self.stop_at_min + self._extra * STOP_AGE_PERCENT // 100)

    @property
    def kill_at(self) -> Usec:
        """The age at which the units that are left are killed. A quarter of their time to stop remains."""
        reset_at = self.lease - self.spare
        return Usec(reset_at - (reset_at - self.stop_at) // 4)

    @property
    def _extra(self) -> int:
        return max(self.lease - LEASE_USEC, 0)

    def grace(self, *, awaits_lease: bool) -> Usec:
        """Return by how much the failure detector waits longer for this node than with the shortest lease.

        The wait delays a takeover by fence device. It does not delay a takeover that ``awaits_lease``,
        so such a node is declared lost only shortly before it stops its units.
        """
        return Usec(self._extra * (STOP_AGE_PERCENT * 10 if awaits_lease else GRACE_PERMILLE) // 1000)

    @property
    def restarts_hung_agent(self) -> bool:
        """Whether the lease is long enough that PID 1 can replace a hung agent before it ends."""
        return self.lease >= HANG_USEC_MIN + RESTART_USEC

    @property
    def hang(self) -> Usec:
        """The time after which PID 1 restarts a hung agent. It grows with the pause that peers tolerate."""
        if not self.restarts_hung_agent:
            return HANG_USEC_MAX
        return Usec(min(max(self.grace(awaits_lease=False) * 4 // 3, HANG_USEC_MIN), HANG_USEC_MAX))

    @property
    def takeover(self) -> Usec:
        """The age, by another node's clock, at which a node with a watchdog has certainly been reset."""
        return Usec(self.lease * (100 + self.drift_percent) // 100 + self.reset)


@lru_cache(maxsize=64)  # needed in every step, and a cluster has few values of LeaseSec=
def _with_lease(timing: LeaseTiming, lease: Usec) -> LeaseTiming:
    return replace(timing, lease=lease)


class Lease:
    """Renews this node's lease and, while this node is the leader, grants the leases of all nodes."""

    def __init__(
        self,
        view: NodeView,
        timing: LeaseTiming,
        confirm: Callable[[int], None],
        inherited_deadline: Usec | None = None,
        is_leaderless: Callable[[], bool] = lambda: False,
    ) -> None:
        """``confirm`` starts a confirmation round with a token; the result arrives through confirmed().

        ``inherited_deadline`` is the watchdog's deadline that an earlier agent has left, if any.
        ``is_leaderless`` returns whether a round can succeed although no node leads.
        """
        self._view = view
        self._confirm = confirm
        self._is_leaderless = is_leaderless
        self.usual: Final = timing
        """The timing of a node for which the log does not record a longer lease."""
        self._requested: Final = replace(timing, lease=timing.asked)
        self.leader: NodeName | None = None

        # The holder's side
        self._nonce = 0
        self._base: Usec | None = None
        """When the last confirmed request was sent. The age counts from here."""
        self._sent: dict[int, Usec] = {}
        """When each unanswered request was sent, by nonce."""
        self._renew_at: Usec | None = None
        self._is_urgent = False
        self._begun_at: Usec | None = None
        self._inherited_deadline = inherited_deadline
        self.waiting_since: Usec | None = None
        """When the first request since the last renewal was sent; None if there is no such request."""
        self.is_abandoned = False
        """Whether this node has stopped renewing its lease. Only a new agent resumes."""

        # The leader's side
        self._counted_from: Usec | None = None
        """No earlier leader renewed a lease for a request sent after this time. None unless leading."""
        self._replied_at: dict[NodeName, Usec] = {}
        """When this leader last replied to each node."""
        self._queued: list[tuple[NodeName, LeaseRequest]] = []
        """The requests, each with its sender, that wait for the next confirmation round."""
        self._confirming: list[tuple[NodeName, LeaseRequest]] = []
        """The requests of the current round."""
        self._token = 0
        self._round_began_at = Usec(0)
        self.last_round_at = Usec(0)
        """When the latest successful confirmation round began."""

    @property
    def timing(self) -> LeaseTiming:
        """This node's timing: the requested length, limited to the length that the log records.

        A length that the log records for another incarnation does not apply.
        """
        row = self._view.state.nodes.get(self._view.me)
        if row is None or row.boot != self._view.boot:
            return self.usual
        return self._requested if self._requested.lease <= row.lease_usec else self.usual.of(row)

    @property
    def deadline(self) -> Usec | None:
        """When the next request is sent or the lease reaches the stop age, whichever is first."""
        if (stop := self._stops_begin_at) is not None and stop > self._view.now:
            return sooner(self._renew_at, stop)
        return self._renew_at

    @property
    def _stops_begin_at(self) -> Usec | None:
        """When the lease reaches the stop age; None before begin().

        Before the first renewal, the age follows from the inherited deadline. Stops then begin no earlier
        than ``stop_at_min`` after begin(), so that the agent can reach the leader, but at the kill age at
        the latest.
        """
        timing = self.timing
        if self._base is not None:
            return Usec(self._base + timing.stop_at)
        if self._begun_at is None:
            return None
        latest = self._begun_at + timing.stop_at
        if self._inherited_deadline is None:
            return Usec(latest)
        renewed_at = self._inherited_deadline - (timing.lease - timing.spare)
        wanted = max(renewed_at + timing.stop_at, self._begun_at + timing.stop_at_min)
        return Usec(min(wanted, renewed_at + timing.kill_at, latest))

    @property
    def asked(self) -> int:
        """The number of renewal requests so far."""
        return self._nonce

    @property
    def age(self) -> Usec | None:
        """The time since the last confirmed request was sent; None before the first renewal."""
        return self.age_at(self._view.now)

    def age_at(self, moment: Usec) -> Usec | None:
        """Return the age that the lease has at ``moment`` unless it is renewed."""
        return None if self._base is None else Usec(moment - self._base)

    @property
    def is_fresh(self) -> bool:
        """Whether the lease has been renewed, and is younger than the stop age."""
        return self._base is not None and self._view.now - self._base < self.timing.stop_at

    @property
    def is_expiring(self) -> bool:
        """Whether the stop age is reached. A new agent's lease is neither fresh nor expiring at first."""
        stop = self._stops_begin_at
        return stop is not None and stop <= self._view.now

    @property
    def watchdog_deadline(self) -> Usec:
        """When the watchdog must fire unless the lease is renewed again. A late reply does not move it."""
        return Usec((self._base if self._base is not None else 0) + self.timing.lease - self.timing.spare)

    # The holder's side

    def begin(self) -> None:
        """Begin to renew the lease, unless that has begun."""
        if self._begun_at is None:
            self._begun_at = self._view.now
            self._renew_at = None if self.is_abandoned else self._view.now
            self._is_urgent = self._view.is_child  # a start may be waiting

    def suspend(self) -> None:
        """Give the lease up until the next begin(). No exclusive unit may be running."""
        self._begun_at = self._renew_at = self._base = self._inherited_deadline = self.waiting_since = None
        self._sent.clear()

    @property
    def is_suspended(self) -> bool:
        """Whether this node is a child that needs no lease."""
        return self._begun_at is None and self._view.is_child and self._view.is_member

    def renew_now(self) -> None:
        """Send the next request immediately, and do not let it wait for a shared confirmation round."""
        if self._renew_at is not None:
            self._renew_at, self._is_urgent = self._view.now, True

    def abandon(self) -> None:
        """Stop renewing: this node cannot follow the log (docs/safety.md, 3.6), or must fence itself."""
        self.is_abandoned, self._renew_at, self.waiting_since = True, None, None

    def leader_changed(self, leader: NodeName | None, *, is_leading: bool, confirmed_at: Usec) -> None:
        """Record the current leader, and renew immediately if the leader has changed.

        No earlier leader was confirmed by a majority after ``confirmed_at``.
        """
        if is_leading and self._counted_from is None:
            self._counted_from = confirmed_at
            self._replied_at = {}
            self._confirming = []  # a round from before the election does not confirm this leader
        elif not is_leading:
            self._counted_from = None
            self._queued, self._confirming = [], []
        if leader is not None and leader != self.leader:
            self.renew_now()
        self.leader = leader

    def tick(self) -> None:
        """Send a renewal request if it is due."""
        if self._renew_at is not None and self._renew_at <= self._view.now:
            # The leader renews slightly early. The messages of its confirmation round then also serve as the
            # log's next heartbeat.
            ahead = AHEAD_USEC if self._counted_from is not None else 0
            self._renew_at = Usec(self._view.now + self.usual.renew - ahead)
            self._send_request()
            self._is_urgent = False

    def _send_request(self) -> None:
        self._nonce += 1
        self._sent[self._nonce] = self._view.now
        self.waiting_since = sooner(self.waiting_since, self._view.now)
        while len(self._sent) > UNANSWERED_MAX:
            del self._sent[next(iter(self._sent))]
        if self.answers_requests:
            self.receive_request(self._view.me, LeaseRequest(nonce=self._nonce))
            self._start_round()  # other nodes wait for it, even if this node's request is refused
        elif (peer := self._view.parent or self.leader) is not None:
            self._view.outbox.send(peer, LeaseRequest(nonce=self._nonce, can_wait=not self._is_urgent))

    def receive_reply(self, message: LeaseReply) -> None:
        """Handle the leader's reply, which renews the lease unless a later request has done so."""
        sent = self._sent.pop(message.nonce, None)
        if sent is None or self.is_abandoned:
            return
        if self._base is not None and sent <= self._base:
            return
        self._base = sent
        self.waiting_since = None
        if message.again_usec > 0:
            self._renew_at = sooner(self._renew_at, Usec(self._view.now + message.again_usec))

    # The leader's side

    @property
    def answers_requests(self) -> bool:
        """Whether this node runs confirmation rounds: it leads, or no node can be elected."""
        return self._counted_from is not None or self._is_leaderless()

    def receive_request(self, peer: NodeName, message: LeaseRequest) -> None:
        """Queue a request for the next confirmation round. A lost or fenced node gets no reply."""
        if not self.answers_requests or not self._renewable(peer, message):
            return
        self._queued.append((peer, message))
        is_soon = self._renew_at is not None and self._renew_at <= self._view.now + 2 * AHEAD_USEC
        if not (message.can_wait and is_soon):
            self._start_round()

    def _renewable(self, peer: NodeName, message: LeaseRequest) -> list[NodeName]:
        """List the nodes for which a request asks, and which are neither lost nor fenced."""
        nodes, ended = self._view.state.nodes, (NodeState.LOST, NodeState.FENCED)
        return [
            name for name in message.children or (peer,) if name in nodes and nodes[name].state not in ended
        ]

    def forget(self, peer: NodeName) -> None:
        """Drop the requests of a peer whose stream has ended: its next agent may use the same nonces."""
        self._queued = [request for request in self._queued if request[0] != peer]
        self._confirming = [request for request in self._confirming if request[0] != peer]

    def registered(self, node: NodeName) -> None:
        """Treat a node's registration as a renewal, so that the node has time to send its first request."""
        if node == self._view.me:
            self.waiting_since = None  # the requests of a lost node were ignored
        if self._counted_from is not None:
            self._replied_at[node] = self._view.now

    def _start_round(self) -> None:
        if self._queued and not self._confirming:
            self._confirming, self._queued = self._queued, []
            self._token, self._round_began_at = self._token + 1, self._view.now
            self._confirm(self._token)

    def confirmed(self, token: int, *, is_leading: bool) -> list[int]:
        """End a confirmation round and, if it succeeded, reply to the requests that preceded it.

        Returns the nonces of this node's own requests. The caller handles them as replies. ``is_leading``
        is also true if the round has found the log leaderless.
        """
        if token != self._token:
            return []
        waiting, self._confirming = self._confirming, []
        self.last_round_at = self._round_began_at if is_leading else self.last_round_at
        own: list[int] = []
        again = max(self._renew_at - AHEAD_USEC - self._view.now, 0) if self._renew_at is not None else 0
        for peer, request in waiting if is_leading else []:
            renewed = self._renewable(peer, request)
            self._replied_at |= dict.fromkeys(renewed, self._view.now)
            if renewed and peer == self._view.me:
                own.append(request.nonce)
            elif renewed:
                children = tuple(renewed) if request.children else ()
                self._view.outbox.send(
                    peer, LeaseReply(nonce=request.nonce, again_usec=again, children=children)
                )
        self._start_round()
        return own

    def has_expired(self, node: NodeName) -> bool:
        """Whether a node's lease has certainly expired, so that its watchdog has fired if it was armed."""
        end = self.expires_at(node)
        return end is not None and end <= self._view.now

    def renewed_at(self, node: NodeName) -> Usec | None:
        """Return the latest time from which a node may count its lease; None unless this node leads."""
        return None if self._counted_from is None else self._replied_at.get(node, self._counted_from)

    def expires_at(self, node: NodeName) -> Usec | None:
        """Return when a node's lease has certainly expired; None unless this node is the leader."""
        if (renewed_at := self.renewed_at(node)) is None:
            return None
        return Usec(renewed_at + self.usual.of(self._view.state.nodes.get(node)).takeover)

    def proved_at(self, node: NodeRow) -> Usec | None:
        """Return when the expiry of a node's lease becomes a proof; None unless this node is the leader."""
        end = self.expires_at(node.name)
        has_booted_again = node.newcomer == node.hardware
        return end if end is None or has_booted_again else Usec(end + hardware_wait(node))
