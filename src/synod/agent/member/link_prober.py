# SPDX-License-Identifier: LGPL-2.1-or-later
"""Probes the links to a few peers, and publishes the faults as a gossip fact.

A node probes the peers to which it wants a stream, so a parent only replies to its children. It also probes
a limited number of *failed peers* until all links to them work: their stream has failed, or their own probes
get no reply. So a fault stays visible after a child has moved to another parent.

Probes are datagrams, because streams send no large packets. The faults are gossiped, because they matter
most without a quorum.
"""

import logging
import secrets
from collections.abc import Callable
from typing import Final

from synod.agent.local.clock import CoalescedTimer
from synod.agent.member.streams import Streams
from synod.base.ids import NodeName
from synod.base.links import LINKS_FACT, Finding, LinkState, format_findings, most_specific
from synod.loop.tasks import spawn
from synod.net.datagram import DatagramEndpoint
from synod.net.links.probes import ProbedLink, decode_probe, encode_probe
from synod.net.sockets import datagram_bytes_max, measure_segment

ROUND_SEC: Final = 5.0
"""The length of a round while nothing changes. A round costs two packets for each link to a peer."""
QUICK_ROUND_SEC: Final = 1.0
"""The length of a round while the state of a link is in doubt."""
FAILED_PEERS_MAX: Final = 8
"""More than the possible parents, and few enough that the cost does not grow with the cluster."""

_logger = logging.getLogger(__name__)


class LinkProber:
    """Sends and answers this node's probes."""

    def __init__(
        self,
        streams: Streams,
        endpoint: DatagramEndpoint,
        is_alive: Callable[[NodeName], bool],
        publish: Callable[[str, str], None],
    ) -> None:
        """``is_alive`` returns whether other nodes reach a peer. ``publish`` gets a fact and its value."""
        self._streams, self._pool = streams, streams.pool
        self._endpoint = endpoint
        self._is_alive = is_alive
        self._publish = publish
        self._links: dict[NodeName, list[ProbedLink]] = {}
        self._failed: dict[NodeName, None] = {}
        self._timers: Final = CoalescedTimer(QUICK_ROUND_SEC), CoalescedTimer(ROUND_SEC)
        self.timer = self._timers[0]
        endpoint.receive_probe = self._receive
        streams.on_failure = self._note_failure

    async def run(self) -> None:
        """Work until cancelled."""
        while True:
            await self.timer.take()
            for peer in self._links:
                self._end_round(peer)
            self._choose_peers()
            for peer in self._links:
                self._begin_round(peer)
            self.timer = self._timers[all(one.is_settled for links in self._links.values() for one in links)]
            self._publish(LINKS_FACT, format_findings([*self._own_links(), *self._faults()]))

    def _receive(self, peer: NodeName, payload: bytes) -> None:
        if (probe := decode_probe(payload)) is None:
            return
        if probe.link < len(links := self._links.get(peer, [])):
            links[probe.link].receive(probe)
        if not probe.is_reply:
            reply = encode_probe(probe._replace(is_reply=True))
            self._endpoint.send_probe(peer, probe.link, reply, probe.size)
            if not probe.size and not links:
                self._note_failure(peer)

    def _note_failure(self, peer: NodeName) -> None:
        if peer not in self._failed and len(self._failed) >= FAILED_PEERS_MAX:
            off = [name for name in self._failed if self._are_all(name, LinkState.UNKNOWN)]
            if not off:
                return
            del self._failed[off[0]]
        self._failed[peer] = None
        for link in self._links.get(peer, ()):
            link.restart()

    def _are_all(self, peer: NodeName, state: LinkState) -> bool:
        links = self._links.get(peer)
        return links is not None and all(one.is_settled and one.state is state for one in links)

    def _choose_peers(self) -> None:
        self._failed = {peer: None for peer in self._failed if not self._are_all(peer, LinkState.UP)}
        peers = [*self._pool.wanted, *self._failed]
        if any(fault.peer in self._streams.wanted.parents for fault in self._faults()):
            # A second node shows whether the link fails at this child or at its parent.
            others = self._streams.wanted.candidates
            peers += [name for name in others if name not in self._pool.wanted and self._is_alive(name)][:1]
        old, self._links = self._links, {}
        for peer in peers:
            count, kept = len(self._pool.hosts_of(peer)), old.get(peer, [])
            self._links[peer] = kept if len(kept) == count else [ProbedLink(link) for link in range(count)]

    def _begin_round(self, peer: NodeName) -> None:
        for number, host in enumerate(self._pool.hosts_of(peer)):
            link = self._links[peer][number]
            if self._pool.connection(peer, number) is not None or peer in self._pool.wanted:
                link.route_bytes = datagram_bytes_max(host)
            if link.drops_large_probes:
                spawn(_measure(link, host, self._pool.port_of(peer)))
            for probe in link.begin_round(secrets.randbits(64)):
                self._endpoint.send_probe(peer, number, encode_probe(probe), probe.size)

    def _end_round(self, peer: NodeName) -> None:
        has_stream, is_wanted = self._pool.kind_of(peer) is not None, peer in self._pool.wanted
        for number, link in enumerate(self._links[peer]):
            before, is_connected = link.state, self._pool.connection(peer, number) is not None
            link.end_round(
                is_connected=is_connected,
                does_tcp_fail=not is_connected and (has_stream or self._pool.is_unreachable(peer, number)),
                # If TCP is not tried and UDP has never worked, a firewall may block only UDP.
                is_peer_alive=has_stream or ((is_wanted or link.has_worked) and self._is_alive(peer)),
            )
            if link.state is not before and link.state.is_fault:
                _logger.warning("Link %d to '%s' has failed (%s).", number, peer, link.state)
            elif link.state is LinkState.UP and before.is_fault:
                _logger.info("Link %d to '%s' is up again.", number, peer)

    def _faults(self) -> list[Finding]:
        return [
            Finding(peer, number, link.state)
            for peer in sorted(self._links)
            for number, link in enumerate(self._links[peer])
            if link.state.is_fault
        ]

    def _own_links(self) -> list[Finding]:
        """Return a finding for each of this node's links that works with no peer."""
        findings = []
        for number in range(self._pool.link_count if any(self._links.values()) else 0):
            states = [links[number].state for links in self._links.values() if number < len(links)]
            state = most_specific(states) if states else LinkState.UNUSED
            if LinkState.UP not in states and state is not LinkState.UNKNOWN:
                findings.append(Finding(self._pool.node, number, state))
        return findings


async def _measure(link: ProbedLink, host: str, port: int) -> None:
    """Limit the probes to the size of TCP's segments. A router may lower that, to avoid large packets."""
    link.segment_bytes = await measure_segment(host, port, QUICK_ROUND_SEC) or link.segment_bytes
