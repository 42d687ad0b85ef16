# SPDX-License-Identifier: LGPL-2.1-or-later
"""Monitors whether any network link over which peers reach this node is up (rtnetlink(7)).

A change of a link or of this node's addresses only triggers a new query, and so does the loss of
notifications. The query runs in a thread, because it blocks until the kernel answers. If no interface ever
had an address, as behind NAT, its link is assumed to be up.
"""

import asyncio
import logging
import socket
import struct
from collections.abc import Callable
from contextlib import closing, suppress
from ipaddress import ip_address
from typing import Final

from synod.base.links import split_addresses
from synod.early.address.netlink import (
    RTM_DELADDR,
    RTM_NEWADDR,
    RTMGRP_IPV4_IFADDR,
    RTMGRP_IPV6_IFADDR,
    RTMGRP_LINK,
    Kernel,
)
from synod.early.address.settings import Address

_GROUPS: Final = RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR
_ADDRESS_MESSAGES: Final = (RTM_NEWADDR, RTM_DELADDR)
_RUNNING: Final = 0x1 | 0x40
"""IFF_UP, and IFF_RUNNING: there is a carrier (netdevice(7))."""
_BYTES_MAX: Final = 64 << 10
_HEAD_START_SEC: Final = 3.0
"""The delay before the first query, during which the rest of the agent starts."""

_logger = logging.getLogger(__name__)


class LinkMonitor:
    """Monitors the interfaces of an address list. Calls ``changed`` when all are down, or one is back."""

    def __init__(self, address: str, changed: Callable[[bool], None]) -> None:
        self._addresses = split_addresses(address)
        self._packed: list[bytes] = []
        for one in self._addresses:
            with suppress(ValueError):  # a host name is on no interface
                self._packed.append(ip_address(one).packed)
        self._is_unread = False
        self._changed = changed
        self._wakeup = asyncio.Event()
        self._running: dict[str, bool] = {}
        """The state of each address that an interface has ever had."""
        self.is_up = True

    async def run(self) -> None:
        """Monitor the link until cancelled. A link that cannot be monitored is assumed to be up."""
        loop = asyncio.get_running_loop()
        try:
            kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
        except OSError as error:
            _logger.warning("Cannot monitor this node's network links, ignoring: %s", error.strerror)
            return
        with kernel:
            kernel.bind((0, _GROUPS))
            loop.add_reader(kernel, self._on_link_event, kernel)
            try:
                await asyncio.sleep(_HEAD_START_SEC)
                while True:
                    self._wakeup.clear()
                    await self._look()
                    await self._wakeup.wait()
            finally:
                loop.remove_reader(kernel)

    def _on_link_event(self, kernel: socket.socket) -> None:
        try:
            while message := kernel.recv(_BYTES_MAX):
                # Hundreds of floating addresses may come or go, and a query parses all of them.
                is_address = struct.unpack_from("=IH", message)[1] in _ADDRESS_MESSAGES
                if self._is_unread or not is_address or any(one in message for one in self._packed):
                    self._wakeup.set()
        except BlockingIOError:
            pass
        except OSError:
            self._wakeup.set()  # the buffer has overflowed

    async def _look(self) -> None:
        self._is_unread = True  # any change may interrupt the query, and must then repeat it
        try:
            found = {one: await asyncio.to_thread(is_running, one) for one in self._addresses}
        except BlockingIOError:
            return
        except OSError as error:
            _logger.warning("Cannot read the state of this node's network links, ignoring: %s", error)
            return
        before, self._is_unread = self._running, False
        self._running = {one: bool(up) for one, up in found.items() if up is not None or one in before}
        is_up = any(self._running.get(one, True) for one in self._addresses)
        down = "down" if is_up else "down; not suspecting any peer until it is up again"
        for address, up in self._running.items():
            if up is not before.get(address, True):
                _logger.warning("The network link of %s is %s.", address, "up again" if up else down)
        if is_up is not self.is_up:
            self.is_up = is_up
            self._changed(is_up)


def is_running(address: str) -> bool | None:
    """Return whether the interface with an address is up and has a carrier; None if no interface has it.

    Blocks until the kernel answers. Raises OSError, which is BlockingIOError if the tables keep changing.
    """
    try:
        parsed = ip_address(address)
    except ValueError:
        return None  # a host name
    family = socket.AF_INET if parsed.version == 4 else socket.AF_INET6
    kernel = Kernel()
    with closing(kernel.socket):
        holdings = kernel.copies(Address(family, parsed.packed, parsed.max_prefixlen))
        if not holdings:
            return None
        link = kernel.links().get(holdings[0].index)
    return None if link is None else link.flags & _RUNNING == _RUNNING
