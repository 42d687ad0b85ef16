# SPDX-License-Identifier: LGPL-2.1-or-later
"""Adapts the links to the replicated state, keeps this site's addresses current, and handles joins.

A site's token is an entry of the issuing cluster's table of join tokens. The prefix of its id keeps a node
from joining with it. Only that cluster's clocks decide when it expires.
"""

import asyncio
import hmac
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Final

from synod.agent.local.clock import wall_clock
from synod.agent.sites import calls
from synod.agent.sites.directory import Directory
from synod.agent.sites.links import LinkPool
from synod.agent.sites.pushes import PushReceiver, announce_changes
from synod.agent.sites.server import Method, SiteServer
from synod.agent.sites.wire import Application, Call, Endpoint
from synod.base.errors import NotConfiguredError, NotQuorateError, RefusedError, UsageError
from synod.base.ids import SITE_TOKEN_PREFIX
from synod.base.links import split_addresses
from synod.engine.context.rights import Right, denial
from synod.engine.node import Node
from synod.engine.protocol import requests
from synod.engine.protocol.events import Event
from synod.loop.tasks import keep_trying, note_defect, spawn
from synod.model.commands import NodeState, RequestedRole
from synod.model.rows import NodeRow
from synod.model.sites.encoding import encode_registry
from synod.model.sites.operations import AddSite, DescribeSite
from synod.model.sites.registry import Site, SiteState
from synod.model.sites.rules import apply_operation
from synod.model.sites.table import NO_SITE
from synod.net.authority import cluster_of, fingerprint
from synod.net.join import Greeting, error_of
from synod.net.keys import TlsIdentity
from synod.net.streams import StreamPool
from synod.net.tls import ALPN_SITE
from synod.net.tokens import hash_secret, new_token, parse_token

ADDRESSES_MAX: Final = 64
"""The addresses of a site that the registry lists. They fit into its limit on the size of a site."""
DESCRIBE_SEC: Final = 1.0
"""The interval at which the leader compares this site's nodes with those in the registry."""
PENALTY_SEC: Final = 1.0
"""The delay before a token is refused. It limits the rate of guesses, and lets a follower catch up."""
_WORK: Final = "the contact with other sites"


class SiteService:
    """This node's connections to other sites. In a cluster that is no site, it has no task and no timer."""

    def __init__(
        self,
        node: Node,
        identity: TlsIdentity,
        pool: StreamPool,
        greet: Callable[[], Greeting],
        feed: Callable[[Event], None],
        ask: Callable[[requests.Request], Awaitable[tuple[int, str]]],
    ) -> None:
        self._node, self._pool, self._greet, self._ask = node, pool, greet, ask
        self._authority = identity.authority_pem
        self._directory = Directory(identity)
        self.links: Final = LinkPool(self._directory, feed)
        self.methods: dict[str, Method] = {"push": PushReceiver(node.view).receive}
        """The handlers of the calls of other sites, by name."""
        self._server = SiteServer(self._directory, self.links, self)
        self._seen: tuple[str, int, tuple[Site, ...]] = ("", 0, ())
        self._hosts: list[str] = []
        self._describing: asyncio.Task[None] | None = None
        self._announcing: asyncio.Task[None] | None = None

    def notice(self) -> None:
        """Follow a change of the sites or of this cluster's leader. Called after every step."""
        table = self._node.state.sites
        term = self._node.log_core.term if table.name and self._node.view.is_leading else 0
        if (seen := (table.name, term, table.registry.sites)) != self._seen:
            self._seen = seen
            asyncio.get_running_loop().call_soon(self._follow)  # the links may have caused this step

    def _follow(self) -> None:
        try:
            self._update()
        except Exception as error:  # noqa: BLE001 (all nodes have the same table of sites)
            note_defect(_WORK, error)

    def stop(self) -> None:
        """Close all links, and cancel all calls."""
        self._seen = ("", 0, ())
        self._update()
        self._server.stop()

    def _update(self) -> None:
        (name, term, sites), server, directory = self._seen, self._pool.server, self._directory
        changed = directory.update(site for site in sites if site.name != name)
        server.trust(tuple(site.ca for site in directory.sites.values()))
        server.admission.remove_known(self._hosts)
        self._hosts = [endpoint.host for site in directory.sites for endpoint in directory.listed(site)]
        server.admission.add_known(self._hosts)
        if name:
            server.handlers[ALPN_SITE] = self._server.serve
        else:
            server.handlers.pop(ALPN_SITE, None)
        for task in filter(None, (self._describing, self._announcing)):
            task.cancel()
        self._announcing = (
            spawn(keep_trying(_WORK, partial(announce_changes, self._node.view))) if name else None
        )
        self._describing = spawn(keep_trying(_WORK, partial(self._keep_described, name))) if term else None
        self.links.update(name, term, changed)

    async def _keep_described(self, name: str) -> None:
        while True:
            await asyncio.sleep(DESCRIBE_SEC)
            listed, addresses = self._node.state.sites.registry.site(name), self._addresses()
            if listed is not None and listed.addresses != addresses and self._node.view.is_registered:
                operation = DescribeSite(site=name, ca=self._authority, addresses=addresses)
                await self._ask(requests.RegistryRequest(operation=operation))

    def _addresses(self) -> tuple[str, ...]:
        rows = [
            row
            for row in self._node.state.nodes.values()
            if row.role is not RequestedRole.SATELLITE and row.state is not NodeState.LEFT
        ]
        voters = self._node.log_core.voters
        rows.sort(key=lambda row: (row.name not in voters, row.name))
        return tuple(text for row in rows for text in _endpoints(row))[:ADDRESSES_MAX]

    async def call(self, site: str, method: str, payload: bytes) -> bytes:
        """Run one of ``methods`` at another site. calls.call() describes the errors."""
        return await calls.call(self._directory, site, Call(method=method, payload=payload))

    # The verbs

    def describe(self, name: str, *, is_arbitrator: bool = False) -> Site:
        """Return this cluster as a site of the registry."""
        return Site(name=name, is_arbitrator=is_arbitrator, ca=self._authority, addresses=self._addresses())

    async def token(self, lifetime_usec: int) -> str:
        """Create a token with which one cluster can join. Raises SynodError."""
        if not self._node.state.sites.name:
            raise NotConfiguredError(NO_SITE)
        token, now = new_token(fingerprint(self._authority)), wall_clock()
        await self._require(
            requests.KeepToken(
                token=SITE_TOKEN_PREFIX + token.id,
                secret_hash=hash_secret(token.secret),
                role=RequestedRole.AUTOMATIC,
                at_usec=now,
                expires_usec=now + lifetime_usec,
            )
        )
        return SITE_TOKEN_PREFIX + token.text

    async def request_join(self, host: str, port: int, text: str, site: Site) -> requests.JoinSites | None:
        """Have another site admit this cluster, and return the request that completes the join.

        Returns None if this cluster has joined already. Raises SynodError, which may be indefinite.
        """
        view, table, word = self._node.view, self._node.state.sites, text.strip()
        try:
            token = parse_token(word[len(SITE_TOKEN_PREFIX) :] if word.startswith(SITE_TOKEN_PREFIX) else "")
        except UsageError:
            raise UsageError("invalid site token; copy the whole output of: synodctl site token") from None
        if table.name:
            own, others = table.registry.site(table.name), self._directory.sites.values()
            if own is None or own.state is not SiteState.VOTING:
                raise RefusedError(
                    f"this cluster is the site '{table.name}', but does not vote; check that the sites "
                    "reach each other, or begin again with: synodctl site leave --force"
                )
            is_same = (own.name, own.is_arbitrator) == (site.name, site.is_arbitrator)
            if is_same and any(token.is_for(fingerprint(other.ca)) for other in others):
                return None
            raise RefusedError(f"this cluster is the site '{table.name}'; first run: synodctl site leave")
        # The other site cannot check these, and would spend the token.
        if not (self._node.log_core.quorate and view.is_registered):
            raise NotQuorateError("this cluster has no quorum; nothing was changed")
        if refusal := denial(Right.ADMINISTRATOR, view.me, view.state.nodes[view.me].role):
            raise RefusedError(refusal)
        registry = await calls.request_join(host, port, token, site)
        return requests.JoinSites(name=site.name, registry=registry)

    async def _require(self, request: requests.Request) -> None:
        status, text = await self._ask(request)
        if status:
            raise error_of(status, text)

    # Callbacks of the server

    def greeting(self) -> Greeting:
        """Return the greeting, with a proof only if this node can serve a call now."""
        greeting, is_able = self._greet(), self._node.log_core.quorate and self._node.view.is_registered
        return replace(greeting, proof=greeting.proof if is_able else b"", issuers=())

    def leader(self) -> tuple[str, ...]:
        """Return the endpoints of this cluster's leader; none without a quorum."""
        log, nodes = self._node.log_core, self._node.state.nodes
        row = nodes.get(log.leader) if log.leader and log.quorate else None
        return () if row is None else _endpoints(row)

    async def admit(self, application: Application) -> bytes:
        """Spend the token, add the site, and return the encoded registry. Raises SynodError."""
        if not self._has_token(application):
            await asyncio.sleep(PENALTY_SEC)
        if not self._has_token(application):
            raise RefusedError(
                "the token is unknown or already used, was revoked, or has expired; "
                "create one with: synodctl site token"
            )
        cluster_of(application.site.ca)  # raises unless it is an authority
        table, operation = self._node.state.sites, AddSite(site=application.site)
        if (own := table.registry.site(table.name)) is None:
            raise RefusedError("the token's cluster is no longer a site; get a token from another site")
        # A trial, so that a taken name does not cost the token.
        if refusal := apply_operation(table.registry, operation, own.member, table.registry.index + 1)[1]:
            raise RefusedError(refusal)
        await self._require(requests.DropToken(token=SITE_TOKEN_PREFIX + application.token_id))
        await self._require(requests.RegistryRequest(operation=operation))
        return encode_registry(self._node.state.sites.registry)

    def _has_token(self, application: Application) -> bool:
        token = self._node.state.tokens.get(SITE_TOKEN_PREFIX + application.token_id)
        if token is None or token.expires_usec < wall_clock():
            return False
        return hmac.compare_digest(token.secret_hash, hash_secret(application.secret))

    def refused(self, address: str, reason: str) -> None:
        """Count and log a refusal."""
        self._pool.refused(address, reason)


def _endpoints(row: NodeRow) -> tuple[str, ...]:
    return tuple(Endpoint(host, row.port, row.fingerprint).text for host in split_addresses(row.address))
