# SPDX-License-Identifier: LGPL-2.1-or-later
"""Events: the inputs of a node's state machine. The host passes each event to ``Node.step()``."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from synod.base.batching import EventBatch
from synod.base.ids import Index, NodeName, UnitName
from synod.base.streams import StreamKind
from synod.base.usec import Usec
from synod.engine.protocol.effects import DiskOrder
from synod.engine.protocol.messages import LeaseRequest, PeerMessage, Relay
from synod.engine.protocol.requests import AttributeRequest, Commit, KeepToken, Request
from synod.gossip.members import Status
from synod.gossip.messages import Attributes
from synod.log.protocol.events import Answered
from synod.log.protocol.messages import Message
from synod.model.commands import FENCE_TIMEOUT_USEC, RequestedRole
from synod.model.data_reports import Data
from synod.model.disks import Disk
from synod.model.local_locks import LocalLock
from synod.model.spec import UnitSpec
from synod.model.stop_origin import StopOrigin
from synod.model.unit_state import LocalUnit

_FOR_THE_LOG: Final = Message | LeaseRequest
"""Messages that only the log handles. A lease request only waits for a confirmation round or a batch."""
_WRITES: Final = Commit | AttributeRequest | KeepToken
"""The requests that programs make in numbers, and that only propose a command."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tick:
    """The node's deadline was reached."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Received:
    """A message from an authenticated peer."""

    peer: NodeName
    message: Message | PeerMessage | Relay


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerConnected:
    """A stream to the peer is up; messages reach it from now on."""

    peer: NodeName
    role: RequestedRole
    """The role of the member whose certificate the peer has presented.

    A state that lags behind the log may lack the peer, or list an earlier member with the same name.
    """
    kind: StreamKind = StreamKind.MESH


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerLost:
    """The stream to the peer was reset, or its heartbeats stopped.

    This alone does not make the peer a lost node: fencing/failure_detector.py decides that.
    """

    peer: NodeName
    is_silent: bool = False
    """True after a heartbeat timeout, False if the stream was closed or reset."""
    is_hung: bool = False
    """True if the peer's kernel still acknowledged data at that timeout: only its agent is silent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyRefused:
    """A second machine, at ``address``, runs with the certificate of ``node``, which may be this node."""

    node: NodeName
    address: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerStatusChanged:
    """A peer's gossip status changed. The status is a suspicion of the ``accusers``, never a proof."""

    peer: NodeName
    status: Status
    accusers: tuple[NodeName, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerAnsweredProbe:
    """A peer answered a probe, directly or through another node, that was sent after its stream was lost."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerFacts:
    """All attributes that a node publishes by gossip. They are separate from its attributes in the log."""

    peer: NodeName
    facts: Attributes


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerRoundTrip:
    """The shortest recent round trip of a direct probe to one of ``SetStreams.candidates``."""

    peer: NodeName
    span: Usec


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStalled:
    """This node did not run for ``span``, so the peers that timed out meanwhile may be healthy."""

    span: Usec


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnLinkChanged:
    """This node's own network link went down or came up."""

    is_up: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Persisted:
    """The Persist effect with the number ``seq`` is durable."""

    seq: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotPersisted:
    """The snapshot of a Persist effect is durable."""

    index: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class PersistFailed:
    """A Persist effect could not be made durable; ``reason`` explains why."""

    seq: int
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitObserved:
    """A watched unit changed, or was read for the first time."""

    unit: LocalUnit


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitRefreshed:
    """The state of a unit, read for the RefreshUnit effect with the same ``refresh_id``."""

    refresh_id: int
    unit: LocalUnit
    origin: StopOrigin | None = None
    """Where the stop of the unit began, if that was asked for and no request has named the unit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitsEnded:
    """Nothing is left of these units, and PID 1 cannot start them before their gates open."""

    units: tuple[UnitName, ...]
    at: Usec
    """That of the KillUnits effect which has found this."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StopFollowed:
    """The wait of a FollowStop effect has ended."""

    unit: UnitName
    origin: StopOrigin
    is_named: bool
    """Whether a request has named the unit meanwhile, and PID 1 has merged it into the stop job."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobDone:
    """A job that this node requested has ended. ``unit`` is the unit's state afterwards.

    ``result`` is a systemd job result, or has one of these values:

    - ``error``: no job was created, and ``text`` has the reason.
    - ``inapplicable``: the same for the reload of a unit that supports none, which is no fault of the unit.
    - ``missed``: the job existed, but its end was not observed.
    - ``unknown``: PID 1 may never have received the request.

    ``text`` also explains a job that PID 1 has not run, as after the failure of a local dependency.
    """

    job: int
    result: str
    unit: LocalUnit
    text: str = ""
    is_named: bool = False
    """Whether a user has also requested this stop job, which is done. PID 1 merges such requests."""

    @property
    def refusal(self) -> str:
        """Why PID 1 has not run the job, as a clause; empty if it has, or if no fault is known."""
        return "" if self.result in ("inapplicable", "missed", "unknown") else self.text.removesuffix(".")


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeoutRead:
    """The answer to ReadTimeout. ``usec`` is 0 without a limit. See ``JobNote`` for ``is_working``."""

    unit: UnitName
    is_stop: bool
    usec: int
    is_working: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ForeignAddresses:
    """All units whose address another program has added to this node. It replaces the previous list."""

    units: tuple[UnitName, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class GateQueued:
    """PID 1 queued a job for a unit's gate. It is most likely a start job, but the signal has no type."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class JobDropped:
    """A unit's job, from any client, was canceled or exceeded JobTimeoutSec= (``is_late``).

    A start or stop that had already begun continues.
    """

    unit: UnitName
    is_late: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class StopPropagated:
    """PID 1 has extended this node's stop job ``job`` to other units, not counting Synod's helper units.

    This event precedes the job's JobDone, and the requests of those units' holds.
    """

    job: int
    units: tuple[UnitName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecsLoaded:
    """All annotations of this node, sent at startup, after every daemon-reload, and for a new instance."""

    specs: tuple[UnitSpec, ...]
    units: tuple[LocalUnit, ...]
    """The states that may differ from their last report. A unit that was never reported is inactive."""
    errors: Mapping[UnitName, str] = field(default_factory=dict)
    """An error of ``synodctl verify`` for each unit that must not start here. It may have no spec."""
    started: Mapping[UnitName, Usec] = field(default_factory=dict)
    """When the running units began that are new to the engine and have no grant file, on its clock."""
    triggers: Mapping[UnitName, tuple[UnitName, ...]] = field(default_factory=dict)
    """For each unit that has any: the annotated timers, sockets and paths of this node that activate it."""
    edited: tuple[UnitName, ...] = ()
    """The annotated units whose files have changed in any section since the previous event of this kind."""
    services: Mapping[UnitName, bool] = field(default_factory=dict)
    """The exclusive services that are watched for data, each with whether its files point to any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskSeen:
    """The device of a mount, and the state of its I/O check."""

    disk: Disk
    part_of: UnitName | None = None
    """For an unannotated mount: the exclusive unit of which it is a part."""
    is_hung: bool = False
    """Whether a check is overdue, and the device completes no other request either."""
    has_just_failed: bool = False
    """Whether a check has failed since the last report, and HealthCheckThreshold= is reached."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DisksSeen:
    """A report of synod-disks.service about all mounts that it watches."""

    disks: tuple[DiskSeen, ...]
    unwatched: tuple[UnitName, ...] = ()
    """If the service has stopped reporting: the annotated units whose mounts it should watch."""


class DiskFailure(Enum):
    """Why a disk was not taken or released."""

    ERROR = "error"
    REFUSED = "refused"
    """It has no reservations, or a foreign key."""
    SUPERSEDED = "superseded"
    """It has the key of a later grant."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OrderDone:
    """The outcome of an order. ``Disk`` describes ``ids`` and ``sharer``."""

    order: DiskOrder
    ids: tuple[str, ...]
    gap: str
    """Describes something that the unit may write to, and that is not among ``ids``."""
    sharer: str
    file_systems: tuple[tuple[UnitName, str], ...]
    """The mounts whose devices were read, each with the UUID; "" if the device has none."""
    failure: DiskFailure | None
    problem: str


@dataclass(frozen=True, slots=True, kw_only=True)
class OrdersDone:
    """The orders that synod-disks.service has carried out since its devices last changed."""

    outcomes: tuple[OrderDone, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSeen:
    """The result of a look that WatchData has requested."""

    data: Data
    look: int
    is_unreadable: bool = False
    """Whether ``data.fault`` is about a directory, and not about synod-disks.service."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Forged:
    """Another process changed one of the agent's files. The change was undone, as ``text`` describes."""

    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DevicesLoaded:
    """The nodes for which this node has a fence device, sent at startup and after every change."""

    targets: tuple[NodeName, ...]
    auxiliary: tuple[NodeName, ...] = ()
    """Further nodes, whose device does not replace their watchdog."""
    timeout_usec: Usec = FENCE_TIMEOUT_USEC
    """The longest time for which a Fence effect may run."""
    delays: tuple[tuple[NodeName, int], ...] = ()
    """DelaySec= in microseconds, for each target that has one."""
    disks: tuple[tuple[NodeName, str], ...] = ()
    """As ``NodeRow.fence_disks``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchdogChecked:
    """Whether the watchdog's process runs, sent soon after startup and after every change."""

    is_running: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class MembershipRefused:
    """Whether a node with a quorum denies that this node is a member, as after ``synodctl remove``."""

    is_refused: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class UnfencingChecked:
    """Whether this node has yet to make itself known to the disks through which it is fenced."""

    is_pending: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerChecked:
    """Whether PID 1 has answered the agent since the previous check."""

    is_answering: bool
    has_bus: bool = True
    """False while the agent bypasses the message bus."""
    is_reloading: bool = False
    """Whether PID 1's last message has announced a reload or a re-execution."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HardwareRead:
    """What others must know of this machine to judge its lease; sent at startup and after a change."""

    timeout_usec: Usec
    """The timeout of the hardware watchdog, or 0 if none is in use."""
    machine: str = ""
    """See ``NodeRow.machine``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobsListed:
    """Whether PID 1 is executing a job of any unit but the agent; sent repeatedly during a shutdown."""

    has_others: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceReported:
    """A Fence effect ended. Only ``is_confirmed`` proves that the node is off."""

    order: int
    is_confirmed: bool
    text: str
    is_unknown: bool = False
    """Whether a device has given no result, as after a timeout, and so may have acted."""
    silence_usec: int = 0
    """Unless 0, a confirmation is a proof only after such a silence of the node (fencing/silence.py)."""
    disk: str = ""
    """As in the command Fenced."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BootOver:
    """The boot has ended: default.target has no job any more."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShutdownBegun:
    """This machine is about to power off or reboot, or to enter rescue or emergency mode."""

    is_rescue: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestReceived:
    """A request from a local client. It gets exactly one Reply with the same client number."""

    client: int
    request: Request


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientGone:
    """The client disconnected before it received a reply."""

    client: int


@dataclass(frozen=True, slots=True, kw_only=True)
class LockOpened:
    """A program has asked for a lock, and has got a descriptor."""

    lock: LocalLock


@dataclass(frozen=True, slots=True, kw_only=True)
class LockClosed:
    """No process has the descriptor of a request any more, or its lock has ENDED."""

    id: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteReceived:
    """A message has arrived on the authenticated link of another site. The engine decodes it."""

    site: str
    data: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteLinkLost:
    """The link to another site has ended. Messages in either direction may be lost."""

    site: str


@dataclass(frozen=True, slots=True, kw_only=True)
class TimerRead:
    """The result of ReadTimer. The times are in microseconds since 1970."""

    unit: UnitName
    service: str = ""
    """The unit that the timer starts; empty if the timer could not be read, or is not active."""
    now_usec: int = 0
    due_usec: int = 0
    """When the timer elapses next, or the calendar event before its random delay; 0 for never."""
    is_elapsing: bool = False
    """Whether the timer is about to elapse, or waits for the end of the start that it has caused."""
    has_elapsed: bool = False
    """Whether the timer has elapsed since it was started."""
    gate_failure: int = 0
    """Identifies the timer's last run if that has failed at the gate, and no start has followed; else 0."""
    last_usec: int = 0
    """When a timer with Persistent=yes has last elapsed here; otherwise 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Batch:
    """Events that arrived in one iteration of the host's loop, in order; see make_batch()."""

    events: tuple["Event", ...]


Event = (
    Tick
    | Received
    | PeerConnected
    | PeerLost
    | CopyRefused
    | PeerStatusChanged
    | PeerAnsweredProbe
    | PeerFacts
    | PeerRoundTrip
    | NodeStalled
    | OwnLinkChanged
    | Persisted
    | SnapshotPersisted
    | PersistFailed
    | Answered
    | UnitObserved
    | UnitRefreshed
    | JobDone
    | SpecsLoaded
    | DevicesLoaded
    | Forged
    | FenceReported
    | BootOver
    | ShutdownBegun
    | RequestReceived
    | ClientGone
    | GateQueued
    | JobDropped
    | WatchdogChecked
    | HardwareRead
    | ManagerChecked
    | JobsListed
    | StopPropagated
    | LockOpened
    | LockClosed
    | SiteReceived
    | SiteLinkLost
    | DisksSeen
    | DataSeen
    | OrdersDone
    | TimeoutRead
    | TimerRead
    | StopFollowed
    | UnfencingChecked
    | MembershipRefused
    | Batch
    | ForeignAddresses
    | UnitsEnded
)


def make_batch() -> EventBatch[Event]:
    """Return a host's batch. Its entries share a write to the disk, a message to each peer, and a step.

    It takes only events that do nothing but queue work for the log. No component may miss another event's
    state, so each of those has its own step.
    """
    return EventBatch(_can_wait, lambda events: Batch(events=events))


def _can_wait(event: Event) -> bool:
    if isinstance(event, Received):
        return isinstance(event.message, Message)
    if isinstance(event, RequestReceived):
        return isinstance(event.request, _WRITES)
    return isinstance(event, Persisted | Answered)


def is_for_the_log(event: Event) -> bool:
    """Whether an event affects the components only through the log's output or the passing of time."""
    if isinstance(event, Received):
        return isinstance(event.message, _FOR_THE_LOG)
    if isinstance(event, Batch):
        return all(map(is_for_the_log, event.events))
    return isinstance(event, Tick | Persisted)


def is_about_a_peer(event: Event) -> bool:
    """Whether an event is a result of gossip about a peer. Each change of any member causes one."""
    return isinstance(event, PeerStatusChanged | PeerFacts | PeerAnsweredProbe)
