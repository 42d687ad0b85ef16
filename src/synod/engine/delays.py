# SPDX-License-Identifier: LGPL-2.1-or-later
"""Why a unit that has a grant is not up, as far as it lies with the node that holds it."""

from synod.base.ids import NodeName
from synod.engine.desk import NO_UNIT
from synod.model.command import NodeState
from synod.model.rows import Row
from synod.model.state import ClusterState


def delay_on(state: ClusterState, row: Row, node: NodeName) -> str:
    """Return a clause to follow the node's name; empty when nothing is known to be amiss there."""
    then = "may be started" if row.is_left_alone else "starts"
    return _doubt(state, node, then) or _news(state, row, node)


def _doubt(state: ClusterState, node: NodeName, then: str) -> str:
    """Say why nothing is known of a node that holds grants, and what its unit does elsewhere after that.

    Empty when its agent is there.
    """
    row = state.nodes[node]
    match row.state:
        case NodeState.LOST:
            told = [alarm.text for index, alarm in state.alarms
                    if alarm.node == node and alarm.unit == NO_UNIT and index > row.since]  # fmt: skip
            trouble = f": {told[-1]}" if told else ""
            return f"which is lost; it {then} elsewhere once that is proved to be off{trouble}"
        case NodeState.UNMANAGED:
            return "whose agent was stopped; nobody takes its units over"
        case NodeState.LEAVING:
            return "which is going down"
        case _:
            return ""


def _news(state: ClusterState, row: Row, node: NodeName) -> str:
    """Return the last alarm about a unit since a node has its grant, as that it does not end there."""
    grant = row.grant_on(node)
    since = grant.epoch if grant is not None else state.applied
    told = [alarm.text for index, alarm in state.alarms
            if (alarm.node, alarm.unit) == (node, row.unit) and index > since]  # fmt: skip
    return f"which has told: {told[-1]}" if told else ""
