# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps this node from acting on a state that the other nodes do not have (docs/safety.md, 7.7 and 7.8).

A node that cannot understand an entry or a snapshot, or whose state differs from that of the majority,
raises ReplicaError out of its step. The host executes no effect of that step, and must not step the node
again.

To find a difference, each node sends the SHA-256 of its encoded state to its peers: when no entry has
arrived for IDLE_USEC, and at every BUSY_ENTRIES entries. Both occasions have the same index on all nodes.
A large state also needs a pause between two checksums (ROW_USEC).

The checksums bypass the log, so that a leader with a wrong state is outvoted like any other node. Every row
is encoded anew for each checksum, because a cached row would hide a change that no entry has made.

In two tiers, only the mesh is counted. A parent sends its checksum to its children once a majority of the
mesh has the same checksum, so a child that differs from it has the wrong state.

An entry whose application raises is *left out*: the node rebuilds its state without it, and applies a NoOp
in its place. All agents of one version do the same, but another version may apply the entry. So the state is
*doubtful*, and opens no gate and grants no lock, until each peer that was online has sent the same checksum
or is fenced: it may have used a grant from that entry. A snapshot then replaces the entry, so that a
corrected version does not replay it.
"""

import hashlib
from collections import Counter
from collections.abc import Callable
from dataclasses import fields, replace
from typing import Any, Final

from synod.base.codec import MalformedError
from synod.base.errors import DivergedError, ReplicaError
from synod.base.ids import NodeName, UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.cluster.log_adapter import ROWS_MAX
from synod.engine.context.defects import is_confinable
from synod.engine.context.view import NodeView
from synod.engine.protocol.messages import StateChecksum
from synod.log.protocol.effects import Committed, Install
from synod.model.commands import Command, NodeState, RequestedRole
from synod.model.encoding import decode_command
from synod.model.snapshot import SnapshotEncoder, copy_state, decode_state
from synod.model.state import Change, ClusterState

IDLE_USEC: Final = Usec(1 * USEC_PER_SEC)
"""How long the log must be idle before a comparison; longer than the pauses within a start or a takeover."""
ROW_USEC: Final = Usec(2 * USEC_PER_MSEC)
"""The least time between two such comparisons, for each row. They then take under 1 % of a processor."""
BUSY_ENTRIES: Final = 1024
"""The interval between comparisons in a log that is never idle. The last entries share the encoding."""
SLICE_USEC: Final = Usec(10 * USEC_PER_MSEC)
"""The pause after encoding ROWS_MAX rows, in which the agent reads its messages."""
REPORT_USEC: Final = Usec(60 * USEC_PER_SEC)
"""The least time between two journal records about a peer, which chooses how often its checksum changes."""

ApplyEntry = Callable[[ClusterState, Committed], tuple[ClusterState, Command, Change]]
"""The type of apply_entry(). Hosts replace that function to record events, or to share a replica."""

_UNCOMPARED: Final = "skip a comparison of its state with those of the other nodes"
_UPGRADE: Final = "this node applies no later entry; upgrade Synod on it"


def read_entry(entry: Committed) -> Command:
    """Return the command of an entry. Raises ReplicaError if this version does not know all of it."""
    try:
        return decode_command(entry.payload)
    except MalformedError as error:
        raise ReplicaError(f"entry {entry.index} of the log cannot be read ({error}); {_UPGRADE}") from None


def apply_entry(state: ClusterState, entry: Committed) -> tuple[ClusterState, Command, Change]:
    """Change the state in place; return it with the command and its result. May raise ReplicaError."""
    command = read_entry(entry)
    return state, command, state.apply(command, entry.index)


def read_snapshot(snapshot: Install, old: ClusterState) -> ClusterState:
    """Return the state in a snapshot. Raises ReplicaError if this version cannot read all of it."""
    try:
        return decode_state(snapshot.state, known=old.specs)
    except Exception as error:
        if not is_confinable(error):
            raise
        reason = str(error) if isinstance(error, MalformedError) else repr(error)
        text = f"the snapshot up to entry {snapshot.index} cannot be read ({reason}); {_UPGRADE}"
        raise ReplicaError(text) from None


def find_culprits(state: ClusterState, index: int, command: Command) -> list[UnitName]:
    """Return the units to blame for a command that raises in a state.

    That is its own unit, or else each one whose items raise when they are applied alone.
    """
    if unit := getattr(command, "unit", None):
        return [unit]
    items: dict[UnitName, dict[str, Any]] = {}
    values = {field.name: getattr(command, field.name) for field in fields(command)}
    lists = {name: one for name, one in values.items() if isinstance(one, tuple) and one}
    lists = {name: one for name, one in lists.items() if hasattr(one[0], "unit")}
    for name, listed in lists.items():
        for item in listed:
            items.setdefault(item.unit, dict.fromkeys(lists, ()))[name] += (item,)
    trial, found = copy_state(state), []
    for unit, own in items.items():
        trial = replace(trial, revision=state.revision)  # else a plan would be outdated
        try:
            trial.apply(replace(command, **own), index)
        except Exception:  # noqa: BLE001 (the copy is thrown away)
            found.append(unit)
    return found


class Replica:
    """Checks this node's state against its own feature level, and against the checksums of its peers."""

    def __init__(self, view: NodeView, leader: Callable[[], NodeName | None]) -> None:
        self._view = view
        self._leader = leader
        self._applied = 0
        self._encoder = SnapshotEncoder()
        self._ahead = SnapshotEncoder()
        """The rows that are already encoded for the next checksum of a busy log."""
        self._checksums: dict[NodeName, StateChecksum] = {}
        """The last checksum of this node and of each peer."""
        self._agreed: StateChecksum | None = None
        """This node's last checksum that a majority of the mesh shares."""
        self._from_parent: StateChecksum | None = None
        """The last checksum from a parent."""
        self._differing: dict[NodeName, int] = {}
        """The peers whose last comparable checksum differed, each with the index of the first difference."""
        self._quiet_until: dict[NodeName, Usec] = {}
        """For each peer whose difference was logged, when the next one may be logged."""
        self._earliest = Usec(0)
        """When the next checksum of an idle log may begin."""
        self._left_out = 0
        """The index of the last entry that was left out."""
        self._were_online: set[NodeName] = set()
        """The nodes that were online at an entry that makes the state doubtful."""
        self._on_confirmed: Callable[[], None] = lambda: None

    @property
    def warnings(self) -> list[str]:
        """A line for each member whose state was last seen to differ from this node's."""
        found = [
            f"the cluster state on '{peer}' differs from this node's since entry {index} or earlier"
            for peer, index in sorted(self._differing.items())
        ]
        if self._view.is_state_doubtful:
            found.append(
                "this node starts no exclusive unit and grants no lock until all online nodes have "
                f"confirmed that they have left out entry {self._left_out} too"
            )
        return found

    def left_out(self, index: int, on_confirmed: Callable[[], None]) -> None:
        """Doubt the state. Call this before state_changed() for the entry's substitute."""
        self._left_out, self._on_confirmed = index, on_confirmed
        nodes = self._view.state.nodes
        self._were_online |= {name for name, row in nodes.items() if row.state is NodeState.ONLINE}
        self._view.set_state_doubtful(is_doubtful=True)

    def state_changed(self, entry: tuple[Command, Change] | None = None) -> None:
        """Call this after each entry, with its command and its result, and after each snapshot.

        Raises ReplicaError if this version is too old for the state.
        """
        view, state = self._view, self._view.state
        if state.level > view.level:
            raise ReplicaError(
                f"the cluster has feature level {state.level}, but this version supports only level "
                f"{view.level}; {_UPGRADE}"
            )
        before, self._applied = self._applied, state.applied
        self._encoder = SnapshotEncoder()
        view.timers.set(self, max(Usec(view.now + IDLE_USEC), self._earliest), self._encode)
        for peer in [peer for peer in self._differing if peer not in state.nodes]:
            del self._differing[peer]
        if entry is None:
            self._ahead = SnapshotEncoder()
        else:
            self._ahead.applied(*entry)
        if before // BUSY_ENTRIES != state.applied // BUSY_ENTRIES or state.applied == self._left_out > 0:
            ahead, self._ahead = self._ahead, SnapshotEncoder()
            if view.is_registered:
                self._encoder = ahead
                with view.defects.tolerate(_UNCOMPARED):
                    self._publish()
        elif view.is_registered and -state.applied % BUSY_ENTRIES <= len(state.rows) // ROWS_MAX:
            with view.defects.tolerate(_UNCOMPARED):
                self._ahead.prepare(state, ROWS_MAX)

    def _encode(self) -> None:
        """Encode the next rows of a new checksum, and publish it after the last."""
        with self._view.defects.tolerate(_UNCOMPARED):
            if self._encoder.prepare(self._view.state, ROWS_MAX):
                self._earliest = Usec(self._view.now + ROW_USEC * len(self._view.state.rows))
                self._publish()
            else:
                self._view.timers.set(self, Usec(self._view.now + SLICE_USEC), self._encode)

    def connected(self, peer: NodeName) -> None:
        """Send the last checksum on a new stream, and forget that of the peer's earlier agent."""
        self._checksums.pop(peer, None)
        if (own := self._checksums.get(self._view.me)) is not None:
            self._view.outbox.send(peer, own)

    def child_attached(self, peer: NodeName) -> None:
        """Send a child the last checksum of the majority."""
        if self._agreed is not None:
            self._view.outbox.send(peer, self._agreed)

    def receive(self, peer: NodeName, message: StateChecksum) -> None:
        """Record the checksum of a peer. May raise DivergedError."""
        if peer == self._view.parent:
            self._from_parent = message
        else:
            self._checksums[peer] = message
        self._compare()

    def _publish(self) -> None:
        view, encoder, self._encoder = self._view, self._encoder, SnapshotEncoder()
        if view.state.successor:
            return  # the next log begins at the same index, with a state that has no successor
        digest = hashlib.sha256(encoder.encode(view.state)).digest()
        own = self._checksums[view.me] = StateChecksum(index=view.state.applied, digest=digest)
        for peer in view.connected if view.parent is None else [view.parent]:
            view.outbox.send(peer, own)
        # Compare in a later step. A step that raises sends nothing, so no peer could report the difference.
        view.timers.set((self, "compare"), Usec(view.now + SLICE_USEC), self._compare)

    def _compare(self) -> None:
        own = self._checksums.get(self._view.me)
        if own is None:
            return
        if (
            self._from_parent is not None
            and self._from_parent.index == own.index
            and self._from_parent != own
        ):
            raise DivergedError(
                f"this node's cluster state at entry {own.index} differs from that of the voters"
            )
        digests = {name: one.digest for name, one in self._checksums.items() if one.index == own.index}
        others = [name for name, digest in digests.items() if digest != own.digest]
        if others and (winners := self._majority(digests)) and digests[winners[0]] != own.digest:
            raise DivergedError(
                f"this node's cluster state at entry {own.index} differs from that of {', '.join(winners)}"
            )
        if self._view.state.mesh and self._agreed != own and self._view.me in self._majority(digests):
            self._agreed = own
            for child in self._view.children:
                self.child_attached(child)
        for name in digests:
            if name not in others:
                self._differing.pop(name, None)
            elif name not in self._differing:
                self._differing[name] = own.index
                self._report(name, own.index)
        if self._view.is_state_doubtful and self._is_confirmed(own):
            self._view.set_state_doubtful(is_doubtful=False)
            self._view.outbox.enqueue(self._view.specs)
            self._were_online.clear()
            self._on_confirmed()

    def _is_confirmed(self, own: StateChecksum) -> bool:
        """Whether the parent, or each node of the mesh that could act, has left out the same entries."""
        view, state = self._view, self._view.state
        if own.index < self._left_out or not view.is_registered:
            return False
        if state.is_child(view.me):
            return self._from_parent == own
        awaited = [
            name
            for name, row in state.nodes.items()
            if row.state is NodeState.ONLINE
            or (row.state is NodeState.LOST and row.has_watchdog and name in self._were_online)
        ]
        return all(self._checksums.get(name) == own for name in awaited if not state.is_child(name))

    def _report(self, peer: NodeName, index: int) -> None:
        view = self._view
        if view.now >= self._quiet_until.get(peer, view.now):
            self._quiet_until[peer] = Usec(view.now + REPORT_USEC)
            text = f"The cluster state on '{peer}' differs from this node's at entry {index}."
            view.outbox.report(MessageId.STATE_DIFFERS, PRIORITY_ERROR, text)

    def _majority(self, digests: dict[NodeName, bytes]) -> list[NodeName]:
        """List the members that agree, if they are more than half, or half and include the leader.

        Satellites do not count, because they must not be able to stop another node.
        """
        nodes = self._view.state.nodes
        rows = [nodes[name] for name in sorted(self._view.state.mesh or nodes) if name in nodes]
        counted = [
            row.name
            for row in rows
            if row.role is not RequestedRole.SATELLITE and row.state is not NodeState.LEFT
        ]
        for digest, count in Counter(digests[name] for name in counted if name in digests).items():
            group = [name for name in counted if digests.get(name) == digest]
            if 2 * count + (self._leader() in group) > len(counted):
                return group
        return []
