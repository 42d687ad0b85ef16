# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clusters for the planner's tests: built by hand, or generated with up to 4 nodes and 4 units."""

from dataclasses import replace

from hypothesis import strategies as st

from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.model.attributes import INFINITY, Condition, Operator, Preference
from synod.model.commands import Desired, NodeState, RequestedRole
from synod.model.placement import Affinity
from synod.model.rows import FailCount, Grant, NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState

A, B, C, D = (NodeName(letter) for letter in "abcd")
NODES = (A, B, C)
UNITS = tuple(UnitName(f"{letter}.service") for letter in "uvw")
U, V, W = UNITS
X = UnitName("x.service")


def make(*specs: UnitSpec, nodes: tuple[NodeName, ...] = NODES) -> ClusterState:
    """All nodes are online and have all units; all units are wanted."""
    state = ClusterState(cluster="c", cluster_id="i", revision=7)
    for name in nodes:
        state.nodes[name] = NodeRow(
            name=name, address=name, port=1, fingerprint="f", state=NodeState.ONLINE, boot="1"
        )
    for spec in specs:
        reports = NodeMap(dict.fromkeys(nodes, state.specs.add(spec)))
        state.rows[spec.unit] = Row(unit=spec.unit, spec=spec, reports=reports, desired=Desired.STARTED)
        state.edges.replace(None, spec)
    return state


def hold(state: ClusterState, unit: UnitName, *nodes: NodeName) -> None:
    for instance, node in enumerate(nodes):
        state.rows[unit].grants[instance] = Grant(instance=instance, node=node, epoch=Epoch(instance + 1))
        state.rows[unit].homes[instance] = node


def spec_of(state: ClusterState, unit: UnitName) -> UnitSpec:
    found = state.rows[unit].spec
    assert found is not None
    return found


some = st.integers(0, 5).map(lambda number: number == 0)


def few(draw: st.DrawFn, things: tuple[object, ...], most: int = 2) -> tuple[object, ...]:
    return tuple(draw(st.lists(st.sampled_from(things), unique=True, max_size=most))) if things else ()


def affinities(draw: st.DrawFn, units: tuple[UnitName, ...]) -> tuple[Affinity, ...]:
    scores = st.sampled_from([1, 7, 100, 5000])
    return tuple(
        Affinity(unit=unit, score=draw(scores)) for unit in (few(draw, units) if draw(some) else ())
    )


@st.composite
def clusters(draw: st.DrawFn) -> ClusterState:
    nodes = (*NODES, D)[: draw(st.integers(1, 4))]
    units = (*UNITS, X)[: draw(st.integers(1, 4))]
    specs = []
    for unit in units:
        others = tuple(name for name in units if name != unit)
        preferences = few(draw, (*(f"name={node}" for node in nodes), "rack=r1", "rack=r2", "ram=@"), 3)
        values = st.sampled_from([5, -5, 100, INFINITY, -INFINITY])
        keys: dict[str, object] = {
            "nodes": few(draw, nodes, 3) if draw(st.booleans()) else (),
            "avoid_nodes": few(draw, nodes, 1),
            "where": draw(st.sampled_from([(), (), (), (NOT_RACK_1,), (LARGE,)])),
            "prefer": tuple(
                Preference(attribute=name, value=value, score=7 if value == "@" else draw(values))
                for name, _, value in (str(request).partition("=") for request in preferences)
            )
            + ((replace(MUCH, score=draw(values)),) if draw(some) else ()),
            "stickiness": draw(st.sampled_from([0, 1, 1, 50, INFINITY])),
            "priority": draw(st.sampled_from([0, 0, 1, 2])),
            "instances": draw(st.sampled_from([1, 1, 2, 3])),
            "failure_limit": draw(st.sampled_from([0, 1, 3])),
            "colocate_with": few(draw, others) if draw(st.booleans()) else (),
            "separate_from": few(draw, others) if draw(st.booleans()) else (),
            "prefer_with": affinities(draw, others),
            "prefer_apart": affinities(draw, others),
            "starts_first": draw(some),
            "is_managed": not draw(some),
            "fails_back": draw(some),
            "has_influence": not draw(some),
            "tickets": ("north",) if draw(some) else (),
        }
        specs.append(UnitSpec(unit=unit, **keys))  # type: ignore[arg-type]
    state = make(*specs, nodes=nodes)
    state.properties["Strategy"] = "minimal" if draw(some) else ""
    for machine in state.nodes.values():
        machine.is_drained = draw(some)
        machine.role = draw(st.sampled_from([RequestedRole.AUTOMATIC] * 5 + [RequestedRole.WITNESS]))
        machine.state = draw(st.sampled_from([NodeState.ONLINE] * 5 + [NodeState.LOST, NodeState.LEAVING]))
        machine.attributes = draw(st.sampled_from([{}, {"rack": "r1"}, {"rack": "r2", "ram": "64"}]))
    for unit, row in state.rows.items():
        row.desired = draw(st.sampled_from([Desired.STARTED] * 4 + [Desired.STOPPED, None]))
        row.has_been_up = draw(st.booleans())
        row.may_fail_back = spec_of(state, unit).fails_back and draw(st.booleans())
        most = spec_of(state, unit).instances or 0
        row.pin = draw(st.sampled_from([None] * 5 + [nodes[0]])) if most == 1 else None
        hold(state, unit, *draw(st.lists(st.sampled_from(nodes), unique=True, max_size=most)))
        row.lacks = {name: draw(st.booleans()) for name in spec_of(state, unit).tickets}
        if draw(some):
            row.reports.pop(nodes[-1])
        for node in nodes:
            if draw(some):
                row.fail_counts[node] = FailCount(count=draw(st.sampled_from([1, 3])), reason="r")
        if draw(st.booleans()):
            row.homes.setdefault(0, draw(st.sampled_from(nodes)))
    return state


NOT_RACK_1 = Condition(attribute="rack", operator=Operator.UNEQUAL, value="r1")
MUCH = Preference(attribute="ram", operator=Operator.GREATER, value="32", score=0)
LARGE = Condition(attribute="ram", operator=Operator.AT_LEAST, value="32")
