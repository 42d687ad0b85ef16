# SPDX-License-Identifier: LGPL-2.1-or-later
"""Follows this node's interfaces for the floating addresses, also while their units do not run here.

It records that the named interface of an address has a configuration. A start finds the same in the kernel
for an interface that is meant for floating addresses only, and for one that has lost its configuration, as
after "nmcli connection down". Only this record tells them apart; see has_lost_configuration() in
early/address/interfaces.py.

It also reports each *foreign* address: a floating address that another program has added. NetworkManager
does that from a profile that it has generated while the node had the address.
"""

import asyncio
import socket
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from functools import partial
from typing import Final

from synod.base.ids import UnitName
from synod.config.addresses import interface_of
from synod.config.load import LoadedUnit
from synod.early.address.interfaces import has_lost_configuration, own_addresses
from synod.early.address.netlink import (
    IFF_LOOPBACK,
    MESSAGES_MAX,
    RTMGRP_IPV4_IFADDR,
    RTMGRP_IPV6_IFADDR,
    Kernel,
)
from synod.early.address.records import configured
from synod.early.address.settings import Address, AddressError, parse_instance
from synod.early.unit_names import split_name
from synod.engine.protocol.events import Event, ForeignAddresses
from synod.loop.tasks import keep_trying, spawn
from synod.model.unit_state import is_address

PAUSE_SEC: Final = 1.0
"""The least time between two reads of the kernel's tables. Hundreds of addresses may come or go."""

Addresses = dict[UnitName, tuple[Address, str]]
"""The address of each unit, with the name of its interface or an empty string."""


class AddressInterfaces:
    """Follows the kernel's addresses for as long as this node has the unit of an address."""

    def __init__(self, feed: Callable[[Event], None]) -> None:
        self._feed = feed
        self._task: asyncio.Task[None] | None = None
        self._foreign = ForeignAddresses()

    def load(self, units: Iterable[LoadedUnit]) -> None:
        """Replace this node's annotated units."""
        addresses: Addresses = {}
        for unit in (one for one in units if is_address(one.name)):
            with suppress(AddressError):  # its start reports that
                address = parse_instance(split_name(unit.name).instance or "")
                addresses[UnitName(unit.name)] = address, interface_of(unit)
        if self._task is not None:
            self._task.cancel()
        follow = partial(self._follow, addresses)
        self._task = spawn(keep_trying("the survey of interfaces", follow)) if addresses else None

    async def _follow(self, addresses: Addresses) -> None:
        # After an error, the unit of an address still writes the record when it runs.
        with (
            suppress(OSError),
            socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK) as changes,
        ):
            changes.bind((0, RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
            while True:
                with suppress(OSError):  # the tables keep changing, or the queue has overflowed
                    foreign = await asyncio.to_thread(survey, addresses)
                    if foreign.units or self._foreign.units:
                        self._foreign = foreign
                        self._feed(foreign)
                    await asyncio.get_running_loop().sock_recv(changes, 1)
                await asyncio.sleep(PAUSE_SEC)
                with suppress(OSError):  # the queue is empty
                    for _ in range(MESSAGES_MAX):
                        changes.recv(1)


def survey(addresses: Addresses) -> ForeignAddresses:
    """Write the records that are due, and return the foreign addresses. Raises OSError."""
    kernel = Kernel()
    with closing(kernel.socket):
        links = kernel.links()
        families = dict.fromkeys(address.family for address, _ in addresses.values())
        own = {family: own_addresses(family, kernel.holdings(family)) for family in families}
    # Before a migration, keepalived or Pacemaker has these addresses. They are no configuration.
    floating = {address.packed for address, _ in addresses.values()}
    named = {link.name: link for link in links.values()}
    for address, name in addresses.values():
        if name in named and not configured(name).exists(address):
            others = [one for one in own[address.family] if one.packed not in floating]
            has_lost_configuration(address, named[name], others)
    # A real server of LVS has the address on its loopback interface on purpose.
    outer = {index for index, link in links.items() if not link.flags & IFF_LOOPBACK}
    present = {one.packed for found in own.values() for one in found if one.index in outer}
    return ForeignAddresses(
        units=tuple(unit for unit, (one, _) in addresses.items() if one.packed in present)
    )
