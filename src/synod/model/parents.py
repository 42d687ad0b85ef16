# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks and stores the preferences of ``synodctl set-parent``. engine/tiers/choice.py uses them."""

from collections.abc import Mapping, Sequence

from synod.base.ids import NodeName
from synod.model.commands import NodeState, PreferParent
from synod.model.rows import NodeRow

Nodes = Mapping[NodeName, NodeRow]


def prefer(nodes: Nodes, mesh: Sequence[NodeName], command: PreferParent) -> str:
    """Apply the command to all its nodes or to none. Return the reason for a refusal, or ""."""
    if refusal := _refusal(nodes, mesh, command):
        return refusal
    for name in command.nodes:
        nodes[name].preferred_parent, nodes[name].is_avoided = command.parent, command.is_avoided
    return ""


def _refusal(nodes: Nodes, mesh: Sequence[NodeName], command: PreferParent) -> str:
    preferred = [NodeName(command.parent)] if command.parent else []
    if unknown := [name for name in (*command.nodes, *preferred) if name not in nodes]:
        return f"'{unknown[0]}' is not a node of this cluster; see: synodctl list-nodes"
    if not preferred and not command.is_avoided:
        return ""
    if not mesh:
        return "no node has a parent, because this cluster has a single tier; see synod-scale(7)"
    if children := [name for name in preferred or command.nodes if name not in mesh]:
        return f"'{children[0]}' is not a parent; name one of: {', '.join(sorted(mesh))}"
    if preferred:
        return _preference_refusal(nodes[preferred[0]], [name for name in command.nodes if name in mesh])
    others = [nodes[name] for name in mesh if name in nodes and name not in command.nodes]
    if not any(row.state is NodeState.ONLINE and not row.is_avoided for row in others):
        return "no online parent would be left; start another, or run: synodctl set-parent --reset PARENT"
    return ""


def _preference_refusal(parent: NodeRow, in_mesh: list[NodeName]) -> str:
    if in_mesh:
        name = in_mesh[0]
        return f"'{name}' is a parent itself; to move its children, run: synodctl set-parent --avoid {name}"
    if parent.is_avoided:
        return f"children avoid '{parent.name}'; first run: synodctl set-parent --reset {parent.name}"
    if parent.state is not NodeState.ONLINE:
        return f"'{parent.name}' is {parent.state_text}; name a parent that is online"
    return ""
