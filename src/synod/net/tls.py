# SPDX-License-Identifier: LGPL-2.1-or-later
"""The TLS 1.3 contexts. Both ends authenticate with a node certificate, except for a joining node.

Five protocols share a port, and ALPN (RFC 7301) selects between them: ``synod/1`` between members,
``synod-inquiry/1`` between nodes that have no stream (agent/member/inquiry.py),
``synod-call/1`` for the history and the journal of a member (agent/member/calls.py),
``synod-site/1`` between the nodes of different clusters (agent/sites/), and
``synod-join/1`` for a node that has no certificate yet. Python's ssl cannot require a certificate for only
some of them. So the server makes the certificate optional, and OpenSSL verifies any certificate that is
presented. ``peer_of`` then refuses a member's stream without a certificate before any data is read. The
caller checks membership.
"""

import contextlib
import os
import ssl
from collections.abc import Iterable
from typing import Final

from synod.base.errors import PeerError
from synod.base.ids import NodeName
from synod.early.system_calls import memfd_create
from synod.net.authority import fingerprints, single_pem, verify_peer
from synod.net.keys import TlsIdentity

ALPN_PEER: Final = "synod/1"
ALPN_JOIN: Final = "synod-join/1"
ALPN_INQUIRY: Final = "synod-inquiry/1"
ALPN_CALL: Final = "synod-call/1"
ALPN_SITE: Final = "synod-site/1"

SERVER_NAME: Final = "synod"
"""The server name (RFC 6066). It is sent unencrypted, so it does not reveal the node's name."""

_NO_CHECK_TIME: Final = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME, for which Python has no name. authority.py has the reason."""


def server_context(identity: TlsIdentity, foreign: Iterable[bytes] = ()) -> ssl.SSLContext:
    """Return the server's context. Raise PeerError if the key and the certificates do not match.

    ``foreign`` has the authorities of other sites. Their nodes pass the handshake, but not ``peer_of`` with
    this cluster's authority. An invalid one is ignored.
    """
    context = _context(ssl.PROTOCOL_TLS_SERVER, identity)
    for authority in foreign:
        with contextlib.suppress(ssl.SSLError, PeerError):
            context.load_verify_locations(cadata=single_pem(authority).decode())
    context.verify_mode = ssl.CERT_OPTIONAL
    # A session ticket would let a removed node back in without presenting its certificate. Its two records
    # could also arrive at a peer that has already closed the connection.
    context.num_tickets = 0
    context.set_alpn_protocols([ALPN_PEER, ALPN_JOIN, ALPN_INQUIRY, ALPN_CALL, ALPN_SITE])
    return context


def client_context(identity: TlsIdentity, protocol: str = ALPN_PEER) -> ssl.SSLContext:
    """Return the context for connecting to another member. Raise PeerError as server_context does."""
    context = _context(ssl.PROTOCOL_TLS_CLIENT, identity)
    context.set_alpn_protocols([protocol])
    return context


def joining_context(protocol: str = ALPN_JOIN) -> ssl.SSLContext:
    """Return the context of a node without certificate.

    It verifies nothing: the caller must check the server's certificate against the token's fingerprint
    before sending anything.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols([protocol])
    return context


def pinned_context(protocol: int, key_pem: bytes, own: bytes, trusted: Iterable[bytes]) -> ssl.SSLContext:
    """Return a context of a group daemon, for ssl.PROTOCOL_TLS_SERVER or ssl.PROTOCOL_TLS_CLIENT.

    The certificates are self-signed, in DER. An invalid one among ``trusted`` is ignored. The caller must
    identify a peer by the bytes of its certificate.
    """
    pem = single_pem(own)
    context = _context(protocol, TlsIdentity(authority_pem=pem, certificate_pem=pem, key_pem=key_pem))
    for certificate in trusted:
        with contextlib.suppress(ssl.SSLError, ValueError):
            context.load_verify_locations(cadata=certificate)
    return context


def peer_of(certificate: bytes | None, authority_pem: bytes) -> tuple[NodeName, tuple[str, ...]]:
    """Return the name and the fingerprints() of a handshake's certificate (DER). Raises PeerError."""
    if not certificate:
        raise PeerError("the peer presented no certificate")
    return verify_peer(certificate, authority_pem), fingerprints(certificate)


def _context(protocol: int, identity: TlsIdentity) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # peer_of gets the node's name from the certificate instead
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= _NO_CHECK_TIME
    try:
        context.load_verify_locations(cadata=single_pem(identity.authority_pem).decode())
        _load_chain(context, identity)
    except (ssl.SSLError, ValueError) as error:
        raise PeerError(f"this node's key and certificates do not match: {error}") from None
    return context


def _load_chain(context: ssl.SSLContext, identity: TlsIdentity) -> None:
    """Load the key through a memfd, because Python accepts only paths and keys do not belong in /tmp."""
    descriptor = memfd_create("synod-identity")
    try:
        with open(descriptor, "wb", closefd=False) as file:
            file.write(identity.key_pem.rstrip() + b"\n" + identity.certificate_pem)
        context.load_cert_chain(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)
