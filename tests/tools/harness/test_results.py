# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table and the last line that all tools print."""

import json

from harness.results import last_line, table


def test_text_is_aligned_left_and_figures_right():
    assert table(
        ("name", "seconds:.2f"), [("a", 1), ("long name", 120.456), ("007", None), ("b", "WRONG")]
    ) == [
        "name         seconds",
        "---------  ---------",
        "a               1.00",
        "long name     120.46",
        "007",
        "b              WRONG",
    ]


def test_a_table_without_rows_has_its_headings():
    head, _ = table(("name", "runs:d"), [])
    assert head.split() == ["name", "runs"]


def test_the_last_line_has_ratios_only_if_the_tool_has_them():
    assert last_line("x", {"runs": 1}) == '{"bench": "x", "figures": {"runs": 1}}'
    assert list(json.loads(last_line("x", {}, {}))) == ["bench", "ratios", "figures"]
