# SPDX-License-Identifier: LGPL-2.1-or-later
"""Gives the unit of an address the settings of its owner (Address=), before the generator has done so.

``synodctl verify``, ``plan`` and ``simulate`` read files that no daemon-reload has followed. The generated
drop-in of an address may then be missing, or be left from an earlier owner.
"""

import re
from collections.abc import Iterable
from contextlib import closing
from dataclasses import replace
from ipaddress import ip_network
from socket import AF_INET, AF_INET6
from typing import Final

from synod.base.ids import UnitName
from synod.config.annotation import parse_annotation
from synod.config.load import LoadedUnit
from synod.config.specifiers import Host
from synod.early.address.interfaces import own_addresses
from synod.early.address.netlink import IFF_LOOPBACK, Kernel
from synod.early.address.owner import KEY, Owner
from synod.early.gating import annotation_line
from synod.early.paths import DROPIN
from synod.early.unit_syntax import parse

_INTERFACE: Final = re.compile(r"""\bSYNOD_INTERFACE=["']?([^\s"']*)""")


def addresses_of(unit: LoadedUnit) -> list[UnitName]:
    """List the units of a unit's Address=."""
    return [UnitName(one.value) for one in unit.annotation.of(KEY)] if unit.annotation else []


def interface_of(address: LoadedUnit) -> str:
    """Return the interface that Environment= names for the unit of an address, or an empty string."""
    name = ""
    for _, line in address.assignments("Service", "Environment"):
        name = [name if line.value else "", *_INTERFACE.findall(line.value)][-1]
    return name


def own_networks() -> list[str]:
    """List the networks, such as 192.0.2.0/24, in which a start here finds an interface. Raises OSError."""
    kernel = Kernel()
    with closing(kernel.socket):
        indexes = {index for index, link in kernel.links().items() if not link.flags & IFF_LOOPBACK}
        own = [
            one for family in (AF_INET, AF_INET6) for one in own_addresses(family, kernel.holdings(family))
        ]
    found = (ip_network((one.packed, one.prefix), strict=False) for one in own if one.index in indexes)
    return list(dict.fromkeys(map(str, found)))


def owners_among(units: Iterable[LoadedUnit]) -> dict[UnitName, Owner]:
    """Return the owner of each address of these units. Of two, it is the first by name."""
    found = sorted(filter(addresses_of, units), key=lambda unit: unit.name, reverse=True)
    owners = (Owner(unit.name, list(unit.files)) for unit in found)
    return {UnitName(name): owner for owner in owners for name in owner.addresses}


def with_owner(address: LoadedUnit, owner: Owner | None, host: Host) -> LoadedUnit:
    """Return the unit of an address with its owner's settings, which stand at the line of Address=."""
    dropins = [
        one for one in address.dropins if not one.path.endswith(f"/{DROPIN}") or not annotation_line(one)
    ]
    if address.fragment is None or (owner is None and len(dropins) == len(address.dropins)):
        return address
    if owner is not None:
        _, path, line = owner.addresses[address.name]
        lines = owner.sections(address.name, host.host_name, host.machine_id)
        dropins.append(file := parse("\n".join(lines).encode(errors="surrogateescape"), path))
        for header in file.headers:
            header.line = line
        for assignment in file.assignments:
            assignment.line = line
    annotation = parse_annotation(address.name, [address.fragment, *dropins], host)
    return replace(address, dropins=tuple(dropins), annotation=annotation)
