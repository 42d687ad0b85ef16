# SPDX-License-Identifier: LGPL-2.1-or-later
"""The working state of a plan: its nodes, resources and actions, and the links between them.

Score tables are never changed in place. Each change creates a new table, so that an attempt can be undone by
restoring the old table.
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
    """A possible action on a resource or a node."""

    __slots__ = (
        "after",
        "before",
        "can_run",
        "is_formal",
        "is_needed",
        "is_queued",
        "is_remnant",
        "item",
        "migrates",
        "minimum",
        "needs",
        "node",
        "reason",
        "task",
    )

    def __init__(self, item: "Item | None", task: str, node: str, *, is_needed: bool) -> None:
        """Create an action that can run."""
        self.item = item
        self.task = task
        self.node = node
        self.is_needed = is_needed
        self.can_run = True
        self.is_formal = False
        """Whether this is a pseudo-action, which takes part in ordering but is not executed."""
        self.migrates = False
        self.minimum = 0
        self.needs = Needs.NOTHING
        self.reason = ""
        self.is_queued = False
        self.is_remnant = False
        """Whether this is the stop on the source node of an otherwise complete live migration."""
        self.before: list[Link] = []
        self.after: list[Link] = []


class Link:
    """An order between two actions; ``rules`` combines flags from ``order_flags``."""

    __slots__ = ("first", "rules", "then")

    def __init__(self, first: Action, then: Action, rules: int) -> None:
        """Create a link. Use ``Draft.join`` instead, which avoids duplicates."""
        self.first = first
        self.then = then
        self.rules = rules


@dataclass(slots=True, eq=False, kw_only=True)
class Colocation:
    """A colocation or anti-colocation of a dependent with a primary."""

    dependent: "Item"
    primary: "Item"
    score: int
    dependent_role: Role = Role.UNKNOWN
    primary_role: Role = Role.UNKNOWN
    attribute: str = ""
    is_explicit: bool = True
    """Whether the colocation is configured, and not implied by a group or container."""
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
    """The state that all steps of a single plan share."""

    cluster: Cluster
    nodes: dict[str, Node] = field(default_factory=dict)
    usable: dict[str, Node] = field(default_factory=dict)
    """The nodes on which resources may be placed."""
    tables: Tables = field(init=False)
    has_remote: bool = False
    """Whether any node is a remote or guest node. A guest may use the attributes of its host."""
    load: dict[str, int] = field(default_factory=dict)
    room: dict[str, dict[str, int]] = field(default_factory=dict)
    crowds: Crowds = field(init=False)
    tops: list["Item"] = field(default_factory=list)
    items: dict[str, "Item"] = field(default_factory=dict)
    relations: list[Relation] = field(default_factory=list)
    actions: list[Action] = field(default_factory=list)
    singles: dict[str, Action] = field(default_factory=dict)
    """The actions that belong to no resource, by name."""
    queue: deque[Action] = field(default_factory=deque)

    def __post_init__(self) -> None:
        """Copy the parts of the input that planning modifies."""
        self.nodes = {node.name: replace(node) for node in self.cluster.nodes}
        self.has_remote = any(node.is_remote for node in self.nodes.values())
        self.load = {name: self.cluster.load.get(name, 0) for name in self.nodes}
        self.crowds = Crowds(self.cluster)
        self.room = {node.name: dict(node.capacity) for node in self.cluster.nodes}
        self.look()

    def dissolve(self) -> None:
        """Drop all items and actions. Breaking their cycles here is faster than garbage collection."""
        for action in self.actions:
            action.before.clear()
            action.after.clear()
        for item in self.items.values():
            for pieces in (item.acts, item.children, item.follows, item.followed):
                pieces.clear()
        for all_of_them in (self.actions, self.singles, self.items, self.tops, self.relations):
            all_of_them.clear()

    def look(self) -> None:
        """Recompute the usable nodes and reset the table cache, after a node's state has changed."""
        self.usable = {name: node for name, node in self.nodes.items() if node.is_usable}
        self.tables = Tables(self.usable, self.cluster.tunables.floor)

    def has_choice(self, table: Table) -> bool:
        """Return whether a table allows any usable node."""
        return self.tables.leading(table)[0] >= self.tables.floor

    def order(self, first: "Item", first_task: str, then: "Item", then_task: str, rules: int) -> None:
        """Order a task of one resource before a task of another resource."""
        self.relations.append(Relation(first, first_task, then, then_task, rules))

    def single(self, name: str, node: str = "") -> Action:
        """Return the named action that belongs to no resource, creating it if necessary."""
        action = self.singles.get(name)
        if action is None:
            action = self.singles[name] = Action(None, name, node, is_needed=False)
            action.is_formal = True
            self.actions.append(action)
        return action

    def join(self, first: Action, then: Action, rules: int) -> bool:
        """Link two actions; return whether a link was added."""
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
        """Queue an action to be evaluated again."""
        if not action.is_queued:
            action.is_queued = True
            self.queue.append(action)


class Item:
    """A resource in a plan. Subclasses implement primitives, groups, clones and bundles."""

    __slots__ = (
        "active",
        "acts",
        "assigned",
        "children",
        "counts",
        "discovery",
        "draft",
        "facts",
        "followed",
        "follows",
        "id",
        "is_assigned",
        "is_assigning",
        "is_blocked",
        "is_exclusive",
        "is_failed",
        "is_managed",
        "is_ranked",
        "is_restarting",
        "is_summing",
        "kind",
        "likes",
        "must_stop",
        "next_role",
        "parent",
        "priority",
        "promotion",
        "role",
        "source",
        "stays_where",
        "table",
        "target",
        "tickets",
    )

    def __init__(self, draft: Draft, facts: Resource, parent: "Item | None") -> None:
        """Initialize the item from its facts, and register it with the draft."""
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
        """Whether the instances have been ranked for promotion."""
        self.stays_where = False
        """Whether the instance on the assigned node keeps running while surplus instances are stopped."""
        self.counts: dict[str, int] = {}
        """Node -> the number of instances on it, for a clone or bundle."""
        self.follows: list[Colocation] = []
        self.followed: list[Colocation] = []
        self.likes: list[tuple[Table, Role]] = []
        self.tickets: list[Role] = []
        """Roles for which a ticket is missing."""
        self.acts: dict[str, list[Action]] = {}
        draft.items[self.id] = self

    # The resource tree

    @property
    def top(self) -> "Item":
        """The outermost group or clone that contains the resource, or the resource itself."""
        item = self
        while item.parent is not None and item.parent.kind is not Kind.BUNDLE:
            item = item.parent
        return item

    @property
    def bundle(self) -> "Item | None":
        """The bundle that contains the resource; for a bundle, itself."""
        item: Item | None = self
        while item is not None and item.kind is not Kind.BUNDLE:
            item = item.parent
        return item

    def is_inside(self, other: "Item") -> bool:
        """Return whether ``other`` is an ancestor of this resource."""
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
        """Yield this resource and all its descendants."""
        yield self
        for child in self.children:
            yield from child.inner()

    def any(self, flag: str) -> bool:
        """Return whether this resource or any descendant has the named flag set."""
        return bool(getattr(self, flag)) or any(child.any(flag) for child in self.children)

    # Placement

    @property
    def current(self) -> str:
        """The node on which the resource is active, or "".

        Among several nodes, prefers a migration's source or, if no fencing is required, a healthy node.
        """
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
        """List the assigned nodes, or with ``now`` the nodes on which the resource is active."""
        if not self.children:
            return self.active if now else [self.assigned] if self.assigned else []
        found: dict[str, None] = {}
        for child in self.children:
            found.update(dict.fromkeys(child.places(now=now)))
        return list(found)

    def place(self, *, now: bool = False) -> str:
        """Return the only node that places() lists, or "" if there is not exactly one."""
        places = self.places(now=now)
        return places[0] if len(places) == 1 else ""

    def state(self, *, now: bool) -> Role:
        """Return the highest next role of its primitives, or with ``now`` their highest current role."""
        if not self.children:
            return self.role if now else self.next_role
        return max(child.state(now=now) for child in self.children)

    def may(self, node: str) -> bool:
        """Return whether the resource's table allows a node, whether or not that node is usable."""
        return self.table.get(node, -INFINITY) >= self.draft.tables.floor

    def attribute(self, node: str, name: str, *, now: bool = False, as_bundled: bool = False) -> str | None:
        """Return a node attribute, or the node's name if ``name`` is empty.

        For a guest, the host is used instead if the resource has ``uses_host``, or is bundled and
        ``as_bundled`` is set.
        """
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
        """Ban the resource and its descendants from a node, or by default from all nodes."""
        nodes = [node] if node else list(self.draft.nodes)
        for item in self.inner():
            item.table = {**item.table, **dict.fromkeys(nodes, -INFINITY)}
        if not node:
            self.assigned = ""

    def like(self, node: str, score: int) -> None:
        """Add a score for a node to the tables of this resource and its descendants."""
        for child in self.children:
            child.like(node, score)
        table = self.table
        self.table = self.draft.tables.make(
            ("like", node, score),
            (table,),
            lambda: {**table, node: add(table.get(node, self.draft.nodes[node].score), score)},
        )

    def tables(self) -> list[Table]:
        """Return the tables of this resource and its descendants, for restore()."""
        return [self.table, *(table for child in self.children for table in child.tables())]

    def restore(self, tables: Iterator[Table]) -> None:
        """Restore the tables that tables() returned."""
        self.table = next(tables)
        for child in self.children:
            child.restore(tables)

    # Actions

    def find(self, task: str, node: str = "") -> Action | None:
        """Return the first action for a task and node. An action without a node gets this node."""
        for action in self.acts.get(task, ()):
            if not node or action.node == node:
                return action
            if not action.node:
                action.node = node
                return action
        return None

    def newest(self, task: str, node: str = "") -> Action | None:
        """Return the last action for a task, on ``node`` if that is given."""
        acts = self.acts.get(task)
        if not acts:
            return None
        return next((act for act in reversed(acts) if not node or act.node == node), None)

    def enter(self, action: Action) -> None:
        """Register an action with this resource and with the draft."""
        self.acts.setdefault(action.task, []).append(action)
        self.draft.actions.append(action)

    # Methods that depend on the kind of resource

    @abstractmethod
    def assign(self, prefer: str, *, stops: bool) -> str:
        """Assign nodes to the resource or its members; return the node if there is a single one.

        ``prefer`` is chosen if no node is better. If no node is allowed, the resource's next role becomes
        STOPPED only with ``stops``.
        """

    @abstractmethod
    def create_actions(self) -> None:
        """Create the actions that lead from the current state to the assigned nodes and roles."""

    @abstractmethod
    def relate(self) -> None:
        """Add the orders and colocations that the structure of the resource implies."""

    @abstractmethod
    def attract(self, dependent: "Item", colocation: Colocation) -> int:
        """Apply a colocation with this primary to a dependent's table or promotion priority.

        Return the change of the priority.
        """

    def follow(self, primary: "Item", colocation: Colocation) -> int:
        """Apply a colocation with a primary to this dependent; return the change of its priority."""
        return primary.attract(self, colocation)

    @abstractmethod
    def leaders(self, asker: "Item", found: list[Colocation]) -> None:
        """Add the colocations in which this resource is the dependent and that apply to ``asker``."""

    @abstractmethod
    def followers(self, asker: "Item", found: list[Colocation]) -> None:
        """Add the colocations in which this resource is the primary and that apply to ``asker``."""

    @abstractmethod
    def flags(self, action: Action, node: str) -> tuple[bool, bool]:
        """Return whether an action of this resource is required, and whether it can run."""

    @abstractmethod
    def obey(self, first: Action, then: Action, node: str, seen: tuple[bool, bool], rule: int) -> None:
        """Apply a rule of a link to this resource's action ``then``, and to its members' actions.

        ``seen`` holds whether ``first`` is required and whether it can run.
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
