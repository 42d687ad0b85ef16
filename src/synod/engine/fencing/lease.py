# SPDX-License-Identifier: LGPL-2.1-or-later
"""The lease: until when this node may be sure that nobody takes over its exclusive units (safety section 3).

A lease is an age. It is counted from the moment this node *sent* a request that a majority has confirmed
since: the leader makes sure that it still leads after the request has come, and only then answers. So the
age is never too small, whatever the network delays; clocks only have to run at nearly the same speed.

The leader's side: a node's lease can be no younger than the leader's last answer to it. A new leader takes
every lease for renewed when one of its voters last confirmed another leader: no predecessor was confirmed by
a majority after that, so no later request renewed a lease.

How long a node's lease is, the log says (LeaseSec=). An entry that makes it longer is a word on the node's
state, and so voids every proof that was reckoned with the shorter one.

A confirmation is a message to every node and back. So that all leases share one, each answer says when to
ask next: just before the leader renews its own. No node asks later for that than it would have.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, Usec, sooner
from synod.engine.context.view import NodeView
from synod.engine.protocol.messages import LeaseReply, LeaseRequest
from synod.model.commands import NodeState
from synod.model.rows import LEASE_USEC, NodeRow

OPEN_MAX: Final = 16
"""Requests whose answers are awaited; older ones could not renew a usual lease any more."""
AHEAD_USEC: Final = Usec(10 * USEC_PER_MSEC)
"""How long before the leader's own renewal the others ask: a round trip and a late timer. A request waits
for that renewal twice as long at the most; any other gets a confirmation at once.
"""

RENEW_USEC: Final = Usec(500 * USEC_PER_MSEC)
SPARE_USEC: Final = Usec(250 * USEC_PER_MSEC)
RESET_USEC: Final = Usec(500 * USEC_PER_MSEC)


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseTiming:
    """How long a lease lasts, and what happens when in it."""

    lease: Usec = LEASE_USEC
    """At this age the fuse has reset the node."""
    asked: Usec = LEASE_USEC
    """What this node asks the log for (LeaseSec=)."""
    renew: Usec = RENEW_USEC
    """Between two requests: three may be lost before anything stops."""
    spare: Usec = SPARE_USEC
    """By how much the fuse is set to end before the lease: PID 1 counts from when it reads a feed."""
    stop_percent: int = 40
    """At this share of the lease the orderly stop begins: the rest is for the stop jobs."""
    drift_percent: int = 1
    """By how much clocks may differ in speed."""
    reset: Usec = RESET_USEC
    """From the fuse's end to that of the node's last process; measured: 0.1 s."""

    def of(self, node: NodeRow | None) -> "LeaseTiming":
        """Return that of a node, whose lease may be a longer one."""
        if node is None or node.lease_usec <= self.lease:
            return self
        return replace(self, lease=Usec(node.lease_usec))

    @property
    def stop_at(self) -> Usec:
        """Age at which exclusive units begin to stop."""
        return Usec(self.lease * self.stop_percent // 100)

    @property
    def takeover(self) -> Usec:
        """Age, by another node's clock, at which a node with a fuse is certainly gone."""
        return Usec(self.lease * (100 + self.drift_percent) // 100 + self.reset)


class Lease:
    """This node's lease, and while it leads, those that it has answered for."""

    def __init__(self, view: NodeView, timing: LeaseTiming, confirm: Callable[[int], None]) -> None:
        self._view = view
        self._confirm = confirm
        self.usual: Final = timing
        self._asked_for: Final = replace(timing, lease=timing.asked)
        self.leader: NodeName | None = None
        self._nonce = 0
        self._base: Usec | None = None
        self._sent: dict[int, Usec] = {}
        self._renew_at: Usec | None = None
        self._is_hurried = False
        self._begun_at: Usec | None = None
        self._counted_from: Usec | None = None
        """While this node leads: no lease was renewed by an earlier leader for a later request."""
        self._answered: dict[NodeName, Usec] = {}
        self._asking: list[tuple[NodeName, int]] = []
        self._confirming: list[tuple[NodeName, int]] = []
        self._token = 0
        self._confirming_since = Usec(0)
        self.led_at = Usec(0)
        """When this node last asked whether it leads, of the questions that a majority has said yes to."""
        self.is_void = False
        """Whether this node renews its lease no more, until its agent or the machine starts anew."""

    @property
    def timing(self) -> LeaseTiming:
        """That of this node: what it asks for, as far as the log has that of this incarnation."""
        row = self._view.state.nodes.get(self._view.me)
        if row is None or row.boot != self._view.boot:
            return self.usual
        return self._asked_for if self._asked_for.lease <= row.lease_usec else self.usual.of(row)

    @property
    def fused(self) -> Usec | None:
        """How long this node's lease is, if a fuse ends with it whenever exclusive units run here."""
        row = self._view.state.nodes.get(self._view.me)
        return self.timing.lease if row is not None and row.has_watchdog else None

    @property
    def deadline(self) -> Usec | None:
        """When to renew, or when the lease passes one of its marks."""
        since = self._base if self._base is not None else self._begun_at
        if since is not None and (stop := since + self.timing.stop_at) > self._view.now:
            return sooner(self._renew_at, Usec(stop))
        return self._renew_at

    @property
    def asked(self) -> int:
        """How often this node has asked for a renewal."""
        return self._nonce

    @property
    def age(self) -> Usec | None:
        """How long ago the last confirmed request was sent; None: there never was one."""
        return self.age_at(self._view.now)

    def age_at(self, moment: Usec) -> Usec | None:
        """Return the age at some later moment, without a renewal."""
        return None if self._base is None else Usec(moment - self._base)

    @property
    def is_fresh(self) -> bool:
        """Whether exclusive units may start and go on."""
        return self._base is not None and self._view.now - self._base < self.timing.stop_at

    @property
    def is_running_out(self) -> bool:
        """Whether exclusive units have to stop; a new agent gets the same time for its first answer."""
        since = self._base if self._base is not None else self._begun_at
        return since is not None and self._view.now - since >= self.timing.stop_at

    @property
    def fed_until(self) -> Usec:
        """Until when the last renewal lets the fuse burn, however late it was answered or is passed on."""
        return Usec((self._base if self._base is not None else 0) + self.timing.lease - self.timing.spare)

    def was_asked_for(self, since: Usec) -> bool:
        """Whether the lease counts from this moment or a later one."""
        return self._base is not None and self._base >= since

    # This node's lease

    def begin(self) -> None:
        """Renew from now on: the node is a member."""
        if self._begun_at is None:
            self._begun_at = self._renew_at = self._view.now

    def hurry(self) -> None:
        """Renew at once."""
        if self._renew_at is not None:
            self._renew_at, self._is_hurried = self._view.now, True

    def forgo(self) -> None:
        """Renew no more: this node cannot learn what is decided (safety rule 3.6), or is to be reset."""
        self.is_void, self._renew_at = True, None

    def lead(self, leader: NodeName | None, *, is_leading: bool, confirmed_at: Usec) -> None:
        """Note who leads, and since when no earlier leader was confirmed; a new leader is asked at once."""
        if is_leading and self._counted_from is None:
            self._counted_from = confirmed_at
            self._answered = {}
        elif not is_leading:
            self._counted_from = None
            self._asking, self._confirming = [], []
        if leader is not None and leader != self.leader:
            self.hurry()
        self.leader = leader

    def tick(self) -> None:
        """Ask for a renewal when it is time."""
        if self._renew_at is not None and self._renew_at <= self._view.now:
            # A leader sets the pace; its confirmation takes the place of the heartbeat that is about due.
            lead = AHEAD_USEC if self._counted_from is not None else 0
            self._renew_at = Usec(self._view.now + self.usual.renew - lead)
            self._ask()
            self._is_hurried = False

    def _ask(self) -> None:
        self._nonce += 1
        self._sent[self._nonce] = self._view.now
        while len(self._sent) > OPEN_MAX:
            del self._sent[next(iter(self._sent))]
        if self._counted_from is not None:
            self.hear_request(self._view.me, LeaseRequest(nonce=self._nonce))
            self._ask_for_confirmation()  # for those who have waited, also if this node gets no answer
        elif self.leader is not None:
            self._view.outbox.send(
                self.leader, LeaseRequest(nonce=self._nonce, can_wait=not self._is_hurried)
            )

    def hear_reply(self, message: LeaseReply) -> bool:
        """Take an answer; return whether it renewed the lease."""
        sent = self._sent.pop(message.nonce, None)
        if sent is None or self.is_void:
            return False
        if self._base is not None and sent <= self._base:
            return False
        self._base = sent
        if message.again_usec > 0:
            self._renew_at = sooner(self._renew_at, Usec(self._view.now + message.again_usec))
        return True

    # The leases of the others, while this node leads

    def hear_request(self, peer: NodeName, message: LeaseRequest) -> None:
        """Answer a node once it is sure that this one still leads; a lost or fenced one gets no answer."""
        row = self._view.state.nodes.get(peer)
        if self._counted_from is None or row is None or row.state in (NodeState.LOST, NodeState.FENCED):
            return
        self._asking.append((peer, message.nonce))
        is_soon = self._renew_at is not None and self._renew_at <= self._view.now + 2 * AHEAD_USEC
        if not (message.can_wait and is_soon):
            self._ask_for_confirmation()

    def forget(self, peer: NodeName) -> None:
        """Answer no request of a stream that is gone: the peer's next agent counts its own."""
        self._asking = [one for one in self._asking if one[0] != peer]
        self._confirming = [one for one in self._confirming if one[0] != peer]

    def registered(self, node: NodeName) -> None:
        """Give a node that came on line the time for its first request."""
        if self._counted_from is not None:
            self._answered[node] = self._view.now

    def _ask_for_confirmation(self) -> None:
        if self._asking and not self._confirming:
            self._confirming, self._asking = self._asking, []
            self._token, self._confirming_since = self._token + 1, self._view.now
            self._confirm(self._token)

    def confirmed(self, token: int, *, is_leading: bool) -> list[int]:
        """Answer those who asked before it was asked for; return the nonces of this node itself."""
        if token != self._token:
            return []
        waiting, self._confirming = self._confirming, []
        self.led_at = self._confirming_since if is_leading else self.led_at
        own: list[int] = []
        again = max(self._renew_at - AHEAD_USEC - self._view.now, 0) if self._renew_at is not None else 0
        for peer, nonce in waiting if is_leading else []:
            row = self._view.state.nodes.get(peer)
            if row is None or row.state in (NodeState.LOST, NodeState.FENCED):
                continue
            self._answered[peer] = self._view.now
            if peer == self._view.me:
                own.append(nonce)
            else:
                self._view.outbox.send(peer, LeaseReply(nonce=nonce, again_usec=again))
        self._ask_for_confirmation()
        return own

    def is_over(self, node: NodeName) -> bool:
        """Whether a node's lease has certainly run out, and with it its fuse."""
        end = self.ends_at(node)
        return end is not None and end <= self._view.now

    def ends_at(self, node: NodeName) -> Usec | None:
        """Say when a node's lease has certainly run out; None while this node does not lead."""
        if self._counted_from is None:
            return None
        takeover = self.usual.of(self._view.state.nodes.get(node)).takeover
        return Usec(self._answered.get(node, self._counted_from) + takeover)
