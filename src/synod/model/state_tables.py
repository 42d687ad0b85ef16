# SPDX-License-Identifier: LGPL-2.1-or-later
"""The data of the replicated state, and the queries about it. state.py applies the entries of the log."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from synod.base.codec import SINCE
from synod.base.ids import NodeName, UnitName
from synod.model import adoption, members, prerelease
from synod.model.adoption import Annotations
from synod.model.applications import Applications
from synod.model.attributes import FENCE_PROOF, value_of
from synod.model.commands import AddToken, Alarm, Desired, Join, NodeState, Origin, Proof, SetNode
from synod.model.facts import Facts
from synod.model.files.store import FileStore
from synod.model.ocf_rules import ResourceRules
from synod.model.proofs import Reach, reach_of
from synod.model.providers import Providers
from synod.model.rows import NodeRow, Row
from synod.model.sites.table import SiteTable
from synod.model.spec_index import Edges, SpecIndex, closure
from synod.model.tickets import Ticket
from synod.model.transaction import Transaction

FENCE_PROOF_LEVEL = 2
"""The feature level from which FenceProof= applies, and ReportDevices has the delays."""


@dataclass(slots=True, kw_only=True)
class StateTables:
    """The units, nodes, tokens and tickets of a cluster. Every instance is a ``ClusterState``."""

    rows: dict[UnitName, Row] = field(default_factory=dict)
    nodes: dict[NodeName, NodeRow] = field(default_factory=dict)
    alarms: list[tuple[int, Alarm]] = field(default_factory=list)
    specs: SpecIndex = field(default_factory=SpecIndex)
    edges: Edges = field(default_factory=Edges)

    # The order of the remaining fields is the format of snapshots.
    cluster: str = ""
    cluster_id: str = ""
    applied: int = 0
    """Index of the last entry applied."""
    revision: int = 0
    """Index of the last entry that a plan could depend on."""
    rotation: int = 0
    """The index of the last RotateKeys or RemoveNode. The leader replaces a gossip key that is older."""
    tokens: dict[str, AddToken] = field(default_factory=dict)
    successor: str = ""
    """The backend of the log that has replaced this log. Once it is set, every command is refused."""
    tickets: dict[str, Ticket] = field(default_factory=dict)
    is_paused: bool = False
    properties: dict[str, str] = field(default_factory=dict)
    """The cluster properties that were set; see ``attributes.PROPERTIES``."""
    level: int = 1
    """The highest feature level that all members have supported at once (see levels.py)."""
    poweroff: int = 0
    """The index of the last PowerOff. It applies to a node until a later entry sets that node's state."""
    files: FileStore = field(default_factory=FileStore)
    pause_index: int = 0
    """The index of the last Pause."""
    mesh: tuple[NodeName, ...] = ()
    """The nodes of the mesh, as of the entry ``mesh_index``; empty if the cluster has a single tier."""
    mesh_index: int = 0
    applications: Applications = field(default_factory=Applications)
    sites: SiteTable = field(default_factory=SiteTable)
    recorded_facts: tuple[str, ...] = field(default=(), metadata={SINCE: 2})
    """The attributes that a program has set, or that have been current or stale on some node."""
    last_number: int = field(default=0, metadata={SINCE: 2})
    """The highest ``NodeRow.number`` that any member has had."""

    @property
    def is_prerelease(self) -> bool:
        """Whether the rules of prerelease.py apply to the next entry."""
        return prerelease.is_in_effect(self.nodes)

    def properties_at(self, level: int) -> dict[str, str]:
        """Return the properties that keep this cluster's behaviour at a level with other defaults."""
        is_changed = self.level < FENCE_PROOF_LEVEL <= level and any(
            row.fences for row in self.nodes.values()
        )
        return {FENCE_PROOF: "device"} | self.properties if is_changed else self.properties

    @property
    def demands_device(self) -> bool:
        """Whether a fence device replaces the watchdog of its node, instead of being used before it."""
        return self.level < FENCE_PROOF_LEVEL or value_of(self.properties, FENCE_PROOF) == "device"

    def nodes_with_device(self) -> frozenset[NodeName]:
        """Return the nodes for which any node, online or not, has a fence device that is not auxiliary."""
        return frozenset(name for row in self.nodes.values() for name in row.fences)

    def resource(self, name: str) -> ResourceRules:
        """Return access to an OCF resource, which need not exist. It is valid until the next entry."""
        return ResourceRules(name, self.applications.resources, self.rows, self.nodes)

    @property
    def facts(self) -> Facts:
        """The attributes that are facts about data. The result is valid until the next entry."""
        return Facts(
            self.recorded_facts,
            self.nodes,
            self.rows,
            self.applications.resources,
            self.sites.registry.tickets,
        )

    @property
    def providers(self) -> Providers:
        """The rule that starts the providers of a takeover. The result is valid until the next entry."""
        return Providers(self.rows, self.nodes, self.specs, self.edges, self.level)

    def tied_followers(self, units: Iterable[UnitName]) -> list[Row]:
        """List the followers in the groups of these units, placed or not, and among the units themselves.

        The followers of a unit with several instances are not tied to each other.
        """
        rows = self.rows

        def neighbors(unit: UnitName) -> list[UnitName]:
            named = (name for name in rows[unit].followed if name in rows and rows[name].is_single)
            return [*named, *(name for name in self.edges.followed_by.get(unit, ()) if name in rows)]

        return [
            rows[name]
            for name in closure(filter(rows.__contains__, units), neighbors)
            if rows[name].followed
        ]

    def level_refusal(self, command: Join | SetNode) -> str:
        """Return why the feature level of a node's agent is too low for this cluster, or ""."""
        if command.level is None or command.level >= self.level or prerelease.admits(self.nodes, command):
            return ""
        return (
            f"'{command.node}' supports feature level {command.level}, but the cluster has level "
            f"{self.level}; upgrade Synod on {command.node}"
        )

    def join_refusal(self, command: Join) -> str:
        """Return why a node cannot join with its token, or "". A wrong secret reveals nothing else."""
        is_taken = command.node in self.nodes and not self.nodes[command.node].is_former
        return members.refusal(self.tokens, command, is_name_taken=is_taken) or self.level_refusal(command)

    def reach(self, node: NodeRow, proof: Proof, disk: str = "") -> Reach:
        """Return what a proof about a node would end, and what would outlive it."""
        return reach_of(self.rows, self.applications.locks, node, proof, disk)

    @property
    def annotations(self) -> Annotations:
        """The rules that adopt annotations. The result is valid until the next entry."""
        return Annotations(self.rows, self.nodes, self.specs, self.edges, self.tickets, self.is_paused)

    def transaction(self, index: int) -> Transaction:
        """Begin a change of desired states by the entry at ``index``."""
        return Transaction(self.rows, self.edges, index, self.level, self.nodes)

    def lacking(self, units: tuple[UnitName, ...], desired: Desired) -> list[UnitName]:
        """List those of the units that have an adopted annotation, but not this desired state."""
        rows = (self.rows[unit] for unit in units if unit in self.rows)
        return [row.unit for row in rows if row.spec is not None and row.desired is not desired]

    def is_adopted(self, unit: UnitName) -> bool:
        """Whether a unit has an adopted annotation. If not, absence() has the reason."""
        row = self.rows.get(unit)
        return row is not None and row.spec is not None

    def is_child(self, node: NodeName) -> bool:
        """Whether the cluster has two tiers, and a node is outside the mesh."""
        return bool(self.mesh) and node not in self.mesh

    def may_run_exclusive(self, node: NodeName) -> bool:
        """Whether a node has a grant, a pre-existing instance or an enforced lock."""
        if node in self.applications.locks.enforced:
            return True
        return any(row.grant_on(node) is not None or node in row.found for row in self.rows.values())

    def is_off(self, node: NodeRow) -> bool:
        """Whether a node was confirmed off, or has reported its shutdown and the end of all its units.

        The caller must also check that the node is not connected: its agent exits last.
        """
        if not node.is_going_off or self.may_run_exclusive(node.name):
            return False
        listed = (row for row in self.rows.values() if row.is_per_node and node.name in row.observed)
        return all(row.has_ended_on(node.name) for row in listed)

    def awaits_proof(self, row: NodeRow, incarnation: str, origin: Origin) -> bool:
        """Whether an incarnation cannot register before the recorded incarnation is fenced.

        The new incarnation may run on a copy of the node's disk (docs/safety.md, 2.3). Its entry only makes
        the node lost.
        """
        is_open = row.state is not NodeState.FENCED and not row.is_ended_by(incarnation, origin)
        return is_open and self.may_run_exclusive(row.name)

    def absence(self, unit: UnitName) -> str:
        """Return the reason why a unit's desired state cannot be set."""
        return adoption.absence(unit, self.rows.get(unit), self.nodes)
