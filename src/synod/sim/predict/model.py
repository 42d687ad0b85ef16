# SPDX-License-Identifier: LGPL-2.1-or-later
"""The input of a prediction: a replicated state, and the facts that the log does not record."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from synod.base.errors import ConfigError
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.cluster.leader import SINGLE_TIER_NODES_MAX
from synod.engine.cluster.voters import choose_voters
from synod.log.protocol.timing import Timing
from synod.model.commands import (
    Command,
    Desired,
    NodeState,
    ReportSpecs,
    SetDesired,
    SetMesh,
    SetTicket,
    SpecReport,
    TicketVerb,
)
from synod.model.data_reports import Data
from synod.model.levels import SUPPORTED_LEVEL
from synod.model.rows import NodeRow
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.unit_state import UP_STATES

JOB_USEC: Final = 100 * USEC_PER_MSEC
"""The assumed time of a start or a stop. It is short, so that a result shows the cluster's own share."""
FENCE_USEC: Final = 1 * USEC_PER_SEC
"""The assumed time of a fence device: that of a switched power outlet."""
PROMOTION_SCORE: Final = "1"
"""The score that every instance of a promotable OCF resource is assumed to report."""

Placement = dict[UnitName, tuple[NodeName, ...]]
"""The sorted nodes on which each unit is active."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterModel:
    """A cluster with a quorum and the embedded log. Times are in microseconds."""

    state: ClusterState
    """A simulation works on a copy."""
    voters: tuple[NodeName, ...]
    leader: NodeName
    timing: Timing = field(default_factory=Timing)
    oneshots: frozenset[UnitName] = frozenset()
    """The units that end with their start."""
    start_usec: Mapping[UnitName, int] = field(default_factory=dict)
    """A unit that is missing here or in ``stop_usec`` takes JOB_USEC."""
    stop_usec: Mapping[UnitName, int] = field(default_factory=dict)
    fence_usec: int = FENCE_USEC
    data: Mapping[UnitName, Data] = field(default_factory=dict)
    """What a look at a service finds on any node. The state has what the real nodes have found."""

    @property
    def online(self) -> tuple[NodeName, ...]:
        """The sorted nodes that are simulated. All others are off."""
        return tuple(sorted(name for name, row in self.state.nodes.items() if row.state is NodeState.ONLINE))

    @property
    def placement(self) -> Placement:
        """Where the log shows each annotated unit as active, sorted by unit."""
        online = self.online
        return {
            unit: tuple(name for name in online if row.observed.get(name) in UP_STATES)
            for unit, row in sorted(self.state.rows.items())
            if row.spec is not None
        }


def new_cluster(
    nodes: Iterable[NodeRow], specs: Sequence[UnitSpec], requests: Sequence[Command] | None = None
) -> ClusterModel:
    """Return a cluster in which these units are wanted, as after a boot, but not placed yet.

    The nodes must be online, and not only witnesses. The tickets that the units need are granted. A unit
    in OnFailure= or OnSuccess= of another unit gets no start request. If there are ``requests``, they
    replace these grants and starts. Raises ConfigError if one of them is refused.
    """
    rows = {row.name: row for row in nodes}
    state = ClusterState(cluster="simulated", cluster_id="simulated", nodes=rows, level=SUPPORTED_LEVEL)
    voters = choose_voters(state.nodes, ())
    reports = tuple(SpecReport(unit=spec.unit, spec=spec) for spec in specs)
    handlers = {unit for spec in specs for unit in (*spec.on_failure, *spec.on_success)}
    tickets = sorted({name for spec in specs for name in spec.tickets})
    commands: list[Command] = [
        SetTicket(ticket=name, verb=TicketVerb.GRANT, at_usec=0) for name in tickets if requests is None
    ]
    if len(state.nodes) > SINGLE_TIER_NODES_MAX:
        commands.append(SetMesh(nodes=tuple(sorted(voters))))
    workers = [name for name, row in state.nodes.items() if row.is_worker]
    commands += [ReportSpecs(node=name, reports=reports) for name in workers]
    commands += [
        SetDesired(unit=spec.unit, desired=Desired.STARTED, node=voters[0], only_if_absent=True)
        for spec in specs
        if spec.unit not in handlers and requests is None
    ]
    for index, command in enumerate(commands, 1):
        state.apply(command, index)
    for index, command in enumerate(requests or (), len(commands) + 1):
        if refusal := state.apply(command, index).refusal:
            raise ConfigError(f"a command is refused: {refusal}")
    return ClusterModel(state=state, voters=tuple(voters), leader=voters[0])
