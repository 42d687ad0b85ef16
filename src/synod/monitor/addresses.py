# SPDX-License-Identifier: LGPL-2.1-or-later
"""Watches the addresses of all synod-address@ units, with one read of the kernel's tables for each change.

The monitor never adds an address: it could do so after the unit's stop, when another node has it. For any
trouble it has the stub execute the unit's own program again, which PID 1 ends with the unit.

When a stub has exited, the monitor removes the address. That is only a shortcut, which saves the unit's
ExecStopPost= a start of Python.
"""

import socket
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.base.usec import USEC_PER_SEC
from synod.early.address.interfaces import remove
from synod.early.address.netlink import (
    IFF_LOWER_UP,
    IFF_UP,
    MESSAGES_MAX,
    RTMGRP_IPV4_IFADDR,
    RTMGRP_IPV6_IFADDR,
    RTMGRP_LINK,
    Kernel,
    Link,
    network_namespace,
)
from synod.early.address.records import OWNED, REMOVED
from synod.early.address.settings import Address, AddressError, parse_instance
from synod.early.address.watch import SETTLE_SEC
from synod.early.unit_names import split_name
from synod.monitor.stub import GoneError, Stub, now

_CARRIER: Final = IFF_UP | IFF_LOWER_UP


@dataclass(frozen=True, slots=True)
class _Watched:
    """What early/address/main.py has passed to the stub."""

    instance: str
    address: Address
    interface: str
    mac: str
    identity: str
    """Of the record OWNED, which the unit's next run creates anew."""
    invocation: str

    def is_usable_on(self, link: Link | None) -> bool:
        """Return whether the interface that has the address is still as the unit's program has left it."""
        expected = (self.interface, self.mac, _CARRIER)
        return link is not None and (link.name, link.mac.hex(), link.flags & _CARRIER) == expected


class Addresses:
    """The addresses that are in order. Call notice() when ``changes`` is readable, and tick() when due."""

    def __init__(self) -> None:
        self._kernel = Kernel()
        self._watched: dict[Stub, _Watched] = {}
        self.changes: Final = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
        self.changes.bind((0, RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
        self.deadline: int | None = None

    def add(self, stub: Stub, unit: str, details: Sequence[str]) -> None:
        """Begin to watch. Raises GoneError, or AddressError or ValueError for a wrong message."""
        instance = split_name(unit).instance or ""
        interface, mac, identity, invocation, namespace = details
        if namespace != network_namespace():
            stub.resume("watch", instance, interface)
            return
        self._watched[stub] = _Watched(
            instance, parse_instance(instance), interface, mac, identity, invocation
        )
        self._schedule()
        stub.rest()

    def end(self, stub: Stub) -> None:
        """Remove the address of a stub that has exited. ExecStopPost= repeats and reports a failure."""
        one = self._watched.pop(stub, None)
        with suppress(AddressError, OSError):
            if one is not None and OWNED.identity(one.address) == one.identity:
                remove(one.address, self._kernel)
                REMOVED.write(one.address, f"{one.invocation}\n")

    def notice(self) -> None:
        """Drop the kernel's messages; tick() reads its tables."""
        with suppress(OSError):  # an empty queue, or its overflow
            for _ in range(MESSAGES_MAX):
                self.changes.recv(1)
        self._schedule()

    def _schedule(self) -> None:
        if self._watched and self.deadline is None:
            self.deadline = now() + int(SETTLE_SEC * USEC_PER_SEC)

    def tick(self) -> None:
        """Return each address that needs work to its unit."""
        self.deadline = None
        places: dict[bytes, Link | None] = {}
        try:
            links = self._kernel.links()
            for family in {one.address.family for one in self._watched.values()}:
                places |= {one.packed: links.get(one.index) for one in self._kernel.holdings(family)[::-1]}
        except BlockingIOError:  # the tables keep changing, as when many units stop
            self._schedule()
            return
        except OSError:
            pass  # each unit looks for itself
        for stub, one in list(self._watched.items()):
            if not one.is_usable_on(places.get(one.address.packed)):
                with suppress(GoneError):
                    stub.resume("repair", one.instance, one.interface)
                    del self._watched[stub]
