# SPDX-License-Identifier: LGPL-2.1-or-later
"""The method ``networks``, with which ``synodctl apply`` checks an Address= against all nodes."""

import asyncio
from contextlib import suppress
from typing import Final

from synod.agent.api.calls import Call, serves
from synod.agent.member.calls import Calls
from synod.agent.member.membership import Member
from synod.api import methods
from synod.api.parameters import NoParams
from synod.base.errors import RefusedError, SynodError
from synod.base.ids import NodeName
from synod.config.addresses import own_networks

ANSWER_SEC: Final = 5.0
"""How long a node may take to answer: half of what synodctl allows a query."""


def serve_peers(calls: Calls) -> None:
    """Answer the nodes that administer the cluster."""

    async def serve(caller: Member, _: bytes) -> bytes:
        if not caller.role.may_administer:
            raise RefusedError(f"'{caller.name}' joined as a {caller.role}, and may not list other networks")
        return " ".join(await _here()).encode()

    calls.handlers[methods.NETWORKS.name] = serve


async def _here() -> list[str]:
    try:
        return await asyncio.to_thread(own_networks)
    except OSError as error:
        raise RefusedError(f"cannot read the kernel's addresses: {error}") from None


@serves(methods.NETWORKS)
async def networks(call: Call, _: NoParams) -> dict[str, list[str] | None]:
    """Return the own_networks() of each node that runs units, or None for one that does not tell."""
    member = call.member

    async def ask(node: NodeName) -> list[str] | None:
        with suppress(SynodError, TimeoutError):
            async with asyncio.timeout(ANSWER_SEC):
                if node == member.node.view.me:
                    return await _here()
                answer = await member.calls.call(node, methods.NETWORKS.name, b"")
                return answer.data.decode(errors="replace").split()
        return None

    nodes = [name for name, row in sorted(member.node.view.state.nodes.items()) if row.is_worker]
    return dict(zip(nodes, await asyncio.gather(*map(ask, nodes)), strict=True))
