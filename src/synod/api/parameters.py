# SPDX-License-Identifier: LGPL-2.1-or-later
"""The parameters of the agent's methods. Each field has a type for mypy, and a rule for validation.py.

A rule checks the form of a value. What needs the model or the state, such as the name of a role, is left to
the handler. An omitted flag is false. Programs of the previous release outlast an upgrade of the agent, so a
parameter must not be removed or become required.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict, get_args

from synod.api.validation import Rule, fields_of, list_of, number, text
from synod.base.ids import is_node_name, is_ticket_name, is_unit_name, node_name

TicketOperation = Literal["grant", "revoke", "move", "standby", "activate"]

LOG_LINES_MAX: Final = 5000
"""The most lines of a unit that a node returns at once. They must fit into a reply to another node."""

_TEXT: Final = text("a string")
_NUMBER: Final = number("a number from 0 to 2^63 - 2", range((1 << 63) - 1))
"""SQLite and the log hold 2^63 - 1, which the history uses for "no end"."""
_UNIT: Final = text("a unit name with its suffix", is_unit_name)
_NODE: Final = text("a node name", is_node_name, fold=node_name)


def _is_files(value: object) -> bool:
    return isinstance(value, dict) and all(isinstance(one, str | None) for one in value.values())


def _is_text_list(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(one, str) for one in value)


def _is_texts(value: object) -> bool:
    return isinstance(value, dict) and all(isinstance(one, str) for one in value.values())


Flag = Annotated[bool, Rule("a boolean", lambda value: isinstance(value, bool))]
Number = Annotated[int, _NUMBER]
Port = Annotated[int, number("a port number", range(1, 1 << 16))]
KernelId = Annotated[int, number("the ID of a user or a process", range(1 << 32))]
Text = Annotated[str, _TEXT]
Texts = Annotated[Sequence[str], list_of(_TEXT)]
NonEmpty = Annotated[str, text("a non-empty string", bool)]
Printable = Annotated[str, text("printable text", str.isprintable)]
Unit = Annotated[str, _UNIT]
Units = Annotated[Sequence[str], list_of(_UNIT)]
Node = Annotated[str, _NODE]
Ticket = Annotated[str, text("a ticket name", is_ticket_name)]
Site = Annotated[str, text("a site name", is_node_name)]
OwnSite = Annotated[str, text("a site name", lambda name: not name or is_node_name(name))]
"""The name of this cluster as a site. If it is empty or omitted, it is the cluster's name."""


class NoParams(TypedDict):
    """The parameters of a method that has none."""


class ForceParams(TypedDict):
    """Whether to override the checks of a method."""

    force: NotRequired[Flag]


# Units


class UnitParams(TypedDict):
    """A unit."""

    unit: Unit


class UnitsParams(TypedDict):
    """Any number of units."""

    units: NotRequired[Units]


class StateParams(UnitsParams):
    """With ``files``, the digests of proposed files by name, the agent also asks the other nodes."""

    files: NotRequired[Annotated[Mapping[str, str], Rule("an object with the digests of files", _is_texts)]]


class TogetherParams(TypedDict):
    """Units that are started by a single log entry."""

    units: Units


class JobParams(UnitParams):
    """With ``wait``, the reply comes when the unit has reached its state, and not at the commit."""

    wait: NotRequired[Flag]


class RestartParams(JobParams):
    """With ``rolling``, each instance has to be healthy again before the next one is restarted."""

    rolling: NotRequired[Flag]


class MaskParams(UnitParams):
    """With ``now``, the mask may stop the unit and the units that need it."""

    now: NotRequired[Flag]


class MoveParams(JobParams):
    """Without ``node``, the planner chooses the target."""

    node: NotRequired[Node | None]
    force: NotRequired[Flag]


class AdoptParams(UnitParams):
    """The node whose annotation of the unit becomes the cluster's."""

    node: Node


class CheckParams(UnitParams):
    """Why the unit's health check cannot be executed, if so."""

    error: NotRequired[NonEmpty]


class FailedCheckParams(UnitParams):
    """Why a health check has failed. The agent keeps 80 characters."""

    reason: NonEmpty


class NodeCheckParams(UnitParams):
    """The result of a unit's NodeCheck=."""

    has_passed: Flag


class SeenDisk(TypedDict):
    """The device of a mount. ``Disk`` and ``DiskSeen`` of the engine describe the fields."""

    unit: Unit
    path: Text
    size_bytes: Number
    name: Text
    identity: Text
    user: Text
    fault: Text
    is_hung: Flag
    has_just_failed: Flag
    is_replica: NotRequired[Flag]
    """Whether the device is DRBD or is stacked on it, so that no other node has the same disk."""


class SeenStorage(TypedDict):
    """The outcome of an order. ``OrderDone`` of the engine describes the fields."""

    unit: Unit
    order: Text
    """``StorageOrder.id``."""
    ids: Annotated[Sequence[str], Rule("a list of strings", _is_text_list)]
    gap: Text
    sharer: Text
    file_systems: Annotated[Mapping[str, str], Rule("an object of strings", _is_texts)]
    failure: Annotated[str, text("a kind of failure", ("", "error", "refused", "superseded").__contains__)]
    problem: Text


def _has_fields(value: object, kind: type) -> bool:
    return isinstance(value, dict) and all(
        rule.accepts(value.get(name)) for name, (rule, _) in fields_of(kind).items()
    )


def _is_disk(value: object) -> bool:
    return _has_fields(value, SeenDisk)


class FoundData(TypedDict):
    """The result of a look at a service. ``Data`` and ``DataSeen`` of the engine describe the fields."""

    unit: Unit
    look: Number
    local: Text
    is_certain: Flag
    remote: Text
    shared: Text
    fault: Text


def _is_data(value: object) -> bool:
    return _has_fields(value, FoundData)


class DataParams(TypedDict):
    """The results for the orders of the last reply."""

    found: Annotated[Sequence[FoundData], list_of(Rule("the result of a look", _is_data))]


def _is_storage(value: object) -> bool:
    return _has_fields(value, SeenStorage)


class DisksParams(TypedDict):
    """The devices of all mounts that synod-disks.service watches."""

    disks: Annotated[Sequence[SeenDisk], list_of(Rule("the description of a disk", _is_disk))]
    storage: NotRequired[Annotated[Sequence[SeenStorage], list_of(Rule("an outcome", _is_storage))]]


class BusyMountParams(UnitParams):
    """The processes that keep a mount from stopping, as text for the journal."""

    users: NonEmpty


# Nodes and the cluster


class NodeParams(TypedDict):
    """A node."""

    node: Node


class ConfirmOffParams(NodeParams, ForceParams):
    """``force`` says that whatever answers at the node's address is not the node."""


class DrainParams(NodeParams):
    """With ``wait``, the reply comes when the node's units have moved."""

    wait: NotRequired[Flag]


class FenceParams(NodeParams, ForceParams):
    """``action`` is "off" or "reboot". Without it, the device's Action= decides."""

    action: NotRequired[Text | None]


class AttributeParams(NodeParams):
    """Without a value, the attribute is removed. With ``runtime``, it lasts until the node boots."""

    name: Annotated[
        str,
        text(
            "the name of an attribute",
            lambda key: key != "" and key.isprintable(),
            label="the attribute's key",
        ),
    ]
    value: NotRequired[Annotated[str, text("the value of an attribute", str.isprintable)]]
    runtime: NotRequired[Flag]


class RoleParams(NodeParams):
    """``role`` is a value of RequestedRole."""

    role: NonEmpty


class ParentParams(TypedDict):
    """Children with their ``parent``, or parents to ``avoid``. With neither, the preferences are reset."""

    nodes: Annotated[Sequence[str], list_of(_NODE)]
    parent: NotRequired[Node]
    avoid: NotRequired[Flag]


class PropertyParams(TypedDict):
    """A property of the cluster. Without a value, it is reset."""

    name: NonEmpty
    value: NotRequired[Text]


class AlarmsParams(TypedDict):
    """An empty list means all alarms."""

    ids: Annotated[Sequence[int], list_of(Rule("an alarm ID", lambda value: type(value) is int))]


class MarkParams(TypedDict):
    """The ``mark`` of a snapshot. The agent only compares it with the present one."""

    mark: Annotated[object, Rule("the mark of a snapshot", lambda value: isinstance(value, list))]


# Membership and recovery


class InitParams(TypedDict):
    """``address`` has this node's addresses, separated by blanks. The defaults are those of synod.conf."""

    cluster: NonEmpty
    address: NotRequired[Text | None]
    port: NotRequired[Port | None]


class InvitationParams(TypedDict):
    """A token, and the node that accepts it. The port defaults to that of this node."""

    address: NonEmpty
    port: NotRequired[Port | None]
    token: NonEmpty


class JoinParams(InvitationParams):
    """``role`` is a value of RequestedRole. ``own_address`` is like the address of InitParams."""

    role: NotRequired[Text]
    own_address: NotRequired[Text | None]
    force: NotRequired[Flag]


class LifetimeParams(TypedDict):
    """How long a new token is valid: up to four weeks, and one hour by default."""

    ttl_usec: NotRequired[Number]


class TokenParams(LifetimeParams):
    """Without ``role``, the node that joins chooses its role."""

    role: NotRequired[Text]


class RevocationParams(TypedDict):
    """The part of a token before its first dot."""

    id: NonEmpty


class ConfirmationParams(TypedDict):
    """Without ``confirmed``, the method only describes what it would do."""

    confirmed: NotRequired[Flag]


class RestoreParams(ConfirmationParams):
    """The ``path`` of a copy of the backup that the agent can read, and its ``name`` for messages."""

    path: NonEmpty
    name: NonEmpty


# Distributed files


class FilesParams(TypedDict):
    """Selects the stored files that have one of the names, or one of the stems."""

    names: NotRequired[Texts]
    stems: NotRequired[Texts]


class SetFilesParams(TypedDict):
    """The new content of each file in base64, or null to remove it."""

    files: Annotated[Mapping[str, str | None], Rule("an object with the contents of files", _is_files)]


# Sites and tickets


class SiteParams(TypedDict):
    """Another site."""

    site: Site


class SiteInitParams(TypedDict):
    """This cluster as a site."""

    site: NotRequired[OwnSite | None]


class SiteJoinParams(InvitationParams, SiteInitParams):
    """An arbitrator only votes, and never holds a ticket."""

    arbitrator: NotRequired[Flag]


class PushCommitParams(TypedDict):
    """A command of a push, encoded as for the log, in base64."""

    data: Text


class PushSendParams(SiteParams):
    """An encoded push in base64."""

    data: Text


class TicketNameParams(TypedDict):
    """A ticket."""

    ticket: Ticket


class TicketParams(TicketNameParams):
    """``site`` is the target of a grant or a move of a shared ticket."""

    verb: Annotated[
        TicketOperation, text("a ticket operation", lambda verb: verb in get_args(TicketOperation))
    ]
    site: NotRequired[Site | None]


class TicketSettings(TypedDict):
    """An omitted setting or an empty list changes nothing. The list ``[""]`` clears its setting."""

    expiry_usec: NotRequired[Number | None]
    acquire_after_usec: NotRequired[Number | None]
    preferred: NotRequired[Texts]
    conditions: NotRequired[Texts]


class SetTicketParams(TicketNameParams, TicketSettings):
    """A shared ticket and its settings."""


class CreateTicketParams(SetTicketParams):
    """A manual ticket never expires."""

    manual: NotRequired[Flag]


# Events and history


class CursorParams(TypedDict):
    """A cursor of synod-events(7). Without one, only new events are sent."""

    cursor: NotRequired[Text]


class PeriodParams(TypedDict):
    """Microseconds since 1970. 0 or an omitted time is no limit."""

    since: NotRequired[Number]
    until: NotRequired[Number]


class HistoryParams(PeriodParams):
    """The last ``lines`` events of the unit or node ``name``. ``before`` comes from the previous page."""

    name: NotRequired[Printable]
    lines: NotRequired[Number]
    before: NotRequired[
        Annotated[Sequence[int], list_of(_NUMBER, "a list of three numbers", lambda length: length == 3)]
    ]


class DiagnosticParams(NodeParams, PeriodParams, UnitsParams):
    """The period is on the clock of the node that is read. A report ignores the units."""


class UnitLogParams(NodeParams, PeriodParams, UnitParams):
    """The last ``lines`` entries of the period, or the first ones from the entry with the ``cursor`` on."""

    lines: Annotated[int, number(f"a number from 1 to {LOG_LINES_MAX}", range(1, LOG_LINES_MAX + 1))]
    cursor: NotRequired[Printable]


# Applications


class LockParams(TypedDict):
    """The fields of a LockRequest. The agent replaces its id."""

    id: Number
    name: Text
    is_shared: Flag
    is_advisory: Flag
    may_wait: Flag
    uid: KernelId
    pid: KernelId
    value: Text
    path: NotRequired[Text]
    has_group: NotRequired[Flag]
    """Whether the process ``pid`` and its descendants hold the lock too. This is no field of the request."""


class HolderParams(TypedDict):
    """A lock, and the token of the holder that the caller knows, or 0 for none."""

    name: Text
    token: Annotated[int, number("the token of a lock", range(1 << 64))]


class HoldersParams(TypedDict):
    """The beginning of the names of locks, and the fingerprint of the holders that the caller knows."""

    prefix: Text
    known: Text


class InhibitorParams(TypedDict):
    """A recovery inhibitor, and the user who asks."""

    id: Printable
    uid: KernelId


class InhibitParams(InhibitorParams):
    """The arguments of Inhibit() in org.synod1(5)."""

    who: Printable
    why: Printable
    delay_usec: Number


class FencingAcknowledgmentParams(InhibitorParams):
    """The index of the last event that the inhibitor's holder has handled."""

    index: Number


class GroupCommandParams(TypedDict):
    """A GroupCommand of this node, encoded as for the log, in base64."""

    command: Text


# OCF resources


class OcfReportParams(TypedDict):
    """``report`` has the fields of base.ocf.Report."""

    resource: Text
    report: Annotated[Mapping[str, object], Rule("an object", lambda value: isinstance(value, dict))]


class OcfResourceParams(TypedDict):
    """The name of an OCF resource, which is the instance name of its unit."""

    resource: Text


class OcfCopyParams(TypedDict):
    """A node's copy of a replicated device. Each of ``volumes`` has the fields of base.ocf.Volume."""

    resource: Text
    volumes: Annotated[Sequence[Mapping[str, Any]], Rule("a list", lambda value: isinstance(value, list))]
    trouble: Printable
    is_unconfirmed: Flag


class OcfMarkParams(TypedDict):
    """The fields of model.ocf.MarkCopies. ``mark`` is a value of base.ocf.Mark."""

    resource: Text
    mark: Text
    serial: Number


class OcfProgramParams(TypedDict):
    """A call of a Pacemaker program by a resource agent. ``is_ending`` marks a demotion or a stop."""

    resource: Text
    agent: Text
    is_ending: Flag
    argv: Annotated[Sequence[str], list_of(_TEXT, "a command line", bool)]
