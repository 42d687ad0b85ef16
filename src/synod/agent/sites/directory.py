# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which nodes speak for another site, and connects to them.

A certificate of the site's authority is not enough: satellites have one, and a removed node may have kept
the authority's key. The registry must also list the node's key. But this site's copy of the registry may be
older than the other site's leader, and only a link can update it. So a listed node may *refer* to its
leader, which then counts as listed for a few seconds. No date of a certificate is checked.
"""

import contextlib
import ssl
import time
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from synod.agent.sites.wire import OPEN_SEC, Endpoint, open_channel, parse_endpoints
from synod.base.errors import PeerError
from synod.base.links import LINKS_MAX
from synod.model.sites.registry import Site
from synod.net.authority import fingerprints, verify_peer
from synod.net.channel import Channel
from synod.net.keys import TlsIdentity
from synod.net.tls import ALPN_SITE, client_context

DIALED_MAX: Final = 16
"""How many addresses of a site a node tries, voters first. Any node can refer the caller to its leader."""
REFERRAL_SEC: Final = 2 * OPEN_SEC
"""How long a referral is valid: enough to open a link."""


class Directory:
    """The other sites, as far as this cluster knows them."""

    def __init__(self, identity: TlsIdentity) -> None:
        self._identity = identity
        self.sites: dict[str, Site] = {}
        self._referrals: dict[str, tuple[list[Endpoint], float]] = {}
        """The endpoints of each site's leader, and the monotonic time until which they count."""
        self._contexts: dict[str, ssl.SSLContext] = {}

    def update(self, sites: Iterable[Site]) -> list[str]:
        """Replace the sites. Returns those that are gone or have another authority or other nodes."""
        old = self.sites
        self.sites = {one.name: Site(name=one.name, ca=one.ca, addresses=one.addresses) for one in sites}
        changed = [name for name, site in old.items() if self.sites.get(name) != site]
        for name in changed:
            self._referrals.pop(name, None)
            self._contexts.pop(name, None)
        return changed

    def listed(self, site: str) -> list[Endpoint]:
        """Return the endpoints that the registry has for a site."""
        return parse_endpoints(self.sites[site].addresses) if site in self.sites else []

    def _referred(self, site: str) -> list[Endpoint]:
        endpoints, until = self._referrals.get(site, ([], 0.0))
        return endpoints if time.monotonic() < until else []

    def endpoints(self, site: str) -> list[Endpoint]:
        """Return the endpoints at which to look for a site."""
        return list(dict.fromkeys([*self._referred(site), *self.listed(site)[:DIALED_MAX]]))

    def refer(self, site: str, referrer: Endpoint, leader: tuple[str, ...]) -> None:
        """Record which leader a node of a site follows."""
        if leader and referrer in self.listed(site):
            self._referrals[site] = parse_endpoints(leader[:LINKS_MAX]), time.monotonic() + REFERRAL_SEC

    def site_of(self, certificate: bytes) -> str:
        """Return the site whose authority has issued a certificate. Raises PeerError if there is none."""
        for site in self.sites.values():
            with contextlib.suppress(PeerError):
                verify_peer(certificate, site.ca)
                return site.name
        raise PeerError("the client has no certificate of another site")

    def may_speak(self, site: str, certificate: bytes) -> bool:
        """Return whether the node with this certificate speaks for a site."""
        keys = fingerprints(certificate)
        return any(one.fingerprint in keys for one in self.listed(site) + self._referred(site))

    async def connect(self, site: str, endpoint: Endpoint) -> Channel:
        """Connect to a node of a site, and authenticate it. Raises FAILURES, and has no timeout."""
        if site not in self.sites:
            raise PeerError("the site was removed")
        if site not in self._contexts:
            trusting = replace(self._identity, authority_pem=self.sites[site].ca)
            self._contexts[site] = client_context(trusting, ALPN_SITE)
        channel = await open_channel(endpoint.host, endpoint.port, self._contexts[site])
        if not channel.certificate or endpoint.fingerprint not in fingerprints(channel.certificate):
            channel.close()
            raise PeerError("another node answers at this address")
        return channel
