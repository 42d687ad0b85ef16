# SPDX-License-Identifier: LGPL-2.1-or-later
"""Probes for an address and announces it. Source: packet(7), RFC 826, 5227, 4861 and 4862."""

from _socket import (
    AF_INET,
    AF_INET6,
    AF_PACKET,
    SO_BINDTODEVICE,
    SOCK_CLOEXEC,
    SOCK_RAW,
    SOL_SOCKET,
    inet_pton,
    socket,
)
from _struct import pack, unpack_from
from time import monotonic

from synod.early.address.netlink import Link
from synod.early.address.settings import Address

PROBES = 3
PACKETS_MAX = 10000

ETH_P_ARP, ETH_P_IPV6 = 0x0806, 0x86DD
BROADCAST = b"\xff" * 6
ALL_NODES = inet_pton(AF_INET6, "ff02::1")
ICMPV6, NEIGHBOUR_SOLICITATION, NEIGHBOUR_ADVERTISEMENT = 58, 135, 136
ICMP6_FILTER = 1


class Segment:
    """Probes for and announces an address on the network of an interface.

    The kernel takes some milliseconds to close a packet socket, so start closes it after READY=1.
    """

    def __init__(self, link: Link, address: Address, own_macs: tuple[bytes, ...] = ()) -> None:
        self.link, self.address, self.own_macs = link, address, own_macs
        # Bind only now: a socket created with a protocol would receive from all interfaces until then.
        self.wire = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, 0)
        self.wire.bind((link.name, ETH_P_ARP if address.family == AF_INET and own_macs else 0))

    def send(self, *, is_probe: bool) -> None:
        """Send one probe or one announcement."""
        for frame in frames(self.link, self.address, is_probe):
            self.wire.send(frame)

    def probe(self, seconds: float) -> bytes | None:
        """Return the MAC address of another host that has the address, or None if none replies in time."""
        ear = self.wire if self.address.family == AF_INET else self.advertisements()
        start = monotonic()
        for turn in range(1, PROBES + 1):
            self.send(is_probe=True)
            mac = self.listen(ear, start + seconds * turn / PROBES)
            if mac is not None:
                return mac
        return None

    def listen(self, ear: socket, deadline: float) -> bytes | None:
        """Return the first claimant() up to a deadline on the monotonic clock, or None."""
        for _ in range(PACKETS_MAX):
            # Read the packets that have already arrived, even after the deadline.
            ear.settimeout(max(deadline - monotonic(), 0))
            try:
                packet = ear.recv(2048)
            except (TimeoutError, BlockingIOError):
                return None
            mac = claimant(self.address, packet, self.own_macs)
            if mac is not None:
                return mac
        return None

    def advertisements(self) -> socket:
        """Return a socket that receives only the neighbour advertisements of this interface."""
        ear = socket(AF_INET6, SOCK_RAW | SOCK_CLOEXEC, ICMPV6)
        passing = bytearray(b"\xff" * 32)
        word = NEIGHBOUR_ADVERTISEMENT // 32 * 4
        passing[word : word + 4] = pack("=I", 0xFFFFFFFF ^ 1 << NEIGHBOUR_ADVERTISEMENT % 32)
        ear.setsockopt(ICMPV6, ICMP6_FILTER, bytes(passing))
        ear.setsockopt(SOL_SOCKET, SO_BINDTODEVICE, self.link.name.encode() + b"\0")
        return ear


def announce(segment: Segment | None) -> None:
    """Announce the address once. An interface without neighbours has no segment."""
    if segment is not None:
        segment.send(is_probe=False)


def frames(link: Link, address: Address, is_probe: bool) -> list[bytes]:
    """Return the Ethernet frames that probe for the address, or that announce it."""
    if address.family == AF_INET:
        if is_probe:
            return [arp(1, link.mac, bytes(4), address.packed)]
        # Some devices learn from requests only and some from replies only.
        return [arp(kind, link.mac, address.packed, address.packed) for kind in (1, 2)]
    if is_probe:
        group = b"\xff\x02" + bytes(9) + b"\x01\xff" + address.packed[13:]
        body = pack("!BBHI", NEIGHBOUR_SOLICITATION, 0, 0, 0) + address.packed
        return [icmpv6(link.mac, bytes(16), group, body)]
    # Set Override. On a router also set Router, or the neighbours would stop using it as a router.
    flags = 0x20000000 | (0x80000000 if is_router(link) else 0)
    body = pack("!BBHI", NEIGHBOUR_ADVERTISEMENT, 0, 0, flags) + address.packed + b"\x02\x01" + link.mac
    return [icmpv6(link.mac, address.packed, ALL_NODES, body)]


def arp(operation: int, mac: bytes, sender: bytes, target: bytes) -> bytes:
    """Return the broadcast frame of an ARP request (operation 1) or reply (2)."""
    ethernet = BROADCAST + mac + pack("!H", ETH_P_ARP)
    learned = bytes(6) if operation == 1 else mac
    return ethernet + pack("!HHBBH", 1, 0x0800, 6, 4, operation) + mac + sender + learned + target


def icmpv6(mac: bytes, source: bytes, group: bytes, body: bytes) -> bytes:
    """Return the multicast frame of an ICMPv6 message, with its checksum."""
    ethernet = b"\x33\x33" + group[12:] + mac + pack("!H", ETH_P_IPV6)
    total = sum(unpack_from(f"!{16 + len(body) // 2}H", source + group + body)) + len(body) + ICMPV6
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    body = body[:2] + pack("!H", total ^ 0xFFFF) + body[4:]
    return ethernet + pack("!IHBB", 6 << 28, len(body), ICMPV6, 255) + source + group + body


def claimant(address: Address, packet: bytes, own_macs: tuple[bytes, ...]) -> bytes | None:
    """Return the MAC of another host that claims the address in this ARP or ICMPv6 packet, or None."""
    if address.family == AF_INET6:
        if len(packet) < 24 or packet[0] != NEIGHBOUR_ADVERTISEMENT or packet[8:24] != address.packed:
            return None
        # Without the link-layer address option the MAC address is unknown, but the address is in use.
        mac = packet[26:32] if packet[24:26] == b"\x02\x01" and len(packet) >= 32 else bytes(6)
        return None if mac in own_macs else mac
    if len(packet) < 42 or packet[14:20] != pack("!HHBB", 1, 0x0800, 6, 4):
        return None
    mac, sender, target = packet[22:28], packet[28:32], packet[38:42]
    is_probing = packet[20:22] == b"\0\x01" and sender == bytes(4) and target == address.packed
    return mac if (sender == address.packed or is_probing) and mac not in own_macs else None


def is_router(link: Link) -> bool:
    """Return whether the interface forwards IPv6 packets."""
    try:
        with open(f"/proc/sys/net/ipv6/conf/{link.name}/forwarding", "rb") as file:
            return file.read(1) not in (b"0", b"")
    except OSError:
        return False


def show_mac(mac: bytes) -> str:
    """Format a MAC address as ip(8) does."""
    return ":".join(f"{byte:02x}" for byte in mac)
