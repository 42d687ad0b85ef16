# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine's work for each provider in a start or stop does not grow with the number of providers.

The size of a log entry does not grow with the number of annotations either.
"""

import cProfile
from collections import Counter

from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.units.observations import Observations
from synod.model.spec_index import PIECE_UNITS
from synod.planner.units.placer import Placer
from synod.planner.units.plan import decide
from tests.scenarios.helpers import SEC, behave, cluster, node_of, on, spec, systemctl, u


def lookups_per_provider(width: int) -> float:
    """Return the calls of Readiness.holders() per provider; every check of a provider calls it."""
    names = [f"part{number}" for number in range(width)]
    parts = " ".join(names)
    world = cluster(*map(spec, names), spec("whole", requires=parts, after=parts, nodes="a"))
    world.run(3 * SEC)
    with cProfile.Profile() as calls:
        assert systemctl(world, "a", "start", "whole").status == 0
    (count,) = [one.callcount for one in calls.getstats() if one.code is Readiness.holders.__code__]
    return count / width


def test_four_times_the_providers_cost_little_more_for_each() -> None:
    few, many = lookups_per_provider(15), lookups_per_provider(60)
    assert many < 1.2 * few


def stop_many(width: int) -> Counter[object]:
    """Stop all providers of a unit that is slow to go, and count the calls of each function."""
    names = [f"part{number}" for number in range(width)]
    parts = " ".join(names)
    world = cluster(*(on(name, "b") for name in names), on("whole", "a", requires=parts, after=parts))
    behave(world, "whole", stop_usec=SEC)
    systemctl(world, "a", "start", "whole")
    with cProfile.Profile() as calls:
        for call in [world.systemctl("b", "stop", u(name)) for name in names]:
            assert world.wait(call).status == 0
    return Counter({one.code: one.callcount for one in calls.getstats()})


def test_a_barrier_costs_no_more_when_many_wait() -> None:
    few, many = (stop_many(width)[StopBarriers._nodes_to_ask.__code__] / width for width in (10, 40))
    assert many < 1.2 * few


def test_a_stop_does_not_make_the_planner_check_every_running_unit() -> None:
    calls = stop_many(5)
    assert calls[decide.__code__] > 0
    assert calls[Placer.__init__.__code__] == 0


def compared_for_a_stop(width: int) -> int:
    """Return how many units are compared with the log when one of ``width`` units is stopped."""
    names = [f"part{number}" for number in range(width)]
    world = cluster(*(on(name, "b") for name in names), on("whole", "a", wants=" ".join(names)))
    systemctl(world, "a", "start", "whole")
    world.run(2 * SEC)
    systemctl(world, "b", "stop", names[0])  # its report finds that the starts are in the log
    world.run(SEC)
    with cProfile.Profile() as calls:
        systemctl(world, "b", "stop", names[1])
        world.run(SEC)
    return sum(one.callcount for one in calls.getstats() if one.code is Observations._is_unreported.__code__)


def test_a_report_skips_unchanged_units() -> None:
    assert 0 < compared_for_a_stop(60) <= compared_for_a_stop(10)


def test_many_annotations_reach_the_log_in_pieces() -> None:
    specs = [spec(f"part{number}") for number in range(2 * PIECE_UNITS + 1)]
    world, counts = cluster(), set[int]()
    world["a"].reload({one.unit: one for one in specs})

    def are_known() -> bool:
        counts.add(len(node_of(world, "b").state.rows))
        return len(specs) in counts

    world.run_until(are_known, "all are reported")
    assert sorted(counts) == [0, PIECE_UNITS, 2 * PIECE_UNITS, len(specs)]
