# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that a lease begins at its request, and that a current leader granted it (docs/safety.md, 3.1).

The leader has a majority confirm its leadership after a request has arrived. If a new leader was elected
before the request was sent, a majority knows the new term, so no leader of an older term can get that
confirmation.
"""

from typing import Final

from simtest.checks.base import Checker, Machines
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName, Term
from synod.engine.node import Node
from synod.engine.protocol.effects import Effect, Send
from synod.engine.protocol.messages import LeaseReply
from synod.log.protocol.effects import Role
from synod.sim.clock import Clock
from synod.sim.machine.machine import Machine

ASKS_MAX: Final = 64
"""How many lease requests of each agent are remembered. Older requests can no longer be answered."""


class LeaseChecker(Checker):
    """Compares each lease with the times of the lease requests and of the elections."""

    def __init__(self, machines: Machines, clock: Clock) -> None:
        self._machines = machines
        self._clock = clock
        self._asked: dict[NodeName, dict[int, int]] = {}
        """The times of each agent's requests: the node's clock -> the world's clock."""
        self._lives: dict[NodeName, tuple[int, int]] = {}
        self._counts: dict[NodeName, int] = {}
        self._bases: dict[NodeName, int] = {}
        self._elected: dict[Term, int] = {}
        self._leading: dict[NodeName, None] = {}
        """The nodes that were leaders after their last step, or had found a full etcd without a leader."""
        self._led: dict[NodeName, Term] = {}
        """The last term in which each node led."""
        self._granted_by: dict[tuple[NodeName, NodeName], NodeName | None] = {}
        """By sender and receiver, the leader behind the last reply. A child may not know that leader yet."""
        self._confirmed_at: dict[NodeName, int] = {}
        """When a leader last sent a reply that renews each node's lease, directly or through a parent."""

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Record lease requests and elections, and check a renewed lease."""
        agent = machine.agent
        if agent is None:
            return
        lease, name = agent.node.lease, machine.name
        life = (machine.boots, agent.node.view.agent)
        if self._lives.get(name) != life:
            self._lives[name], self._asked[name], self._counts[name] = life, {}, 0
            self._bases.pop(name, None)
        is_leader = self._note_replies(name, agent.node, effects)
        asked = self._asked[name]
        if lease.asked != self._counts[name]:
            self._counts[name] = lease.asked
            asked[machine.clock.now] = self._clock.now
            if len(asked) > ASKS_MAX:
                del asked[next(iter(asked))]
        age = lease.age
        if age is None or age >= lease.timing.lease or machine.clock.now - age == self._bases.get(name):
            return
        base = self._bases[name] = machine.clock.now - age
        if base not in asked:
            raise ViolationError(f"lease: the lease of {name} begins at a time without a request")
        if not is_leader and self._confirmed_at.get(name, -1) < asked[base]:
            raise ViolationError(
                f"lease: no leader has answered the request that renews the lease of {name}"
            )
        sender = agent.node.view.parent or lease.leader
        leader = None if sender is None else self._granted_by.get((sender, name), lease.leader)
        self._check_reply(name, leader, asked[base])

    def _note_replies(self, name: NodeName, node: Node, effects: tuple[Effect, ...]) -> bool:
        """Record the role and the lease replies of a node; return whether it has led during this step."""
        lease, log_core = node.lease, node.log_core
        has_led = name in self._leading
        self._leading.pop(name, None)
        if log_core.role is Role.LEADER:
            self._leading[name] = None
            self._led[name] = log_core.term
            self._elected.setdefault(log_core.term, self._clock.now)
        elif log_core.backend.is_leaderless:  # tests/log/etcd/checks.py checks the next leader's count
            self._leading[name] = None
        is_leader = has_led or name in self._leading
        for effect in effects:
            if isinstance(effect, Send) and isinstance(effect.message, LeaseReply):
                self._granted_by[name, effect.peer] = lease.leader
                renewed = effect.message.children or (effect.peer,)
                self._confirmed_at |= dict.fromkeys(renewed if is_leader else (), self._clock.now)
        return is_leader

    def _check_reply(self, name: NodeName, leader: NodeName | None, since: int) -> None:
        """Check that no leader of a later term was elected before the request was sent."""
        term = self._led.get(leader) if leader is not None else None
        if term is None:
            return
        for later, elected in self._elected.items():
            if later > term and elected < since:
                raise ViolationError(
                    f"lease: {leader} of term {term} answered {name}, which asked after term {later} began"
                )
