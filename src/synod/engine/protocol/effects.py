# SPDX-License-Identifier: LGPL-2.1-or-later
"""Effects: the actions that a node requests from its host.

The host executes effects in order. File effects and sends happen at once. The others complete later with an
event: Persist with Persisted or PersistFailed, Ask with Answered, RunJob with JobDone.
"""

from dataclasses import dataclass, field

from synod.base.exits import ExitStatus
from synod.base.ids import Epoch, Index, NodeName, Term, UnitName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.protocol.messages import PeerMessage, Relay
from synod.log.protocol.effects import Ask, Persist
from synod.log.protocol.messages import Message
from synod.model.saved_state import SavedState


@dataclass(frozen=True, slots=True, kw_only=True)
class Send:
    """Send a message to a peer, or drop it when there is no stream."""

    peer: NodeName
    message: Message | PeerMessage | Relay


@dataclass(frozen=True, slots=True, kw_only=True)
class Connect:
    """Maintain a stream to a cluster member, and accept its streams only with this certificate."""

    peer: NodeName
    address: str
    port: int
    fingerprint: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Disconnect:
    """Close the streams of a node that is no longer a member."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class RunJob:
    """Enqueue a job for a unit, mode ``replace``; ``verb`` is start, stop, restart or reload."""

    job: int
    verb: str
    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class Prepare:
    """Make PID 1 load the files of a unit that will start here as soon as another unit is up.

    Loading takes 10 to 100 ms in a dependency chain and would otherwise delay the start. This is only an
    optimization.
    """

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class RefreshUnit:
    """Read a unit's state after all earlier effects; UnitRefreshed follows, in order with other updates."""

    refresh_id: int
    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteGrant:
    """Open the gate of a unit (safety rule 2.1)."""

    unit: UnitName
    instance: int
    epoch: Epoch
    source: str = ""
    """If this instance replaces another, the node on which that instance runs until this instance is up."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveGrant:
    """Close the gate of a unit; starts and automatic restarts are skipped from now on."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteUp:
    """Create a provider's up file, so that PID 1 skips its awaits."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveUp:
    """Remove a provider's up file, so that the next start that needs the provider waits for it."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkStop:
    """Record, across agent restarts, that the unit's next stop job comes from the cluster."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class UnmarkStop:
    """Remove the stop mark, so that the unit's next stop job counts as a stop request again."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteSavedState:
    """Save the state of a unit across agent restarts."""

    unit: UnitName
    saved_state: SavedState


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteLease:
    """Allow exclusive units to start on this node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveLease:
    """Prevent all exclusive units from starting on this node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """Reply to a client with an exit status and a line of text, which may be empty."""

    client: int
    status: ExitStatus
    text: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class TurnAway:
    """Reject the activation that triggered a unit's start on this node, and give the reason.

    Otherwise a socket would trigger the start again endlessly, and a D-Bus caller would wait in vain.
    """

    unit: UnitName
    text: str
    is_elsewhere: bool = False
    """True if the unit runs on another node, False if it does not run at all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShowStatus:
    """Show a waiting client what it waits for."""

    client: int
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Extend:
    """Extend the timeout of a waiting hold, because its barrier is making progress."""

    client: int
    span: Usec


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """Write a journal record. With ``unit`` it also appears in that unit's journal."""

    message_id: MessageId
    priority: int
    text: str
    unit: UnitName | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class PingWatchdog:
    """Postpone the watchdog reset of this machine to ``until``, because the lease was renewed."""

    until: Usec


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteIncarnation:
    """Save this node's incarnation until the next boot."""

    boot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Fence:
    """Power off a node with a fence device; FenceReported follows."""

    order: int
    target: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Left:
    """This node is no longer a member: delete the log and the keys."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogClosed:
    """The log ended with the entry at ``index``, and a new log begins there with this state.

    The effect is equivalent on all nodes.
    """

    successor: str
    """The backend of the new log, in the syntax of synod.conf(5)."""
    index: Index
    term: Term
    voters: tuple[NodeName, ...]
    """The voters of the new log, if the nodes store it themselves."""
    state: bytes = field(repr=False)


Effect = (
    Persist
    | Ask
    | Send
    | Connect
    | Disconnect
    | RunJob
    | Prepare
    | RefreshUnit
    | WriteGrant
    | RemoveGrant
    | WriteUp
    | RemoveUp
    | MarkStop
    | UnmarkStop
    | WriteSavedState
    | WriteLease
    | RemoveLease
    | Reply
    | TurnAway
    | ShowStatus
    | Extend
    | Report
    | PingWatchdog
    | WriteIncarnation
    | Fence
    | Left
    | LogClosed
)
