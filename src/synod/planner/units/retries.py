# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the nodes on which a unit that keeps failing is tried again (model/unit_recovery.py).

A retry disturbs no unit that runs. Otherwise a broken unit would drag the units that it is colocated with
from node to node, or displace a unit of lower priority, after each pause. Those nodes are tried again when
their fail counts expire.
"""

from dataclasses import replace

from synod.base.ids import NodeName
from synod.model.rows import FailCount, Row
from synod.model.state import ClusterState
from synod.planner.units.constraints import required_partners
from synod.planner.units.placer import Placer
from synod.planner.units.plan import Placement, Withdrawal, decide


def retry_nodes(state: ClusterState, row: Row) -> list[NodeName]:
    """List the nodes that could take a missing instance of a unit now, if it had not failed there."""
    spec, failed = row.spec, sorted(filter(row.is_given_up_on, row.fail_counts))
    if spec is None or not failed or not row.is_due or len(row.counted) >= (spec.instances or 0):
        return []
    placed = {name: tuple(one.node for one in other.grants.values()) for name, other in state.rows.items()}
    placer, forgiven = Placer(state, placed), replace(row, fail_counts={})
    scores = {node: placer.score(forgiven, node) for node in failed if node in placer.nodes}
    # The first retry may still displace a unit: its failures on that node may be those of an old incident.
    return [
        node
        for node, score in scores.items()
        if score.is_open or (score.can_be_cleared and not row.fail_counts[node].retries)
    ]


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
