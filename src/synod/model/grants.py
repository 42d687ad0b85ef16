# SPDX-License-Identifier: LGPL-2.1-or-later
"""Grants and start locks in the replicated state.

A plan gives and revokes grants, and a grant is void once its node's incarnation has ended. This module takes
no decision of its own; see the laws in ``state``.

Units that must not start at the same time (Serialize=) take a start lock in the log, one after the other.

Law 1: a start lock belongs to a grant. It ends when its holder releases it, or with the grant, without which
       nothing starts.
Law 2: a unit cannot take the lock while another unit holds one and either names the other in Serialize=.
Law 3: instances of one unit do not wait for each other: a member of a quorum is not ready without a second.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from synod.base.ids import NodeName, UnitName
from synod.model import adoption
from synod.model.commands import (
    Desired,
    NewGrant,
    NodeState,
    Observation,
    Observe,
    Plan,
    Release,
    StartLock,
    StopReason,
)
from synod.model.recovery import went_with
from synod.model.rows import Grant, NodeRow, Row, barred
from synod.model.spec_index import Edges, SpecIndex
from synod.model.transaction import Transaction
from synod.model.unit_state import DOWN_STATES, UP_STATES


def carry_out(rows: Mapping[UnitName, Row], plan: Plan, index: int) -> tuple[UnitName, ...]:
    """Take grants back and give new ones; return the units concerned."""
    units: dict[UnitName, None] = {}
    for revoke in plan.revokes:
        row = rows[revoke.unit]
        grant = row.grants.get(revoke.instance)
        if grant is not None and grant.epoch == revoke.epoch:
            row.grants[revoke.instance] = replace(grant, is_revoked=True)
            units[revoke.unit] = None
    return tuple(units | dict.fromkeys(give(rows, plan.grants, index)))


def give(rows: Mapping[UnitName, Row], orders: Iterable[NewGrant], index: int) -> tuple[UnitName, ...]:
    """Give new grants; return the units concerned."""
    units: dict[UnitName, None] = {}
    for order in orders:
        row = rows[order.unit]
        is_void = order.in_place and order.node not in row.found  # it has stopped meanwhile
        if order.instance not in row.grants and not is_void:
            row.grant(order, index)
            units[order.unit] = None
    return tuple(units)


def release(row: Row, grant: Grant, node: NodeRow, command: Release) -> None:
    """Take a grant that its node gives back."""
    row.lose(grant, command.ending, command.reason)
    row.observed[node.name] = "failed" if command.ending is StopReason.FAILED else "inactive"
    row.has_been_up = row.has_been_up or command.was_up
    if command.ending is StopReason.STOPPED:
        went_with(row, grant, node)
        if not command.is_unclean and _was_heard(node, row):
            row.take_stopped()


def _was_heard(node: NodeRow, row: Row) -> bool:
    """Whether a node was there since the last word on a unit: else its barrier may have reached nobody."""
    return node.state is not NodeState.LOST and node.since < row.revision


def void(
    rows: Mapping[UnitName, Row], node: NodeName, specs: SpecIndex, *, lost_at: int | None = None
) -> list[UnitName]:
    """Take what a node had, unless it was lost at an index and may run on what needed no lease.

    That is what is free there or has lost its annotation while it was, and what it has told of since.
    """
    units = []
    for unit, row in rows.items():
        grant = row.grant_on(node)
        if grant is not None:
            row.lose(grant, StopReason.FAILED, "the node went down")
            units.append(unit)
        row.fail_counts.pop(node, None)  # another incarnation is another try
        is_free = adoption.is_per_node(row, node, specs) or (node in row.found and node not in row.reports)
        if lost_at is not None and (is_free or row.found.get(node, 0) > lost_at):
            row.observed[node] = adoption.UNHEARD
            continue
        was_in_the_way = row.observed.pop(node, "inactive") not in DOWN_STATES  # for example, of a conflict
        if row.found.pop(node, None) is not None or (was_in_the_way and grant is None):
            units.append(unit)
    return units


def observe(
    rows: Mapping[UnitName, Row],
    nodes: Mapping[NodeName, NodeRow],
    transaction: Transaction,
    command: Observe,
) -> tuple[UnitName, ...]:
    """Note what runs on a node, on which no grant hangs; return the units concerned."""
    for observation in command.observations:
        row = rows.get(observation.unit)
        if row is not None:
            _note(row, nodes, transaction, command, observation)
            _count_oneshot_results(row, nodes)
            # Who did not know yet that its copy counts may have started it again since, and reports anew.
            is_early = command.applied is not None and command.applied < row.found.get(command.node, 0)
            if observation.active in DOWN_STATES and not is_early:
                row.found.pop(command.node, None)
            # Without a proof of its own: the agent that saw it may be gone before it can give one.
            is_granted = row.grant_on(command.node) is not None
            row.has_been_up = row.has_been_up or (is_granted and observation.active in UP_STATES)
    return tuple(dict.fromkeys((*(one.unit for one in command.observations), *transaction.touched)))


def _note(
    row: Row,
    nodes: Mapping[NodeName, NodeRow],
    transaction: Transaction,
    command: Observe,
    observation: Observation,
) -> None:
    """Of what runs everywhere, the end of the last instance and the start of the first count as words."""
    node, was_up, was_gone = command.node, row.is_seen_up, row.is_seen_gone
    if observation.oneshot_result is not None:
        row.oneshot_results[node] = observation.oneshot_result
    elif node not in row.observed or observation.active in UP_STATES or observation.active == "failed":
        row.oneshot_results.pop(node, None)  # not for "inactive": a new agent knows no more than that
    row.observed[node] = observation.active
    if not row.is_per_node:
        if row.is_seen_up and not was_up:
            transaction.serves(row)
        return
    # That an instance is up which is about to be stopped must not release what that stop holds.
    is_behind = command.applied is not None and command.applied < row.revision
    is_going = observation.is_stopped or (is_behind and row.desired is Desired.STOPPED)
    is_known = node in row.stopping  # what that stop has held may have been started since
    is_orderly = observation.active != "failed" and node in nodes and _was_heard(nodes[node], row)
    if is_known and not is_orderly:
        transaction.vanished(row)
    row.take_stopped()
    if row.is_seen_up and not was_up and not is_going:
        transaction.came_up(row)
    elif was_up and not row.is_seen_up and observation.is_stopped and not is_known:
        transaction.mark_stopped_with(row)
    if row.is_seen_gone and not was_gone:
        transaction.propagate_failure(row, was_up=was_up)  # nobody but an administrator starts it again


def _count_oneshot_results(row: Row, nodes: Mapping[NodeName, NodeRow]) -> None:
    """One instance that has done its work is enough, as one that is up would be; skipped must be all.

    A condition may be there to choose the nodes on which a service runs.
    """
    spec, done = row.spec, [node for node in row.oneshot_results if row.is_done_on(node)]
    row.done_for = None
    if spec is not None and not spec.is_exclusive and row.is_wanted and done:
        due = (name for name in row.reports if nodes[name].may_be_granted and not barred(spec, nodes[name]))
        if any(not row.oneshot_results[node].was_skipped for node in done) or all(map(row.is_done_on, due)):
            row.done_for = row.revision


def start_lock_holder(rows: Mapping[UnitName, Row], edges: Edges, unit: UnitName) -> UnitName | None:
    """Name a unit that is starting, and with which another one must not start."""
    others = edges.serialized.get(unit, ())
    return next((name for name in others if name in rows and has_start_lock(rows[name])), None)


def has_start_lock(row: Row) -> bool:
    """Whether a unit may be starting at this moment."""
    return any(is_start_lock_of(row, grant) for grant in row.grants.values())


def is_start_lock_of(row: Row, grant: Grant) -> bool:
    """Whether an instance may be starting; those that one plan has placed have the same epoch."""
    return row.start_locks.get(grant.node) == grant.epoch


def take_or_end(rows: Mapping[UnitName, Row], edges: Edges, turn: StartLock) -> str:
    """Give a turn, or take it back; return why not."""
    row = rows.get(turn.unit)
    grant = row.grant_on(turn.node) if row is not None else None
    if row is None or grant is None or grant.epoch != turn.epoch:
        return f"'{turn.node}' does not hold epoch {turn.epoch} of '{turn.unit}'"
    other = start_lock_holder(rows, edges, turn.unit)
    if not turn.is_over and other is not None:
        return f"'{other}' is starting"
    staying = (one for one in row.grants.values() if one.node != turn.node and is_start_lock_of(row, one))
    row.start_locks = {one.node: one.epoch for one in staying}
    if not turn.is_over:
        row.start_locks[turn.node] = turn.epoch
    return ""
