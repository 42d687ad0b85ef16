# SPDX-License-Identifier: LGPL-2.1-or-later
"""A member signs nothing for a request without a valid token, and gives its key to few nodes."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from synod.agent.member import enrollment
from synod.agent.member.enrollment import PENALTY_SEC, JoinAuthorizer, Joiner, found, wall_clock_usec
from synod.agent.member.membership import Member, Membership, MembershipFiles
from synod.base.errors import IndefiniteError, RefusedError, UsageError
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Admit
from synod.host.paths import Paths
from synod.model.commands import AddToken, Join, RequestedRole
from synod.model.levels import SUPPORTED_LEVEL
from synod.model.state import ClusterState
from synod.net.authority import create_key, create_request, matches_key
from synod.net.join import ISSUERS_MAX, Issuer, JoinParameters, JoinReply, JoinRequest
from synod.net.keys import load_identity
from synod.net.tokens import LIFETIME_USEC, Token, hash_secret, new_token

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

    def token(self, role: RequestedRole = RequestedRole.AUTOMATIC) -> Token:
        token = new_token("0" * 64)
        self.state.tokens[token.id] = AddToken(
            token=token.id,
            secret_hash=hash_secret(token.secret),
            role=role,
            expires_usec=wall_clock_usec() + LIFETIME_USEC,
        )
        return token

    def request(self, role: RequestedRole = RequestedRole.AUTOMATIC) -> JoinRequest:
        """Return a request with a new token for that role."""
        token = self.token(role)
        return JoinRequest(
            level=SUPPORTED_LEVEL,
            token_id=token.id,
            secret=token.secret,
            node=B,
            request_pem=create_request(B, create_key()),
            address="192.0.2.2",
            port=8470,
        )

    async def admit(self, request: Admit) -> None:
        self.asked.append(request)
        join = Join(
            token=request.token,
            secret_hash=request.secret_hash,
            node=request.node,
            address=request.address,
            port=request.port,
            fingerprint=request.fingerprint,
            role=request.role,
            at_usec=request.at_usec,
        )
        refusal = self.state.join_refusal(join) if request.is_trial else self.state.apply(join, 1).refusal
        if refusal:
            raise RefusedError(refusal)

    def issuers(self) -> tuple[Issuer, ...]:
        return ()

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
        replace(good, token_id=long),
        replace(good, secret=""),
        replace(good, role=long),
        replace(good, log=long),
        replace(good, address=long),
        replace(good, level=0),
        replace(good, address="b.example"),
        replace(good, address=f"fe80::1%{long}"),
    )
    errors = await asyncio.gather(*map(member.authorize, requests), return_exceptions=True)
    assert all(isinstance(error, UsageError) and len(str(error)) < 200 for error in errors), errors
    assert member.asked == []


async def test_an_agent_of_level_1_cannot_join_even_a_cluster_of_that_level(member: LocalAdmitter) -> None:
    assert member.state.level == 1
    with pytest.raises(UsageError, match=r"supports feature level 1, .* upgrade Synod on it"):
        await member.authorize(replace(member.request(), level=1))
    assert member.asked == []


async def test_a_reply_is_repeated_only_with_the_secret_and_to_a_member(member: LocalAdmitter) -> None:
    request = member.request()
    assert await member.authorize(request) == await member.authorize(request)
    with pytest.raises(RefusedError, match="the token is unknown"):
        await member.authorize(replace(request, secret=OTHER_SECRET))
    del member.state.nodes[B]
    with pytest.raises(RefusedError, match="the token is unknown"):
        await member.authorize(request)


async def test_a_repeated_command_completes_a_join_whose_reply_was_lost(
    member: LocalAdmitter, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[JoinParameters] = []

    async def lose_first_reply(_host: str, _port: int, parameters: JoinParameters) -> JoinReply:
        sent.append(parameters)
        reply = await member.authorize(parameters.request)
        if len(sent) == 1:
            raise IndefiniteError("no reply")
        return reply

    monkeypatch.setattr(enrollment, "join", lose_first_reply)
    files, token = MembershipFiles(Paths(root=tmp_path / "b")), member.token().text
    joiner = Joiner(files)

    async def command() -> Membership:
        return await joiner.join(B, "a", 8470, token, "automatic", "192.0.2.2", 8470, "embedded")

    with pytest.raises(IndefiniteError):
        await command()
    assert (await command()).node == B
    identity = load_identity(files.keys)
    assert matches_key(identity.certificate_pem, identity.key_pem)
    with pytest.raises(RefusedError, match="already used"):  # the join has ended
        await command()


async def test_a_request_that_is_committed_after_its_timeout_can_be_repeated(
    member: LocalAdmitter, monkeypatch: pytest.MonkeyPatch
) -> None:
    request, admit = member.request(), member.admit

    async def never_confirm(asked: Admit) -> None:
        await admit(asked)
        if not asked.is_trial:
            raise asyncio.CancelledError

    monkeypatch.setattr(member, "admit", never_confirm)
    with pytest.raises(asyncio.CancelledError):
        await member.authorize(request)
    assert [one.name for one in (await member.authorize(request)).members] == [B]


async def test_a_host_name_is_refused_as_the_address_of_a_node(tmp_path: Path) -> None:
    files, token = MembershipFiles(Paths(root=tmp_path)), new_token("0" * 64).text
    with pytest.raises(UsageError, match="'b' is not an IP address"):
        found(files, "test", B, "b", 8470, "embedded")
    with pytest.raises(UsageError, match="'b' is not an IP address"):
        await Joiner(files).join(B, "127.0.0.1", 1, token, "automatic", "b", 8470, "embedded")
    assert not files.keys.exists()


def test_a_new_cluster_has_a_name_that_gfs2_takes(tmp_path: Path) -> None:
    files = MembershipFiles(Paths(root=tmp_path))
    with pytest.raises(UsageError, match="use up to 32 letters"):
        found(files, "c" * 33, B, "192.0.2.1", 8470, "embedded")
    assert found(files, "c" * 32, B, "192.0.2.1", 8470, "embedded").cluster == "c" * 32


def test_a_node_is_referred_to_the_administrators_that_are_most_likely_to_answer() -> None:
    roles = [RequestedRole.SATELLITE, RequestedRole.WITNESS, *[RequestedRole.AUTOMATIC] * 98]
    members = [
        Member(name=NodeName(f"n{port}"), address="192.0.2.1", port=port, fingerprint="f", role=role)
        for port, role in enumerate(roles, 1)
    ]
    names = [member.name for member in members]
    issuers = enrollment.choose_issuers(members, connected=names[:3], online=names[:4])
    assert ([issuer.port for issuer in issuers[:2]], len(issuers)) == ([3, 4], ISSUERS_MAX)
