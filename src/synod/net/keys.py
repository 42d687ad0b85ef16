# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node's TLS files: its key and certificate, the authority's certificate, and on some nodes its key.

This module defines the file names in the caller's directory (/var/lib/synod/tls/). ``node.pem`` contains
both the key and the certificate, and is written last. So it exists only if the other files do, and a renewal
cannot leave a key with a certificate that does not match.

Every node that is neither a satellite nor a witness has the authority's key, even while it does not vote: it
can become a voter at any time, and the loss of one node must not prevent all joins. The key is sent in the
join reply, inside the authenticated channel. Such a node administers the cluster anyway (synod-security(7)).
"""

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from synod.base.errors import LostError, UnknownVersionError
from synod.base.ids import NodeName
from synod.net.authority import Authority, matches_key, verify_peer
from synod.net.files import read_file, write_file

_FILE_BYTES_MAX: Final = 64 << 10
_BLOCKS: Final = {b"PRIVATE KEY", b"CERTIFICATE"}
_PEM = re.compile(rb"-----BEGIN ([A-Z ]+)-----.+?-----END \1-----\n?", re.DOTALL)


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsIdentity:
    """The certificates and the key for one end of a stream, in PEM."""

    authority_pem: bytes
    """Certificate of the cluster's authority."""
    certificate_pem: bytes
    """Certificate of this node."""
    key_pem: bytes = field(repr=False)

    @property
    def node(self) -> NodeName:
        """The node's name from its certificate. Raises PeerError if the certificate is invalid."""
        return verify_peer(self.certificate_pem, self.authority_pem)


def save_identity(directory: Path, identity: TlsIdentity) -> None:
    """Store an identity durably; raise StorageError."""
    write_file(directory / "authority.pem", identity.authority_pem)
    write_file(directory / "node.pem", identity.key_pem.rstrip() + b"\n" + identity.certificate_pem)


def load_identity(directory: Path) -> TlsIdentity:
    """Return the identity stored in ``directory``.

    Raises NotConfiguredError when there is none, and StorageError when it is damaged.
    """
    path = directory / "node.pem"
    blocks = {match[1]: match[0] for match in _PEM.finditer(read_file(path, _FILE_BYTES_MAX))}
    authority_pem = read_file(directory / "authority.pem", _FILE_BYTES_MAX)
    if unknown := sorted(blocks.keys() - _BLOCKS):
        raise UnknownVersionError(path, f"it has a block '{unknown[0].decode()}'")
    if blocks.keys() != _BLOCKS:
        raise LostError(f"'{path}' does not hold one key and one certificate; restore it or join again")
    identity = TlsIdentity(
        authority_pem=authority_pem, certificate_pem=blocks[b"CERTIFICATE"], key_pem=blocks[b"PRIVATE KEY"]
    )
    if not matches_key(identity.certificate_pem, identity.key_pem):
        raise LostError(f"key and certificate in '{path}' do not match; restore it or join again")
    return identity


def save_authority_key(directory: Path, authority: Authority) -> None:
    """Store the authority's key durably, on a voter; raise StorageError."""
    write_file(directory / "authority.pem", authority.certificate_pem)
    write_file(directory / "authority.key", authority.key_pem)


def load_authority(directory: Path) -> Authority | None:
    """Return the authority if this node holds its key, else None; raise StorageError."""
    path = directory / "authority.key"
    if not path.exists():
        return None
    return Authority(
        key_pem=read_file(path, _FILE_BYTES_MAX),
        certificate_pem=read_file(directory / "authority.pem", _FILE_BYTES_MAX),
    )
