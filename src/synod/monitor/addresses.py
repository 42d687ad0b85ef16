# SPDX-License-Identifier: LGPL-2.1-or-later
"""Watches the addresses of all synod-address@ units, with one read of the kernel's tables for each change.

The monitor never adds an address: it could do so after the unit's stop, when another node has it. For any
trouble it has the stub execute the unit's own program again, which PID 1 ends with the unit.

It sends the announcements that follow the first second, each directly after it has seen the address.

When a stub has exited, the monitor removes the address. That is only a shortcut, which saves the unit's
ExecStopPost= a start of Python.
"""

import math
import socket
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.base.usec import USEC_PER_SEC
from synod.early.address.interfaces import is_abandoned, is_source, own_addresses, remove
from synod.early.address.neighbours import frames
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
from synod.early.address.settings import Address, AddressError, parse_announce_interval, parse_instance
from synod.early.address.watch import LATE_REPEAT_SEC, REPEAT_SEC, SETTLE_SEC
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
    interval_usec: int
    """Between announcements; 0 if they are not repeated."""

    def is_usable_on(self, link: Link) -> bool:
        """Return whether the interface that has the address is still as the unit's program has left it."""
        expected = (self.interface, self.mac, _CARRIER)
        return (link.name, link.mac.hex(), link.flags & _CARRIER) == expected


class Addresses:
    """The addresses that are in order. Call notice() when ``changes`` is readable, and tick() when due."""

    def __init__(self) -> None:
        self._kernel = Kernel()
        self._watched: dict[Stub, _Watched] = {}
        self.changes: Final = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
        self.changes.bind((0, RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
        self._look_at: int | None = None
        self._announce_at: dict[Stub, int] = {}
        self._wire: socket.socket | None = None

    @property
    def deadline(self) -> int | None:
        """When tick() is due, on the clock of now()."""
        return min(filter(None, (self._look_at, *self._announce_at.values())), default=None)

    def add(self, stub: Stub, unit: str, details: Sequence[str]) -> None:
        """Begin to watch. Raises GoneError, or AddressError or ValueError for a wrong message."""
        instance = split_name(unit).instance or ""
        interface, mac, identity, invocation, namespace, *more = details
        if namespace != network_namespace():
            stub.resume("watch", instance, interface)
            return
        interval_usec = parse_announce_interval(more[0] if more else "") * USEC_PER_SEC
        self._watched[stub] = _Watched(
            instance, parse_instance(instance), interface, mac, identity, invocation, interval_usec
        )
        self._announce_at[stub] = now() + int((LATE_REPEAT_SEC - REPEAT_SEC[-1]) * USEC_PER_SEC)
        self._schedule()
        stub.rest()

    def end(self, stub: Stub) -> None:
        """Remove the address of a stub that has exited. ExecStopPost= repeats and reports a failure."""
        one = self._watched.pop(stub, None)
        self._announce_at.pop(stub, None)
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
        if self._watched and self._look_at is None:
            self._look_at = now() + int(SETTLE_SEC * USEC_PER_SEC)

    def tick(self) -> None:
        """Return each address that needs work to its unit, and announce the others that are due."""
        self._look_at, begun = None, now()
        try:
            usable = self._usable()
        except BlockingIOError:  # the tables keep changing, as when many units stop
            self._schedule()
            self._announce_at = {one: max(at, self._look_at or 0) for one, at in self._announce_at.items()}
            return
        except OSError:
            usable = {}  # each unit looks for itself
        for stub, one in list(self._watched.items()):
            if stub not in usable:
                self._announce_at.pop(stub, None)
                with suppress(GoneError):
                    stub.resume("repair", one.instance, one.interface)
                    del self._watched[stub]
            # Those that are nearly due come along, so that many addresses share a read of the tables.
            elif self._announce_at.get(stub, math.inf) <= begun + SETTLE_SEC * USEC_PER_SEC:
                del self._announce_at[stub]
                if one.interval_usec:
                    self._announce_at[stub] = begun + one.interval_usec
                self._announce(one, usable[stub])

    def _usable(self) -> dict[Stub, Link]:
        """Return the interfaces of the addresses that are in order. Raises OSError."""
        links, found = self._kernel.links(), {}
        for family in {one.address.family for one in self._watched.values()}:
            holdings = self._kernel.holdings(family)
            own = own_addresses(family, holdings)
            places = {one.packed: one for one in holdings[::-1]}
            for stub, one in self._watched.items():
                held = places.get(one.address.packed)
                if held is None or is_source(one.address, held, holdings, own):
                    continue
                link = links.get(held.index)
                if link and one.is_usable_on(link) and not is_abandoned(one.address, link, own):
                    found[stub] = link
        return found

    def _announce(self, one: _Watched, link: Link) -> None:
        """Announce an address, unless its run has ended. Like any packet, the announcement may be lost."""
        with suppress(OSError):
            if self._wire is None:  # it stays open, because closing it takes milliseconds
                self._wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
            for frame in frames(link, one.address, is_probe=False) if link.has_neighbours else ():
                if OWNED.identity(one.address) == one.identity:
                    self._wire.sendto(frame, (link.name, 0))
