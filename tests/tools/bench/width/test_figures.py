# SPDX-License-Identifier: LGPL-2.1-or-later
import json

import pytest

from bench.width.figures import Cost, Figures

SIZES = [30, 300, 1000]


def run(**rows):
    figures = Figures(1, SIZES)
    for name, cpu in rows.items():
        for size in SIZES:
            figures.record(name, size, Cost(wall=1, cpu=cpu(size), turn=cpu(size) / 4000))
    return figures


@pytest.mark.parametrize(
    ("cpu", "growth"),
    [
        (lambda size: 2, 1),
        (lambda size: size, 10),
        (lambda size: size**2, 100),
        (lambda size: max(size, size**2 / 300), 100),
        (lambda size: size / 20000, 1),
    ],
    ids=["constant", "linear", "quadratic", "quadratic only when large", "noise"],
)
def test_a_growth_is_that_for_ten_times_the_size(cpu, growth):
    assert run(row=cpu).growth("row") == pytest.approx(growth)


def test_the_last_line_has_the_worst_row_and_the_turn_in_heartbeats():
    figures = run(flat=lambda size: 2, steep=lambda size: size)
    line = json.loads(figures.result())
    assert (line["bench"], line["ratios"]) == ("width", {"worst_growth": 10, "longest_turn": 2})
    assert line["figures"]["worst_growth_row"] == line["figures"]["longest_turn_row"] == "steep"
    assert "250 ms, in steep" in figures.table()[-1]


def test_a_failed_row_does_not_look_like_a_good_result():
    figures = run(row=lambda size: size, other=lambda size: 2)
    figures.record("row", 1000, Cost(wall=1, cpu=1, problem="exit status 1"))
    line = json.loads(figures.result())
    assert set(line["ratios"].values()) == {line["figures"]["row_1000_cpu_s"]} == {None}
    assert figures.problems() == ["row with 1000 units: exit status 1"]
    assert "failed" in figures.table()[2]
