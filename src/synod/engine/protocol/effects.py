# SPDX-License-Identifier: LGPL-2.1-or-later
"""Everything a node can ask its host for.

The host carries effects out in the order in which they came. File effects and sends take place at once;
Persist is answered by Persisted or PersistFailed, Ask by Answered, jobs by JobDone, whenever they are done.
"""

from dataclasses import dataclass, field

from synod.base.exits import ExitStatus
from synod.base.ids import Epoch, Index, NodeName, Term, UnitName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.protocol.messages import Direct, Relay
from synod.log.protocol.effects import Ask, Persist
from synod.log.protocol.messages import Message
from synod.model.saved_state import SavedState


@dataclass(frozen=True, slots=True, kw_only=True)
class Send:
    """Send a message to a peer, or drop it when there is no stream."""

    peer: NodeName
    message: Message | Direct | Relay


@dataclass(frozen=True, slots=True, kw_only=True)
class Connect:
    """Keep a stream to a member of the cluster; accept its streams with this certificate only."""

    peer: NodeName
    address: str
    port: int
    fingerprint: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Disconnect:
    """Drop the streams of a node that is no member any more."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class RunJob:
    """Enqueue a job for a unit, mode ``replace``; ``verb`` is start, stop, restart or reload."""

    job: int
    verb: str
    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class Prepare:
    """Have PID 1 read the files of a unit that is to start here as soon as something else is up.

    That takes 10 to 100 ms in a chain, which the start would otherwise be late by. Nothing hangs on it.
    """

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class RefreshUnit:
    """Read a unit, after the effects before this one and in order with its news; Looked follows."""

    refresh_id: int
    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteGrant:
    """Open the gate of a unit (safety rule 2.1)."""

    unit: UnitName
    instance: int
    epoch: Epoch
    source: str = ""
    """The node on which it runs until it is up here, if it relieves an instance."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveGrant:
    """Close the gate of a unit; starts and automatic restarts are skipped from now on."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteUp:
    """Let waiters for this provider be skipped."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveUp:
    """Let the next start that needs this provider wait for it."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkStop:
    """Remember, over a restart of the agent, that the stop job that follows is the cluster's own."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class UnmarkStop:
    """Take the next stop job of this unit for somebody's wish again."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteSavedState:
    """Remember something of a unit, over a restart of the agent."""

    unit: UnitName
    saved_state: SavedState


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteLease:
    """Let exclusive units start on this node at all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveLease:
    """Let no exclusive unit start on this node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """Answer a client: exit status and a line of text, which may be empty."""

    client: int
    status: ExitStatus
    text: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class TurnAway:
    """Tell whatever has triggered the start of a unit here that it gets none, and why.

    A socket would ask again at once, and without end; a caller on the message bus would wait in vain.
    """

    unit: UnitName
    text: str
    is_elsewhere: bool = False
    """Whether it runs on another node; else it runs nowhere."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShowStatus:
    """Tell a waiting client what it waits for."""

    client: int
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Extend:
    """Give a waiting hold more time: there is progress."""

    client: int
    span: Usec


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """One journal record; ``unit`` puts it into that unit's own log."""

    message_id: MessageId
    priority: int
    text: str
    unit: UnitName | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class PingWatchdog:
    """Put off the reset of this machine to ``until``, and no further: its lease was renewed."""

    until: Usec


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteIncarnation:
    """Remember, until the next boot, which incarnation this node is."""

    boot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Fence:
    """Switch a node off by a fence device; FenceReported follows."""

    order: int
    target: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Left:
    """This node is a member no more: forget the log and the keys."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogClosed:
    """The log ended with the entry at ``index``, and a new one begins there with this state.

    The same on all nodes, as far as it matters.
    """

    successor: str
    """Who keeps the new one, as in synod.conf(5)."""
    index: Index
    term: Term
    voters: tuple[NodeName, ...]
    """Who is to vote on it, if the nodes keep it."""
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
