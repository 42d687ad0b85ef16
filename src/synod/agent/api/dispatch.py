# SPDX-License-Identifier: LGPL-2.1-or-later
"""Passes each request to the handler of its method, and the replies of the engine to the clients."""

from collections.abc import Mapping
from typing import Final

from synod.agent.api import cluster, files, networks, nodes, plans, recovery, sites, status, units
from synod.agent.api.calls import PENDING, Agent, Call, Route, find_routes
from synod.agent.api.groups import GroupService
from synod.agent.api.long_waits import LongWaits
from synod.agent.api.membership import MembershipService
from synod.agent.api.ocf import OcfService
from synod.agent.api.snapshots import SnapshotService
from synod.agent.api.waiters import Waiters
from synod.agent.history.requests import record, user_of
from synod.agent.local.control_socket import Client
from synod.api.access import CALLER_UID, Access
from synod.api.wire import Reply
from synod.base.errors import NotConfiguredError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.base.usec import Usec
from synod.engine.protocol.events import ClientGone

_MODULES: Final = (cluster, files, networks, nodes, plans, recovery, sites, status, units)
"""The subjects whose handlers keep no state."""


class Dispatcher:
    """Serves both sockets. restricted.py has checked the access before a request of its socket arrives."""

    def __init__(self, agent: Agent, *services: object) -> None:
        """``services`` are the further objects with handlers, which the daemon builds."""
        self._agent = agent
        self._long_waits = LongWaits(
            lambda: agent.journal,
            lambda: agent.member.node.quorum_problem if agent.member is not None else "",
        )
        self.waiters: Final = Waiters(agent, self._long_waits)
        self._membership = MembershipService()
        own = self._membership, GroupService(lambda: agent.member), OcfService(), SnapshotService()
        self._routes = find_routes(*_MODULES, *own, *services)

    async def ask(self, client: Client, name: str, given: Mapping[str, object]) -> None:
        """Serve a request, or refuse it with one line."""
        try:
            if name not in self._routes:
                raise UsageError(
                    f"{name!r:.80} is not a method of this agent; synodctl may be newer than the agent"
                )
            await self._serve(client, self._routes[name], dict(given))
        except SynodError as error:
            client.answer(error.exit_status, str(error))

    async def _serve(self, client: Client, route: Route, given: dict[str, object]) -> None:
        (binding, handler), agent = route, self._agent
        method = binding.method
        needs_polkit = method.access is Access.POLKIT
        uid = given.pop(CALLER_UID, None) if needs_polkit and client.is_restricted else None
        params = method.validate(given)
        # Before the first wait, because the client's process may end meanwhile.
        user = user_of(client, uid) if needs_polkit or method.record else ""
        await agent.begun()
        if agent.degraded_mode is not None and not binding.in_degraded_mode:
            raise NotConfiguredError(agent.degraded_mode.reason)
        call = Call(agent=agent, client=client, user=user, long_waits=self._long_waits)
        outcome = await handler(call, params)
        if isinstance(outcome, Reply):
            client.answer(*outcome)
        elif outcome is not PENDING:
            client.answer(ExitStatus.SUCCESS, data=outcome)
        if method.record and agent.member is not None:
            record(agent.member, client, user, method, params)

    # Replies from the engine

    def answer(self, client: int, status: int, text: str) -> None:
        """Send the final reply to a client."""
        if client in self._membership.leaving and status == ExitStatus.SUCCESS:
            return
        if client in self._agent.clients:
            self._agent.clients[client].answer(status, text)

    def status(self, client: int, text: str) -> None:
        """Send a client a status line, which describes the reason for its wait."""
        if client in self._agent.clients:
            self._agent.clients[client].status(text)

    def extend(self, client: int, span: Usec) -> None:
        """Extend the timeout of a waiter's unit."""
        if client in self._agent.clients:
            self._agent.clients[client].extend(span)

    def gone(self, client: int) -> None:
        """Handle a client that disconnected before its reply."""
        self._membership.leaving.discard(client)
        if self._agent.member is not None:
            self._agent.member.feed(ClientGone(client=client))

    def dismiss(self, client: Client) -> None:
        """Reply to a client that is still waiting after this node has left its cluster."""
        if client.number in self._membership.leaving or client.is_waiter:
            self._membership.leaving.discard(client.number)
            client.answer(ExitStatus.SUCCESS)
        else:
            client.answer(NotConfiguredError.exit_status, "this node has left its cluster")
