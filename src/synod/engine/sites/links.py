# SPDX-License-Identifier: LGPL-2.1-or-later
"""The messages between the leaders of sites: Raft's, and heartbeats that say which tickets a site can take.

No renewal, expiry or release relies on heartbeats for its safety. They prevent pointless moves, and supply
the facts for the checks of manual tickets and of ``ticket create`` (docs/safety.md, 10.6 to 10.8).

While nothing arrives directly from a site, its messages also go through every other site. Otherwise a holder
would lose its tickets when only its link to the registry's leader fails.
"""

from dataclasses import dataclass
from functools import cache
from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import SendToSite
from synod.log.protocol.codec import MESSAGE_BYTES_MAX, decode_message, encode_message
from synod.log.protocol.messages import Message
from synod.model.commands import TicketOutage
from synod.model.sites.registry import site_of

HEARTBEAT_USEC: Final = 500 * USEC_PER_MSEC
"""The interval of heartbeats. It is also the resolution of the leader's timeouts."""
RELAY_USEC: Final = 800 * USEC_PER_MSEC
"""The silence of a link after which messages are relayed: one missed heartbeat, less than an election."""
SILENCE_USEC: Final = 3 * USEC_PER_SEC
"""The silence after which a site is unreachable: longer than an election within its cluster."""
OWNER_SHIFT: Final = 32
"""The counters of an owner begin at its number, shifted by this many bits, so they grow across owners."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Eligibility:
    """Why a site cannot take a ticket now. ``obstacle`` is empty if it can."""

    ticket: str
    obstacle: str
    absent_node: str = ""
    """A node that is not online, and for which a release of the ticket would wait."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteReport:
    """What a site says about itself, as of a revision of the registry."""

    revision: int = 0
    tickets: tuple[Eligibility, ...] = ()
    local_tickets: tuple[str, ...] = ()
    """The local tickets of that cluster that are granted, or whose units may run."""
    has_forced: bool = False
    """Whether it has a forced tenure that the registry lacks."""
    overdue: tuple[TicketOutage, ...] = ()
    unrequested: tuple[str, ...] = ()
    """Of the units of its tickets: those that are down past their time to start, and those never started."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Heartbeat:
    """A site's report. ``echo`` is the last ``serial`` that the sender has received from the receiver."""

    serial: int
    echo: int
    wants_reply: bool
    report: SiteReport


@dataclass(frozen=True, slots=True, kw_only=True)
class Envelope:
    """A heartbeat or an encoded Raft message, between two members of the registry with this id."""

    registry: str
    source: NodeName
    target: NodeName
    body: Heartbeat | bytes


@cache  # a cluster that is no site never compiles it
def _codec() -> Codec:
    return Codec({1: Envelope}, max_bytes=MESSAGE_BYTES_MAX)


def encode_envelope(envelope: Envelope) -> bytes:
    """Encode a message for another site."""
    return _codec().encode(envelope)


def decode_envelope(data: bytes) -> Envelope:
    """Decode a message from another site. Raises MalformedError."""
    envelope = _codec().decode(data)
    assert isinstance(envelope, Envelope)
    return envelope


class Links:
    """Sends, receives and relays messages, and keeps the last heartbeat of each site."""

    def __init__(self, view: NodeView) -> None:
        table = view.state.sites
        self._view = view
        self._registry_id, self._me, self._name = table.registry.id, table.member, table.name
        self._serial = table.owner << OWNER_SHIFT
        self._report = SiteReport()
        self._started = view.now
        self._direct: dict[str, Usec] = {}
        """When the last message arrived on the link of each site."""
        self._heard: dict[NodeName, tuple[Usec, Heartbeat]] = {}
        self.deadline = view.now

    @property
    def is_new(self) -> bool:
        """Whether this leader has listened too briefly to call a site unreachable."""
        return self._view.now - self._started < SILENCE_USEC

    @property
    def is_informed(self) -> bool:
        """Whether every site that may hold tickets answers, and knows no more than this site."""
        sites, revision = self._view.state.sites.registry.sites, self._report.revision
        reports = [self.report(site.name) for site in sites if not site.is_arbitrator]
        return all(one is not None and one.revision <= revision and not one.has_forced for one in reports)

    def report(self, name: str, probe: int = 0) -> SiteReport | None:
        """Return a site's report. None if it is unreachable, or has not answered the given probe()."""
        if name == self._name:
            return self._report
        site = self._view.state.sites.registry.site(name)
        if site is None or site.member not in self._heard:
            return None
        at, heartbeat = self._heard[site.member]
        return heartbeat.report if self._view.now < at + SILENCE_USEC and heartbeat.echo >= probe else None

    def obstacle(self, name: str, ticket: str, probe: int = 0) -> str:
        """Return why a site cannot take a ticket, by its report(); "" if it can."""
        report = self.report(name, probe)
        if report is None:
            return "it cannot be reached"
        known = (one.obstacle for one in report.tickets if one.ticket == ticket)
        return next(known, "it does not know the ticket yet")

    def announce(self, report: SiteReport) -> None:
        """Send heartbeats if they are due, or if this site's report has changed."""
        if report != self._report or self.deadline <= self._view.now:
            self._report = report
            self._broadcast(wants_reply=False)

    def probe(self) -> int:
        """Ask all sites for a heartbeat, and return the number by which report() recognizes the replies."""
        first = self._serial + 1
        self._broadcast(wants_reply=True)
        return first

    def send(self, member: NodeName, message: Message) -> None:
        """Send a Raft message. It may be lost, or arrive several times."""
        self._send(member, encode_message(message))

    def lost(self, site: str) -> None:
        """Relay the messages for a site, until its link delivers a message again."""
        self._direct.pop(site, None)

    def receive(self, site: str, data: bytes) -> tuple[NodeName, Message] | None:
        """Handle bytes from a site's link. Returns a Raft message for this member, and its sender."""
        try:
            envelope = decode_envelope(data)
            body = decode_message(envelope.body) if isinstance(envelope.body, bytes) else envelope.body
        except MalformedError:
            return None  # as with peers, it may be a message of a newer version
        if envelope.registry != self._registry_id:
            return None
        self._direct[site] = self._view.now
        if envelope.target != self._me:
            if site_of(envelope.source) == site and site_of(envelope.target) in self._direct:
                self._view.outbox.put(SendToSite(site=site_of(envelope.target), data=data))
        elif not isinstance(body, Heartbeat):
            return envelope.source, body
        elif envelope.source in self._others and body.serial > self._last_serial(envelope.source):
            self._heard[envelope.source] = (self._view.now, body)
            if body.wants_reply:
                self._send_heartbeat(envelope.source, wants_reply=False)
        return None

    @property
    def _others(self) -> list[NodeName]:
        return [site.member for site in self._view.state.sites.registry.sites if site.name != self._name]

    def _last_serial(self, member: NodeName) -> int:
        return self._heard[member][1].serial if member in self._heard else 0

    def _broadcast(self, *, wants_reply: bool) -> None:
        self.deadline = Usec(self._view.now + HEARTBEAT_USEC)
        for member in self._others:
            self._send_heartbeat(member, wants_reply=wants_reply)

    def _send_heartbeat(self, member: NodeName, *, wants_reply: bool) -> None:
        self._serial += 1
        serial, echo = self._serial, self._last_serial(member)
        self._send(member, Heartbeat(serial=serial, echo=echo, wants_reply=wants_reply, report=self._report))

    def _send(self, member: NodeName, body: Heartbeat | bytes) -> None:
        envelope = Envelope(registry=self._registry_id, source=self._me, target=member, body=body)
        data, target = encode_envelope(envelope), site_of(member)
        working = [site for site, at in self._direct.items() if self._view.now < at + RELAY_USEC]
        for site in [target] if target in working else [target, *working]:
            self._view.outbox.put(SendToSite(site=site, data=data))
