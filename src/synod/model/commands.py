# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands that the ordered log replicates, one frozen dataclass each, and their encoding as bytes.

Tags and field order are the format on disk and on the wire: add new fields last, with a default, and never
reuse a tag.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.base.ids import Epoch, NodeName, UnitName
from synod.model.spec import UnitSpec

COMMAND_BYTES_MAX: Final = 1 << 20
"""Largest encoded command: a report of a few thousand units fits, a runaway peer does not."""


class Desired(StrEnum):
    """What the administrators want of a unit, cluster-wide."""

    STARTED = "started"
    STOPPED = "stopped"


class NodeState(StrEnum):
    """A node as list-nodes shows it."""

    ONLINE = "online"
    LOST = "lost"
    FENCED = "fenced"
    """It is proved that nothing of its incarnation runs any more."""
    LEAVING = "leaving"
    LEFT = "left"
    UNMANAGED = "unmanaged"


class RequestedRole(StrEnum):
    """What ``join --role`` asked for."""

    AUTOMATIC = "automatic"
    VOTER = "voter"
    SATELLITE = "satellite"
    WITNESS = "witness"


class StopReason(StrEnum):
    """How a unit came to be down on the node that held its grant."""

    STOPPED = "stopped"
    FAILED = "failed"
    FINISHED = "finished"
    """The unit exited by itself or its start was cancelled: it stays down until a new start request."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InitCluster:
    """The first entry: the cluster and its first node."""

    cluster: str
    cluster_id: str
    node: NodeName
    address: str
    port: int
    fingerprint: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AddToken:
    """A one-time join token; only the hash of its secret is kept."""

    token: str
    secret_hash: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Join:
    """A new node spends a token."""

    token: str
    secret_hash: bytes
    node: NodeName
    address: str
    port: int
    fingerprint: str
    role: RequestedRole


@dataclass(frozen=True, slots=True, kw_only=True)
class SetNode:
    """A node's state; ``boot`` is its incarnation, empty when a peer reports it."""

    node: NodeName
    state: NodeState
    boot: str = ""
    has_watchdog: bool | None = None
    """Whether the node resets itself when it cannot renew its lease, which bounds the takeover time (safety
    section 3). None leaves the value unchanged; a new incarnation has a watchdog until it reports otherwise.
    """
    since: int | None = None
    """Take effect only while this entry is the latest about the node's state: a delayed command must not
    take effect after the node's departure.
    """
    lease_usec: int = 0
    """How long a lease the node asks for (LeaseSec=); see NodeRow."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DrainNode:
    """Whether units are to be kept off a node by an administrator's word."""

    node: NodeName
    is_drained: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveNode:
    """Forget a node that has left: its certificate is accepted no more."""

    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecReport:
    """One unit as one node annotates it; no spec when the node has it no more."""

    unit: UnitName
    spec: UnitSpec | None
    is_running: bool = False
    """Whether a copy runs on the node: it counts if no grant accounts for it when this is applied."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportSpecs:
    """What changed in a node's annotations; ``is_complete`` replaces all that it reported before."""

    node: NodeName
    reports: tuple[SpecReport, ...]
    is_complete: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class AdoptSpec:
    """Take the spec that one node reports, whatever the others say."""

    unit: UnitName
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class NewGrant:
    """One instance of a unit may run on one node; the epoch is the index of the entry that says so."""

    unit: UnitName
    instance: int
    node: NodeName
    in_place: bool = False
    """It runs there already, since before it was annotated; void when it does not any more."""
    relieves: int | None = None
    """The instance that leaves its node as soon as this one is up (MoveMode=start-first)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetDesired:
    """What an administrator wants of a unit.

    A start reaches the units that it requires, wants or binds to as well, as a start job does in PID 1.
    """

    unit: UnitName
    desired: Desired
    node: NodeName
    """Where it was said."""
    revision: int | None = None
    """Take effect only if the row still has this revision; for a request that was not committed in time."""
    only_if_absent: bool = False
    """A start at boot sets the desired state only if the unit has none yet."""
    only_if_unneeded: bool = False
    """Nobody has said it: the leader sees that nothing needs a unit with StopWhenUnneeded=."""
    is_canceled: bool = False
    """A start was called off before the unit had begun: nothing goes down with it."""
    grants: tuple[NewGrant, ...] = ()
    """The plan that follows from a start, made in advance; void unless ``applied`` is the entry before."""
    applied: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveUnit:
    """Move a unit's only instance to a node, until it is stopped or moved again."""

    unit: UnitName
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Revocation:
    """The holder is to stop the unit and give the grant back."""

    unit: UnitName
    instance: int
    epoch: Epoch


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The leader's decisions, void unless the state still has the revision they were computed from."""

    revision: int
    grants: tuple[NewGrant, ...]
    revokes: tuple[Revocation, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """The holder's proof of a clean stop: the grant is free."""

    unit: UnitName
    node: NodeName
    epoch: Epoch
    ending: StopReason
    reason: str = ""
    was_up: bool = False
    """Whether it was active under this grant, or did its work: only that is recovered when it fails."""
    was_skipped: bool = False
    """Whether it never ran, by a condition of its own: that is no success."""
    has_worked: bool = False
    """Whether it did its work without ever being active, as a oneshot does."""
    is_unclean: bool = False
    """Whether its stop has left it failed, as a program does that exits with 143: that is no success."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OneshotResult:
    """A start of an instance of what runs everywhere that went well, and after which it is not active."""

    revision: int
    """Of the word for which it was made."""
    was_skipped: bool
    """Whether a condition of the unit's own did not hold; else it has done its work."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """ActiveState of one unit, or the SubState auto-restart."""

    unit: UnitName
    active: str
    is_stopped: bool = False
    """Whether a stop job has taken down an instance of what runs everywhere, which is no word in the log.

    Of one that is still up: that it has such a job, for whatever reason.
    """
    oneshot_result: OneshotResult | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Observe:
    """What changed on a node, reported after the fact; no grant hangs on it."""

    node: NodeName
    observations: tuple[Observation, ...]
    applied: int | None = None
    """Up to which entry the node knew the log then; a report may wait long for a majority."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Alarm:
    """An order or a proof that could not be kept, for history and status."""

    node: NodeName
    unit: UnitName
    text: str


class Proof(StrEnum):
    """What shows that nothing of a node's incarnation runs any more (safety section 1)."""

    DEVICE = "device"
    """A fence device confirmed it."""
    LEASE = "lease"
    """The node's lease has expired, so its watchdog has reset it."""
    OPERATOR = "operator"
    """An administrator gave their word."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fenced:
    """Proof that an incarnation of a node is gone: its grants are void, and it may not come back."""

    node: NodeName
    boot: str
    proof: Proof
    by: NodeName
    text: str = ""
    since: int = 0
    """Of a lease: the entry that called the node lost. A node that has been back since has a new lease."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportDevices:
    """Which nodes the sender could fence."""

    node: NodeName
    targets: tuple[NodeName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SetAttribute:
    """A node's attribute, as an administrator says; an empty value takes it away."""

    node: NodeName
    name: str
    value: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetFailures:
    """A unit's failures on a node are too old to count (FailureExpireSec=), by the leader's clock."""

    unit: UnitName
    node: NodeName
    count: int
    """How many there were when the time was up; void if another one came meanwhile."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GiveUpWaiting:
    """A unit has waited long enough for a node that was shut down, by the leader's clock."""

    unit: UnitName
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class CloseLog:
    """This log ends here, and the cluster goes on in another one, which begins with the state of now."""

    successor: str
    """Who keeps that one, as in synod.conf(5)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartLock:
    """A unit is about to start, or its start is over; others must not start meanwhile (Serialize=)."""

    unit: UnitName
    node: NodeName
    epoch: Epoch
    is_over: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitExited:
    """A unit went down and keeps its grant: it is restarted, or waits for the one it went down with.

    Or, with the epoch 0, an instance that needs none. Told only of units with OnFailure= or OnSuccess=.
    """

    unit: UnitName
    node: NodeName
    epoch: Epoch
    has_failed: bool


class TicketVerb(StrEnum):
    """What is said of a ticket; the words are Pacemaker's."""

    GRANT = "grant"
    REVOKE = "revoke"
    STANDBY = "standby"
    """Do as if it was revoked, without giving it away."""
    ACTIVATE = "activate"


@dataclass(frozen=True, slots=True, kw_only=True)
class SetTicket:
    """A word about a ticket, by an administrator or by a tool that deals in them."""

    ticket: str
    verb: TicketVerb
    at_usec: int
    """When it was said, since 1970, by the clock of the node on which it was: for people only."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pause:
    """Whether all units are left to administrators for a while, as with Manage=no."""

    is_paused: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class SetProperty:
    """A property of the whole cluster, as an administrator says; an empty value resets it."""

    name: str
    value: str


@dataclass(frozen=True, slots=True, kw_only=True)
class NoOp:
    """Changes nothing: who sees it applied has applied all that was committed when it was proposed."""


Command = (
    InitCluster
    | AddToken
    | Join
    | SetNode
    | DrainNode
    | RemoveNode
    | ReportSpecs
    | AdoptSpec
    | SetDesired
    | MoveUnit
    | Plan
    | Release
    | Observe
    | Alarm
    | Fenced
    | ReportDevices
    | SetAttribute
    | ForgetFailures
    | CloseLog
    | StartLock
    | UnitExited
    | SetTicket
    | Pause
    | SetProperty
    | GiveUpWaiting
    | NoOp
)


COMMANDS: Final = Codec(
    {
        1: InitCluster,
        2: AddToken,
        3: Join,
        4: SetNode,
        5: DrainNode,
        6: RemoveNode,
        7: ReportSpecs,
        8: AdoptSpec,
        9: SetDesired,
        10: MoveUnit,
        11: Plan,
        12: Release,
        13: Observe,
        14: Alarm,
        15: Fenced,
        16: ReportDevices,
        20: SetAttribute,
        21: ForgetFailures,
        22: CloseLog,
        23: StartLock,
        24: UnitExited,
        25: SetTicket,
        26: Pause,
        27: SetProperty,
        28: GiveUpWaiting,
        29: NoOp,
        # Parts of the above.
        64: SpecReport,
        65: UnitSpec,
        66: NewGrant,
        67: Revocation,
        68: Observation,
    },
    max_bytes=COMMAND_BYTES_MAX,
)


def encode_command(command: Command) -> bytes:
    """Turn a command into the payload of a log entry."""
    return COMMANDS.encode(command)


def decode_command(payload: bytes) -> Command:
    """Read the payload of a log entry; raise MalformedError when it is none."""
    command = COMMANDS.decode(payload)
    if not isinstance(command, Command):
        raise MalformedError(f"a {type(command).__name__} is not a command, only a part of a command")
    return command
