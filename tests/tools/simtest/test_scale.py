# SPDX-License-Identifier: LGPL-2.1-or-later
"""Large clusters keep all invariants and converge, and a further node adds little to the log."""

import json

import pytest

from simtest.scale.scenario import NODES_MIN, Scenario
from soak.scale import main

pytestmark = pytest.mark.slow


@pytest.mark.sweep(keep=0)
def test_a_hundred_engines_with_300_units(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["100", "300"]) == 0
    results = json.loads(capsys.readouterr().out.splitlines()[-1])
    assert 0 < results["reattach_sec"] <= 2


@pytest.mark.sweep(keep=0)
def test_a_shared_replica_changes_no_event_and_no_effect() -> None:
    traces = []
    for is_shared in (False, True):
        scenario = Scenario(NODES_MIN, 10, is_shared=is_shared)
        scenario.world.is_traced = True
        assert list(scenario.play())[-1] == "converge"
        traces.append(scenario.world.trace)
    assert traces[0] == traces[1]


def test_a_new_node_sends_neither_known_annotations_nor_the_states_of_unused_units() -> None:
    scenario = Scenario(NODES_MIN, 60)
    world, last = scenario.world, list(scenario.world.machines)[-1]
    assert next(scenario.play()) == "form"
    world.run(500_000)
    own = [entry.payload for entry in world.log.committed if entry.req and entry.req.client == last]
    assert own
    assert b"unit00" not in b"".join(own)
