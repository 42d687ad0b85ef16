# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads and changes the kernel's tables of links and addresses. Source: rtnetlink(7)."""

import posix
import sys
from _socket import (
    AF_INET,
    AF_INET6,
    AF_NETLINK,
    SOCK_CLOEXEC,
    SOCK_RAW,
    socket,
)
from _struct import pack, unpack_from
from errno import EADDRNOTAVAIL, EAGAIN, ENODEV

from synod.early.address.settings import Address

KERNEL_SEC = 5
MESSAGES_MAX = 1000
DUMPS_MAX = 100
"""How often a table is read while other programs keep changing it."""

# linux/rtnetlink.h, linux/netlink.h
NLMSG_ERROR, NLMSG_DONE = 2, 3
RTM_GETLINK, RTM_SETLINK, RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR = 18, 19, 20, 21, 22
RTMGRP_LINK, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR = 0x1, 0x10, 0x100
NLM_REQUEST, NLM_ACK, NLM_DUMP, NLM_EXCL, NLM_CREATE = 0x1, 0x4, 0x300, 0x200, 0x400
NLM_DUMP_INTR, NLM_REPLACE = 0x10, 0x100
NLA_F_NESTED = 0x8000
# linux/if_link.h, linux/if_addr.h, linux/if_arp.h, linux/if.h
IFLA_ADDRESS, IFLA_IFNAME, IFLA_AF_SPEC, IFLA_INET_CONF = 1, 3, 26, 1
IPV4_DEVCONF_PROMOTE_SECONDARIES = 20  # linux/ip.h
IFA_ADDRESS, IFA_LOCAL, IFA_CACHEINFO, IFA_FLAGS, IFA_PROTO = 1, 2, 6, 8, 11
IFA_F_NODAD, IFA_F_DADFAILED, IFA_F_DEPRECATED, IFA_F_TENTATIVE = 0x02, 0x08, 0x20, 0x40
IFA_F_NOPREFIXROUTE = 0x200
IFF_UP, IFF_LOOPBACK, IFF_NOARP, IFF_LOWER_UP = 0x1, 0x8, 0x80, 0x10000
ARPHRD_ETHER = 1
# Marks an address as Synod's. Values below 4 belong to the kernel; any other value would do.
MARK = b"\x53"
IPV4_LINK_LOCAL = b"\xa9\xfe"  # 169.254.0.0/16 (RFC 3927)


class Link:
    """A network interface."""

    def __init__(self, index: int, name: str, kind: int, flags: int, mac: bytes) -> None:
        self.index, self.name, self.flags, self.mac = index, name, flags, mac
        # Other interfaces, such as tunnels, have no neighbours to probe or notify.
        is_alone = flags & (IFF_LOOPBACK | IFF_NOARP)
        self.has_neighbours = kind == ARPHRD_ETHER and not is_alone and len(mac) == 6


class Holding:
    """An address that an interface of this node has."""

    def __init__(
        self, index: int, packed: bytes, prefix: int, is_ours: bool, scope: int = 0, flags: int = 0
    ) -> None:
        self.index, self.packed, self.prefix, self.is_ours = index, packed, prefix, is_ours
        self.flags = flags  # the lower eight of IFA_F_*
        # dhcpcd gives the global scope to the link-local address that it takes when its lease has ended.
        self.is_global = not scope and not (len(packed) == 4 and packed.startswith(IPV4_LINK_LOCAL))


class Kernel:
    """A connection to rtnetlink."""

    def __init__(self) -> None:
        self.socket = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, 0)
        self.socket.settimeout(KERNEL_SEC)
        self.sequence = 0

    def ask(self, kind: int, flags: int, body: bytes) -> list[bytes]:
        """Send a request and return the bodies of the replies. Raises OSError if the kernel refuses."""
        for _ in range(DUMPS_MAX):
            answers, is_consistent = self.ask_once(kind, flags, body)
            if is_consistent:
                return answers
        raise OSError(EAGAIN, "the kernel's tables keep changing")

    def ask_once(self, kind: int, flags: int, body: bytes) -> tuple[list[bytes], bool]:
        """Like ask(). The flag is false if a table has changed during its dump, which may then lack rows."""
        self.sequence += 1
        header = pack("=IHHII", 16 + len(body), kind, flags | NLM_REQUEST, self.sequence, 0)
        self.socket.send(header + body)
        answers: list[bytes] = []
        is_consistent = True
        for _ in range(MESSAGES_MAX):
            data, offset = self.socket.recv(65536), 0
            while offset + 16 <= len(data):
                size, kind, flags, sequence, _ = unpack_from("=IHHII", data, offset)
                body = data[offset + 16 : offset + size]
                offset += max(size + 3 & ~3, 16)
                if sequence != self.sequence:
                    continue
                is_consistent &= not flags & NLM_DUMP_INTR
                if kind in (NLMSG_ERROR, NLMSG_DONE):
                    code = -unpack_from("=i", body)[0] if body else 0
                    if code:
                        raise OSError(code, posix.strerror(code))
                    return answers, is_consistent
                answers.append(body)
        raise OSError(0, "the kernel's reply is too long")

    def links(self) -> dict[int, Link]:
        """Return the interfaces by their indexes."""
        found = {}
        for body in self.ask(RTM_GETLINK, NLM_DUMP, pack("=BxHiII", 0, 0, 0, 0, 0)):
            _, kind, index, flags, _ = unpack_from("=BxHiII", body)
            values = attributes(body, 16)
            name = values.get(IFLA_IFNAME, b"").rstrip(b"\0").decode("utf-8", "replace")
            found[index] = Link(index, name, kind, flags, values.get(IFLA_ADDRESS, b""))
        return found

    def holdings(self, family: int) -> list[Holding]:
        """List this node's addresses of a family, in the order in which the kernel tries IPv4 sources."""
        return self._holdings(family, b"")

    def copies(self, address: Address) -> list[Holding]:
        """List where this node has the address, with any prefix length."""
        return [
            one for one in self._holdings(address.family, address.packed) if one.packed == address.packed
        ]

    def _holdings(self, family: int, part: bytes) -> list[Holding]:
        found = []
        for body in self.ask(RTM_GETADDR, NLM_DUMP, pack("=BBBBI", family, 0, 0, 0, 0)):
            if part not in body:  # each of hundreds of units would parse the addresses of all others
                continue
            kind, prefix, flags, scope, index = unpack_from("=BBBBI", body)
            values = attributes(body, 8)
            # On a point-to-point link, IFA_ADDRESS is the peer's address.
            packed = values.get(IFA_LOCAL) or values.get(IFA_ADDRESS, b"")
            if kind == family:
                found.append(Holding(index, packed, prefix, values.get(IFA_PROTO) == MARK, scope, flags))
        return found

    def interfaces_with(self, address: Address) -> list[str]:
        """Return the sorted names of the interfaces that have the address, with any prefix length."""
        indexes = {each.index for each in self.copies(address)}
        links = self.links() if indexes else {}
        return sorted(links[index].name if index in links else f"interface {index}" for index in indexes)

    def add(self, address: Address, link: Link, is_network_there: bool, *, replace: bool = False) -> None:
        """Add an address with MARK. ``is_network_there`` says that the link already has the route.

        With ``replace``, an address that the link already has gets these properties, without a gap.
        """
        values = [(IFA_LOCAL, address.packed), (IFA_ADDRESS, address.packed), (IFA_PROTO, MARK)]
        if address.family == AF_INET6:
            # The address was already probed, and the kernel's own check would take another second. The route
            # to the network belongs to the existing address, and must stay when this address is removed.
            flags = IFA_F_NODAD | (IFA_F_NOPREFIXROUTE if is_network_there else 0)
            # Valid forever but never preferred, so that outgoing connections use the node's own address.
            values += [(IFA_FLAGS, pack("=I", flags)), (IFA_CACHEINFO, pack("=IIII", 0, 0xFFFFFFFF, 0, 0))]
        elif is_network_there:
            # A route for a longer prefix would be preferred, and have this address as its source.
            values.append((IFA_FLAGS, pack("=I", IFA_F_NOPREFIXROUTE)))
        body = self.address_body(address, link.index, values)
        self.ask(RTM_NEWADDR, NLM_ACK | NLM_CREATE | (NLM_REPLACE if replace else NLM_EXCL), body)

    def delete(self, address: Address, index: int) -> None:
        """Remove an address from an interface, unless either is gone already."""
        values = [(IFA_LOCAL, address.packed)]  # IFA_ADDRESS would have to be the peer's, if there is one
        try:
            self.ask(RTM_DELADDR, NLM_ACK, self.address_body(address, index, values))
        except OSError as error:
            if error.errno not in (EADDRNOTAVAIL, ENODEV):
                raise

    def promote_secondaries(self, index: int) -> bool:
        """Keep the kernel from removing the other IPv4 addresses of a network together with the first.

        Return whether that has succeeded.
        """
        value = pack("=HHI", 8, IPV4_DEVCONF_PROMOTE_SECONDARIES, 1)
        for kind in (IFLA_INET_CONF, AF_INET, IFLA_AF_SPEC):  # Linux 7.2 insists on the flag
            value = pack("=HH", 4 + len(value), kind | NLA_F_NESTED) + value
        try:
            self.ask(RTM_SETLINK, NLM_ACK, pack("=BxHiII", 0, 0, index, 0, 0) + value)
        except OSError as error:
            # The caller must still remove its address, because another node is about to add it.
            if error.errno != ENODEV:
                print(f"Cannot set promote_secondaries, ignoring: {error.strerror}", file=sys.stderr)
            return False
        return True

    @staticmethod
    def address_body(address: Address, index: int, values: list[tuple[int, bytes]]) -> bytes:
        """Return a struct ifaddrmsg, followed by these attributes."""
        body = pack("=BBBBI", address.family, address.prefix, 0, 0, index)
        for kind, value in values:
            body += pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)
        return body


def network_namespace() -> str:
    """Return a text that is the same for all processes that see the same tables; "" if it is unknown."""
    try:
        return posix.readlink("/proc/self/ns/net")
    except OSError:
        return ""


def attributes(body: bytes, offset: int) -> dict[int, bytes]:
    """Return type -> payload for the attributes that begin at an offset of a message."""
    found = {}
    while offset + 4 <= len(body):
        size, kind = unpack_from("=HH", body, offset)
        found[kind & 0x3FFF] = body[offset + 4 : offset + size]
        offset += max(size + 3 & ~3, 4)
    return found
