# SPDX-License-Identifier: LGPL-2.1-or-later
"""The cluster's certificate authority, which binds node names to keys.

This module defines the certificates, and checks whether a certificate proves a node's name. Membership is in
the replicated state, which lists nodes with the fingerprints of their keys (docs/safety.md, 4.6) and is
consulted at every handshake. Streams therefore ignore a certificate's dates: a removed node is refused
immediately anyway, and a clock that jumps, or a machine without a clock, must not cost the cluster its
quorum. A joining node cannot consult that list, and checks the dates of the member's certificate, which
agent/member/certificate.py keeps current. The authority's own dates are never checked: the token identifies
its key, and a trust anchor needs no more than a name and a key (RFC 5280, section 6.1.1).

The certificates follow RFC 5280, with P-256 and SHA-256, which every OpenSSL and every policy since 2012
accepts.
"""

import contextlib
import datetime
import hashlib
import ipaddress
import re
import secrets
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, TypeVar

from cryptography import x509
from cryptography.exceptions import InternalError, InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from synod.base.errors import PeerError, RefusedError, SynodError, UsageError
from synod.base.ids import NodeName, is_node_name

AUTHORITY_DAYS: Final = 20 * 365
"""Only for other programs that read the certificate; Synod ignores the authority's dates."""

NODE_DAYS: Final = 3 * 365

BACKDATED_DAYS: Final = 1
"""Certificates are backdated, for joining nodes whose clock is not synchronised yet."""

CLUSTER_NAME_LENGTH_MAX: Final = 40

_CLUSTER_NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_-]{0,38}[A-Za-z0-9])?")
_CLUSTER_ID = re.compile(r"[0-9a-f]{16}")
_HOST_NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9.-]{0,251}[A-Za-z0-9])?")
_CURVE: Final = ec.SECP256R1()
_PUSH_CONTEXT: Final = b"synod push 1\0"
"""Precedes a signed push, so that its signature is valid for nothing else that the authority signs."""
_FIRST_CERTIFICATE: Final = x509.ObjectIdentifier(
    "1.2.840.113556.1.8000.2554.33653.35059.33229.19552.38101.10068188.2469613"
)
"""The extension in which a renewed certificate has the node's first one, in DER.

The number is made from a UUID. It is not below 2.25, because Debian 12's library reads no parts of 128 bits.
"""
_UNREADABLE: Final = (
    ValueError,
    TypeError,
    KeyError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
    InternalError,
)
"""The exceptions that the library raises for malformed data. It parses most fields only on access."""

_ExtensionT = TypeVar("_ExtensionT", bound=x509.ExtensionType)


@dataclass(frozen=True, slots=True, kw_only=True)
class Authority:
    """The private key and the certificate of a cluster's authority, in PEM."""

    key_pem: bytes
    certificate_pem: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """The cluster that an authority belongs to. The id distinguishes clusters of the same name."""

    name: str
    id: str


def create_key() -> bytes:
    """Return a new private key, PEM (PKCS#8), for a node or an authority."""
    key = ec.generate_private_key(_CURVE)
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def create_authority(
    cluster_name: str, *, cluster_id: str = "", now: datetime.datetime | None = None
) -> Authority:
    """Return a new authority, by default with a new cluster id. Raise UsageError if the name is invalid."""
    if _CLUSTER_NAME.fullmatch(cluster_name) is None:
        raise UsageError(
            f"'{cluster_name}' is not a valid cluster name; "
            f"use up to {CLUSTER_NAME_LENGTH_MAX} letters and digits, with '-' or '_' between them"
        )
    key_pem = create_key()
    key = _private_key(key_pem)
    public = key.public_key()
    name = _name(f"{cluster_name}.{cluster_id or secrets.token_hex(8)}")
    builder = _builder(name, name, public, AUTHORITY_DAYS, now)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(_key_usage(is_authority=True), critical=True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)
    return Authority(key_pem=key_pem, certificate_pem=_pem(builder.sign(key, hashes.SHA256())))


def create_self_signed(key_pem: bytes) -> bytes:
    """Return a self-signed certificate in DER. Its name is random, because OpenSSL looks it up by name."""
    key, name = _private_key(key_pem), _name(secrets.token_hex(8))
    builder = _builder(name, name, key.public_key(), NODE_DAYS, None)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)


def create_request(node: NodeName, key_pem: bytes) -> bytes:
    """Return a certificate signing request, PEM, that proves possession of the key."""
    builder = x509.CertificateSigningRequestBuilder().subject_name(_name(node))
    request = builder.sign(_private_key(key_pem), hashes.SHA256())
    return request.public_bytes(serialization.Encoding.PEM)


def issue(
    authority: Authority,
    node: NodeName,
    request_pem: bytes,
    addresses: Sequence[str] = (),
    *,
    now: datetime.datetime | None = None,
) -> bytes:
    """Return a node's certificate, in PEM, for the key that signed ``request_pem``.

    Only the key is taken from the request; the caller determines the name and the addresses. Raises
    RefusedError if the request is damaged, is not signed by its key, is for another name or is not for a
    P-256 key, or if an address is neither an IP address nor a host name.
    """
    key = _requested_key(request_pem, node)
    return _sign(authority, node, key, [x509.DNSName(node), *map(_general_name, addresses)], now)


def renew(authority: Authority, certificate: bytes, now: datetime.datetime) -> bytes:
    """Return a certificate, in PEM, with the same names and key as a node's old one, and new dates.

    It contains the node's first certificate, for fingerprints(). The caller must have verified the old one.
    """
    old = load_certificate(certificate)
    names = list(_extension(old, x509.SubjectAlternativeName) or ())
    first = _first_certificate(old).public_bytes(serialization.Encoding.DER)
    extension = x509.UnrecognizedExtension(_FIRST_CERTIFICATE, first)
    return _sign(authority, NodeName(_common_name(old)), _public_key(old), names, now, extension)


def _first_certificate(certificate: x509.Certificate) -> x509.Certificate:
    """Return the certificate that renew() has put into this one, if it has the same key; else this one."""
    for extension in certificate.extensions:
        if extension.oid == _FIRST_CERTIFICATE:
            first = x509.load_der_x509_certificate(extension.value.value)
            if _public_key(first).public_numbers() == _public_key(certificate).public_numbers():
                return first
    return certificate


def _sign(
    authority: Authority,
    node: NodeName,
    key: ec.EllipticCurvePublicKey,
    names: Sequence[x509.GeneralName],
    now: datetime.datetime | None,
    *others: x509.ExtensionType,
) -> bytes:
    issuer = load_certificate(authority.certificate_pem)
    builder = _builder(_name(node), issuer.subject, key, NODE_DAYS, now)
    for extension, critical in (
        (x509.BasicConstraints(ca=False, path_length=None), True),
        (_key_usage(is_authority=False), True),
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]), False),
        (x509.SubjectAlternativeName(names), False),
        (x509.SubjectKeyIdentifier.from_public_key(key), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(_public_key(issuer)), False),
        *((other, False) for other in others),
    ):
        builder = builder.add_extension(extension, critical=critical)
    return _pem(builder.sign(_private_key(authority.key_pem), hashes.SHA256()))


def prove_issuer(authority: Authority, certificate: bytes) -> bytes:
    """Return the authority's signature that the node with this certificate has the authority's key.

    The signature covers the node's key, so it is of no use to a node that copies it.
    """
    return _private_key(authority.key_pem).sign(_issuer_claim(certificate), ec.ECDSA(hashes.SHA256()))


def verify_issuer(proof: bytes, certificate: bytes, authority_certificate: bytes) -> None:
    """Raise PeerError unless ``proof`` is from prove_issuer(), for this certificate and this authority."""
    key = _public_key(load_certificate(authority_certificate))
    try:
        key.verify(proof, _issuer_claim(certificate), ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        raise PeerError("its signature is not made with the authority's key") from None


def _issuer_claim(certificate: bytes) -> bytes:
    """Return the signed bytes. They are not DER, so no signature of a certificate is valid for them."""
    return b"synod issuer 1\0" + fingerprint(certificate).encode()


def sign_push(authority: Authority, push: bytes) -> bytes:
    """Return the authority's signature of an encoded push to another site."""
    return _private_key(authority.key_pem).sign(_PUSH_CONTEXT + push, ec.ECDSA(hashes.SHA256()))


def is_push_signed(push: bytes, signature: bytes, authority_certificate: bytes) -> bool:
    """Return whether a signature is from sign_push(). Raises PeerError if the certificate is invalid."""
    key = _public_key(load_certificate(authority_certificate))
    try:
        key.verify(signature, _PUSH_CONTEXT + push, ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        return False
    return True


def load_certificate(data: bytes) -> x509.Certificate:
    """Parse a certificate in PEM or DER. Raise PeerError if it is invalid."""
    with _reading(PeerError("the data is not a valid certificate")):
        if data.startswith(b"-----"):
            return x509.load_pem_x509_certificate(data)
        return x509.load_der_x509_certificate(data)


def single_pem(certificate: bytes) -> bytes:
    """Return only the first certificate in the data, in PEM, because OpenSSL would trust all of them."""
    return _pem(load_certificate(certificate))


def fingerprint(certificate: bytes) -> str:
    """Return the SHA-256 of the key in a certificate (PEM or DER), as 64 hexadecimal digits.

    The hash covers the SubjectPublicKeyInfo (RFC 7469, section 2.4), so a renewal does not change it. Raises
    PeerError if the certificate is invalid.
    """
    with _reading(PeerError("the certificate is damaged")):
        key = load_certificate(certificate).public_key()
        info = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(info).hexdigest()


def fingerprints(certificate: bytes) -> tuple[str, str]:
    """Return the two values by which the log may list the node with this certificate. Raises PeerError.

    The first is fingerprint(). The second is the SHA-256 of the node's whole first certificate, which the
    prerelease has recorded (model/prerelease.py). No node can convert that, because it lacks its peers'
    certificates. Both values prove the same key, and no certificate has the bytes of a key, so neither value
    can be passed off as the other.
    """
    with _reading(PeerError("the certificate is damaged")):
        first = _first_certificate(load_certificate(certificate))
    return fingerprint(certificate), first.fingerprint(hashes.SHA256()).hex()


def cluster_of(authority_certificate: bytes) -> Cluster:
    """Return the cluster of an authority. Raise PeerError if it is not a Synod authority."""
    with _reading(PeerError("the certificate is damaged")):
        name, _, cluster_id = _common_name(load_certificate(authority_certificate)).rpartition(".")
    if _CLUSTER_NAME.fullmatch(name) is None or _CLUSTER_ID.fullmatch(cluster_id) is None:
        raise PeerError("the certificate does not belong to a cluster's authority")
    return Cluster(name=name, id=cluster_id)


def verify_peer(
    certificate: bytes,
    authority_certificate: bytes,
    *,
    expected: NodeName | None = None,
    at: datetime.datetime | None = None,
) -> NodeName:
    """Verify a node's certificate, and return the node's name.

    Raises PeerError unless this authority issued it, to a node, for use as both client and server. If
    ``expected`` is given, the name must match. If ``at`` is given, the node's certificate must be valid at
    that time.
    """
    with _reading(PeerError("the certificate is damaged")):
        leaf, issuer = load_certificate(certificate), load_certificate(authority_certificate)
        _check_signature(leaf, issuer)
        _check_usage(leaf)
        name = _common_name(leaf)
    if not is_node_name(name):
        raise PeerError("the certificate does not name a node")
    if expected is not None and name != expected:
        raise PeerError(f"the certificate is for '{name}', expected '{expected}'")
    if at is not None:
        _check_dates(leaf, at)
    return NodeName(name)


def renewal_due(certificate: bytes, now: datetime.datetime) -> bool:
    """Return whether less than a third of a certificate's validity period is left, or it has not begun."""
    begin, end = validity(certificate)
    return not begin <= now <= end - (end - begin) / 3


def validity(certificate: bytes) -> tuple[datetime.datetime, datetime.datetime]:
    """Return the first and the last moment at which a certificate is valid, in UTC."""
    return _dates(load_certificate(certificate))


def matches_key(certificate: bytes, key_pem: bytes) -> bool:
    """Return whether a certificate belongs to a private key."""
    public = _public_key(load_certificate(certificate))
    return public.public_numbers() == _private_key(key_pem).public_key().public_numbers()


@contextlib.contextmanager
def _reading(error: SynodError) -> Iterator[None]:
    """Raise ``error`` in place of any exception that the library raises for malformed data."""
    try:
        yield
    except _UNREADABLE:
        raise error from None


def _check_signature(leaf: x509.Certificate, issuer: x509.Certificate) -> None:
    constraints = _extension(issuer, x509.BasicConstraints)
    if constraints is None or not constraints.ca or leaf.issuer != issuer.subject:
        raise PeerError("the certificate is not issued by the cluster's authority")
    algorithm = leaf.signature_hash_algorithm
    if not isinstance(algorithm, hashes.SHA256):
        raise PeerError("the certificate is not signed with SHA-256")
    try:
        _public_key(issuer).verify(leaf.signature, leaf.tbs_certificate_bytes, ec.ECDSA(algorithm))
    except InvalidSignature:
        raise PeerError("the certificate is not issued by the cluster's authority") from None


def _check_usage(leaf: x509.Certificate) -> None:
    constraints = _extension(leaf, x509.BasicConstraints)
    usage = _extension(leaf, x509.ExtendedKeyUsage)
    wanted = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
    if constraints is None or constraints.ca or usage is None or not all(oid in usage for oid in wanted):
        raise PeerError("the certificate is not a node certificate")


def _check_dates(certificate: x509.Certificate, at: datetime.datetime) -> None:
    begin, end = _dates(certificate)
    if not begin <= at.astimezone(datetime.UTC) <= end:
        raise PeerError(
            f"the certificate is valid from {begin:%Y-%m-%d} to {end:%Y-%m-%d}, but the local date is "
            f"{at:%Y-%m-%d}"
        )


def _dates(certificate: x509.Certificate) -> tuple[datetime.datetime, datetime.datetime]:
    begin = getattr(certificate, "not_valid_before_utc", None)
    end = getattr(certificate, "not_valid_after_utc", None)
    if isinstance(begin, datetime.datetime) and isinstance(end, datetime.datetime):
        return begin, end
    # Debian 12's version of the library has only naive times, which are UTC by RFC 5280.
    utc = datetime.UTC
    return certificate.not_valid_before.replace(tzinfo=utc), certificate.not_valid_after.replace(tzinfo=utc)


def _extension(certificate: x509.Certificate, kind: type[_ExtensionT]) -> _ExtensionT | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _requested_key(request_pem: bytes, node: NodeName) -> ec.EllipticCurvePublicKey:
    with _reading(RefusedError(f"the certificate request of '{node}' cannot be read")):
        request = x509.load_pem_x509_csr(request_pem)
        key, subject = request.public_key(), request.subject
        is_signed = request.is_signature_valid
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise RefusedError(f"the certificate request of '{node}' is not for a P-256 key")
    if not is_signed or subject != _name(node):
        raise RefusedError(f"the certificate request of '{node}' does not prove its name and key")
    return key


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    days: int,
    now: datetime.datetime | None,
) -> x509.CertificateBuilder:
    begin = (now or datetime.datetime.now(datetime.UTC)) - datetime.timedelta(days=BACKDATED_DAYS)
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer).public_key(key)
    builder = builder.serial_number(x509.random_serial_number())
    return builder.not_valid_before(begin).not_valid_after(begin + datetime.timedelta(days=days))


def _key_usage(*, is_authority: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not is_authority,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _general_name(address: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(address))
    except ValueError:
        pass
    if _HOST_NAME.fullmatch(address) is None:
        raise RefusedError(f"'{address:.60}' is neither an IP address nor a host name") from None
    return x509.DNSName(address)


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _common_name(certificate: x509.Certificate) -> str:
    attributes = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    if len(attributes) != 1:
        raise PeerError("the certificate does not have exactly one common name")
    return str(attributes[0].value)


def _public_key(certificate: x509.Certificate) -> ec.EllipticCurvePublicKey:
    key = certificate.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey):
        raise PeerError("the certificate is not for an elliptic curve key")
    return key


def _private_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    with _reading(RefusedError("the private key cannot be read")):
        key = serialization.load_pem_private_key(pem, password=None)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise RefusedError("the private key is not a P-256 key")
    return key


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)
