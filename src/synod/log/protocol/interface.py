# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a node asks of whoever orders its log; it does not know which engine that is (architecture, 2).

An engine is a state machine without I/O: it takes the events and returns the effects of this package. Raft
is one; another may leave the order, and the members of the log, to a service.
"""

from typing import Protocol

from synod.base.ids import Index, NodeName, Term
from synod.base.usec import Usec
from synod.log.protocol.effects import Effect, Role
from synod.log.protocol.events import Event
from synod.log.protocol.timing import Timing


class LogCore(Protocol):
    """One node's view of the one order."""

    is_reluctant: bool
    """Whether this node lets the others lead: it does so only when nobody else can."""

    @property
    def timing(self) -> Timing:
        """How long this node waits for what."""

    @property
    def is_founded(self) -> bool:
        """Whether this node founded the log, or has received a part of it."""

    @property
    def role(self) -> Role:
        """Role now."""

    @property
    def term(self) -> Term:
        """Grows with every change of leader; never decreases."""

    @property
    def leader(self) -> NodeName | None:
        """Leader of the present term, as far as known."""

    @property
    def vacancy(self) -> Usec:
        """How long a lost leader may remain the leader, where an external service tracks leadership."""

    @property
    def commit_index(self) -> Index:
        """Everything up to here was emitted."""

    @property
    def last_index(self) -> Index:
        """Newest entry that this node holds, committed or not."""

    @property
    def voters(self) -> tuple[NodeName, ...]:
        """Nodes whose majority decides; nobody where others decide."""

    @property
    def learners(self) -> tuple[NodeName, ...]:
        """Nodes that receive the log and do not vote."""

    @property
    def electors(self) -> tuple[NodeName, ...]:
        """Whose word counts at this moment: see Raft."""

    @property
    def partner(self) -> NodeName | None:
        """The other one of two voters, without which this node may go on once it is proved to be off."""

    @property
    def quorate(self) -> bool:
        """Whether a majority answered a leader lately, as far as known here."""

    @property
    def deadline(self) -> Usec | None:
        """Earliest time at which step() wants a Tick, or None for never."""

    def match_index(self, peer: NodeName) -> Index | None:
        """Return how far a peer is known to have the log at hand; None if this node does not know."""

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        """Digest one event at time ``now``, which never decreases."""
