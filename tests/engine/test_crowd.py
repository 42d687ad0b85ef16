# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a start costs the engine for each provider must not grow with their number, nor an entry."""

import cProfile

from scenario import SEC, cluster, node_of, spec, systemctl

from synod.engine.readiness import Readiness
from synod.model.pieces import PIECE_UNITS


def questions_for_each(width: int) -> float:
    """Return how often the nodes ask where a unit is up, which all that looks at providers does."""
    names = [f"part{number}" for number in range(width)]
    parts = " ".join(names)
    world = cluster(*map(spec, names), spec("whole", requires=parts, after=parts, nodes="a"))
    world.run(3 * SEC)
    with cProfile.Profile() as calls:
        assert systemctl(world, "a", "start", "whole").status == 0
    (count,) = [one.callcount for one in calls.getstats() if one.code is Readiness.holders.__code__]
    return count / width


def test_four_times_the_providers_cost_little_more_for_each() -> None:
    few, many = questions_for_each(15), questions_for_each(60)
    assert many < 1.5 * few


def test_many_annotations_reach_the_log_in_pieces() -> None:
    specs = [spec(f"part{number}") for number in range(2 * PIECE_UNITS + 1)]
    world, counts = cluster(), set[int]()
    world["a"].reload({one.unit: one for one in specs})

    def are_known() -> bool:
        counts.add(len(node_of(world, "b").state.rows))
        return len(specs) in counts

    world.run_until(are_known, "all are reported")
    assert sorted(counts) == [0, PIECE_UNITS, 2 * PIECE_UNITS, len(specs)]
