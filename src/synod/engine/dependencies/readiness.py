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

_LIVE_STATES = (NodeState.ONLINE, NodeState.LEAVING, NodeState.UNMANAGED)


@dataclass(slots=True)
class _PeerExports:
    """What one node says it exports."""

    boot: str = ""
    agent: int = 0
    sequence: int = 0
    exports: dict[UnitName, Epoch] = field(default_factory=dict)


class Readiness:
    """The exports of all nodes, this one's included."""

    def __init__(self, view: NodeView, up_files: tuple[UnitName, ...], gates: dict[UnitName, Epoch]) -> None:
        self._view = view
        self._peers: dict[NodeName, _PeerExports] = {}
        self._inherited: Final = dict.fromkeys(up_files)
        """What was up as an earlier agent of this node knew: good until those who run it have spoken."""
        self._exports = {unit: gates[unit] for unit in up_files if unit in gates}
        self._routes: dict[NodeName, dict[NodeName, None]] = {}
        """Nodes that have spoken on the present stream, or by way of peers that still hear them: what others
        said before may be old.
        """
        self.sequence = 1
        """Grows with every change of this node's exports."""

    def holders(self, unit: UnitName) -> tuple[NodeName, ...]:
        """List the nodes on which the unit is up."""
        nodes = self._view.state.nodes
        found = [self._view.me] if unit in self._exports else []
        for name, record in self._peers.items():
            row = nodes.get(name)
            if unit not in record.exports or row is None or row.state not in _LIVE_STATES:
                continue
            if record.boot == row.boot and self._is_granted(unit, name, record.exports[unit]):
                found.append(name)
        if unit in self._inherited:
            found += self._unannounced_hosts(unit)
        return tuple(sorted(found))

    def job_targets(self, unit: UnitName) -> tuple[NodeName, ...]:
        """List the nodes to which an order for the unit goes; of who has not spoken yet the log tells."""
        view = self._view
        announced = (*self._peers, *([view.me] if view.are_units_read else []))
        presumed = [
            name
            for name, active in view.row(unit).observed.items()
            if active == "active"
            and name not in announced
            and view.state.nodes[name].state is NodeState.ONLINE
        ]
        return tuple(sorted({*self.holders(unit), *presumed}))

    def pending_states(self, unit: UnitName) -> set[str | None]:
        """Return what the log has observed of the instances that are neither up nor over."""
        row, holders = self._view.row(unit), self.holders(unit)
        nodes = [grant.node for grant in row.grants.values()]
        if row.is_per_node:
            online = (
                name for name in row.observed if self._view.state.nodes[name].state is NodeState.ONLINE
            )
            nodes = [name for name in online if not row.has_ended_on(name)]
        return {row.observed.get(name) for name in nodes if name not in holders}

    def _unannounced_hosts(self, unit: UnitName) -> list[NodeName]:
        """List the nodes that have the unit by the log, and have said nothing since this agent began."""
        row, nodes = self._view.row(unit), self._view.state.nodes
        names = row.hosts()
        return [
            name
            for name in names
            if name != self._view.me and name not in self._peers and nodes[name].state in _LIVE_STATES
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
            holders = tuple(name for name in holders if name == self._view.me or name in self._routes)
        return self.suffice(holders, provider, spec)

    def suffice(self, holders: Collection[NodeName], provider: UnitName, spec: UnitSpec | None) -> bool:
        """Whether instances of a provider on these nodes are what a unit asks for."""
        colocated = self.colocated_nodes(provider, spec)
        if colocated and not any(name in holders for name in colocated):
            return False
        share = spec.share_of(provider) if spec is not None else None
        if share is None:
            return bool(holders)
        nodes = [node for name, node in self._view.state.nodes.items() if name in holders]
        return share.count <= sum(
            all(term.holds(node.attribute(term.attribute)) for term in share.where) for node in nodes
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
        claims = [(name, record.boot) for name, record in self._peers.items() if unit in record.exports]
        return [name for name, boot in claims if not self._is_fenced(name, boot)]

    def _is_fenced(self, name: NodeName, boot: str) -> bool:
        row = self._view.state.nodes.get(name)
        return row is not None and row.state is NodeState.FENCED and row.boot == boot

    def is_confirmed(self, unit: UnitName) -> bool:
        """Whether an instance is up by a word that is not old: without it nothing is started.

        What runs already is not stopped for the want of it: a stream that is reset is no news of a provider.
        """
        return any(name == self._view.me or name in self._routes for name in self.holders(unit))

    def has_route(self, peer: NodeName) -> bool:
        """Whether a peer has told of its units by a way that is still there, and so can answer a barrier."""
        return peer in self._routes

    def agent_of(self, peer: NodeName) -> tuple[str, int] | None:
        """Return the incarnation and the agent of a peer that has spoken last; None if none has."""
        record = self._peers.get(peer)
        return (record.boot, record.agent) if record is not None else None

    def single_epoch(self, unit: UnitName) -> Epoch:
        """Return the epoch of the only copy of a unit, by a word that is not old; else EPOCH_NONE.

        Of such a unit a later epoch shows that it was down in between (safety rule 5.2).
        """
        spec, holders = self._view.spec(unit), self.holders(unit)
        is_single = spec is not None and spec.instances == 1 and not spec.starts_first
        if not is_single or len(holders) != 1 or not self.is_confirmed(unit):
            return EPOCH_NONE
        exports = self._exports if holders[0] == self._view.me else self._peers[holders[0]].exports
        return exports[unit]

    def lost(self, peer: NodeName) -> None:
        """Note that a peer cannot be heard any more, nor whom it heard."""
        for node in list(self._routes):
            self.route_lost(node, by=peer)

    def route_lost(self, node: NodeName, *, by: NodeName) -> None:
        """Note that a node's words do not come any more by way of a peer, or not without a gap."""
        relays = self._routes.get(node, {})
        if by in relays:
            del relays[by]
            if not relays:
                del self._routes[node]
                self._view.outbox.enqueue(self.exports_of(node))

    def exported(self, unit: UnitName) -> bool:
        """Whether this node says that the unit is up here."""
        return unit in self._exports

    def epoch(self, unit: UnitName) -> Epoch | None:
        """Return under which grant this node says that the unit is up here; None: it does not."""
        return self._exports.get(unit)

    def publish(self, unit: UnitName, epoch: Epoch, *, is_up: bool, is_stopping: bool) -> None:
        """Tell every node that can be reached that an export of this one changed."""
        if is_up:
            self._exports[unit] = epoch
        else:
            self._exports.pop(unit, None)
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
        for relay, node in self._view.routes:
            self._view.outbox.send_via(relay, node, message)

    def announce(self, relay: NodeName, node: NodeName) -> None:
        """Tell a node, by a new way, all that this one exports."""
        exports = tuple(Export(unit=unit, epoch=epoch) for unit, epoch in self._exports.items())
        message = Announce(
            boot=self._view.boot, agent=self._view.agent, exports=exports, sequence=self.sequence
        )
        self._view.outbox.send_via(relay, node, message)

    def receive_announce(self, peer: NodeName, message: Announce, *, by: NodeName) -> None:
        """Replace what a node said before, unless it has said something later by another way."""
        old = self._peers.get(peer, _PeerExports())
        if message.boot == old.boot and message.agent < old.agent:
            return
        self._routes.setdefault(peer, {})[by] = None
        if peer not in self._peers:
            self._view.outbox.enqueue(self._inherited)
        exports = {export.unit: export.epoch for export in message.exports}
        known = old.sequence if (old.boot, old.agent) == (message.boot, message.agent) else 0
        if not 0 < message.sequence < known:
            sequence = max(known, message.sequence)
            self._peers[peer] = _PeerExports(message.boot, message.agent, sequence, exports)
        self._view.outbox.enqueue([*old.exports, *exports])

    def receive_ready(self, peer: NodeName, message: Ready) -> bool:
        """Take one changed export; return whether it was news."""
        record = self._peers.get(peer)
        if record is None or (record.boot, record.agent) != (message.boot, message.agent):
            return False
        # What may run everywhere has no epoch, also when it had one until now.
        is_older = EPOCH_NONE < message.epoch < record.exports.get(message.unit, EPOCH_NONE)
        if message.sequence <= record.sequence or is_older:
            return False
        record.sequence = message.sequence
        if message.is_up:
            record.exports[message.unit] = message.epoch
        else:
            record.exports.pop(message.unit, None)
        self._view.outbox.enqueue([message.unit])
        return True

    def retract(self, peer: NodeName, unit: UnitName) -> None:
        """Forget an export whose barrier has begun."""
        record = self._peers.get(peer)
        if record is not None:
            record.exports.pop(unit, None)
        self._view.outbox.enqueue([unit])

    def exports_of(self, peer: NodeName) -> tuple[UnitName, ...]:
        """List what a peer said it exports, whatever its state, or may have said to an earlier agent."""
        record = self._peers.get(peer)
        return tuple(record.exports if record is not None else self._inherited)
