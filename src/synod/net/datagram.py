# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sends and receives sealed packets between members, over a single UDP socket.

This module does not interpret payloads, and never blocks or queues. A packet that the kernel does not accept
immediately is dropped, as the network may drop any packet. Incoming packets wait in the socket's buffer
until they are read.

A packet is sent on every link to its receiver, whose replay protection drops all but the first copy. A probe
(links/probes.py) is sent on a single link. It has a prefix and padding outside the sealed packet.
"""

import asyncio
import socket
import struct
from collections import Counter
from collections.abc import Callable, Mapping
from functools import lru_cache
from ipaddress import ip_address
from typing import Final

from synod.base.ids import NodeName
from synod.net.sealed import PACKET_BYTES_MAX, Opened, Opener, Rejection, Sealer
from synod.net.sockets import bind_datagrams
from synod.net.streams import PeerAddress

READS_MAX: Final = 64
"""The most packets read in an iteration of the loop, so that a flood does not starve other work."""

_DRAINS_MAX: Final = 4 * READS_MAX
"""The most packets read by drain(): more than a socket buffer of the usual size holds."""

_PROBE_MARK: Final = b"\xffP"
"""No sealed packet begins with this."""
_PROBE_PREFIX: Final = struct.Struct(">2s B")
"""The mark, and the length of the sealed packet."""


class DatagramEndpoint:
    """A node's UDP endpoint. ``receive`` gets the sender and payload of each authenticated packet."""

    def __init__(self, sealer: Sealer, opener: Opener, receive: Callable[[NodeName, bytes], None]) -> None:
        """Prepare the endpoint, without I/O. The caller may change the keys and senders later."""
        self.rejected: Counter[Rejection] = Counter()
        """The number of rejected packets, by reason. Any host on the network can cause these."""
        self.dropped = 0
        """The number of packets that could not be sent immediately, or had no usable address."""
        self._sealer = sealer
        self._opener = opener
        self._receive = receive
        self.receive_probe: Callable[[NodeName, bytes], None] = lambda _peer, _payload: None
        self.link_count = 1
        """The number of this node's addresses."""
        self._addresses: dict[NodeName, PeerAddress] = {}
        self._socket: socket.socket | None = None

    @property
    def port(self) -> int:
        """The port in use. Valid only after start()."""
        assert self._socket is not None
        return int(self._socket.getsockname()[1])

    def start(self, address: str, port: int, bound: socket.socket | None = None) -> None:
        """Receive, on ``bound`` if it is given; "" means all addresses. Raise SynodError on failure."""
        self._socket = endpoint = bound or bind_datagrams(address, port)
        endpoint.setblocking(False)
        asyncio.get_running_loop().add_reader(endpoint, self._read, READS_MAX)

    def stop(self) -> None:
        """Close the socket, if it is open."""
        if self._socket is not None:
            asyncio.get_running_loop().remove_reader(self._socket)
            self._socket.close()
            self._socket = None

    def set_peers(self, peers: Mapping[NodeName, PeerAddress]) -> None:
        """Exchange packets with exactly these nodes from now on. Their hosts must be IP addresses."""
        self._addresses = dict(peers)
        self._opener.set_senders(peers)

    def send(self, peer: NodeName, payload: bytes) -> bool:
        """Send a packet, and return whether the kernel accepted it on any link. It may still be lost.

        Never blocks. Raises TooLargeError for a payload larger than PAYLOAD_BYTES_MAX.
        """
        packet = self._sealer.seal(peer, payload)
        results = [self._send_on(peer, link, packet) for link in range(self.link_count)]
        self.dropped += not any(results)
        return any(results)

    def send_probe(self, peer: NodeName, link: int, payload: bytes, size: int) -> None:
        """Send a payload of at most 100 bytes on one link, in a datagram padded to ``size`` bytes."""
        packet = self._sealer.seal(peer, payload)
        self._send_on(peer, link, (_PROBE_PREFIX.pack(_PROBE_MARK, len(packet)) + packet).ljust(size, b"\0"))

    def _send_on(self, peer: NodeName, link: int, packet: bytes) -> bool:
        address = self._addresses.get(peer)
        if self._socket is None or address is None or link >= len(address.hosts):
            return False
        host = _socket_host(address.hosts[link], self._socket.family)
        try:
            return host is not None and bool(self._socket.sendto(packet, (host, address.port)))
        except OSError:
            return False  # a full queue, no route, or an ICMP error for an earlier packet

    def drain(self) -> None:
        """Read the packets that have already arrived. Call this before acting on a timeout."""
        self._read(_DRAINS_MAX)

    def _read(self, packets_max: int) -> None:
        for _ in range(packets_max):
            if self._socket is None:
                return
            try:
                packet = self._socket.recv(PACKET_BYTES_MAX + 1)
            except BlockingIOError:
                return
            except OSError:
                continue  # an ICMP error of an earlier packet, reported once
            self._deliver(packet)

    def _deliver(self, packet: bytes) -> None:
        is_probe = packet.startswith(_PROBE_MARK) and len(packet) >= _PROBE_PREFIX.size
        if is_probe:
            packet = packet[_PROBE_PREFIX.size :][: _PROBE_PREFIX.unpack_from(packet)[1]]
        # A copy of a member sends probes too. They must not make the member's own packets look old.
        opened = self._opener.open(packet, is_tracked=not is_probe)
        if isinstance(opened, Opened):
            (self.receive_probe if is_probe else self._receive)(opened.sender, opened.payload)
        elif opened is not Rejection.REPLAYED or self.link_count == 1:
            self.rejected[opened] += 1


@lru_cache
def _socket_host(host: str, family: int) -> str | None:
    """Return the address for a socket of that family (IPv4 is mapped, RFC 4291, 2.5.5.2), or None."""
    try:
        address = ip_address(host)
    except ValueError:
        return None
    if family == socket.AF_INET6:
        return f"::ffff:{address}" if address.version == 4 else str(address)
    return str(address) if address.version == 4 else None
