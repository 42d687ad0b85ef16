# SPDX-License-Identifier: LGPL-2.1-or-later
"""Effects: the actions that a node requests from its host, which is the agent or the simulator.

The host executes effects in order. It writes files and sends messages immediately. Other effects complete
later with an event: Persist with Persisted or PersistFailed, Ask (a request to an external log) with
Answered, RunJob with JobDone, RefreshUnit with UnitRefreshed, and Fence with FenceReported.
"""

from dataclasses import dataclass, field
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import Epoch, Index, NodeName, Term, UnitName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.protocol.messages import PeerMessage, Relay
from synod.log.protocol.effects import Ask, CancelRequests, Persist
from synod.log.protocol.messages import Message
from synod.model.commands import RequestedRole
from synod.model.local_locks import LocalLock
from synod.model.saved_state import SavedState
from synod.model.stop_origin import StopOrigin


@dataclass(frozen=True, slots=True, kw_only=True)
class Send:
    """Send a message to a peer, or drop it when there is no stream."""

    peer: NodeName
    message: Message | PeerMessage | Relay


@dataclass(frozen=True, slots=True, kw_only=True)
class Connect:
    """Add a member: gossip with it, and accept its streams only with this certificate."""

    peer: NodeName
    address: str
    port: int
    fingerprint: str
    role: RequestedRole
    """The role with which the member joined. The host repeats it in PeerConnected."""
    address_serial: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Disconnect:
    """Close the streams of a node that is no longer a member."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class SetStreams:
    """Choose the streams that this node opens, and reopens when they end. Before that, it opens none.

    When the kind that is wanted for a peer changes, the host closes a MESH or PARENT stream to that peer
    which is not of the new kind. It accepts every stream that a member asks for.
    """

    mesh: tuple[NodeName, ...] | None
    """The peers of MESH streams; None for all members."""
    parents: tuple[NodeName, ...] = ()
    """The peers of PARENT streams: the parent, and the candidates that are being tried."""
    candidates: tuple[NodeName, ...] = ()
    """The possible parents. Gossip measures the round trip to each, and reports PeerRoundTrip."""
    is_idle: bool = False
    """Whether this node holds no lease, so that both ends of its PARENT streams send few heartbeats."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CloseStream:
    """Reset the stream to a member, and discard its queue. PeerLost follows."""

    peer: NodeName
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishFact:
    """Gossip a fact about this node. The other nodes get it as PeerFacts."""

    name: str
    value: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RunJob:
    """Enqueue a systemd job in the mode ``replace``; ``verb`` is start, stop, restart or reload.

    ``job`` is the engine's own number for the job, which the JobDone event repeats.
    """

    job: int
    verb: str
    unit: UnitName
    resets: tuple[UnitName, ...] = ()
    """The units whose failed state is reset first, so that their start limits do not refuse the job."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadTimeout:
    """Read the time that PID 1 allows a unit's start or stop. TimeoutRead follows if PID 1 answers."""

    unit: UnitName
    is_stop: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class KillUnits:
    """Kill the processes of services, unless a stop command that must succeed is running or to come.

    UnitsEnded follows for those whose end the kernel proves already. The engine repeats the effect until it
    has that event for a unit, or observes its stop.
    """

    units: tuple[UnitName, ...]
    at: Usec
    """The time of the step."""
    spared: frozenset[UnitName] = frozenset()
    """Those to make inert instead, if that is possible (``LocalUnit.is_inert``)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ThawUnit:
    """Let an inert unit act again, or kill its frozen processes. The engine observes the result."""

    unit: UnitName
    kills: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ResetFailedUnit:
    """Reset a unit's failed state and its start rate counter in PID 1. Only a unit update follows."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchData:
    """Look where a service keeps its data, now and from time to time. Each result is a DataSeen."""

    unit: UnitName
    look: int
    """The number that the results carry; 0 ends the looks."""
    is_urgent: bool = False
    """Whether a start waits for the first result."""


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
    with_origin: bool = False
    """Whether to fill in ``UnitRefreshed.origin``, which takes further calls."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FollowStop:
    """Wait until the jobs of a unit and of its stop's origin have ended; StopFollowed follows."""

    unit: UnitName
    origin: StopOrigin


@dataclass(frozen=True, slots=True, kw_only=True)
class StampTimer:
    """Advance the time stamp from which PID 1 learns the last run of a timer with Persistent=yes."""

    unit: UnitName
    at_usec: int
    """In microseconds since 1970."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadTimer:
    """Read when a timer elapses next; TimerRead follows."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteGrant:
    """Open the gate of a unit by writing its grant file (docs/safety.md, 2.1)."""

    unit: UnitName
    instance: int
    epoch: Epoch
    source: str = ""
    """The node of the instance that this instance replaces, and which runs until this instance is up."""
    tenures: tuple[int, ...] = ()
    """The tenure of each shared ticket of the unit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveGrant:
    """Close a unit's gate by removing its grant file. PID 1 then skips starts and automatic restarts."""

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
class DiskOrder:
    """What synod-disks.service must do for the mounts of one unit. Disks are named by their WWIDs."""

    unit: UnitName
    known: tuple[str, ...]
    """The disks that count as those of a missing device."""
    file_systems: tuple[tuple[UnitName, str], ...]
    """As in ``Row``. Without ``epoch``, a device is read only if it seems to have another UUID."""
    epoch: int
    """The grant for which the UUIDs must be read from the devices, or 0."""
    key_epoch: int
    held: tuple[str, ...]
    """The disks to release if the node leaves its cluster."""
    take: tuple[str, ...]
    release: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class OrderDisks:
    """Replace the orders of synod-disks.service, which repeats them and answers with ``OrdersDone``."""

    cluster_id: str
    orders: tuple[DiskOrder, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkInUse:
    """Record that a unit's resource may be in use. It then has ``remains`` until its stop is proved."""

    unit: UnitName
    is_up: bool = False
    """Whether the unit was seen not to be down, so that the host can identify its resource."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkStop:
    """Write a stop mark, which records that the unit's next stop job comes from the cluster.

    The mark is a file, so that it survives a restart of the agent.
    """

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class UnmarkStop:
    """Remove the stop mark, so that the unit's next stop job is treated as a stop request again."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteSavedState:
    """Save the state of a unit across agent restarts."""

    unit: UnitName
    saved_state: SavedState


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveSavedState:
    """Undo WriteSavedState."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteLease:
    """Create the lease file, which is a start condition of every exclusive unit on this node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveLease:
    """Remove the lease file, so that no exclusive unit can start on this node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """Reply to a client with an exit status and a line of text, which may be empty."""

    client: int
    status: ExitStatus
    text: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RefuseActivation:
    """Reject the activation that triggered a unit's start on this node, and give the reason.

    Otherwise a socket would trigger the start again endlessly, and a D-Bus caller would wait until its
    timeout.
    """

    unit: UnitName
    text: str
    is_elsewhere: bool = False
    """True if the unit runs on another node, False if it does not run at all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShowStatus:
    """Send a waiting client a line of text that explains the wait."""

    client: int
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Extend:
    """Extend the timeout of a waiting gate, await or hold by ``span``.

    A gate or an await gets the time that DependencyTimeoutSec= allows. A hold gets an extension while its
    barrier can proceed, and a stopping agent while other nodes need its vote.
    """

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
class SetWatchdog:
    """Make the watchdog reset this machine at ``until``; None disarms it. Later effects rely on this."""

    until: Usec | None


@dataclass(frozen=True, slots=True, kw_only=True)
class SetTicketWatchdog:
    """As SetWatchdog, for the deadline of the ticket leases. The earlier of the two deadlines applies."""

    until: Usec | None


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteIncarnation:
    """Save this node's incarnation until the next boot."""

    boot: str


SWITCH_POWER: Final = "power"
"""The action of a Fence that follows Action=, as the default does, but uses no disk."""
QUERY_POWER: Final = "status"
"""The action of a Fence that switches nothing, and is confirmed only if the node is off already."""
QUERY_DEVICE: Final = "monitor"
"""Like QUERY_POWER, but it does not wait for the slower levels. The result is unknown unless one answers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fence:
    """Power off a node with a fence device. A FenceReported event with the same ``order`` follows."""

    order: int
    target: NodeName
    action: str = ""
    """Either "off" or "reboot", as an administrator has requested, or a query; empty for Action=."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WithdrawFence:
    """Let a Fence switch nothing that it has not begun to switch. Its FenceReported still follows."""

    order: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PowerOffMachine:
    """Shut this machine down and power it off. If PID 1 refuses, the host starts a new agent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Left:
    """This node is no longer a member: delete the log and the keys."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogClosed:
    """The log has ended with the entry at ``index``: continue with a new log that begins with ``state``.

    This is part of ``synodctl cluster-log migrate``. All nodes emit an equivalent effect.
    """

    successor: str
    """The backend of the new log, in the syntax of synod.conf(5)."""
    index: Index
    term: Term
    voters: tuple[NodeName, ...]
    """The voters of the new log, if the nodes store it themselves."""
    state: bytes = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateLock:
    """Save a lock's record for the next agent, and then write its notice to the descriptor.

    The record of an ENDED lock is then deleted, and LockClosed follows.
    """

    lock: LocalLock


@dataclass(frozen=True, slots=True, kw_only=True)
class KillLockHolders:
    """Kill the processes that have the descriptor of an OVERDUE lock. It is repeated until LockClosed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendToSite:
    """Send a message to the leader of another site, or drop it when there is no link."""

    site: str
    data: bytes


Effect = (
    Persist
    | Ask
    | CancelRequests
    | Send
    | Connect
    | Disconnect
    | SetStreams
    | CloseStream
    | PublishFact
    | RunJob
    | KillUnits
    | ThawUnit
    | ResetFailedUnit
    | Prepare
    | WatchData
    | RefreshUnit
    | WriteGrant
    | RemoveGrant
    | WriteUp
    | RemoveUp
    | MarkInUse
    | MarkStop
    | UnmarkStop
    | WriteSavedState
    | RemoveSavedState
    | WriteLease
    | RemoveLease
    | Reply
    | RefuseActivation
    | ShowStatus
    | Extend
    | Report
    | SetWatchdog
    | SetTicketWatchdog
    | WriteIncarnation
    | Fence
    | WithdrawFence
    | PowerOffMachine
    | Left
    | LogClosed
    | UpdateLock
    | KillLockHolders
    | SendToSite
    | ReadTimeout
    | ReadTimer
    | StampTimer
    | FollowStop
    | OrderDisks
)
