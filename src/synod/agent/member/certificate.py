# SPDX-License-Identifier: LGPL-2.1-or-later
"""Renews this node's certificate, and those of the members that lack the authority's key.

The log lists each member with the fingerprint of its *key*, and a renewed certificate is for the same key.
So a renewal needs no entry and no quorum, and ends no stream. Its only durable step is the atomic
replacement of node.pem, and every member accepts both certificates, whatever their dates. A node that was
off until after the expiry therefore connects as usual, and renews then (docs/safety.md, 7.9).

A node with the authority's key signs its own certificate. Any other node sends its certificate to one peer
after the other, until a peer that has the key returns it with new dates. A child may have
a parent without the key, such as a witness. That parent forwards the request and the reply. It need not be
trusted, because a certificate is public, and of no use without the node's key.
"""

import asyncio
import datetime
import logging
import secrets
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from synod.agent.member.streams import (
    CERTIFICATE_KIND,
    FORWARDED_CERTIFICATE_KIND,
    FORWARDED_RENEWAL_KIND,
    RENEWAL_KIND,
    Streams,
)
from synod.base.errors import PeerError, SynodError
from synod.base.ids import NodeName
from synod.net.authority import (
    fingerprint,
    fingerprints,
    renew,
    renewal_due,
    single_pem,
    validity,
    verify_peer,
)
from synod.net.keys import TlsIdentity, load_authority, save_identity

CHECK_SEC: Final = 5.0
"""The interval between checks and between attempts; short, because the clock may be corrected any time."""

_logger = logging.getLogger(__name__)


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


class CertificateRenewal:
    """Owns this node's certificate while the agent runs."""

    def __init__(
        self,
        directory: Path,
        identity: TlsIdentity,
        streams: Streams,
        now: Callable[[], datetime.datetime] = _now,
    ) -> None:
        """Begin to serve the requests of peers. ``directory`` has the files of ``identity``."""
        self._directory = directory
        self._identity = identity
        self._streams = streams
        self._now = now
        self._attempts = 0
        self._problem = ""
        """Why the last attempt failed; empty if no renewal is due."""
        self._received: bytes | None = None
        """A valid new certificate from a peer that is not saved yet."""
        streams.receive_frames(RENEWAL_KIND, self._serve)
        streams.receive_frames(CERTIFICATE_KIND, self._receive)
        streams.receive_frames(FORWARDED_RENEWAL_KIND, partial(self._serve, is_forwarded=True))
        streams.receive_frames(FORWARDED_CERTIFICATE_KIND, self._forward_reply)

    @property
    def expiry(self) -> datetime.datetime:
        """The end of the current certificate's validity."""
        return validity(self._identity.certificate_pem)[1]

    @property
    def warning(self) -> str:
        """The reason why a renewal is overdue, for ``synodctl status``; empty if it is not."""
        if not self._problem:
            return ""
        begin, end = validity(self._identity.certificate_pem)
        dates = f"valid from {begin:%Y-%m-%d} to {end:%Y-%m-%d}"
        return f"this node's certificate, {dates}, could not be renewed yet: {self._problem}"

    async def run(self) -> None:
        """Check the certificate periodically, until cancelled."""
        while True:
            await self.check()
            await asyncio.sleep(CHECK_SEC)

    async def check(self) -> None:
        """Take the next step of a renewal, if one is due. A failure is logged once, and tried again."""
        problem = ""
        try:
            if renewal_due(self._identity.certificate_pem, self._now()):
                await self._attempt()
        except SynodError as error:
            problem = str(error)
        is_new, self._problem = problem != self._problem, problem
        if problem and is_new:
            _logger.warning("Retrying, because %s", self.warning)

    async def _attempt(self) -> None:
        certificate, self._received = self._received, None
        if (authority := load_authority(self._directory)) is not None:
            certificate = renew(authority, self._identity.certificate_pem, self._now())
        if certificate is None:
            self._ask()
            return
        identity = replace(self._identity, certificate_pem=certificate)
        await asyncio.to_thread(save_identity, self._directory, identity)  # the disk may be slow
        self._identity, self._attempts = identity, 0
        self._streams.replace_identity(identity)
        _logger.info("Renewed this node's certificate; it is valid until %s.", f"{self.expiry:%Y-%m-%d}")

    def _issuers(self) -> tuple[NodeName, ...]:
        """List the connected members whose role comes with the authority's key."""
        members = map(self._streams.member, self._streams.connected)
        return tuple(member.name for member in members if member is not None and member.role.may_administer)

    def _ask(self) -> None:
        """Ask the next peer. Raises PeerError once every peer has been asked in vain."""
        issuers = self._issuers() or self._streams.connected
        self._attempts += 1
        if issuers:
            peer = issuers[self._attempts % len(issuers)]
            self._streams.send_frame(peer, RENEWAL_KIND, self._identity.certificate_pem)
        if self._attempts > len(issuers) + 1:  # the first attempt precedes the streams
            raise PeerError(
                "no node with the authority's key has issued a certificate that is valid now; check that "
                "such a node is online, and that the clocks agree"
            )

    def _serve(self, peer: NodeName, certificate: bytes, *, is_forwarded: bool = False) -> None:
        """Renew a certificate that has the name and the key of a member, or forward the request once."""
        try:
            expected = None if is_forwarded else peer
            node = verify_peer(certificate, self._identity.authority_pem, expected=expected)
            if not self._streams.is_member(node, fingerprints(certificate)):
                return
            if (authority := load_authority(self._directory)) is not None:
                kind = FORWARDED_CERTIFICATE_KIND if is_forwarded else CERTIFICATE_KIND
                self._streams.send_frame(peer, kind, renew(authority, certificate, self._now()))
            elif not is_forwarded and (issuers := self._issuers()):
                issuer = secrets.choice(issuers)  # a repeated request may then reach another issuer
                self._streams.send_frame(issuer, FORWARDED_RENEWAL_KIND, single_pem(certificate))
        except SynodError as error:
            _logger.debug("Not renewing a certificate for '%s': %s", peer, error)  # its node warns

    def _forward_reply(self, peer: NodeName, certificate: bytes) -> None:
        try:
            node = verify_peer(certificate, self._identity.authority_pem)
            self._streams.send_frame(node, CERTIFICATE_KIND, single_pem(certificate))
        except PeerError as error:
            _logger.debug("Ignoring a certificate from '%s': %s", peer, error)

    def _receive(self, peer: NodeName, certificate: bytes) -> None:
        """Keep a certificate if it is from the authority, for this node's name and key, and not yet due."""
        own = self._identity
        try:
            verify_peer(certificate, own.authority_pem, expected=own.node)
            is_own = fingerprint(certificate) == fingerprint(own.certificate_pem)
            if is_own and self._attempts and not renewal_due(certificate, self._now()):
                self._received = single_pem(certificate)
        except PeerError as error:
            _logger.debug("Ignoring a certificate from '%s': %s", peer, error)
