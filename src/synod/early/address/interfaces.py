# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the interface for an address, and adds the address there."""

import posix

from synod.early.address.neighbours import Segment, show_mac
from synod.early.address.netlink import IFF_LOOPBACK, IFF_LOWER_UP, IFF_UP, Holding, Kernel, Link
from synod.early.address.settings import Address, AddressError
from synod.early.paths import HANDOVER

ADOPTED = "/" + HANDOVER + "/synod-address@{0.host}-{0.prefix}.service"
STARTED = ADOPTED + ".started"


def is_inside(address: Address, holding: Holding) -> bool:
    """Return whether the address is in the network of an existing address."""
    shift = len(address.packed) * 8 - holding.prefix
    one, other = int.from_bytes(address.packed, "big"), int.from_bytes(holding.packed, "big")
    return one >> shift == other >> shift


def has_network(address: Address, link: Link, holdings: list[Holding]) -> bool:
    """Return whether the interface already has an address in the network."""
    return any(each.index == link.index and is_inside(address, each) for each in holdings)


def choose_link(address: Address, links: dict[int, Link], holdings: list[Holding], wanted: str) -> Link:
    """Return the interface on which the address belongs."""
    if wanted:
        for link in links.values():
            if link.name == wanted:
                return link
        reason = f"this node has no interface '{wanted}'; see SYNOD_INTERFACE= of this unit"
        raise AddressError(f"{address}: {reason}", 6)
    fitting = [
        holding
        for holding in holdings
        if holding.packed != address.packed
        and is_inside(address, holding)
        and holding.index in links
        and not links[holding.index].flags & IFF_LOOPBACK
    ]
    longest = max((holding.prefix for holding in fitting), default=0)
    names = sorted({links[holding.index].name for holding in fitting if holding.prefix == longest})
    if not names:
        raise AddressError(
            f"{address}: no interface of this node is in a network with {address.host};"
            " set Environment=SYNOD_INTERFACE= in a drop-in of this unit",
            6,
        )
    if len(names) > 1:
        raise AddressError(
            f"{address}: the interfaces {' and '.join(names)} are in a network with {address.host};"
            " choose one with Environment=SYNOD_INTERFACE= in a drop-in of this unit",
            6,
        )
    return next(link for link in links.values() if link.name == names[0])


def is_adopted(address: Address, holding: Holding) -> bool:
    """Return whether Pacemaker has added the address. It may have chosen another prefix length."""
    return not holding.is_ours and posix.access(ADOPTED.format(address), posix.F_OK)


def existing(address: Address, links: dict[int, Link], holdings: list[Holding]) -> Link | None:
    """Return the interface that has the address from an earlier start, or None."""
    for holding in holdings:
        if holding.packed == address.packed:
            if is_adopted(address, holding):
                return links[holding.index]
            name = links[holding.index].name if holding.index in links else "?"
            if not holding.is_ours:
                raise AddressError(
                    f"{address.host} is already on {name}, and Synod did not add it; use another address,"
                    f" or remove it with: ip address del {address.host}/{holding.prefix} dev {name}"
                )
            if holding.prefix != address.prefix:
                other = f"synod-address@{address.host}-{holding.prefix}.service"
                reason = f"was already added to {name} by {other}; stop that unit, or use it instead"
                raise AddressError(f"{address.host} {reason}")
            return links[holding.index]
    return None


def require_carrier(address: Address, link: Link) -> None:
    """Raise AddressError if the interface cannot send."""
    if not link.flags & IFF_UP:
        raise AddressError(f"{address}: {link.name} is down; see: ip link show {link.name}")
    if not link.flags & IFF_LOWER_UP:
        raise AddressError(f"{address}: {link.name} has no carrier; check its cable and its switch")


def take(
    address: Address,
    link: Link,
    kernel: Kernel,
    holdings: list[Holding],
    seconds: float,
    own_macs: tuple[bytes, ...],
) -> None:
    """Probe for ``seconds``, then add the address. Raises AddressError or OSError."""
    require_carrier(address, link)
    if link.has_neighbours and seconds:
        mac = Segment(link, address, own_macs).probe(seconds)
        if mac is not None:
            who = show_mac(mac) if any(mac) else "a neighbour with an unknown MAC address"
            raise AddressError(
                f"{address.host} is already in use on the network: {who} answers for it on {link.name};"
                " remove the address from that host, then start this unit again"
            )
    kernel.add(address, link, has_network(address, link, holdings))
    for holding in kernel.holdings(address.family):
        if holding.packed == address.packed and not holding.is_ours:
            kernel.delete(address, link.index)
            reason = "this kernel cannot mark addresses; Linux 5.18 or later is needed"
            raise AddressError(f"{address}: {reason}", 6)
