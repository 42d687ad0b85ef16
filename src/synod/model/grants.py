# SPDX-License-Identifier: LGPL-2.1-or-later
"""Grants, the targets of moves, and start locks in the replicated state.

A plan makes and revokes grants, and a grant is void once its node's incarnation has ended. This module makes
no decision of its own; see the invariants in ``state``.

Units that must not start at the same time (Serialize=) take a start lock in the log, one after the other.
In a fixed order, a unit that waits for its provider would block the others.

Invariant 1: a start lock belongs to a grant. It ends when its holder releases it, or when the grant ends,
    because the unit cannot start without the grant.
Invariant 2: a unit cannot take the lock while another unit holds one and either names the other in
    Serialize=.
Invariant 3: instances of the same unit do not wait for each other, because a member of a quorum-based
    service does not become ready without a second member.
"""

from collections.abc import Container, Iterable, Mapping
from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model import adoption, data, disk_rules
from synod.model.anchors import AnchorGrants
from synod.model.commands import (
    Desired,
    MoveUnit,
    NewGrant,
    NodeState,
    Observation,
    Observe,
    Plan,
    Release,
    StartLock,
    StopReason,
)
from synod.model.obstacles import AVAILABLE
from synod.model.rows import Failure, Grant, NodeRow, Row, may_run
from synod.model.shared_storage import may_write_late
from synod.model.spec_index import Edges, SpecIndex
from synod.model.timers import NoteRun
from synod.model.transaction import PROVIDERS_LEVEL, Transaction
from synod.model.unit_recovery import went_with
from synod.model.unit_state import DOWN_STATES, UP_STATES

REQUEST_LEVEL: Final = 2
"""The feature level from which ``Grant.requested`` is kept."""
UNKNOWN_OUTCOME: Final = "its node went down while it ran, so its outcome is unknown"


def record_move(rows: Mapping[UnitName, Row], command: MoveUnit, index: int) -> tuple[UnitName, ...]:
    """Pin the units that the rest of the group follows, and return all units of the group.

    ``command.unit`` must have a row.

    A follower gets no pin. Its pin would keep it down if the unit that it follows failed on the target and
    went on to a third node.
    """
    group = {name: rows[name] for name in (command.unit, *command.along) if name in rows}
    for row in group.values():
        row.pin = None if command.node in row.staying_on or _follows(row, group) else command.node
        row.fail_counts.pop(command.node, None)
        row.awaited = None
        if command.is_forced:
            row.data = data.after_forced_move(row, command.node)
    rows[command.unit].revision = index
    return tuple(group)


def _follows(row: Row, group: Mapping[UnitName, Row]) -> bool:
    """Whether this unit will follow another unit of the group. A completed oneshot is not followed."""
    named = [group[name] for name in row.followed if name in group]
    return any(
        not other.is_done and all(node in other.homes.values() for node in row.staying_on) for other in named
    )


def carry_out(
    rows: Mapping[UnitName, Row], nodes: Container[NodeName], plan: Plan, index: int
) -> tuple[UnitName, ...]:
    """Apply a plan: revoke grants and add new grants. Return the affected units."""
    units: dict[UnitName, None] = {}
    for revoke in plan.revokes:
        grants = rows[revoke.unit].grants if revoke.unit in rows else {}
        grant = grants.get(revoke.instance)
        if grant is not None and grant.epoch == revoke.epoch:
            grants[revoke.instance] = replace(grant, is_revoked=True)
            if revoke.to is not None and revoke.to in nodes:
                rows[revoke.unit].pin = revoke.to
            units[revoke.unit] = None
    return tuple(units | dict.fromkeys(give(rows, nodes, plan.grants, index)))


def give(
    rows: Mapping[UnitName, Row], nodes: Container[NodeName], orders: Iterable[NewGrant], index: int
) -> tuple[UnitName, ...]:
    """Add new grants, and return the affected units. A grant that does not fit the state is void."""
    units: dict[UnitName, None] = {}
    for order in orders:
        row = rows.get(order.unit)
        if row is None or order.node not in nodes or row.grant_on(order.node) is not None:
            continue
        is_void = order.in_place and order.node not in row.found  # the instance has stopped since
        if order.instance not in row.grants and not is_void:
            row.grant(order, index)
            units[order.unit] = None
    return tuple(units)


def anchor(rows: Mapping[UnitName, Row], command: AnchorGrants, index: int) -> tuple[UnitName, ...]:
    """Set or remove the anchors of a node's grants, and return the units for which that was done."""
    units: dict[UnitName, None] = {}
    for row in filter(None, map(rows.get, command.units)):
        grant = row.grant_on(command.node)
        if grant is not None and (not command.removes_until or grant.anchor <= command.removes_until):
            row.grants[grant.instance] = replace(grant, anchor=0 if command.removes_until else index)
            units[row.unit] = None
    return tuple(units)


def note_run(row: Row | None, command: NoteRun, index: int) -> str:
    """Record the run of a timer or a job. Return the reason for a refusal, or ""."""
    grant = row.grant_on(command.node) if row is not None else None
    if row is None or (command.epoch and (grant is None or grant.epoch != command.epoch)):
        return f"'{command.node}' does not hold epoch {command.epoch} of '{command.unit}'"
    row.last_run_usec = max(row.last_run_usec, command.at_usec)
    if grant is not None and command.epoch:
        row.grants[grant.instance] = replace(grant, begun=index)
    return ""


def note_start_request(row: Row, index: int) -> None:
    """Tell the holders of a unit that is not up about the start request at ``index``.

    A holder that keeps its grant after a failed teardown then starts the unit again. ``Row.revision`` cannot
    tell it, because a move changes that too.
    """
    for grant in list(row.grants.values()):
        if row.observed.get(grant.node) not in UP_STATES:
            row.grants[grant.instance] = replace(grant, requested=index)


def is_overtaken(command: Release, grant: Grant) -> bool:
    """Whether the log has a start request that came too late to join the run whose end a release reports.

    Only the holder can tell: in the log, a request during the run and one after it both precede the release.
    """
    return command.served_request is not None and command.served_request < grant.requested


def end_move(
    rows: Mapping[UnitName, Row], edges: Edges, grant: Grant, command: Release
) -> tuple[Release, list[UnitName]]:
    """End a start-first move if ``command`` releases its old instance. Call this before release().

    That instance may end before the new one is up, as the source of a live migration does. Its normal exit
    is then a stop for the move, and not the end of the unit. The followers of a single instance must lose
    their grants now, because the planner cannot see the move after the release (docs/safety.md, 5.8).

    Return the release to apply, and the followers whose grants are revoked. The next plan revokes the
    grants of their own followers.
    """
    row, followers = rows[command.unit], list[UnitName]()
    if row.spec is None or row.relief(grant) is None:
        return command, followers
    if row.spec.instances == 1:
        for name in sorted(edges.followed_by.get(row.unit, ())):
            if (held := rows[name].grant_on(grant.node)) is not None:
                rows[name].grants[held.instance] = replace(held, is_revoked=True)
                followers.append(name)
    if command.ending is StopReason.FINISHED:
        command = replace(command, ending=StopReason.STOPPED)
    return command, followers


def release(row: Row, grant: Grant, node: NodeRow, command: Release) -> None:
    """End a grant that its holder has released."""
    row.lose(grant, command.ending, command.reason)
    disk_rules.note_released(row, node.name)
    row.observed[node.name] = "failed" if command.ending is StopReason.FAILED else "inactive"
    row.has_been_up = row.has_been_up or command.was_up
    row.succeeded_usec = max(row.succeeded_usec, command.succeeded_usec)
    if command.ending is StopReason.STOPPED:
        went_with(row, grant, node)
        if not command.is_unclean and _was_heard(node, row):
            row.take_stopped()


def _was_heard(node: NodeRow, row: Row) -> bool:
    """Whether a node is not lost, and has kept its state since the unit's last request.

    Otherwise the node's barrier may not have reached the other nodes.
    """
    return node.state is not NodeState.LOST and node.since < row.revision


def outlives_lease(row: Row, node: NodeRow) -> bool:
    """Whether the expiry of a node's lease is no proof for its instance of an exclusive unit."""
    grant = row.grant_on(node.name)
    return (grant is not None and grant.anchor > 0) or may_write_late(row, node)


def is_stranded(grant: Grant, nodes: Mapping[NodeName, NodeRow]) -> bool:
    """Whether a grant is anchored on a lost node, so that no takeover is to be expected."""
    return grant.anchor > 0 and nodes[grant.node].has_failed


def void(
    rows: Mapping[UnitName, Row], node: NodeName, specs: SpecIndex, *, lost_at: int | None = None
) -> list[UnitName]:
    """End a node's grants, drop its unit states, and return the affected units.

    ``lost_at`` is the index at which the node was lost, if the node may still run units that need no lease.
    Those are its per-node units, including units that lost their annotation there while per-node, and the
    pre-existing instances that it reported after that index. Their state becomes UNHEARD.
    """
    units = []
    for unit, row in rows.items():
        grant = row.grant_on(node)
        if grant is not None:
            row.lose(grant, StopReason.FAILED, "the node went down")
            if grant.has_job_begun and row.desired is Desired.STARTED:
                row.failure = Failure(
                    node=node,
                    ending=StopReason.FAILED,
                    reason=UNKNOWN_OUTCOME,
                    is_failed_oneshot=True,
                    is_batch=True,
                )
            units.append(unit)
        if lost_at is None:
            disk_rules.note_released(row, node)
        row.fail_counts.pop(node, None)  # a new incarnation gets a new chance
        row.note_stop_job(node, is_stopped=False)
        row.note_waiting(node, is_waiting=False)
        if lost_at is None and node not in row.observed and node not in row.found:
            continue
        is_free = adoption.is_per_node(row, node, specs) or (node in row.found and node not in row.reports)
        if lost_at is not None and (is_free or row.found.get(node, 0) > lost_at):
            row.observed[node] = adoption.UNHEARD
            continue
        # It may have blocked another unit, for example by Conflicts=.
        was_in_the_way = row.observed.pop(node, "inactive") not in DOWN_STATES
        if row.found.pop(node, None) is not None or (was_in_the_way and grant is None):
            units.append(unit)
    return units


def observe(
    rows: Mapping[UnitName, Row],
    nodes: Mapping[NodeName, NodeRow],
    transaction: Transaction,
    command: Observe,
) -> tuple[UnitName, ...]:
    """Record the unit states that a node reports, and return the affected units. No grant changes."""
    for observation in command.observations:
        row = rows.get(observation.unit)
        if row is not None:
            _note(row, nodes, transaction, command, observation)
            _count_oneshot_results(row, nodes)
            disk_rules.note_mounted(row, command.node)
            # Ignore a stop that was reported before the node knew of its pre-existing instance's entry. The
            # node may have started the unit again since, and will report again.
            is_early = command.applied is not None and command.applied < row.found.get(command.node, 0)
            if observation.active in DOWN_STATES and not is_early:
                row.found.pop(command.node, None)
            # Do not wait for Release.was_up: the agent that saw the unit up may exit before it sends that.
            is_granted = row.grant_on(command.node) is not None
            row.has_been_up = row.has_been_up or (is_granted and observation.active in UP_STATES)
    transaction.end_report()
    return tuple(dict.fromkeys((*(one.unit for one in command.observations), *transaction.touched)))


def _note(
    row: Row,
    nodes: Mapping[NodeName, NodeRow],
    transaction: Transaction,
    command: Observe,
    observation: Observation,
) -> None:
    """Record an observation.

    For a per-node unit, the start of the first instance and the end of the last instance affect other units
    as a start or stop request would.
    """
    node, was_up, was_gone = command.node, row.is_seen_up, row.is_seen_gone
    if observation.oneshot_result is not None:
        row.oneshot_results[node] = observation.oneshot_result
    elif node not in row.observed or observation.active in UP_STATES or observation.active == "failed":
        row.oneshot_results.pop(node, None)  # not for "inactive", which is all that a restarted agent knows
    row.observed[node] = observation.active
    row.note_waiting(node, is_waiting=observation.is_waiting)
    if not row.is_per_node:
        if row.is_seen_up and not was_up:
            transaction.serves(row)
        return
    if transaction.level >= PROVIDERS_LEVEL and (observation.is_stopped or observation.active in UP_STATES):
        row.note_stop_job(node, is_stopped=observation.is_stopped)
    # An instance that is up but about to be stopped must not release the units that this stop keeps down.
    is_behind = command.applied is not None and command.applied < row.revision
    is_going = observation.is_stopped or (is_behind and row.desired is Desired.STOPPED)
    is_known = node in row.stopping  # the units that this stop kept down may have been started since
    is_orderly = observation.active != "failed" and node in nodes and _was_heard(nodes[node], row)
    if is_known and not is_orderly:
        transaction.vanished(row)
    row.take_stopped()
    if row.is_seen_up and not was_up and not is_going:
        transaction.came_up(row)
    elif was_up and not row.is_seen_up and observation.is_stopped and not is_known:
        transaction.mark_stopped_with(row)
    if row.is_seen_gone and not was_gone:
        transaction.propagate_failure(row, was_up=was_up)  # only an administrator starts the unit again


def _count_oneshot_results(row: Row, nodes: Mapping[NodeName, NodeRow]) -> None:
    """Set ``done_for`` if an instance ran to completion, or if all expected instances were skipped.

    A single completed instance is enough, like a single instance that is up. A single skipped instance is
    not, because a condition may serve to select the nodes on which a service runs.
    """
    done = [node for node in row.oneshot_results if row.is_done_on(node)]
    row.done_for = None
    if row.is_per_node and row.is_wanted and done:
        due = (one for one in row.reports if may_run(row, nodes[one], AVAILABLE))
        if any(not row.oneshot_results[node].was_skipped for node in done) or all(map(row.is_done_on, due)):
            row.done_for = row.revision


def start_lock_holder(rows: Mapping[UnitName, Row], edges: Edges, unit: UnitName) -> UnitName | None:
    """Return a unit that holds a start lock and is serialized with ``unit``, if any."""
    others = edges.serialized.get(unit, ())
    return next((name for name in others if name in rows and has_start_lock(rows[name])), None)


def has_start_lock(row: Row) -> bool:
    """Whether any instance of a unit holds a start lock, and so may be starting."""
    return any(is_start_lock_of(row, grant) for grant in row.grants.values())


def is_start_lock_of(row: Row, grant: Grant) -> bool:
    """Whether a grant holds a start lock. The node matters, as the grants of a plan share their epoch."""
    return row.start_locks.get(grant.node) == grant.epoch


def take_or_end(rows: Mapping[UnitName, Row], edges: Edges, turn: StartLock) -> str:
    """Take or release a start lock. Return the reason for a refusal, or ""."""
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
