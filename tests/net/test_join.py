# SPDX-License-Identifier: LGPL-2.1-or-later
"""Joining: the node authenticates the cluster before it sends its secret. Every error is a single line."""

import asyncio
import contextlib
import dataclasses
import datetime
import ssl
from collections.abc import AsyncIterator

import pytest

from synod.base.errors import IndefiniteError, NotQuorateError, RefusedError, SynodError
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.net.authority import (
    Authority,
    create_authority,
    create_key,
    create_request,
    fingerprint,
    issue,
    prove_issuer,
)
from synod.net.channel import FRAME_KIND
from synod.net.frames import encode_frame
from synod.net.join import (
    MEMBER_CODEC,
    Greeting,
    Issuer,
    JoinParameters,
    JoinReply,
    JoinRequest,
    JoinService,
    Member,
    join,
)
from synod.net.keys import TlsIdentity
from synod.net.settings import StreamSettings
from synod.net.streams import StreamPool
from synod.net.tls import ALPN_JOIN, joining_context, server_context
from synod.net.tokens import Token, hash_secret, new_token
from tests.net.conftest import AUTHORITY, FOREIGN, LOOPBACK, WAIT_SEC, Cluster, Log, Node, new_identity

FIRST = Member(name=NodeName("a"), address=LOOPBACK, port=1, role="voter", certificate_fingerprint="f")
IDENTITY = new_identity("a")
PROOF = prove_issuer(AUTHORITY, IDENTITY.certificate_pem)
CLOSED = Issuer(address=LOOPBACK, port=1)
SHORT = Usec(300 * USEC_PER_MSEC)


def greet() -> Greeting:
    return Greeting(authority_pem=AUTHORITY.certificate_pem, proof=PROOF)


class TokenStore:
    """Spends tokens the way the agent does through the log, in memory."""

    def __init__(self, authority: Authority = AUTHORITY) -> None:
        self.authority = authority
        self.tokens: dict[str, bytes] = {}
        self.asked: list[JoinRequest] = []
        self.members: dict[str, str] = {}
        self.refusals: list[tuple[str, str]] = []

    def refused(self, address: str, reason: str) -> None:
        self.refusals.append((address, reason))

    def new_token(self) -> Token:
        token = new_token(fingerprint(self.authority.certificate_pem))
        self.tokens[token.id] = hash_secret(token.secret)
        return token

    async def authorize(self, request: JoinRequest) -> JoinReply:
        self.asked.append(request)
        stored = self.tokens.get(request.token_id)
        if stored != hash_secret(request.secret):
            raise RefusedError("the token is not valid; it may have been used already")
        if request.node in self.members:
            raise RefusedError(f"there is a node '{request.node}' already; remove it first")
        certificate = issue(self.authority, request.node, request.request_pem, [request.address])
        del self.tokens[request.token_id]
        self.members[request.node] = fingerprint(certificate)
        return JoinReply(
            certificate_pem=certificate,
            authority_pem=self.authority.certificate_pem,
            authority_key_pem=self.authority.key_pem,
            role="voter",
            members=(FIRST,),
        )


class Member1(Node):
    """A member named ``a`` that takes joining nodes."""

    def __init__(self, service: JoinService, tokens: TokenStore, settings: StreamSettings) -> None:
        identity = IDENTITY
        tokens.members["a"] = fingerprint(identity.certificate_pem)
        super().__init__(identity, settings, tokens.members)
        self.pool = StreamPool(identity, self, self.is_member, settings, service.serve)


def start_member(cluster: Cluster, tokens: TokenStore, service: JoinService | None = None) -> Node:
    settings = StreamSettings(join_usec=Usec(600_000))
    service = service or JoinService(greet, tokens.authorize, tokens.refused)
    return cluster.start(Member1(service, tokens, settings))


def join_parameters(token: Token, node: str = "b") -> JoinParameters:
    key = create_key()
    request = JoinRequest(
        token_id=token.id,
        secret=token.secret,
        node=NodeName(node),
        address="",
        request_pem=create_request(NodeName(node), key),
        port=4711,
    )
    return JoinParameters(token=token, request=request, key_pem=key)


async def failure(member: Node, parameters: JoinParameters, *, timeout_usec: Usec = SHORT) -> SynodError:
    with pytest.raises(SynodError) as caught:
        await join(
            LOOPBACK, member.pool.server.port, parameters, reach=Usec(2_000_000), timeout_usec=timeout_usec
        )
    assert "\n" not in str(caught.value)
    return caught.value


async def test_a_node_joins_and_is_a_member(cluster: Cluster) -> None:
    tokens = TokenStore()
    member = start_member(cluster, tokens)
    parameters = join_parameters(tokens.new_token())
    reply = await join(LOOPBACK, member.pool.server.port, parameters)
    assert tokens.asked == [dataclasses.replace(parameters.request, address=LOOPBACK)]
    assert (reply.role, reply.authority_key_pem) == ("voter", AUTHORITY.key_pem)
    identity = TlsIdentity(
        authority_pem=reply.authority_pem, certificate_pem=reply.certificate_pem, key_pem=parameters.key_pem
    )
    joined = cluster.start(Node(identity, StreamSettings(), tokens.members))
    assert joined.name == "b"
    member.knows(joined)
    await joined.log.has("connected a")
    await member.log.has("connected b")
    assert member.pool.server.admission.open_total == 0


async def test_a_used_token_is_refused_in_the_clusters_words(cluster: Cluster) -> None:
    tokens = TokenStore()
    member = start_member(cluster, tokens)
    token = tokens.new_token()
    await join(LOOPBACK, member.pool.server.port, join_parameters(token))
    error = await failure(member, join_parameters(token, "c"))
    assert str(error) == "the token is not valid; it may have been used already"
    assert error.exit_status is ExitStatus.REFUSED
    assert tokens.refusals == [(LOOPBACK, str(error))]


async def test_a_wrong_secret_is_refused(cluster: Cluster) -> None:
    tokens = TokenStore()
    token = dataclasses.replace(tokens.new_token(), secret="a" * 26)
    error = await failure(start_member(cluster, tokens), join_parameters(token))
    assert str(error) == "the token is not valid; it may have been used already"


async def test_a_name_that_is_taken_is_refused_in_the_clusters_words(cluster: Cluster) -> None:
    tokens = TokenStore()
    error = await failure(start_member(cluster, tokens), join_parameters(tokens.new_token(), "a"))
    assert str(error) == "there is a node 'a' already; remove it first"


async def test_the_exit_status_travels_with_the_words(cluster: Cluster) -> None:
    async def no_quorum(request: JoinRequest) -> JoinReply:
        raise NotQuorateError(f"no quorum, so '{request.node}' cannot join now; try again later")

    tokens = TokenStore()
    member = start_member(cluster, tokens, JoinService(greet, no_quorum, tokens.refused))
    error = await failure(member, join_parameters(tokens.new_token()))
    assert isinstance(error, NotQuorateError)
    assert str(error) == "no quorum, so 'b' cannot join now; try again later"


@pytest.mark.parametrize(
    ("changes", "words"),
    [({"node": NodeName("../etc")}, "not a valid node name"), ({"port": 0}, "not a valid port")],
)
async def test_nonsense_is_refused_before_the_agent_is_asked(
    cluster: Cluster, changes: dict[str, object], words: str
) -> None:
    tokens = TokenStore()
    parameters = join_parameters(tokens.new_token())
    request = dataclasses.replace(parameters.request, **changes)  # type: ignore[arg-type]
    error = await failure(start_member(cluster, tokens), dataclasses.replace(parameters, request=request))
    assert words in str(error)
    assert tokens.asked == []


async def test_a_token_of_another_cluster_is_called_that_and_not_told(cluster: Cluster) -> None:
    tokens = TokenStore()
    member = start_member(cluster, tokens)
    error = await failure(member, join_parameters(new_token(fingerprint(FOREIGN.certificate_pem))))
    assert str(error).startswith("the token is for another cluster, not for 'prod' at 127.0.0.1 port")
    assert isinstance(error, RefusedError)
    await member.log.has("refused 127.0.0.1: joining failed")
    assert tokens.asked == []


async def test_a_man_in_the_middle_hears_no_secret() -> None:
    """It knows our authority's certificate, which is public, and has one of its own."""
    heard = Log()
    theirs = server_context(new_identity("a", FOREIGN))
    greeting = MEMBER_CODEC.encode(Greeting(authority_pem=AUTHORITY.certificate_pem))

    async def impersonate(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(encode_frame(FRAME_KIND, greeting))
        with contextlib.suppress(OSError):
            heard.note(f"heard {await reader.read()!r}")
        writer.transport.abort()

    async with await asyncio.start_server(impersonate, LOOPBACK, 0, ssl=theirs) as server:
        port = server.sockets[0].getsockname()[1]
        with pytest.raises(RefusedError, match="cannot prove that it belongs to 'prod'"):
            await join(LOOPBACK, port, join_parameters(TokenStore().new_token()))
        await heard.until(lambda: len(heard.lines) == 1)
    assert heard.lines == ["heard b''"]


async def test_an_expired_certificate_is_explained_with_the_clock(cluster: Cluster) -> None:
    tokens = TokenStore()
    member = start_member(cluster, tokens)
    late = datetime.datetime(2100, 1, 1, tzinfo=datetime.UTC)
    with pytest.raises(RefusedError, match="the local date is 2100-01-01"):
        await join(LOOPBACK, member.pool.server.port, join_parameters(tokens.new_token()), now=late)


async def test_a_closed_port_is_one_clear_line() -> None:
    with pytest.raises(SynodError, match=r"cannot reach 127\.0\.0\.1 port 1: connection refused; check"):
        await join(LOOPBACK, 1, join_parameters(TokenStore().new_token()))


async def test_a_name_that_does_not_resolve_is_one_clear_line() -> None:
    with pytest.raises(SynodError, match=r"cannot reach nowhere\.invalid port 1: "):
        await join("nowhere.invalid", 1, join_parameters(TokenStore().new_token()))


@contextlib.asynccontextmanager
async def stranger(words: bytes | None, context: ssl.SSLContext | None = None) -> AsyncIterator[int]:
    """Serve something that is not Synod: it says ``words`` and hangs up, or None and waits."""
    over = asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if words is None:
            await over.wait()
        else:
            writer.write(words)
            with contextlib.suppress(OSError):
                await writer.drain()
                await reader.read(1)
        writer.transport.abort()

    async with await asyncio.start_server(serve, LOOPBACK, 0, ssl=context) as server:
        try:
            yield server.sockets[0].getsockname()[1]
        finally:
            over.set()


@pytest.mark.parametrize("words", [b"SSH-2.0-OpenSSH_9.2\r\n", b"HTTP/1.1 400 Bad Request\r\n\r\n"])
async def test_a_server_in_clear_is_no_synod_node(words: bytes) -> None:
    async with stranger(words) as port:
        with pytest.raises(SynodError, match="is not a Synod node; check address and port"):
            await join(LOOPBACK, port, join_parameters(TokenStore().new_token()), reach=Usec(2_000_000))


async def test_a_server_that_hangs_up_is_one_clear_line() -> None:
    async with stranger(b"") as port:
        with pytest.raises(SynodError, match=r"127\.0\.0\.1 port \d+ closed the connection; check address"):
            await join(LOOPBACK, port, join_parameters(TokenStore().new_token()), busy_usec=SHORT)


@pytest.mark.parametrize("protocols", [[], ["h2"], ["synod-join/1"]])
async def test_another_tls_server_is_no_synod_node(protocols: list[str]) -> None:
    context = server_context(new_identity("a", create_authority("web")))
    context.set_alpn_protocols(protocols)
    async with stranger(b"HTTP/1.1 400 Bad Request\r\n\r\n", context) as port:
        with pytest.raises(SynodError, match="is not a Synod node; check address and port"):
            await join(LOOPBACK, port, join_parameters(TokenStore().new_token()), reach=Usec(2_000_000))


async def test_a_server_that_says_nothing_is_given_up_in_time() -> None:
    async with stranger(None) as port:
        parameters, begin = join_parameters(TokenStore().new_token()), asyncio.get_running_loop().time()
        with pytest.raises(SynodError, match=r"no answer from 127\.0\.0\.1 port"):
            await join(LOOPBACK, port, parameters, reach=SHORT, busy_usec=Usec(0))
        assert asyncio.get_running_loop().time() - begin < 2


async def test_no_answer_after_the_secret_was_told_is_an_unknown_outcome(cluster: Cluster) -> None:
    tokens, asked = TokenStore(), Log()

    async def think(request: JoinRequest) -> JoinReply:
        asked.note("asked")
        await asyncio.Event().wait()
        raise AssertionError

    member = start_member(cluster, tokens, JoinService(greet, think, tokens.refused))
    error = await failure(member, join_parameters(tokens.new_token()))
    assert isinstance(error, IndefiniteError)
    assert str(error).endswith("may have added this node; repeat the command")
    await asked.has("asked")
    await member.log.has("refused 127.0.0.1: joining took too long")


async def test_a_certificate_for_another_key_is_not_accepted(cluster: Cluster) -> None:
    tokens = TokenStore()
    parameters = join_parameters(tokens.new_token())
    error = await failure(
        start_member(cluster, tokens), dataclasses.replace(parameters, key_pem=create_key())
    )
    assert "sent a certificate that is not for this node" in str(error)


@pytest.mark.parametrize(
    "words",
    [b"\0" * 64, b"\xff" * 64, encode_frame(9, b"x"), encode_frame(FRAME_KIND, b"\xc1"), b"\0\1\0\0", b""],
)
async def test_rubbish_from_a_joining_node_ends_its_connection(cluster: Cluster, words: bytes) -> None:
    tokens = TokenStore()
    member = start_member(cluster, tokens)
    reader, writer = await asyncio.open_connection(
        LOOPBACK, member.pool.server.port, ssl=joining_context(), server_hostname="synod"
    )
    writer.write(words)
    writer.close()
    async with asyncio.timeout(WAIT_SEC):
        with contextlib.suppress(OSError):
            await reader.read()
    await member.log.has("refused 127.0.0.1: joining failed")
    assert tokens.asked == []
    assert member.pool.server.admission.open_total == 0


# Members without the authority's key


def start_satellite(cluster: Cluster, heard: TokenStore, issuers: list[Issuer], proof: bytes = b"") -> Node:
    """Start a member that refers to ``issuers``. Any request that it receives goes to ``heard``."""
    identity = new_identity("s")
    service = JoinService(
        lambda: Greeting(authority_pem=AUTHORITY.certificate_pem, proof=proof, issuers=tuple(issuers)),
        heard.authorize,
        heard.refused,
    )
    node = Node(identity, StreamSettings(), {})
    node.pool = StreamPool(identity, node, node.is_member, StreamSettings(), service.serve)
    return cluster.start(node)


def at(member: Node) -> Issuer:
    return Issuer(address=LOOPBACK, port=member.pool.server.port)


async def test_a_node_joins_through_a_satellite_at_the_first_issuer_that_works(cluster: Cluster) -> None:
    async def no_quorum(request: JoinRequest) -> JoinReply:
        raise NotQuorateError("no quorum")

    tokens, heard = TokenStore(), TokenStore()
    isolated = start_member(cluster, tokens, JoinService(greet, no_quorum, tokens.refused))
    impostor = start_satellite(cluster, heard, [], PROOF)
    issuers = [CLOSED, at(isolated), at(impostor), at(start_member(cluster, tokens))]
    satellite = start_satellite(cluster, heard, issuers)
    await join(LOOPBACK, at(satellite).port, join_parameters(tokens.new_token()))
    assert "b" in tokens.members
    assert heard.asked == []
    assert satellite.log.lines == [], "a referral is not a refusal"


@pytest.mark.parametrize("proof", [PROOF, b"x"], ids=["copied", "malformed"])
async def test_a_satellite_cannot_pose_as_an_issuer(cluster: Cluster, proof: bytes) -> None:
    heard = TokenStore()
    error = await failure(start_satellite(cluster, heard, [], proof), join_parameters(heard.new_token()))
    assert str(error).endswith("its signature is not made with the authority's key")
    assert heard.asked == []


async def test_a_referral_to_no_issuer_is_one_clear_line(cluster: Cluster) -> None:
    heard, issuers = TokenStore(), list[Issuer]()
    satellite, parameters = start_satellite(cluster, heard, issuers), join_parameters(heard.new_token())
    issuers.append(at(satellite))
    assert str(await failure(satellite, parameters)).endswith("neither a satellite nor a witness")
    issuers.append(CLOSED)
    assert "this node now: cannot reach 127.0.0.1 port 1" in str(await failure(satellite, parameters))


async def test_a_repeated_join_asks_the_issuer_that_may_have_spent_the_token(cluster: Cluster) -> None:
    tokens, replies = TokenStore(), list[JoinReply]()

    async def confirm_late(request: JoinRequest) -> JoinReply:
        if not replies:
            replies.append(await tokens.authorize(request))
            raise IndefiniteError("not committed in time")
        return replies[0]

    first = start_member(cluster, tokens, JoinService(greet, confirm_late, tokens.refused))
    issuers = [at(first), at(start_member(cluster, tokens))]
    satellite, parameters = start_satellite(cluster, tokens, issuers), join_parameters(tokens.new_token())
    assert isinstance(await failure(satellite, parameters, timeout_usec=Usec(5_000_000)), IndefiniteError)
    del issuers[0]
    assert await join(LOOPBACK, at(satellite).port, parameters) == replies[0]


async def test_more_nodes_than_the_connection_limit_join_a_large_cluster_at_once(cluster: Cluster) -> None:
    tokens = TokenStore()
    longest = dataclasses.replace(FIRST, name=NodeName("n" * 63), certificate_fingerprint="f" * 64)

    async def authorize(request: JoinRequest) -> JoinReply:
        await member.log.has("refused 127.0.0.1: too many unauthenticated connections")
        return dataclasses.replace(await tokens.authorize(request), members=(longest,) * 1000)

    settings = StreamSettings(strangers_max=3)
    member = cluster.start(Member1(JoinService(greet, authorize, tokens.refused), tokens, settings))
    nodes = [join_parameters(tokens.new_token(), f"n{number}") for number in range(8)]
    replies = await asyncio.gather(*(join(LOOPBACK, at(member).port, node) for node in nodes))
    assert {len(reply.members) for reply in replies} == {1000}


async def test_a_node_calls_again_if_a_member_does_not_greet_in_time(cluster: Cluster) -> None:
    tokens, calls = TokenStore(), Log()
    service = JoinService(greet, tokens.authorize, tokens.refused)

    async def ignore_first(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        calls.note("call")
        await (service.serve(reader, writer) if len(calls.lines) > 1 else reader.read())
        writer.transport.abort()

    member = cluster.start(Member1(service, tokens, StreamSettings()))
    member.pool.server.handlers[ALPN_JOIN] = ignore_first
    await join(LOOPBACK, at(member).port, join_parameters(tokens.new_token()), reach=Usec(1_000_000))
    assert "b" in tokens.members
