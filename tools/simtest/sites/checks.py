# SPDX-License-Identifier: LGPL-2.1-or-later
"""The invariants that span sites. Each checker observes the machines of all sites.

- S1: the units of a shared ticket never have processes at two sites, whether or not it is the same unit.
- S2: a tenure belongs to one site, no agent sees an earlier tenure again, and no gate opens under one.
- S3: a site votes once in a term of the registry, and a term has one leader.
"""

from collections.abc import Mapping

from simtest.checks.base import Checker
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName, UnitName
from synod.engine.protocol.effects import Effect, SendToSite
from synod.engine.sites.links import Envelope, decode_envelope
from synod.log.protocol.codec import decode_message
from synod.log.protocol.messages import AppendEntries, VoteReply, VoteRequest
from synod.model.sites.registry import Tenure
from synod.sim.machine.agent import Agent
from synod.sim.machine.machine import Machine


class TicketChecker(Checker):
    """S1 and S2."""

    def __init__(self, site_of: Mapping[NodeName, str]) -> None:
        self._site_of = site_of
        self.is_excused = False
        """Allows two active sites, for a test in which an administrator forces a ticket wrongly."""
        self.holders: dict[str, dict[int, str]] = {}
        """For each ticket that the sites have ever granted, the site of each tenure."""
        self._seen: dict[Agent, dict[str, Tenure]] = {}
        self._used: dict[str, int] = {}
        """The highest tenure of each ticket under which a gate was opened."""
        self._running: dict[tuple[NodeName, UnitName], tuple[str, ...]] = {}
        """The units with processes, and the tickets that they needed when they started."""

    def runs_on(self, node: NodeName, ticket: str) -> bool:
        """Whether a unit of a ticket has processes on a node."""
        return any(where == node and ticket in needed for (where, _), needed in self._running.items())

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Compare the tenures in a node's state with all that were seen before."""
        if machine.agent is None:
            return
        table, before = machine.agent.node.state.sites, self._seen.get(machine.agent, {})
        seen = {one.name: table.tenure(one.name) for one in table.registry.tickets}
        self._seen[machine.agent] = seen
        for name, tenure in seen.items():
            if not tenure.number or tenure is before.get(name):
                continue
            if before.get(name, tenure).supersedes(tenure):
                raise ViolationError(f"S2 tenure: {machine.name} goes back from {before[name]} to {tenure}")
            if self.holders.setdefault(name, {}).setdefault(tenure.number, tenure.site) != tenure.site:
                raise ViolationError(f"S2 tenure: two sites have tenure {tenure.number} of {name}")

    def opened(self, machine: Machine, unit: UnitName) -> None:
        """Check that the fencing token of a unit is its site's, and is not below an earlier token."""
        if machine.agent is None or unit not in machine.specs or self.is_excused:
            return
        for name in machine.specs[unit].tickets:
            if name in self.holders:
                number = machine.agent.node.state.sites.tenure(name).number
                last = self._used[name] = max(number, self._used.get(name, 0))
                is_own = self.holders[name].get(number) == self._site_of[machine.name]
                if not is_own or self.holders[name][last] != self.holders[name][number]:
                    raise ViolationError(f"S2 token: {machine.name} admits {unit} under tenure {number}")

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Look for processes at other sites when a unit starts."""
        if not is_populated or unit not in machine.specs:
            self._running.pop((machine.name, unit), None)
            return
        needed = self._running[machine.name, unit] = machine.specs[unit].tickets
        for (node, other), tickets in self._running.items():
            is_same_ticket = any(name in tickets and name in self.holders for name in needed)
            if is_same_ticket and self._site_of[node] != self._site_of[machine.name] and not self.is_excused:
                raise ViolationError(f"S1 overlap: {unit} starts on {machine.name}, {other} runs on {node}")


class VoteChecker(Checker):
    """S3, from the messages that leave the sites."""

    def __init__(self) -> None:
        self._votes: dict[tuple[str, int, NodeName], NodeName] = {}
        """The candidate, by registry, term and voter."""
        self._leaders: dict[tuple[str, int], NodeName] = {}
        self.leader = NodeName("")
        """The member that was elected last."""

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Check the Raft messages that a node sends to other sites."""
        for effect in effects:
            if isinstance(effect, SendToSite):
                self._check(decode_envelope(effect.data))

    def _check(self, envelope: Envelope) -> None:
        message = decode_message(envelope.body) if isinstance(envelope.body, bytes) else None
        source = envelope.source
        if isinstance(message, VoteRequest) or (isinstance(message, VoteReply) and message.granted):
            candidate = source if isinstance(message, VoteRequest) else envelope.target
            if self._votes.setdefault((envelope.registry, message.term, source), candidate) != candidate:
                raise ViolationError(f"S3 vote: {source} votes twice in term {message.term}")
        elif isinstance(message, AppendEntries):
            term = envelope.registry, message.term
            if term not in self._leaders:
                self._leaders[term] = self.leader = source
            elif self._leaders[term] != source:
                raise ViolationError(f"S3 leader: {self._leaders[term]} and {source} in term {message.term}")
