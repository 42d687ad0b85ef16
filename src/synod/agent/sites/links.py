# SPDX-License-Identifier: LGPL-2.1-or-later
"""The links from this cluster's leader to the leaders of the other sites.

A leader without a link dials all nodes of the other site at once, and only that site's leader accepts. So a
new leader has its links after three round trips. Its higher term replaces the link of its predecessor, which
may be half open after a power loss. If both ends dial at once, they rank the connections alike and keep the
same one. Messages may be lost; the registry's safety does not depend on who leads (docs/safety.md).
"""

import asyncio
import itertools
import logging
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from synod.agent.sites.directory import Directory
from synod.agent.sites.wire import (
    MESSAGE_BYTES_MAX,
    OPEN_SEC,
    Endpoint,
    LinkReply,
    OpenLink,
    reason_of,
)
from synod.engine.protocol.events import SiteLinkLost, SiteReceived
from synod.loop.tasks import spawn
from synod.net.channel import FAILURES, Channel
from synod.net.frames import FrameDecoder

ROUND_SEC: Final = 0.5
"""The interval between heartbeats, and between attempts to open a missing link."""
SILENCE_SEC: Final = 3.0
"""A link ends after this time without data. TCP retransmits a lost segment twice in that time."""
_READ_BYTES: Final = 64 << 10

_logger = logging.getLogger(__name__)


class _Rank(NamedTuple):
    """Of two connections to a site, the one with the higher rank stays."""

    peer_term: int
    dialing_site: str
    serial: int


class _Link(NamedTuple):
    channel: Channel
    rank: _Rank
    reading: asyncio.Task[None]


class LinkPool:
    """At most one connection to each other site, while this node leads."""

    def __init__(self, directory: Directory, feed: Callable[[SiteReceived | SiteLinkLost], None]) -> None:
        self._directory = directory
        self._feed = feed
        self._site, self._term = "", 0
        self._serials = itertools.count()
        self._links: dict[str, _Link] = {}
        self._dials: dict[tuple[str, Endpoint], asyncio.Task[None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._logged: list[tuple[str, Endpoint]] = []
        """The endpoints whose failure the journal has reported since their site last had a link."""

    @property
    def connected(self) -> list[str]:
        """The sites that have a link, sorted."""
        return sorted(self._links)

    def update(self, site: str, term: int, changed: Iterable[str] = ()) -> None:
        """Set this site's name, and the term in which this node leads, or 0.

        ``changed`` is the result of Directory.update().
        """
        if (site, term) != (self._site, self._term):
            self._site, self._term = site, term
            while self._dials:
                self._dials.popitem()[1].cancel()
            for name in self.connected:
                self._close(name, "this node no longer speaks for its site")
        for name in changed:
            link = self._links.get(name)
            if link is not None and not self._directory.may_speak(name, link.channel.certificate):
                self._close(name, "the registry no longer lists the other end")
        self._round()

    def send(self, site: str, data: bytes) -> None:
        """Queue a message for a site's leader, or drop it if there is no link."""
        if site in self._links:
            self._links[site].channel.write(data)

    def accept(self, site: str, request: OpenLink, channel: Channel) -> bool:
        """Return whether an incoming connection has become the link to a site."""
        if not self._term or not self._attach(site, channel, _Rank(request.term, site, request.serial)):
            return False
        channel.send(LinkReply(term=self._term))
        return True

    def _round(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if not self._term:
            return
        self._timer = asyncio.get_running_loop().call_later(ROUND_SEC, self._round)
        self._dials = {key: task for key, task in self._dials.items() if not task.done()}
        for site in self._directory.sites:
            self.send(site, b"")
            self._dial_all(site)

    def _dial_all(self, site: str) -> None:
        for endpoint in () if site in self._links else self._directory.endpoints(site):
            if (site, endpoint) not in self._dials:
                self._dials[site, endpoint] = spawn(self._dial(site, endpoint))

    async def _dial(self, site: str, endpoint: Endpoint) -> None:
        request, channel = OpenLink(term=self._term, serial=next(self._serials)), None
        try:
            async with asyncio.timeout(OPEN_SEC):
                channel = await self._directory.connect(site, endpoint)
                channel.send(request)
                reply = await channel.receive(LinkReply)
        except FAILURES as error:
            self._log_failure(site, endpoint, reason_of(error))
        else:
            if reply.term and self._attach(site, channel, _Rank(reply.term, self._site, request.serial)):
                channel = None
            else:
                self._directory.refer(site, endpoint, reply.leader)
                self._dial_all(site)
        finally:
            if channel is not None:
                channel.close()

    def _log_failure(self, site: str, endpoint: Endpoint, reason: str) -> None:
        if site not in self._links and (site, endpoint) not in self._logged:
            self._logged.append((site, endpoint))
            _logger.info("No link to the site '%s' at %s yet, retrying: %s", site, endpoint.host, reason)

    def _attach(self, site: str, channel: Channel, rank: _Rank) -> bool:
        old = self._links.get(site)
        if (old is not None and rank < old.rank) or not self._directory.may_speak(site, channel.certificate):
            return False
        if old is None:
            _logger.info("Link to the site '%s' established.", site)
            self._logged = [key for key in self._logged if key[0] != site]
        self._close(site, "")
        self._links[site] = _Link(channel, rank, spawn(self._read(site, channel)))
        return True

    def _close(self, site: str, reason: str) -> None:
        if (link := self._links.pop(site, None)) is not None:
            link.reading.cancel()
            if site in self._directory.sites:
                link.channel.close()
            else:
                link.channel.writer.close()  # sends the queue, from which the site learns of its removal
            if reason:
                _logger.info("Link to the site '%s' ended: %s", site, reason)
            self._feed(SiteLinkLost(site=site))

    async def _read(self, site: str, channel: Channel) -> None:
        decoder = FrameDecoder(MESSAGE_BYTES_MAX)
        while True:
            try:
                async with asyncio.timeout(SILENCE_SEC):
                    data = await channel.reader.read(_READ_BYTES)
                if not data:
                    raise EOFError
                frames = decoder.feed(data)
            except FAILURES as error:
                self._close(site, reason_of(error))
                return
            for frame in frames:
                if frame.payload:
                    self._feed(SiteReceived(site=site, data=frame.payload))
