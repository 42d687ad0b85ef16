# SPDX-License-Identifier: LGPL-2.1-or-later
"""Requests from local clients: the processes of the gate, await and hold units, and synodctl."""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import Usec
from synod.model.commands import Command, RequestedRole, TicketVerb
from synod.model.sites.operations import Requested
from synod.model.sites.registry import Site
from synod.model.stop_origin import StopOrigin


@dataclass(frozen=True, slots=True, kw_only=True)
class GateRequest:
    """From synod-gate@: open the gate if the unit may start here, or else start it elsewhere and wait.

    ``job`` is the type of the unit's current job. A gate can outlive the start job that pulled it in.
    """

    unit: UnitName
    job: str = "start"


@dataclass(frozen=True, slots=True, kw_only=True)
class AwaitRequest:
    """From synod-await@: wait until the provider is up."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class HoldRequest:
    """From the stop of synod-hold@: wait until the unit may stop. ``job`` is the unit's current job type.

    Before the host passes this request on, it reports a state of the hold that is at least as recent as the
    request. The stop of a masked unit applies to this node only.
    """

    unit: UnitName
    job: str
    is_masked: bool = False
    has_failed: bool = False
    """Whether the unit is already down and Restart= is starting it again."""
    since: Usec | None = None
    """The time at which the hold began to stop, or a later time; None if unknown."""
    origin: StopOrigin | None = None
    """Where the stop began, unless a request has named the unit. May be missing for this agent's stops."""

    @property
    def is_restart(self) -> bool:
        """Whether the same job starts the unit again. Since systemd 254, Restart= uses a start job."""
        return self.job in ("restart", "try-restart") or (self.has_failed and self.job == "start")


@dataclass(frozen=True, slots=True, kw_only=True)
class HealthCheckFailed:
    """From synod-health@ or synod-address@: the unit is active, but its check keeps failing."""

    unit: UnitName
    reason: str
    """How the last check ended, such as "exit status 7"."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HealthCheckPassed:
    """From synod-health@: the unit's check has succeeded, and the agent may be waiting for that."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeChecked:
    """From synod-health@: the result of a NodeCheck=, after as many runs in a row as the unit demands."""

    unit: UnitName
    has_passed: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class NoteCheckError:
    """From synod-health@: why the unit's check cannot be executed. ``error`` is empty if it can."""

    unit: UnitName
    error: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MountBusy:
    """From synod-mount-users@: processes use a mount. The reply SUCCESS tells the caller to kill them."""

    unit: UnitName
    users: str
    """Their names and PIDs, for display."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PassReload:
    """From the reload of synod-hold@: its unit was reloaded, so propagate the reload across the cluster."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaveForShutdown:
    """From the stop of synod-shutdown: this node is about to power off or reboot."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StopAgent:
    """synod.service is stopping. The units keep running, unless the machine is shutting down."""

    is_final: bool = False
    """Whether this is no restart, so that the units of expiring tickets must stop."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InitRequest:
    """``synodctl init``: create a cluster with this node as its first member."""

    cluster: str
    cluster_id: str
    address: str
    port: int
    fingerprint: str


@dataclass(frozen=True, slots=True, kw_only=True)
class KeepToken:
    """``synodctl token``: record a join token in the log, with the hash of its secret.

    ``AddToken`` describes the fields.
    """

    token: str
    secret_hash: bytes
    role: RequestedRole = RequestedRole.AUTOMATIC
    at_usec: int = 0
    expires_usec: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class DropToken:
    """``synodctl revoke-token ID``."""

    token: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Admit:
    """A node redeems a token to join the cluster."""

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
    """The time of the request in microseconds since 1970."""
    is_trial: bool = False
    """Only reply whether the token admits the node. The certificate is issued after that."""
    running: tuple[UnitName, ...] = ()
    """The units that run on the node. The trial fails if one of them would be an instance too many."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartUnits:
    """``synodctl start UNIT``. With ``is_waiting`` the reply comes when the unit is up or cannot start."""

    unit: UnitName
    is_waiting: bool
    user: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartTogether:
    """``synodctl start UNIT ALONG...``, as a single entry. After a refusal, no unit has been started."""

    unit: UnitName
    along: tuple[UnitName, ...]
    user: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class StopUnits:
    """``synodctl stop UNIT``. With ``is_waiting`` the reply comes when no instance runs."""

    unit: UnitName
    is_waiting: bool
    user: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestartUnits:
    """``synodctl restart UNIT``, on every node that runs it; with ``is_rolling`` on one at a time."""

    unit: UnitName
    user: str = ""
    is_rolling: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ReloadUnits:
    """``synodctl reload UNIT``, on every node that runs it."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveTo:
    """``synodctl move UNIT [NODE]``. With ``is_waiting`` the reply comes when the move has ended."""

    unit: UnitName
    node: NodeName | None = None
    is_waiting: bool = False
    is_forced: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Drain:
    """``synodctl drain NODE`` and ``undrain``. With ``is_waiting`` a drain waits for its moves."""

    node: NodeName
    is_drained: bool
    is_waiting: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ResetFailures:
    """``synodctl reset-failed``; for all units if none is named."""

    units: tuple[UnitName, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Acknowledge:
    """``synodctl acknowledge``; for all alarms that this node knows if no ID is given."""

    indexes: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Adopt:
    """``synodctl adopt UNIT --from NODE``."""

    unit: UnitName
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Leave:
    """``synodctl leave``: stop this node's exclusive units and leave the cluster.

    With ``is_forced`` and without a quorum, the node leaves without notifying the cluster. This is for a
    node that the other nodes have removed, or whose cluster no longer exists.
    """

    is_forced: bool = False
    is_trial: bool = False
    """Only reply whether the request would be refused."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Remove:
    """``synodctl remove NODE``."""

    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfirmOff:
    """``synodctl confirm-off NODE``: an administrator confirms that the machine is powered off."""

    node: NodeName
    is_forced: bool = False
    """Also confirms that the other of two machines has not continued alone while this one was off."""


FENCE_ACTIONS: Final = ("off", "reboot")


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceNode:
    """``synodctl fence NODE``. ``action`` is one of FENCE_ACTIONS, or empty for the device's Action=."""

    node: NodeName
    action: str = ""
    is_forced: bool = False
    """Whether the cluster may lose its quorum."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AttributeRequest:
    """``synodctl set-attribute NODE NAME VALUE``; an empty value removes the attribute."""

    node: NodeName
    name: str
    value: str
    is_runtime: bool = False
    """Whether the value ends with the node's current boot."""
    is_by_program: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TicketRequest:
    """``synodctl ticket VERB NAME``. ``at_usec`` is the time of the command in microseconds since 1970."""

    ticket: str
    verb: TicketVerb
    at_usec: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class PauseAll:
    """``synodctl pause`` and ``resume``."""

    is_paused: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class PowerOffAll:
    """``synodctl poweroff --all``. With ``is_forced``, nodes that cannot be told are left running."""

    is_forced: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleRequest:
    """``synodctl set-role NODE ROLE``."""

    node: NodeName
    role: RequestedRole


@dataclass(frozen=True, slots=True, kw_only=True)
class PropertyRequest:
    """``synodctl set-property NAME=VALUE``; an empty value resets it."""

    name: str
    value: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Commit:
    """Commit a command that the agent has built itself, as for a new address or ``synodctl restore``."""

    command: Command


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveLog:
    """``synodctl cluster-log migrate``: continue with the log backend ``successor``.

    The caller has checked that every node is ready for the change.
    """

    successor: str


@dataclass(frozen=True, slots=True, kw_only=True)
class InitSites:
    """``synodctl site init``: create a ticket registry with this cluster as its first site."""

    site: Site


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinSites:
    """``synodctl site join``. The reply comes when this site votes."""

    name: str
    registry: bytes
    """The encoded registry of the site whose AddSite has just admitted this one. Use it only once."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaveSites:
    """``synodctl site leave``. With ``is_forced`` the other sites are not told."""

    is_forced: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RegistryRequest:
    """An operation on the ticket registry. With ``is_waiting`` a move, revocation or removal is awaited."""

    operation: Requested
    is_waiting: bool = True


SiteRequest = InitSites | JoinSites | LeaveSites | RegistryRequest
Request = (
    GateRequest
    | AwaitRequest
    | HoldRequest
    | PassReload
    | HealthCheckFailed
    | MountBusy
    | LeaveForShutdown
    | StopAgent
    | InitRequest
    | KeepToken
    | DropToken
    | Admit
    | Commit
    | StartUnits
    | StartTogether
    | StopUnits
    | RestartUnits
    | MoveTo
    | Drain
    | Adopt
    | ResetFailures
    | Acknowledge
    | Leave
    | Remove
    | ConfirmOff
    | FenceNode
    | AttributeRequest
    | TicketRequest
    | PauseAll
    | PowerOffAll
    | PropertyRequest
    | RoleRequest
    | MoveLog
    | SiteRequest
    | NoteCheckError
    | HealthCheckPassed
    | NodeChecked
    | ReloadUnits
)
