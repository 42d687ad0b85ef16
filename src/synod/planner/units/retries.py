# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the nodes on which a unit that keeps failing is tried again (model/unit_recovery.py).

A retry that would disturb a running unit follows a *long pause*. Otherwise a broken unit would drag the
units that it is colocated with from node to node, or displace a unit of lower priority, every minute.
"""

from dataclasses import replace

from synod.base.ids import NodeName
from synod.model.rows import FailCount, Row
from synod.model.state import ClusterState
from synod.model.unit_recovery import lacks_node
from synod.model.unit_state import UP_STATES
from synod.planner.units.constraints import placement, required_partners
from synod.planner.units.placer import Placer
from synod.planner.units.plan import Placement, Withdrawal, decide


def retry_nodes(state: ClusterState, row: Row) -> tuple[list[NodeName], list[NodeName]]:
    """List the nodes on which a unit is retried after an ordinary pause, and those after a long pause.

    The second list stays the same during the attempts on other nodes, so that these do not renew its pause.
    """
    failed = sorted(node for node in row.fail_counts if row.is_given_up_on(node) and not row.grant_on(node))
    if row.spec is None or not failed:
        return [], []
    looping = list(filter(row.is_given_up_on, row.staying_on))  # systemd keeps restarting it there
    is_content = not lacks_node(row) or (_is_up(row) and not looping)  # a retry may have succeeded
    if is_content and row.grants and any(map(lacks_node, _others(state, row))):
        return [], failed  # another unit may need the group on one of those nodes
    if not lacks_node(row):
        return [], []
    is_missing = len(row.counted) < (row.spec.instances or 0)
    direct = [state.rows[name] for name in state.edges.followed_by.get(row.unit, ())]
    if not is_missing and any(
        one.grant_on(node) for one in direct if _outlasts(one, row) for node in looping
    ):
        return [], failed
    placer, forgiven = Placer(state, placement(state.rows.values())), replace(row, fail_counts={})
    scores = {node: placer.score(forgiven, node) for node in failed if node in placer.nodes}
    # The first retry may still displace a unit: its failures on that node may be those of an old incident.
    free = [
        node
        for node, score in scores.items()
        if score.is_open or (score.can_be_cleared and not row.fail_counts[node].retries)
    ]
    return free if is_missing or looping else [], [node for node in scores if node not in free]


def is_group_down(state: ClusterState, row: Row) -> bool:
    """Whether an instance of a unit is down, or one of a follower in its group that should run."""
    return not _is_up(row) or any(one.is_due and not _is_up(one) for one in _others(state, row))


def _others(state: ClusterState, row: Row) -> list[Row]:
    return [one for one in state.tied_followers([row.unit]) if one.unit != row.unit]


def _is_up(row: Row) -> bool:
    """Whether as many instances are up as Instances= asks for. That holds for any per-node unit."""
    count = sum(row.observed.get(node) in UP_STATES for node in row.hosts())
    return row.spec is None or count >= (row.spec.instances or 0)


def _outlasts(follower: Row, row: Row) -> bool:
    """Whether a follower can keep running while systemd restarts the unit that it follows."""
    return follower.spec is not None and row.unit not in follower.spec.needed


def could_leave(state: ClusterState, row: Row, node: NodeName, *, is_retry: bool) -> bool:
    """Whether the instance on a node would get another node if it failed for good here.

    With ``is_retry``, that includes the nodes on which the unit has failed before.
    """
    if row.spec is None:
        return False
    trial = row.copy()
    trial.grants = {number: grant for number, grant in row.grants.items() if grant.node != node}
    trial.fail_counts = {} if is_retry else trial.fail_counts
    trial.fail_counts[node] = FailCount(count=1, reason="", rules_out_node=True)
    partners = required_partners(state, row.spec)
    return any(
        (isinstance(one, Placement) and one.unit == row.unit and one.node is not None)
        or (isinstance(one, Withdrawal) and one.unit in partners)
        for one in decide(replace(state, rows=state.rows | {row.unit: trial}), [row.unit])
    )
