# SPDX-License-Identifier: LGPL-2.1-or-later
"""Enrollment: a machine initializes a cluster, joins an existing cluster, or admits other machines.

This module also chooses the address that peers use for this machine, and has the notes with which init and
join warn the administrator about the cluster's current limits.
"""

import asyncio
import ipaddress
import secrets
import socket
import time
from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import Final, Protocol

from synod.agent.local.unit_monitor import host_name
from synod.agent.member.membership import Member, Membership, MembershipFiles
from synod.base.errors import RefusedError, SynodError, UsageError
from synod.base.ids import NodeName, UnitName, is_node_name
from synod.base.links import parse_addresses, split_addresses
from synod.base.usec import USEC_PER_SEC
from synod.config.schema import EMBEDDED, ETCD
from synod.engine.protocol.requests import Admit
from synod.log.protocol.two_node import PAIR
from synod.model.commands import RequestedRole
from synod.model.levels import SUPPORTED_LEVEL, joiner_problem
from synod.net.authority import (
    Authority,
    cluster_of,
    create_authority,
    create_key,
    create_request,
    fingerprint,
    issue,
    prove_issuer,
)
from synod.net.join import (
    ISSUERS_MAX,
    Greeting,
    Issuer,
    JoinParameters,
    JoinReply,
    JoinRequest,
    join,
    unit_list,
)
from synod.net.join import Member as WireMember
from synod.net.keychain import FOUNDED, new_ring, remove_ring, save_ring
from synod.net.keys import TlsIdentity, load_authority, load_identity, save_authority_key, save_identity
from synod.net.tokens import hash_secret, is_token_id, is_token_secret, parse_token

CLUSTER_NAME_LENGTH_MAX: Final = 32
"""For a new cluster. mkfs.gfs2 takes no longer name, and a cluster cannot be renamed."""
PENALTY_SEC: Final = 1.0
"""The delay before a request is refused.

The request keeps its place among the server's unauthenticated connections meanwhile, which limits the rate
of requests without a valid token, and never locks out a valid token from the same address.
"""
_ROLES: Final = {
    "": RequestedRole.AUTOMATIC,
    "automatic": RequestedRole.AUTOMATIC,
    "voter": RequestedRole.VOTER,
    "satellite": RequestedRole.SATELLITE,
    "witness": RequestedRole.WITNESS,
}
FOUNDER_NOTE: Final = (
    "Failover without an administrator needs three nodes, of which one may be a witness (--role witness), "
    "or two nodes with fence devices for each other or a shared disk; see synod-quorum(7)."
)
WITNESS_NOTE: Final = "This witness gets a vote as soon as the cluster has two other nodes."
WITNESS_VOTE_NOTE: Final = (
    "A witness votes only if that makes the number of voters odd, so this join may give or take its vote. "
    "See the voters with: synodctl status"
)
UNHEARD_NOTE: Final = (
    "This node has not received the cluster's log yet, and starts no annotated unit until then. "
    "Check that the other nodes can reach its port, and run: synodctl status"
)
_ANYWHERE: Final = ("192.0.2.1", "2001:db8::1")
"""Documentation addresses (RFC 5737 and 3849). Looking up the route to one sends no packet."""


def found(
    files: MembershipFiles, cluster: str, node: NodeName, address: str, port: int, log: str
) -> Membership:
    """Create and save the keys of a new cluster. The caller must save the returned membership."""
    if not is_node_name(cluster) or len(cluster) > CLUSTER_NAME_LENGTH_MAX:
        hint = f"use up to {CLUSTER_NAME_LENGTH_MAX} letters, digits and hyphens"
        raise UsageError(f"'{cluster}' is not a cluster name; {hint}")
    address = _address_list(address)
    authority = create_authority(cluster)
    key = create_keys(files, authority, node, address)
    who = cluster_of(authority.certificate_pem)
    return Membership(
        cluster=cluster,
        cluster_id=who.id,
        node=node,
        address=address,
        port=port,
        is_founder=True,
        members=(Member(name=node, address=address, port=port, fingerprint=key),),
        log=log,
    )


def create_keys(files: MembershipFiles, authority: Authority, node: NodeName, address: str) -> str:
    """Save the keys of a cluster's only node, and return its fingerprint. Raises StorageError."""
    key = create_key()
    certificate = issue(authority, node, create_request(node, key), split_addresses(address))
    save_authority_key(files.keys, authority)
    identity = TlsIdentity(authority_pem=authority.certificate_pem, certificate_pem=certificate, key_pem=key)
    save_identity(files.keys, identity)
    save_ring(files.keys, new_ring(FOUNDED))
    return fingerprint(certificate)


class Joiner:
    """Sends this machine's join requests.

    The key and the signing request are kept until a member has replied with a certificate, so that a
    repeated command sends the same request. They are not kept longer, because a node that has begun to
    follow the log must not return under the same key with an empty log.
    """

    def __init__(self, files: MembershipFiles) -> None:
        self._files = files
        self._pending: dict[tuple[NodeName, str], tuple[bytes, bytes, list[Issuer]]] = {}
        """The key, the signing request and ``JoinParameters.unanswered``, by node name and token id."""

    async def join(
        self,
        node: NodeName,
        host: str,
        port: int,
        token_text: str,
        role: str,
        address: str,
        own_port: int,
        log: str,
        running: Iterable[UnitName] = (),
    ) -> Membership:
        """Send a join request to a member, save the keys in its reply, and return the membership.

        The member refuses if one of the ``running`` units would be an instance too many.
        """
        token, address = parse_token(token_text), _address_list(address)
        if (node, token.id) not in self._pending:
            key = create_key()
            self._pending[node, token.id] = (key, create_request(node, key), [])
        key, request_pem, unanswered = self._pending[node, token.id]
        request = JoinRequest(
            token_id=token.id,
            secret=token.secret,
            node=node,
            request_pem=request_pem,
            address=address,
            port=own_port,
            role="" if role == "automatic" else role,
            log=log,
            level=SUPPORTED_LEVEL,
            running=unit_list(running),
        )
        parameters = JoinParameters(token=token, request=request, key_pem=key, unanswered=unanswered)
        reply = await join(host, port, parameters)
        self._pending.clear()
        return _keep(self._files, node, reply, key, own_port, log)


def _address_list(text: str) -> str:
    """Return an address list in canonical form. Raises UsageError for a host name: gossip resolves none."""
    try:
        return parse_addresses(text)
    except ValueError as error:
        raise UsageError(f"{error}; give this node's IP address with --address") from None


def _keep(
    files: MembershipFiles, node: NodeName, reply: JoinReply, key: bytes, port: int, log: str
) -> Membership:
    identity = TlsIdentity(
        authority_pem=reply.authority_pem, certificate_pem=reply.certificate_pem, key_pem=key
    )
    save_identity(files.keys, identity)
    if reply.authority_key_pem is not None:
        authority = Authority(key_pem=reply.authority_key_pem, certificate_pem=reply.authority_pem)
        save_authority_key(files.keys, authority)
    who = cluster_of(reply.authority_pem)
    mine = next((one for one in reply.members if one.name == node), None)
    files.forget_log()
    remove_ring(files.keys)  # the ring of an earlier cluster could count as newer than this cluster's
    return Membership(
        cluster=who.name,
        cluster_id=who.id,
        node=node,
        address=mine.address if mine else "",
        port=port,
        is_founder=False,
        members=tuple(
            Member(
                name=one.name,
                address=one.address,
                port=one.port,
                fingerprint=one.certificate_fingerprint,
                role=_ROLES.get(one.role, RequestedRole.SATELLITE),
            )
            for one in reply.members
        ),
        log=log,
        moves=reply.log_moves,
        generation=reply.generation,
    )


class Admitter(Protocol):
    """The part of the running member that JoinAuthorizer uses."""

    async def admit(self, request: Admit) -> None:
        """Check or commit the admission of a node. Raises SynodError with the reason if that fails."""

    def members(self) -> tuple[Member, ...]:
        """List all members, including the new member."""

    def issuers(self) -> tuple[Issuer, ...]:
        """List the members to which this node refers a joining node."""


def choose_issuers(
    members: Iterable[Member], connected: Collection[NodeName], online: Collection[NodeName]
) -> tuple[Issuer, ...]:
    """Choose up to ISSUERS_MAX addresses of members that may administer: connected first, then online."""
    able = [member for member in members if member.role.may_administer]
    secrets.SystemRandom().shuffle(able)  # spreads many joins over the issuers
    able.sort(key=lambda member: (member.name not in connected, member.name not in online))
    places = [(host, member.port) for member in able for host in split_addresses(member.address)]
    return tuple(Issuer(address=host, port=port) for host, port in places[:ISSUERS_MAX])


class JoinAuthorizer:
    """Admits joining nodes: checks the token, issues the certificate, and spends the token in the log."""

    def __init__(self, files: MembershipFiles, membership: Membership, admit: Admitter) -> None:
        self._files = files
        self._membership = membership
        self._admit = admit
        self._greeting: Greeting | None = None
        self._issued: dict[str, tuple[JoinRequest, bytes]] = {}
        """For each token id, the last signed request, with its secret hashed, and the certificate."""

    def greet(self) -> Greeting:
        """Return the first message for a joining node: this node's proof as an issuer, or other issuers."""
        if self._greeting is None:  # kept, because any host can ask for it
            identity, authority = load_identity(self._files.keys), load_authority(self._files.keys)
            proof = b"" if authority is None else prove_issuer(authority, identity.certificate_pem)
            self._greeting = Greeting(authority_pem=identity.authority_pem, proof=proof)
        return replace(self._greeting, issuers=() if self._greeting.proof else self._admit.issuers())

    async def authorize(self, request: JoinRequest) -> JoinReply:
        """Reply to a join request. A request that has made its node a member may be repeated.

        Without a valid token, nothing is signed and nothing is written to the log.
        """
        try:
            await self._enroll(request)
        except SynodError:
            if (reply := self._reply(request)) is not None:
                return reply  # an earlier attempt has spent the token
            await asyncio.sleep(PENALTY_SEC)
            raise
        if (reply := self._reply(request)) is None:
            raise RefusedError(f"'{request.node}' was removed while it joined; try again with a new token")
        return reply

    async def _enroll(self, request: JoinRequest) -> None:
        admit = _checked(request)
        await self._admit.admit(replace(admit, is_trial=True))
        if request.log != self._membership.log:
            raise RefusedError(
                f"the cluster '{self._membership.cluster}' has Log={self._membership.log}, "
                f"and '{request.node}' has Log={request.log}: change its synod.conf and restart its agent"
            )
        addresses = split_addresses(admit.address)
        certificate = issue(self._authority(), request.node, request.request_pem, addresses)
        # Recorded first, because the entry may be committed after this call has failed or was cancelled.
        self._issued[request.token_id] = (_hashed(request), certificate)
        await self._admit.admit(replace(admit, fingerprint=fingerprint(certificate)))

    def _authority(self) -> Authority:
        authority = load_authority(self._files.keys)
        if authority is None:
            raise RefusedError("the member has lost the authority's key; join through another member")
        return authority

    def _reply(self, request: JoinRequest) -> JoinReply | None:
        """Return the reply if this node has signed exactly this request, and its key is a member's."""
        signed, certificate = self._issued.get(request.token_id, (None, b""))
        if not is_token_secret(request.secret) or signed != _hashed(request):
            return None
        members, wanted = self._admit.members(), (request.node, fingerprint(certificate))
        member = next((one for one in members if (one.name, one.fingerprint) == wanted), None)
        if member is None:
            return None
        authority = self._authority()
        return JoinReply(
            certificate_pem=certificate,
            authority_pem=authority.certificate_pem,
            authority_key_pem=authority.key_pem if member.role.may_administer else None,
            role=member.role.value,
            members=tuple(map(_wire, members)),
            log_moves=self._membership.moves,
            generation=self._membership.generation,
        )


def _hashed(request: JoinRequest) -> JoinRequest:
    return replace(request, secret=hash_secret(request.secret).hex(), running="")


def _checked(request: JoinRequest) -> Admit:
    """Return the request for the engine, without a fingerprint. Raises UsageError for a malformed field.

    JoinService has checked the name and the port. issue() checks the signing request.
    """
    if not is_token_id(request.token_id) or not is_token_secret(request.secret):
        raise UsageError("invalid join token; run 'synodctl token' on a member and copy the whole line")
    if request.role not in _ROLES:
        raise UsageError(f"'{request.role:.80}' is not a role; use voter, satellite or witness")
    if request.log not in (EMBEDDED, ETCD):
        raise UsageError(f"'{request.log:.80}' is not a value of Log=; use {EMBEDDED} or {ETCD}")
    if problem := joiner_problem(request.level):
        raise UsageError(problem)
    return Admit(
        token=request.token_id,
        secret_hash=hash_secret(request.secret),
        node=request.node,
        address=_address_list(request.address),
        port=request.port,
        fingerprint="",
        role=_ROLES[request.role],
        level=request.level,
        at_usec=wall_clock_usec(),
        running=tuple(map(UnitName, request.running.split())),
    )


def wall_clock_usec() -> int:
    """Return the time against which tokens expire, in microseconds since 1970.

    A timer on the leader would not do, because every election would extend it.
    """
    return int(time.time() * USEC_PER_SEC)


def _wire(member: Member) -> WireMember:
    return WireMember(
        name=member.name,
        address=member.address,
        port=member.port,
        role=member.role.value,
        certificate_fingerprint=member.fingerprint,
    )


def note_of_join(membership: Membership) -> str:
    """Return the note for a node that has just joined. Most clusters have none."""
    has_witness = any(member.role is RequestedRole.WITNESS for member in membership.members)
    if not has_witness or len(membership.members) == PAIR + 1:
        return ""
    return WITNESS_NOTE if len(membership.members) == PAIR else WITNESS_VOTE_NOTE


def own_name() -> NodeName:
    """Return the name with which this machine becomes a member. Raises UsageError if it is invalid."""
    name = host_name()
    if not is_node_name(name):
        raise UsageError(
            f"the host name '{name}' is not a valid node name; change it with: hostnamectl hostname NAME"
        )
    return NodeName(name)


def choose_address(option: str | None, setting: str, towards: str | None) -> str:
    """Return a new member's address from --address, Address= or own_address(). Raises UsageError."""
    if option and setting and _address_list(option) != setting:
        # The agent would change to Address= at once.
        raise UsageError(f"--address {option} differs from Address={setting} in synod.conf; omit either")
    return option or setting or own_address(towards)


def own_address(towards: str | None, remedy: str = "--address") -> str:
    """Return the source address for packets to a host, or for the default route if ``towards`` is None.

    Without a route, use the address of this machine's host name. Raises UsageError if there is no address
    other than a loopback address.
    """
    ipv4, ipv6 = _ANYWHERE
    address = _source_towards(towards or ipv4) or _address_of_host_name() or _source_towards(towards or ipv6)
    if not address or address.startswith("127.") or address == "::1":
        raise UsageError(f"cannot determine this node's address; specify it with {remedy}")
    return address


def _source_towards(host: str) -> str:
    """Return the source address for packets to a host; "" without a route, or if it is only link-local."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((host, 9))
            address = str(probe.getsockname()[0])
    except OSError:
        return ""
    return "" if address.startswith("fe80:") else address


def _address_of_host_name() -> str:
    """Return an address of the host name that this machine really has, or "". /etc/hosts may be stale."""
    try:
        found = socket.getaddrinfo(socket.gethostname(), None, type=socket.SOCK_STREAM)
    except OSError:
        return ""
    addresses = (str(one[4][0]) for one in found)
    # bind(2) cannot test this: it accepts any address with ip_nonlocal_bind, which load balancers often set.
    own = (one for one in addresses if _source_towards(one) == one)
    return next((one for one in own if not ipaddress.ip_address(one).is_loopback), "")
