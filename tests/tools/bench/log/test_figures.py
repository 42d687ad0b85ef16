# SPDX-License-Identifier: LGPL-2.1-or-later
"""The figures of bench-log: the ratios of the medians, and that a missing figure never looks good."""

import json
from collections import Counter

from bench.log.figures import GAP, OURS, PEER, Figures, p99, throughput
from harness import chart


def compared() -> Figures:
    made = Figures()
    for ours, peers in ((900.0, 100.0), (300.0, 200.0), (200.0, 150.0)):
        made.add(throughput(64), OURS, ours)
        made.add(throughput(64), PEER, peers)
    made.add(GAP, OURS, 0.5)
    return made


def test_a_ratio_is_our_median_by_theirs():
    assert compared().ratio(throughput(64)) == 2.0
    assert compared().ratio(GAP) is None


def test_the_last_line_has_every_ratio():
    said = json.loads(compared().result({"etcd_absent": "no network"}))
    assert said["bench"] == "log"
    assert said["ratios"] == {
        "throughput_1": None,
        "throughput_8": None,
        "throughput_64": 2.0,
        "p99_1": None,
        "p99_8": None,
        "p99_64": None,
        "gap": None,
    }
    assert said["figures"] == {
        "throughput_64_synod": 300.0,
        "throughput_64_etcd": 150.0,
        "gap_synod": 0.5,
        "etcd_absent": "no network",
    }


def test_the_table_has_a_line_for_each_system():
    head, _, *lines = compared().table()
    assert [line[head.index("system") :].split()[:3] for line in lines] == [
        ["synod", "3", "300"],
        ["etcd", "3", "150"],
        ["synod", "1", "0.5"],
    ]


def test_the_chart_has_a_dot_for_each_run():
    rows = [row for axes in chart.dots(compared()).axes for row in axes.collections]
    assert Counter(row.get_label() for row in rows for _ in row.get_offsets()) == {"synod": 4, "etcd": 3}
    assert not chart.dots(Figures()).axes


def test_what_is_compared_has_its_own_name():
    assert p99(8).name == "p99_8"
