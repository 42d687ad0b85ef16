# SPDX-License-Identifier: LGPL-2.1-or-later
"""The figures of bench-ordering, and the units that it starts."""

import json
from collections import Counter
from itertools import pairwise

import pytest

from bench.ordering.figures import CHAIN, FAN, GATED, OURS, PLAIN, PROVIDER_DOWN, PROVIDER_UP, Figures, Idle
from bench.ordering.shapes import Shape, Unit, chain, fan
from harness import chart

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


@pytest.mark.parametrize(
    ("measure", "limit"), [(PROVIDER_UP, 2.0), (PROVIDER_DOWN, 2.4), (CHAIN, 5), (FAN, 5)]
)
def test_a_ratio_above_its_limit_is_a_regression(measure, limit):
    figures = Figures()
    figures.add(measure, PLAIN, 1.0)
    figures.add(measure, OURS, limit)
    assert figures.regressions() == []
    figures.add(measure, OURS, limit + 0.1)
    (text,) = figures.regressions()
    assert text.startswith(f"{measure.name} is {limit + 0.05:.2f} times")


def test_the_last_line_has_every_ratio():
    said = json.loads(compared().result(IDLE))
    assert said["bench"] == "ordering"
    unmeasured = dict.fromkeys(("provider_up", "standing", "provider_down", "fan50"))
    assert said["ratios"] == {"chain20": 2.0, **unmeasured}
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
