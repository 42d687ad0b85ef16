# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node's log in a cluster with two tiers: its backend, and the relay to its parent or its children.

Invariants:

1. A child stores only entries that its parent has committed, without a gap and in order.
2. A child counts towards no commit and no election, so it cannot delay either.
3. A node with neither a parent nor children behaves exactly as its backend, unless writes stall (stall.py).
"""

from collections.abc import Callable
from typing import Final

from synod.base.ids import Index, NodeName, Term
from synod.base.usec import Usec, sooner
from synod.log.protocol.effects import Effect, QuorumLost, QuorumRegained, Role, RoleChanged, WritesStalled
from synod.log.protocol.events import Event, PeerLost, Propose, ReadIndexRequest, Receive, SetParent, Several
from synod.log.protocol.interface import Backend
from synod.log.protocol.messages import Follow, LogStatus, is_sensible
from synod.log.protocol.timing import Timing
from synod.log.relay.child import Child
from synod.log.relay.parent import Parent
from synod.log.relay.stall import WriteStall


class RelayedLog:
    """Implements LogCore, which describes the properties. The host passes every event in order."""

    def __init__(self, backend: Backend, nonce: int, is_connected: Callable[[NodeName], bool]) -> None:
        """``nonce`` differs between the runs of a node. ``is_connected`` is also true for this node."""
        self.backend: Final = backend
        self._is_connected = is_connected
        self._child: Final = Child(backend, nonce)
        self._stall: Final = WriteStall(backend)
        self._parent: Final = Parent(backend, self._stall, lambda: self.reaches_leader)
        self._was_child = False

    @property
    def reaches_leader(self) -> bool:
        """Whether a proposal would get a result: this node has a parent, or reaches any known leader."""
        leader = self.backend.leader
        return self._child.parent is not None or leader is None or self._is_connected(leader)

    @property
    def waiting_since(self) -> Usec | None:
        """When the oldest proposal without a result was sent to the parent; None if there is none."""
        return self._child.waiting_since

    @property
    def has_unstored(self) -> bool:
        """Whether the parent has sent entries that this node has not stored, because of its own disk."""
        return self._child.has_unstored

    @property
    def _status(self) -> LogStatus | None:
        status = self._child.status
        return None if status is None or self.backend.role is Role.LEADER else status

    @property
    def leader(self) -> NodeName | None:
        """The leader, on a child according to its parent."""
        status = self._status
        return self.backend.leader if status is None else status.leader

    @property
    def quorate(self) -> bool:
        """Whether there is a quorum that takes writes, on a child according to its parent."""
        status = self._status
        return self.backend.quorate and not self._stall.is_stalled if status is None else status.is_quorate

    @property
    def obstacle(self) -> str:
        """What keeps the log from taking writes, on a child according to its parent; empty if unknown."""
        status = self._status
        return self._stall.obstacle if status is None else status.obstacle

    @property
    def deadline(self) -> Usec | None:
        """The earliest time at which step() needs a Tick, or None if it needs none."""
        first = sooner(self.backend.deadline, self._parent.deadline)
        return sooner(first, self._child.deadline) if self._was_child else first

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        """Handle an event at time ``now``, which must never decrease, and return the effects."""
        if not isinstance(event, Several):
            return self._step(event, now)
        # The backend gets each run of its own events as one, and the relay gets its events one by one.
        effects: list[Effect] = []
        run: list[Event] = []
        for one in event.events:
            if not self._may_relay(one):
                run.append(one)
                continue
            if run:
                effects += self._step(Several(events=tuple(run)), now)
                run.clear()
            effects += self._step(one, now)
        return (*effects, *self._step(Several(events=tuple(run)), now)) if run else tuple(effects)

    def _may_relay(self, event: Event) -> bool:
        """Whether _relay() may act on an event."""
        if self._child.parent is not None or isinstance(event, SetParent | PeerLost):
            return True
        return isinstance(event, Receive) and (
            event.peer in self._parent.children or isinstance(event.message, Follow)
        )

    def _step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        self._was_child = self._was_child or isinstance(event, SetParent)
        has_new_child = isinstance(event, Receive) and isinstance(event.message, Follow)
        if not self._was_child and not has_new_child and self._parent.is_unused:
            own = self.backend.step(event, now)
            return (*own, *self._stall_effects) if self._stall.update(now) else own
        was_relayed, was_quorate, before = self._status is not None, self.quorate, (self.role, self.leader)
        effects = self._relay(event, now)
        if effects is None:
            effects = list(self.backend.step(event, now))
        effects = self._child.settle(effects, now)
        if self._stall.update(now) and self._status is None:
            effects += self._stall_effects
        if not self._parent.is_unused:
            effects = self._parent.settle(effects, now)
        if was_relayed or self._status is not None:
            effects = self._report_status(effects, before, now, was_quorate=was_quorate)
        return tuple(effects)

    @property
    def _stall_effects(self) -> list[Effect]:
        """The report that a stall has begun or ended. The backend reports the loss of its own quorum."""
        if self._stall.is_stalled:
            return [WritesStalled()]
        return [QuorumRegained()] if self.backend.quorate else []

    def _relay(self, event: Event, now: Usec) -> list[Effect] | None:
        """Handle an event of the relay and return the effects; None if the backend must get the event."""
        parent = self._child.parent
        match event:
            case SetParent():
                effects = self._child.set_parent(event.parent, now)
                return [*self.backend.step(event, now), *effects]
            case Propose() | ReadIndexRequest() if parent is not None and self.role is not Role.LEADER:
                return self._child.ask(parent, event, now)
            case Receive(peer=peer, message=message) if is_sensible(message):
                if peer == parent:
                    return self._child.receive(peer, message)
                return self._parent.receive(peer, message, now)
            case PeerLost(peer=peer):
                self._parent.lost(peer)
        return None

    def _report_status(
        self, effects: list[Effect], before: tuple[Role, NodeName | None], now: Usec, *, was_quorate: bool
    ) -> list[Effect]:
        """Replace the backend's reports about the leader and the quorum with those of this object."""
        effects = [effect for effect in effects if not isinstance(effect, QuorumLost | QuorumRegained)]
        if self.role is not Role.LEADER:
            effects = [effect for effect in effects if not isinstance(effect, RoleChanged)]
            if before != (self.role, self.leader):
                changed = RoleChanged(role=self.role, term=self.term, leader=self.leader, confirmed_at=now)
                effects.append(changed)
        if self.quorate != was_quorate:
            effects.append(QuorumRegained() if self.quorate else QuorumLost())
        return effects

    # The backend's own values

    @property
    def avoids_leading(self) -> bool:
        """Whether this node lets other nodes campaign first."""
        return self.backend.avoids_leading

    @avoids_leading.setter
    def avoids_leading(self, value: bool) -> None:
        self.backend.avoids_leading = value

    def match_index(self, peer: NodeName) -> Index | None:
        """Return the index up to which a member of the log is known to have it, or None."""
        return self.backend.match_index(peer)

    @property
    def timing(self) -> Timing:
        """The timeouts of this node."""
        return self.backend.timing

    @property
    def is_founded(self) -> bool:
        """Whether this node founded the log, or has received a part of it."""
        return self.backend.is_founded

    @property
    def is_external(self) -> bool:
        """Whether an external service keeps the log."""
        return self.backend.is_external

    @property
    def role(self) -> Role:
        """The current role."""
        return self.backend.role

    @property
    def term(self) -> Term:
        """The current term."""
        return self.backend.term

    @property
    def vacancy(self) -> Usec:
        """How long a lost leader may remain the leader."""
        return self.backend.vacancy

    @property
    def commit_index(self) -> Index:
        """The index up to which entries have been delivered to the host."""
        return self.backend.commit_index

    @property
    def last_index(self) -> Index:
        """The index of this node's newest entry, committed or not."""
        return self.backend.last_index

    @property
    def voters(self) -> tuple[NodeName, ...]:
        """The voters. Empty if an external service keeps the log."""
        return self.backend.voters

    @property
    def learners(self) -> tuple[NodeName, ...]:
        """The members of the log that do not vote. Children are no members."""
        return self.backend.learners

    @property
    def electors(self) -> tuple[NodeName, ...]:
        """The nodes whose votes currently count."""
        return self.backend.electors

    @property
    def voter_index(self) -> Index:
        """The index of the newest configuration, committed or not, in which this node votes; 0 if none."""
        return self.backend.voter_index

    @property
    def partner(self) -> NodeName | None:
        """The other of two voters, if proof that it is off would let this node continue alone."""
        return self.backend.partner
