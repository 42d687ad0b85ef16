# SPDX-License-Identifier: LGPL-2.1-or-later
"""A member signs nothing for a request without a valid token, and gives its key to few nodes."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from synod.agent.member.enrollment import PENALTY_SEC, JoinAuthorizer, found, wall_clock_usec
from synod.agent.member.membership import Member, MembershipFiles
from synod.base.errors import RefusedError, UsageError
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Admit
from synod.host.paths import Paths
from synod.model.commands import AddToken, Join, RequestedRole
from synod.model.state import ClusterState
from synod.net.authority import create_key, create_request
from synod.net.join import JoinRequest
from synod.net.tokens import LIFETIME_USEC, hash_secret, new_token

B = NodeName("b")
OTHER_SECRET = "a" * 26


class LocalAdmitter:
    """Applies admissions to a state at once, as the engine does through the log."""

    def __init__(self, root: Path) -> None:
        self.state = ClusterState()
        self.asked: list[Admit] = []
        files = MembershipFiles(Paths(root=root))
        membership = found(files, "test", NodeName("a"), "192.0.2.1", 8470, "embedded")
        self.authorize = JoinAuthorizer(files, membership, self).authorize

    def request(self, role: RequestedRole = RequestedRole.AUTOMATIC) -> JoinRequest:
        """Return a request with a new token for that role."""
        token = new_token("0" * 64)
        self.state.tokens[token.id] = AddToken(
            token=token.id, secret_hash=hash_secret(token.secret), role=role,
            expires_usec=wall_clock_usec() + LIFETIME_USEC,
        )  # fmt: skip
        return JoinRequest(
            token_id=token.id, secret=token.secret, node=B, request_pem=create_request(B, create_key()),
            address="192.0.2.2", port=8470,
        )  # fmt: skip

    async def admit(self, request: Admit) -> None:
        self.asked.append(request)
        join = Join(
            token=request.token, secret_hash=request.secret_hash, node=request.node, address=request.address,
            port=request.port, fingerprint=request.fingerprint, role=request.role, at_usec=request.at_usec,
        )  # fmt: skip
        refusal = self.state.join_refusal(join) if request.is_trial else self.state.apply(join, 1).refusal
        if refusal:
            raise RefusedError(refusal)

    def members(self) -> tuple[Member, ...]:
        return tuple(
            Member(name=row.name, address="", port=0, fingerprint=row.fingerprint, role=row.role)
            for row in self.state.nodes.values()
        )


@pytest.fixture
def member(tmp_path: Path) -> LocalAdmitter:
    return LocalAdmitter(tmp_path)


@pytest.mark.parametrize("role", RequestedRole)
async def test_the_role_of_the_token_decides_who_gets_the_key(
    member: LocalAdmitter, role: RequestedRole
) -> None:
    reply = await member.authorize(member.request(role))
    assert [reply.role] == [one.role for one in reply.members] == [role]
    assert (reply.authority_key_pem is None) is (role in ("satellite", "witness"))


async def test_a_wrong_secret_gets_a_late_refusal_and_no_signature(member: LocalAdmitter) -> None:
    # Signing would fail with another text, and so would the comparison of Log=.
    wrong = replace(member.request(), secret=OTHER_SECRET, request_pem=b"", log="etcd")
    loop = asyncio.get_running_loop()
    begun = loop.time()
    with pytest.raises(RefusedError, match="the token is unknown"):
        await member.authorize(wrong)
    assert loop.time() - begun >= PENALTY_SEC / 2
    assert [request.is_trial for request in member.asked] == [True]


async def test_malformed_fields_do_not_reach_the_engine(member: LocalAdmitter) -> None:
    good, long = member.request(), "x" * 1000
    requests = (
        replace(good, token_id=long), replace(good, secret=""), replace(good, role=long),
        replace(good, log=long), replace(good, address=long), replace(good, level=0),
    )  # fmt: skip
    errors = await asyncio.gather(*map(member.authorize, requests), return_exceptions=True)
    assert all(isinstance(error, UsageError) and len(str(error)) < 200 for error in errors), errors
    assert member.asked == []


async def test_a_reply_is_repeated_only_with_the_secret_and_to_a_member(member: LocalAdmitter) -> None:
    request = member.request()
    assert await member.authorize(request) == await member.authorize(request)
    with pytest.raises(RefusedError, match="the token is unknown"):
        await member.authorize(replace(request, secret=OTHER_SECRET))
    del member.state.nodes[B]
    with pytest.raises(RefusedError, match="the token is unknown"):
        await member.authorize(request)
