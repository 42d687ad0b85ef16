# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clones: several instances of a primitive or a group."""

from collections.abc import Sequence

from synod.importers.cib.scheduler.instances import (
    in_turn,
    number,
    partner,
    pass_on,
    spread_out,
    stand_for,
    sum_up,
)
from synod.importers.cib.scheduler.promotion import attract_by_role, prefer_promotable, promote
from synod.importers.cib.scheduler.pseudo_actions import formal, told
from synod.model.attributes import INFINITY
from synod.planner.core.colocation import (
    add_dependent_scores,
    add_followers,
    add_leaders,
    followers,
    keep_to,
    leaders,
)
from synod.planner.core.facts import Discovery, Kind, Role
from synod.planner.core.order_flags import BLOCKS, SEQUENCE
from synod.planner.core.primitive import put
from synod.planner.core.scores import add
from synod.planner.core.tables import Table
from synod.planner.core.working_set import Action, Colocation, Item


class Clone(Item):
    """A clone. Its own table determines the nodes that its instances may use."""

    __slots__ = ()

    def assign(self, prefer: str, *, stops: bool) -> str:
        """Place all instances, then choose the instances to promote."""
        if self.is_assigned or self.is_assigning:
            return ""
        self.is_assigning = True
        if self.facts.is_promotable:
            prefer_promotable(self)
        for colocation in leaders(self):
            colocation.primary.assign(prefer, stops=stops)
        for colocation in followers(self):
            add_dependent_scores(self, colocation)
        self.children = in_turn(self.children)
        spread_out(self, self.children, self.facts.instances, self.facts.per_node)
        if self.facts.is_promotable:
            promote(self)
        self.is_assigning = False
        self.is_assigned = True
        return ""

    def create_actions(self) -> None:
        """Create the actions of all instances, and the clone's pseudo-actions."""
        for instance in self.children:
            instance.create_actions()
        stand_for(self, self.children)
        if self.facts.is_promotable:
            for task, done in (("promote", "promoted"), ("demote", "demoted")):
                leaves = list(self.leaves())
                is_needed = any(act.is_needed for leaf in leaves for act in leaf.acts.get(task, ()))
                formal(self, task, is_needed=is_needed, can_run=True)
                told(self, formal(self, done, is_needed=is_needed, can_run=True))
            for instance in self.children:
                instance.priority = self.priority

    def relate(self) -> None:
        """Order the instances with the clone's pseudo-actions, and with each other if it is ordered."""
        order = self.draft.order
        order(self, "stopped", self, "start", SEQUENCE)
        order(self, "start", self, "running", BLOCKS)
        order(self, "stop", self, "stopped", BLOCKS)
        if self.facts.is_ordered:
            self.children.sort(key=number)
        for instance in self.children:
            instance.relate()
            order(self, "start", instance, "start", BLOCKS)
            order(instance, "start", self, "running", SEQUENCE)
            order(self, "stop", instance, "stop", SEQUENCE)
            order(instance, "stop", self, "stopped", SEQUENCE)
        if self.facts.is_ordered:
            for one, other in zip(self.children, self.children[1:], strict=False):
                order(one, "start", other, "start", SEQUENCE)
                order(other, "stop", one, "stop", SEQUENCE)
        if self.facts.is_promotable:
            order_roles(self)
            for instance in self.children:
                order(instance, "demote", instance, "promote", SEQUENCE)
                for task, done in (("promote", "promoted"), ("demote", "demoted")):
                    order(self, task, instance, task, SEQUENCE)
                    order(instance, task, self, done, SEQUENCE)

    def attract(self, dependent: Item, colocation: Colocation) -> int:
        """Apply a colocation with the instances to a dependent. Interleaved instances are paired."""
        if not self.is_assigned:
            return 0
        if self.facts.is_promotable:
            change = attract_by_role(self, dependent, colocation)
            if change is not None:
                return change
        other = colocation.dependent.facts
        if other.kind > Kind.GROUP and other.interleaves and other.per_node == self.facts.per_node:
            instance = partner(dependent, self.children)
            if instance is not None:
                return dependent.follow(instance, colocation)
            if colocation.score >= INFINITY:
                put(dependent, "", stops=True, is_forced=True)
            return 0
        if colocation.score >= INFINITY:
            nodes = [child.place() for child in self.children if not child.any("is_blocked")]
            keep_to(dependent, dict.fromkeys(nodes, 0))
            return 0
        change = 0
        for instance in self.children:
            change = add(change, instance.attract(dependent, colocation))
        return change

    def leaders(self, asker: Item, found: list[Colocation]) -> None:
        """Add the clone's colocations as a dependent, and those of its bundle."""
        add_leaders(found, self.follows)
        if self.parent is not None:
            self.parent.leaders(asker, found)

    def followers(self, asker: Item, found: list[Colocation]) -> None:
        """Add the clone's colocations as a primary, and those of its bundle."""
        add_followers(found, self.followed)
        if self.parent is not None:
            self.parent.followers(asker, found)

    def locate(self, scores: Table, role: Role, discovery: Discovery) -> None:
        """Apply a location to the clone and all its instances."""
        super().locate(scores, role, discovery)
        for instance in self.children:
            instance.locate(scores, role, discovery)

    def flags(self, action: Action, node: str) -> tuple[bool, bool]:
        """Combine the flags of the instances."""
        return sum_up(action, self.children, node)

    def obey(self, first: Action, then: Action, node: str, seen: tuple[bool, bool], rule: int) -> None:
        """Apply the rule to the instances."""
        pass_on(self, first, then, node, seen, rule, self.children, instances_of(first.item))


def instances_of(item: Item | None) -> Sequence[Item]:
    """Return the instances of a clone, or the containers of a bundle."""
    if item is None or item.kind < Kind.CLONE:
        return ()
    if item.kind is Kind.BUNDLE:
        return [item.draft.items[replica.container.id] for replica in item.facts.replicas]
    return item.children


def order_roles(item: Item) -> None:
    """Order demotions before stops and starts, and starts before promotions."""
    order = item.draft.order
    for first, then in (
        ("stopped", "start"),
        ("stopped", "promote"),
        ("demoted", "stop"),
        ("demoted", "start"),
        ("demoted", "promote"),
        ("running", "promote"),
        ("demote", "demoted"),
    ):
        order(item, first, item, then, SEQUENCE)
    if item.kind is Kind.CLONE:
        order(item, "running", item, "promote", BLOCKS)
