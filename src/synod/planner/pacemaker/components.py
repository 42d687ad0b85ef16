# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parts of a cluster that have nothing to do with each other: a lost node concerns a few of them.

Decides what has to be looked at again. Planning that costs as much as ran on the node, not as much as the
cluster has; what runs elsewhere only counts as a load. Where capacities count, everything is one part.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from synod.planner.core.facts import Cluster, Gate, Location, Order, Pair, Resource, Strategy, Ticket
from synod.planner.pacemaker.outcome import Plan
from synod.planner.pacemaker.schedule import plan


@dataclass(slots=True, eq=False)
class Part:
    """Resources that depend on each other, and what was asked for them."""

    resources: list[tuple[int, Resource]] = field(default_factory=list)
    """With their place in the order of the cluster."""
    locations: list[Location] = field(default_factory=list)
    pairs: list[Pair] = field(default_factory=list)
    orders: list[Order | Gate] = field(default_factory=list)
    tickets: list[Ticket] = field(default_factory=list)


class Parts:
    """Knows the parts of a cluster that stands still, and which of them are on which node."""

    def __init__(self, cluster: Cluster) -> None:
        """Split a cluster up; that costs as much as it has resources and constraints."""
        self.cluster = cluster
        self._above: dict[str, str] = {}
        for resource in cluster.resources:
            self._join(_names(resource))
        is_one = cluster.tunables.strategy is not Strategy.DEFAULT
        self._join([resource.id for resource in cluster.resources] if is_one else [])
        for pair in cluster.pairs:
            self._join((pair.dependent, pair.primary))
        for order in cluster.orders:
            self._join(_ends(order))
        self.parts: dict[str, Part] = {}
        self.on: dict[str, dict[str, None]] = {node.name: {} for node in cluster.nodes}
        """Node -> its parts."""
        self.load = Counter[str]()
        self._fill()

    def _fill(self) -> None:
        cluster = self.cluster
        for number, resource in enumerate(cluster.resources):
            name = self._find(resource.id)
            self.parts.setdefault(name, Part()).resources.append((number, resource))
            for node in _active(resource):
                self.on[node][name] = None
                self.load[node] += 1
        for location in cluster.locations:
            self.parts[self._find(location.resource)].locations.append(location)
        for pair in cluster.pairs:
            self.parts[self._find(pair.dependent)].pairs.append(pair)
        for order in cluster.orders:
            self.parts[self._find(next(iter(_ends(order))))].orders.append(order)
        for ticket in cluster.tickets:
            self.parts[self._find(ticket.resource)].tickets.append(ticket)

    def _find(self, name: str) -> str:
        """Return the one name that all of a part have in common."""
        above = self._above
        while above.setdefault(name, name) != name:
            above[name] = above[above[name]]
            name = above[name]
        return name

    def _join(self, names: Iterable[str]) -> None:
        first = ""
        for name in names:
            first = first or self._find(name)
            self._above[self._find(name)] = first

    def around(self, nodes: Iterable[str]) -> Cluster:
        """Return as much of the cluster as has to do with what runs on some nodes."""
        names = dict.fromkeys(name for node in nodes for name in self.on[node])
        parts = [self.parts[name] for name in names]
        resources = sorted((one for part in parts for one in part.resources), key=lambda one: one[0])
        load = Counter(self.load)
        for _, resource in resources:
            load.subtract(_active(resource))
        return replace(
            self.cluster, resources=[resource for _, resource in resources], load=load,
            locations=[one for part in parts for one in part.locations],
            pairs=[one for part in parts for one in part.pairs],
            orders=[one for part in parts for one in part.orders],
            tickets=[one for part in parts for one in part.tickets],
        )  # fmt: skip

    def lose(self, nodes: Iterable[str]) -> Plan:
        """Plan what the loss of some nodes takes; the facts about them have to say that they are lost."""
        return plan(self.around(nodes))


def _names(resource: Resource) -> Iterator[str]:
    yield resource.id
    if resource.launcher:
        yield resource.launcher
    yield from resource.launched
    for child in resource.children:
        yield from _names(child)


def _active(resource: Resource) -> Iterator[str]:
    if not resource.children:
        yield from resource.active
    for child in resource.children:
        yield from _active(child)


def _ends(order: Order | Gate) -> Iterable[str]:
    return (*order.firsts, *order.thens) if isinstance(order, Gate) else (order.first, order.then)
