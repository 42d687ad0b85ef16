# SPDX-License-Identifier: LGPL-2.1-or-later
"""Asks the kernel whether this node has the address of a unit. Needs no privileges."""

from synod.early.address.netlink import Kernel
from synod.early.address.records import FOREIGN
from synod.early.address.settings import Address, AddressError, parse_instance


def interfaces_with(instance: str) -> list[str]:
    """Return the sorted names of the interfaces that have the address of synod-address@INSTANCE.service.

    The prefix length, the mark and the state of the interface do not matter. The loopback interface counts:
    by default Linux answers ARP requests for any local address on any interface (arp_ignore in the kernel's
    ip-sysctl), and it always accepts packets for it. A real server of LVS, which has the address there on
    purpose, cannot start the unit; see is_foreign().

    Raises ValueError unless ``instance`` is ADDRESS-PREFIXLEN, and OSError if the kernel does not answer.
    """
    address, kernel = _parse(instance), Kernel()
    try:
        return kernel.interfaces_with(address)
    finally:
        kernel.socket.close()


def absent(instances: list[str]) -> list[str]:
    """Return the instances whose addresses are on no interface. Raises like interfaces_with()."""
    addresses, kernel = {instance: _parse(instance) for instance in instances}, Kernel()
    try:
        families = {address.family for address in addresses.values()}
        present = {one.packed for family in families for one in kernel.holdings(family)}
    finally:
        kernel.socket.close()
    return [instance for instance, address in addresses.items() if address.packed not in present]


def is_foreign(instance: str) -> bool:
    """Return whether the unit's last start was refused because the node had the address from another source.

    Such an address, for example the node's own, outlasts every stop and usually a reset, although the unit
    has never used it. Raises ValueError like interfaces_with().
    """
    return FOREIGN.exists(_parse(instance))


def _parse(instance: str) -> Address:
    try:
        return parse_instance(instance)
    except AddressError as error:
        raise ValueError(str(error)) from None
