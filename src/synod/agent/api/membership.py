# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods for leaving, and for the tokens and keys that admit a node."""

from typing import Final

from synod.agent.api.calls import PENDING, Call, Pending, serves
from synod.agent.member.enrollment import wall_clock_usec
from synod.api import methods
from synod.api.parameters import (
    ForceParams,
    LifetimeParams,
    NodeParams,
    NoParams,
    RevocationParams,
)
from synod.api.replies import TokenInfo
from synod.api.wire import Reply
from synod.base.errors import NotConfiguredError, UsageError
from synod.base.ids import SITE_TOKEN_PREFIX, NodeName
from synod.base.usec import format_span
from synod.engine.protocol import requests
from synod.engine.status import cluster as views
from synod.net.tokens import LIFETIME_USEC, LIFETIME_USEC_MAX, is_token_id


class MembershipService:
    """Serves these methods, and remembers who waits for this node to leave."""

    def __init__(self) -> None:
        self.leaving: Final[set[int]] = set()
        """The clients of ``leave``. Their success is reported only after the membership was deleted."""

    @serves(methods.CHECK_LEAVE)
    async def check_leave(self, call: Call, params: ForceParams) -> Pending[None]:
        """Ask the engine whether this node may leave."""
        return call.submit(requests.Leave(is_forced=params.get("force", False), is_trial=True))

    @serves(methods.LEAVE, in_degraded_mode=True)
    async def leave(self, call: Call, params: ForceParams) -> Pending[None]:
        """Leave the cluster. In degraded mode that needs ``force``, and the cluster is not told."""
        agent, is_forced = call.agent, params.get("force", False)
        if agent.degraded_mode is None:
            agent.require_member()
            self.leaving.add(call.client.number)
            return call.submit(requests.Leave(is_forced=is_forced, is_trial=False))
        if not is_forced:
            raise NotConfiguredError(agent.degraded_mode.reason)
        await agent.degraded_mode.leave()
        self.leaving.add(call.client.number)
        agent.forget()
        return PENDING

    @serves(methods.REMOVE)
    async def remove(self, call: Call, params: NodeParams) -> Pending[None]:
        """Remove a node that runs nothing."""
        return call.submit(requests.Remove(node=NodeName(params["node"])))

    @serves(methods.LIST_TOKENS)
    async def list_tokens(self, call: Call, _: NoParams) -> list[TokenInfo]:
        """List the valid tokens, without their secrets."""
        return views.list_tokens(call.member.node, wall_clock_usec())

    @serves(methods.REVOKE_TOKEN)
    async def revoke_token(self, call: Call, params: RevocationParams) -> Pending[None]:
        """Revoke the token of a node or of a site."""
        text = params["id"]
        if not is_token_id(text.removeprefix(SITE_TOKEN_PREFIX)):
            raise UsageError(f"'{text:.80}' is not the ID of a token; see: synodctl list-tokens")
        return call.submit(requests.DropToken(token=text))

    @serves(methods.ROTATE_KEYS)
    async def rotate_keys(self, call: Call, _: NoParams) -> Reply[None]:
        """Replace the key of the gossip."""
        status, text = await call.member.keys.rotate(call.member.ask)
        return Reply(status, text, None)


def lifetime_of(params: LifetimeParams) -> int:
    """Return the lifetime of a new token in microseconds. Raises UsageError."""
    lifetime = params.get("ttl_usec", LIFETIME_USEC)
    if not 0 < lifetime <= LIFETIME_USEC_MAX:
        raise UsageError(f"a token needs a lifetime above 0 and up to {format_span(LIFETIME_USEC_MAX)}")
    return lifetime
