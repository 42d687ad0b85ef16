# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the interface for an address, and adds the address there."""

import posix
from _socket import AF_INET
from errno import EEXIST
from time import monotonic, sleep

from synod.early.address import IN_USE
from synod.early.address.neighbours import Segment, show_mac
from synod.early.address.netlink import (
    IFA_F_DADFAILED,
    IFA_F_DEPRECATED,
    IFA_F_TENTATIVE,
    IFF_LOOPBACK,
    IFF_LOWER_UP,
    IFF_UP,
    Holding,
    Kernel,
    Link,
)
from synod.early.address.records import ADOPTABLE, BY_NETWORK, FOREIGN, OWNED, configured
from synod.early.address.settings import Address, AddressError

# Duplicate address detection takes up to two seconds with the kernel's defaults (RFC 4862, 5.4).
DETECTION_SEC = 3
DETECTION_POLL_SEC = 0.05


def is_inside(address: Address, holding: Holding) -> bool:
    """Return whether the address is in the network of an existing address."""
    shift = len(address.packed) * 8 - holding.prefix
    one, other = int.from_bytes(address.packed, "big"), int.from_bytes(holding.packed, "big")
    return one >> shift == other >> shift


def has_network(address: Address, link: Link, holdings: list[Holding]) -> bool:
    """Return whether the interface already has an address in the network."""
    return any(each.index == link.index and is_inside(address, each) for each in holdings)


def own_addresses(family: int, holdings: list[Holding]) -> list[Holding]:
    """Return those of a family's addresses that belong to the node's configuration, and do not float.

    An IPv6 address counts once it has passed duplicate address detection. Until then it cannot be a source.
    """

    def floats(one: Holding) -> bool:
        address = Address(family, one.packed, one.prefix)
        return one.is_ours or OWNED.exists(address) or ADOPTABLE.exists(address)

    return [one for one in holdings if not one.flags & IFA_F_TENTATIVE and not floats(one)]


def settled_holdings(address: Address, links: dict[int, Link], kernel: Kernel) -> list[Holding]:
    """Return Kernel.holdings(), after a bounded wait for the addresses that the network has just got."""

    def is_pending(one: Holding) -> bool:
        is_tentative = one.flags & (IFA_F_TENTATIVE | IFA_F_DADFAILED) == IFA_F_TENTATIVE
        has_carrier = one.index in links and bool(links[one.index].flags & IFF_LOWER_UP)
        return is_tentative and has_carrier and is_inside(address, one)

    deadline = monotonic() + DETECTION_SEC
    while any(map(is_pending, holdings := kernel.holdings(address.family))) and monotonic() < deadline:
        sleep(DETECTION_POLL_SEC)
    return holdings


def has_lost_configuration(address: Address, link: Link, own: list[Holding]) -> bool:
    """Return whether an interface has no global one of the own_addresses(), after it has had one.

    An interface that has never had one is meant for floating addresses only. A call that finds one records
    that. On a node that lacks the address, the agent makes that call (agent/local/address_interfaces.py).
    """
    record = configured(link.name)
    if not any(one.index == link.index and one.is_global and one.packed != address.packed for one in own):
        return record.exists(address)
    try:
        if not record.exists(address):
            record.write(address)
    except OSError:
        pass  # an address that works must not fail for this
    return False


def is_abandoned(address: Address, link: Link, own: list[Holding]) -> bool:
    """Return whether an interface has lost its configuration, or the network for which it was chosen."""
    if has_lost_configuration(address, link, own):
        return True
    return not has_network(address, link, own) and BY_NETWORK.exists(address)


def require_configuration(address: Address, link: Link, own: list[Holding]) -> None:
    """Raise AddressError if has_lost_configuration()."""
    if has_lost_configuration(address, link, own):
        raise AddressError(
            f"{address}: {link.name} no longer has an address of its own;"
            f" if that is intended, remove {configured(link.name).path(address)}"
        )


def is_source(address: Address, held: Holding, holdings: list[Holding], own: list[Holding]) -> bool:
    """Return whether the kernel may choose the address, which it has as ``held``, instead of an own one.

    That is so if an IPv6 address is not deprecated, or an IPv4 address precedes the own ones in its network.
    """
    if address.family != AF_INET:
        return not held.flags & IFA_F_DEPRECATED
    if address.prefix == 32:  # no route leads through it
        return False
    peers = [one for one in own if one.index == held.index and is_inside(address, one)]
    return bool(peers) and next(one for one in holdings if one is held or one in peers) is held


def withdraw(address: Address, link: Link, kernel: Kernel) -> None:
    """Remove an address that remains its unit's, and no other address. Raises AddressError or OSError."""
    if address.family == AF_INET and not kernel.promote_secondaries(link.index):
        raise AddressError(f"{address} cannot be removed from {link.name} without its other addresses")
    for holding in kernel.copies(address):
        if holding.index == link.index:
            kernel.delete(Address(address.family, address.packed, holding.prefix), link.index)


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
        for holding in own_addresses(address.family, holdings)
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


def existing(address: Address, links: dict[int, Link], holdings: list[Holding]) -> Link | None:
    """Return the interface that has the address from an earlier start or from Pacemaker, or None.

    Raises AddressError if this node has the address from another source.
    """
    for holding in holdings:
        if holding.packed == address.packed and holding.index in links:
            link = links[holding.index]
            if OWNED.exists(address) or is_marked(address, holding):
                return link
            if holding.is_ours:
                other = f"synod-address@{address.host}-{holding.prefix}.service"
                reason = f"was already added to {link.name} by {other}; stop that unit, or use it instead"
                raise AddressError(f"{address.host} {reason}")
            if ADOPTABLE.exists(address):
                return link
            raise AddressError(
                f"{address.host} is already on {link.name}, and Synod did not add it; use another address,"
                f" or remove it with: ip address del {address.host}/{holding.prefix} dev {link.name}"
            )
    return None


def is_marked(address: Address, holding: Holding) -> bool:
    """Return whether the kernel says that this unit has added the address. Version 0.1.0 kept no record."""
    return holding.is_ours and (holding.packed, holding.prefix) == (address.packed, address.prefix)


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
) -> Segment | None:
    """Probe for ``seconds``, then add the address. Raises AddressError or OSError.

    Return the segment of the probe, if there was one, so that the address need not wait until it is closed.
    """
    require_carrier(address, link)
    own = own_addresses(address.family, holdings)
    require_configuration(address, link, own)
    segment = Segment(link, address, own_macs) if link.has_neighbours and seconds else None
    if segment is not None:
        mac = segment.probe(seconds)
        if mac is not None:
            who = show_mac(mac) if any(mac) else "a neighbour with an unknown MAC address"
            raise AddressError(
                f"{address.host} {IN_USE}: {who} answers for it on {link.name};"
                " remove the address from that host, then start this unit again"
            )
    routed = holdings if address.family != AF_INET else [one for one in own if one.prefix < address.prefix]
    was_owned = OWNED.exists(address)
    OWNED.write(address)  # first, because this process may be killed at any time
    try:
        kernel.add(address, link, has_network(address, link, routed))
    except OSError as error:
        if error.errno == EEXIST and not was_owned:  # another program has added it during the probe
            OWNED.remove(address)
            FOREIGN.write(address)
        raise
    for holding in kernel.copies(address):
        if not holding.is_ours and is_old_kernel():  # on a newer one, another program has erased the mark
            kernel.delete(address, link.index)
            reason = "this kernel cannot mark addresses; Linux 5.18 or later is needed"
            raise AddressError(f"{address}: {reason}", 6)
    return segment


def is_old_kernel() -> bool:
    """Return whether this is a release of Linux from before IFA_PROTO."""
    major, _, rest = posix.uname().release.partition(".")
    return (int(major), int(rest[: len(rest) - len(rest.lstrip("0123456789"))] or 0)) < (5, 18)


def remove(address: Address, kernel: Kernel) -> None:
    """Remove every copy of an address that its unit has added or adopted, and check that none is left.

    Raises AddressError or OSError.
    """
    copies = kernel.copies(address)
    if not (OWNED.exists(address) or any(is_marked(address, each) for each in copies)):
        return
    for holding in copies:
        if address.family == AF_INET:
            # The setting is not restored: another instance may be removing its address right now.
            kernel.promote_secondaries(holding.index)
        kernel.delete(Address(address.family, address.packed, holding.prefix), holding.index)
    names = kernel.interfaces_with(address)
    if names:
        raise AddressError(
            f"{address.host} is on {' and '.join(names)} again after its removal;"
            " remove it from the configuration of the program that adds it"
        )
    ADOPTABLE.remove(address)
    OWNED.remove(address)
