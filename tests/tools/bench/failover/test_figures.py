# SPDX-License-Identifier: LGPL-2.1-or-later
"""The figures of bench-failover: medians, maxima, ratios, the table and the last line."""

import json

import pytest

from bench.failover.figures import (
    CRASH,
    FAST,
    FENCED,
    KEEPALIVED,
    OURS,
    PAIR,
    PEER,
    PLAIN,
    UNFENCED,
    Figures,
)


@pytest.fixture
def figures() -> Figures:
    made = Figures()
    for ours, peers in ((2.0, 9.0), (1.0, 12.0), (6.0, 10.0)):
        made.add(FENCED, OURS, ours)
        made.add(FENCED, PEER, peers)
    made.add(CRASH, OURS, 0.5)
    made.add(CRASH, PLAIN, 0.25)
    return made


def test_a_ratio_is_that_of_the_medians(figures):
    assert figures.ratio(FENCED) == 5.0


def test_where_one_is_missing_there_is_no_ratio(figures):
    assert figures.ratio(CRASH) is None
    assert figures.ratio(UNFENCED) is None


def test_the_last_line_is_one_object_with_all_ratios(figures):
    said = figures.result({"synod_overlaps": 0})
    assert "\n" not in said
    assert json.loads(said) == {
        "bench": "failover",
        "ratios": {
            "fenced": 5.0,
            "unfenced": None,
            "crash": None,
            "move": None,
            "fenced_fast": None,
            "unfenced_fast": None,
            "promotion": None,
            "crash_vs_systemd": 2.0,
            "pair_vs_keepalived": None,
            "primary_vs_keepalived": None,
        },
        "figures": {
            "fenced_synod_median_s": 2.0,
            "fenced_synod_max_s": 6.0,
            "fenced_pacemaker_median_s": 10.0,
            "fenced_pacemaker_max_s": 12.0,
            "crash_synod_median_s": 0.5,
            "crash_synod_max_s": 0.5,
            "crash_systemd_median_s": 0.25,
            "crash_systemd_max_s": 0.25,
            "synod_overlaps": 0,
        },
    }


def test_the_short_lease_has_ratios_of_its_own(figures):
    figures.add(FENCED, FAST, 0.8)
    ratios = json.loads(figures.result({}))["ratios"]
    assert (ratios["fenced"], ratios["fenced_fast"]) == (5.0, 12.5)


def test_a_shorter_gap_than_that_of_keepalived_is_a_ratio_above_one(figures):
    figures.add(PAIR, OURS, 2.0)
    figures.add(PAIR, KEEPALIVED, 3.0)
    assert json.loads(figures.result({}))["ratios"]["pair_vs_keepalived"] == 1.5


def test_the_table_has_a_line_for_what_was_measured(figures):
    head, _, *lines = figures.table()
    assert [line[head.index("system") :].split() for line in lines] == [
        ["synod", "3", "2.000", "6.000", "3.3,", "max", "3.6"],
        ["pacemaker", "3", "10.000", "12.000", "5.0", "x"],
        ["synod", "1", "0.500", "0.500"],
        ["systemd", "1", "0.250", "0.250"],
    ]
