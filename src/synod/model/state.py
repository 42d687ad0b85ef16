# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated state, which is the same on all nodes that have applied the same log entries.

Invariant 1: apply() depends only on the state, the command and its index, so a replay reproduces the state.
    It refuses a command that does not fit the state, and raises no exception for any well-typed command.
Invariant 2: only a plan makes a grant. It ends by the holder's proof of a stop, by proof that the holder's
    incarnation has ended, or by the holder's removal (docs/safety.md, 2.1 to 2.3).
    Grants are also dropped when the unit becomes a per-node unit.
Invariant 3: replicas make no placement decisions. Those arrive in a Plan from the leader, or in the
    SetDesired of a start, and are valid only for the state that they were computed from.

The state is a single mutable object, owned by engine.Node. A copy for each entry would take time in
proportion to the size of the cluster.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import assert_never

from synod.base.codec import SINCE
from synod.base.ids import NodeName, UnitName, is_unit_name, state_word
from synod.model import adoption, data, disk_rules, failback, members, parents, prerelease
from synod.model.addresses import OWNER_LEVEL, Addresses
from synod.model.adoption import SURPLUS_LEVEL, Annotations, end_surplus
from synod.model.alarms import ALARM_LENGTH_MAX, apply_alarm_command, uncured
from synod.model.anchors import AnchorGrants
from synod.model.applications import ApplicationCommand, Applications
from synod.model.attributes import COPY_PREFIX, CURRENT, FENCE_PROOF, STALE, value_of
from synod.model.commands import (
    AcknowledgeAlarms,
    AddToken,
    AdoptSpec,
    Alarm,
    ClearAlarm,
    CloseLog,
    Command,
    ConfirmPause,
    CountFailures,
    DeclineTicket,
    Desired,
    DrainNode,
    Fenced,
    ForgetFailures,
    GiveUpWaiting,
    InitCluster,
    Join,
    MirrorTicket,
    MoveUnit,
    NodeState,
    NoOp,
    Observe,
    Origin,
    Pause,
    Plan,
    PowerOff,
    PreferParent,
    Proof,
    RecordRequest,
    Release,
    RemoveNode,
    ReportDevices,
    ReportManager,
    ReportSpecs,
    ReportUnnamed,
    ResetFailed,
    RestoreDesired,
    Retry,
    RevokeToken,
    RotateKeys,
    SetAddress,
    SetAttribute,
    SetDesired,
    SetMask,
    SetMesh,
    SetNode,
    SetProperty,
    SetRole,
    SetTicket,
    SiteCommand,
    StartLock,
    StartProviders,
    StopReason,
    UnitExited,
    UseTicket,
)
from synod.model.commands import Change as Change
from synod.model.data_reports import ReportData
from synod.model.disks import ReportDisks
from synod.model.facts import Facts
from synod.model.failures import reset_failed
from synod.model.files.aliases import ReportNames
from synod.model.files.pushes import PushCommand, RecordPush, Subscribe, apply_push
from synod.model.files.store import FileStore, ReportFiles, SetFiles
from synod.model.grants import (
    REQUEST_LEVEL,
    anchor,
    carry_out,
    end_move,
    give,
    note_start_request,
    observe,
    record_move,
    release,
    take_or_end,
    void,
)
from synod.model.inhibitors import InhibitorCommand
from synod.model.instances import Instances
from synod.model.job_notes import REFUSAL_LENGTH_MAX, NoteJobs
from synod.model.node_checks import concerned_by
from synod.model.node_events import NodeEvent
from synod.model.ocf import OcfCommand, SetOcfAttribute
from synod.model.ocf_rules import ResourceRules, attribute_change
from synod.model.proofs import Reach, reach_of
from synod.model.providers import Occasion, Providers
from synod.model.rows import (
    LEASED_SHUTDOWN_LEVEL,
    PRERELEASE_LEVEL,
    RESUME_CONFIRMED_LEVEL,
    NodeRow,
    Row,
    barred,
)
from synod.model.sites.attributes import spread_attributes, with_nodes
from synod.model.sites.table import SiteTable
from synod.model.spec_index import Edges, SpecIndex
from synod.model.tickets import Ticket, apply_set_ticket, apply_shared_ticket, holders
from synod.model.timers import ReportTimer
from synod.model.transaction import PROVIDERS_LEVEL, Transaction, is_meant_to_run, is_needed
from synod.model.unit_recovery import (
    FAILBACK_LEVEL,
    RETRY_LEVEL,
    count_failures,
    drop_moves,
    forget,
    give_up_waiting,
    note_failure,
    pause,
    retry,
    retry_on,
    shorten_pauses,
)
from synod.model.unit_state import is_address

FENCE_PROOF_LEVEL = 2
"""The feature level from which FenceProof= applies, and ReportDevices has the delays."""
NUMBER_LEVEL = 2
"""The feature level from which each member has a number."""
_MOVING = "the cluster's log is being migrated; try again in a moment"
_MayMakeDue = SetTicket | MirrorTicket | Pause | ResetFailed
"""The commands that let a unit start without a start request."""
_NoInputOfPlans = (
    Observe
    | Alarm
    | AddToken
    | RevokeToken
    | NoOp
    | ApplicationCommand
    | InhibitorCommand
    | PushCommand
    | RecordRequest
    | ReportUnnamed
    | AnchorGrants
)


def _node_change(node: NodeName, refusal: str) -> Change:
    return Change(refusal=refusal, nodes=() if refusal else (node,))


def _unit_change(unit: UnitName, refusal: str) -> Change:
    return Change(refusal=refusal, units=() if refusal else (unit,))


@dataclass(slots=True, kw_only=True)
class ClusterState:
    """The replicated state of units, nodes, tokens and tickets. The module docstring has its invariants."""

    cluster: str = ""
    cluster_id: str = ""
    applied: int = 0
    """Index of the last entry applied."""
    revision: int = 0
    """Index of the last entry that a plan could depend on."""
    rows: dict[UnitName, Row] = field(default_factory=dict)
    nodes: dict[NodeName, NodeRow] = field(default_factory=dict)
    tokens: dict[str, AddToken] = field(default_factory=dict)
    tickets: dict[str, Ticket] = field(default_factory=dict)
    is_paused: bool = False
    pause_index: int = 0
    """The index of the last Pause."""
    properties: dict[str, str] = field(default_factory=dict)
    """The cluster properties that were set; see ``attributes.PROPERTIES``."""
    rotation: int = 0
    """The index of the last RotateKeys or RemoveNode. The leader replaces a gossip key that is older."""
    successor: str = ""
    """The backend of the log that has replaced this log. Once it is set, every command is refused."""
    level: int = 1
    """The highest feature level that all members have supported at once (see levels.py)."""
    poweroff: int = 0
    """The index of the last PowerOff. It applies to a node until a later entry sets that node's state."""
    mesh: tuple[NodeName, ...] = ()
    """The nodes of the mesh, as of the entry ``mesh_index``; empty if the cluster has a single tier."""
    mesh_index: int = 0
    alarms: list[tuple[int, Alarm]] = field(default_factory=list)
    files: FileStore = field(default_factory=FileStore)
    applications: Applications = field(default_factory=Applications)
    sites: SiteTable = field(default_factory=SiteTable)
    specs: SpecIndex = field(default_factory=SpecIndex)
    edges: Edges = field(default_factory=Edges)
    recorded_facts: tuple[str, ...] = field(default=(), metadata={SINCE: 2})
    """The attributes that a program has set, or that have been current or stale on some node."""
    last_number: int = field(default=0, metadata={SINCE: 2})
    """The highest ``NodeRow.number`` that any member has had."""

    def apply(self, command: Command, index: int) -> Change:
        """Apply the entry at ``index``. A refused command changes nothing but ``applied``."""
        refusal = _MOVING if self.successor else self._inconsistency(command)
        may_release = isinstance(command, _MayMakeDue) and self.level >= PROVIDERS_LEVEL
        held = [row for row in self.rows.values() if not row.is_due] if may_release else []
        change = Change(refusal=refusal) if refusal else self._dispatch(command, index)
        for due in (row for row in held if row.is_due and not row.is_seen_alive):
            started = self._start_providers(due, Occasion.LOSS, index)
            change = replace(change, units=tuple(dict.fromkeys((*change.units, *started))))
        change = self._with_failbacks(self._with_addresses(command, change, index))
        self.applied = index
        self._match_prerelease(change)
        if isinstance(command, SetTicket | MirrorTicket | Join | InitCluster | SiteCommand):
            nodes = spread_attributes(self.sites.name, self.tickets, self.nodes)
            change = with_nodes(change, nodes, self.rows, self.edges)
        is_minor = isinstance(command, SiteCommand | OcfCommand) and not (change.units or change.nodes)
        if not change.refusal and not is_minor and not isinstance(command, _NoInputOfPlans):
            self.revision = index
        for row in filter(None, map(self.rows.get, change.units)):
            if row.next_run is not None and not is_meant_to_run(self.rows, row):
                row.next_run = None  # a timer misses no run while it is meant to be down
            if row.is_floating and row.pin is not None and self._is_move_over(row, row.pin):
                row.pin = None
            if row.unnamed_on and not isinstance(command, ReportUnnamed):
                row.unnamed_on = {}
            data.settle(row)
        if self.alarms and not change.refusal:
            self.alarms = uncured(self.alarms, self.rows, self.nodes, self.specs, self.level)
        if change.nodes:
            self._follow_members()
        return change

    @property
    def _is_prerelease(self) -> bool:
        return prerelease.is_in_effect(self.nodes)

    def _match_prerelease(self, change: Change) -> None:
        if self._is_prerelease:
            self.pause_index = 0
            prerelease.clear_later_fields(self.nodes.values())
            prerelease.sort_stopping(filter(None, map(self.rows.get, change.units)))

    def _follow_members(self) -> None:
        """Raise the feature level if all members allow it, and number the members that have no number."""
        if all(level > self.level for level in self._levels()):
            self._raise_level(min(self._levels(), default=self.level))
        for row in self.nodes.values() if self.level >= NUMBER_LEVEL else ():
            if not row.number and not row.is_former:
                self.last_number = row.number = self.last_number + 1

    def _with_addresses(self, command: Command, change: Change, index: int) -> Change:
        if change.refusal or self.level < OWNER_LEVEL:
            return change
        # A replaced annotation no longer says which addresses it named.
        may_adopt = isinstance(command, ReportSpecs | AdoptSpec) or change.is_about_nodes
        addresses = Addresses(self.rows, self.nodes, self.edges, self._transaction(index))
        changed = addresses.follow(filter(is_address, self.rows) if may_adopt else change.units)
        return replace(change, units=tuple(dict.fromkeys((*change.units, *changed)))) if changed else change

    def _with_failbacks(self, change: Change) -> Change:
        """Let the groups fail back that test a checked attribute of a change, and add them to it."""
        if not change.attributes:
            return change
        returning = failback.allow(concerned_by(self.rows, self.edges, change.attributes), self.level)
        return replace(change, units=tuple(dict.fromkeys((*change.units, *returning))))

    def _raise_level(self, level: int) -> None:
        for row in self.rows.values() if self.level < FAILBACK_LEVEL <= level else ():
            row.may_fail_back = False  # the restarts of the upgrade are no occasion for the new rule
        self.properties, self.level = self.properties_at(level), level

    def _is_move_over(self, row: Row, target: NodeName) -> bool:
        """Whether a floating unit has arrived on a node, or will not. No grant ends its move."""
        is_gone = target not in self.nodes or not self.nodes[target].may_be_granted
        return is_gone or target in row.fail_counts or row.observed.get(target) == "active"

    def properties_at(self, level: int) -> dict[str, str]:
        """Return the properties that keep this cluster's behaviour at a level with other defaults."""
        is_changed = self.level < FENCE_PROOF_LEVEL <= level and any(
            row.fences for row in self.nodes.values()
        )
        return {FENCE_PROOF: "device"} | self.properties if is_changed else self.properties

    @property
    def demands_device(self) -> bool:
        """Whether a fence device replaces the watchdog of its node, instead of being used before it."""
        return self.level < FENCE_PROOF_LEVEL or value_of(self.properties, FENCE_PROOF) == "device"

    def nodes_with_device(self) -> frozenset[NodeName]:
        """Return the nodes for which any node, online or not, has a fence device that is not auxiliary."""
        return frozenset(name for row in self.nodes.values() for name in row.fences)

    def resource(self, name: str) -> ResourceRules:
        """Return access to an OCF resource, which need not exist. It is valid until the next entry."""
        return ResourceRules(name, self.applications.resources, self.rows, self.nodes)

    @property
    def facts(self) -> Facts:
        """The attributes that are facts about data. The result is valid until the next entry."""
        return Facts(
            self.recorded_facts,
            self.nodes,
            self.rows,
            self.applications.resources,
            self.sites.registry.tickets,
        )

    @property
    def providers(self) -> Providers:
        """The rule that starts the providers of a takeover. The result is valid until the next entry."""
        return Providers(self.rows, self.nodes, self.specs, self.edges, self.level)

    def _levels(self) -> Iterator[int]:
        return (row.level for row in self.nodes.values() if row.state is not NodeState.LEFT)

    def _inconsistency(self, command: Command) -> str:
        """Return why a command names something that the state lacks, or contradicts itself; else ""."""
        match command:
            case (
                SetNode()
                | ReportManager()
                | DrainNode()
                | SetAttribute()
                | RemoveNode()
                | ReportDevices()
                | ReportDisks()
                | ReportData()
                | NoteJobs()
                | ReportSpecs()
                | ReportUnnamed()
                | Observe()
                | SetAddress()
                | ConfirmPause()
                | SetRole()
            ) if command.node not in self.nodes:
                return f"'{command.node}' is not a node of this cluster"
            case SetNode():
                return self._level_refusal(command)
            case SetTicket() if command.verb.changes_holder and self.sites.registry.ticket(command.ticket):
                return f"the sites now share the ticket '{command.ticket}'; repeat the command"
            case Alarm() if self._is_prerelease:
                return ""
            case Alarm() if max(map(len, (command.node, command.unit, command.text))) > ALARM_LENGTH_MAX:
                return "the alarm is too long"
            case NoteJobs(note=note) if (
                command.unit not in self.rows
                or max(map(len, (note.refusal, note.check_error, note.check_failure))) > REFUSAL_LENGTH_MAX
            ):
                return "the note is too long, or about an unknown unit"
            case ReportSpecs() if any(one.spec and one.spec.unit != one.unit for one in command.reports):
                return "a report contains the annotation of another unit"
            case ReportSpecs() if not all(one.spec or is_unit_name(one.unit) for one in command.reports):
                # Every agent passes the names of template instances to PID 1.
                return "a report contains an invalid unit name"
            case _:
                return ""

    def _level_refusal(self, command: Join | SetNode) -> str:
        if command.level is None or command.level >= self.level or prerelease.admits(self.nodes, command):
            return ""
        return (
            f"'{command.node}' supports feature level {command.level}, but the cluster has level "
            f"{self.level}; upgrade Synod on {command.node}"
        )

    def _dispatch(self, command: Command, index: int) -> Change:  # noqa: C901 (a table, one case per kind)
        match command:
            # Units
            case SetDesired():
                return self._set_desired(command, index)
            case SetMask():
                return self._set_mask(command, index)
            case RestoreDesired():
                return self._restore_desired(command, index)
            case Plan():
                return self._plan(command, index)
            case Release():
                return self._release(command, index)
            case Observe():
                return Change(units=observe(self.rows, self.nodes, self._transaction(index), command))
            case ReportSpecs() | AdoptSpec():
                return self._annotations.apply(command, index)
            case ReportUnnamed():
                alarmed = [alarm.unit for _, alarm in self.alarms]
                return Instances(self.rows, self.nodes, self.specs, self.edges, alarmed).apply(
                    command, index
                )
            case ReportDisks():
                return disk_rules.record(self.rows, command)
            case ReportData():
                return data.record(self.rows, command)
            case NoteJobs():
                self.rows[command.unit].note_jobs(command.node, command.note)
                return Change(units=(command.unit,))
            case MoveUnit():
                return self._move(command, index)
            case ResetFailed():
                return Change(units=reset_failed(self.rows, self.nodes, command, index))
            case ForgetFailures():
                return _unit_change(command.unit, forget(self.rows.get(command.unit), command))
            case CountFailures():
                return _unit_change(command.unit, count_failures(self.rows.get(command.unit), command))
            case Retry():
                return _unit_change(command.unit, retry(self.rows.get(command.unit), command))
            case GiveUpWaiting():
                units = [row for row in self.rows.values() if row.unit == command.unit]
                return Change(units=tuple(give_up_waiting(units, command.node)))
            case StartLock():
                return _unit_change(command.unit, take_or_end(self.rows, self.edges, command))
            case AnchorGrants():
                return Change(units=anchor(self.rows, command, index))
            case UnitExited():
                return self._interrupt(command, index)
            case StartProviders():
                return self._end_wait(command, index)
            case ReportTimer():
                return self._report_timer(command, index)

            # Nodes
            case AddToken() | RevokeToken():
                return Change(refusal=members.change_tokens(self.tokens, command))
            case Join():
                return self._join(command)
            case SetNode():
                return self._set_node(command, index)
            case Fenced():
                return self._fenced(command, index)
            case DrainNode():
                return self._drain(command)
            case RemoveNode():
                return self._remove(command, index)
            case ReportDevices(node=node):
                self.nodes[node].apply_devices(command)
                return Change(nodes=(node,))
            case ReportManager(node=node):
                row = self.nodes[node]
                row.is_unresponsive, row.lacks_bus = command.is_unresponsive, command.lacks_bus
                return Change(nodes=(node,))
            case SetAddress(node=node):
                return _node_change(node, self.nodes[node].set_address(command.address, command.serial))
            case SetAttribute():
                return self._set_attribute(command)
            case SetRole(node=node):
                return _node_change(node, self.nodes[node].assign_role(command.role))
            case SetMesh():
                children = [name for name in self.nodes if self.is_child(name)]
                self.mesh, self.mesh_index = command.nodes, index
                return Change(nodes=tuple(name for name in children if not self.is_child(name)))
            case PreferParent():
                return Change(refusal=parents.prefer(self.nodes, self.mesh, command))

            # The whole cluster
            case InitCluster():
                return self._found(command)
            case PowerOff():
                return self._power_off(command, index)
            case Pause():
                self.is_paused, self.pause_index = command.is_paused, index
                return Change(units=pause(self.rows, is_paused=self.is_paused, index=index))
            case ConfirmPause():
                self.nodes[command.node].confirmed_pause = command.index
                if command.index == self.pause_index and self.level >= RESUME_CONFIRMED_LEVEL:
                    self.nodes[command.node].ignores_disk = self.is_paused
                return Change()
            case SetProperty():
                self.properties[command.name] = command.value
                return Change(units=tuple(self.rows))
            case RotateKeys():
                self.rotation = index
                return Change()
            case CloseLog():
                self.successor = command.successor
                return Change()
            case Alarm() if self._is_prerelease:
                self.alarms = prerelease.with_alarm(self.alarms, command, index)
                return Change(units=(command.unit,))
            case Alarm() | ClearAlarm() | AcknowledgeAlarms():
                self.alarms = apply_alarm_command(self.alarms, command, index)
                return Change(units=(command.unit,) if isinstance(command, Alarm) else ())
            case NoOp() | RecordRequest():
                return Change()

            # Distributed files
            case SetFiles() | ReportNames():
                return Change(refusal=self.files.apply(command, self._workers, index))
            case ReportFiles():
                return _node_change(command.node, self.files.apply(command, self._workers, index))
            case Subscribe() | RecordPush():
                site, held = self.sites.name, holders(self.tickets)
                return Change(refusal=apply_push(self.files, command, site, held, self._workers, index))

            # Tickets and sites
            case SetTicket():
                return Change(units=apply_set_ticket(self.tickets, self.rows, command, index))
            case MirrorTicket() | UseTicket() | DeclineTicket():
                change = apply_shared_ticket(self.tickets, self.rows, self.nodes, command, index)
                if isinstance(command, UseTicket) and not change.refusal:
                    self.sites.note_use(command, self.level, index)
                return change
            case _ if isinstance(command, SiteCommand):
                return self.sites.apply(command, self.tickets, self.rows, index)

            # Applications
            case _ if isinstance(command, OcfCommand):
                return self._change_resource(command)
            case _ if isinstance(command, InhibitorCommand):
                table = self.applications.inhibitors
                refusal = table.refusal(command, self.nodes)
                return Change(refusal=refusal, units=() if refusal else table.apply(command, index))
            case _ if isinstance(command, ApplicationCommand):
                return Change(refusal=self.applications.apply(command, self.nodes, index))
            case _:
                assert_never(command)

    # Cluster and nodes

    def _found(self, command: InitCluster) -> Change:
        if self.cluster_id:
            return Change(refusal=f"the cluster is already initialized as '{self.cluster}'")
        self.cluster, self.cluster_id = command.cluster, command.cluster_id
        self.nodes[command.node] = NodeRow(
            name=command.node, address=command.address, port=command.port, fingerprint=command.fingerprint
        )
        return Change(nodes=(command.node,))

    def join_refusal(self, command: Join) -> str:
        """Return why a node cannot join with its token, or "". A wrong secret reveals nothing else."""
        is_taken = command.node in self.nodes and not self.nodes[command.node].is_former
        return members.refusal(self.tokens, command, is_name_taken=is_taken) or self._level_refusal(command)

    def _join(self, command: Join) -> Change:
        if refusal := self.join_refusal(command):
            return Change(refusal=refusal)
        self.files.forget(command.node)
        role = members.use_token(self.tokens, command)
        row = self.nodes[command.node] = NodeRow(
            name=command.node,
            address=command.address,
            port=command.port,
            fingerprint=command.fingerprint,
            role=role,
            level=command.level,
        ).succeeding(self.nodes.get(command.node))
        if self.level > 1:
            row.attributes = self.facts.for_new_machine(row.attributes)
        return Change(nodes=(command.node,))

    def _set_attribute(self, command: SetAttribute) -> Change:
        refusal = self.nodes[command.node].set_attribute(command.name, command.value, command.boot)
        if refusal:
            return Change(refusal=refusal)
        if command.is_by_program or command.value in (CURRENT, STALE):
            self._record_fact(command.name)
        resource = self.resource(command.name.removeprefix(COPY_PREFIX))
        is_mark = command.name.startswith(COPY_PREFIX) and resource.copies.is_tracked
        return (
            resource.mark_candidates(command.node)
            if is_mark
            else attribute_change(command.node, command.name)
        )

    def _change_resource(self, command: OcfCommand) -> Change:
        change = self.resource(command.resource).apply(command)
        if isinstance(command, SetOcfAttribute) and command.target and not change.refusal:
            self._record_fact(command.name)
        return change

    def _record_fact(self, name: str) -> None:
        if self.level > 1:
            self.recorded_facts = self.facts.recording(name)

    def _set_node(self, command: SetNode, index: int) -> Change:
        row = self.nodes[command.node]
        is_leased = row.is_leaving_with_lease and self.level >= LEASED_SHUTDOWN_LEVEL
        has_departed = row.state in (NodeState.LEFT, NodeState.LEAVING, NodeState.UNATTENDED)
        if not command.boot and has_departed and not is_leased:
            return Change(refusal=f"'{command.node}' has declared itself {state_word(row.state)}")
        if command.since is not None and command.since != row.since:
            return Change(refusal=f"'{command.node}' became {state_word(row.state)} by a later log entry")
        if row.state is NodeState.FENCED and command.boot in ("", row.boot):
            return Change(refusal=f"this incarnation of '{command.node}' was fenced and cannot return")
        if row.level == PRERELEASE_LEVEL and not row.hardware:
            row.hardware = command.origin.hardware  # it recorded none, so the node would count as a copy
        # The prerelease took a new boot id for proof.
        needs_proof = command.boot and command.level != PRERELEASE_LEVEL
        if needs_proof and self.awaits_proof(row, command.boot, command.origin):
            row.newcomer = command.origin.hardware
            if row.state is NodeState.LOST:
                return Change(nodes=(command.node,))
            command = SetNode(node=command.node, state=NodeState.LOST)
        return self._change_node(row, command, index)

    def _change_node(self, row: NodeRow, command: SetNode, index: int) -> Change:
        units: list[UnitName] = []
        if command.boot and command.boot != row.boot:
            # A new incarnation ends the old grants. Only a reboot proves that per-node units ended too.
            units = self._void(row.name, index, lost_at=index if row.is_same_boot(command.boot) else None)
            units += shorten_pauses(self.rows.values())
            self.applications.node_changed(row.name, NodeEvent.NEW_INCARNATION, self.nodes, index)
        if command.boot:
            row.apply_set_node(command)
        if NodeState.ONLINE in (command.state, row.state) and command.state is not row.state:
            units += self._note_presence(row.name, is_back=command.state is NodeState.ONLINE)
        if row.state is NodeState.LOST and command.state is NodeState.ONLINE and self.level >= RETRY_LEVEL:
            units += retry_on(self.rows.values(), row.name)
        self._set_state(row, command.state, index)
        row.is_going_off = command.is_shutdown
        if row.state is NodeState.LEFT:
            members.end_tokens_of(self.tokens, row.name)
            units += give_up_waiting(self.rows.values(), row.name)
            for unit_row in self.rows.values():
                unit_row.found.pop(command.node, None)  # it is an ordinary unit there again
                unit_row.forget_node(command.node)
        touched = dict.fromkeys([*units, *self._annotations.readopt_all(command.node, index)])
        return Change(units=tuple(touched), nodes=(command.node,))

    def _note_presence(self, node: NodeName, *, is_back: bool) -> list[UnitName]:
        """Record that a node may run units again, or no longer. Return the affected units."""
        returning = failback.allow(self.rows.values(), self.level) if is_back else []
        return list(dict.fromkeys((*returning, *drop_moves(self.rows.values(), node))))

    def _set_state(self, row: NodeRow, state: NodeState, index: int) -> None:
        before, row.state, row.since = row.state, state, index
        row.is_proved_off = False
        if state is not before:
            self.applications.node_changed(row.name, NodeEvent(state.value), self.nodes, index)

    def _power_off(self, command: PowerOff, index: int) -> Change:
        """Let all the nodes leave at once, so that none of them takes over the units of another."""
        self.poweroff = index
        online = (row for row in self.nodes.values() if row.state is NodeState.ONLINE)
        rows = [row for row in online if row.name in command.nodes]
        units: dict[UnitName, None] = {}
        for row in rows:
            leaving = SetNode(node=row.name, state=NodeState.LEAVING, boot=row.boot, has_watchdog=False)
            units |= dict.fromkeys(self._change_node(row, leaving, index).units)
        return Change(units=tuple(units), nodes=tuple(row.name for row in rows))

    def _drain(self, command: DrainNode) -> Change:
        row = self.nodes[command.node]
        was_drained, row.is_drained = row.is_drained, command.is_drained
        units = self._note_presence(row.name, is_back=was_drained and not command.is_drained)
        if command.is_drained:
            units += give_up_waiting(self.rows.values(), row.name)
        elif was_drained and self.level >= RETRY_LEVEL:
            units += retry_on(self.rows.values(), row.name)
        return Change(units=tuple(units), nodes=(command.node,))

    def _remove(self, command: RemoveNode, index: int) -> Change:
        row = self.nodes[command.node]
        if row.state not in (NodeState.LEFT, NodeState.FENCED) and not self.is_off(row):
            word = state_word(row.state)
            return Change(refusal=f"'{row.name}' is {word} and may still run units; {row.removal_hint}")
        del self.nodes[command.node]
        self.applications.node_changed(command.node, NodeEvent.REMOVED, self.nodes, index)
        self.rotation = index
        members.end_tokens_of(self.tokens, command.node)
        units = void(self.rows, command.node, self.specs)
        units += give_up_waiting(self.rows.values(), command.node)
        for unit, unit_row in self.rows.items():
            if adoption.withdraw(unit_row, command.node, self.specs):
                self._annotations.readopt(unit_row, index)
                units.append(unit)
            unit_row.forget_node(command.node)
            unit_row.homes = {n: home for n, home in unit_row.homes.items() if home != command.node}
        return Change(units=tuple(dict.fromkeys(units)), nodes=(command.node,))

    def _fenced(self, command: Fenced, index: int) -> Change:
        row = self.nodes.get(command.node)
        if row is None or row.boot != command.boot:
            return Change(refusal=f"the fenced incarnation of '{command.node}' is not the current one")
        if row.state is NodeState.LEFT:
            return Change(refusal=f"'{command.node}' has left")
        if command.proof is Proof.LEASE and (row.state is not NodeState.LOST or row.since != command.since):
            return Change(refusal=f"'{command.node}' has returned since its lease expired")
        # An administrator may also confirm a fenced node: an expired lease proves nothing about per-node
        # units.
        is_out_of_sight = row.state is not NodeState.ONLINE
        if command.proof is Proof.OPERATOR and (not is_out_of_sight or row.since != command.since):
            return Change(
                refusal=f"'{command.node}' is {state_word(row.state)} and was reachable in the meantime"
            )
        if (reach := self.reach(row, command.proof, command.disk)).is_partial:
            return self._end_part(row, reach, index)
        lost_at = row.since if command.proof is Proof.LEASE else None
        self._set_state(row, NodeState.FENCED, index)
        row.newcomer, row.is_going_off = None, command.proof is Proof.OPERATOR
        row.is_proved_off = command.proof is not Proof.LEASE
        granted = [unit for unit, unit_row in self.rows.items() if unit_row.grant_on(row.name) is not None]
        self.applications.inhibitors.begin_delay(row.name, granted, self.nodes, index)
        units = self._void(command.node, index, lost_at=lost_at)
        touched = dict.fromkeys([*units, *self._annotations.readopt_all(command.node, index)])
        return Change(units=tuple(touched), nodes=(command.node,))

    def reach(self, node: NodeRow, proof: Proof, disk: str = "") -> Reach:
        """Return what a proof about a node would end, and what would outlive it."""
        return reach_of(self.rows, self.applications.locks, node, proof, disk)

    def _end_part(self, node: NodeRow, reach: Reach, index: int) -> Change:
        """End what a proof reaches. The node is not fenced, so it may return with all that it has kept."""
        lost = SetNode(node=node.name, state=NodeState.LOST)
        changed = () if node.state is NodeState.LOST else self._change_node(node, lost, index).units
        self.applications.locks.end(reach.ended_locks, self.nodes, index)
        rows = {unit: self.rows[unit] for unit in reach.ended}
        granted = [unit for unit, row in rows.items() if row.grant_on(node.name) is not None]
        self.applications.inhibitors.begin_delay(node.name, granted, self.nodes, index)
        units = self._void(node.name, index, lost_at=node.since, among=rows)
        return Change(units=tuple(dict.fromkeys((*changed, *units))), nodes=(node.name,))

    def _void(
        self,
        node: NodeName,
        index: int,
        *,
        lost_at: int | None = None,
        among: dict[UnitName, Row] | None = None,
    ) -> list[UnitName]:
        units = void(self.rows if among is None else among, node, self.specs, lost_at=lost_at)
        rows = [self.rows[unit] for unit in units]
        return units + [name for row in rows for name in self._start_providers(row, Occasion.LOSS, index)]

    def _start_providers(self, row: Row, occasion: Occasion, index: int) -> list[UnitName]:
        """Prepare the next start of a unit, and return the affected units."""
        transaction = self._transaction(index)
        again = self.providers.start(row, occasion, transaction)
        transaction.vanished(row)
        transaction.stop_conflicts(again)
        transaction.settle()
        return [*again, *transaction.touched]

    # Files and annotations

    @property
    def _workers(self) -> list[NodeName]:
        return [name for name, row in self.nodes.items() if row.is_worker]

    @property
    def _annotations(self) -> Annotations:
        return Annotations(self.rows, self.nodes, self.specs, self.edges, self.tickets, self.is_paused)

    # Desired states, plans and proofs

    def _set_desired(self, command: SetDesired, index: int) -> Change:
        row = self.rows.get(command.unit)
        if row is None or row.spec is None:
            return Change(refusal=self.absence(command.unit))
        if command.only_if_absent and row.desired is not None:
            return Change(refusal=f"the desired state of '{command.unit}' is already {row.desired}")
        if command.revision is not None and command.revision != row.revision:
            return Change(refusal=f"a newer request for '{command.unit}' was committed first")
        if command.only_if_unneeded and is_needed(self.rows, self.edges, command.unit):
            return Change(refusal=f"'{command.unit}' is still needed")
        # Only a stop job of PID 1 names a revision.
        is_local_stop = command.desired is Desired.STOPPED and command.revision is not None
        if is_local_stop and self.level >= SURPLUS_LEVEL and end_surplus(row, command.node):
            return Change(units=(row.unit,))
        return self._start_or_stop(row, command, index)

    def _start_or_stop(self, row: Row, command: SetDesired, index: int) -> Change:
        transaction = self._transaction(index)
        if command.desired is Desired.STOPPED:
            transaction.request_stop(command.unit, is_canceled=command.is_canceled)
            row.may_be_pulled_in |= command.only_if_unneeded and self.level >= PROVIDERS_LEVEL
        elif refusal := self._start(transaction, command):
            return Change(refusal=refusal)
        elif self.level >= REQUEST_LEVEL:
            for started in map(self.rows.__getitem__, transaction.touched):
                if started.is_wanted and started.revision == index:
                    note_start_request(started, index)
        transaction.settle()
        grants = command.grants if command.applied == self.applied else ()
        granted = give(self.rows, self.nodes, grants, index)
        return Change(units=tuple(dict.fromkeys((*transaction.touched, *granted))))

    def _start(self, transaction: Transaction, command: SetDesired) -> str:
        if not command.along:
            return transaction.start(command.unit, is_patient=command.only_if_absent)
        for unit in command.along:
            if unit not in self.rows or self.rows[unit].spec is None:
                return self.absence(unit)
        return transaction.start_together((command.unit, *command.along))

    def _set_mask(self, command: SetMask, index: int) -> Change:
        row = self.rows.get(command.unit)
        if row is None or (row.spec is None and command.is_masked):
            return Change(refusal=self.absence(command.unit))
        if not command.is_masked:
            row.is_masked = False
            return Change(units=(row.unit,))
        transaction = self._transaction(index)
        refusal = transaction.mask(row.unit, may_stop=command.may_stop)
        transaction.settle()
        return Change(refusal=refusal, units=tuple(transaction.touched))

    def _restore_desired(self, command: RestoreDesired, index: int) -> Change:
        transaction = self._transaction(index)
        for unit in self.lacking(command.started, Desired.STARTED):
            transaction.start(unit, is_patient=True)
        for unit in self.lacking(command.stopped, Desired.STOPPED):
            transaction.request_stop(unit, is_canceled=False)
        transaction.settle()
        return Change(units=tuple(transaction.touched))

    def _transaction(self, index: int) -> Transaction:
        return Transaction(self.rows, self.edges, index, self.level)

    def _move(self, command: MoveUnit, index: int) -> Change:
        row = self.rows.get(command.unit)
        if row is None or row.spec is None:
            return Change(refusal=self.absence(command.unit))
        if command.node not in self.nodes:
            return Change(refusal=f"'{command.node}' is not a node of this cluster")
        if command.node not in row.reports:
            return Change(refusal=f"'{command.node}' has no unit '{command.unit}'")
        obstacle = barred(row.spec, self.nodes[command.node])
        if obstacle:
            return Change(refusal=f"'{command.unit}' may not run on '{command.node}': {obstacle}")
        units = record_move(self.rows, command, index)
        if self._is_prerelease:
            prerelease.correct_pin(row, command.node)
        for unit in units if self.level >= FAILBACK_LEVEL else ():
            self.rows[unit].may_fail_back = False
        return Change(units=units)

    def _plan(self, command: Plan, index: int) -> Change:
        if command.revision != self.revision:
            return Change(refusal=f"the plan is for revision {command.revision}, not {self.revision}")
        occasions = (
            failback.after_plan(self.rows, self.edges, command) if self.level >= FAILBACK_LEVEL else {}
        )
        units = carry_out(self.rows, self.nodes, command, index)
        for unit in filter(occasions.__contains__, units):
            self.rows[unit].may_fail_back = occasions[unit]
        return Change(units=units)

    def _release(self, command: Release, index: int) -> Change:
        row = self.rows.get(command.unit)
        grant = row.grant_on(command.node) if row is not None else None
        if row is None or grant is None or grant.epoch != command.epoch:
            refusal = f"'{command.node}' does not hold epoch {command.epoch} of '{command.unit}'"
            return Change(refusal=refusal)
        level, followers = PRERELEASE_LEVEL if self._is_prerelease else self.level, list[UnitName]()
        if level > PRERELEASE_LEVEL:
            command, followers = end_move(self.rows, self.edges, grant, command)
        release(row, grant, self.nodes[command.node], command)
        transaction = self._transaction(index)
        if row.desired is Desired.STARTED and command.ending is not StopReason.STOPPED:
            is_upheld = transaction.is_upheld(row.unit)
            note_failure(row, self.nodes, self.specs, command, level=level, is_upheld=is_upheld)
        has_run = command.was_up or (command.ending is not StopReason.STOPPED and not command.was_skipped)
        transaction.ended(row, command.ending, has_run=has_run, is_unclean=command.is_unclean)
        transaction.settle()
        again = self._start_providers(row, Occasion.MOVE if grant.is_revoked else Occasion.LOSS, index)
        self._annotations.readopt(row, index)  # a departing node's grant may have delayed the adoption
        return Change(units=tuple(dict.fromkeys((command.unit, *followers, *again, *transaction.touched))))

    def _interrupt(self, command: UnitExited, index: int) -> Change:
        row = self.rows.get(command.unit)
        grant = row.grant_on(command.node) if row is not None else None
        if row is None or command.epoch != (grant.epoch if grant is not None else 0):
            return Change(refusal=f"'{command.unit}' has ended on '{command.node}'")
        transaction = self._transaction(index)
        transaction.went_down(row, has_failed=command.has_failed)
        return Change(units=tuple(transaction.touched))

    def _end_wait(self, command: StartProviders, index: int) -> Change:
        row = self.rows.get(command.unit)
        lacking = self.providers.lacking(row) if row is not None else []
        if row is None or max((one.revision for one in lacking), default=None) != command.revision:
            return Change(refusal=f"the providers of '{command.unit}' have changed")
        started = self._start_providers(row, Occasion.WAIT, index)
        return Change(units=tuple(dict.fromkeys((row.unit, *started))))

    def _report_timer(self, command: ReportTimer, index: int) -> Change:
        row, service = self.rows.get(command.unit), self.rows.get(command.next_run.service)
        if row is None or row.grant_on(command.node) is None or not is_meant_to_run(self.rows, row):
            return Change(refusal=f"'{command.unit}' is not meant to run on '{command.node}'")
        if service is None or service.revision != command.next_run.revision:
            return Change(refusal=f"a newer request for '{command.next_run.service}' was committed first")
        start = SetDesired(unit=service.unit, desired=Desired.STARTED, node=command.node)
        started = self._set_desired(start, index).units if command.has_missed_run else ()
        row.next_run = replace(command.next_run, revision=service.revision)
        return Change(units=tuple(dict.fromkeys((row.unit, *started))))

    # Queries

    def lacking(self, units: tuple[UnitName, ...], desired: Desired) -> list[UnitName]:
        """List those of the units that have an adopted annotation, but not this desired state."""
        rows = (self.rows[unit] for unit in units if unit in self.rows)
        return [row.unit for row in rows if row.spec is not None and row.desired is not desired]

    def is_adopted(self, unit: UnitName) -> bool:
        """Whether a unit has an adopted annotation. If not, absence() has the reason."""
        row = self.rows.get(unit)
        return row is not None and row.spec is not None

    def is_child(self, node: NodeName) -> bool:
        """Whether the cluster has two tiers, and a node is outside the mesh."""
        return bool(self.mesh) and node not in self.mesh

    def may_run_exclusive(self, node: NodeName) -> bool:
        """Whether a node has a grant, a pre-existing instance or an enforced lock."""
        if node in self.applications.locks.enforced:
            return True
        return any(row.grant_on(node) is not None or node in row.found for row in self.rows.values())

    def is_off(self, node: NodeRow) -> bool:
        """Whether a node was confirmed off, or has reported its shutdown and the end of all its units.

        The caller must also check that the node is not connected: its agent exits last.
        """
        if not node.is_going_off or self.may_run_exclusive(node.name):
            return False
        listed = (row for row in self.rows.values() if row.is_per_node and node.name in row.observed)
        return all(row.has_ended_on(node.name) for row in listed)

    def awaits_proof(self, row: NodeRow, incarnation: str, origin: Origin) -> bool:
        """Whether an incarnation cannot register before the recorded incarnation is fenced.

        The new incarnation may run on a copy of the node's disk (docs/safety.md, 2.3). Its entry only makes
        the node lost.
        """
        is_open = row.state is not NodeState.FENCED and not row.is_ended_by(incarnation, origin)
        return is_open and self.may_run_exclusive(row.name)

    def absence(self, unit: UnitName) -> str:
        """Return the reason why a unit's desired state cannot be set."""
        return adoption.absence(unit, self.rows.get(unit), self.nodes)
