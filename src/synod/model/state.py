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

from dataclasses import replace
from typing import assert_never

from synod.base.ids import NodeName, UnitName, is_unit_name
from synod.model import (
    data,
    desired_states,
    disk_rules,
    failback,
    members,
    node_life_cycle,
    parents,
    prerelease,
)
from synod.model.addresses import OWNER_LEVEL, Addresses
from synod.model.alarms import ALARM_LENGTH_MAX, apply_alarm_command, uncured
from synod.model.anchors import AnchorGrants
from synod.model.applications import ApplicationCommand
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
    DrainNode,
    Fenced,
    ForgetFailures,
    GiveUpWaiting,
    InitCluster,
    Join,
    MirrorTicket,
    MoveUnit,
    NoOp,
    Observe,
    Pause,
    Plan,
    PowerOff,
    PreferParent,
    RecordRequest,
    Release,
    RemoveNode,
    ReportDevices,
    ReportLag,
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
    UnitExited,
    UseTicket,
)
from synod.model.commands import Change as Change
from synod.model.data_reports import ReportData
from synod.model.disks import ReportDisks
from synod.model.failures import reset_failed
from synod.model.files.aliases import ReportNames
from synod.model.files.pushes import PushCommand, RecordPush, Subscribe, apply_push
from synod.model.files.store import ReportFiles, SetFiles
from synod.model.grants import anchor, note_run, observe, record_move, take_or_end
from synod.model.inhibitors import InhibitorCommand
from synod.model.instances import Instances
from synod.model.job_notes import REFUSAL_LENGTH_MAX, NoteJobs
from synod.model.node_checks import concerned_by
from synod.model.ocf import OcfCommand, SetOcfAttribute
from synod.model.providers import Occasion
from synod.model.rows import RESUME_CONFIRMED_LEVEL, Row, barred
from synod.model.sites.attributes import spread_attributes, with_nodes
from synod.model.state_tables import StateTables
from synod.model.tickets import apply_set_ticket, apply_shared_ticket, holders
from synod.model.timers import NoteRun, ReportTimer
from synod.model.transaction import PROVIDERS_LEVEL, is_meant_to_run
from synod.model.unit_recovery import FAILBACK_LEVEL, count_failures, forget, give_up_waiting, pause, retry
from synod.model.unit_state import is_address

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
    | NoteRun
)


def _node_change(node: NodeName, refusal: str) -> Change:
    return Change(refusal=refusal, nodes=() if refusal else (node,))


def _unit_change(unit: UnitName, refusal: str) -> Change:
    return Change(refusal=refusal, units=() if refusal else (unit,))


class ClusterState(StateTables):
    """The replicated state, and the dispatch of its commands. The module docstring has its invariants."""

    __slots__ = ()

    def apply(self, command: Command, index: int) -> Change:
        """Apply the entry at ``index``. A refused command changes nothing but ``applied``."""
        refusal = _MOVING if self.successor else self._inconsistency(command)
        may_release = isinstance(command, _MayMakeDue) and self.level >= PROVIDERS_LEVEL
        held = [row for row in self.rows.values() if not row.is_due] if may_release else []
        change = Change(refusal=refusal) if refusal else self._dispatch(command, index)
        for due in (row for row in held if row.is_due and not row.is_seen_alive):
            started = desired_states.start_providers(self, due, Occasion.LOSS, index)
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
            node_life_cycle.follow_members(self)
        return change

    def _match_prerelease(self, change: Change) -> None:
        if self.is_prerelease:
            self.pause_index = 0
            prerelease.clear_later_fields(self.nodes.values())
            prerelease.sort_stopping(filter(None, map(self.rows.get, change.units)))

    def _with_addresses(self, command: Command, change: Change, index: int) -> Change:
        if change.refusal or self.level < OWNER_LEVEL:
            return change
        # A replaced annotation no longer says which addresses it named.
        may_adopt = isinstance(command, ReportSpecs | AdoptSpec) or change.is_about_nodes
        addresses = Addresses(self.rows, self.nodes, self.edges, self.transaction(index))
        changed = addresses.follow(filter(is_address, self.rows) if may_adopt else change.units)
        return replace(change, units=tuple(dict.fromkeys((*change.units, *changed)))) if changed else change

    def _with_failbacks(self, change: Change) -> Change:
        """Let the groups fail back that test a checked attribute of a change, and add them to it."""
        if not change.attributes:
            return change
        returning = failback.allow(concerned_by(self.rows, self.edges, change.attributes), self.level)
        return replace(change, units=tuple(dict.fromkeys((*change.units, *returning))))

    def _is_move_over(self, row: Row, target: NodeName) -> bool:
        """Whether a floating unit has arrived on a node, or will not. No grant ends its move."""
        is_gone = target not in self.nodes or not self.nodes[target].may_be_granted
        return is_gone or target in row.fail_counts or row.observed.get(target) == "active"

    def _inconsistency(self, command: Command) -> str:
        """Return why a command names something that the state lacks, or contradicts itself; else ""."""
        match command:
            case (
                SetNode()
                | ReportManager()
                | ReportLag()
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
                return self.level_refusal(command)
            case SetTicket() if command.verb.changes_holder and self.sites.registry.ticket(command.ticket):
                return f"the sites now share the ticket '{command.ticket}'; repeat the command"
            case Alarm() if self.is_prerelease:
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

    def _dispatch(self, command: Command, index: int) -> Change:  # noqa: C901 (a table, one case per kind)
        match command:
            # Units
            case SetDesired():
                return desired_states.set_desired(self, command, index)
            case SetMask():
                return desired_states.set_mask(self, command, index)
            case RestoreDesired():
                return desired_states.restore_desired(self, command, index)
            case Plan():
                return desired_states.apply_plan(self, command, index)
            case Release():
                return desired_states.apply_release(self, command, index)
            case Observe():
                seen = observe(self.rows, self.nodes, self.transaction(index), command)
                anchored = anchor(self.rows, AnchorGrants(node=command.node, units=command.anchors), index)
                return Change(units=tuple(dict.fromkeys((*seen, *anchored))))
            case ReportSpecs() | AdoptSpec():
                return self.annotations.apply(command, index)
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
                return desired_states.interrupt(self, command, index)
            case StartProviders():
                return desired_states.end_wait(self, command, index)
            case NoteRun():
                return _unit_change(command.unit, note_run(self.rows.get(command.unit), command, index))
            case ReportTimer():
                return desired_states.report_timer(self, command, index)

            # Nodes
            case AddToken() | RevokeToken():
                return Change(refusal=members.change_tokens(self.tokens, command))
            case Join():
                return node_life_cycle.join(self, command)
            case SetNode():
                return node_life_cycle.set_node(self, command, index)
            case Fenced():
                return node_life_cycle.fenced(self, command, index)
            case DrainNode():
                return node_life_cycle.drain(self, command)
            case RemoveNode():
                return node_life_cycle.remove(self, command, index)
            case ReportDevices(node=node):
                self.nodes[node].apply_devices(command)
                return Change(nodes=(node,))
            case ReportManager(node=node):
                row = self.nodes[node]
                row.is_unresponsive, row.lacks_bus = command.is_unresponsive, command.lacks_bus
                return Change(nodes=(node,))
            case ReportLag():
                return node_life_cycle.report_lag(self, command, index)
            case SetAddress(node=node):
                return _node_change(node, self.nodes[node].set_address(command.address, command.serial))
            case SetAttribute():
                return node_life_cycle.set_attribute(self, command)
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
                return node_life_cycle.found(self, command)
            case PowerOff():
                return node_life_cycle.power_off(self, command, index)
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
            case Alarm() if self.is_prerelease:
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

    @property
    def _workers(self) -> list[NodeName]:
        return [name for name, row in self.nodes.items() if row.is_worker]

    def _change_resource(self, command: OcfCommand) -> Change:
        change = self.resource(command.resource).apply(command)
        if isinstance(command, SetOcfAttribute) and command.target and not change.refusal:
            node_life_cycle.record_fact(self, command.name)
        return change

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
        if self.is_prerelease:
            prerelease.correct_pin(row, command.node)
        for unit in units if self.level >= FAILBACK_LEVEL else ():
            self.rows[unit].may_fail_back = False
        return Change(units=units)
