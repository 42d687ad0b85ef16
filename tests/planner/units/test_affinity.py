# SPDX-License-Identifier: LGPL-2.1-or-later
"""PreferWith= and PreferApart= act like a finite colocation in Pacemaker, but move no running unit."""

from dataclasses import replace

from hypothesis import given, settings
from hypothesis import strategies as st

from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.importers.cib.scheduler.schedule import plan as plan_by_core
from synod.model.attributes import INFINITY, Preference
from synod.model.placement import Affinity
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.core.facts import Cluster, Location, Node, Pair, Resource, Role
from synod.planner.units.placer import NATIVE, Placer
from synod.planner.units.plan import Placement, decide
from tests.planner.clusters import NODES, U, V, clusters, hold, make, spec_of

Scores = dict[NodeName, int]
bans = st.dictionaries(st.sampled_from(NODES), st.just(-INFINITY), max_size=2)
scores = st.dictionaries(st.sampled_from(NODES), st.sampled_from([-INFINITY, -40, 30, 50, 70]), max_size=3)
places = st.none() | st.sampled_from(NODES)


def natively(
    request: int, likes: dict[UnitName, Scores], running: dict[UnitName, NodeName]
) -> dict[UnitName, NodeName | None]:
    """Let the engine's planner place two units, of which the first would like something of the second."""
    company = (Affinity(unit=V, score=abs(request)),)
    about = {"prefer_with" if request > 0 else "prefer_apart": company}
    prefer = {
        unit: tuple(Preference(attribute="name", value=node, score=score) for node, score in table.items())
        for unit, table in likes.items()
    }
    state = make(
        UnitSpec(unit=U, stickiness=0, prefer=prefer[U], **about),  # type: ignore[arg-type]
        UnitSpec(unit=V, stickiness=0, prefer=prefer[V]),
    )
    for unit, node in running.items():
        hold(state, unit, node)
    found: dict[UnitName, NodeName | None] = {**dict.fromkeys((U, V)), **running}
    decisions = decide(state, list(state.rows))
    return found | {one.unit: one.node for one in decisions if isinstance(one, Placement)}


def as_pacemaker(
    request: int, likes: dict[UnitName, Scores], running: dict[UnitName, NodeName]
) -> dict[UnitName, NodeName | None]:
    """Let the core do it as for an imported configuration, where INFINITY keeps what runs in its place."""
    found = plan_by_core(
        Cluster(
            nodes=[Node(name=name, is_online=True, is_seen=True) for name in NODES],
            resources=[
                Resource(
                    id=unit,
                    name=unit,
                    table=dict.fromkeys(NODES, 0),
                    stickiness=INFINITY if unit in running else 0,
                    active=[running[unit]] if unit in running else [],
                    role=Role.STARTED if unit in running else Role.STOPPED,
                )
                for unit in (U, V)
            ],
            locations=[Location(resource=unit, scores=dict(table)) for unit, table in likes.items()],
            pairs=[Pair(dependent=U, primary=V, score=request)],
            tunables=NATIVE,
        )
    )
    where = {place.resource: place.nodes for place in found.places}
    return {unit: NodeName(where[unit][0][0]) if where.get(unit) else None for unit in (U, V)}


@settings(max_examples=400)
@given(st.sampled_from([-60, -45, -1, 1, 45, 60]), scores, scores, bans, places, st.booleans())
def test_two_units_are_placed_as_by_pacemaker(
    request: int, first: Scores, second: Scores, banned: Scores, place: NodeName | None, is_second: bool
) -> None:
    """One of the units already runs, or the unit with the affinity has no other preferences."""
    running = {} if place is None else {V if is_second else U: place}
    likes = {
        U: banned if place is None else {} if U in running else first,
        V: {} if V in running else second,
    }
    assert natively(request, likes, running) == as_pacemaker(request, likes, running)


@given(clusters())
def test_an_affinity_keeps_no_unit_from_running(state: ClusterState) -> None:
    placed = {name: tuple(grant.node for grant in row.grants.values()) for name, row in state.rows.items()}
    for row in state.rows.values():
        before = Placer(state, dict(placed)).open_nodes(row, placed)
        bare = make(nodes=tuple(state.nodes))
        bare.nodes = state.nodes
        for unit, other in state.rows.items():
            spec = replace(spec_of(state, unit), prefer_with=(), prefer_apart=())
            text = bare.specs.add(spec)
            bare.rows[unit] = replace(other, spec=spec, reports=NodeMap(dict.fromkeys(other.reports, text)))
            bare.edges.replace(None, spec)
        assert Placer(bare, dict(placed)).open_nodes(bare.rows[row.unit], placed) == before
        assert (Placer(state, dict(placed)).place(row) is not None) == bool(before)
