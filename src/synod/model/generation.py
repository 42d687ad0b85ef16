# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state with which a new generation of a cluster begins, and the commands that restore a backup.

A *generation* is the cluster between two recoveries. Its log begins with a snapshot, in which a single node
is a member (docs/safety.md, 4.15). Everything that this module does not name is kept.

The first index of its log is the time. With a constant offset, two restores of one backup would give out the
same epochs.
"""

from dataclasses import replace

from synod.base.ids import NodeName, UnitName
from synod.early.unit_names import template_of
from synod.model.commands import (
    Command,
    Desired,
    DrainNode,
    Fenced,
    NodeState,
    Proof,
    RemoveNode,
    RequestedRole,
    RestoreDesired,
    SetAttribute,
    SetMask,
    SetProperty,
    SetRole,
    SetTicket,
    TicketVerb,
)
from synod.model.files.store import FileChange, SetFiles, change_problem
from synod.model.rows import NodeRow
from synod.model.state import ClusterState


def begin_generation(state: ClusterState, founder: NodeRow, index: int, *, running: str = "") -> None:
    """Change a state so that ``founder`` is its only member, and ``index`` its last entry.

    ``index`` is the time in microseconds since 1970, and above every index of the earlier generations. Every
    other node is fenced, and keeps only a row without a key, which a join under its name takes over. Only
    a founder that was a member keeps its facts.

    ``running`` is the founder's incarnation if it runs exclusive units that need no lease. No other node can
    have taken those over, so it keeps its grants. Otherwise it is fenced too: the lost part of the log may
    have later grants for its units, which must not start again with their old epochs.

    All tickets are revoked, because the lost part of the log may have given them up to another site. For
    the same reason the cluster is no longer a site: it may have voted in the ticket registry.
    """
    facts = state.facts  # before the conditions of the tickets are gone
    state.successor, state.poweroff, state.tokens = "", 0, {}
    state.mesh, state.mesh_index = (), 0
    state.sites.leave()
    state.sites.mirror(state.tickets, state.rows, index, index)
    for name in list(state.tickets):
        state.apply(SetTicket(ticket=name, verb=TicketVerb.REVOKE, at_usec=index), index)
    own = state.nodes.get(founder.name)
    if own is not None and (own.fingerprint != founder.fingerprint or own.state is NodeState.LEFT):
        own = None
    others = [row for row in state.nodes.values() if row is not own]
    inherited = {row.name: facts.for_new_machine(row.attributes) for row in others}
    for row in others:
        row.state = NodeState.LOST  # mark all first, or the last online node's annotations would be adopted
    for row in others:
        _fence(state, row, Proof.OPERATOR, founder.name, index)
        state.apply(RemoveNode(node=row.name), index)
        state.files.forget(row.name)
        former = NodeRow(name=row.name, address=row.address, port=row.port, fingerprint="", role=row.role)
        state.nodes[row.name] = replace(
            former.succeeding(row), state=NodeState.LEFT, since=index, attributes=inherited[row.name]
        )
    if own is None:
        row = state.nodes[founder.name] = founder.succeeding(state.nodes.get(founder.name))
        row.attributes = facts.for_new_machine(row.attributes)
    else:
        own.address, own.address_serial = founder.address, founder.address_serial
        if own.boot != running:
            own.newcomer = own.hardware
            _fence(state, own, Proof.LEASE, founder.name, index)  # its per-node units may still run
    state.applied = state.revision = index


def _fence(state: ClusterState, row: NodeRow, proof: Proof, by: NodeName, index: int) -> None:
    row.state, row.since = NodeState.LOST, index
    state.apply(Fenced(node=row.name, boot=row.boot, proof=proof, by=by, since=index), index)


def restoring(state: ClusterState, backup: ClusterState) -> list[Command]:
    """Return the commands that give a working cluster the settings and desired states of a backup.

    The list is empty if nothing differs. The desired states come last, so that units are placed by the
    restored attributes. An attribute that is a fact in either state is left as it is.
    """
    changes = _changes(state.properties, backup.properties_at(state.level))
    commands: list[Command] = [SetProperty(name=name, value=value) for name, value in changes]
    commands += _file_changes(state.files.contents, backup.files.contents)
    for node, row in state.nodes.items():
        old = backup.nodes.get(node, row)
        commands += [
            SetAttribute(node=node, name=name, value=value)
            for name, value in _changes(row.attributes, old.attributes)
            if name not in state.facts and name not in backup.facts
        ]
        if old.is_drained != row.is_drained:
            commands.append(DrainNode(node=node, is_drained=old.is_drained))
    commands += _role_changes(state, backup)
    known = [unit for unit, row in state.rows.items() if row.spec is not None and unit in backup.rows]
    commands += [
        SetMask(unit=unit, is_masked=backup.rows[unit].is_masked, may_stop=True)
        for unit in known
        if backup.rows[unit].is_masked != state.rows[unit].is_masked
    ]
    lost = forgotten_since(state, backup)
    if lost or any(backup.rows[unit].desired not in (None, state.rows[unit].desired) for unit in known):
        started = (*(unit for unit in known if backup.rows[unit].desired is Desired.STARTED), *lost)
        stopped = tuple(unit for unit in known if backup.rows[unit].desired is Desired.STOPPED)
        commands.append(RestoreDesired(started=started, stopped=stopped))
    return commands


def forgotten_since(state: ClusterState, backup: ClusterState) -> list[UnitName]:
    """List the template instances that a backup wants, and that need a row before they can be restored."""
    templates = {name for report in state.files.names.values() for name in report.templates}
    wanted = (unit for unit, row in backup.rows.items() if row.is_wanted and unit not in state.rows)
    return [unit for unit in wanted if template_of(unit) in templates]


def _role_changes(state: ClusterState, backup: ClusterState) -> list[SetRole]:
    """Return the commands that assign the roles of a backup, to members that joined with the same role.

    The satellites come last, so that the number of voters does not drop in between.
    """
    pairs = ((row, backup.nodes.get(name, row)) for name, row in state.nodes.items())
    changes = [
        SetRole(node=row.name, role=old.voting_role)
        for row, old in pairs
        if row.state is not NodeState.LEFT
        and old.role is row.role
        and old.voting_role is not row.voting_role
    ]
    return sorted(changes, key=lambda change: change.role is RequestedRole.SATELLITE)


def _file_changes(present: dict[str, bytes], wanted: dict[str, bytes]) -> list[SetFiles]:
    """Return the commands that set the differing files, each within the size limit of a command.

    No file is removed, because a unit that loses its annotation also loses its gate. For the same reason,
    drop-ins come before unit files: the restore may be interrupted between two commands.
    """
    parts: list[dict[str, bytes]] = []
    for name, content in sorted(wanted.items(), key=lambda item: ("/" not in item[0], item[0])):
        if present.get(name) != content:
            if not parts or change_problem(parts[-1] | {name: content}):
                parts.append({})
            parts[-1][name] = content
    return [
        SetFiles(changes=tuple(FileChange(name=name, content=content) for name, content in part.items()))
        for part in parts
    ]


def _changes(present: dict[str, str], wanted: dict[str, str]) -> list[tuple[str, str]]:
    """List the assignments that turn one mapping into the other. An empty value removes a name."""
    values = dict.fromkeys(present, "") | wanted
    return [(name, value) for name, value in values.items() if present.get(name, "") != value]


def _admitted(state: ClusterState, command: SetAttribute) -> list[str]:
    """List the units with a condition that the node fails now, and meets after the command."""
    present = state.nodes[command.node].attribute(command.name)
    return [
        unit
        for unit, row in sorted(state.rows.items())
        if row.spec is not None
        and any(
            one.attribute == command.name and one.holds(command.value or None) and not one.holds(present)
            for one in row.spec.where
        )
    ]


def differences(state: ClusterState, backup: ClusterState) -> list[str]:
    """Describe the commands of restoring() for the administrator, one change in a line."""
    lines = []
    for command in restoring(state, backup):
        match command:
            case SetProperty():
                lines.append(f"set the property {command.name}={command.value}")
            case SetAttribute():
                lines.append(f"set the attribute {command.name}={command.value} of {command.node}")
                if units := _admitted(state, command):
                    lines[-1] += f"; {', '.join(units)} may then run there, whatever data it has"
            case SetRole():
                lines.append(f"set the role of {command.node} to {command.role}")
            case SetFiles():
                lines += [f"install {change.name}" for change in command.changes]
            case DrainNode():
                lines.append(f"{'drain' if command.is_drained else 'undrain'} {command.node}")
            case SetMask():
                lines.append(f"{'mask' if command.is_masked else 'unmask'} {command.unit}")
            case RestoreDesired():
                lines += [f"start {unit}" for unit in state.lacking(command.started, Desired.STARTED)]
                lines += [f"start {unit}" for unit in forgotten_since(state, backup)]
                lines += [f"stop {unit}" for unit in state.lacking(command.stopped, Desired.STOPPED)]
    lines += [
        f"leave the attribute {name} of {node} as it is, because it may be a fact about data "
        f"(the backup has {old or 'none'})"
        for node, row in state.nodes.items()
        for name, old in _changes(row.attributes, backup.nodes.get(node, row).attributes)
        if name in state.facts or name in backup.facts
    ]
    newer = sorted(name for name in state.files.contents if name not in backup.files.contents)
    lines += [f"keep {name}, which the backup lacks; 'synodctl revert' removes it" for name in newer]
    return ["The restore will:", *(f"  {line}" for line in lines)] if lines else ["Nothing differs."]
