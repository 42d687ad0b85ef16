# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods that concern single nodes."""

import asyncio
from itertools import compress
from typing import Final

from synod.agent.api.calls import Call, Pending, serves
from synod.agent.local.callers import is_program
from synod.api import methods
from synod.api.parameters import (
    AttributeParams,
    ConfirmOffParams,
    DrainParams,
    FenceParams,
    NodeParams,
    NoParams,
    ParentParams,
    RoleParams,
)
from synod.api.replies import NodeInfo
from synod.base.errors import RefusedError, UsageError
from synod.base.ids import NodeName
from synod.base.links import split_addresses
from synod.engine.protocol import requests
from synod.engine.status import cluster as views
from synod.model.commands import PreferParent, RequestedRole
from synod.net.sockets import has_kernel

PROBE_SEC: Final = 1.5
"""How long confirm-off waits for an answer of the node. TCP repeats a lost SYN after a second."""


@serves(methods.LIST_NODES)
async def list_nodes(call: Call, _: NoParams) -> list[NodeInfo]:
    """Describe all nodes."""
    return views.list_nodes(call.member.node)


@serves(methods.DRAIN)
async def drain(call: Call, params: DrainParams) -> Pending[None]:
    """Move the units off a node, and keep them off."""
    node = NodeName(params["node"])
    return call.submit(requests.Drain(node=node, is_drained=True, is_waiting=params.get("wait", False)))


@serves(methods.UNDRAIN)
async def undrain(call: Call, params: NodeParams) -> Pending[None]:
    """Let a node run units again."""
    return call.submit(requests.Drain(node=NodeName(params["node"]), is_drained=False, is_waiting=False))


@serves(methods.SET_ATTRIBUTE)
async def set_attribute(call: Call, params: AttributeParams) -> Pending[None]:
    """Set or remove an attribute."""
    pid, _ = call.client.credentials() or (0, 0)
    request = requests.AttributeRequest(
        node=NodeName(params["node"]),
        name=params["name"],
        value=params.get("value", ""),
        is_runtime=params.get("runtime", False),
        is_by_program=is_program(pid),
    )
    return call.submit(request)


@serves(methods.SET_ROLE)
async def set_role(call: Call, params: RoleParams) -> Pending[None]:
    """Change whether a node votes."""
    return call.submit(requests.RoleRequest(node=NodeName(params["node"]), role=parse_role(params["role"])))


@serves(methods.SET_PARENT)
async def set_parent(call: Call, params: ParentParams) -> Pending[None]:
    """Change the parent that some children prefer."""
    nodes, parent = tuple(map(NodeName, params["nodes"])), params.get("parent", "")
    command = PreferParent(nodes=nodes, parent=parent, is_avoided=params.get("avoid", False))
    return call.submit(requests.Commit(command=command))


@serves(methods.FENCE)
async def fence(call: Call, params: FenceParams) -> Pending[None]:
    """Have a device power a node off. The text of the reply describes the proof."""
    node, action = NodeName(params["node"]), params.get("action") or ""
    return call.submit(
        requests.FenceNode(node=node, action=action[:80], is_forced=params.get("force", False))
    )


@serves(methods.CONFIRM_OFF)
async def confirm_off(call: Call, params: ConfirmOffParams) -> Pending[None]:
    """Accept the administrator's word that a node is off, unless its kernel answers.

    The engine knows only whether the node's agent answers. Units keep running without one.
    """
    view, name = call.member.node.view, NodeName(params["node"])
    row, is_forced = view.state.nodes.get(name), params.get("force", False)
    needs_force = call.member.node.may_be_forced_alone  # the option then has another meaning
    if row is not None and not (row.has_copy or view.is_reachable(name) or (is_forced and not needs_force)):
        addresses = split_addresses(row.address)
        answers = await asyncio.gather(*(has_kernel(one, row.port, PROBE_SEC) for one in addresses))
        if address := next(compress(addresses, answers), None):
            hint = "see: synodctl recover" if needs_force else "add --force"
            raise RefusedError(
                f"'{name}' is not off: it answers at {address}, and may run units; power it off, or run "
                "'systemctl start synod' there; if 'synodctl leave --force' has succeeded there, or "
                f"another machine or a firewall answers, {hint}"
            )
    return call.submit(requests.ConfirmOff(node=name, is_forced=is_forced))


def parse_role(role: str) -> RequestedRole:
    """Return the role of a name. Raises UsageError."""
    if role not in tuple(RequestedRole):
        raise UsageError(f"'{role}' is not a role; use voter, satellite or witness")
    return RequestedRole(role)
