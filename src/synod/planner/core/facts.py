# SPDX-License-Identifier: LGPL-2.1-or-later
"""The input of the planner core: nodes, resources with their state, constraints and tunables.

The caller has already replayed histories, evaluated rules and resolved names. The terms are Pacemaker's.
Nodes and resources refer to each other by name.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from synod.model.attributes import INFINITY


class Role(IntEnum):
    """The role of an instance, in ascending order."""

    UNKNOWN = 0
    STOPPED = 1
    STARTED = 2
    UNPROMOTED = 3
    PROMOTED = 4


class Kind(IntEnum):
    """The kind of a resource. At equal priority, colocations with a higher kind are applied first."""

    PRIMITIVE = 1
    GROUP = 2
    CLONE = 3
    BUNDLE = 4


class Needs(IntEnum):
    """The condition for starting a resource (Pacemaker's ``requires``)."""

    NOTHING = 0
    QUORUM = 1
    FENCING = 2


class Discovery(IntEnum):
    """Whether a resource is probed on a node (resource-discovery). The highest value applies."""

    ALWAYS = 0
    NEVER = 1
    EXCLUSIVE = 2


class Multiple(IntEnum):
    """The reaction to a resource that is active on more than one node (multiple-active)."""

    RESTART = 0
    STOP = 1
    BLOCK = 2
    UNEXPECTED = 3
    """Stop all instances except the instance on the assigned node."""


class Loss(IntEnum):
    """The reaction to the loss of a resource's ticket (loss-policy)."""

    STOP = 0
    DEMOTE = 1
    FENCE = 2
    FREEZE = 3


class NoQuorum(IntEnum):
    """The reaction to a loss of quorum (no-quorum-policy)."""

    STOP = 0
    IGNORE = 1
    FREEZE = 2
    DEMOTE = 3
    FENCE = 4


class Strategy(IntEnum):
    """How capacities affect placement (placement-strategy)."""

    DEFAULT = 0
    UTILIZATION = 1
    MINIMAL = 2
    BALANCED = 3


@dataclass(slots=True, kw_only=True)
class Tunables:
    """Cluster-wide settings of the planner. The defaults are Pacemaker's."""

    is_symmetric: bool = True
    has_quorum: bool = True
    no_quorum: NoQuorum = NoQuorum.STOP
    fences: bool = True
    """Whether fencing is enabled."""
    has_device: bool = False
    """Whether the cluster has a fence device or a watchdog."""
    unfences: bool = False
    fences_remote_without_quorum: bool = False
    fence_action: str = "reboot"
    fences_at_once: bool = True
    """Whether several nodes are fenced in parallel."""
    strategy: Strategy = Strategy.DEFAULT
    probes: bool = True
    stops_all: bool = False
    locks: bool = False
    """Whether resources stay locked to a node that is shut down (shutdown-lock)."""
    coordinator: str = ""
    """The node that executes the plan. It is fenced or shut down last."""
    floor: int = 0
    """The lowest score at which a node is allowed.

    With a negative floor above -INFINITY, no sum of finite scores bans a node.
    """
    repairs: int = 0
    """How many resources may be moved to make room for a resource that fits nowhere; 0 in Pacemaker."""
    tries: int = 20_000
    """How many placements the search for such moves may try."""


@dataclass(slots=True, kw_only=True, eq=False)
class Node:
    """A cluster node, a remote node, or a guest node that a resource runs."""

    name: str
    score: int = 0
    is_remote: bool = False
    connection: str = ""
    """The resource that connects a remote node or a guest."""
    launcher: str = ""
    """The resource that runs a guest."""
    attributes: dict[str, str] = field(default_factory=dict)
    capacity: dict[str, int] = field(default_factory=dict)
    health: int = 0
    is_online: bool = False
    is_unclean: bool = False
    """Whether it is unknown which resources run on the node, so that it needs fencing."""
    is_seen: bool = False
    is_leaving: bool = False
    is_standby: bool = False
    is_maintained: bool = False
    is_pending: bool = False
    is_reset: bool = False
    """Whether a remote or guest node has to be restarted."""
    was_fenced: bool = False
    is_probed: bool = True

    @property
    def is_guest(self) -> bool:
        """Whether the node is a guest, which a resource runs."""
        return self.is_remote and bool(self.launcher)

    @property
    def is_usable(self) -> bool:
        """Whether resources may be placed on the node."""
        return self.is_online and not (
            self.is_leaving or self.is_unclean or self.is_standby or self.is_maintained
        )


@dataclass(slots=True, kw_only=True, eq=False)
class Resource:
    """A resource: its configuration, and the state that follows from its history."""

    id: str
    """Unique; instances of clones end in ``:NUMBER``."""
    name: str = ""
    """As configured, without a number."""
    kind: Kind = Kind.PRIMITIVE
    children: list["Resource"] = field(default_factory=list)

    priority: int = 0
    stickiness: int = 0
    threshold: int = INFINITY
    """The number of failures that bans the resource from a node; 0 for no limit."""
    needs: Needs = Needs.NOTHING
    multiple: Multiple = Multiple.RESTART
    utilization: dict[str, int] = field(default_factory=dict)
    is_critical: bool = True
    is_unique: bool = True
    """Whether instances differ from each other."""
    is_promotable: bool = False
    is_migratable: bool = False
    is_device: bool = False
    """Whether it is a fence device."""
    notifies: bool = False
    interleaves: bool = False
    is_ordered: bool = True
    is_colocated: bool = True
    tolerates_illness: bool = False
    uses_host: bool = False
    """Whether the resource uses the attributes of a guest's host instead of the guest's own."""
    favoured: frozenset[str] = frozenset()
    favoured_promoted: frozenset[str] = frozenset()
    """The nodes that win over others with the same score, for a primitive and for its promotion."""

    instances: int = 1
    per_node: int = 1
    promoted: int = 1
    promoted_per_node: int = 1
    minimum: int = 0
    """How many instances have to run before resources ordered after the clone may start."""

    is_connection: bool = False
    reconnects: bool = False
    launcher: str = ""
    launched: list[str] = field(default_factory=list)
    nests: bool = False
    """Whether it is the connection to a guest node of a bundle."""
    replicas: list["Replica"] = field(default_factory=list)

    role: Role = Role.STOPPED
    next_role: Role = Role.UNKNOWN
    """The highest allowed role; UNKNOWN if there is no limit."""
    active: list[str] = field(default_factory=list)
    pending_on: str = ""
    known: dict[str, None] = field(default_factory=dict)
    """The nodes on which the resource's state is known."""
    history_name: str = ""
    table: Mapping[str, int] = field(default_factory=dict)
    discovery: dict[str, Discovery] = field(default_factory=dict)
    is_exclusive: bool = False
    """Whether it may run only on nodes whose discovery is EXCLUSIVE."""
    failures: dict[str, int] = field(default_factory=dict)
    is_managed: bool = True
    is_maintained: bool = False
    is_blocked: bool = False
    is_failed: bool = False
    must_stop: bool = False
    is_orphan: bool = False
    is_start_pending: bool = False
    ignores_failures: bool = False
    must_restart: bool = False
    stops: dict[str, bool] = field(default_factory=dict)
    """Node -> whether the history requires a stop there; False if the resource has stopped since."""
    demotes: list[str] = field(default_factory=list)
    source: str = ""
    target: str = ""
    """The source and target of a live migration in progress."""
    dangling: list[str] = field(default_factory=list)
    """The source nodes of live migrations that are complete except for the final stop."""
    lock: str = ""
    """The node to which the resource is locked while that node is shut down."""


@dataclass(slots=True, kw_only=True, eq=False)
class Replica:
    """A container of a bundle, with its associated resources."""

    container: Resource
    address: Resource | None = None
    connection: Resource | None = None
    child: Resource | None = None
    node: str = ""
    """The guest node inside the container."""


@dataclass(slots=True, kw_only=True, eq=False)
class Location:
    """A location constraint: the scores that a resource gives to nodes."""

    resource: str
    scores: dict[str, int]
    role: Role = Role.UNKNOWN
    discovery: Discovery = Discovery.ALWAYS


@dataclass(slots=True, kw_only=True, eq=False)
class Pair:
    """A colocation constraint: the dependent runs with the primary, or apart from it if the score is < 0."""

    dependent: str
    primary: str
    score: int
    dependent_role: Role = Role.UNKNOWN
    primary_role: Role = Role.UNKNOWN
    attribute: str = ""
    """The node attribute whose values are compared; empty to compare the nodes themselves."""
    has_influence: bool = True


@dataclass(slots=True, kw_only=True, eq=False)
class Order:
    """An order between actions of two resources. ``rules`` combines flags from ``order_flags``."""

    first: str
    first_action: str
    then: str
    then_action: str
    rules: int


@dataclass(slots=True, kw_only=True, eq=False)
class Gate:
    """An order in which the ``thens`` can run once at least ``minimum`` of the ``firsts`` can."""

    name: str
    minimum: int
    firsts: Sequence[str]
    """Resource ids. The instances of a clone are counted separately."""
    first_action: str
    thens: Sequence[str]
    then_action: str
    rules: int


@dataclass(slots=True, kw_only=True, eq=False)
class Ticket:
    """A resource's dependency on a ticket that is not granted or is on standby."""

    resource: str
    is_granted: bool
    """True if the ticket is granted but on standby."""
    role: Role = Role.UNKNOWN
    loss: Loss = Loss.STOP


@dataclass(slots=True, kw_only=True, eq=False)
class Spread:
    """A set of primitives that are spread over nodes or zones. Pacemaker has no such constraint."""

    members: Sequence[str]
    attribute: str = ""
    """The node attribute that defines a place, such as a zone; empty if each node is a place."""
    most: int = 1
    """The most members in one place; 0 for the number that an even distribution needs."""
    is_preference: bool = False
    """Whether the limit is ignored when it would leave no node."""


@dataclass(slots=True, kw_only=True, eq=False)
class Cluster:
    """The complete input of a plan."""

    nodes: Sequence[Node]
    """Sorted by name."""
    resources: Sequence[Resource]
    """By priority, then as configured."""
    locations: Sequence[Location] = ()
    pairs: Sequence[Pair] = ()
    orders: Sequence[Order | Gate] = ()
    tickets: Sequence[Ticket] = ()
    spreads: Sequence[Spread] = ()
    tunables: Tunables = field(default_factory=Tunables)
    load: Mapping[str, int] = field(default_factory=dict)
    """Node -> the number of resources on it that are not part of this plan."""
