# SPDX-License-Identifier: LGPL-2.1-or-later
"""Readiness: which units are up anywhere, as the agents that run them say (safety section 5).

A provider counts as up only by the word of the agent whose node runs it, never by what the ledger observed.
A word carries the sender's incarnation and a sequence number; older words are dropped.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import Epoch, NodeName, UnitName
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.protocol.messages import Announce, Export, Ready
from synod.model.commands import NodeState
from synod.model.spec import UnitSpec

_SPEAKING = (NodeState.ONLINE, NodeState.LEAVING, NodeState.UNMANAGED)


@dataclass(slots=True)
class _Voice:
    """What one node says it exports."""

    boot: str = ""
    agent: int = 0
    sequence: int = 0
    exports: dict[UnitName, Epoch] = field(default_factory=dict)


class Readiness:
    """The exports of all nodes, this one's included."""

    def __init__(self, view: NodeView, up_files: tuple[UnitName, ...], gates: dict[UnitName, Epoch]) -> None:
        self._view = view
        self._voices: dict[NodeName, _Voice] = {}
        self._known: Final = dict.fromkeys(up_files)
        """What was up as an earlier agent of this node knew: good until those who run it have spoken."""
        self._mine = {unit: gates[unit] for unit in up_files if unit in gates}
        self._fresh: dict[NodeName, dict[NodeName, None]] = {}
        """Nodes that have spoken on the present stream, or by way of peers that still hear them: what others
        said before may be old.
        """
        self.sequence = 1
        """Grows with every change of this node's exports."""

    def holders(self, unit: UnitName) -> tuple[NodeName, ...]:
        """List the nodes on which the unit is up."""
        nodes = self._view.state.nodes
        found = [self._view.me] if unit in self._mine else []
        for name, voice in self._voices.items():
            row = nodes.get(name)
            if unit not in voice.exports or row is None or row.state not in _SPEAKING:
                continue
            if voice.boot == row.boot and self._is_granted(unit, name, voice.exports[unit]):
                found.append(name)
        if unit in self._known:
            found += self._mute(unit)
        return tuple(sorted(found))

    def runners(self, unit: UnitName) -> tuple[NodeName, ...]:
        """List the nodes to which an order for the unit goes; of who has not spoken yet the log tells."""
        view = self._view
        spoken = (*self._voices, *([view.me] if view.are_units_read else []))
        presumed = [
            name
            for name, active in view.row(unit).observed.items()
            if active == "active" and name not in spoken and view.state.nodes[name].state is NodeState.ONLINE
        ]
        return tuple(sorted({*self.holders(unit), *presumed}))

    def pending_states(self, unit: UnitName) -> set[str | None]:
        """Return what the log has observed of the instances that are neither up nor over."""
        row, holders = self._view.row(unit), self.holders(unit)
        nodes = [grant.node for grant in row.grants.values()]
        if row.is_per_node:
            there = (name for name in row.observed if self._view.state.nodes[name].state is NodeState.ONLINE)
            nodes = [name for name in there if not row.has_ended_on(name)]
        return {row.observed.get(name) for name in nodes if name not in holders}

    def _mute(self, unit: UnitName) -> list[NodeName]:
        """List the nodes that have the unit by the log, and have said nothing since this agent began."""
        row, nodes = self._view.row(unit), self._view.state.nodes
        names = row.hosts()
        return [
            name
            for name in names
            if name != self._view.me and name not in self._voices and nodes[name].state in _SPEAKING
        ]

    def _is_granted(self, unit: UnitName, node: NodeName, epoch: Epoch) -> bool:
        """Whether the log does not contradict a peer's word, which may be old when there is no stream."""
        if epoch == EPOCH_NONE or epoch > self._view.state.applied:
            return True
        grant = self._view.row(unit).grant_on(node)
        return grant is not None and grant.epoch == epoch

    def is_up(self, unit: UnitName) -> bool:
        """Whether at least one instance is up."""
        return bool(self.holders(unit))

    def serves(self, provider: UnitName, spec: UnitSpec | None, *, is_sure: bool = False) -> bool:
        """Whether enough instances of a provider are up for a unit, on nodes that count for it.

        With ``is_sure`` only words that are not old count, as for is_confirmed().
        """
        holders = self.holders(provider)
        if is_sure:
            holders = tuple(name for name in holders if name == self._view.me or name in self._fresh)
        return self.suffice(holders, provider, spec)

    def suffice(self, holders: Collection[NodeName], provider: UnitName, spec: UnitSpec | None) -> bool:
        """Whether instances of a provider on these nodes are what a unit asks for."""
        beside = self.colocated_nodes(provider, spec)
        if beside and not any(name in holders for name in beside):
            return False
        share = spec.share_of(provider) if spec is not None else None
        if share is None:
            return bool(holders)
        nodes = [node for name, node in self._view.state.nodes.items() if name in holders]
        return share.count <= sum(
            all(one.holds(node.attribute(one.attribute)) for one in share.where) for node in nodes
        )

    def colocated_nodes(self, provider: UnitName, spec: UnitSpec | None) -> tuple[NodeName, ...]:
        """List the nodes of a unit that goes with one of a provider's instances, and means that one.

        None when any instance will do.
        """
        other = self._view.row(provider).spec
        if spec is None or other is None or other.instances == 1 or provider not in spec.colocate_with:
            return ()
        nodes = tuple(grant.node for grant in self._view.row(spec.unit).grants.values())
        return (self._view.me,) if self._view.me in nodes else nodes

    def claimants(self, unit: UnitName) -> list[NodeName]:
        """List the peers that say or said last that the unit is up there, whatever the log knows.

        But for a proof: of an incarnation that was fenced nothing runs any more.
        """
        claims = [(name, voice.boot) for name, voice in self._voices.items() if unit in voice.exports]
        return [name for name, boot in claims if not self._is_fenced(name, boot)]

    def _is_fenced(self, name: NodeName, boot: str) -> bool:
        row = self._view.state.nodes.get(name)
        return row is not None and row.state is NodeState.FENCED and row.boot == boot

    def is_confirmed(self, unit: UnitName) -> bool:
        """Whether an instance is up by a word that is not old: without it nothing is started.

        What runs already is not stopped for the want of it: a stream that is reset is no news of a provider.
        """
        return any(name == self._view.me or name in self._fresh for name in self.holders(unit))

    def is_heard(self, peer: NodeName) -> bool:
        """Whether a peer has told of its units by a way that is still there, and so can answer a barrier."""
        return peer in self._fresh

    def agent_of(self, peer: NodeName) -> tuple[str, int] | None:
        """Return the incarnation and the agent of a peer that has spoken last; None if none has."""
        voice = self._voices.get(peer)
        return (voice.boot, voice.agent) if voice is not None else None

    def run_of(self, unit: UnitName) -> Epoch:
        """Return the epoch of the only copy of a unit, by a word that is not old; else EPOCH_NONE.

        Of such a unit a later epoch shows that it was down in between (safety rule 5.2).
        """
        spec, holders = self._view.spec(unit), self.holders(unit)
        is_single = spec is not None and spec.instances == 1 and not spec.starts_first
        if not is_single or len(holders) != 1 or not self.is_confirmed(unit):
            return EPOCH_NONE
        exports = self._mine if holders[0] == self._view.me else self._voices[holders[0]].exports
        return exports[unit]

    def lost(self, peer: NodeName) -> None:
        """Note that a peer cannot be heard any more, nor whom it heard."""
        for node in list(self._fresh):
            self.route_lost(node, by=peer)

    def route_lost(self, node: NodeName, *, by: NodeName) -> None:
        """Note that a node's words do not come any more by way of a peer, or not without a gap."""
        ways = self._fresh.get(node, {})
        if by in ways:
            del ways[by]
            if not ways:
                del self._fresh[node]
                self._view.outbox.enqueue(self.exports_of(node))

    def exported(self, unit: UnitName) -> bool:
        """Whether this node says that the unit is up here."""
        return unit in self._mine

    def epoch(self, unit: UnitName) -> Epoch | None:
        """Return under which grant this node says that the unit is up here; None: it does not."""
        return self._mine.get(unit)

    def publish(self, unit: UnitName, epoch: Epoch, *, is_up: bool, is_stopping: bool) -> None:
        """Tell every node that can be reached that an export of this one changed."""
        if is_up:
            self._mine[unit] = epoch
        else:
            self._mine.pop(unit, None)
        self.sequence += 1
        self._view.outbox.enqueue([unit])
        message = Ready(
            boot=self._view.boot,
            agent=self._view.agent,
            sequence=self.sequence,
            unit=unit,
            epoch=epoch,
            is_up=is_up,
            is_stopping=is_stopping,
        )
        for helper, node in self._view.routes:
            self._view.outbox.send_via(helper, node, message)

    def announce(self, helper: NodeName, node: NodeName) -> None:
        """Tell a node, by a new way, all that this one exports."""
        exports = tuple(Export(unit=unit, epoch=epoch) for unit, epoch in self._mine.items())
        message = Announce(
            boot=self._view.boot, agent=self._view.agent, exports=exports, sequence=self.sequence
        )
        self._view.outbox.send_via(helper, node, message)

    def receive_announce(self, peer: NodeName, message: Announce, *, by: NodeName) -> None:
        """Replace what a node said before, unless it has said something later by another way."""
        old = self._voices.get(peer, _Voice())
        if message.boot == old.boot and message.agent < old.agent:
            return
        self._fresh.setdefault(peer, {})[by] = None
        if peer not in self._voices:
            self._view.outbox.enqueue(self._known)
        exports = {export.unit: export.epoch for export in message.exports}
        known = old.sequence if (old.boot, old.agent) == (message.boot, message.agent) else 0
        if not 0 < message.sequence < known:
            sequence = max(known, message.sequence)
            self._voices[peer] = _Voice(message.boot, message.agent, sequence, exports)
        self._view.outbox.enqueue([*old.exports, *exports])

    def receive_ready(self, peer: NodeName, message: Ready) -> bool:
        """Take one changed export; return whether it was news."""
        voice = self._voices.get(peer)
        if voice is None or (voice.boot, voice.agent) != (message.boot, message.agent):
            return False
        # What may run everywhere has no epoch, also when it had one until now.
        is_older = EPOCH_NONE < message.epoch < voice.exports.get(message.unit, EPOCH_NONE)
        if message.sequence <= voice.sequence or is_older:
            return False
        voice.sequence = message.sequence
        if message.is_up:
            voice.exports[message.unit] = message.epoch
        else:
            voice.exports.pop(message.unit, None)
        self._view.outbox.enqueue([message.unit])
        return True

    def retract(self, peer: NodeName, unit: UnitName) -> None:
        """Forget an export whose barrier has begun."""
        voice = self._voices.get(peer)
        if voice is not None:
            voice.exports.pop(unit, None)
        self._view.outbox.enqueue([unit])

    def exports_of(self, peer: NodeName) -> tuple[UnitName, ...]:
        """List what a peer said it exports, whatever its state, or may have said to an earlier agent."""
        voice = self._voices.get(peer)
        return tuple(voice.exports if voice is not None else self._known)
