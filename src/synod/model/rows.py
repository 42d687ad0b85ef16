# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rows of the replicated state: one per unit, one per node."""

from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.model.attributes import (
    ATTRIBUTES_MAX,
    BUILT_IN,
    NAME,
    ROLE,
    is_attribute_name,
    is_attribute_value,
)
from synod.model.commands import (
    Desired,
    NewGrant,
    NodeState,
    OneshotResult,
    RequestedRole,
    SetNode,
    StopReason,
)
from synod.model.spec import Reaction, UnitSpec
from synod.model.unit_state import AUTO_RESTART, DOWN_STATES, UP_STATES

LEASE_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The shortest lease, and the usual one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """The right to run one instance of a unit on one node."""

    instance: int
    node: NodeName
    epoch: Epoch
    is_revoked: bool = False
    """The holder is to stop the unit; until it has, nobody else may have the instance."""
    relieves: int | None = None
    """The instance that leaves its node when this one is up; until then it does not count as one more."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """Why a wanted unit is not granted again before somebody asks for it."""

    node: NodeName
    ending: StopReason
    reason: str
    was_skipped: bool = False
    """Whether it never ran, for a condition of its own did not hold there."""
    ends_with_pause: bool = False
    """Whether it is recovered after all when the cluster is not paused any more."""
    is_done: bool = False
    """Whether it was never to stay up: it has done its work, or was skipped. What requires it may start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailCount:
    """Failures of a unit on one node that are recent enough to count."""

    count: int
    reason: str
    """Of the last one."""


@dataclass(slots=True, kw_only=True)
class Row:
    """The replicated state of one unit."""

    unit: UnitName
    spec: UnitSpec | None = None
    """The adopted annotation; None while no node has the unit or while the nodes disagree from the start."""
    reports: dict[NodeName, str] = field(default_factory=dict)
    """Digest of the annotation on each node that has the unit."""
    desired: Desired | None = None
    revision: int = 0
    """Log index of the last start or stop request."""
    grants: dict[int, Grant] = field(default_factory=dict)
    pin: NodeName | None = None
    """Where the last ``move`` sent it."""
    failure: Failure | None = None
    has_been_up: bool = False
    """Whether it was active since somebody asked for it: a start that fails before that is not recovered."""
    fail_counts: dict[NodeName, FailCount] = field(default_factory=dict)
    homes: dict[int, NodeName] = field(default_factory=dict)
    """Where each instance was granted last: it stays there if it can."""
    observed: dict[NodeName, str] = field(default_factory=dict)
    """What each node said last; of what runs everywhere, whether it is down since it was asked for."""
    found: dict[NodeName, int] = field(default_factory=dict)
    """Nodes on which it ran without a grant when they first annotated it, and since which entry."""

    kept: int | None = None
    """How many copies were granted in place while nobody has asked for the unit: no more are started."""
    stopped_with: dict[UnitName, int] = field(default_factory=dict)
    """Units with which it went down, and the last word on each then: with their start it comes back."""
    causes: tuple[UnitName, ...] = ()
    """Whose ends led to its start, the last one last; nobody's when somebody asked for it."""
    start_locks: dict[NodeName, Epoch] = field(default_factory=dict)
    """The grants under which it may start while those wait that must not start with it."""
    may_fail_back: bool = False
    """Whether a node has come back since it was placed and annotated (Failback=yes)."""
    lacks: dict[str, bool] = field(default_factory=dict)
    """Tickets that it needs and that do not count now, and whether it goes down for the want of each."""
    is_paused: bool = False
    """Whether the whole cluster is left to administrators."""
    awaited: NodeName | None = None
    """The node that was shut down under it, and for which it stays down (OnNodeShutdown=wait)."""
    oneshot_results: dict[NodeName, OneshotResult] = field(default_factory=dict)
    """Of what runs everywhere: where it has done its work, or was skipped, since it was asked for."""
    done_for: int | None = None
    """The revision for which those are enough."""
    stopping: dict[NodeName, UnitName] = field(default_factory=dict)
    """Nodes on which it was up when a stop in the log reached it, and still is; and whose stop that was."""

    def copy(self) -> "Row":
        """Return a row that shares nothing with this one that can be changed."""
        return replace(
            self, reports=dict(self.reports), grants=dict(self.grants), fail_counts=dict(self.fail_counts),
            homes=dict(self.homes), observed=dict(self.observed), found=dict(self.found),
            stopped_with=dict(self.stopped_with), lacks=dict(self.lacks),
            oneshot_results=dict(self.oneshot_results),
            stopping=dict(self.stopping), start_locks=dict(self.start_locks),
        )  # fmt: skip

    @property
    def is_per_node(self) -> bool:
        """Whether the adopted annotation has Instances=all. False while no annotation is adopted."""
        return self.spec is not None and not self.spec.is_exclusive

    def hosts(self) -> list[NodeName]:
        """List the nodes that may run the unit: all that have a per-node unit, else the grant holders."""
        return list(self.reports) if self.is_per_node else [grant.node for grant in self.grants.values()]

    @property
    def is_wanted(self) -> bool:
        """Whether it should run and nothing speaks against trying."""
        return self.desired is Desired.STARTED and self.failure is None

    @property
    def comes_back(self) -> bool:
        """Whether it is wanted, if only once the cluster is not paused any more."""
        return self.desired is Desired.STARTED and (self.failure is None or self.failure.ends_with_pause)

    @property
    def is_done(self) -> bool:
        """Whether it has done since it was asked for what there was to do, and is not active for that."""
        return self.failure.is_done if self.failure is not None else self.done_for == self.revision

    def is_done_on(self, node: NodeName) -> bool:
        """Whether a node's instance of what runs everywhere is done for the last word."""
        return (
            node in self.oneshot_results
            and self.oneshot_results[node].revision == self.revision
            and self.has_ended_on(node)
        )

    @property
    def is_due(self) -> bool:
        """Whether it should run and has the tickets for it, so that only a node may be missing."""
        return self.is_wanted and not self.lacks

    @property
    def is_frozen(self) -> bool:
        """Whether it may run on without a ticket, and would not come back if it was moved."""
        return bool(self.lacks) and not any(self.lacks.values())

    @property
    def is_left_alone(self) -> bool:
        """Whether only administrators start, stop and move it (Manage=no, or a pause)."""
        return self.spec is not None and (self.is_paused or not self.spec.is_managed)

    @property
    def ends_when_failed(self) -> bool:
        """Whether its first failure is the end of it in the whole cluster (OnUnitFailure=stop)."""
        is_stopped = self.spec is not None and self.spec.when_failed is Reaction.STOP
        return is_stopped and not self.is_left_alone

    @property
    def is_seen_up(self) -> bool:
        """Whether a node has said, after the fact, that it is active there."""
        return any(state in UP_STATES for state in self.observed.values())

    @property
    def is_seen_alive(self) -> bool:
        """Whether a node has said that it is active there, or about to be without a further word."""
        return self.is_seen_up or any(one in ("activating", AUTO_RESTART) for one in self.observed.values())

    @property
    def is_seen_gone(self) -> bool:
        """Whether all nodes that have said something of it have said that it is down."""
        return all(map(self.has_ended_on, self.observed))

    @property
    def is_left_down(self) -> bool:
        """Whether the instances of what runs everywhere are said to be down, whatever is wanted of them."""
        return self.is_per_node and bool(self.observed) and self.is_seen_gone

    @property
    def has_ended(self) -> bool:
        """Whether it is down by itself, and stays so without a further word."""
        if self.is_per_node:
            return self.is_seen_gone
        return self.failure is not None and not self.grants

    def has_ended_on(self, node: NodeName) -> bool:
        """Whether a node has said that it is down; of what runs everywhere, since it was asked for."""
        return self.observed.get(node) in DOWN_STATES

    def take_stopped(self) -> list[UnitName]:
        """Forget the stops that have found their instances down; name whose stops they were."""
        down = [node for node in self.stopping if self.observed.get(node) not in UP_STATES]
        return [self.stopping.pop(node) for node in down]

    def lose(self, grant: Grant, ending: StopReason, reason: str) -> None:
        """Take a grant of which nothing runs any more.

        What is left alone then stays down until somebody starts it, unless it is on its way elsewhere.
        """
        del self.grants[grant.instance]
        for successor in [
            successor for successor in self.grants.values() if successor.relieves == grant.instance
        ]:
            self.grants[successor.instance] = replace(successor, relieves=None)
            self.homes.pop(grant.instance, None)
        if self.is_left_alone and self.is_wanted and not grant.is_revoked:
            is_managed = self.spec is not None and self.spec.is_managed
            self.failure = Failure(
                node=grant.node, ending=ending, reason=reason, ends_with_pause=is_managed
            )

    def grant(self, order: NewGrant, index: int) -> None:
        """Give an instance to a node; what runs there already is wanted, since somebody has started it."""
        self.grants[order.instance] = Grant(
            instance=order.instance, node=order.node, epoch=Epoch(index), relieves=order.relieves
        )
        self.homes[order.instance], self.may_fail_back, self.pin = order.node, False, None
        self.awaited = None
        if order.in_place:
            del self.found[order.node]
            self.has_been_up, self.failure = True, None
            if self.desired is not Desired.STARTED:
                self.desired, self.revision, self.kept = Desired.STARTED, index, 0
            self.kept = self.kept + 1 if self.kept is not None else None

    @property
    def counted(self) -> list[Grant]:
        """Its grants as Instances= counts them: without those that are about to relieve others."""
        return [grant for grant in self.grants.values() if grant.relieves is None]

    def source_of(self, grant: Grant) -> str:
        """Name the node that an instance is to leave when this one is up; empty when there is none."""
        relieved = self.grants.get(grant.relieves) if grant.relieves is not None else None
        return relieved.node if relieved is not None else ""

    def relief(self, grant: Grant) -> Grant | None:
        """Return the grant that is to relieve another one."""
        return next(
            (successor for successor in self.grants.values() if successor.relieves == grant.instance), None
        )

    def forget_ends(self) -> None:
        """Forget where it is down, so that its nodes say so again."""
        self.observed = {node: active for node, active in self.observed.items() if active not in DOWN_STATES}
        self.oneshot_results = {}

    def forget_node(self, node: NodeName) -> None:
        """Forget what a node has said that is no member any more."""
        self.observed.pop(node, None)
        self.oneshot_results.pop(node, None)
        self.stopping.pop(node, None)

    def grant_on(self, node: NodeName) -> Grant | None:
        """Return the grant that a node holds."""
        return next((grant for grant in self.grants.values() if grant.node == node), None)

    def is_given_up_on(self, node: NodeName) -> bool:
        """Whether it failed there as often as FailureLimit= allows."""
        fail_count = self.fail_counts.get(node)
        limit = self.spec.failure_limit if self.spec is not None else 0
        return fail_count is not None and 0 < limit <= fail_count.count


@dataclass(slots=True, kw_only=True)
class NodeRow:
    """The replicated state of one node."""

    name: NodeName
    address: str
    port: int
    fingerprint: str
    role: RequestedRole = RequestedRole.AUTOMATIC
    state: NodeState = NodeState.UNMANAGED
    boot: str = ""
    """Incarnation that the node itself last reported; grants of another one are void."""
    since: int = 0
    """Index of the last word on the node's state."""
    is_drained: bool = False
    has_watchdog: bool = False
    """Whether this incarnation resets itself when its lease runs out."""
    fences: tuple[NodeName, ...] = ()
    """Nodes that this one could fence."""
    attributes: dict[str, str] = field(default_factory=dict)
    """What administrators say of it (set-attribute); those that are built in are not among them."""
    lease_usec: int = LEASE_USEC
    """The longest lease that this incarnation has asked for. It never shrinks: so a node that is behind in
    the log counts on no more than the others wait for.
    """

    def apply_set_node(self, command: SetNode) -> None:
        """Record the incarnation, the watchdog setting and the lease that the node reports."""
        if command.boot != self.boot:
            self.boot, self.has_watchdog, self.lease_usec = command.boot, True, LEASE_USEC
        if command.has_watchdog is not None:
            self.has_watchdog = command.has_watchdog
        self.lease_usec = max(self.lease_usec, command.lease_usec)

    @property
    def may_be_granted(self) -> bool:
        """Whether new grants may go to this node."""
        return (
            self.state is NodeState.ONLINE and not self.is_drained and self.role is not RequestedRole.WITNESS
        )

    def is_same_boot(self, incarnation: str) -> bool:
        """Whether an incarnation follows this one without a reboot; it counts on after a "+" then."""
        return incarnation.partition("+")[0] == self.boot.partition("+")[0]

    def attribute(self, name: str) -> str | None:
        """Return an attribute, set or built in; None when the node does not have it."""
        if name == NAME:
            return self.name
        return self.role.value if name == ROLE else self.attributes.get(name)

    def set_attribute(self, name: str, value: str) -> str:
        """Set an attribute, or take it away with an empty value; return why not."""
        if name in BUILT_IN:
            return f"the attribute '{name}' is built in"
        if not is_attribute_name(name) or (value and not is_attribute_value(value)):
            return f"'{name}={value}' has an invalid attribute name or value"
        if not value:
            self.attributes.pop(name, None)
        elif name not in self.attributes and len(self.attributes) >= ATTRIBUTES_MAX:
            return f"'{self.name}' already has the maximum of {ATTRIBUTES_MAX} attributes"
        else:
            self.attributes[name] = value
        return ""


def barred(spec: UnitSpec, node: NodeRow) -> str:
    """Say which key of the annotation, or what role, keeps a unit off a node for good; empty: none."""
    if node.role is RequestedRole.WITNESS:
        return "a witness runs no units"
    if spec.nodes and node.name not in spec.nodes:
        return f"not in Nodes={' '.join(spec.nodes)}"
    if node.name in spec.avoid_nodes:
        return "AvoidNodes= names it"
    for condition in spec.where:
        found = node.attribute(condition.attribute)
        if not condition.holds(found):
            known = "has no such attribute" if found is None else f"has {condition.attribute}={found}"
            return f"Where={condition}, and the node {known}"
    return ""
