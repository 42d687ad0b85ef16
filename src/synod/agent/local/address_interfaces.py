# SPDX-License-Identifier: LGPL-2.1-or-later
"""Records that the named interface of an address has a configuration, also on a node that lacks the address.

A start finds the same in the kernel for an interface that is meant for floating addresses only, and for one
that has lost its configuration, as after "nmcli connection down". Only this record tells them apart; see
has_lost_configuration() in early/address/interfaces.py.
"""

import asyncio
import socket
from collections.abc import Iterable
from contextlib import closing, suppress
from typing import Final

from synod.config.addresses import interface_of
from synod.config.load import LoadedUnit
from synod.early.address.interfaces import has_lost_configuration, own_addresses
from synod.early.address.netlink import MESSAGES_MAX, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR, Kernel
from synod.early.address.records import configured
from synod.early.address.settings import Address, AddressError, parse_instance
from synod.early.unit_names import split_name
from synod.loop.tasks import spawn
from synod.model.unit_state import is_address

PAUSE_SEC: Final = 1.0
"""The least time between two reads of the kernel's tables. Hundreds of addresses may come or go."""

Pairs = list[tuple[Address, str]]
"""Addresses, each with the name of its interface or an empty string."""


class AddressInterfaces:
    """Follows the kernel's addresses for as long as a record is missing."""

    def __init__(self) -> None:
        self._task: asyncio.Task[None] | None = None

    def load(self, units: Iterable[LoadedUnit]) -> None:
        """Replace this node's annotated units."""
        pairs: Pairs = []
        for unit in (one for one in units if is_address(one.name)):
            with suppress(AddressError):  # its start reports that
                pairs.append((parse_instance(split_name(unit.name).instance or ""), interface_of(unit)))
        if self._task is not None:
            self._task.cancel()
        self._task = spawn(_follow(pairs)) if any(name for _, name in pairs) else None


async def _follow(pairs: Pairs) -> None:
    # After an error, the unit of an address still writes the record when it runs.
    with (
        suppress(OSError),
        socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK) as changes,
    ):
        changes.bind((0, RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
        while True:
            with suppress(OSError):  # the tables keep changing, or the queue has overflowed
                if await asyncio.to_thread(record, pairs):
                    return
                await asyncio.get_running_loop().sock_recv(changes, 1)
            await asyncio.sleep(PAUSE_SEC)
            with suppress(OSError):  # the queue is empty
                for _ in range(MESSAGES_MAX):
                    changes.recv(1)


def record(pairs: Pairs) -> bool:
    """Write the records that are due, and return whether none is missing. Raises OSError."""
    missing = [(address, name) for address, name in pairs if name and not configured(name).exists(address)]
    # Before a migration, keepalived or Pacemaker has these addresses. They are no configuration.
    floating = {address.packed for address, _ in pairs}
    kernel = Kernel()
    with closing(kernel.socket):
        links = {link.name: link for link in kernel.links().values()}
        for family in dict.fromkeys(address.family for address, _ in missing):
            own = own_addresses(
                family, [one for one in kernel.holdings(family) if one.packed not in floating]
            )
            for address, name in missing:
                if address.family == family and name in links:
                    has_lost_configuration(address, links[name], own)
    return all(configured(name).exists(address) for address, name in missing)
