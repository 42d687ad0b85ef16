# SPDX-License-Identifier: LGPL-2.1-or-later
"""A plan in the making: what is known so far of each node, resource and action.

Decides nothing but how the pieces hang together. Tables of scores are never changed in place: whoever bends
one makes a new one, so that an attempt is undone by keeping the old one.
"""

from abc import abstractmethod
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from synod.model.attributes import INFINITY
from synod.planner.core.facts import Cluster, Discovery, Kind, Needs, Node, Resource, Role
from synod.planner.core.scores import add
from synod.planner.core.spreads import Crowds
from synod.planner.core.tables import Table, Tables


class Action:
    """Something that may have to be done with a resource, or with a node."""

    __slots__ = (
        "after", "before", "can_run", "is_formal", "is_needed", "is_queued", "is_remnant", "item",
        "migrates", "minimum", "needs", "node", "reason", "task",
    )  # fmt: skip

    def __init__(self, item: "Item | None", task: str, node: str, *, is_needed: bool) -> None:
        """Begin with an action that can be done."""
        self.item = item
        self.task = task
        self.node = node
        self.is_needed = is_needed
        self.can_run = True
        self.is_formal = False
        """Whether there is nothing to do but to note that it is done."""
        self.migrates = False
        self.minimum = 0
        self.needs = Needs.NOTHING
        self.reason = ""
        self.is_queued = False
        self.is_remnant = False
        """Whether it ends what a live migration has left behind."""
        self.before: list[Link] = []
        self.after: list[Link] = []


class Link:
    """Two actions and what the first means for the second."""

    __slots__ = ("first", "rules", "then")

    def __init__(self, first: Action, then: Action, rules: int) -> None:
        """Join two actions; use ``Draft.join``, which knows which are joined already."""
        self.first = first
        self.then = then
        self.rules = rules


@dataclass(slots=True, eq=False, kw_only=True)
class Colocation:
    """A dependent and the primary that it goes with, or avoids."""

    dependent: "Item"
    primary: "Item"
    score: int
    dependent_role: Role = Role.UNKNOWN
    primary_role: Role = Role.UNKNOWN
    attribute: str = ""
    is_explicit: bool = True
    """Whether an administrator asked for it."""
    has_influence: bool = True
    is_heard: bool = False
    """Whether the dependent's preferences were added to the primary's when it was placed."""

    @property
    def is_mandatory(self) -> bool:
        """Whether the colocation is mandatory."""
        return not -INFINITY < self.score < INFINITY


@dataclass(slots=True, eq=False)
class Relation:
    """An order that becomes links when all actions are known."""

    first: "Item | Action"
    first_task: str
    then: "Item | Action"
    then_task: str
    rules: int


@dataclass(slots=True, eq=False)
class Draft:
    """All that is shared by the parts of one plan."""

    cluster: Cluster
    nodes: dict[str, Node] = field(default_factory=dict)
    usable: dict[str, Node] = field(default_factory=dict)
    """Nodes on which something may be placed at all."""
    tables: Tables = field(init=False)
    has_remote: bool = False
    """Whether any node is remote or a guest, where attributes may be those of a host."""
    load: dict[str, int] = field(default_factory=dict)
    room: dict[str, dict[str, int]] = field(default_factory=dict)
    crowds: Crowds = field(init=False)
    tops: list["Item"] = field(default_factory=list)
    items: dict[str, "Item"] = field(default_factory=dict)
    relations: list[Relation] = field(default_factory=list)
    actions: list[Action] = field(default_factory=list)
    singles: dict[str, Action] = field(default_factory=dict)
    """Actions of no resource, by name."""
    queue: deque[Action] = field(default_factory=deque)

    def __post_init__(self) -> None:
        """Copy what changes while the plan is made."""
        self.nodes = {node.name: replace(node) for node in self.cluster.nodes}
        self.has_remote = any(node.is_remote for node in self.nodes.values())
        self.load = {name: self.cluster.load.get(name, 0) for name in self.nodes}
        self.crowds = Crowds(self.cluster)
        self.room = {node.name: dict(node.capacity) for node in self.cluster.nodes}
        self.look()

    def dissolve(self) -> None:
        """Forget it all, piece by piece; to collect such a net as garbage would take longer."""
        for action in self.actions:
            action.before.clear()
            action.after.clear()
        for item in self.items.values():
            for pieces in (item.acts, item.children, item.follows, item.followed):
                pieces.clear()
        for all_of_them in (self.actions, self.singles, self.items, self.tops, self.relations):
            all_of_them.clear()

    def look(self) -> None:
        """Note which nodes are usable, after the state of one has changed."""
        self.usable = {name: node for name, node in self.nodes.items() if node.is_usable}
        self.tables = Tables(self.usable, self.cluster.tunables.floor)

    def has_choice(self, table: Table) -> bool:
        """Return whether a table leaves any node."""
        return self.tables.leading(table)[0] >= self.tables.floor

    def order(self, first: "Item", first_task: str, then: "Item", then_task: str, rules: int) -> None:
        """Say that an action of one resource comes before one of another."""
        self.relations.append(Relation(first, first_task, then, then_task, rules))

    def single(self, name: str, node: str = "") -> Action:
        """Return an action that belongs to no resource."""
        action = self.singles.get(name)
        if action is None:
            action = self.singles[name] = Action(None, name, node, is_needed=False)
            action.is_formal = True
            self.actions.append(action)
        return action

    def join(self, first: Action, then: Action, rules: int) -> bool:
        """Link two actions; return whether that is news."""
        if not rules:
            return False
        links = first.after if len(first.after) < len(then.before) else then.before
        if any(link.first is first and link.then is then and link.rules & rules for link in links):
            return False
        link = Link(first, then, rules)
        first.after.append(link)
        then.before.append(link)
        self.push(then)
        return True

    def push(self, action: Action) -> None:
        """Have an action looked at again."""
        if not action.is_queued:
            action.is_queued = True
            self.queue.append(action)


class Item:
    """One resource in the plan: what all kinds have in common, and what each does in its own way."""

    __slots__ = (
        "active", "acts", "assigned", "children", "counts", "discovery", "draft", "facts", "followed",
        "follows", "id", "is_assigned", "is_assigning", "is_blocked", "is_exclusive", "is_failed",
        "is_managed", "is_ranked", "is_restarting", "is_summing", "kind", "likes", "must_stop", "next_role",
        "parent", "priority", "promotion", "role", "source", "stays_where", "table", "target", "tickets",
    )  # fmt: skip

    def __init__(self, draft: Draft, facts: Resource, parent: "Item | None") -> None:
        """Begin where the facts leave off."""
        self.draft = draft
        self.facts = facts
        self.parent = parent
        self.id = facts.id
        self.kind = facts.kind
        self.children: list[Item] = []
        self.priority = facts.priority
        self.promotion = 0
        self.role = facts.role
        self.next_role = facts.next_role
        self.is_managed = facts.is_managed
        self.is_blocked = facts.is_blocked
        self.is_failed = facts.is_failed
        self.must_stop = facts.must_stop
        self.active = facts.active
        self.source = facts.source
        self.target = facts.target
        self.table: Table = facts.table
        self.discovery = facts.discovery
        self.is_exclusive = facts.is_exclusive
        self.assigned = ""
        self.is_assigned = False
        self.is_assigning = False
        self.is_summing = False
        self.is_restarting = False
        self.is_ranked = False
        """Whether it was decided which instance is promoted."""
        self.stays_where = False
        """Whether copies that run where they belong are left alone."""
        self.counts: dict[str, int] = {}
        """Instances on each node, for what has instances."""
        self.follows: list[Colocation] = []
        self.followed: list[Colocation] = []
        self.likes: list[tuple[Table, Role]] = []
        self.tickets: list[Role] = []
        """Roles for which a ticket is missing."""
        self.acts: dict[str, list[Action]] = {}
        draft.items[self.id] = self

    # Where it stands in the tree

    @property
    def top(self) -> "Item":
        """The outermost collective around it, not counting a bundle."""
        item = self
        while item.parent is not None and item.parent.kind is not Kind.BUNDLE:
            item = item.parent
        return item

    @property
    def bundle(self) -> "Item | None":
        """The bundle around it."""
        item: Item | None = self
        while item is not None and item.kind is not Kind.BUNDLE:
            item = item.parent
        return item

    def is_inside(self, other: "Item") -> bool:
        """Return whether another resource is around it."""
        item = self.parent
        while item is not None and item is not other:
            item = item.parent
        return item is not None

    def leaves(self) -> Iterator["Item"]:
        """Yield the primitives that it is made of."""
        if not self.children:
            yield self
        for child in self.children:
            yield from child.leaves()

    def inner(self) -> Iterator["Item"]:
        """Yield it and all that is in it."""
        yield self
        for child in self.children:
            yield from child.inner()

    def any(self, flag: str) -> bool:
        """Return whether it or anything in it has a flag."""
        return bool(getattr(self, flag)) or any(child.any(flag) for child in self.children)

    # Where it runs

    @property
    def current(self) -> str:
        """The node where it runs; of several, the one that counts."""
        active = self.active
        if len(active) < 2:
            return active[0] if active else ""
        if self.source:
            return self.source if self.source in active else active[0]
        if self.facts.needs is not Needs.FENCING:
            nodes = self.draft.nodes
            return next((n for n in active if nodes[n].is_online and not nodes[n].is_unclean), active[0])
        return active[0]

    def places(self, *, now: bool = False) -> list[str]:
        """List the nodes on which it is placed, or runs."""
        if not self.children:
            return self.active if now else [self.assigned] if self.assigned else []
        found: dict[str, None] = {}
        for child in self.children:
            found.update(dict.fromkeys(child.places(now=now)))
        return list(found)

    def place(self, *, now: bool = False) -> str:
        """Return the node on which it is placed, or runs, if it is one."""
        places = self.places(now=now)
        return places[0] if len(places) == 1 else ""

    def state(self, *, now: bool) -> Role:
        """Return the highest role that something in it has, or is to have."""
        if not self.children:
            return self.role if now else self.next_role
        return max(child.state(now=now) for child in self.children)

    def may(self, node: str) -> bool:
        """Return whether its table leaves a node, usable or not."""
        return self.table.get(node, -INFINITY) >= self.draft.tables.floor

    def attribute(self, node: str, name: str, *, now: bool = False, as_bundled: bool = False) -> str | None:
        """Return an attribute of a node as this resource sees it; without a name, the node's own name."""
        row = self.draft.nodes.get(node)
        if row is None:
            return None
        if row.is_guest and (self.facts.uses_host or (as_bundled and self.bundle is not None)):
            host = self.draft.items[row.launcher]
            where = host.active[0] if now and host.active else "" if now else host.assigned
            if not where:
                return None
            row = self.draft.nodes[where]
        return row.attributes.get(name) if name else row.name

    def ban(self, node: str = "") -> None:
        """Rule out a node, or all."""
        nodes = [node] if node else list(self.draft.nodes)
        for item in self.inner():
            item.table = {**item.table, **dict.fromkeys(nodes, -INFINITY)}
        if not node:
            self.assigned = ""

    def like(self, node: str, score: int) -> None:
        """Add points for a node, here and in all members."""
        for child in self.children:
            child.like(node, score)
        table = self.table
        self.table = self.draft.tables.make(("like", node, score), (table,), lambda: {
            **table, node: add(table.get(node, self.draft.nodes[node].score), score)
        })  # fmt: skip

    def tables(self) -> list[Table]:
        """Return its own table and those of all in it, for ``restore``."""
        return [self.table, *(table for child in self.children for table in child.tables())]

    def restore(self, tables: Iterator[Table]) -> None:
        """Take back all that was done to the tables."""
        self.table = next(tables)
        for child in self.children:
            child.restore(tables)

    # What is done with it

    def find(self, task: str, node: str = "") -> Action | None:
        """Return its first action of a kind; one that is for no node yet is for this one from now on."""
        for action in self.acts.get(task, ()):
            if not node or action.node == node:
                return action
            if not action.node:
                action.node = node
                return action
        return None

    def newest(self, task: str, node: str = "") -> Action | None:
        """Return its last action of a kind, on a node if one is given."""
        acts = self.acts.get(task)
        if not acts:
            return None
        return next((act for act in reversed(acts) if not node or act.node == node), None)

    def enter(self, action: Action) -> None:
        """Note an action."""
        self.acts.setdefault(action.task, []).append(action)
        self.draft.actions.append(action)

    # What each kind does in its own way

    @abstractmethod
    def assign(self, prefer: str, *, stops: bool) -> str:
        """Choose its node, or those of its members; return it if it is one.

        ``prefer`` is taken if no node is better. Unless ``stops``, the resource is left undecided when it
        finds no place.
        """

    @abstractmethod
    def create_actions(self) -> None:
        """Say what has to be done to get from where it runs to where it is placed."""

    @abstractmethod
    def relate(self) -> None:
        """Say what follows from how it is made up."""

    @abstractmethod
    def attract(self, dependent: "Item", colocation: Colocation) -> int:
        """Bend the table of a dependent towards where this is placed; or its priority, which is returned."""

    def follow(self, primary: "Item", colocation: Colocation) -> int:
        """Have its table, or priority, bent by a primary."""
        return primary.attract(self, colocation)

    @abstractmethod
    def leaders(self, asker: "Item", found: list[Colocation]) -> None:
        """Add the colocations in which it is the dependent, as far as the asker should know them."""

    @abstractmethod
    def followers(self, asker: "Item", found: list[Colocation]) -> None:
        """Add the colocations in which it is the primary, as far as the asker should know them."""

    @abstractmethod
    def flags(self, action: Action, node: str) -> tuple[bool, bool]:
        """Return whether one of its actions is needed and can be done."""

    @abstractmethod
    def obey(self, first: Action, then: Action, node: str, seen: tuple[bool, bool], rule: int) -> None:
        """Apply one rule of a link to its own action ``then``, and to those that it stands for.

        ``seen`` is whether the first action is needed and can be done.
        """

    def locate(self, scores: Table, role: Role, discovery: Discovery) -> None:
        """Apply a location constraint."""
        if role is not Role.UNKNOWN and role is not self.next_role:
            return
        table = dict(self.table)
        for node, score in scores.items():
            table[node] = add(table[node], score) if node in table else score
            if self.discovery.get(node, Discovery.ALWAYS) < discovery:
                self.discovery = {**self.discovery, node: discovery}
                self.is_exclusive = self.is_exclusive or discovery is Discovery.EXCLUSIVE
        self.table = table
