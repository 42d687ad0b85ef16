# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods of the agent. Each is declared here and nowhere else.

The dispatcher, the restricted socket, the questions to polkit, the history and the clients all read this
table. The handlers are in agent/api/. The text lines of waiters are no methods: see agent/api/waiters.py.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, TypeVar, cast

from synod.api import parameters, replies
from synod.api.access import (
    Access,
    Permissions,
    inhibit_recovery,
    manage_cluster,
    manage_nodes,
    manage_tickets,
    manage_units,
    start_units,
    take_lock,
)
from synod.api.parameters import NoParams
from synod.api.shapes import checked
from synod.api.validation import ParamsT, validate

if TYPE_CHECKING:
    from typing_extensions import TypeForm

ReplyT = TypeVar("ReplyT")


class Method(Generic[ParamsT, ReplyT]):
    """The declaration of a method."""

    def __init__(
        self,
        name: str,
        params: type[ParamsT],
        reply: "TypeForm[ReplyT]",
        access: Access = Access.ROOT,
        polkit: Callable[[str, ParamsT], Permissions] | None = None,
        *,
        record: str = "",
        is_internal: bool = False,
    ) -> None:
        assert polkit is not None or access is not Access.POLKIT, f"'{name}' would be open to all users"
        self.name: Final = name
        self.params: Final = params
        self.reply: Final = reply
        """The type of the final line's data; for a stream, the type of each line."""
        self.access: Final = access
        self._polkit: Final = polkit
        self.record: Final = record
        """The text for synod-history(7), or "" for no record. A word in braces stands for a parameter.

        Every user can read the history, so that parameter must be no secret.
        """
        self.is_internal: Final = is_internal
        """Whether units or Synod's daemons call it, so that other clients must not crowd it out."""

    def validate(self, given: Mapping[str, object]) -> ParamsT:
        """Return decoded JSON as this method's parameters. Raises UsageError."""
        return validate(self.name, self.params, given)

    def permissions(self, params: ParamsT) -> Permissions:
        """Return what polkit must permit before synod-bus.service sends these validated parameters."""
        return [] if self._polkit is None else self._polkit(self.name, params)

    def check_reply(self, data: object) -> ReplyT:
        """Return decoded JSON as this method's reply. Raises ShapeError.

        If no data is declared, any is dropped, because a later agent may send some.
        """
        return checked(self.reply, None if cast(object, self.reply) is None else data)


AnyMethod = Method[Any, Any]

# The state of the cluster

STATUS: Final = Method("status", NoParams, replies.Status, Access.ANYONE)
"""It also has data if its exit status reports a problem."""
METRICS: Final = Method("metrics", NoParams, replies.Metrics, Access.ANYONE)
QUORUM: Final = Method("quorum", NoParams, replies.Quorum, Access.ANYONE)
SNAPSHOT: Final = Method("snapshot", NoParams, replies.Snapshot, Access.BUS)
WAIT_CHANGE: Final = Method("wait-change", parameters.MarkParams, None, Access.BUS)
PUBLIC_STATE: Final = Method("public-state", NoParams, replies.PublicState, Access.BUS)

# Units

LIST_UNITS: Final = Method("list-units", NoParams, list[replies.UnitInfo], Access.ANYONE)
LIST_DEPENDENCIES: Final = Method(
    "list-dependencies", NoParams, list[replies.UnitDependencies], Access.ANYONE
)
BOUNDS: Final = Method("bounds", NoParams, list[replies.UnitBounds], Access.ANYONE)
SHOW: Final = Method("show", parameters.UnitParams, replies.UnitDetails, Access.ANYONE)
WHY: Final = Method("why", parameters.UnitParams, replies.Explanation, Access.ANYONE)
START: Final = Method("start", parameters.JobParams, None, Access.POLKIT, manage_units)
START_TOGETHER: Final = Method("start-together", parameters.TogetherParams, None, Access.POLKIT, start_units)
STOP: Final = Method("stop", parameters.JobParams, None, Access.POLKIT, manage_units)
"""A start or a stop needs no record, because SetDesired has the user."""
RESTART: Final = Method(
    "restart", parameters.RestartParams, None, Access.POLKIT, manage_units, record="restart {unit}"
)
"""It always waits."""
RELOAD: Final = Method(
    "reload", parameters.UnitParams, None, Access.POLKIT, manage_units, record="reload {unit}"
)
"""It always waits."""
MASK: Final = Method("mask", parameters.MaskParams, None, record="mask {unit}")
UNMASK: Final = Method("unmask", parameters.UnitParams, None, record="unmask {unit}")
MOVE: Final = Method(
    "move", parameters.MoveParams, None, Access.POLKIT, manage_units, record="move {unit} {node}"
)
RESET_FAILED: Final = Method(
    "reset-failed", parameters.UnitsParams, None, Access.POLKIT, manage_units, record="reset-failed {units}"
)
"""Without units, it resets all."""
ADOPT: Final = Method("adopt", parameters.AdoptParams, None, record="adopt {unit} {node}")
HEALTH_CHECK: Final = Method(
    "health-check", parameters.CheckParams, replies.HealthCheck | None, is_internal=True
)
HEALTH_CHECK_FAILED: Final = Method(
    "health-check-failed", parameters.FailedCheckParams, None, is_internal=True
)
HEALTH_CHECK_PASSED: Final = Method("health-check-passed", parameters.UnitParams, None, is_internal=True)
NODE_CHECKED: Final = Method("node-checked", parameters.NodeCheckParams, None, is_internal=True)
REPORT_DISKS: Final = Method("report-disks", parameters.DisksParams, replies.DiskOrders, is_internal=True)
REPORT_DATA: Final = Method("report-data", parameters.DataParams, replies.DataOrders, is_internal=True)
"""The reply waits until a look is due."""
MOUNT_BUSY: Final = Method("mount-busy", parameters.BusyMountParams, None, is_internal=True)
"""Its success permits the caller to end the processes."""

# Nodes

LIST_NODES: Final = Method("list-nodes", NoParams, list[replies.NodeInfo], Access.ANYONE)
NETWORKS: Final = Method("networks", NoParams, dict[str, list[str] | None])
DRAIN: Final = Method(
    "drain", parameters.DrainParams, None, Access.POLKIT, manage_nodes, record="drain {node}"
)
UNDRAIN: Final = Method(
    "undrain", parameters.NodeParams, None, Access.POLKIT, manage_nodes, record="undrain {node}"
)
SET_ATTRIBUTE: Final = Method(
    "set-attribute",
    parameters.AttributeParams,
    None,
    Access.POLKIT,
    manage_nodes,
    record="set-attribute {node} {name} {value}",
)
SET_ROLE: Final = Method("set-role", parameters.RoleParams, None, record="set-role {node} {role}")
SET_PARENT: Final = Method("set-parent", parameters.ParentParams, None, record="set-parent {nodes} {parent}")
FENCE: Final = Method("fence", parameters.FenceParams, None, record="fence {node}")
CONFIRM_OFF: Final = Method("confirm-off", parameters.ConfirmOffParams, None, record="confirm-off {node}")

# The cluster as a whole

PAUSE: Final = Method("pause", NoParams, None, Access.POLKIT, manage_cluster, record="pause")
RESUME: Final = Method("resume", NoParams, None, Access.POLKIT, manage_cluster, record="resume")
ACKNOWLEDGE: Final = Method(
    "acknowledge", parameters.AlarmsParams, None, Access.POLKIT, manage_cluster, record="acknowledge {ids}"
)
SET_PROPERTY: Final = Method(
    "set-property", parameters.PropertyParams, None, record="set-property {name} {value}"
)
POWEROFF: Final = Method("poweroff", parameters.ForceParams, None, record="poweroff")
MIGRATE_LOG: Final = Method("migrate-log", NoParams, None)

# Membership

INIT: Final = Method("init", parameters.InitParams, replies.Founded)
JOIN: Final = Method("join", parameters.JoinParams, replies.Joined)
CHECK_LEAVE: Final = Method("check-leave", parameters.ForceParams, None)
"""It fails if ``leave`` would be refused, and changes nothing."""
LEAVE: Final = Method("leave", parameters.ForceParams, None)
REMOVE: Final = Method("remove", parameters.NodeParams, None, record="remove {node}")
TOKEN: Final = Method("token", parameters.TokenParams, replies.NewToken, record="token")
LIST_TOKENS: Final = Method("list-tokens", NoParams, list[replies.TokenInfo])
REVOKE_TOKEN: Final = Method("revoke-token", parameters.RevocationParams, None, record="revoke-token {id}")
ROTATE_KEYS: Final = Method("rotate-keys", NoParams, None, record="rotate-keys")

# Backup and recovery

BACKUP: Final = Method("backup", NoParams, replies.BackupFile)
RESTORE: Final = Method("restore", parameters.RestoreParams, replies.RestoreReply)
RECOVER: Final = Method("recover", parameters.ConfirmationParams, replies.RecoverReply)

# Plans and distributed files

STATE: Final = Method("state", parameters.StateParams, replies.PlanState)
TIMES: Final = Method("times", parameters.UnitsParams, dict[str, replies.UnitTimes])
DAEMON_RELOAD: Final = Method("daemon-reload", NoParams, None)
FILES: Final = Method("files", parameters.FilesParams, replies.Files)
SET_FILES: Final = Method("set-files", parameters.SetFilesParams, None, record="change the files {files}")

# Sites and tickets

LIST_SITES: Final = Method("list-sites", NoParams, list[replies.SiteInfo], Access.ANYONE)
SITE_INIT: Final = Method("site-init", parameters.SiteInitParams, None, record="site init {site}")
SITE_TOKEN: Final = Method("site-token", parameters.LifetimeParams, replies.NewToken, record="site token")
SITE_JOIN: Final = Method("site-join", parameters.SiteJoinParams, None, record="site join {site}")
SITE_LEAVE: Final = Method("site-leave", parameters.ForceParams, None, record="site leave")
SITE_REMOVE: Final = Method("site-remove", parameters.SiteParams, None, record="site remove {site}")
PUSH_SEND: Final = Method("push-send", parameters.PushSendParams, replies.PushResult)
PUSH_COMMIT: Final = Method("push-commit", parameters.PushCommitParams, None)
LIST_TICKETS: Final = Method("list-tickets", NoParams, list[replies.TicketInfo], Access.ANYONE)
TICKET: Final = Method(
    "ticket",
    parameters.TicketParams,
    None,
    Access.POLKIT,
    manage_tickets,
    record="ticket {verb} {ticket} {site}",
)
FORCE_TICKET: Final = Method(
    "force-ticket", parameters.TicketParams, None, record="ticket --force {verb} {ticket} {site}"
)
"""A method of its own, because only root may claim that another site runs nothing."""
CREATE_TICKET: Final = Method(
    "create-ticket", parameters.CreateTicketParams, None, record="ticket create {ticket}"
)
SET_TICKET: Final = Method("set-ticket", parameters.SetTicketParams, None, record="ticket set {ticket}")
DELETE_TICKET: Final = Method(
    "delete-ticket", parameters.TicketNameParams, None, record="ticket delete {ticket}"
)

# Events, the history and recovery inhibitors

EVENTS: Final = Method("events", parameters.CursorParams, replies.EventBatch, Access.BUS)
"""A stream."""
HISTORY: Final = Method("history", parameters.HistoryParams, replies.History, Access.ANYONE)
JOURNAL: Final = Method("journal", parameters.DiagnosticParams, replies.Collected)
UNIT_LOG: Final = Method("unit-log", parameters.UnitLogParams, replies.Collected)
REPORT: Final = Method("report", parameters.DiagnosticParams, replies.Collected)
INHIBIT: Final = Method(
    "inhibit", parameters.InhibitParams, str | replies.LimitExceeded, Access.BUS, inhibit_recovery
)
ACKNOWLEDGE_FENCING: Final = Method(
    "acknowledge-fencing", parameters.FencingAcknowledgmentParams, str, Access.BUS
)
"""It replies with the cursor from before its change."""

# Locks

LOCK: Final = Method("lock", parameters.LockParams, None, Access.BUS, take_lock)
"""Its reply passes the descriptor of the lock."""
LIST_LOCKS: Final = Method("list-locks", NoParams, list[replies.LockClaim], Access.ANYONE)
LOCK_HOLDER: Final = Method("lock-holder", parameters.HolderParams, replies.LockClaim | None, Access.BUS)
LOCK_HOLDERS: Final = Method("lock-holders", parameters.HoldersParams, replies.LockHolders, Access.BUS)

# Groups

GROUP_VIEW: Final = Method("group-view", NoParams, replies.GroupUpdate, Access.GROUPS)
"""A stream."""
GROUP_COMMIT: Final = Method("group-commit", parameters.GroupCommandParams, None, Access.GROUPS)

# OCF resources

OCF_REPORT: Final = Method("ocf-report", parameters.OcfReportParams, dict[str, object], is_internal=True)
"""A stream of base.ocf.View, which the runner reads with parse_view()."""
OCF_CLONE_MAX: Final = Method("ocf-clone-max", parameters.OcfResourceParams, int, is_internal=True)
OCF_PROGRAM: Final = Method(
    "ocf-program", parameters.OcfProgramParams, Literal["answered"], is_internal=True
)
"""The data tells the program's own exit status from a refusal by the agent."""
OCF_REPORT_COPY: Final = Method(
    "ocf-report-copy", parameters.OcfCopyParams, replies.KnownCopies, is_internal=True
)
OCF_MARK_COPIES: Final = Method(
    "ocf-mark-copies", parameters.OcfMarkParams, replies.MarkOutcome, is_internal=True
)

METHODS: Final[Mapping[str, AnyMethod]] = {
    one.name: one for one in list(globals().values()) if isinstance(one, Method)
}
"""All methods above, by name."""
