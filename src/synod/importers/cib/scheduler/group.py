# SPDX-License-Identifier: LGPL-2.1-or-later
"""Groups: resources that by default run on the same node and start in order."""

from synod.importers.cib.scheduler.pseudo_actions import formal
from synod.model.attributes import INFINITY
from synod.planner.core.colocation import add_followers, add_leader, add_leaders, colocate
from synod.planner.core.facts import Discovery, Role
from synod.planner.core.order_flags import BLOCKS, DONE, PULLS, RESTARTS, SEQUENCE, UNDONE
from synod.planner.core.propagate import apply
from synod.planner.core.scores import add
from synod.planner.core.tables import Table
from synod.planner.core.working_set import Action, Colocation, Item


class Group(Item):
    """A group. If it is colocated, the first member determines the node of all members."""

    __slots__ = ()

    def assign(self, prefer: str, *, stops: bool) -> str:
        """Place the members in order."""
        if self.is_assigned or self.is_assigning:
            return ""
        self.is_assigning = True
        self.role = self.children[0].role
        places = [member.assign(prefer, stops=stops) for member in self.children]
        self.next_role = self.children[0].next_role
        self.is_assigning = False
        self.is_assigned = True
        return next((place for place in places if place), "") if self.facts.is_colocated else ""

    def create_actions(self) -> None:
        """Create the actions of all members, and the group's pseudo-actions."""
        for member in self.children:
            member.create_actions()
        for task, done in DONE.items():
            if task in ("start", "stop") or self.top.facts.is_promotable:
                formal(self, task, is_needed=False, can_run=True)
                formal(self, done, is_needed=False, can_run=True)

    def relate(self) -> None:
        """Order and colocate each member with its predecessor."""
        order = self.draft.order
        order(self, "stop", self, "stopped", BLOCKS)
        order(self, "stopped", self, "start", SEQUENCE)
        order(self, "start", self, "running", BLOCKS)
        last: Item | None = None
        last_active: Item | None = None
        for member in self.children:
            member.relate()
            if last is not None and self.facts.is_colocated:
                influence = member.facts.is_critical
                colocate(
                    Colocation(
                        dependent=member,
                        primary=last,
                        score=INFINITY,
                        is_explicit=False,
                        has_influence=influence,
                    )
                )
            self._relate_member(member, last)
            if member.active:
                if (
                    self.facts.is_ordered
                    and last is not None
                    and not last.active
                    and last_active is not None
                ):
                    order(member, "stop", last_active, "stop", SEQUENCE)
                last_active = member
            last = member

    def _relate_member(self, member: Item, last: Item | None) -> None:
        order, is_ordered = self.draft.order, self.facts.is_ordered
        down = PULLS if is_ordered and last is None else SEQUENCE
        order(self, "stop", member, "stop", SEQUENCE)
        order(member, "stop", self, "stopped", down)
        order(self, "start", member, "start", SEQUENCE if is_ordered else PULLS | BLOCKS)
        order(member, "start", self, "running", BLOCKS | PULLS)
        is_promotable = self.top.facts.is_promotable
        if is_promotable:
            order(self, "demote", member, "demote", SEQUENCE)
            order(member, "demote", self, "demoted", down)
            order(self, "promote", member, "promote", SEQUENCE if is_ordered else PULLS | BLOCKS)
            order(member, "promote", self, "promoted", BLOCKS | PULLS)
        if last is None or not is_ordered:
            return
        order(last, "start", member, "start", PULLS | BLOCKS)
        order(member, "stop", last, "stop", SEQUENCE | RESTARTS)
        if member.active and not last.active:  # a running member restarts after a new predecessor
            order(member, "stop", last, "start", BLOCKS)
        if is_promotable:
            order(last, "promote", member, "promote", PULLS | BLOCKS)
            order(member, "demote", last, "demote", SEQUENCE)

    def follow(self, primary: Item, colocation: Colocation) -> int:
        """Colocate the first member; a group without internal colocation takes only optional colocations."""
        if self.facts.is_colocated:
            change = self.children[0].follow(primary, colocation)
        elif colocation.score >= INFINITY:
            return 0
        else:
            change = 0
            for member in self.children:
                change = add(change, primary.attract(member, colocation))
        if change:
            self.priority = add(change, self.priority)
        return change

    def attract(self, dependent: Item, colocation: Colocation) -> int:
        """Apply a mandatory colocation through the last member, and any other through the first."""
        if not self.is_assigned:
            return 0
        if self.facts.is_colocated:
            member = self.children[-1 if colocation.score >= INFINITY else 0]
            return member.attract(dependent, colocation)
        if colocation.score >= INFINITY:
            return 0
        change = 0
        for member in self.children:
            change = add(change, member.attract(dependent, colocation))
        return change

    def leaders(self, asker: Item, found: list[Colocation]) -> None:
        """Add the group's colocations as a dependent for its first member.

        A later member gets the mandatory ones if an unmanaged member before it breaks the chain.
        """
        if asker is self or asker is self.children[0]:
            add_leaders(found, self.follows)
            if self.parent is not None:
                self.parent.leaders(asker, found)
            if self.facts.is_colocated:
                for member in self.children:
                    if member is not asker:
                        member.leaders(asker, found)
            return
        for member in self.children[: self.children.index(asker)]:
            if not member.is_managed:
                for colocation in self.follows:
                    if colocation.score == INFINITY:
                        add_leader(found, colocation)
                return

    def followers(self, asker: Item, found: list[Colocation]) -> None:
        """Add the group's colocations as a primary for its last member."""
        if asker is not self and asker is not self.children[-1]:
            return
        add_followers(found, self.followed)
        if self.parent is not None:
            self.parent.followers(asker, found)
        if self.facts.is_colocated:
            for member in self.children:
                if member is not asker:
                    member.followers(asker, found)

    def locate(self, scores: Table, role: Role, discovery: Discovery) -> None:
        """Apply a location. In a colocated group, later members get its nodes with a score of 0."""
        super().locate(scores, role, discovery)
        for member in self.children:
            is_first = member is self.children[0] or not self.facts.is_colocated
            member.locate(scores if is_first else dict.fromkeys(scores, 0), role, discovery)

    def flags(self, action: Action, node: str) -> tuple[bool, bool]:
        """Combine the members' flags: required if any is. A completion can run only if all can run."""
        needed, can_run = False, True
        for member in self.children:
            task = action.task if member.children else UNDONE.get(action.task, action.task)
            theirs = member.newest(task, node)
            if theirs is None:
                can_run = can_run and task in ("stop", "demote")
                continue
            is_needed, is_possible = member.flags(theirs, node)
            needed = needed or is_needed
            if task != action.task and not is_possible:
                can_run = action.can_run = False
        action.is_needed = action.is_needed or needed
        return needed, can_run

    def obey(self, first: Action, then: Action, node: str, seen: tuple[bool, bool], rule: int) -> None:
        """Apply the rule to the group's action and to the same action of each member."""
        apply(self.draft, first, then, seen, rule)
        for member in self.children:
            theirs = member.newest(then.task, node)
            if theirs is not None:
                member.obey(first, theirs, node, seen, rule)
