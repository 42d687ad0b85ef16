# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands that the ordered log replicates, one frozen dataclass each.

The field order is the format on disk and on the wire: add new fields last, with a default. Every command
also has a ``TAG``, which identifies it in those formats, and a feature ``LEVEL`` (levels.py). Its right is
in engine/context/rights.py. The union ``Command`` includes the commands that other modules define.

``LEVEL`` has no default, so that no new command reaches old agents by an oversight.
"""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, TypeAlias

from synod.base.codec import SINCE
from synod.base.exits import ExitStatus
from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.model.anchors import AnchorGrants
from synod.model.applications import ApplicationCommand
from synod.model.data_reports import ReportData
from synod.model.disks import ReportDisks
from synod.model.files.aliases import ReportNames
from synod.model.files.pushes import PushCommand
from synod.model.files.store import ReportFiles, SetFiles
from synod.model.inhibitors import InhibitorCommand
from synod.model.job_notes import NoteJobs
from synod.model.ocf import OcfCommand
from synod.model.spec import UnitSpec
from synod.model.timers import NoteRun, ReportTimer

COMMAND_BYTES_MAX: Final = 1 << 20
"""The maximum size of an encoded command: enough for a few thousand units, but a limit for a faulty peer."""
FENCE_TIMEOUT_USEC: Final = Usec(20 * USEC_PER_SEC)
"""The TimeoutSec= of a fence device that states none, and whose agent needs no more (synod.fence(5))."""
FINISHED_NORMALLY: Final = "it finished normally"
"""The reason of a Release after a run that ended by itself and with success.

This text is a format: the log and snapshots store it, and the planner compares it.
"""
SKIPPED: Final = "its start was skipped because of an unmet condition"
"""The reason of a failure that is no failure for systemd. It is a format too: the status compares it."""


class Desired(StrEnum):
    """The desired state of a unit in the whole cluster."""

    STARTED = "started"
    STOPPED = "stopped"


class NodeState(StrEnum):
    """The state of a node, as ``synodctl list-nodes`` shows it."""

    ONLINE = "online"
    LOST = "lost"
    FENCED = "fenced"
    """The log has proof that the node's incarnation no longer runs any exclusive unit."""
    LEAVING = "leaving"
    LEFT = "left"
    UNATTENDED = "unmanaged"


class StopReason(StrEnum):
    """Why a unit is down on the node that held its grant."""

    STOPPED = "stopped"
    FAILED = "failed"
    FINISHED = "finished"
    """The unit exited by itself or its start was cancelled: it stays down until a new start request."""


class RequestedRole(StrEnum):
    """The role that ``synodctl join --role`` or ``synodctl set-role`` requested."""

    AUTOMATIC = "automatic"
    VOTER = "voter"
    SATELLITE = "satellite"
    WITNESS = "witness"

    @property
    def may_administer(self) -> bool:
        """Whether a node with this role may administer the cluster, and so gets the authority's key."""
        return self in (RequestedRole.AUTOMATIC, RequestedRole.VOTER)


@dataclass(frozen=True, slots=True, kw_only=True)
class InitCluster:
    """The first entry of the log, which names the cluster and its first node."""

    TAG = 1
    LEVEL = 1

    cluster: str
    cluster_id: str
    node: NodeName
    address: str
    port: int
    fingerprint: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AddToken:
    """A one-time join token; only the hash of its secret is kept. The state keeps this command as it is.

    The log has no clock. So the times are microseconds since 1970 on the clock of the proposer, and an
    expired token is dropped when the next token is added.
    """

    TAG = 2
    LEVEL = 1

    token: str
    secret_hash: bytes
    node: str = ""
    """The node that made the token. The token ends when that node leaves or is removed."""
    role: RequestedRole = RequestedRole.AUTOMATIC
    """The role of the node that uses the token. AUTOMATIC lets that node choose."""
    at_usec: int = 0
    expires_usec: int = 0
    """The last time at which the token is valid."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevokeToken:
    """Ends a join token that has not been used."""

    TAG = 50
    LEVEL = 1

    token: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RotateKeys:
    """Asks the leader to replace the gossip key. The key itself never enters the log."""

    TAG = 60
    LEVEL = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class PreferParent:
    """Replaces what ``synodctl set-parent`` has set for some nodes. The defaults remove that setting."""

    TAG = 57
    LEVEL = 1

    nodes: tuple[NodeName, ...]
    parent: str = ""
    """The parent that these children prefer."""
    is_avoided: bool = False
    """Whether all children avoid these parents."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Join:
    """Adds a node to the cluster, and consumes its join token."""

    TAG = 3
    LEVEL = 1

    token: str
    secret_hash: bytes
    node: NodeName
    address: str
    port: int
    fingerprint: str
    role: RequestedRole
    level: int = 1
    """The feature level that the node's agent supports."""
    at_usec: int = 0
    """The time of the request in microseconds since 1970, on the clock of the member that admits it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetRole:
    """Sets the role by which the leader decides whether a node votes. The node's rights do not change."""

    TAG = 62
    LEVEL = 1

    node: NodeName
    role: RequestedRole


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """What a node knows of its relation to its previous incarnation (docs/safety.md, 2.3)."""

    hardware: str = ""
    """Identifies the physical or virtual machine; empty if it has no id."""
    ended: str = ""
    """The incarnation that, according to the node's disk, stopped all its exclusive units at a shutdown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetNode:
    """Sets a node's state. ``boot`` is the node's incarnation, or empty if a peer sends the command."""

    TAG = 4
    LEVEL = 1

    node: NodeName
    state: NodeState
    boot: str = ""
    has_watchdog: bool | None = None
    """Whether the node resets itself when it cannot renew its lease.

    That reset bounds the takeover time (docs/safety.md, section 3). None leaves the value unchanged. A new
    incarnation has a watchdog until it reports otherwise.
    """
    since: int | None = None
    """Apply the command only if the entry with this index is still the latest about the node's state.

    A delayed command must not take effect after the node's departure.
    """
    lease_usec: int = 0
    """The length of the lease that the node requests (LeaseSec=); see ``NodeRow.lease_usec``."""
    level: int | None = None
    """The feature level that a registering agent supports. None leaves the value unchanged."""
    origin: Origin = Origin()
    is_shutdown: bool = False
    """Whether the node is leaving because its machine shuts down."""
    hardware_watchdog_usec: int | None = None
    """See ``NodeRow.hardware_watchdog_usec``. None leaves the value unchanged."""
    machine: str | None = field(default=None, metadata={SINCE: 3})
    """See ``NodeRow.machine``. None leaves the value unchanged."""
    at_usec: int = field(default=0, metadata={SINCE: 3})
    """The time for the alarms about lost jobs, in microseconds since 1970; 0 if it is unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportManager:
    """Records whether a node's agent reaches its PID 1; see the fields of the same names in ``NodeRow``."""

    TAG = 76
    LEVEL = 2

    node: NodeName
    is_unresponsive: bool
    lacks_bus: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportLag:
    """Records whether a node keeps up with the log (docs/safety.md, 2.10)."""

    TAG = 223
    LEVEL = 3

    node: NodeName
    is_lagging: bool
    misses_entries: bool
    applied: int
    """The last entry that the node has applied. With ``misses_entries`` it gives up the later grants.

    It gives up none with 0.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class DrainNode:
    """Drains or undrains a node at an administrator's request."""

    TAG = 5
    LEVEL = 1

    node: NodeName
    is_drained: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class SetAddress:
    """Records a node's new address. It is refused unless ``serial`` is above ``NodeRow.address_serial``."""

    TAG = 51
    LEVEL = 1

    node: NodeName
    address: str
    serial: int


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreDesired:
    """Sets the desired states of a backup. As a single entry, it starts no unit that the backup stops."""

    TAG = 52
    LEVEL = 1

    started: tuple[UnitName, ...]
    stopped: tuple[UnitName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveNode:
    """Removes a node that has left, is off or is fenced. Its certificate is no longer accepted."""

    TAG = 6
    LEVEL = 1

    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecReport:
    """A node's annotation of a unit. ``spec`` is None if the node no longer has the annotation."""

    unit: UnitName
    spec: UnitSpec | None
    is_running: bool = False
    """Whether the unit runs on the node. Without a grant there, it is a pre-existing instance."""
    error: str = ""
    """An error of ``synodctl verify`` that keeps the unit from starting on the node."""
    is_late: bool = field(default=False, metadata={SINCE: 2})
    """Whether the running instance is late (engine/units/late.py), so that it must yield to others."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportSpecs:
    """Changes to a node's annotations. With ``is_complete``, it replaces the node's earlier reports."""

    TAG = 7
    LEVEL = 1

    node: NodeName
    reports: tuple[SpecReport, ...]
    is_complete: bool = False
    adopted: bytes = b""
    """A bitmap over ``ClusterState.rows``: further units, idle on the node, with the adopted annotation."""
    checksum: bytes = b""
    """The ``adoption.checksum()`` of those annotations. The command is refused if one has changed since."""
    at_usec: int = field(default=0, metadata={SINCE: 2})
    """The time in microseconds since 1970, if this may be the first annotation of a unit; else 0."""
    unreachable: tuple[NodeName, ...] = field(default=(), metadata={SINCE: 2})
    """With ``at_usec``: the online nodes that the node cannot reach. They may be about to be lost."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportUnnamed:
    """Reports stopped template instances that nothing on a node names; see instances.py."""

    TAG = 193
    LEVEL = 2

    node: NodeName
    unnamed: tuple[UnitName, ...]
    named: tuple[UnitName, ...] = ()
    """The instances for which the node withdraws an earlier report."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AdoptSpec:
    """Adopts the spec that ``node`` reports, even if other nodes report a different spec."""

    TAG = 8
    LEVEL = 1

    unit: UnitName
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class NewGrant:
    """Allows an instance of a unit to run on a node. The index of the entry becomes the grant's epoch."""

    unit: UnitName
    instance: int
    node: NodeName
    in_place: bool = False
    """Whether the grant is for a pre-existing instance. It is void if that instance has stopped since."""
    relieves: int | None = None
    """The instance that stops as soon as the new instance is up (MoveMode=start-first)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetDesired:
    """Sets the desired state of a unit.

    Like a start job in PID 1, a start also applies to the units that the unit requires, wants or binds to.
    """

    TAG = 9
    LEVEL = 1

    unit: UnitName
    desired: Desired
    node: NodeName
    """The node on which the request was made."""
    revision: int | None = None
    """Apply the command only if the unit still has this revision, since the commit may come late."""
    only_if_absent: bool = False
    """A start at boot sets the desired state only if the unit has none yet."""
    only_if_unneeded: bool = False
    """Stop the unit only if no unit needs it. The leader sets this for StopWhenUnneeded=."""
    is_canceled: bool = False
    """The request cancels a start before the unit began to run, so no other unit stops with it."""
    grants: tuple[NewGrant, ...] = ()
    """The grants for a start, planned in advance. They are void unless ``applied`` is the previous entry."""
    applied: int | None = None
    user: str = ""
    """Who has asked through synodctl or org.synod1, for the history. systemd names no user for its jobs."""
    along: tuple[UnitName, ...] = field(default=(), metadata={SINCE: 2})
    """Further units of a start, so that one plan places them all. If any is refused, none is started."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetMask:
    """Masks or unmasks a unit. A mask also sets the desired state to stopped (docs/safety.md, 6.7)."""

    TAG = 194
    LEVEL = 2

    unit: UnitName
    is_masked: bool
    may_stop: bool = False
    """Without this, a mask is refused if it would stop a unit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveUnit:
    """Move a unit's only instance to a node, once. A unit that is down has its next start there."""

    TAG = 10
    LEVEL = 1

    unit: UnitName
    node: NodeName
    along: tuple[UnitName, ...] = ()
    """The other units of its group, which move too."""
    is_forced: bool = field(default=False, metadata={SINCE: 3})
    """Whether the local data of these units counts as being on ``node`` from now on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Revocation:
    """Tells the holder of a grant to stop the unit and release the grant."""

    unit: UnitName
    instance: int
    epoch: Epoch
    to: NodeName | None = None
    """The node on which the unit must be placed next, as after ``synodctl move``; None for any node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The leader's placement decisions. The plan is refused unless the state still has ``revision``."""

    TAG = 11
    LEVEL = 1

    revision: int
    grants: tuple[NewGrant, ...]
    revokes: tuple[Revocation, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """The holder's proof that the unit has stopped cleanly, which ends the grant."""

    TAG = 12
    LEVEL = 1

    unit: UnitName
    node: NodeName
    epoch: Epoch
    ending: StopReason
    reason: str = ""
    was_up: bool = False
    """Whether the unit was active under this grant, or ran to completion. Recovery requires that."""
    was_skipped: bool = False
    """Whether the unit never ran, because its own condition failed. That is not a success."""
    has_worked: bool = False
    """Whether the unit ran to completion without ever being active, as a oneshot does."""
    is_unclean: bool = False
    """Whether the stop left the unit failed, for example with exit status 143. That is not a success."""
    is_failed_oneshot: bool = False
    """Whether a oneshot without RemainAfterExit= has failed. It may have done a part of its work."""
    is_batch: bool = field(default=False, metadata={SINCE: 2})
    """Whether the unit is meant to end (engine/units/endings.py). Any other unit must stay active."""
    had_stop_job: bool = field(default=False, metadata={SINCE: 2})
    """Whether a stop job of unknown origin has ended the unit. It may have been an administrator's."""
    rules_out_node: bool = field(default=False, metadata={SINCE: 2})
    """Whether the failure counts as if the unit had reached FailureLimit= on the node."""
    succeeded_usec: int = field(default=0, metadata={SINCE: 3})
    """When a job has succeeded, in microseconds since 1970; otherwise 0."""
    served_request: int | None = field(default=None, metadata={SINCE: 3})
    """For a job: the last ``Grant.requested`` that its node had applied before the end of the run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OneshotResult:
    """A successful start of a per-node unit's instance, after which the instance is not active."""

    revision: int
    """The revision of the start request that caused the start."""
    was_skipped: bool
    """True if the unit's own condition failed; False if the unit ran to completion."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """The ActiveState of a unit on a node, or the SubState auto-restart."""

    unit: UnitName
    active: str
    is_stopped: bool = False
    """Whether a stop job has stopped an instance of a per-node unit, which is not a stop request in the log.

    For an instance that is still up: whether it has a stop job, for whatever reason.
    """
    oneshot_result: OneshotResult | None = None
    is_waiting: bool = field(default=False, metadata={SINCE: 2})
    """Whether the node is one of ``Row.waiting_on``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observe:
    """Reports changes of unit states on a node after they happened. It is not a proof that ends a grant."""

    TAG = 13
    LEVEL = 1

    node: NodeName
    observations: tuple[Observation, ...]
    applied: int | None = None
    """The last entry that the node had applied when it reported. The commit may come much later."""
    anchors: tuple[UnitName, ...] = field(default=(), metadata={SINCE: 3})
    """The units whose grants on the node become anchored, so that a start needs no AnchorGrants."""


class AlarmKind(StrEnum):
    """The cause of an alarm. alarms.py describes how each kind ends."""

    EVENT = "event"
    FENCING_FAILED = "fencing-failed"
    SURPLUS = "conflict"
    STOP_FAILED = "stop-failed"
    ROGUE = "rogue"
    FILE_ERROR = "file-error"
    UNHEALTHY = "unhealthy"


@dataclass(frozen=True, slots=True, kw_only=True)
class Alarm:
    """Reports a problem to administrators. The state keeps this command until the alarm ends."""

    TAG = 14
    LEVEL = 1

    node: NodeName
    unit: UnitName
    text: str
    kind: AlarmKind = AlarmKind.EVENT
    at_usec: int = 0
    """Microseconds since 1970 on the proposer's clock, for display only."""
    is_acknowledged: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ClearAlarm:
    """Ends the alarm of the entry at ``index``, because its cause on ``node`` is gone."""

    TAG = 44
    LEVEL = 1

    node: NodeName
    index: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AcknowledgeAlarms:
    """Records that an administrator knows of the alarms of these entries."""

    TAG = 45
    LEVEL = 1

    indexes: tuple[int, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ResetFailed:
    """Forgets the failures of these units on all nodes; of every unit if none is named."""

    TAG = 46
    LEVEL = 1

    units: tuple[UnitName, ...]


VIRTUAL: Final = "virtual"
PHYSICAL: Final = "physical"
"""The values of ``NodeRow.machine``."""
SBD_DISK: Final = "sbd"
SCSI_DISK: Final = "scsi"


class Proof(StrEnum):
    """The kind of proof that a node's incarnation has ended (docs/safety.md, section 1)."""

    DEVICE = "device"
    """A fence device confirmed that the node is off."""
    LEASE = "lease"
    """The node's lease has expired, and it has a watchdog or its hardware has booted again."""
    OPERATOR = "operator"
    """An administrator ran ``synodctl confirm-off``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fenced:
    """Proof that an incarnation of a node has ended. Its grants are void, and it cannot register again.

    If a grant or a lock outlives this proof (proofs.py), only the others end, and the node stays lost.
    """

    TAG = 15
    LEVEL = 1

    node: NodeName
    boot: str
    proof: Proof
    by: NodeName
    text: str = ""
    since: int = 0
    """The index of the entry that declared the node lost, or that last set its state.

    A proof by lease or by an administrator is refused if the node's state has been set again since. A node
    that has returned in between has a new lease.
    """
    disk: str = field(default="", metadata={SINCE: 3})
    """SBD_DISK or SCSI_DISK if the device is a disk, which only has the node reset itself."""
    at_usec: int = field(default=0, metadata={SINCE: 3})
    """The time for the alarms about lost jobs, in microseconds since 1970; 0 if it is unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportDevices:
    """Reports the nodes that ``node`` can fence. ``NodeRow`` describes the fields."""

    TAG = 16
    LEVEL = 1

    node: NodeName
    targets: tuple[NodeName, ...]
    auxiliary: tuple[NodeName, ...] = ()
    timeout_usec: int = FENCE_TIMEOUT_USEC
    delays: tuple[tuple[NodeName, int], ...] = field(default=(), metadata={SINCE: 2})
    disks: tuple[tuple[NodeName, str], ...] = field(default=(), metadata={SINCE: 3})


@dataclass(frozen=True, slots=True, kw_only=True)
class SetAttribute:
    """Sets an attribute of a node. An empty value removes the attribute."""

    TAG = 20
    LEVEL = 1

    node: NodeName
    name: str
    value: str
    boot: str = ""
    """For a runtime attribute, an incarnation of the node. The value lasts as long as that boot."""
    is_by_program: bool = field(default=False, metadata={SINCE: 2})
    """Whether a program has asked, and no administrator. That makes the attribute a fact (facts.py)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetFailures:
    """Clears a unit's fail count on a node.

    Either FailureExpireSec= has passed on the leader's clock, or the unit's files have changed on the node.
    """

    TAG = 21
    LEVEL = 1

    unit: UnitName
    node: NodeName
    count: int
    """The fail count when it expired. The command is refused if the count has changed since."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CountFailures:
    """Adds to a fail count when no grant ends: systemd has restarted the unit, or it is a per-node unit."""

    TAG = 180
    LEVEL = 2

    unit: UnitName
    node: NodeName
    count: int
    """The number of new failures, at least 1."""
    reason: str
    """The reason for the last of them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Retry:
    """Gives a unit one more attempt on nodes that its failures rule out, after a pause on the leader."""

    TAG = 181
    LEVEL = 2

    unit: UnitName
    counts: tuple[tuple[NodeName, int], ...]
    """The nodes, each with its fail count when the pause began. A count that has changed is left alone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartProviders:
    """Starts the providers for which a unit waits, and which nobody is starting (providers.py)."""

    TAG = 192
    LEVEL = 2

    unit: UnitName
    node: NodeName
    """The node that has seen the unit wait."""
    revision: int
    """The highest revision of those providers. The command is refused if that has changed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GiveUpWaiting:
    """Ends a unit's wait for a node that was shut down, because it timed out on the leader's clock."""

    TAG = 28
    LEVEL = 1

    unit: UnitName
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class CloseLog:
    """Ends this log. The cluster continues in a new log, which begins with the current state."""

    TAG = 22
    LEVEL = 1

    successor: str
    """The backend of the new log: a value of Log= in synod.conf(5)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartLock:
    """Takes a unit's start lock before its start, or releases the lock afterwards (Serialize=)."""

    TAG = 23
    LEVEL = 1

    unit: UnitName
    node: NodeName
    epoch: Epoch
    is_over: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitExited:
    """Reports an exit after which the unit keeps its grant.

    The unit is being restarted, or waits for the unit that it stopped with. Epoch 0 stands for an instance
    of a per-node unit. The command is only sent for units with OnFailure= or OnSuccess=.
    """

    TAG = 24
    LEVEL = 1

    unit: UnitName
    node: NodeName
    epoch: Epoch
    has_failed: bool


class TicketVerb(StrEnum):
    """An operation on a ticket. The names are Pacemaker's."""

    GRANT = "grant"
    REVOKE = "revoke"
    STANDBY = "standby"
    """Treat the ticket as revoked, although the cluster keeps it."""
    ACTIVATE = "activate"

    @property
    def changes_holder(self) -> bool:
        """Whether the ticket registry decides about this operation if the ticket is shared."""
        return self in (TicketVerb.GRANT, TicketVerb.REVOKE)


@dataclass(frozen=True, slots=True, kw_only=True)
class SetTicket:
    """Changes a ticket at the request of an administrator or a ticket manager."""

    TAG = 25
    LEVEL = 1

    ticket: str
    verb: TicketVerb
    at_usec: int
    """The time of the request in microseconds since 1970, on the requesting node's clock. For display only.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Pause:
    """Pauses or resumes the cluster. During a pause, all units are treated as if they had Manage=no."""

    TAG = 26
    LEVEL = 1

    is_paused: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfirmPause:
    """Reports that a node has applied the Pause entry at ``index``, and has disarmed its watchdog.

    For the entry of a resume: that the node depends on its fence disk again (docs/safety.md, 3.20).
    """

    TAG = 55
    LEVEL = 1

    node: NodeName
    index: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PowerOff:
    """Lists those of ``nodes`` that are online as leaving, and tells them to power their machines off."""

    TAG = 32
    LEVEL = 1

    nodes: tuple[NodeName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SetProperty:
    """Sets a cluster property at an administrator's request. An empty value resets the property."""

    TAG = 27
    LEVEL = 1

    name: str
    value: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SetMesh:
    """Sets the nodes that have streams to each other and serve as parents; none for a single tier."""

    TAG = 56
    LEVEL = 1

    nodes: tuple[NodeName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class NoOp:
    """Changes nothing. A node that applies it has applied every entry committed before it was proposed."""

    TAG = 29
    LEVEL = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordRequest:
    """Changes nothing. It tells the history that a user on ``node`` has made a request."""

    TAG = 137
    LEVEL = 1

    node: NodeName
    user: str
    verb: str
    subject: str
    """The unit, ticket or node that the request is about, if any."""
    text: str
    failure: str = ""
    """The error of a request that was recorded earlier."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MirrorTicket:
    """Copies a ticket from the ticket registry. ``Ticket`` describes the fields."""

    TAG = 124
    LEVEL = 1

    ticket: str
    holder: str = ""
    tenure: int = 0
    expiry_usec: int = 0
    is_granted: bool = False
    is_standby: bool = False
    at_usec: int = 0
    is_deleted: bool = False
    """Whether the ticket is no longer shared. It becomes a local ticket that is not granted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UseTicket:
    """Records that a node may run units of a shared ticket, or the proof that it runs none."""

    TAG = 125
    LEVEL = 1

    ticket: str
    node: NodeName
    is_used: bool
    since: int
    """The node's ``NodeRow.since``. The command of an earlier agent must not take effect late."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeclineTicket:
    """Records that a node cannot hold leases of an expiring ticket, or that it can again."""

    TAG = 126
    LEVEL = 1

    ticket: str
    node: NodeName
    is_declined: bool


# The commands that concern the ticket registry carry registries and operations as bytes (sites/encoding.py),
# in the form in which sites exchange them. sites/table.py applies them.


@dataclass(frozen=True, slots=True, kw_only=True)
class SetSite:
    """Makes the cluster the site ``name`` of a registry that lists it. An empty name ends that."""

    TAG = 116
    LEVEL = 1

    name: str
    registry: bytes = b""
    at_usec: int = 0
    """The time in microseconds since 1970. For display only."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AskRegistry:
    """Passes an administrator's operation to the leader. It changes no state."""

    TAG = 117
    LEVEL = 1

    operation: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimMember:
    """Takes over the site's Raft member. Refused unless ``owner`` is the current owner's number plus 1."""

    TAG = 118
    LEVEL = 1

    owner: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The result of the AskRegistry at the index ``request``."""

    request: int
    status: ExitStatus
    text: str = ""
    site: str = ""
    """The site that is to get the ticket, after a grant or a move."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TicketOutage:
    """A unit of a shared ticket that is not known to be up. An empty ``unit`` stands for all its units."""

    ticket: str
    unit: str
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveMember:
    """Stores the output of the site's member, if this is the next command of the current owner."""

    TAG = 119
    LEVEL = 1

    owner: int
    sequence: int
    writes: tuple[bytes, ...] = ()
    """Raft's writes, which only engine/sites/storage.py reads."""
    is_compacted: bool = False
    """Whether ``writes`` replace all earlier writes."""
    registry: bytes = b""
    """The registry as the member has applied it; empty if there were only renewals."""
    forced: tuple[bytes, ...] = ()
    """ForceTenure operations that take effect at this site at once."""
    reachable: tuple[str, ...] = ()
    answers: tuple[Answer, ...] = ()
    at_usec: int = 0
    """The time in microseconds since 1970. For display only."""
    is_informed: bool = False
    """Whether the owner has checked the manual tickets. Only then do the following fields apply."""
    unconfirmed: tuple[str, ...] = field(default=(), metadata={SINCE: 2})
    """The manual tickets that another site may have taken by force while this site was down."""
    boots: tuple[tuple[NodeName, str], ...] = field(default=(), metadata={SINCE: 2})
    """The last boot of each node that an owner has seen, by which the next check notices an outage."""
    outages: tuple[TicketOutage, ...] = field(default=(), metadata={SINCE: 2})
    """Replaces ``SiteTable.outages``, whatever ``is_informed`` is."""


SiteCommand: TypeAlias = SetSite | AskRegistry | ClaimMember | SaveMember


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """The result of applying a command: the affected units and nodes, or a refusal."""

    refusal: str = ""
    """Why the command did not take effect; empty if it did."""
    units: tuple[UnitName, ...] = ()
    """A unit may have no row, or may have lost it by this command."""
    nodes: tuple[NodeName, ...] = ()
    offered: tuple[UnitName, ...] = ()
    """Further units that only gained a possible node. Only that node and the leader must check them."""
    attributes: tuple[str, ...] = ()
    """If not empty, nothing has changed about ``nodes`` but the attributes with these names."""

    @property
    def is_about_nodes(self) -> bool:
        """Whether a node has changed in more than its attributes, which may concern any unit."""
        return bool(self.nodes) and not self.attributes


Command = (
    InitCluster
    | AddToken
    | RevokeToken
    | RotateKeys
    | SetFiles
    | PushCommand
    | ReportFiles
    | ReportNames
    | Join
    | SetNode
    | ReportManager
    | ReportLag
    | DrainNode
    | SetRole
    | SetAddress
    | RestoreDesired
    | RemoveNode
    | ReportSpecs
    | ReportUnnamed
    | AdoptSpec
    | SetDesired
    | SetMask
    | MoveUnit
    | Plan
    | Release
    | Observe
    | Alarm
    | ClearAlarm
    | AcknowledgeAlarms
    | ResetFailed
    | Fenced
    | ReportDevices
    | ReportDisks
    | ReportData
    | NoteJobs
    | SetAttribute
    | ForgetFailures
    | CountFailures
    | Retry
    | CloseLog
    | StartLock
    | UnitExited
    | SetTicket
    | MirrorTicket
    | UseTicket
    | DeclineTicket
    | Pause
    | ConfirmPause
    | SetProperty
    | GiveUpWaiting
    | ReportTimer
    | NoteRun
    | AnchorGrants
    | StartProviders
    | NoOp
    | RecordRequest
    | PowerOff
    | SetMesh
    | PreferParent
    | SiteCommand
    | InhibitorCommand
    | ApplicationCommand
    | OcfCommand
)
