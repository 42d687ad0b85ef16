# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the general planner is told: nodes, resources with their state, constraints and tunables.

Decides nothing. Whoever knows a cluster fills these in, and hands them over: histories are already replayed,
rules evaluated, names resolved. The words are Pacemaker's. Nodes and resources refer to each other by name.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from synod.model.attributes import INFINITY


class Role(IntEnum):
    """What an instance does; a higher one includes the lower ones."""

    UNKNOWN = 0
    STOPPED = 1
    STARTED = 2
    UNPROMOTED = 3
    PROMOTED = 4


class Kind(IntEnum):
    """How a resource is made up; of two that ask for the same, the higher kind is heard first."""

    PRIMITIVE = 1
    GROUP = 2
    CLONE = 3
    BUNDLE = 4


class Needs(IntEnum):
    """What has to be given before a resource may start."""

    NOTHING = 0
    QUORUM = 1
    FENCING = 2


class Discovery(IntEnum):
    """Whether a resource is looked for on a node; of several words the strictest counts."""

    ALWAYS = 0
    NEVER = 1
    EXCLUSIVE = 2


class Multiple(IntEnum):
    """What is done when a resource runs more than once."""

    RESTART = 0
    STOP = 1
    BLOCK = 2
    UNEXPECTED = 3
    """Stop all copies but the one that is where it belongs."""


class Loss(IntEnum):
    """What is done with a resource whose ticket was lost."""

    STOP = 0
    DEMOTE = 1
    FENCE = 2
    FREEZE = 3


class NoQuorum(IntEnum):
    """What is done without a quorum."""

    STOP = 0
    IGNORE = 1
    FREEZE = 2
    DEMOTE = 3
    FENCE = 4


class Strategy(IntEnum):
    """How capacities count."""

    DEFAULT = 0
    UTILIZATION = 1
    MINIMAL = 2
    BALANCED = 3


@dataclass(slots=True, kw_only=True)
class Tunables:
    """Where clusters differ in taste; the defaults are Pacemaker's."""

    is_symmetric: bool = True
    has_quorum: bool = True
    no_quorum: NoQuorum = NoQuorum.STOP
    fences: bool = True
    """Whether nodes are fenced at all."""
    has_device: bool = False
    """Whether there is something to fence with."""
    unfences: bool = False
    fences_remote_without_quorum: bool = False
    fence_action: str = "reboot"
    fences_at_once: bool = True
    """Whether several nodes are fenced in parallel."""
    strategy: Strategy = Strategy.DEFAULT
    probes: bool = True
    stops_all: bool = False
    locks: bool = False
    """Whether resources stay with a node that is shut down."""
    coordinator: str = ""
    """The node that carries out the plan: it is fenced or shut down last."""
    floor: int = 0
    """The least score with which a node will do. Above -INFINITY no sum of dislikes rules a node out."""
    repairs: int = 0
    """How many others may be moved to make room for one that fits nowhere. Pacemaker moves none."""
    tries: int = 20_000
    """How many places are tried for it."""


@dataclass(slots=True, kw_only=True, eq=False)
class Node:
    """One node: a machine, a remote one, or a guest that a resource brings along."""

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
    """Whether nobody knows what runs there."""
    is_seen: bool = False
    is_leaving: bool = False
    is_standby: bool = False
    is_maintained: bool = False
    is_pending: bool = False
    is_reset: bool = False
    """Whether a remote node or guest has to be started anew."""
    was_fenced: bool = False
    is_probed: bool = True

    @property
    def is_guest(self) -> bool:
        """Whether a resource runs it."""
        return self.is_remote and bool(self.launcher)

    @property
    def is_usable(self) -> bool:
        """Whether anything may be placed there."""
        return self.is_online and not (
            self.is_leaving or self.is_unclean or self.is_standby or self.is_maintained
        )


@dataclass(slots=True, kw_only=True, eq=False)
class Resource:
    """A resource as it is configured, and what its history amounts to."""

    id: str
    """Unique; instances of clones end in ``:NUMBER``."""
    name: str = ""
    """As configured, without a number."""
    kind: Kind = Kind.PRIMITIVE
    children: list["Resource"] = field(default_factory=list)

    priority: int = 0
    stickiness: int = 0
    threshold: int = INFINITY
    """How many failures ban it from a node; 0 for never."""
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
    """Whether attributes of a guest's host count instead of the guest's own."""

    instances: int = 1
    per_node: int = 1
    promoted: int = 1
    promoted_per_node: int = 1
    minimum: int = 0
    """How many instances have to run before what comes after."""

    is_connection: bool = False
    reconnects: bool = False
    launcher: str = ""
    launched: list[str] = field(default_factory=list)
    nests: bool = False
    """Whether it connects the inside of a bundle."""
    replicas: list["Replica"] = field(default_factory=list)

    role: Role = Role.STOPPED
    next_role: Role = Role.UNKNOWN
    """The highest that is allowed, unknown when any is."""
    active: list[str] = field(default_factory=list)
    pending_on: str = ""
    known: dict[str, None] = field(default_factory=dict)
    """The nodes of which it is known whether it runs there."""
    history_name: str = ""
    table: Mapping[str, int] = field(default_factory=dict)
    discovery: dict[str, Discovery] = field(default_factory=dict)
    is_exclusive: bool = False
    """Whether only nodes that are named so may run it."""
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
    """Nodes on which it was found that it has to stop, or (false) that it has stopped by now."""
    demotes: list[str] = field(default_factory=list)
    source: str = ""
    target: str = ""
    """Between which nodes a live migration is under way."""
    dangling: list[str] = field(default_factory=list)
    """Nodes that a live migration has left, but for the last stop."""
    lock: str = ""
    """The node that keeps it while that is shut down."""


@dataclass(slots=True, kw_only=True, eq=False)
class Replica:
    """One container of a bundle and what belongs to it."""

    container: Resource
    address: Resource | None = None
    connection: Resource | None = None
    child: Resource | None = None
    node: str = ""
    """The guest inside."""


@dataclass(slots=True, kw_only=True, eq=False)
class Location:
    """How much a resource likes some nodes."""

    resource: str
    scores: dict[str, int]
    role: Role = Role.UNKNOWN
    discovery: Discovery = Discovery.ALWAYS


@dataclass(slots=True, kw_only=True, eq=False)
class Pair:
    """The dependent goes where the primary goes, or stays away from it."""

    dependent: str
    primary: str
    score: int
    dependent_role: Role = Role.UNKNOWN
    primary_role: Role = Role.UNKNOWN
    attribute: str = ""
    """The node attribute that has to be the same; empty for the node itself."""
    has_influence: bool = True


@dataclass(slots=True, kw_only=True, eq=False)
class Order:
    """One action of a resource comes before one of another; what follows from that is in ``rules``."""

    first: str
    first_action: str
    then: str
    then_action: str
    rules: int


@dataclass(slots=True, kw_only=True, eq=False)
class Gate:
    """Some actions can be done when enough of others can."""

    name: str
    minimum: int
    firsts: Sequence[str]
    """Resources; of a clone, its instances are counted."""
    first_action: str
    thens: Sequence[str]
    then_action: str
    rules: int


@dataclass(slots=True, kw_only=True, eq=False)
class Ticket:
    """A resource that needs a ticket which is not there."""

    resource: str
    is_granted: bool
    """It is, but it is on standby."""
    role: Role = Role.UNKNOWN
    loss: Loss = Loss.STOP


@dataclass(slots=True, kw_only=True, eq=False)
class Spread:
    """A set of primitives that keep apart; Pacemaker has no such thing."""

    members: Sequence[str]
    attribute: str = ""
    """The node attribute that makes up a place, such as a zone; empty for the node itself."""
    most: int = 1
    """How many may be in one place; 0 for as many as it takes when they are spread evenly."""
    is_preference: bool = False
    """Whether it gives way where it would leave no node."""


@dataclass(slots=True, kw_only=True, eq=False)
class Cluster:
    """All that a plan is made from."""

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
    """Node -> how many other resources it runs, which are not in question."""
