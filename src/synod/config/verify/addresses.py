# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the mistakes in Address= that its line alone does not show."""

from collections.abc import Iterator

from synod.base.ids import UnitName
from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.verify.view import View, at_mention
from synod.early.address.interfaces import is_inside
from synod.early.address.netlink import Kernel
from synod.early.address.owner import KEY
from synod.early.address.settings import Address, parse_instance
from synod.early.unit_names import split_name


def host_of(address: str) -> UnitName:
    """Return what the units of an address with different prefix lengths have in common."""
    return UnitName(address.rpartition("-")[0])


def shared_addresses(view: View, unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Report an address that another unit has too, or this unit with another prefix length."""
    for mention in annotation.of(KEY):
        own, prefix = (unit.name, mention.value), f"{host_of(mention.value)}-"
        others = [one[0] for one in view.pairs.get(KEY, ()) if one[1].startswith(prefix) and one != own]
        if others:
            address = _address(mention.value)
            message = f"{KEY}={address}: {others[0]} already has the address {address.host}"
            hint = f"keep {KEY}= in one unit, and write ColocateWith= and After= with that unit in the other"
            hint = "remove one of the two" if others[0] == unit.name else hint
            yield at_mention(mention, unit, "contradiction", message, hint)


def foreign_networks(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report an address for which this machine has no interface, although it is meant to run the unit.

    Where= may exclude this node, which only the cluster knows.
    """
    spec, annotation = view.spec(unit.name), unit.annotation
    if annotation is None or spec is None or spec.where or not view.may_run_here(unit.name):
        return
    for mention in annotation.of(KEY) if view.node not in spec.avoid_nodes else ():
        named = view.units.get(UnitName(mention.value))
        lines = (line.value for _, line in named.assignments("Service", "Environment")) if named else ()
        if named is None or any("SYNOD_INTERFACE=" in one for one in lines):
            continue
        if not _has_network(address := _address(mention.value)):
            message = f"{KEY}={address} is in no network of this node"
            hint = (
                f"correct it, name its interface as in {KEY}={address}@eth0, or list other nodes in Nodes="
            )
            yield at_mention(mention, unit, "no-network", message, hint)


def _address(unit: str) -> Address:
    return parse_instance(split_name(unit).instance or "")


def _has_network(address: Address) -> bool:
    """Return whether an interface of this machine is in the network; true if the kernel does not tell."""
    try:
        kernel = Kernel()
        try:
            return any(is_inside(address, one) for one in kernel.holdings(address.family))
        finally:
            kernel.socket.close()
    except OSError:
        return True
