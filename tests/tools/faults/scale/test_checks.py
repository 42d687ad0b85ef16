# SPDX-License-Identifier: LGPL-2.1-or-later
"""The checks of ``make faults-crowd`` detect each kind of violation."""

import pytest

from faults.scale.checks import Invocations, complaints

DB = {("a", "db"): "1"}
WEB = {("b", "web"): "2"}


@pytest.mark.parametrize(
    ("after", "emptied", "expected"),
    [
        (DB | WEB, "", []),
        (DB | {("a", "web"): "3"}, "b", []),
        (DB, "b", ["are down"]),
        (DB | WEB, "b", ["should not run"]),
        (DB | WEB | {("a", "web"): "3"}, "", ["run twice"]),
        (DB | {("b", "web"): "3"}, "", ["were disturbed"]),
        (DB | {("a", "web"): "3"}, "", ["were disturbed"]),
    ],
)
def test_what_is_wrong_is_named(after: Invocations, emptied: str, expected: list[str]) -> None:
    found = complaints(DB | WEB, after, ("db", "web"), emptied)
    assert found == [f"1 units {text}, such as web" for text in expected]


def test_what_was_stopped_has_to_be_down() -> None:
    assert complaints(DB | WEB, DB, ("db",)) == []
    assert complaints(DB | WEB, DB | WEB, ("db",)) == ["1 units should not run, such as web"]
