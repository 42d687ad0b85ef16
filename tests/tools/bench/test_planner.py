# SPDX-License-Identifier: LGPL-2.1-or-later
"""The clusters of the planner benchmark: both sides are told the same, and parts plan as the whole does."""

import pytest

from bench.planner import STATES, document, facts, starts
from synod.importers.cib.load import load
from synod.importers.cib.parse.document import parse
from synod.planner.pacemaker.components import Parts
from synod.planner.pacemaker.schedule import plan

SIZE = (4, 60)


@pytest.mark.parametrize("state", STATES)
def test_the_facts_are_those_of_the_file(state: str) -> None:
    whole = load(parse(document(*SIZE, state).encode())).cluster
    assert plan(whole) == plan(facts(*SIZE, state))
    assert [one.known.keys() for one in whole.resources[1:]] == [
        one.known.keys() for one in facts(*SIZE, state).resources[1:]
    ]


def test_a_steady_cluster_stands_still_and_a_cold_one_starts_everything() -> None:
    assert not plan(facts(*SIZE, "steady")).actions
    assert len(starts(plan(facts(*SIZE, "cold")))) == SIZE[1] + 1


@pytest.mark.parametrize("chains", [1, 3])
def test_only_what_ran_on_a_lost_node_is_looked_at_again(chains: int) -> None:
    cluster = facts(*SIZE, "lost", chains)
    parts = Parts(cluster)
    found, whole = parts.lose(["node00"]), plan(cluster)
    assert len(found.places) == chains * 10
    assert found.fenced == whole.fenced == ("node00",)
    assert starts(found).keys() == starts(whole).keys()
    for place in found.places:  # and then the whole planner has nothing to add
        one = next(one for one in cluster.resources if one.id == place.resource)
        one.active = [node for node, _ in place.nodes]
    for node in cluster.nodes:
        node.is_unclean = False
    assert not plan(cluster).actions
