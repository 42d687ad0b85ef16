# SPDX-License-Identifier: LGPL-2.1-or-later
"""Assigns a node to a primitive resource."""

from synod.model.attributes import INFINITY
from synod.planner.core.capacity import by_room, rule_out_small, take_room
from synod.planner.core.colocation import (
    add_dependent_scores,
    add_follower,
    add_followers,
    add_leader,
    add_leaders,
    attract_to_one,
    colocate,
    followers,
    go_with,
    leaders,
)
from synod.planner.core.facts import Kind, NoQuorum, Role, Strategy
from synod.planner.core.order_flags import BLOCKS, DEMOTES, PULLS, PUSHES, RESTARTS, SEQUENCE
from synod.planner.core.propagate import apply
from synod.planner.core.transitions import change
from synod.planner.core.working_set import Action, Colocation, Draft, Item


class Primitive(Item):
    """A single resource, which may be an instance of a clone or a member of a group."""

    __slots__ = ()

    def assign(self, prefer: str, *, stops: bool) -> str:
        """Place the resource's primaries first, add up all scores, and choose the best node."""
        parent = self.parent
        if parent is not None and not parent.is_assigning:
            parent.assign(prefer, stops=stops)
        if self.is_assigned or self.is_assigning:
            return self.assigned if self.is_assigned else ""
        self.is_assigning = True
        self.negotiate()
        tunables = self.draft.cluster.tunables
        if self.next_role is Role.STOPPED:
            self.ban()
        elif (
            self.next_role > self.role and not tunables.has_quorum and tunables.no_quorum is NoQuorum.FREEZE
        ):
            self.next_role = self.role
        if tunables.fences and not tunables.has_device:
            self.is_managed = False
        if not self.is_managed:
            self.next_role = self.role
            put(self, self.current, stops=stops, is_forced=True)
        elif tunables.stops_all:
            put(self, "", stops=stops, is_forced=True)
        else:
            self.table = self.draft.crowds.thin(self.id, self.table, self.draft.has_choice)
            roomiest = rule_out_small(self)
            put(self, self.choose(prefer or roomiest), stops=stops)
        self.is_assigning = False
        if self.facts.is_connection:
            self._connect()
        return self.assigned

    def negotiate(self) -> None:
        """Apply the colocations in both directions, mandatory ones before optional ones.

        A dependent cannot ban the only remaining node, so the dependents are skipped in that case, unless
        the resource has a parent or several primaries that need its scores. Otherwise each link of a chain
        would evaluate the whole rest of the chain.
        """
        ours, theirs = leaders(self), followers(self)
        is_asked = self.parent is not None or len(ours) > 1
        for is_must in (True, False):
            for colocation in ours:
                if colocation.is_mandatory is is_must:
                    go_with(self, colocation)
            if is_asked or not self.draft.tables.has_one(self.table):
                for colocation in theirs:
                    if colocation.is_mandatory is is_must:
                        add_dependent_scores(self, colocation)

    def choose(self, prefer: str) -> str:
        """Return the best node, or "" if no node is allowed.

        The highest score wins. Ties go to the favoured nodes, then to ``prefer``, then to the current node
        if the score is positive, then to the place with the fewest members of a spread. best() decides the
        rest.
        """
        draft, table = self.draft, self.table
        usable = draft.usable
        top, nodes = draft.tables.leading(table)
        if top < draft.tables.floor:
            return "" if -INFINITY < top < -1 else self._choose_guest()
        if self.facts.favoured and (favoured := [node for node in nodes if node in self.facts.favoured]):
            return prefer if prefer in favoured else best(draft, favoured, self.current)
        if prefer in usable and table.get(prefer, -1) >= top:
            return prefer
        current = self.current
        is_unique = (
            self.parent is not None and self.parent.kind is Kind.CLONE and self.parent.facts.is_unique
        )
        if top > 0 and not is_unique and current in usable and table.get(current) == top:
            return current
        if draft.cluster.spreads:
            density = {node: draft.crowds.density(self.id, node) for node in nodes}
            nodes = [node for node in nodes if density[node] == min(density.values())]
        return best(draft, nodes, current)

    def _choose_guest(self) -> str:
        """Return the best node in the table if it is an allowed guest, which need not be online yet."""
        if not any(self.draft.nodes[node].is_guest for node in self.table):
            return ""
        node = best(self.draft, list(self.table), self.current)
        return node if self.draft.nodes[node].is_guest and self.may(node) else ""

    def _connect(self) -> None:
        """Mark a remote node as online if its connection was placed, and as leaving otherwise."""
        node = self.draft.nodes.get(self.id)
        if node is None:
            return
        if self.assigned and self.next_role is not Role.STOPPED:
            node.is_online = True
            node.is_unclean = node.is_unclean and node.is_seen
        else:
            node.is_leaving = True
        self.draft.look()

    def create_actions(self) -> None:
        """Create the actions that lead from the current role to the next role."""
        change(self)

    def relate(self) -> None:
        """Order the resource's own actions, and relate the resource to its container."""
        if not self.is_managed:
            return
        order = self.draft.order
        order(self, "stop", self, "start", SEQUENCE | PULLS | RESTARTS)
        if self.top.facts.is_promotable or self.role > Role.UNPROMOTED:
            order(self, "demote", self, "stop", DEMOTES)
            order(self, "start", self, "promote", BLOCKS)
        if self.facts.launcher:
            self._relate_launcher(self.draft.items[self.facts.launcher])
        if self.facts.is_connection or self.facts.is_device:
            self.avoid_remote()

    def _relate_launcher(self, launcher: Item) -> None:
        draft, inside = self.draft, ""
        if self.facts.is_connection:
            if not self.facts.nests and isinstance(launcher, Primitive):
                launcher.avoid_remote()
        elif launcher.facts.is_connection:
            inside = launcher.id
        else:
            inside = next(
                (name for name in launcher.facts.launched if draft.items[name].facts.is_connection), ""
            )
        if inside:
            self.table = {
                node: score if draft.nodes[node].connection == inside else -INFINITY
                for node, score in self.table.items()
            }
            return
        draft.order(launcher, "start", self, "start", PULLS | BLOCKS)
        draft.order(self, "stop", launcher, "stop", PUSHES)
        score = 10_000 if self.facts.nests else INFINITY
        colocate(Colocation(dependent=self, primary=launcher, score=score, is_explicit=False))

    def avoid_remote(self) -> None:
        """Rule out remote nodes and guests."""
        nodes = self.draft.nodes
        if any(node.is_remote for node in nodes.values()):
            self.table = {
                node: -INFINITY if nodes[node].is_remote else score for node, score in self.table.items()
            }

    def attract(self, dependent: Item, colocation: Colocation) -> int:
        """Apply a colocation with this resource's node to a dependent."""
        return attract_to_one(dependent, self, colocation)

    def leaders(self, asker: Item, found: list[Colocation]) -> None:
        """Add its own and inherited colocations as dependent. Other askers get only the explicit ones."""
        if asker is self:
            add_leaders(found, self.follows)
            if self.parent is not None:
                self.parent.leaders(asker, found)
            return
        for colocation in self.follows:
            if colocation.is_explicit:
                add_leader(found, colocation)

    def followers(self, asker: Item, found: list[Colocation]) -> None:
        """Add its own and inherited colocations as primary. Other askers get only the explicit ones."""
        if asker is self:
            add_followers(found, self.followed)
            if self.parent is not None:
                self.parent.followers(asker, found)
            return
        for colocation in self.followed:
            if colocation.is_explicit:
                add_follower(found, colocation)

    def flags(self, action: Action, node: str) -> tuple[bool, bool]:
        """Return the action's own flags."""
        return action.is_needed, action.can_run

    def obey(self, first: Action, then: Action, node: str, seen: tuple[bool, bool], rule: int) -> None:
        """Apply the rule to the action itself."""
        apply(self.draft, first, then, seen, rule)


def best(draft: Draft, nodes: list[str], current: str) -> str:
    """Choose among nodes with the same score, according to the placement strategy.

    The default order is fewest resources, current node, name. BALANCED compares free capacity first, and
    MINIMAL uses only the name.
    """
    strategy, load = draft.cluster.tunables.strategy, draft.load
    if strategy is Strategy.MINIMAL:
        return min(nodes)
    nodes = sorted(nodes, key=lambda node: (load[node], node != current, node))
    if strategy is Strategy.BALANCED:
        nodes.sort(key=by_room(draft))
    return nodes[0]


def put(item: Item, node: str, *, stops: bool, is_forced: bool = False) -> bool:
    """Assign a resource and its children to a node, or to no node; return whether that is a change."""
    if item.children:
        news = [put(child, node, stops=stops, is_forced=is_forced) for child in item.children]
        return any(news)
    draft = item.draft
    is_there = node in draft.usable or (bool(node) and draft.nodes[node].is_guest)
    if node and not is_forced and (item.table.get(node, 0) < draft.tables.floor or not is_there):
        if stops:
            item.next_role = Role.STOPPED
        node = ""
    is_news = item.assigned != node
    take_back(item)
    item.is_assigned = True
    if node:
        item.assigned = node
        draft.load[node] += 1
        take_room(draft, item.facts.utilization, node, 1)
        draft.crowds.note(item.id, node, 1)
    elif stops:
        item.next_role = Role.STOPPED
        for action in [action for actions in item.acts.values() for action in actions]:
            if action.task == "stop":
                action.is_needed = True
            elif action.task == "start":
                action.can_run = False
            draft.push(action)
    return is_news


def take_back(item: Item) -> None:
    """Undo a placement."""
    item.is_assigned = False
    for child in item.children:
        take_back(child)
    if item.assigned:
        item.draft.load[item.assigned] -= 1
        take_room(item.draft, item.facts.utilization, item.assigned, -1)
        item.draft.crowds.note(item.id, item.assigned, -1)
        item.assigned = ""
