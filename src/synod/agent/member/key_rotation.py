# SPDX-License-Identifier: LGPL-2.1-or-later
"""Distributes the ring of gossip keys over the streams, and rotates it on the leader. Pure.

Each node tells its peers the version of its ring, and sends the ring to every peer that has an older
version. A ring therefore reaches a child through its parent, and a node that was off over its first stream.

The log only records that a new key is wanted (``ClusterState.rotation``). The leader then installs a key,
uses it, and retires the old key. It takes each step when all online members have confirmed the previous
step; a parent confirms for its children. The ring records its stage, so a new leader continues the rotation.
"""

from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.model.commands import NodeState
from synod.model.state import ClusterState
from synod.net.keychain import FOUNDED, PRIVATE, KeyMessage, KeyRing, KeyStatus, RingVersion, Stage
from synod.net.sealed import GossipKey

CONFIRM_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a step waits for an online member. It is enough to reconnect, or to find another parent."""
IN_FLIGHT_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long the old key is accepted after its last use. A later reply would miss its probe anyway."""
MISSED_MAX: Final = 10
"""The most names in ``KeyRing.missed``, so that the reply of ``synodctl rotate-keys`` stays readable."""

Sends = list[tuple[NodeName, KeyMessage]]
"""Messages with their receivers. The caller must put ``KeyRotation.ring`` into use before it sends them."""


class KeyRotation:
    """This node's ring, and its knowledge of the rings of other nodes."""

    def __init__(
        self,
        node: NodeName,
        ring: KeyRing,
        *,
        new_key: Callable[[], GossipKey],
        may_lead: Callable[[NodeName], bool],
        is_member: Callable[[NodeName], bool],
    ) -> None:
        """Initialize without peers.

        ``may_lead`` returns whether a node's role lets it become the leader. Only such a node may supply a
        ring, or confirm for others. ``is_member`` returns whether the applied log lists a connected peer.
        """
        self.ring = ring
        self._node = node
        self._new_key, self._may_lead, self._is_member = new_key, may_lead, is_member
        self._peers: dict[NodeName, RingVersion | None] = {}
        """The version that each peer has reported on its latest stream."""
        self._behind: dict[NodeName, None] = {}
        """The peers with an older version, to which the ring has not been sent yet."""
        self._confirmed: set[NodeName] = {node}
        """The nodes that are known to use this node's ring."""
        self._step_at: Usec | None = None
        """When the leader takes the next step at the latest; None on other nodes."""

    def stream_began(self, peer: NodeName) -> Sends:
        """Handle a new stream."""
        self._peers[peer] = None
        return [(peer, KeyStatus(version=self.ring.version))]

    def receive(self, peer: NodeName, message: KeyMessage, state: ClusterState) -> Sends | None:
        """Handle a peer's message. Return None if the peer has no right to send it."""
        if isinstance(message, KeyRing) and not self._may_lead(peer):
            return None
        own = self.ring.version
        self._peers[peer] = message.version
        self._behind.pop(peer, None)
        if isinstance(message, KeyRing) and message.version > own:
            return self._adopt(message, state)
        if isinstance(message, KeyStatus) and message.version == own:
            self._confirmed.update((peer, *(message.peers if self._may_lead(peer) else ())))
        self._note_if_behind(peer)
        return self._share(state)

    def is_complete(self, index: int) -> bool:
        """Return whether the ring has only a key that was created after the entry at ``index``."""
        ring = self.ring
        return ring.stage is Stage.RETIRED and ring.index >= index and ring.generation != PRIVATE

    def needs_ticks(self, state: ClusterState) -> bool:
        """Return whether the caller must call tick() periodically."""
        return bool(self._behind) or not self.is_complete(state.rotation)

    def tick(
        self, state: ClusterState, leader: NodeName | None, connected: Collection[NodeName], now: Usec
    ) -> Sends:
        """Continue a rotation. ``leader`` is None while this node has no quorum or replays the log."""
        for peer in [peer for peer in self._peers if peer not in connected]:
            del self._peers[peer]
            self._behind.pop(peer, None)
        sends = self._share(state)
        if leader == self._node:
            ring = self._next_ring(state, now)
            return sends if ring is None else sends + self._adopt(ring, state)
        self._step_at = None
        if leader in self._peers and self.ring.stage is not Stage.RETIRED:
            peers = tuple(peer for peer in self._peers if peer in self._confirmed and peer != leader)
            if peers:  # repeated, because a new leader has none of the earlier confirmations
                sends.append((leader, KeyStatus(version=self.ring.version, peers=peers)))
        return sends

    def _next_ring(self, state: ClusterState, now: Usec) -> KeyRing | None:
        """Return the ring of the leader's next step, or None if no step is due."""
        ring = self.ring
        if self.is_complete(state.rotation) or self._is_outdated():
            return None
        if ring.generation == PRIVATE:  # the file is lost, and no peer may supply the ring
            return KeyRing(generation=FOUNDED, keys=(self._new_key(),), index=state.applied)
        match ring.stage:
            case Stage.RETIRED if (key := self._new_key()).id != ring.keys[0].id:
                keys, index = (*ring.keys, key), state.applied
                return KeyRing(generation=ring.generation, keys=keys, index=index, stage=Stage.INSTALLED)
            case Stage.INSTALLED if self._is_step_due(state, now, Usec(0)):
                return replace(ring, generation=ring.generation + 1, keys=ring.keys[::-1], stage=Stage.USED)
            case Stage.USED if self._is_step_due(state, now, IN_FLIGHT_USEC):
                members = (name for name, row in state.nodes.items() if row.state is not NodeState.LEFT)
                missed = sorted(name for name in members if name not in self._confirmed)
                return replace(
                    ring,
                    keys=ring.keys[:1],
                    stage=Stage.RETIRED,
                    missed_count=len(missed),
                    missed=tuple(missed[:MISSED_MAX]),
                )
            case _:
                return None

    def _is_outdated(self) -> bool:
        """Return whether a peer is going to send a newer ring."""
        own = self.ring.version
        return any(
            version is not None and version > own and version.generation != PRIVATE and self._may_lead(peer)
            for peer, version in self._peers.items()
        )

    def _is_step_due(self, state: ClusterState, now: Usec, delay: Usec) -> bool:
        """Return whether ``delay`` has passed since the last confirmation, or since the timeout."""
        online = (name for name, row in state.nodes.items() if row.state is NodeState.ONLINE)
        due = Usec(now + delay + (0 if self._confirmed.issuperset(online) else CONFIRM_USEC))
        self._step_at = due if self._step_at is None else min(self._step_at, due)
        return now >= self._step_at

    def _adopt(self, ring: KeyRing, state: ClusterState) -> Sends:
        self.ring, self._step_at, status = ring, None, KeyStatus(version=ring.version)
        self._confirmed = {self._node, *(peer for peer, has in self._peers.items() if has == status.version)}
        for peer in self._peers:
            self._note_if_behind(peer)
        return [*((peer, status) for peer in self._peers), *self._share(state)]

    def _note_if_behind(self, peer: NodeName) -> None:
        version = self._peers[peer]
        if self.ring.generation != PRIVATE and version is not None and version < self.ring.version:
            self._behind[peer] = None

    def _share(self, state: ClusterState) -> Sends:
        """Send the ring to the members that lack it."""
        if state.applied < self.ring.index:
            return []  # a peer may be the removed node because of which the key is replaced
        if not self._may_lead(self._node):
            return []
        peers = list(filter(self._is_member, self._behind))
        for peer in peers:
            del self._behind[peer]
        return [(peer, self.ring) for peer in peers]
