# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the model of the running cluster from the local agent. It changes nothing."""

from collections.abc import Iterator

from synod.api import methods
from synod.api.problems import require_member
from synod.base.errors import NotQuorateError, RefusedError
from synod.base.ids import NodeName
from synod.cli.common.options import Session
from synod.cli.verbs.files.plan import propose, query_times
from synod.config.schema import ETCD
from synod.config.settings import load_settings
from synod.host.paths import Paths
from synod.model.commands import NodeState
from synod.model.state import ClusterState
from synod.sim.predict.model import ClusterModel


def read_cluster(session: Session) -> tuple[ClusterModel, list[str]]:
    """Return the model, and sentences about what it simplifies.

    Raises SynodError without an agent or a quorum, and if etcd keeps the log.
    """
    reply = session.inquire(methods.STATUS).data
    state = propose(session, {}, ()).state
    status = require_member(reply)
    if not status["is_current"]:
        raise RefusedError("this node has not caught up with the log yet; try again, or ask another node")
    voters, leader = status["voters"], status["leader"]
    if status["log"] == ETCD:
        raise RefusedError(
            "etcd keeps this cluster's log, and the simulator has no model of etcd; "
            "to simulate the units with the embedded log, give a directory with their files"
        )
    if not leader or not {leader, *voters} <= state.nodes.keys():
        raise NotQuorateError("the cluster's leader or voters have just changed; try again")
    times = query_times(session, [unit for unit, row in state.rows.items() if row.spec is not None]).items()
    model = ClusterModel(
        state=state,
        voters=tuple(map(NodeName, voters)),
        leader=NodeName(leader),
        timing=load_settings(Paths.from_environment().root).settings.timing(),
        oneshots=frozenset(unit for unit, row in state.rows.items() if row.is_done),
        start_usec={unit: one.start.usec for unit, one in times if one.start and one.start.is_measured},
        stop_usec={unit: one.stop.usec for unit, one in times if one.stop and one.stop.is_measured},
    )
    return model, list(_assumptions(state))


def _assumptions(state: ClusterState) -> Iterator[str]:
    for name, row in sorted(state.nodes.items()):
        if row.state not in (NodeState.ONLINE, NodeState.LEFT):
            yield f"{name} is {row.state_text}, and is simulated as switched off."
    if any(row.auxiliary_fences for row in state.nodes.values()):
        yield "Auxiliary fence devices are not used."
    if state.sites.name:
        yield "Other sites are not simulated: no ticket expires or moves."
    if state.applications.inhibitors.by_id:
        yield "Recovery inhibitors use their longest delay."
