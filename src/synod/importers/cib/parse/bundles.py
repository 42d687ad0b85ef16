# SPDX-License-Identifier: LGPL-2.1-or-later
"""Expands bundles into replicas: a container, and optionally an address, a connection and a resource.

The generated resources get the same names as in Pacemaker, because the operation histories refer to them.
"""

import re
from ipaddress import AddressValueError, IPv4Address

from synod.importers.cib.parse.connections import connection
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import Configured, Inventory
from synod.model.attributes import INFINITY
from synod.planner.core.facts import Discovery, Replica, Resource
from synod.planner.core.scores import read_integer

_AGENTS = ("docker", "podman")
_BAD = re.compile(r"[^A-Za-z0-9._-]")


def unfold(inventory: Inventory, one: Configured) -> None:
    """Create the replicas of a bundle. A bundle that Pacemaker would reject remains empty."""
    launcher = one.element.first(*_AGENTS)
    if launcher is None:
        return
    network = one.element.first("network") or Element("network", {})
    inside = one.element.first("primitive")
    address, port = network.get("ip-range-start"), network.get("control-port")
    if inside is not None and address is None and port is None:
        return
    promoted = read_integer(launcher.get("promoted-max") or launcher.get("masters"))
    count = max(read_integer(launcher.get("replicas"), promoted or 1), 1)
    per_host = max(read_integer(launcher.get("replicas-per-host"), 1), 1) if address else 1
    inventory.reserve(one.element, count)
    facts = one.facts
    facts.instances, facts.per_node, facts.is_unique = count, per_host, per_host > 1
    clone = _clone(inventory, one, inside, count, per_host, promoted) if inside is not None else None
    for number in range(count):
        replica = Replica(
            container=_build(inventory, one, launcher.tag, f"{one.element.id}-{launcher.tag}-{number}")
        )
        facts.replicas.append(replica)
        facts.children.append(replica.container)
        if address is not None:
            replica.address = _build(
                inventory, one, "IPaddr2", f"{one.element.id}-ip-{_next(address, number)}"
            )
            facts.children.append(replica.address)
        if clone is not None:
            replica.child = clone.facts.children[number]
            facts.children.append(_connect(inventory, one, replica, clone.facts, number))
            container, child = replica.container, replica.child
            container.utilization, child.utilization = child.utilization, container.utilization
    if clone is not None:
        facts.children.append(clone.facts)


def _next(address: str, number: int) -> str:
    """Return the IPv4 address of replica ``number``, skipping addresses that end in .255 or .0."""
    try:
        found = IPv4Address(address)
        for _ in range(number):
            found += 1
            if int(found) & 255 == 255:
                found += 2
    except AddressValueError:
        return address
    return str(found)


def _build(inventory: Inventory, one: Configured, agent: str, name: str) -> Resource:
    attributes = {"id": _BAD.sub(".", name), "class": "ocf", "provider": "heartbeat", "type": agent}
    built = inventory.build(Element("primitive", attributes, None, one.element.line), one)
    if built is None:
        raise AssertionError("a container is a plain primitive")
    built.is_implicit = True
    return built.facts


def _clone(
    inventory: Inventory, one: Configured, inside: Element, count: int, per_host: int, promoted: int
) -> Configured | None:
    """Wrap the bundled resource in a clone with one instance for each container."""
    words = {
        "ordered": "true",
        "clone-max": str(count),
        "clone-node-max": str(per_host),
        "globally-unique": "true" if per_host > 1 else "false",
    }
    if promoted:
        words |= {"promotable": "true", "promoted-max": str(promoted)}
    meta = Element(
        "meta_attributes",
        {},
        [Element("nvpair", {"name": name, "value": value}) for name, value in words.items()],
    )
    name = f"{one.element.id}-{'master' if promoted else 'clone'}"
    clone = inventory.build(Element("clone", {"id": name}, [meta, inside], inside.line), one)
    if clone is not None:
        for child in clone.facts.children:
            clone.facts.notifies = clone.facts.notifies or child.notifies
            clone.facts.uses_host = one.facts.uses_host = child.uses_host
            child.is_exclusive = True
    return clone


def _connect(
    inventory: Inventory, one: Configured, replica: Replica, clone: Resource, number: int
) -> Resource:
    """Add the guest node of a replica, and return the resource that connects to it."""
    name = f"{one.element.id}-{number}"
    if name in inventory.all:
        name = f"pcmk-internal-{replica.child.id if replica.child else ''}-remote-{number}"
    node = inventory.members.add(name, score=-INFINITY, is_remote=True)
    node.attributes["#kind"] = "container"
    node.is_unclean = False
    element = connection(name, replica.container.id, {}, "#uname", "3121")
    built = inventory.build(element, one)
    if built is None or replica.child is None:
        raise AssertionError("a connection is a plain primitive")
    built.is_implicit = True
    built.facts.nests = True
    replica.connection, replica.node = built.facts, name
    inventory.keep_off(name)
    nodes = inventory.members.nodes
    built.facts.table = {
        other: -INFINITY if nodes[other].is_remote else score for other, score in built.facts.table.items()
    }
    replica.child.table = {name: 500}
    replica.child.discovery = {name: Discovery.EXCLUSIVE}
    clone.table = {**clone.table, name: -INFINITY}
    return built.facts
