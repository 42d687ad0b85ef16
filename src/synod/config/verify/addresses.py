# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the mistakes in Address= that its line alone does not show."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from ipaddress import ip_address, ip_network

from synod.base.ids import UnitName
from synod.config.addresses import interface_of, own_networks
from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.verify.view import View, at_mention, eligible
from synod.early.address.owner import KEY
from synod.early.address.settings import Address, parse_instance
from synod.early.unit_names import split_name

Networks = Callable[[], Mapping[str, Sequence[str] | None]]
"""Returns the own_networks() of each node that runs units, or None for a node that does not tell."""


def host_of(address: str) -> UnitName:
    """Return what the units of an address with different prefix lengths have in common."""
    return UnitName(address.rpartition("-")[0])


def shared_addresses(view: View, unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Report an address that another unit has too, or this unit with another prefix length."""
    for mention in annotation.of(KEY):
        users = view.once(_users).get(host_of(mention.value), ())
        if other := next((one[0] for one in users if one != (unit.name, mention.value)), None):
            address = _address(mention.value)
            message = f"{KEY}={address}: {other} already has the address {address.host}"
            hint = f"keep {KEY}= in one unit, and write ColocateWith= and After= with that unit in the other"
            hint = "remove one of the two" if other == unit.name else hint
            yield at_mention(mention, unit, "contradiction", message, hint)


def _users(view: View) -> dict[str, list[tuple[UnitName, str]]]:
    """Group the uses of Address= by host_of()."""
    found: dict[str, list[tuple[UnitName, str]]] = {}
    for use in view.pairs.get(KEY, ()):
        found.setdefault(host_of(use[1]), []).append(use)
    return found


def foreign_networks(view: View, unit: LoadedUnit, networks: Networks | None) -> Iterator[Finding]:
    """Report an address for which this machine has no interface, or which no node at all could add.

    ``networks`` is only called if this machine is not enough to tell. Where= is left to the cluster.
    """
    spec, annotation = view.spec(unit.name), unit.annotation
    if annotation is None or spec is None:
        return
    allowed = eligible(spec)

    def may_run(node: str) -> bool:
        return node not in spec.avoid_nodes and (allowed is None or node in allowed)

    for mention in annotation.of(KEY):
        named = view.units.get(UnitName(mention.value))
        if named is None or interface_of(named):
            continue
        address = _address(mention.value)
        if may_run(view.node) and _is_in(address, view.once(_networks_here)):
            continue
        hint = f"correct it, or name its interface as in {KEY}={address}@eth0"
        theirs = [found for node, found in networks().items() if may_run(node)] if networks else []
        if theirs and not any(_is_in(address, found) for found in theirs):
            message = f"{KEY}={address} is in no network of any node that may run the unit"
            yield at_mention(mention, unit, "unknown-network", message, hint)
        elif may_run(view.node) and not spec.where:
            message = f"{KEY}={address} is in no network of this node"
            yield at_mention(mention, unit, "no-network", message, f"{hint}, or list other nodes in Nodes=")


def _address(unit: str) -> Address:
    return parse_instance(split_name(unit).instance or "")


def _networks_here(_: View) -> list[str] | None:
    try:
        return own_networks()
    except OSError:
        return None


def _is_in(address: Address, networks: Sequence[str] | None) -> bool:
    """Return whether an address is in one of a node's networks; true if these are unknown."""
    try:
        return networks is None or any(ip_address(address.packed) in ip_network(one) for one in networks)
    except ValueError:  # another node has sent the text
        return True
