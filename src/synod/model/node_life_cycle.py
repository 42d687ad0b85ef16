# SPDX-License-Identifier: LGPL-2.1-or-later
"""Applies the commands that found the cluster, and that add, change, fence and remove nodes.

state.py has the invariants. It has already refused most commands that name an unknown node.
"""

from synod.base.ids import NodeName, UnitName, state_word
from synod.model import adoption, failback, members
from synod.model.alarms import apply_alarm_command
from synod.model.attributes import COPY_PREFIX, CURRENT, STALE
from synod.model.commands import (
    Alarm,
    AlarmKind,
    Change,
    DrainNode,
    Fenced,
    InitCluster,
    Join,
    NodeState,
    PowerOff,
    Proof,
    Release,
    RemoveNode,
    ReportLag,
    SetAttribute,
    SetNode,
    StopReason,
)
from synod.model.desired_states import apply_release, start_providers
from synod.model.grants import UNKNOWN_OUTCOME, void
from synod.model.node_events import NodeEvent
from synod.model.ocf_rules import attribute_change
from synod.model.proofs import Reach
from synod.model.providers import Occasion
from synod.model.rows import LEASED_SHUTDOWN_LEVEL, PRERELEASE_LEVEL, NodeRow, Row
from synod.model.state_tables import StateTables
from synod.model.unit_recovery import (
    FAILBACK_LEVEL,
    GROUP_RETRY_LEVEL,
    RETRY_LEVEL,
    after_pause,
    drop_moves,
    give_up_waiting,
    lacks_node,
    shorten_pauses,
)

NUMBER_LEVEL = 2
"""The feature level from which each member has a number."""


def found(state: StateTables, command: InitCluster) -> Change:
    """Create the cluster, with its first node."""
    if state.cluster_id:
        return Change(refusal=f"the cluster is already initialized as '{state.cluster}'")
    state.cluster, state.cluster_id = command.cluster, command.cluster_id
    state.nodes[command.node] = NodeRow(
        name=command.node, address=command.address, port=command.port, fingerprint=command.fingerprint
    )
    return Change(nodes=(command.node,))


def join(state: StateTables, command: Join) -> Change:
    """Admit a node that has a valid token."""
    if refusal := state.join_refusal(command):
        return Change(refusal=refusal)
    state.files.forget(command.node)
    role = members.use_token(state.tokens, command)
    row = state.nodes[command.node] = NodeRow(
        name=command.node,
        address=command.address,
        port=command.port,
        fingerprint=command.fingerprint,
        role=role,
        level=command.level,
    ).succeeding(state.nodes.get(command.node))
    if state.level > 1:
        row.attributes = state.facts.for_new_machine(row.attributes)
    return Change(nodes=(command.node,))


def set_attribute(state: StateTables, command: SetAttribute) -> Change:
    """Set or remove an attribute of a node."""
    refusal = state.nodes[command.node].set_attribute(command.name, command.value, command.boot)
    if refusal:
        return Change(refusal=refusal)
    if command.is_by_program or command.value in (CURRENT, STALE):
        record_fact(state, command.name)
    resource = state.resource(command.name.removeprefix(COPY_PREFIX))
    is_mark = command.name.startswith(COPY_PREFIX) and resource.copies.is_tracked
    return (
        resource.mark_candidates(command.node) if is_mark else attribute_change(command.node, command.name)
    )


def record_fact(state: StateTables, name: str) -> None:
    """Record that an attribute is a fact about data."""
    if state.level > 1:
        state.recorded_facts = state.facts.recording(name)


def set_node(state: StateTables, command: SetNode, index: int) -> Change:
    """Register an incarnation of a node, or change the state of a node."""
    row = state.nodes[command.node]
    is_leased = row.is_leaving_with_lease and state.level >= LEASED_SHUTDOWN_LEVEL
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
    if needs_proof and state.awaits_proof(row, command.boot, command.origin):
        row.newcomer = command.origin.hardware
        if row.state is NodeState.LOST:
            return Change(nodes=(command.node,))
        command = SetNode(node=command.node, state=NodeState.LOST)
    return _change_node(state, row, command, index)


def _change_node(state: StateTables, row: NodeRow, command: SetNode, index: int) -> Change:
    units: list[UnitName] = []
    if command.boot and command.boot != row.boot:
        # A new incarnation ends the old grants. Only a reboot proves that per-node units ended too.
        lost_at = index if row.is_same_boot(command.boot) else None
        units = _void(state, row.name, index, command.at_usec, lost_at=lost_at)
        units += shorten_pauses(state.rows.values())
        state.applications.node_changed(row.name, NodeEvent.NEW_INCARNATION, state.nodes, index)
    if command.boot:
        row.apply_set_node(command)
    if NodeState.ONLINE in (command.state, row.state) and command.state is not row.state:
        units += _note_presence(state, row.name, is_back=command.state is NodeState.ONLINE)
    if row.state is NodeState.LOST and command.state is NodeState.ONLINE and state.level >= RETRY_LEVEL:
        units += _retry_on(state, row.name)
    _set_state(state, row, command.state, index)
    row.is_going_off = command.is_shutdown
    if row.state is NodeState.LOST:
        transaction = state.transaction(index)
        transaction.lose(row.name)
        units += transaction.touched
    if row.state is NodeState.LEFT:
        members.end_tokens_of(state.tokens, row.name)
        units += give_up_waiting(state.rows.values(), row.name)
        for unit_row in state.rows.values():
            unit_row.found.pop(command.node, None)  # it is an ordinary unit there again
            unit_row.forget_node(command.node)
    touched = dict.fromkeys([*units, *state.annotations.readopt_all(command.node, index)])
    return Change(units=tuple(touched), nodes=(command.node,))


def _note_presence(state: StateTables, node: NodeName, *, is_back: bool) -> list[UnitName]:
    """Record that a node may run units again, or no longer. Return the affected units."""
    returning = failback.allow(state.rows.values(), state.level) if is_back else []
    return list(dict.fromkeys((*returning, *drop_moves(state.rows.values(), node))))


def _retry_on(state: StateTables, node: NodeName) -> list[UnitName]:
    """End the pauses on a node that was drained or lost, and may have been repaired. Return the units."""

    def is_needed(row: Row) -> bool:
        has_group = bool(row.grants) and state.level >= GROUP_RETRY_LEVEL
        return lacks_node(row) or (has_group and any(map(lacks_node, state.tied_followers([row.unit]))))

    found = [row for row in state.rows.values() if row.is_given_up_on(node) and is_needed(row)]
    for row in found:
        row.fail_counts[node] = after_pause(row.fail_counts[node])
    return [row.unit for row in found]


def _set_state(state: StateTables, row: NodeRow, new: NodeState, index: int) -> None:
    before, row.state, row.since = row.state, new, index
    row.is_proved_off = False
    if new is not before:
        state.applications.node_changed(row.name, NodeEvent(new.value), state.nodes, index)


def power_off(state: StateTables, command: PowerOff, index: int) -> Change:
    """Let all the nodes leave at once, so that none of them takes over the units of another."""
    state.poweroff = index
    online = (row for row in state.nodes.values() if row.state is NodeState.ONLINE)
    rows = [row for row in online if row.name in command.nodes]
    units: dict[UnitName, None] = {}
    for row in rows:
        leaving = SetNode(node=row.name, state=NodeState.LEAVING, boot=row.boot, has_watchdog=False)
        units |= dict.fromkeys(_change_node(state, row, leaving, index).units)
    return Change(units=tuple(units), nodes=tuple(row.name for row in rows))


def drain(state: StateTables, command: DrainNode) -> Change:
    """Drain a node, or let it run units again."""
    row = state.nodes[command.node]
    was_drained, row.is_drained = row.is_drained, command.is_drained
    units = _note_presence(state, row.name, is_back=was_drained and not command.is_drained)
    if command.is_drained:
        units += give_up_waiting(state.rows.values(), row.name)
    elif was_drained and state.level >= RETRY_LEVEL:
        units += _retry_on(state, row.name)
    return Change(units=tuple(units), nodes=(command.node,))


def report_lag(state: StateTables, command: ReportLag, index: int) -> Change:
    """Record whether a node keeps up with the log. If it misses entries, end the grants among them."""
    node, units = state.nodes[command.node], list[UnitName]()
    is_new = (node.is_lagging, node.misses_entries) != (command.is_lagging, command.misses_entries)
    if is_new:
        node.lagging_since = (node.lagging_since or index) if command.is_lagging else 0
        node.misses_entries = command.misses_entries
        units = _note_presence(state, node.name, is_back=not command.is_lagging)
    is_outdated = command.applied < max(node.since, node.lag_barrier, 1)  # the node may use later grants
    if not command.misses_entries:
        node.lag_barrier = max(node.lag_barrier, command.applied)
    elif not is_outdated and not members.two_machines(state.nodes):
        for row in state.rows.values():
            grant = row.grant_on(node.name)
            if grant is not None and grant.epoch > command.applied and not row.is_left_alone:
                end = Release(unit=row.unit, node=node.name, epoch=grant.epoch, ending=StopReason.STOPPED)
                units += apply_release(state, end, index).units
    return Change(units=tuple(dict.fromkeys(units)), nodes=(node.name,) if is_new else ())


def remove(state: StateTables, command: RemoveNode, index: int) -> Change:
    """Remove a node that cannot run units any more."""
    row = state.nodes[command.node]
    if row.state not in (NodeState.LEFT, NodeState.FENCED) and not state.is_off(row):
        word = state_word(row.state)
        return Change(refusal=f"'{row.name}' is {word} and may still run units; {row.removal_hint}")
    del state.nodes[command.node]
    state.applications.node_changed(command.node, NodeEvent.REMOVED, state.nodes, index)
    state.rotation = index
    members.end_tokens_of(state.tokens, command.node)
    units = void(state.rows, command.node, state.specs)
    units += give_up_waiting(state.rows.values(), command.node)
    for unit, unit_row in state.rows.items():
        if adoption.withdraw(unit_row, command.node, state.specs):
            state.annotations.readopt(unit_row, index)
            units.append(unit)
        unit_row.forget_node(command.node)
        unit_row.homes = {n: home for n, home in unit_row.homes.items() if home != command.node}
    return Change(units=tuple(dict.fromkeys(units)), nodes=(command.node,))


def fenced(state: StateTables, command: Fenced, index: int) -> Change:
    """End the grants and locks that a proof about an incarnation reaches."""
    row = state.nodes.get(command.node)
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
    if (reach := state.reach(row, command.proof, command.disk)).is_partial:
        return _end_part(state, row, reach, index, command.at_usec)
    lost_at = row.since if command.proof is Proof.LEASE else None
    _set_state(state, row, NodeState.FENCED, index)
    row.newcomer, row.is_going_off = None, command.proof is Proof.OPERATOR
    row.is_proved_off = command.proof is not Proof.LEASE
    granted = [unit for unit, unit_row in state.rows.items() if unit_row.grant_on(row.name) is not None]
    state.applications.inhibitors.begin_delay(row.name, granted, state.nodes, index)
    units = _void(state, command.node, index, command.at_usec, lost_at=lost_at)
    touched = dict.fromkeys([*units, *state.annotations.readopt_all(command.node, index)])
    return Change(units=tuple(touched), nodes=(command.node,))


def _end_part(state: StateTables, node: NodeRow, reach: Reach, index: int, at_usec: int) -> Change:
    """End what a proof reaches. The node is not fenced, so it may return with all that it has kept."""
    lost = SetNode(node=node.name, state=NodeState.LOST)
    changed = () if node.state is NodeState.LOST else _change_node(state, node, lost, index).units
    state.applications.locks.end(reach.ended_locks, state.nodes, index)
    rows = {unit: state.rows[unit] for unit in reach.ended}
    granted = [unit for unit, row in rows.items() if row.grant_on(node.name) is not None]
    state.applications.inhibitors.begin_delay(node.name, granted, state.nodes, index)
    units = _void(state, node.name, index, at_usec, lost_at=node.since, among=rows)
    return Change(units=tuple(dict.fromkeys((*changed, *units))), nodes=(node.name,))


def _void(
    state: StateTables,
    node: NodeName,
    index: int,
    at_usec: int,
    *,
    lost_at: int | None = None,
    among: dict[UnitName, Row] | None = None,
) -> list[UnitName]:
    ended = state.rows if among is None else among
    jobs = [row for row in ended.values() if (grant := row.grant_on(node)) and grant.has_job_begun]
    units = void(ended, node, state.specs, lost_at=lost_at)
    rows = [state.rows[unit] for unit in units]
    for row in jobs:
        units += _lose_job(state, row, node, index, at_usec)
    return units + [name for row in rows for name in start_providers(state, row, Occasion.LOSS, index)]


def _lose_job(state: StateTables, row: Row, node: NodeName, index: int, at_usec: int) -> list[UnitName]:
    """Treat a job whose outcome is unknown as failed. The alarm outlasts its next run."""
    if row.failure is None:
        return []
    text = f"'{row.unit}' is not repeated on another node: {UNKNOWN_OUTCOME}. Check its work."
    alarm = Alarm(node=node, unit=row.unit, text=text, kind=AlarmKind.EVENT, at_usec=at_usec)
    state.alarms = apply_alarm_command(state.alarms, alarm, index)
    transaction = state.transaction(index)
    transaction.ended(row, StopReason.FAILED, has_run=True, is_unclean=False)
    transaction.settle()
    return list(transaction.touched)


def follow_members(state: StateTables) -> None:
    """Raise the feature level if all members allow it, and number the members that have no number."""
    levels = (row.level for row in state.nodes.values() if row.state is not NodeState.LEFT)
    if (lowest := min(levels, default=state.level)) > state.level:
        _raise_level(state, lowest)
    for row in state.nodes.values() if state.level >= NUMBER_LEVEL else ():
        if not row.number and not row.is_former:
            state.last_number = row.number = state.last_number + 1


def _raise_level(state: StateTables, level: int) -> None:
    for row in state.rows.values() if state.level < FAILBACK_LEVEL <= level else ():
        row.may_fail_back = False  # the restarts of the upgrade are no occasion for the new rule
    state.properties, state.level = state.properties_at(level), level
