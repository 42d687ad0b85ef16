# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the interface for an address, and adds the address there."""

from _socket import AF_INET
from errno import EEXIST

from synod.early.address.neighbours import Segment, show_mac
from synod.early.address.netlink import IFF_LOOPBACK, IFF_LOWER_UP, IFF_UP, Holding, Kernel, Link
from synod.early.address.records import ADOPTABLE, FOREIGN, OWNED, configured
from synod.early.address.settings import Address, AddressError


def is_inside(address: Address, holding: Holding) -> bool:
    """Return whether the address is in the network of an existing address."""
    shift = len(address.packed) * 8 - holding.prefix
    one, other = int.from_bytes(address.packed, "big"), int.from_bytes(holding.packed, "big")
    return one >> shift == other >> shift


def has_network(address: Address, link: Link, holdings: list[Holding]) -> bool:
    """Return whether the interface already has an address in the network."""
    return any(each.index == link.index and is_inside(address, each) for each in holdings)


def own_addresses(family: int, holdings: list[Holding]) -> list[Holding]:
    """Return those of a family's addresses that belong to the node's configuration, and do not float."""

    def floats(one: Holding) -> bool:
        address = Address(family, one.packed, one.prefix)
        return one.is_ours or OWNED.exists(address) or ADOPTABLE.exists(address)

    return [one for one in holdings if one.is_global and not floats(one)]


def has_lost_configuration(address: Address, link: Link, own: list[Holding]) -> bool:
    """Return whether an interface has none of the own_addresses(), after this unit has seen one there.

    An interface that has never had one is meant for floating addresses only.
    """
    record = configured(link.name)
    if not any(one.index == link.index and one.packed != address.packed for one in own):
        return record.exists(address)
    try:
        if not record.exists(address):
            record.write(address)
    except OSError:
        pass  # an address that works must not fail for this
    return False


def require_configuration(address: Address, link: Link, own: list[Holding]) -> None:
    """Raise AddressError if has_lost_configuration()."""
    if has_lost_configuration(address, link, own):
        raise AddressError(
            f"{address}: {link.name} no longer has an address of its own;"
            f" if that is intended, remove {configured(link.name).path(address)}"
        )


def is_source(address: Address, link: Link, holdings: list[Holding], own: list[Holding]) -> bool:
    """Return whether an IPv4 address precedes all of the node's own in its network, and so is the source."""
    if address.family != AF_INET or address.prefix == 32:  # no route leads through these
        return False
    peers = [one for one in own if one.index == link.index and is_inside(address, one)]
    first = next((one for one in holdings if one.packed == address.packed or one in peers), None)
    return first is not None and first.index == link.index and bool(peers) and first not in peers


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
) -> None:
    """Probe for ``seconds``, then add the address. Raises AddressError or OSError."""
    require_carrier(address, link)
    own = own_addresses(address.family, holdings)
    require_configuration(address, link, own)
    if link.has_neighbours and seconds:
        mac = Segment(link, address, own_macs).probe(seconds)
        if mac is not None:
            who = show_mac(mac) if any(mac) else "a neighbour with an unknown MAC address"
            raise AddressError(
                f"{address.host} is already in use on the network: {who} answers for it on {link.name};"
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
        if not holding.is_ours:
            kernel.delete(address, link.index)
            reason = "this kernel cannot mark addresses; Linux 5.18 or later is needed"
            raise AddressError(f"{address}: {reason}", 6)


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
