# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods that make this machine a member, and that create tokens for other machines."""

import asyncio
from typing import Final

from synod.agent.api.calls import Agent, Call, serves
from synod.agent.api.membership import lifetime_of
from synod.agent.api.nodes import parse_role
from synod.agent.local.startup import Startup
from synod.agent.local.unit_monitor import UnitMonitor
from synod.agent.member.enrollment import (
    FOUNDER_NOTE,
    UNHEARD_NOTE,
    Joiner,
    choose_address,
    found,
    note_of_join,
    own_name,
    wall_clock_usec,
)
from synod.agent.member.membership import Membership, MembershipFiles
from synod.agent.member.runtime import GUARD_SEC, RunningMember, as_error
from synod.api import methods
from synod.api.parameters import InitParams, JoinParams, TokenParams
from synod.api.replies import Founded, Joined, NewToken
from synod.base.errors import (
    ConfigError,
    RefusedError,
)
from synod.base.links import split_addresses
from synod.engine.node import Node
from synod.engine.protocol.requests import InitRequest, KeepToken
from synod.engine.status import pairs
from synod.host.paths import Paths
from synod.model.commands import RequestedRole
from synod.net.authority import fingerprint
from synod.net.keys import load_identity
from synod.net.tokens import LIFETIME_USEC, hash_secret, new_token, parse_token

PORT_DEFAULT: Final = 8470
"""The default port, which the printed join command omits."""
DEVICE_CHECKS_SEC: Final = 10.0
"""How long ``join`` waits for both nodes of a pair to check their fence devices."""
CATCH_UP_SEC: Final = 10.0
"""How long a join waits for the log, which the next command will need. Enough for several elections."""


class EnrollmentService:
    """Serves init, join and token."""

    def __init__(
        self,
        paths: Paths,
        startup: Startup,
        files: MembershipFiles,
        unit_monitor: UnitMonitor,
        enrolling: asyncio.Lock,
    ) -> None:
        """Whoever begins or ends a membership holds the lock ``enrolling``."""
        self._paths = paths
        self._startup = startup
        self._settings = startup.settings
        self._files = files
        self._unit_monitor = unit_monitor
        self._enrolling = enrolling
        self._joiner = Joiner(files)

    @serves(methods.INIT)
    async def init(self, call: Call, params: InitParams) -> Founded:
        """Create a cluster, and return a join command. Repeating the call only returns a new command."""
        agent, cluster = call.agent, params["cluster"]
        async with self._enrolling:
            is_already = agent.member is not None
            if agent.member is None:
                await self._found(agent, cluster, params.get("address") or None, params.get("port"))
            elif agent.member.membership.cluster != cluster:
                raise RefusedError(
                    f"this node is a member of cluster '{agent.member.membership.cluster}'; "
                    "leave it first with: synodctl leave"
                )
            token = await self._new_token(call.member, RequestedRole.AUTOMATIC, LIFETIME_USEC)
            where = _endpoint(call.member.membership)
            return {
                "token": token,
                # All users can see a command line, but not the standard input.
                "join": f"synodctl join {where} --token-file - <<END\n{token}\nEND",
                "already": is_already,
                "note": "" if is_already else FOUNDER_NOTE,
            }

    async def _found(self, agent: Agent, cluster: str, address: str | None, port: int | None) -> None:
        self._require_current_settings()
        node = own_name()
        address = choose_address(address, self._settings.address, None)
        port, log = port or self._settings.port, self._settings.log
        membership = found(self._files, cluster, node, address, port, log)
        async with agent.enroll(membership) as member:
            status, text = await member.ask(
                InitRequest(
                    cluster=cluster,
                    cluster_id=membership.cluster_id,
                    address=membership.address,
                    port=membership.port,
                    fingerprint=membership.members[0].fingerprint,
                )
            )
            if status:
                raise as_error(status, text)

    @serves(methods.JOIN)
    async def join(self, call: Call, params: JoinParams) -> Joined:
        """Join an existing cluster. Repeating the call has no effect.

        Without ``force``, the cluster refuses a machine that runs a further copy of an exclusive unit.
        """
        agent, host, token = call.agent, params["address"], params["token"]
        async with self._enrolling:
            if agent.member is not None:
                self._check_same_cluster(agent.member, token)
                return {"cluster": agent.member.membership.cluster, "already": True}
            self._require_current_settings()
            node, own_port = own_name(), self._settings.port
            port, role = params.get("port") or own_port, params.get("role") or "automatic"
            address = choose_address(params.get("own_address") or None, self._settings.address, host)
            running = [] if params.get("force", False) else await self._unit_monitor.running()
            membership = await self._joiner.join(
                node, host, port, token, role, address, own_port, self._settings.log, running
            )
            async with agent.enroll(membership):
                pass  # the cluster has admitted this node already
            has_log = await call.member.catch_up(CATCH_UP_SEC)
            note = note_of_join(membership) if has_log else UNHEARD_NOTE
            row = await self._row_of_pair(call.member.node) if has_log else []
            return {"cluster": membership.cluster, "already": False, "note": note, "row": row}

    async def _row_of_pair(self, node: Node) -> list[str]:
        """Describe the row of synod-quorum(7) that applies. Installed devices get time for their checks."""
        if not node.log_core.voters:
            return []  # the quorum is that of etcd
        for _ in range(int(DEVICE_CHECKS_SEC / GUARD_SEC)):
            if pairs.setup_of(node.state) is not pairs.PLAIN or not self._paths.fence_configured.exists():
                break
            await asyncio.sleep(GUARD_SEC)
        setup = pairs.setup_of(node.state, watches_disk=self._paths.fence_disk.exists())
        return pairs.describe(setup) if setup else []

    def _check_same_cluster(self, member: RunningMember, token: str) -> None:
        from_here = fingerprint(load_identity(self._files.keys).authority_pem)
        if not parse_token(token).is_for(from_here):
            raise RefusedError(
                f"this node is a member of cluster '{member.membership.cluster}', but the token is "
                "for another cluster; leave first with: synodctl leave"
            )

    def _require_current_settings(self) -> None:
        """Raise ConfigError if a membership would begin with other settings than those in the files."""
        if warning := self._startup.warning():
            raise ConfigError(warning)

    @serves(methods.TOKEN)
    async def token(self, call: Call, params: TokenParams) -> NewToken:
        """Create a token with which one node can join."""
        role, lifetime_usec = parse_role(params.get("role") or "automatic"), lifetime_of(params)
        return {"token": await self._new_token(call.member, role, lifetime_usec)}

    async def _new_token(self, member: RunningMember, role: RequestedRole, lifetime_usec: int) -> str:
        """Create a one-time join token for a role, or for any role if that is AUTOMATIC."""
        token = new_token(fingerprint(load_identity(self._files.keys).authority_pem))
        now = wall_clock_usec()
        request = KeepToken(
            token=token.id,
            secret_hash=hash_secret(token.secret),
            role=role,
            at_usec=now,
            expires_usec=now + lifetime_usec,
        )
        status, text = await member.ask(request)
        if status:
            raise as_error(status, text)
        return token.text


def _endpoint(membership: Membership) -> str:
    address = split_addresses(membership.address)[0]
    host = f"[{address}]" if ":" in address else address
    return host if membership.port == PORT_DEFAULT else f"{host}:{membership.port}"
