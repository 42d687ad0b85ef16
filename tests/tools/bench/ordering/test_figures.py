# SPDX-License-Identifier: LGPL-2.1-or-later
"""The figures of bench-ordering, and the units that it starts."""

import json
from collections import Counter
from itertools import pairwise

import pytest

from bench.ordering.figures import (
    CALLS,
    CHAIN,
    CPU,
    ENTRIES,
    FAN,
    GATED,
    OURS,
    PLAIN,
    PROCESSES,
    Costs,
    Figures,
    Idle,
)
from bench.ordering.shapes import Shape, Unit, chain, fan
from harness import chart
from harness.builds import LAST_RELEASE

IDLE = Idle(units=1000, cpu_percent=0.5, follower_cpu_percent=0.25, reloads=0, agent_kb=3.0, manager_kb=1.0)


def compared() -> Figures:
    made = Figures()
    for ours, plain in ((0.9, 0.1), (0.3, 0.2), (0.2, 0.15)):
        made.add(CHAIN, OURS, ours)
        made.add(CHAIN, PLAIN, plain)
    made.add(FAN, OURS, 0.5)
    return made


def test_a_ratio_is_our_median_by_that_of_plain_systemd():
    assert compared().ratio(CHAIN) == 2.0
    assert compared().ratio(FAN) is None


@pytest.mark.parametrize(("cost", "limit"), [(CPU, 1.25), (CALLS, 1.25), (ENTRIES, 1.25), (PROCESSES, 1.1)])
def test_a_cost_above_its_limit_is_a_regression(cost, limit):
    costs = Costs()
    costs.record(CHAIN, LAST_RELEASE, {cost: 1.0})
    costs.record(CHAIN, OURS, {cost: limit})
    assert costs.regressions() == []
    costs.record(CHAIN, OURS, {cost: limit + 0.1})
    (text,) = costs.regressions()
    assert text.startswith(f"chain20_{cost.name} is {limit + 0.05:.2f} times")


def test_the_last_line_has_every_ratio():
    costs = Costs()
    costs.record(FAN, LAST_RELEASE, {CALLS: 200})
    costs.record(FAN, OURS, {CALLS: 100})
    said = json.loads(compared().result(IDLE, costs))
    assert said["bench"] == "ordering"
    assert {name: ratio for name, ratio in said["ratios"].items() if ratio} == {
        "chain20": 2.0,
        "fan50_calls": 0.5,
    }
    assert said["ratios"]["provider_up"] is None
    assert said["figures"]["chain20_synod_median_s"] == 0.3
    assert said["figures"]["idle_cpu_percent"] == 0.5
    assert said["figures"]["idle_follower_cpu_percent"] == 0.25


def test_the_table_has_a_line_for_each_system():
    head, _, *lines = compared().table()
    assert [line[head.index("system") :].split()[:3] for line in lines] == [
        ["systemd", "3", "150.0"],
        ["synod", "3", "300.0"],
        ["synod", "1", "500.0"],
    ]


def test_a_gate_that_does_nothing_is_compared_as_well_and_has_no_goal():
    figures = compared()
    figures.add(CHAIN, GATED, 0.18)
    assert figures.table()[3].split() == ["gated", "1", "180.0", "180.0", "180.0", "1.20"]
    assert "RemainAfterExit=no\n" in Unit(name="gate.service", node="node4", remains=False).alone()


def test_the_chart_has_a_dot_for_each_run():
    rows = [row for axes in chart.dots(compared()).axes for row in axes.collections]
    assert Counter(row.get_label() for row in rows for _ in row.get_offsets()) == {"synod": 4, "systemd": 3}
    assert not chart.dots(Figures()).axes


def test_who_needs_each_other_is_on_different_nodes():
    units = chain("c", 20)
    assert all(one.node != other.node and other.needs == [one.name] for one, other in pairwise(units))


def test_both_spellings_say_the_same():
    last = fan("f", 50)[-1]
    assert len(last.needs) == 50
    line = f"Requires={' '.join(last.needs)}\n"
    unit, _, annotation = last.annotated().partition("[X-Synod]")
    assert line in last.alone()
    assert line in annotation
    assert line not in unit
    assert "[X-Synod]" not in last.alone()


def test_what_runs_already_is_not_stopped_before():
    one, other = chain("p", 2)
    assert Shape(units=(one, other)).down == (other.name, one.name)
    assert Shape(units=(one, other), up=(one.name,)).down == (other.name,)
