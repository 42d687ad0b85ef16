# SPDX-License-Identifier: LGPL-2.1-or-later
"""The clusters of the planner benchmark: Synod and crm_simulate get the same input."""

import pytest

from bench.planner import STATES, document, facts, starts
from synod.importers.cib.load import load
from synod.importers.cib.parse.document import parse
from synod.importers.cib.scheduler.schedule import plan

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
