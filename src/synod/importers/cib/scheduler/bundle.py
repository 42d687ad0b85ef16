# SPDX-License-Identifier: LGPL-2.1-or-later
"""Bundles: the containers are placed like clone instances, and the resources inside follow them."""

from synod.importers.cib.scheduler.clone import instances_of, order_roles
from synod.importers.cib.scheduler.instances import in_turn, matches, pass_on, spread_out, stand_for, sum_up
from synod.importers.cib.scheduler.pseudo_actions import formal
from synod.model.attributes import INFINITY
from synod.planner.core.colocation import add_followers, add_leaders, colocate, keep_to
from synod.planner.core.facts import Discovery, Kind, Replica, Role
from synod.planner.core.order_flags import BLOCKS, INSIDE, PUSHES, SEQUENCE
from synod.planner.core.primitive import put
from synod.planner.core.scores import add
from synod.planner.core.tables import Table
from synod.planner.core.working_set import Action, Colocation, Item


class Bundle(Item):
    """A bundle. Its children are the parts of all replicas, and the clone of the bundled resource."""

    __slots__ = ()

    @property
    def inside(self) -> Item | None:
        """The clone whose instances run in the containers."""
        last = self.children[-1]
        return last if last.kind is Kind.CLONE else None

    @property
    def containers(self) -> list[Item]:
        """The containers, in order."""
        return [self.draft.items[replica.container.id] for replica in self.facts.replicas]

    def assign(self, prefer: str, *, stops: bool) -> str:
        """Place the containers, then the other parts of each replica, then choose instances to promote."""
        if self.is_assigned or self.is_assigning:
            return ""
        self.is_assigning = True
        spread_out(self, in_turn(self.containers), self.facts.instances, self.facts.per_node)
        for replica in self.facts.replicas:
            self._assign(replica, prefer, stops=stops)
        inside = self.inside
        if inside is not None:
            guests = {replica.node for replica in self.facts.replicas}
            inside.table = {node: 0 if node in guests else -INFINITY for node in inside.table}
            inside.assign(prefer, stops=stops)
        self.is_assigning = False
        self.is_assigned = True
        return ""

    def _assign(self, replica: Replica, prefer: str, *, stops: bool) -> None:
        items, nodes = self.draft.items, self.draft.nodes
        if replica.address is not None:
            items[replica.address.id].assign(prefer, stops=stops)
        if replica.connection is None or replica.child is None:
            return
        link = items[replica.connection.id]
        host = items[replica.container.id].assigned
        if host and nodes[host].is_remote:
            colocate(
                Colocation(
                    dependent=link, primary=items[nodes[host].connection], score=INFINITY, is_explicit=False
                )
            )
        link.assign(prefer, stops=stops)
        child, inside = items[replica.child.id], self.inside
        failures, limit = replica.child.failures.get(replica.node, 0), replica.child.threshold
        is_over = 0 < limit <= failures
        child.table = {
            node: (score if is_over else INFINITY) if node == replica.node else -INFINITY
            for node, score in child.table.items()
        }
        if inside is not None:
            inside.is_assigning = True
            child.assign(replica.node, stops=stops)
            inside.is_assigning = False

    def create_actions(self) -> None:
        """Create the actions of all parts, and the bundle's pseudo-actions."""
        for child in self.children:
            if child is not self.inside:
                child.create_actions()
        stand_for(self, self.containers)
        if self.inside is not None:
            self.inside.create_actions()
            if self.inside.facts.is_promotable:
                for task in ("promote", "promoted", "demote", "demoted"):
                    formal(self, task, is_needed=False, can_run=True)

    def relate(self) -> None:
        """Order and colocate the parts of each replica, and order the inner clone with the bundle."""
        order, items = self.draft.order, self.draft.items
        for replica in self.facts.replicas:
            container = items[replica.container.id]
            container.relate()
            order(self, "start", container, "start", BLOCKS)
            order(self, "stop", container, "stop", SEQUENCE)
            order(container, "start", self, "running", SEQUENCE)
            order(container, "stop", self, "stopped", SEQUENCE)
            if replica.address is not None:
                address = items[replica.address.id]
                address.relate()
                order(address, "start", container, "start", BLOCKS | INSIDE)
                order(container, "stop", address, "stop", PUSHES | INSIDE)
                colocate(Colocation(dependent=address, primary=container, score=INFINITY, is_explicit=False))
            if replica.connection is not None:
                items[replica.connection.id].relate()
        inside = self.inside
        if inside is None:
            return
        for task, done in (
            ("start", "running"),
            ("stop", "stopped"),
            ("promote", "promoted"),
            ("demote", "demoted"),
        ):
            if task in ("start", "stop") or inside.facts.is_promotable:
                order(self, task, inside, task, SEQUENCE)
                order(inside, done, self, done, SEQUENCE)
        inside.relate()
        if inside.facts.is_promotable:
            order_roles(self)

    def attract(self, dependent: Item, colocation: Colocation) -> int:
        """Apply a colocation with the containers' hosts to a dependent."""
        if not self.is_assigned:
            return 0
        if colocation.dependent.kind > Kind.GROUP:
            container = self._partner(dependent)
            if container is not None:
                return dependent.follow(container, colocation)
            if colocation.score >= INFINITY:
                put(dependent, "", stops=True, is_forced=True)
            return 0
        if colocation.score < INFINITY:
            change = 0
            for container in self.containers:
                change = add(change, container.attract(dependent, colocation))
            return change
        hosts: dict[str, int] = {}
        for replica, container in zip(self.facts.replicas, self.containers, strict=True):
            child = self.draft.items[replica.child.id] if replica.child is not None else None
            has_role = child is not None and child.next_role >= Role.PROMOTED
            is_wanted = colocation.primary_role < Role.PROMOTED or has_role
            if container.assigned and not container.is_blocked and is_wanted:
                hosts[container.assigned] = 0
        keep_to(dependent, hosts)
        return 0

    def _partner(self, item: Item) -> Item | None:
        """Return the container on an instance's node, or on its best node if it is not placed yet."""
        draft, place = self.draft, item.place()
        table = item.table
        nodes = (
            [place]
            if place
            else sorted(
                table,
                key=lambda node: (
                    -table[node] if node in draft.usable else INFINITY,
                    draft.load[node],
                    node,
                ),
            )
        )
        for node in nodes:
            row = draft.nodes[node]
            host = draft.items[row.launcher].assigned if row.is_guest else node
            for container in self.containers:
                if host and matches(container, host, Role.UNKNOWN, None, now=False):
                    return container
        return None

    def leaders(self, asker: Item, found: list[Colocation]) -> None:
        """Add the bundle's colocations for its containers, and for a promotable clone once it is placed."""
        if self._concerns(asker):
            add_leaders(found, self.follows)

    def followers(self, asker: Item, found: list[Colocation]) -> None:
        """Add the bundle's colocations for its containers, and for a promotable clone once it is placed."""
        if self._concerns(asker):
            add_followers(found, self.followed)

    def _concerns(self, asker: Item) -> bool:
        if asker is self or any(asker.facts is replica.container for replica in self.facts.replicas):
            return True
        inside = self.inside
        if inside is None or not inside.facts.is_promotable or asker.top is not inside:
            return False
        return inside.is_ranked if asker is inside else asker.is_assigned

    def locate(self, scores: Table, role: Role, discovery: Discovery) -> None:
        """Apply a location to containers and addresses, and to the inner clone if it names a role."""
        super().locate(scores, role, discovery)
        for replica in self.facts.replicas:
            for facts in (replica.container, replica.address):
                if facts is not None:
                    self.draft.items[facts.id].locate(scores, role, discovery)
        if self.inside is not None and role in (Role.UNPROMOTED, Role.PROMOTED):
            self.inside.locate(scores, role, discovery)
            self.inside.likes.append((scores, role))

    def flags(self, action: Action, node: str) -> tuple[bool, bool]:
        """Combine the flags of the containers; for promote and demote, those of the inner instances."""
        is_role = action.task.startswith(("promote", "demote"))
        if is_role and self.inside is not None:
            return sum_up(action, self.inside.children, node)
        return sum_up(action, self.containers, node)

    def obey(self, first: Action, then: Action, node: str, seen: tuple[bool, bool], rule: int) -> None:
        """Apply the rule to the containers."""
        pass_on(self, first, then, node, seen, rule, self.containers, instances_of(first.item))
