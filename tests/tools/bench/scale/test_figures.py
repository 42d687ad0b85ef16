# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ratios of bench-scale: their directions, and that a missing figure never looks good."""

import json

import pytest

from bench.scale.figures import DETECTION, OLD, SERF, SMALL, Cost, Figures, Kind
from harness.results import OURS


def cost(cpu: float, packets: float = 10, rss: float = 60) -> Cost:
    return Cost(cpu_percent=cpu, agent_cpu_percent=cpu / 2, packets_per_s=packets, rss_mb=rss, streams=1)


def test_ratios_compare_medians_at_the_full_size() -> None:
    figures = Figures(48)
    figures.add_costs(Kind.CHILD, OLD, SMALL, [cost(1)])
    figures.add_costs(Kind.CHILD, OLD, 48, [cost(3, packets=300)])
    figures.add_costs(Kind.CHILD, OURS, 48, [cost(0.4), cost(9), cost(0.5)])
    figures.add_costs(Kind.LEADER, OLD, 48, [cost(14)])
    figures.add_costs(Kind.LEADER, OURS, 48, [cost(2)])
    figures.add(DETECTION, OURS, 4)
    figures.add(DETECTION, SERF, 10)
    assert json.loads(figures.result())["ratios"] == {
        "leader_cpu": 7,
        "satellite_cpu": 6,
        "satellite_packets": 30,
        "satellite_growth": None,
        "detection": 2.5,
    }


@pytest.mark.parametrize("large", [cost(1.5, rss=66), cost(1.1, rss=90)])
def test_growth_is_the_worse_of_cpu_and_memory(large: Cost) -> None:
    figures = Figures(48)
    figures.add_costs(Kind.CHILD, OURS, SMALL, [cost(1)])
    figures.add_costs(Kind.CHILD, OURS, 48, [large])
    assert figures.targets()["satellite_growth"] == 1.5


def test_a_run_at_the_smallest_size_without_peers_claims_nothing() -> None:
    figures = Figures(SMALL)
    figures.add_costs(Kind.CHILD, OURS, SMALL, [cost(1)])
    result = json.loads(figures.result())
    assert set(result["ratios"].values()) == {None}
    assert result["figures"]["false_accusations"] is None


def test_an_old_build_that_does_not_fit_is_compared_at_its_largest_size() -> None:
    figures = Figures(48)
    for size, cpu in ((24, 2), (36, 3)):
        figures.add_costs(Kind.CHILD, OLD, size, [cost(cpu)])
    figures.add_costs(Kind.CHILD, OURS, 48, [cost(0.5)])
    assert figures.expected_processors(OLD, 48) == pytest.approx(1.92)
    assert figures.targets()["satellite_cpu"] == 6
